//! Calls of the library on a store in memory.

mod adoption;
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
mod undecodable;
mod vectors;
