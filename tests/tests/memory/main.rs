//! Tests that need no server, in one binary: linking a binary per folder takes longer than running
//! all the tests.

/// Calls of the library on a store in memory.
mod library {
    mod affinity_states;
    mod assign;
    mod assign_limits;
    mod audit;
    mod choosing;
    mod claiming;
    mod counting;
    mod given_address;
    mod operations;
    mod overlaps;
    mod owners;
    mod plugin;
    mod promote;
    mod races;
    mod random_operations;
    mod releasing;
    mod repair;
    mod requests;
    mod scale;
    mod selectors;
    mod sharing;
    mod spawn;
    mod undecodable;
    mod vectors;
}

mod fuzz;

/// The operator on a simulated cluster or a dump.
mod simulation {
    mod cases;
    mod dumps;
    mod evidence;
    mod example;
    mod foreign_objects;
    mod invalid_input;
    mod partial_dumps;
    mod plans;
}

/// The documentation and the source code themselves.
mod repository {
    mod docs;
    mod releases;
    mod tidy;
}
