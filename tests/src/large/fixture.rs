//! etcd data of the large cluster: written once, cached with the tests' programs, and copied for
//! each run.

use std::path::PathBuf;

use ipam_objects::ApiGroup;

use super::fill::fill;
use crate::control_plane::{ControlPlane, snapshot};
use crate::say;

/// Returns the folder with the data. The first use creates the data.
pub async fn fixture(group: ApiGroup, nodes: u32) -> PathBuf {
    let sources = [include_str!("objects.rs"), include_str!("fill.rs")];
    let create = async {
        say("filling a cluster for the first time");
        let mut plane = ControlPlane::start(group).await;
        fill(&mut plane, nodes).await;
        plane
    };
    snapshot(&format!("large-{nodes}"), group, &sources, create).await
}
