//! Tests of the view, its gates and opt-outs.

use ipam::model::{ClusterKind, ConfigKind};
use ipam::store::{Extra, Revision, Uid};
use ipam_accounting::facts::NodeFacts;
use ipam_accounting::inventory::{AffinityRow, RowState};

use super::*;

#[test]
fn repeated_annotation_causes_no_full_scan() {
    let mut view = View::live();
    for (node, row) in [("n", "10.0.0.0/30"), ("m", "10.0.0.4/30")] {
        let confirmed = AffinityRow {
            state: RowState::Confirmed,
            revision: "1".into(),
        };
        view.cache
            .put_row(node, row.parse().expect("a CIDR"), confirmed);
    }
    view.take_dirty();
    let annotate = |value: &str| {
        Update::OptOut(
            ResourceKind::Node,
            "n".into(),
            Some(OptOut {
                value: value.into(),
                inside: false,
            }),
        )
    };
    let mut nodes = |update: Update| {
        view.apply(&update);
        view.take_dirty().nodes.len()
    };
    for node in ["n", "m"] {
        assert_eq!(
            nodes(Update::Node(
                node.into(),
                Lookup::Seen(NodeFacts::default())
            )),
            1
        );
    }
    assert_eq!(nodes(annotate("true")), 2);
    assert_eq!(nodes(annotate("true")), 0);
    assert_eq!(nodes(annotate("false")), 2);
    assert_eq!(
        nodes(Update::OptOut(ResourceKind::Node, "n".into(), None)),
        2
    );
    assert_eq!(
        nodes(Update::OptOut(ResourceKind::Node, "n".into(), None)),
        0
    );
}

fn row<K: Kind<Key = ()>>(value: K::Value) -> RowEvent<K> {
    RowEvent::Put(Row {
        key: (),
        value,
        revision: Revision("1".into()),
        uid: Uid("u".into()),
        extra: Extra::NONE,
    })
}

fn cluster(ready: Option<bool>) -> Update {
    Update::Cluster(Ok(row::<ClusterKind>(ClusterInfo {
        guid: "g".into(),
        ready,
    })))
}

/// Returns the view of a live cluster with all kinds synced, after these further updates.
fn known(then: impl IntoIterator<Item = Update>) -> View {
    let mut view = View::live();
    let full = ResourceKind::ALL.map(|kind| Update::Sync(kind, SyncState::Full));
    full.into_iter()
        .chain([cluster(None)])
        .chain(then)
        .for_each(|update| view.apply(&update));
    view
}

#[test]
fn closed_gates_name_their_reason() {
    let not_served = |kinds: &[ResourceKind]| {
        kinds
            .iter()
            .map(|kind| Update::Sync(*kind, SyncState::NotServed))
            .collect::<Vec<_>>()
    };
    let no_cluster = || Update::Cluster(Ok(RowEvent::Gone(())));
    let config = |config| Update::Config(Ok(row::<ConfigKind>(config)));
    let cases = [
        (vec![], None),
        (not_served(&[ResourceKind::Vm, ResourceKind::Config]), None),
        (
            vec![
                Update::OtherGroup(Some(ApiGroup::V1)),
                Update::OtherGroup(None),
            ],
            None,
        ),
        (
            vec![Update::OtherGroup(Some(ApiGroup::V1))],
            Some("reloading its caches"),
        ),
        (
            not_served(&[ResourceKind::Pool]),
            Some("not synced its cache of pools (not served)"),
        ),
        (
            not_served(&IPAM),
            Some(
                "IPAM objects, because the API server does not serve them. Calico is not \
                 installed, it stores its data in etcd, or its CRDs were deleted, so the operator \
                 cannot release addresses",
            ),
        ),
        (
            vec![Update::Sync(
                ResourceKind::Pod,
                SyncState::NotSynced("410".into()),
            )],
            Some("not synced its cache of pods (410)"),
        ),
        (vec![cluster(Some(false))], Some("the datastore is locked")),
        (
            vec![no_cluster()],
            Some("ClusterInformation does not exist, so the datastore is treated as locked"),
        ),
        (
            vec![Update::Cluster(Err("no object".into()))],
            Some("ClusterInformation cannot be decoded (no object)"),
        ),
        (
            vec![config(Config {
                max_blocks_per_host: 5,
                ..Config::default()
            })],
            None,
        ),
        (
            vec![config(Config {
                auto_allocate_blocks: false,
                ..Config::default()
            })],
            Some("the IPAM configuration is invalid"),
        ),
    ];
    for (then, want) in cases {
        let output = known(then).gate().err().map(|why| why.to_string());
        assert!(
            output
                .as_deref()
                .unwrap_or("open")
                .contains(want.unwrap_or("open")),
            "{output:?} instead of {want:?}"
        );
    }
    assert!(
        View::live()
            .gate()
            .is_err_and(|why| why.to_string().contains("pods (not listed yet)")),
        "before the first update"
    );
    let mut other = known([no_cluster()]);
    other.cluster_guid = "wanted".into();
    assert_eq!(
        other.at(Gate::ClusterMatches),
        Err(NotReady::WrongCluster {
            found: "unknown".into(),
            wanted: "wanted".into()
        })
    );
}

