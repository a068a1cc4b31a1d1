//! The ways out for addresses that a node keeps because it is not ready.

use std::collections::BTreeSet;

use crate::{Command, Step, changes};

/// Number of nodes that get commands. The next diagnosis names the others.
const MAX_NODES: usize = 3;

/// Returns the steps that end the hold of these nodes. Each taint has a command of its own, because
/// it is a statement about one machine.
pub(crate) fn steps(nodes: &BTreeSet<&str>) -> Vec<Step> {
    let named = || nodes.iter().take(MAX_NODES);
    let mut steps = vec![Step::run(
        "find out why the node is not ready, and fix it so that its kubelet can stop the \
         containers",
        Command::kubectl("describe node").values(named()),
    )];
    for node in named() {
        let taint = changes::declare_out_of_service(node);
        let text = format!(
            "if node {node} is shut down, mark it as out of service until it is running again"
        );
        let is_off =
            format!("the machine behind node {node} is powered off and not just unreachable");
        steps.push(Step::run(text, taint).after_checking(is_off));
    }
    if nodes.len() > MAX_NODES {
        let again = Command::ipamctl("check --only leaked");
        steps.push(Step::run("get the commands for the other nodes", again));
    }
    steps
}
