//! The ways out for leaks that a node keeps because it is not ready.

use std::collections::BTreeSet;

use crate::{Command, Step, changes};

/// Number of nodes that get commands. The next diagnosis names the others.
const MAX_NODES: usize = 3;

/// Returns the steps that end the hold of these nodes. Each taint has a command of its own, because
/// it is a statement about one machine.
pub(super) fn steps(nodes: &BTreeSet<&str>) -> Vec<Step> {
    let named = || nodes.iter().take(MAX_NODES);
    let mut steps = vec![Step::run(
        "repair the node, whose kubelet then ends the containers; see why it is not ready",
        Command::kubectl("describe node").values(named()),
    )];
    for node in named() {
        let taint = changes::declare_out_of_service(node);
        let text = format!("declare {node} out of service until it runs again");
        let is_off = format!("the machine of {node} is switched off, and not just unreachable");
        steps.push(Step::run(text, taint).after_checking(is_off));
    }
    if nodes.len() > MAX_NODES {
        let again = Command::ipamctl("check --only leaked");
        steps.push(Step::run("get the commands for the other nodes", again));
    }
    steps
}
