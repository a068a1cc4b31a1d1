//! Counts how many modified alerts the alert cases detect: `alert-mutants [ALERT ...]`.

use ipam_monitoring::mutants;
use ipam_monitoring::promtool::{Variant, run_cases};
use ipam_monitoring::rules::{ALERTS, Alert};
use ipam_tests::control_plane::tool;
use ipam_tests::say;

/// Minimum share of the modified alerts that the cases must detect.
const WANTED: f64 = 0.95;

/// Returns the variants of an alert for which all of its cases hold.
fn undetected(alert: &Alert, mut variants: Vec<Variant>) -> Vec<Variant> {
    while let Err(output) = run_cases(&tool("promtool"), alert, &variants) {
        assert!(!output.contains("parse error"), "{output}");
        let before = variants.len();
        variants.retain(|variant| !output.contains(&variant.name));
        assert!(variants.len() < before, "{}: {output}", alert.name);
    }
    variants
}

fn main() -> std::process::ExitCode {
    let only: Vec<String> = std::env::args().skip(1).collect();
    let (mut made, mut survivors) = (0, 0);
    for alert in ALERTS
        .iter()
        .filter(|alert| only.is_empty() || only.iter().any(|name| name == alert.name))
    {
        run_cases(&tool("promtool"), alert, &[Variant::unchanged(alert)])
            .unwrap_or_else(|e| panic!("the cases must hold for the unchanged alerts: {e}"));
        let variants = mutants::variants(alert);
        made += variants.len();
        for Variant { query, lasts, .. } in undetected(alert, variants) {
            survivors += 1;
            say(format_args!(
                "not detected: {} for {lasts}: {query}",
                alert.name
            ));
        }
    }
    assert!(made > 0, "no such alert: {only:?}");
    let share = 1.0 - survivors as f64 / made as f64;
    say(format_args!(
        "{} of {made} modified alerts are detected ({:.1} %)",
        made - survivors,
        100.0 * share
    ));
    std::process::ExitCode::from(u8::from(share < WANTED))
}
