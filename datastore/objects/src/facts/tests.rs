//! Tests of `facts`.

use super::*;
use serde_json::json;

fn pod(value: serde_json::Value) -> PodFacts<String> {
    serde_json::from_value::<CoreObject>(value)
        .expect("a pod")
        .pod()
}

#[test]
fn addresses_are_read_from_every_source() {
    let facts = pod(json!({
        "metadata": {"annotations": {POD_IP: "10.0.0.9/32",
            NETWORK_STATUS: "[{\"name\":\"a\"},{\"ips\":[\"10.0.0.3\"]}]"}},
        "spec": {"nodeName": "n"},
        "status": {"podIP": "10.0.0.1", "podIPs": [{"ip": "10.0.0.1"}, {"ip": "fd00::1"}]}
    }));
    let ips: Vec<String> = facts.ips.iter().map(ToString::to_string).collect();
    assert_eq!(
        (ips.as_slice(), facts.primary),
        (
            &["10.0.0.1", "fd00::1", "10.0.0.9", "10.0.0.3"].map(String::from)[..],
            3
        )
    );
    assert!(facts.reported && !facts.unclear && facts.finished.is_none());
    assert_eq!(facts.node.as_deref(), Some("n"));
}

#[test]
fn creation_time_is_read_if_present() {
    let created = |metadata: serde_json::Value| pod(json!({ "metadata": metadata })).created;
    let at = UnixSeconds::parse("2026-01-01T10:00:00Z");
    assert!(at.is_some());
    assert_eq!(
        created(json!({"creationTimestamp": "2026-01-01T10:00:00Z"})),
        at
    );
    assert_eq!(created(json!({"creationTimestamp": null})), None);
    assert_eq!(created(json!({"creationTimestamp": "yesterday"})), None);
    assert_eq!(created(json!({})), None);
}

#[test]
fn an_annotation_alone_is_not_a_report() {
    let facts = pod(json!({"metadata": {"annotations": {POD_IP: "10.0.0.9/32"}},
            "spec": {"nodeName": "n"}, "status": {"phase": "Pending"}}));
    assert!(!facts.reported && facts.ips.len() == 1);
    assert!(!pod(json!({"spec": null, "status": {"podIP": "", "podIPs": []}})).reported);
}

#[test]
fn finished_pods_use_no_address() {
    for (phase, how) in [
        ("Succeeded", Some(Finished::Succeeded)),
        ("Completed", Some(Finished::Succeeded)),
        ("Failed", Some(Finished::Failed)),
        ("Running", None),
    ] {
        assert_eq!(
            pod(json!({"status": {"phase": phase}})).finished,
            how,
            "{phase}"
        );
    }
}

/// Returns the time from which a pod with this deletion timestamp, annotation and status counts as
/// finished.
fn finished_from(
    deleted: Option<&str>,
    key: &str,
    value: &str,
    status: serde_json::Value,
) -> Option<String> {
    let mut metadata = json!({"annotations": {key: value}});
    if let Some(deleted) = deleted {
        metadata["deletionTimestamp"] = json!(deleted);
    }
    let facts = pod(json!({"metadata": metadata, "status": status}));
    assert!(
        facts.finished.is_none() || facts.finished_from.is_none(),
        "{facts:?}"
    );
    facts.finished_from.map(|at| at.to_rfc3339())
}

