//! Progress on standard error.

use std::fmt::Write;
use std::time::Duration;

use indicatif::style::ProgressTracker;
use indicatif::{ProgressBar, ProgressState, ProgressStyle};

use crate::output::cluster_of_thread;

/// Time after which the progress of a command is shown.
const SHOWN_AFTER: Duration = Duration::from_secs(1);

/// Interval at which the progress is updated.
const UPDATE_INTERVAL: Duration = Duration::from_millis(250);

/// A line that appears on standard error once a step takes longer than a second, if that is a
/// terminal. It disappears when the value is dropped.
#[derive(Debug)]
pub(crate) struct Progress(ProgressBar);

impl Progress {
    /// Starts a step, such as `objects read`. The number of processed objects is shown before the
    /// text, if there is one.
    pub(crate) fn new(step: &'static str) -> Self {
        if cluster_of_thread().is_some() {
            return Self(ProgressBar::hidden());
        }
        let line = move |state: &ProgressState, out: &mut dyn Write| {
            let count = state.pos();
            let elapsed = state.elapsed();
            if elapsed > SHOWN_AFTER {
                let count = Some(count).filter(|count| *count > 0);
                let count = count.map_or_else(String::new, |count| format!("{count} "));
                let _ = write!(out, "{count}{step} ({} s)", elapsed.as_secs());
            }
        };
        Self::showing(line)
    }

    fn showing(line: impl ProgressTracker + 'static) -> Self {
        let bar = ProgressBar::new_spinner();
        if let Ok(style) = ProgressStyle::with_template("{line}") {
            bar.set_style(style.with_key("line", line));
        }
        bar.enable_steady_tick(UPDATE_INTERVAL);
        Self(bar)
    }

    /// Sets the number of processed objects.
    pub(crate) fn set(&self, n: u64) {
        self.0.set_position(n);
    }

    /// Counts one more object.
    pub(crate) fn add(&self) {
        self.0.inc(1);
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.0.finish_and_clear();
    }
}

/// A line that counts down the seconds of a wait, if standard error is a terminal. It disappears
/// when the value is dropped.
#[derive(Debug)]
pub(crate) struct Countdown {
    _line: Progress,
}

impl Countdown {
    /// Starts a wait, such as `until the second read`.
    pub(crate) fn new(until: &'static str, wait: Duration) -> Self {
        let line = move |state: &ProgressState, out: &mut dyn Write| {
            let rest = wait.saturating_sub(state.elapsed());
            let _ = write!(out, "{} s {until}", rest.as_secs());
        };
        Self {
            _line: Progress::showing(line),
        }
    }
}
