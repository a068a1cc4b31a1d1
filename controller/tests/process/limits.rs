//! The limits on the size of the configuration file.

use std::process::{Command, Output};

use ipam_tests::dumps::file;
use ipam_tests::forms::yaml_beyond_limits;
use ipam_tests::program;

/// Prints the configuration with these keys, with limited memory and CPU time.
fn check_config(keys: &str) -> Output {
    let config = file(&format!(
        "apiVersion: ipam-operator/v1\nkind: OperatorConfig\n{keys}"
    ));
    Command::new("bash")
        .args([
            "-c",
            r#"ulimit -v 2000000 -t 30; "$0" config --config "$1""#,
        ])
        .arg(program(env!("CARGO_BIN_EXE_ipam-operator")))
        .arg(config.path())
        .output()
        .expect("runs")
}

#[test]
#[ignore = "needs optimisation"]
fn yaml_values_without_a_scalar_count_towards_the_limits() {
    for (value, why) in yaml_beyond_limits() {
        let done = check_config(&format!("x:\n{value}"));
        let error = String::from_utf8_lossy(&done.stderr);
        assert!(
            error.contains(why) && done.status.code() == Some(1),
            "{value:.20}: {} {error}",
            done.status
        );
    }
    let nodes = "  - a\n".repeat(400_000);
    let done = check_config(&format!("optOut:\n  nodes:\n{nodes}  - last\n"));
    let error = String::from_utf8_lossy(&done.stderr);
    assert!(done.status.success(), "{error}");
    assert!(String::from_utf8_lossy(&done.stdout).contains("last"));
}
