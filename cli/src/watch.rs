//! Repeats a command.

use std::cell::Cell;
use std::io::IsTerminal as _;
use std::time::Duration;

use clap::Args;
use console::Term;
use ipam_objects::text::duration;
use tokio::time::interval;

use crate::Error;
use crate::output::{CommandResult, print};

/// Option to repeat a command.
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct WatchArgs {
    /// Repeat the command at this interval (10s if omitted), and print the result whenever it
    /// changes. Each run reads the objects again.
    #[arg(long, value_name = "INTERVAL", num_args = 0..=1, require_equals = true,
        default_missing_value = "10s", value_parser = parse_interval)]
    pub watch: Option<Duration>,
}

/// Why a text is no interval.
#[derive(Debug, thiserror::Error)]
enum IntervalError {
    #[error("{0}")]
    NoDuration(String),
    #[error(transparent)]
    Negative(#[from] chrono::OutOfRangeError),
    #[error("the interval must be at least 1s")]
    TooShort,
}

fn parse_interval(text: &str) -> Result<Duration, IntervalError> {
    let interval = duration(text)
        .map_err(IntervalError::NoDuration)?
        .to_std()?;
    if interval < Duration::from_secs(1) {
        return Err(IntervalError::TooShort);
    }
    Ok(interval)
}

/// Waits for a time.
#[expect(
    clippy::disallowed_methods,
    reason = "a command waits between two reads"
)]
pub(crate) async fn pause(duration: Duration) {
    tokio::time::sleep(duration).await;
}

/// Runs a command once, or repeatedly if that is wanted. An error ends the repetition.
///
/// # Errors
/// Those of the command.
pub(crate) fn watched(
    args: &WatchArgs,
    command: impl FnMut() -> Result<CommandResult, Error>,
) -> Result<CommandResult, Error> {
    watched_until(args, command, || false)
}

/// Does the same as [`watched`], and ends after the first result without problems. Any other end
/// counts as a problem, so that a script can wait for that result.
pub(crate) fn watched_until_solved(
    args: &WatchArgs,
    mut command: impl FnMut() -> Result<CommandResult, Error>,
) -> Result<CommandResult, Error> {
    let problems = Cell::new(true);
    let command = || command().inspect(|result| problems.set(result.problems));
    let text = watched_until(args, command, || !problems.get())?.text;
    let problems = problems.get();
    Ok(CommandResult { text, problems })
}

/// Repeats a command until `ends` says so after a result was shown.
fn watched_until(
    args: &WatchArgs,
    mut command: impl FnMut() -> Result<CommandResult, Error>,
    ends: impl Fn() -> bool,
) -> Result<CommandResult, Error> {
    let Some(every) = args.watch else {
        return command();
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build()
        .map_err(Error::Runtime)?;
    let mut ticks = runtime.block_on(async { interval(every) });
    let tick = || {
        runtime.block_on(ticks.tick());
    };
    let show = |text: &str| {
        if std::io::stdout().is_terminal() {
            Term::stdout().clear_screen().map_err(Error::Output)?;
        }
        Ok(print(text)? && !ends())
    };
    repeated(tick, command, show)
}

/// Runs a command after every tick, and shows each result that differs from the one before. Ends
/// when `show` returns false, because nobody reads the output any more.
fn repeated(
    mut tick: impl FnMut(),
    mut command: impl FnMut() -> Result<CommandResult, Error>,
    mut show: impl FnMut(&str) -> Result<bool, Error>,
) -> Result<CommandResult, Error> {
    let mut last = None;
    loop {
        tick();
        let outcome = command()?;
        if last.as_ref() != Some(&outcome.text) {
            if !show(&outcome.text)? {
                return Ok(CommandResult::default());
            }
            last = Some(outcome.text);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_changed_results_are_shown_until_nobody_reads_them() {
        let mut ticks = 0;
        let mut shown = Vec::new();
        let mut results = ["a", "a", "b", "b", "a", "c"].into_iter();
        let command = || Ok(CommandResult::done(results.next().expect("one is left")));
        let show = |text: &str| {
            shown.push(text.to_owned());
            Ok(shown.len() < 3)
        };
        repeated(|| ticks += 1, command, show).expect("ends");
        assert_eq!((ticks, shown.join(" ")), (5, "a b a".into()));
    }

    #[test]
    fn an_error_ends_the_repetition() {
        let command = || Err(Error::NoKubeconfig);
        let ended = repeated(|| {}, command, |_| panic!("there is no result"));
        assert!(matches!(ended, Err(Error::NoKubeconfig)));
    }
}
