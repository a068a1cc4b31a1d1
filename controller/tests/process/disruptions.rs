//! Tests the operator with faults of everything that it depends on.

use futures::join;
use ipam_objects::ApiGroup;
use ipam_tests::cluster::disruptions::{DISRUPTIONS, Disruption, trial};
use ipam_tests::program;

/// Injects faults one after the other. `DISRUPTION` selects those whose name contains a text. With
/// `DISRUPTIONS=complete`, they last for a minute or longer.
async fn recovers(group: ApiGroup, faults: impl Iterator<Item = &'static Disruption>) {
    let complete = std::env::var("DISRUPTIONS").is_ok_and(|value| value == "complete");
    let only = std::env::var("DISRUPTION").unwrap_or_default();
    let is_selected = |fault: &Disruption| fault.name.contains(&only);
    assert!(
        DISRUPTIONS.iter().any(is_selected),
        "no disruption is named {only}"
    );
    let faults: Vec<_> = faults.filter(|fault| is_selected(fault)).collect();
    if !faults.is_empty() {
        let cluster = trial::start(group, &program(env!("CARGO_BIN_EXE_ipam-operator"))).await;
        trial::run(&cluster, &faults, complete).await;
    }
}

/// Three clusters share the faults, because most of the time is spent waiting.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn operator_recovers_from_every_disruption_in_time() {
    // The last three faults take as long as half of the others.
    let (others, last) = DISRUPTIONS.split_at(DISRUPTIONS.len() - 3);
    join!(
        recovers(ApiGroup::V1, last.iter()),
        recovers(ApiGroup::V3, others.iter().step_by(2)),
        recovers(ApiGroup::V1, others.iter().skip(1).step_by(2))
    );
}
