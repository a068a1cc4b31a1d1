//! etcd data of the large cluster: written once, cached with the tests' programs, and copied for
//! each run.

use std::path::PathBuf;

use ipam_million::generator::Workload;
use ipam_objects::ApiGroup;
use serde_json::json;

use super::fill::fill;
use super::objects;
use crate::control_plane::{ControlPlane, snapshot};
use crate::say;

/// How much the pods, handles and blocks contain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Detail {
    /// So little that an API server with 100 000 pods fits into 8 GB of memory.
    Brief,
    /// Also the times, IDs and managed fields of a real cluster.
    Full,
}

/// Returns the folder with the data. The first use creates the data.
pub async fn fixture(group: ApiGroup, nodes: u32, detail: Detail) -> PathBuf {
    let samples = json!([objects::node(0), objects::pod(Workload::new(0, 0, 1))]).to_string();
    let sources = [
        &samples,
        include_str!("objects.rs"),
        include_str!("details.rs"),
        include_str!("fill.rs"),
    ];
    let create = async {
        say("filling a cluster for the first time");
        let mut plane = ControlPlane::start(group).await;
        fill(&mut plane, nodes, detail).await;
        plane
    };
    let name = format!("large-{nodes}-{detail:?}").to_lowercase();
    snapshot(&name, group, &sources, create).await
}
