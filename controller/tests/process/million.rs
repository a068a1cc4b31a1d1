//! Keeps the harness of `tests/long/million` working, at a tiny size.

use clap::Parser as _;
use ipam_million::run::{Options, run};

#[test]
#[ignore = "needs optimisation"]
fn operator_reclaims_audits_and_relists_on_the_generated_cluster() {
    let options = Options::parse_from([
        "run",
        concat!("--operator=", env!("CARGO_BIN_EXE_ipam-operator")),
        "--only=operator",
        "--sizes=2000",
        "--churn=50",
        "--grace=1",
        "--observe=1",
    ]);
    let checks = run(&options);
    checks.print();
    assert_eq!(checks.count(), (12, 0));
}
