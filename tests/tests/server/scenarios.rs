//! The scenarios of `tests/scenarios`, on a real API server, in both API groups.

use ipam_objects::ApiGroup;
use ipam_objects::capabilities::Feature;
use ipam_tests::control_plane::ControlPlane;
use ipam_tests::{calico, script};

/// Returns the name and the text of every scenario. `SCENARIOS` selects another folder, such as
/// `tests/cases` or `tests/cases/leaks`.
fn scenarios() -> Vec<(String, String)> {
    script::cases(&std::env::var("SCENARIOS").unwrap_or_else(|_| "tests/scenarios".into()))
}

/// Returns whether the selected release of Calico can store the objects of a scenario.
fn fits_the_schemas(text: &str) -> bool {
    let cools = |line: &str| line.starts_with("cooldown") && line != "cooldown 0";
    calico::has(Feature::Cooldown) || !text.lines().any(cools)
}

async fn on_a_server(group: ApiGroup) {
    let plane = ControlPlane::start(group).await;
    let only = std::env::var("SCENARIO").unwrap_or_default();
    let (mut wrong, mut n) = (Vec::new(), 0);
    for (name, text) in scenarios()
        .into_iter()
        .filter(|(name, text)| name.contains(&only) && fits_the_schemas(text))
    {
        n += 1;
        println!("{name}");
        if let Err(e) = script::on_server::run(&plane, &text).await {
            wrong.push(format!("{name}: {e}"));
        }
    }
    assert!(n > 0, "no scenario for these schemas is named {only}");
    assert!(
        wrong.is_empty(),
        "{} of {n}:\n{}",
        wrong.len(),
        wrong.join("\n")
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn every_scenario_passes_on_a_v1_server() {
    on_a_server(ApiGroup::V1).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "run by tests/long/variants"]
async fn every_scenario_passes_on_a_v3_server() {
    on_a_server(ApiGroup::V3).await;
}
