//! The settings of new pools, and what steps tell a person to make sure of.

use super::*;

/// Returns the step that adds an IPv4 pool like these, whose range is not chosen yet.
fn step_for_pool_like(cluster: &Cluster, like: &[String]) -> String {
    cluster.with_trial(|trial| {
        let step = NewPool::like(&trial, Family::V4, like).step(trial.facts());
        step.clause(&Target::default())
    })
}

/// Returns the step that creates a pool with blocks of eight addresses.
fn creation(cluster: &Cluster, name: &str, cidr: &str) -> Step {
    let cidr = net(cidr);
    let pool = NewPool::chosen(name, cidr, default_pool(cidr, cidr.max_prefix_len() - 3));
    cluster.with_facts(|facts| pool.step(&facts))
}

fn managed() -> Cluster {
    let cluster = one_node().pool("p", "10.0.0.0/24");
    cluster.labelled("app.kubernetes.io/managed-by", "tigera-operator")
}

#[test]
fn a_pool_without_a_model_replaces_a_deleted_or_disabled_one_that_is_in_use() {
    let pool = || one_node().pool("p", "10.0.0.0/24");
    let unrelated = [
        "#adding-a-pool",
        "`ipamctl simulate --add-pool ipv4-1=CIDR`",
    ];
    let deleted = [
        "10.5.0.7/32",
        "--block-size",
        "--pool-selector",
        "`ipamctl simulate --add-pool ipv4-1=CIDR`",
    ];
    for (cluster, identifiers) in [
        (pool().first_block(1).running(1), &unrelated[..]),
        (pool().disabled(), &unrelated),
        (pool().disabled().first_block(0), &["--add-pool p-2=CIDR`"]),
        (pool().pod_at("10.5.0.7"), &deleted),
    ] {
        let step = step_for_pool_like(&cluster, &[]);
        for identifier in identifiers {
            assert!(step.contains(identifier), "{identifier}: {step}");
        }
    }
}

#[test]
fn only_a_pool_for_load_balancers_alone_lies_outside_the_cluster_cidr() {
    for (uses, is_in_cluster_cidr) in [
        (json!(["LoadBalancer"]), false),
        (json!(["LoadBalancer", "Workload"]), true),
        (json!(["Tunnel"]), true),
    ] {
        let cluster = one_node().pool("p", "10.0.0.0/24");
        let step = step_for_pool_like(&cluster.spec(json!({"allowedUses": uses})), &["p".into()]);
        assert_eq!(
            step.contains("kube-proxy"),
            is_in_cluster_cidr,
            "{uses}: {step}"
        );
    }
}

#[test]
fn a_pool_like_one_of_the_tigera_operator_does_not_go_into_the_installation() {
    let step = step_for_pool_like(&managed(), &["p".into()]);
    assert!(
        step.contains("p-2=CIDR") && !step.contains("Installation"),
        "{step}"
    );
}

#[test]
fn a_person_checks_a_chosen_range_and_the_settings_that_have_no_model() {
    let cluster = one_node().pool("p", "10.0.0.0/24").pod_at("10.0.0.1");
    let conditions = |name| creation(&cluster, name, "10.1.0.0/24").conditions;
    let of_range = conditions("p-2");
    let [is_unused, place] = &of_range[..] else {
        panic!("{of_range:?}");
    };
    // The Services were not read.
    assert!(
        is_unused.contains("10.1.0.0/24") && is_unused.contains("Service"),
        "{is_unused}"
    );
    assert!(place.contains(crate::runbooks::ADD_POOL), "{place}");
    let without_model = conditions("other");
    assert!(without_model[0].contains("NAT"), "{without_model:?}");
    assert_eq!(without_model[1..], of_range);
}

#[test]
fn a_new_pool_has_the_encapsulation_of_the_pool_for_pods_or_else_no_command() {
    let tunnel =
        |kind: &str, ip| one_node().annotated(&format!("projectcalico.org/{kind}TunnelAddr"), ip);
    let pools = one_node().pool("balancers", "192.0.2.0/24");
    let pools = pools.spec(json!({"allowedUses": ["LoadBalancer"]}));
    let pools = pools
        .pool("pods", "10.0.0.0/24")
        .spec(json!({"ipipMode": "CrossSubnet"}));
    let [v4, v6] = ["10.1.0.0/24", "fd01::/120"];
    let command = creation(&pools, "new", v4).command.expect("a command");
    let object: Value = serde_json::from_str(&command.input.expect("an object")).expect("JSON");
    assert_eq!(
        object["spec"],
        json!({"cidr": v4, "blockSize": 29, "ipipMode": "CrossSubnet", "vxlanMode": "Never"})
    );
    for (cluster, cidr) in [
        (pools.clone().pool("plain", "10.2.0.0/24"), v4),
        (pools, v6),
        (one_node(), v4),
        (tunnel("IPv4VXLAN", "10.0.0.1"), v4),
        (tunnel("IPv4IPIP", "10.0.0.1"), v4),
        (tunnel("IPv6VXLAN", "fd00::1"), v6),
    ] {
        let step = creation(&cluster, "new", cidr);
        assert!(
            step.command.is_none() && step.text.contains(crate::runbooks::LOST_POOL),
            "{step:?}"
        );
    }
}

#[test]
fn the_tigera_operator_can_disable_a_pool_since_calico_3_29() {
    for (version, setting) in [
        ("v3.28.5", r#"`nodeSelector: "!all()"`"#),
        ("v3.29.0", "`disableNewAllocations: true`"),
    ] {
        let information = json!({"calicoVersion": version, "datastoreReady": true});
        let cluster = managed().calico("ClusterInformation", "default", information);
        let steps = cluster.pool("q", "10.1.0.0/24").take(Change::Disable {
            pool: "p".into(),
            successor: None,
        });
        let text = &steps.expect("advised")[0].text;
        assert!(text.contains(setting), "{version}: {text}");
    }
}

#[test]
fn only_a_setting_that_ends_borrowing_warns_of_future_nodes() {
    let lax = || one_node().pool("p", "10.0.0.0/24");
    for (cluster, setting, warns) in [
        (lax(), Setting::StrictAffinity(true), true),
        (lax(), Setting::BlockLimit(40), true),
        (lax().strict(), Setting::BlockLimit(40), false),
        (lax().strict(), Setting::StrictAffinity(false), false),
    ] {
        let steps = cluster.take(Change::Configure(setting)).expect("advised");
        assert_eq!(steps[0].conditions.len(), usize::from(warns), "{steps:?}");
    }
}