#[test]
fn locked_datastore_and_invalid_ipam_configuration_keep_readiness() {
    let text = String::new;
    let locked = NotReady::DatastoreLocked;
    let invalid = NotReady::ConfigInvalid(text());
    assert!(!locked.unready() && !invalid.unready());
    for why in [
        NotReady::NotSynced(text()),
        NotReady::NoClusterInformation,
        NotReady::ClusterUnclear(text()),
        NotReady::SelfCheck(text()),
    ] {
        assert!(why.unready(), "{why}");
    }
}

#[test]
fn departed_node_stays_opted_out_until_it_returns() {
    let annotated = |kind, value: Option<&str>| {
        Update::OptOut(
            kind,
            "n".into(),
            value.map(|value| OptOut {
                value: value.into(),
                inside: false,
            }),
        )
    };
    let node = |value| annotated(ResourceKind::Node, value);
    let namespace = |value| annotated(ResourceKind::Namespace, value);
    let here = || Update::Node("n".into(), Lookup::Seen(NodeFacts::default()));
    let gone = || Update::Node("n".into(), Lookup::Absent);
    let cases = [
        (vec![here(), node(Some("true")), gone(), node(None)], true),
        (
            vec![
                here(),
                node(Some("true")),
                gone(),
                node(None),
                here(),
                gone(),
            ],
            false,
        ),
        (vec![here(), node(Some("true")), node(None), gone()], false),
        (vec![here(), node(Some("false")), gone(), node(None)], false),
        (
            vec![here(), node(Some("true")), gone(), node(Some("false"))],
            false,
        ),
        (
            vec![here(), namespace(Some("true")), gone(), namespace(None)],
            false,
        ),
        (
            vec![
                here(),
                node(Some("true")),
                namespace(Some("true")),
                gone(),
                namespace(None),
            ],
            false,
        ),
    ];
    for (n, (updates, left)) in cases.into_iter().enumerate() {
        let mut view = View::live();
        updates.iter().for_each(|update| view.apply(update));
        assert_eq!(view.left_opted_out("n"), left, "case {n}");
    }
}

#[test]
fn only_a_live_cluster_without_a_configuration_has_the_default_one() {
    let strict = Config {
        strict_affinity: true,
        ..Config::default()
    };
    let configured = Update::Config(Ok(row::<ConfigKind>(strict.clone())));
    let undecodable = Update::Config(Err("no object".into()));
    assert_eq!(known([configured]).known_config(), Some(strict));
    assert_eq!(known([undecodable]).known_config(), None);
    assert_eq!(known([]).known_config(), Some(Config::default()));
    assert_eq!(View::new().known_config(), None, "a dump");
}

#[test]
fn room_is_not_counted_while_any_pool_or_block_may_be_unknown() {
    for (unknown_pools, all_blocks, lacks_pools, is_counted) in [
        (false, false, false, true),
        (true, false, false, false),
        (false, true, false, false),
        (false, false, true, false),
    ] {
        let mut view = known([]);
        view.cache.holds.unknown_pools = unknown_pools;
        view.cache.holds.all_blocks = all_blocks;
        view.missing.pools = lacks_pools;
        assert_eq!(view.survey(Time::UNIX_EPOCH).is_some(), is_counted);
    }
}

#[test]
fn capabilities_follow_the_version_in_the_cluster_information() {
    for (version, takes_over) in [("v3.31.0", false), ("v3.32.0", true)] {
        let mut update = cluster(None);
        if let Update::Cluster(Ok(RowEvent::Put(row))) = &mut update {
            let object = serde_json::json!({"spec": {"calicoVersion": version}});
            row.extra = Extra::new(&object.to_string());
        }
        let view = known([update]);
        let calico = view.capabilities();
        assert_eq!(calico.has(Feature::EmptyBlockTakeOver), takes_over);
    }
}
