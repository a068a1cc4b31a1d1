//! The commands of `ipamctl` that are measured.
//!
//! `$POD`, `$NODE` and `$HANDLE` are those of the leak 10.0.0.0, and `$USED_POD` and `$USED_HANDLE`
//! those of 10.0.0.4, which is in use.

use std::process::ExitCode;

use clap::Parser as _;
use ipamctl::command_line::Cli;

use crate::cluster::{Cluster, LEAKED, USED};

pub const ON_DUMPS: &[&str] = &[
    "adopt --dry-run --from ../dump.json",
    "check --show-all-ips -o json --from ../dump.json",
    "check --limit 0 -o wide --report report.json --from ../dump.json",
    "completion bash",
    "diff ../half.json ../dump.json",
    "doctor --from ../dump.json",
    "drain main --to spare --from ../dump.json",
    "explain 10.0.0.0 -o json --from ../dump.json",
    "explain $POD --from ../dump.json",
    "explain $USED_POD --from ../dump.json",
    "explain node/$NODE --from ../dump.json",
    "explain handle/$HANDLE --from ../dump.json",
    "history 10.0.0.0 --logs ../operator.log --from ../dump.json",
    "history node/node-0 --logs ../operator.log --from ../dump.json",
    "man .",
    "room -o json --from ../dump.json",
    "show --blocks --from ../dump.json",
    "show --borrowed --from ../dump.json",
    "show --node node-0 --from ../dump.json",
    "simulate --add-nodes 2 --reclaim-leaks --disable-pool main --from ../dump.json",
    "stuck -o json --from ../dump.json",
    "top namespaces --from ../dump.json",
];

/// The commands of one entry run in their order, on a cluster of their own.
pub const ON_A_CLUSTER: &[&[&str]] = &[
    &["doctor"],
    &["collect collected.json --pseudonymize"],
    &["explain handle/$USED_HANDLE"],
    &["explain $USED_POD"],
    &["show --node node-0"],
    &["adopt --yes"],
    &["release --all-leaked --second-read-after 0s --yes"],
    &[
        "version",
        "configure --max-blocks-per-host 500 --strict-affinity true",
        "lock",
        "repair --wait 0s --force --yes",
        "split main 2",
        "unlock",
    ],
];

/// The operator's job runs this command, with the address of its admin port.
pub const ON_THE_OPERATOR: &str = "status --address";

/// Returns a command line or URL with the values of its variables.
pub fn expanded(line: &str, cluster: Cluster) -> String {
    let leaked = cluster.owner(0, LEAKED.start);
    let used = cluster.owner(0, USED.start);
    line.replace("$POD", &format!("{}/{}", leaked.namespace, leaked.pod))
        .replace("$NODE", &leaked.node)
        .replace("$HANDLE", &leaked.handle)
        .replace("$USED_POD", &format!("{}/{}", used.namespace, used.pod))
        .replace("$USED_HANDLE", &used.handle)
}

/// Runs a command in this process. It may find problems, but must not fail.
pub fn run(line: &str) {
    let words = ["ipamctl"].into_iter().chain(line.split(' '));
    let cli = Cli::try_parse_from(words).unwrap_or_else(|e| panic!("{line}: {e}"));
    let status = ipamctl::run(&cli);
    assert_ne!(status, ExitCode::from(ipamctl::FAILED), "{line}");
}
