//! Where the API server has the objects of each kind.

use ipam::model::{AffinityKind, BlockKind, ClusterKind, ConfigKind, PoolKind, ReservationKind};

use crate::group::ApiGroup;
use crate::update::ResourceKind;
use crate::wire::Wire;

/// Returns the `kind` and the API path of a resource.
pub fn place(watched: ResourceKind, group: ApiGroup) -> (&'static str, String) {
    let (root, kind, plural) = match watched {
        ResourceKind::Pod => ("/api/v1", "Pod", "pods"),
        ResourceKind::Node => ("/api/v1", "Node", "nodes"),
        ResourceKind::Namespace => ("/api/v1", "Namespace", "namespaces"),
        ResourceKind::Vm => ("/apis/kubevirt.io/v1", "VirtualMachine", "virtualmachines"),
        ResourceKind::Vmi => (
            "/apis/kubevirt.io/v1",
            "VirtualMachineInstance",
            "virtualmachineinstances",
        ),
        ResourceKind::Block => row::<BlockKind>(group),
        ResourceKind::Affinity => row::<AffinityKind>(group),
        ResourceKind::Pool => row::<PoolKind>(group),
        ResourceKind::Reservation => row::<ReservationKind>(group),
        ResourceKind::Config => row::<ConfigKind>(group),
        ResourceKind::Cluster => row::<ClusterKind>(group),
        ResourceKind::Settings => (
            "",
            "KubeControllersConfiguration",
            "kubecontrollersconfigurations",
        ),
    };
    if root.is_empty() {
        return (kind, format!("/apis/{}/{plural}", group.api_version()));
    }
    (kind, format!("{root}/{plural}"))
}

/// Returns the watched resource for a `kind` of either API group.
pub fn of_kind(kind: &str) -> Option<ResourceKind> {
    let matches = |watched: &ResourceKind| {
        [ApiGroup::V1, ApiGroup::V3]
            .into_iter()
            .any(|group| place(*watched, group).0 == kind)
    };
    ResourceKind::ALL.into_iter().find(matches)
}

fn row<K: Wire>(group: ApiGroup) -> (&'static str, &'static str, &'static str) {
    ("", K::kind(group), K::plural(group))
}