#[test]
fn a_pod_that_is_being_deleted_is_finished_a_minute_after_its_deletion_time() {
    const AT: Option<&str> = Some("2026-01-01T02:00:00Z");
    let minute_later = Some("2026-01-01T02:01:00+00:00".to_owned());
    for key in [POD_IP, AWS_IPS] {
        assert_eq!(
            finished_from(AT, key, "", json!({})),
            minute_later,
            "without a status, no container is running"
        );
        assert_eq!(
            finished_from(AT, key, "10.0.0.1", json!({})),
            None,
            "the annotation still names an address"
        );
        assert_eq!(
            finished_from(None, key, "", json!({})),
            None,
            "the pod is not being deleted"
        );
    }
    for (deleted, at) in [
        ("2026-01-01T03:00:00+01:00", minute_later.clone()),
        ("tomorrow", None),
        ("2026-01-01", None),
        ("", None),
    ] {
        assert_eq!(
            finished_from(Some(deleted), POD_IP, "", json!({})),
            at,
            "{deleted:?}"
        );
    }
    for gone in [POD_IP, AWS_IPS] {
        for (other, at) in [
            ("", minute_later.clone()),
            ("10.0.0.1/32", None),
            ("unreadable", None),
        ] {
            for key in [POD_IP, POD_IPS, AWS_IPS]
                .into_iter()
                .filter(|key| *key != gone)
            {
                let facts = pod(
                    json!({"metadata": {"deletionTimestamp": AT, "annotations": {gone: "",
                        key: other}}}),
                );
                assert_eq!(
                    facts.finished_from.map(|at| at.to_rfc3339()),
                    at,
                    "{gone} is empty, {key} is {other:?}"
                );
            }
        }
    }
    let with = |list: &str, states: serde_json::Value| {
        let statuses: Vec<_> = states
            .as_array()
            .into_iter()
            .flatten()
            .map(|state| json!({"name": "c", "state": state}))
            .collect();
        finished_from(
            AT,
            POD_IP,
            "",
            json!({"phase": "Running", "podIP": "10.0.0.1", list: statuses}),
        )
    };
    for list in [
        "containerStatuses",
        "initContainerStatuses",
        "ephemeralContainerStatuses",
    ] {
        let ended = json!({"terminated": {"exitCode": 0}});
        assert_eq!(with(list, json!([{"running": {}}])), None, "{list}");
        assert_eq!(
            with(
                list,
                json!([ended, {"running": {"startedAt": "2026-01-01T00:00:00Z"}}])
            ),
            None,
            "{list}: one runs"
        );
        assert_eq!(
            with(
                list,
                json!([ended, {"waiting": {"reason": "x"}}, {}, null, {"running": null}])
            ),
            minute_later,
            "{list}"
        );
        assert_eq!(with(list, json!([])), minute_later, "{list}");
    }
    assert_eq!(
        finished_from(AT, POD_IP, "", json!({"phase": "Failed"})),
        None,
        "the phase already shows that the pod has finished"
    );
}

#[test]
fn addresses_are_read_from_both_secondary_network_annotations() {
    let status = |ips: &str| format!("[{{\"name\":\"a\",\"ips\":[{ips}]}}]");
    let annotations = json!({NETWORK_STATUS: status("\"10.0.0.1\",\"10.0.0.2\""),
        NETWORKS_STATUS: status("\"10.0.0.3\"")});
    let facts =
        pod(json!({"metadata": {"annotations": annotations}, "status": {"podIP": "10.0.0.1"}}));
    let ips: Vec<String> = facts.ips.iter().map(ToString::to_string).collect();
    assert_eq!(
        (ips.join(" ").as_str(), facts.primary, facts.unclear),
        ("10.0.0.1 10.0.0.2 10.0.0.3", 1, false)
    );
    assert!(
        pod(
            json!({"metadata": {"annotations": {NETWORKS_STATUS: "not json"}},
        "spec": {"nodeName": "n"}})
        )
        .unclear
    );
}

#[test]
fn prefix_length_of_an_address_is_ignored() {
    for (entry, ip) in [
        ("10.0.0.9/24", "10.0.0.9"),
        ("10.0.0.9/32", "10.0.0.9"),
        ("fd00::9/64", "fd00::9"),
    ] {
        let facts = pod(json!({"metadata": {"annotations": {POD_IP: entry}},
            "spec": {"nodeName": "n"}}));
        assert_eq!(
            facts
                .ips
                .iter()
                .map(ToString::to_string)
                .collect::<Vec<_>>(),
            [ip],
            "{entry}"
        );
    }
    assert!(
        pod(json!({"metadata": {"annotations": {POD_IP: "10.0.0.9/33"}},
        "spec": {"nodeName": "n"}}))
        .unclear
    );
}

#[test]
fn undecodable_fields_make_the_pod_unclear() {
    let with = |key: &str, value: &str| {
        pod(json!({"metadata": {"annotations": {key: value}}, "status": {"podIP": "10.0.0.1"}}))
            .unclear
    };
    assert!(pod(json!({"status": {"podIP": "10.0.0.300"}})).unclear);
    assert!(with(NETWORK_STATUS, "not json") && with(FLOATING, "{}") && with(SOURCES, "[\"x\"]"));
    assert!(
        !with(NETWORK_STATUS, "")
            && !with(FLOATING, "[\"1.2.3.4\"]")
            && !with(SOURCES, "[\"10.0.0.0/8\"]")
    );
    let partly = pod(json!({"status": {"podIPs": [{"ip": "rubbish"}, {"ip": "10.0.0.2"}]}}));
    assert!(
        partly.unclear && partly.ips.len() == 1,
        "what can be read is kept"
    );
}

