//! The fuzz target for reports. It is not among those of the harness, which would then be compiled
//! again after every change of `ipamctl`.

use ipam_tests::fuzz::{Input, Target};
use ipamctl::check::Report;

pub const REPORT: Target = Target {
    name: "report",
    check,
    share: 2000,
};

/// Checks that an address counts as leaked only if the report says so explicitly.
fn check(input: &Input<'_>) {
    let Ok(report) = serde_json::from_str::<Report>(&input.text()) else {
        return;
    };
    for (ip, allocations) in &report.allocations {
        for (n, allocation) in allocations.iter().enumerate() {
            let stated = &input.changed["allocations"][ip][n];
            let leaked = stated["inUse"] == false && stated["coolingDown"] != true;
            assert!(
                leaked || allocation.in_use || allocation.cooling_down,
                "{ip}"
            );
        }
    }
}
