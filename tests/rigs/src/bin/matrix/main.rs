//! Runs the operator on all control planes of the matrix at once; `tests/long/matrix` builds and
//! starts this.
//!
//! `matrix OPERATOR [MINUTES [CASE...]]`

mod cases;

use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use ipam_tests::say;

use crate::cases::{CASES, Case};

/// The API server first compacts the history of etcd after ten minutes.
const MINUTES: u64 = 12;

#[expect(
    clippy::disallowed_methods,
    reason = "a probe blocks the thread of its case"
)]
fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let minutes = arguments.get(1).map_or(Ok(MINUTES), |text| text.parse());
    let named = |name: &String| CASES.into_iter().find(|case| case.name == name.as_str());
    let cases: Option<Vec<Case>> = match arguments.get(2..).unwrap_or_default() {
        [] => Some(CASES.into()),
        names => names.iter().map(named).collect(),
    };
    let (Some(operator), Ok(minutes), Some(cases)) = (arguments.first(), minutes, cases) else {
        let names = CASES.map(|case| case.name).join(" ");
        eprintln!("usage: matrix OPERATOR [MINUTES [CASE...]]\ncases: {names}");
        return ExitCode::FAILURE;
    };
    let passes = |case: Case| {
        let mut runtime = tokio::runtime::Builder::new_multi_thread();
        let runtime = runtime.worker_threads(1).enable_all().build();
        let run = case.run(Path::new(operator), Duration::from_secs(60 * minutes));
        let result = runtime.expect("a runtime").block_on(run);
        match &result {
            Ok(summary) => say(format!("ok      {}: {summary}", case.name)),
            Err(problem) => say(format!("FAILED  {}: {problem}", case.name)),
        }
        result.is_ok()
    };
    let passed = std::thread::scope(|scope| {
        let start = |case| scope.spawn(move || passes(case));
        let runs: Vec<_> = cases.iter().copied().map(start).collect();
        let ended = runs.into_iter().map(|run| run.join().unwrap_or(false));
        ended.filter(|passed| *passed).count()
    });
    say(format!(
        "\n{passed} passed, {} failed",
        cases.len() - passed
    ));
    if passed == cases.len() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}
