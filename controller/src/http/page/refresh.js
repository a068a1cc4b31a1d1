// Reloads the page every 30 seconds while nobody uses the keyboard or reads an opened problem,
// and only if the operator responds.
setInterval(() => {
  const isBusy = document.activeElement?.matches("input, :focus-visible") || document.querySelector("details[open]");
  if (!document.hidden && !isBusy) {
    fetch("/style.css").then(() => location.reload(), () => {});
  }
}, 30000);
