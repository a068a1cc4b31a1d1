//! Tests that the settings of the memory allocator reach it.

use std::process::Command;

#[test]
fn allocator_has_the_settings_from_the_source() {
    let done = Command::new(env!("CARGO_BIN_EXE_ipam-operator"))
        .arg("--version")
        .env("_RJEM_MALLOC_CONF", "stats_print:true")
        .output()
        .expect("runs");
    let report = String::from_utf8_lossy(&done.stderr);
    for line in [
        "Global variable malloc_conf: \"narenas:",
        "opt.narenas: 2\n",
        "opt.dirty_decay_ms: 1000 ",
        "opt.muzzy_decay_ms: 0 ",
    ] {
        assert!(report.contains(line), "no {line}: {report}");
    }
}