#[test]
fn a_node_under_migration() {
    let node = |v: serde_json::Value| {
        serde_json::from_value::<CoreObject>(v)
            .expect("a node")
            .node()
    };
    assert!(node(json!({"metadata": {"labels": {MIGRATION: "flannel"}}})).migrating);
    assert!(!node(json!({"metadata": {"labels": {MIGRATION: "calico"}}})).migrating);
    let hidden = |text: &str| {
        json!({"metadata": {"labels": {"a": "k8s"},
        "annotations": {NODE_LABELS: text}}})
    };
    let merged = serde_json::from_value::<CoreObject>(hidden("{\"a\":\"x\",\"b\":\"y\"}"))
        .expect("a node")
        .node_labels();
    assert_eq!((merged["a"].as_str(), merged["b"].as_str()), ("k8s", "y"));
    assert!(node(hidden(&format!("{{\"{MIGRATION}\":\"flannel\"}}"))).migrating);
    assert!(!node(hidden("not json")).migrating);
}

#[test]
fn the_five_tunnel_addresses_of_a_node() {
    let facts = |annotations: serde_json::Value| {
        let object = json!({"metadata": {"name": "n", "annotations": annotations}});
        serde_json::from_value::<CoreObject>(object)
            .expect("a node")
            .node()
    };
    let with = |annotations| {
        let facts = facts(annotations);
        facts
            .tunnels
            .iter()
            .map(|t| (t.tunnel, t.ip.to_string()))
            .collect::<Vec<_>>()
    };
    let all = json!({
        "projectcalico.org/IPv4IPIPTunnelAddr": "10.0.0.1",
        "projectcalico.org/IPv4VXLANTunnelAddr": "10.0.0.2/32",
        "projectcalico.org/IPv6VXLANTunnelAddr": "fd00::3",
        "projectcalico.org/IPv4WireguardInterfaceAddr": " 10.0.0.4 ",
        "projectcalico.org/IPv6WireguardInterfaceAddr": "fd00::5",
        "projectcalico.org/IPv4Address": "192.0.2.1/24"
    });
    let want = ["10.0.0.1", "10.0.0.2", "fd00::3", "10.0.0.4", "fd00::5"].map(String::from);
    assert_eq!(with(all), (0u8..).zip(want).collect::<Vec<_>>());
    let rubbish = json!({"projectcalico.org/IPv4IPIPTunnelAddr": "",
        "projectcalico.org/IPv4VXLANTunnelAddr": "rubbish"});
    assert_eq!(
        (with(rubbish.clone()), facts(rubbish).unclear),
        (vec![], true)
    );
    assert!(
        !facts(json!({"projectcalico.org/IPv4IPIPTunnelAddr": " "})).unclear,
        "a blank annotation reports no address"
    );
    for (tunnel, kind) in ipam_accounting::facts::TUNNEL_TYPES.iter().enumerate() {
        let types = ["IPIP", "VXLAN", "VXLAN", "Wireguard", "Wireguard"];
        assert!(
            TUNNELS[tunnel].contains(types[tunnel])
                && kind
                    .to_lowercase()
                    .starts_with(&types[tunnel].to_lowercase()),
            "{kind}"
        );
        assert_eq!(
            TUNNELS[tunnel].contains("IPv6"),
            kind.contains("V6"),
            "{kind}"
        );
    }
}

#[test]
fn a_list_in_place_of_an_object_is_an_error() {
    for field in ["metadata", "spec", "status"] {
        let object = json!({ field: ["x"] });
        assert!(
            serde_json::from_value::<CoreObject>(object).is_err(),
            "{field}"
        );
        let absent = json!({ field: null });
        assert!(
            serde_json::from_value::<CoreObject>(absent).is_ok(),
            "{field}"
        );
    }
}

