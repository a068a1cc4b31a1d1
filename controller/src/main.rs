//! Entry point of `ipam-operator`.

use std::process::ExitCode;

use ipam_jemalloc as _;

fn main() -> ExitCode {
    ipam_objects::program::set_revision(ipam_revision::revision!());
    ipam_operator::run()
}
