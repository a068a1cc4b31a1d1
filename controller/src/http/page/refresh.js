// Reloads the page every 30 seconds while nobody uses the keyboard, and only if the operator responds.
setInterval(() => {
  if (!document.hidden && !document.activeElement?.matches("input, :focus-visible")) {
    fetch("/style.css").then(() => location.reload(), () => {});
  }
}, 30000);
