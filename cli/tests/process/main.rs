//! Tests the output and exit status of the built program.

mod clients;
mod compat;
mod docs;
mod dumps;
mod files;
mod habits;
mod kubelet;
mod live;
mod opt_outs;
mod permissions;
mod pools;
mod problems;
mod runbooks;
mod shell;