#[test]
fn a_pod_with_too_many_addresses_is_unclear() {
    let with = |count: u8| {
        let ips: Vec<String> = (0..=count).map(|n| format!("10.0.0.{n}")).collect();
        let annotations = json!({POD_IP: "10.0.1.0", POD_IPS: ips[1..].join(",")});
        pod(json!({"metadata": {"annotations": annotations}, "status": {"podIP": "10.0.0.0"}}))
    };
    let most = with(254);
    let more = with(255);
    assert_eq!((most.ips.len(), most.unclear), (MAX_ADDRESSES, false));
    assert_eq!((more.ips.len(), more.unclear), (MAX_ADDRESSES, true));
    assert!(more.ips.contains(&"10.0.0.0".parse().expect("an address")));
}

#[test]
fn a_pod_without_a_node_has_no_address_whatever_its_annotations_say() {
    let annotations = json!({POD_IP: "10.0.0.9/32", POD_IPS: "rubbish", CONTAINER_ID: "c",
        NETWORK_STATUS: "[{\"ips\":[\"10.0.0.3\"]}]"});
    let restored = pod(json!({"metadata": {"annotations": annotations}, "spec": {},
        "status": {"phase": "Pending"}}));
    assert_eq!(restored, PodFacts::default());
    let running = pod(json!({"status": {"podIP": "10.0.0.1"}}));
    assert_eq!(running.ips.to_vec(), [IpAddr::from([10, 0, 0, 1])]);
}

#[test]
fn mapped_addresses_are_their_ipv4_form() {
    let annotations = json!({POD_IP: "::ffff:10.0.0.2/128", TUNNELS[0]: "::ffff:a00:4",
        NETWORK_STATUS: "[{\"ips\":[\"::FFFF:10.0.0.3\"]}]"});
    let object = json!({"metadata": {"annotations": annotations}, "spec": {"nodeName": "n"},
        "status": {"podIP": "::ffff:10.0.0.1", "podIPs": [{"ip": "10.0.0.1"}]}});
    let object: CoreObject = serde_json::from_value(object).expect("decodes");
    let ip = |last| IpAddr::from([10, 0, 0, last]);
    assert_eq!(object.pod().ips.to_vec(), [ip(1), ip(2), ip(3)]);
    assert_eq!(object.node().tunnels[0].ip, ip(4));
}

#[test]
fn requested_networks_may_be_unreported_whatever_their_status_says() {
    let unreported = |annotations: serde_json::Value| {
        let facts = pod(
            json!({"metadata": {"annotations": annotations}, "spec": {"nodeName": "n"},
            "status": {"phase": "Running", "podIP": "10.0.0.1"}}),
        );
        facts.sandbox.is_some_and(|s| s.networks_unreported)
    };
    let status = |ip: &str| json!([{"ips": [ip]}, {"ips": ["10.1.0.1"]}]).to_string();
    assert!(unreported(json!({NETWORKS: "side"})));
    for lost in [String::new(), "[]".into(), status("10.0.0.2")] {
        assert!(unreported(json!({NETWORKS: "side", NETWORK_STATUS: lost})));
    }
    for key in [NETWORK_STATUS, NETWORKS_STATUS] {
        assert!(unreported(
            json!({NETWORKS: "side", key: status("10.0.0.1")})
        ));
        assert!(!unreported(json!({key: status("10.0.0.1")})));
    }
    assert!(!unreported(json!({NETWORKS: "[]"})) && !unreported(json!({})));
}

#[test]
fn a_pod_is_starting_while_it_is_pending_and_no_container_runs() {
    let of = |phase: &str, state: &str| {
        pod(
            json!({"metadata": {"annotations": {CONTAINER_ID: "c", MIRROR: "m"}},
            "spec": {"nodeName": "n"},
            "status": {"phase": phase, "initContainerStatuses": [{"state": {state: {}}}]}}),
        )
    };
    let starting = SandboxFacts {
        container: Some("c".into()),
        starting: true,
        ..SandboxFacts::default()
    };
    assert_eq!(of("Pending", "waiting").sandbox, Some(Box::new(starting)));
    assert_eq!(of("Pending", "running").sandbox, None);
    assert_eq!(of("Running", "waiting").sandbox, None);
    assert!(of("Running", "running").mirror);
    let owned = |kind| pod(json!({"metadata": {"ownerReferences": [{"kind": kind}]}})).mirror;
    assert!(owned("Node") && !owned("ReplicaSet"));
}
