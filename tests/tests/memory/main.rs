//! Tests that need no server, in one binary: linking a binary per folder takes longer than running
//! all the tests.

/// The library together with the datastore crate.
mod datastore {
    mod contract;
    mod like_calico;
    mod names;
    mod node_selectors;
    mod spawn;
}

#[path = "../common/findings.rs"]
mod findings;
mod fuzz;
#[path = "../common/recorded/mod.rs"]
mod recorded;
#[path = "../common/report_target.rs"]
mod report_target;

/// The operator on a simulated cluster or a dump.
mod simulation {
    mod bundles;
    mod cases;
    mod dumps;
    mod evidence;
    mod example;
    mod foreign_objects;
    mod forms;
    mod invalid_input;
    mod lost_allocation;
    mod partial_dumps;
    mod permits;
    mod plans;
    mod properties;
    mod same_findings;
    mod steady_leaks;
}

/// The documentation and the source code themselves.
mod repository {
    mod aliases;
    mod docs;
    mod links;
    mod releases;
    mod rules_and_findings;
    mod shell_blocks;
    mod tidy;
}
