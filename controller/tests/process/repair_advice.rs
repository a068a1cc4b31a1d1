//! Follows the advice for inconsistent handles and affinities with the operator.

use ipam::audit::FindingKind;
use ipam_tests::script::World;

/// Runs two audits, a grace period apart, on an affinity without a block, and checks an
/// expectation. Like the chart, the operator has audit mode unless the settings name another one.
fn expect_after_two_audits(settings: &[&str], expectation: &str) {
    let mut file = settings.to_vec();
    if !file.iter().any(|setting| setting.starts_with("mode:")) {
        file.push("mode: audit");
    }
    let file = file.join("; ");
    let script = format!(
        "node a\npool p 10.0.0.0/24\nblock 10.0.0.4/30 a\nrow a 10.0.0.0/30\nconfig-file {file}\n\
         audit\nwait 15m\naudit\nexpect {expectation}"
    );
    let done = World::default().say(&script);
    done.unwrap_or_else(|e| panic!("{file}: {e}"));
}

#[test]
fn operator_repairs_with_the_settings_that_the_advice_names() {
    for kind in [
        FindingKind::AffinityWithoutBlock,
        FindingKind::BlockUnownedEmpty,
    ] {
        let spans = ipam_datastore::advice(kind).split('`').skip(1).step_by(2);
        let settings: Vec<&str> = spans.filter(|span| span.contains(": ")).collect();
        expect_after_two_audits(&settings, "rows a/10.0.0.4/30");

        for needed in &settings {
            let mut others = settings.clone();
            others.retain(|setting| setting != needed);
            expect_after_two_audits(&others, "rows a/10.0.0.0/30 a/10.0.0.4/30");
        }
    }
}
