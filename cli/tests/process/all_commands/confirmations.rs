//! The lists that commands ask a person to approve show long names in full on a narrow terminal.

use serde_json::json;

use crate::support::fixtures::{of_pod, two_pools};
use crate::support::lab::{Lab, lab};
use crate::support::shell::{ipamctl, result};

const COLUMNS: usize = 80;
const DELETED_POD: &str = "kube-prometheus-stack-operator-7d9c6bb8f4-5xkqz-with-a-long-suffix";
const RUNNING_POD: &str = "opentelemetry-collector-gateway-6f7b9c5d48-q2w7n-with-a-long-suffix";
const IPV6: &str = "fd00:10:48:0:586d:4461:e980:a285";
const NODE: &str = "ip-10-120-200-101.ap-southeast-2.compute.internal";
const DELETED_NODE: &str = "ip-10-120-200-102.ap-southeast-2.compute.internal";

/// Runs a command up to its question, and returns what it has shown.
fn shown(lab: &Lab, command: &str) -> String {
    let args: Vec<&str> = command.split_whitespace().collect();
    let output = ipamctl(&args)
        .args(["--kubeconfig", &lab.kubeconfig])
        .env("COLUMNS", COLUMNS.to_string())
        .output();
    let (out, err, _) = result(&output.expect("runs"));
    let question = "ipamctl: cannot ask for confirmation";
    let Some((list, _)) = err.split_once(question) else {
        panic!("{command} does not ask:\n{out}{err}");
    };
    list.to_owned()
}

/// Returns the text of a table's column without spaces, which joins the lines of folded cells.
fn column(text: &str, header: &str, next_header: &str) -> String {
    let table: Vec<&str> = text
        .lines()
        .skip_while(|line| !line.contains(header))
        .take_while(|line| !line.is_empty())
        .collect();
    assert!(!table.is_empty(), "no column {header}:\n{text}");
    assert!(table.iter().all(|line| line.len() <= COLUMNS), "{text}");
    let start = table[0].find(header).expect("a header");
    let end = table[0].find(next_header).expect("a header");
    table[1..]
        .iter()
        .flat_map(|line| line.chars().take(end).skip(start))
        .filter(|character| *character != ' ')
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn every_confirmation_shows_long_names_in_full() {
    let orphan = format!("k8s-pod-network.{}", "0123abcd".repeat(8));
    let handle = json!({"handleID": orphan, "block": {"10.2.0.0/29": 1}});
    let cluster = two_pools()
        .node(NODE)
        .block("10.1.0.0/29", NODE, &[of_pod(DELETED_POD, NODE)])
        .block("10.1.0.8/29", DELETED_NODE, &[])
        .with(json!({"spec": {"affinityClaimTime": "2020-01-01T00:00:00Z"}}))
        .block("10.1.0.16/29", NODE, &[])
        .pod(RUNNING_POD, NODE, "10.1.0.17")
        .pool("six", "fd00:10:48::/48")
        .pod("six", NODE, IPV6)
        .complete()
        .calico("IPAMHandle", &orphan, handle);
    let lab = lab(cluster).await;

    for command in [
        "release 10.1.0.0",
        "release --all-leaked --second-read-after 0s",
    ] {
        let owners = column(&shown(&lab, command), "OWNER", "REASON");
        assert!(owners.contains(&format!("ns/{DELETED_POD}")), "{owners}");
    }

    let blocks = shown(&lab, "release --empty-blocks");
    assert_eq!(column(&blocks, "OWNER", "REASON"), DELETED_NODE);

    let adoptions = shown(&lab, "adopt");
    let users = column(&adoptions, "USED BY", "REASON");
    assert_eq!(users, format!("podns/{RUNNING_POD}podns/six"));
    let addresses = column(&adoptions, "ADDRESS", "RESULT");
    assert_eq!(addresses, format!("10.1.0.17{IPV6}"));

    let repairs = shown(&lab, "repair --wait 0s --force");
    assert!(repairs.contains(&orphan), "{repairs}");
}
