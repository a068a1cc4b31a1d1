//! The contract of every store, on a real API server with each API group.

use ipam_objects::ApiGroup;
use ipam_tests::contract::{LiveRow, contract};
use ipam_tests::control_plane::ControlPlane;

#[tokio::test]
#[ignore = "needs tests/tools"]
async fn the_live_store_fulfils_the_contract_with_v1() {
    let plane = ControlPlane::start(ApiGroup::V1).await;
    contract(&LiveRow::new(&plane).await).await;
}

#[tokio::test]
#[ignore = "needs tests/tools"]
async fn the_live_store_fulfils_the_contract_with_v3() {
    let plane = ControlPlane::start(ApiGroup::V3).await;
    contract(&LiveRow::new(&plane).await).await;
}
