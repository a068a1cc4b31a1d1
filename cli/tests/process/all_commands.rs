//! What holds for all commands, or needs several of them.

mod assigner;
mod block_limit;
mod calico_versions;
mod compat;
mod confirmations;
mod conventions;
mod dumps;
mod live;
mod managed_fields;
mod opt_outs;
mod other_ipam;
mod recorded_states;
mod shared_dumps;
mod windows;
mod written_files;
