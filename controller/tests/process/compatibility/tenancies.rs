//! The lines of tenancies that a release has logged. Users keep them for longer than the program.

use serde_json::Value;

use super::probe::{LISTEN, Programs};
use super::{current, folder, releases};
use crate::{Running, TIMEOUT};

/// A leak of the example cluster, and the pod that its allocation names.
const LEAKED: &str = "10.48.7.10";
const OWNER: &str = "batch/leaked-2";

/// Lets an operator release the leaks of the example, and returns its lines of tenancies.
pub async fn logged(mut programs: Programs, format: &str) -> String {
    programs.start_cluster("recorded-0", None).await;
    let line = format!(
        "ipam-operator run {LISTEN} --mode enforce --leader-elect=false --leak-grace-period 5s \
         --log-tenancies --log-format {format}"
    );
    let mut running = Running::start(&mut programs.command(&line));
    let mut lines = Vec::new();
    for awaited in [LEAKED, "tenancy=observing"] {
        loop {
            let line = running.lines.recv_timeout(TIMEOUT).expect(awaited);
            let is_awaited = line.contains("tenancy=") && line.contains(awaited);
            lines.push(line);
            if is_awaited {
                break;
            }
        }
    }
    running.stop("-TERM");
    lines.extend(running.lines.iter());
    lines.retain(|line| line.contains("tenancy="));
    lines.join("\n") + "\n"
}

#[test]
fn history_reads_the_lines_of_each_release() {
    let mut with_lines = releases();
    with_lines.retain(|release| !["251a9ad", "0d8f45f", "6dc34e5"].contains(&release.as_str()));
    assert!(!with_lines.is_empty());
    for release in with_lines {
        for file in ["tenancies-text.log", "tenancies-json.log"] {
            assert!(folder(&release).join(file).exists(), "{release}: {file}");
            let history = |ip: &str| {
                let line = format!("ipamctl history {ip} --logs {file} --logs-only -o json");
                let output = current(&release).run(&line);
                let parsed = serde_json::from_str::<Value>(&output.text);
                parsed.unwrap_or_else(|_| panic!("{line}: {}", output.log))["items"].take()
            };
            let tenancies = history(LEAKED);
            assert_eq!(tenancies[0]["owner"], OWNER, "{release}, {file}");
            assert!(tenancies[1].is_null(), "{release}, {file}: {tenancies}");
            // The tenancy of a running pod has not ended, so it has no line.
            assert!(history("10.48.7.0")[0].is_null(), "{release}, {file}");
        }
    }
}
