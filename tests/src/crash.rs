//! Notices the crash of a program, whose output would satisfy every assertion that a text is absent.

use std::os::unix::process::ExitStatusExt as _;
use std::path::PathBuf;
use std::process::{ExitStatus, Output};

/// The exit status of a Rust program whose main thread has panicked, and those with which a shell
/// reports SIGABRT and SIGSEGV.
const CRASH_CODES: [i32; 3] = [101, 134, 139];
/// What the panic of any thread prints.
const PANIC_MESSAGE: &str = " panicked at ";
/// SIGHUP, SIGINT and SIGTERM, with which tests stop a program.
const STOP_SIGNALS: [i32; 3] = [1, 2, 15];

/// Returns whether a program has crashed, given its standard error and, once it has ended, its status.
pub fn has_crashed(status: Option<ExitStatus>, errors: &str) -> bool {
    let signal = status.and_then(|status| status.signal());
    let code = status.and_then(|status| status.code());
    errors.contains(PANIC_MESSAGE)
        || code.is_some_and(|code| CRASH_CODES.contains(&code))
        || signal.is_some_and(|signal| !STOP_SIGNALS.contains(&signal))
}

/// Fails the test if a program has crashed.
///
/// # Panics
/// It has.
#[track_caller]
pub fn assert_no_crash(output: &Output) {
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(
        !has_crashed(Some(output.status), &errors),
        "the program crashed ({}): {errors}",
        output.status
    );
}

/// Fails the test if one of these named logs reports a panic, unless the test has failed already.
///
/// # Panics
/// A log does.
pub fn assert_no_crash_in_logs(logs: impl Iterator<Item = (PathBuf, String)>) {
    if std::thread::panicking() {
        return;
    }
    for (name, log) in logs {
        let name = name.display();
        assert!(!has_crashed(None, &log), "{name} reports a crash: {log}");
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn panics_and_fatal_signals_are_crashes_and_errors_are_not() {
        for (script, is_crash) in [
            ("exit 101", true),
            ("exit 134", true),
            ("echo 'thread x panicked at a.rs:1:1' >&2", true),
            ("kill -KILL $$", true),
            ("kill -TERM $$", false),
            ("echo 'ipamctl: no such pool' >&2; exit 1", false),
            ("exit 2", false),
        ] {
            let output = Command::new("sh")
                .args(["-c", script])
                .output()
                .expect("runs");
            let errors = String::from_utf8_lossy(&output.stderr);
            assert_eq!(
                has_crashed(Some(output.status), &errors),
                is_crash,
                "{script}"
            );
        }
    }
}
