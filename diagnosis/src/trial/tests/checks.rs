//! Which changes a trial refuses, and which steps it puts before them.

use super::*;
use crate::room::Achievement;

/// Returns the nodes whose pods would lose their last free address.
#[track_caller]
fn losing_nodes(harm: &Harm) -> Vec<&str> {
    let Harm::LastRoom(losers) = harm else {
        panic!("{harm:?}");
    };
    let mut nodes: Vec<&str> = losers
        .iter()
        .map(|loser| loser.shortfall.node.as_str())
        .collect();
    nodes.sort_unstable();
    nodes.dedup();
    nodes
}

/// Returns the ranges that a step reserves; `None` for another step.
fn reserved_by(step: &Step) -> Option<Value> {
    let object: Value = serde_json::from_str(step.command.as_ref()?.input.as_ref()?).ok()?;
    object["spec"].get("reservedCIDRs").cloned()
}

/// Asserts that a step releases the leaks, and expects one of two waiting pods to start.
#[track_caller]
fn assert_release_starts_one_of_two(step: &Step) {
    assert_eq!(step.command, Some(crate::Forecast::release_all()));
    let achievement = Achievement::StartsPods {
        started: 1,
        waiting: 2,
    };
    assert_eq!(step.effect, Some(achievement.clause(false)));
}

fn enable(pool: &str) -> Change {
    Change::Enable(pool.into())
}

fn add(cidr: &str) -> Change {
    let cidr = net(cidr);
    Change::AddPool(NewPool::chosen("new", cidr, default_pool(cidr, 29)))
}

#[test]
fn without_a_copy_the_only_step_is_to_ask_doctor() {
    let steps = one_node().with_facts(|mut facts| {
        facts.capacity = None;
        creation_steps(&facts, &[], &[net("10.0.0.0/29")])
    });
    assert_eq!(commands(&steps.expect("not refused")), ["ipamctl doctor"]);
}

#[test]
fn the_last_free_address_is_reserved_only_if_it_is_in_use() {
    let cluster = one_node()
        .pool("p", "10.0.0.0/29")
        .first_block(7)
        .running(7);
    let harm = cluster.take(reserve("10.0.0.7/32")).expect_err("refused");
    assert_eq!(losing_nodes(&harm), ["a"]);
    let in_use = cluster.node_at("b", "10.0.0.7");
    let cost = in_use
        .with_trial(|trial| trial.harm_of(&reserve("10.0.0.7/32")))
        .expect("a cost");
    assert_eq!(losing_nodes(&cost), ["a", "b"]);
    let text = &in_use.take(reserve("10.0.0.7/32")).expect("advised")[0].text;
    assert!(text.contains(&cost.to_string()), "{text}");
}

#[test]
fn an_adoption_names_the_nodes_that_lose_their_last_block() {
    let cluster = one_node().strict().pool("p", "10.0.0.0/29").zone("b");
    let kind = AnyFindingKind::Basic(FindingKind::UsedUnallocated);
    let lost = cluster
        .pod_at("10.0.0.1")
        .finding(kind, ("IP", "10.0.0.1"), None);
    let text = &lost.advice()[0].text;
    let cost = lost
        .with_trial(|trial| trial.cost_of_adoption())
        .expect("a cost");
    assert_eq!(losing_nodes(&cost), ["b"]);
    assert!(text.contains(&cost.to_string()), "{text}");
}

#[test]
fn no_pool_is_taken_from_the_only_pods_that_use_it() {
    let manual = || json!({"assignmentMode": "Manual"});
    let cluster = one_node().pool("usual", "10.0.0.0/24");
    let cluster = cluster.pool("other", "10.2.0.0/24").spec(manual());
    let cluster = cluster.pool("special", "10.1.0.0/24");
    let unused = cluster.clone().spec(manual());
    assert!(unused.take(reserve("10.1.0.0/24")).is_ok());

    let by_pod = |cluster: Cluster| {
        let pod = cluster.pod_at("10.1.0.1");
        pod.annotated("cni.projectcalico.org/ipv4pools", r#"["special"]"#)
    };
    let by_config = |pool: &str| {
        let config = json!({"plugins": [{"ipam": {"ipv4_pools": [pool]}}]}).to_string();
        let map = unused.clone().core("ConfigMap", "calico-config");
        map.with(json!({"data": {"cni_network_config": config}}))
    };
    let selective = cluster.spec(json!({"namespaceSelector": "team == 'x'"}));
    let selected = selective.core("Namespace", "x").labelled("team", "x");
    for (user, cluster) in [
        ("pod", by_pod(unused.clone())),
        ("configuration", by_config("special")),
        ("pod, against the configuration", by_pod(by_config("other"))),
        ("namespace", selected.reserve("10.0.0.0/24")),
    ] {
        let harm = cluster.take(reserve("10.1.0.0/24")).expect_err(user);
        assert_eq!(losing_nodes(&harm), ["a"], "{user}");
    }
}

/// Returns a cluster in which each of these nodes has a pool of its own within 10.0.0.0/16.
fn with_zones(nodes: &[&str]) -> Cluster {
    let mut cluster = Cluster::default();
    for (n, node) in nodes.iter().enumerate() {
        let selector = json!({"nodeSelector": format!("zone == '{node}'")});
        cluster = cluster.zone(node).pool(node, &format!("10.0.{n}.0/24"));
        cluster = cluster.spec(selector);
    }
    cluster
}

fn reserve_all_zones(cluster: &impl Tried) -> Result<Vec<Step>, Refusal> {
    cluster.with_trial(|mut trial| trial.take_with_room(reserve("10.0.0.0/16")))
}

#[test]
fn at_most_four_pools_are_added_before_a_change() {
    let steps = reserve_all_zones(&with_zones(&["a", "b", "c", "d"])).expect("advised");
    let pools = ["a", "b", "c", "d"].map(|p| format!("ipamctl simulate --add-pool {p}-2=CIDR"));
    assert_eq!(commands(&steps)[..4], pools);
    assert!(reserve_all_zones(&with_zones(&["a", "b", "c", "d", "e"])).is_err());
}

#[test]
fn a_pool_before_a_change_also_has_blocks_for_those_who_wait() {
    let cluster = || with_zones(&["a"]).zone("b");
    let with_pods = (0..4).fold(cluster(), |all, n| all.waiting(&format!("w{n}"), "b"));
    for (cluster, size) in [
        (cluster().audited(), "/29"),
        (cluster().waiting_tunnel("b", Family::V6), "/29"),
        (cluster().waiting_tunnel("b", Family::V4), "/28"),
        // With a tunnel and the four addresses that Windows keeps, `b` needs two blocks.
        (with_pods.audited(), "/27"),
    ] {
        let steps = reserve_all_zones(&cluster).expect("advised");
        let step = steps[0].instruction();
        assert!(step.contains(size), "{size}: {step}");
    }
}

#[test]
fn a_setting_restricts_if_it_ends_borrowing_or_lowers_the_limit() {
    for (setting, strict_affinity, max_blocks_per_host, want) in [
        (Setting::StrictAffinity(true), false, 0, true),
        (Setting::StrictAffinity(true), true, 0, false),
        (Setting::StrictAffinity(false), false, 0, false),
        (Setting::BlockLimit(40), false, 0, true),
        (Setting::BlockLimit(3), true, 4, true),
        (Setting::BlockLimit(4), true, 4, false),
        (Setting::BlockLimit(5), true, 4, false),
    ] {
        let config = Config {
            strict_affinity,
            max_blocks_per_host,
            ..Config::default()
        };
        assert_eq!(setting.restricts(&config), want, "{setting:?}, {config:?}");
    }
}

#[test]
fn no_pool_is_opened_over_an_enabled_one() {
    let cluster = one_node().pool("old", "10.0.0.0/26").disabled();
    let cluster = cluster.first_block(0).pool("wide", "10.0.0.0/24");
    for change in [
        enable("old"),
        Change::Reopen("old".into()),
        add("10.0.0.128/26"),
    ] {
        let harm = cluster.take(change.clone()).expect_err("refused");
        assert!(
            matches!(&harm, Harm::OverlapsPool(pool) if pool == "wide"),
            "{harm:?}"
        );
        assert!(cluster.clone().disabled().take(change).is_ok());
    }
}

/// The copy has the new pool in 240.0.0.0/4, which some clusters use.
#[test]
fn a_pool_whose_range_is_not_chosen_yet_collides_with_nothing() {
    let cluster = one_node().pool("p", "10.0.0.0/24");
    for cluster in [
        cluster.clone().pool("high", "240.0.0.0/24"),
        cluster.node_at("b", "240.0.0.1"),
    ] {
        let steps = cluster.with_trial(|mut trial| {
            let pool = NewPool::like(&trial, Family::V4, &["p".into()]);
            trial.take(Change::AddPool(pool)).expect("advised")
        });
        assert_eq!(commands(&steps), ["ipamctl simulate --add-pool p-2=CIDR"]);
    }
}

fn not_allocatable() -> Value {
    json!({"status": {"conditions": [{"type": "Allocatable", "status": "False"}]}})
}

#[test]
fn a_new_pool_assigns_addresses_although_its_model_does_not() {
    let deleted = json!({"metadata": {"deletionTimestamp": "1970-01-01T00:00:00Z"}});
    let model = || one_node().pool("p", "10.0.0.0/24");
    for cluster in [
        model().disabled(),
        model().with(deleted),
        model().with(not_allocatable()),
    ] {
        cluster.with_trial(|trial| {
            let pool = NewPool::like(&trial, Family::V4, &["p".into()]);
            let first = pool.cidr.network();
            let copy = trial.after(Change::AddPool(pool)).copy();
            assert!(copy.can_assign(first) && !copy.can_assign(ip("10.0.0.0")));
        });
    }
}

/// Calico's controller makes a pool allocatable again once it is enabled.
#[test]
fn an_adoption_comes_before_a_pool_that_is_not_allocatable_is_enabled() {
    let cluster = one_node().pool("p", "10.0.0.0/24").disabled();
    let lost = cluster.with(not_allocatable()).pod_at("10.0.0.7");
    let steps = commands(&lost.take(enable("p")).expect("advised"));
    assert_eq!((steps[0].as_str(), steps.len()), ("ipamctl adopt", 2));
}

/// The operator reads only the pods whose addresses are in enabled pools.
#[test]
fn an_adoption_is_left_to_doctor_unless_the_pods_were_read() {
    let cluster = one_node().pool("p", "10.0.0.0/24").disabled();
    let steps = cluster.pod_at("10.0.0.7").with_facts(|facts| {
        let unread = Facts {
            reviewed: None,
            ..facts
        };
        let mut trial = Trial::new(&unread).expect("has a copy");
        commands(&trial.take(enable("p")).expect("advised"))
    });
    assert_eq!((steps[0].as_str(), steps.len()), ("ipamctl doctor", 2));
}

#[test]
fn a_disabled_pool_that_is_full_is_not_enabled() {
    let cluster = one_node().pool("p", "10.0.0.0/29").disabled();
    let steps = cluster.first_block(8).running(8).waiting("w", "a").advice();
    assert_eq!(commands(&steps), ["ipamctl simulate --add-pool p-2=CIDR"]);
}

#[test]
fn a_setting_needs_a_reservation_only_in_pools_that_pods_use() {
    let manual = json!({"assignmentMode": "Manual"});
    let pool = |spec| one_node().pool("p", "10.0.0.0/24").spec(spec);
    for (cluster, is_reserved) in [
        (pool(json!({})), true),
        (pool(manual.clone()), false),
        (pool(json!({"nodeSelector": "!all()"})), false),
        (pool(manual).first_block(0), true),
    ] {
        let cluster = cluster.node_at("b", "10.0.0.99");
        let steps = cluster.take(Change::Configure(Setting::PermitNewBlocks));
        let reserves = reserved_by(&steps.expect("advised")[0]) == Some(json!(["10.0.0.99/32"]));
        assert_eq!(reserves, is_reserved, "{:?}", cluster.0);
    }
}

#[test]
fn the_address_of_a_node_is_not_reserved_twice() {
    let cluster = one_node().pool("p", "10.0.0.0/24").reserve("10.0.0.88/29");
    let cluster = cluster.node_at("b", "10.0.0.90").node_at("c", "10.0.0.99");
    let kind = AnyFindingKind::Basic(FindingKind::PoolContainsNodes);
    let found = cluster.finding(kind, ("IPPool", "p"), None);
    let reservation = &commands(&found.advice())[0];
    assert!(reservation.contains(r#"["10.0.0.96/29"]"#), "{reservation}");
}

/// The operator does not know what pods request.
#[test]
fn a_release_counts_once_if_the_room_is_only_counted() {
    let cluster = one_node()
        .pool("p", "10.0.0.0/29")
        .first_block(8)
        .running(7);
    let cluster = cluster.waiting("v", "a").waiting("w", "a");
    let steps = cluster.with_facts(|mut facts| {
        facts.requests = None;
        diagnose(&facts).problems.remove(0).steps
    });
    assert_release_starts_one_of_two(&steps[0]);
}

#[test]
fn the_leaked_address_of_a_node_is_reserved_also_if_the_room_is_only_counted() {
    let cluster = one_node()
        .pool("p", "10.0.0.0/29")
        .first_block(8)
        .running(6);
    let cluster = cluster.node_at("b", "10.0.0.7");
    let cluster = cluster.waiting("v", "a").waiting("w", "a");
    let steps = cluster.with_facts(|mut facts| {
        facts.requests = None;
        diagnose(&facts).problems.remove(0).steps
    });
    assert_eq!(reserved_by(&steps[0]), Some(json!(["10.0.0.7/32"])));
    assert_release_starts_one_of_two(&steps[1]);
}

#[test]
fn an_address_without_an_allocation_is_unprotected_once_a_pool_can_assign_it() {
    let cluster = one_node().pool("open", "10.0.0.0/24");
    let cluster = cluster.pool("closed", "10.1.0.0/24").disabled();
    let cluster = cluster.node_at("b", "192.0.2.1").reserve("10.0.0.2/32");
    let pods = ["10.0.0.1", "10.0.0.2", "10.1.0.1", "10.2.0.1"];
    pods.into_iter()
        .fold(cluster, Cluster::pod_at)
        .with_trial(|trial| {
            let endangered = trial.endangered_in(&[net("10.0.0.0/8")]);
            assert_eq!(Vec::from_iter(endangered.into_keys()), [ip("10.0.0.1")]);
            let outside = trial.unallocated_outside_pools(Family::V4);
            assert_eq!(outside, [ip("10.1.0.1"), ip("10.2.0.1")]);
        });
}

#[test]
fn a_node_with_two_families_has_a_need_and_a_tunnel_in_each() {
    let cluster = one_node()
        .pool("four", "10.0.0.0/24")
        .pool("six", "fd00::/120");
    cluster.waiting_tunnel("a", Family::V6).with_trial(|trial| {
        let node = trial.facts().cache.node_id("a").expect("exists");
        let other = trial.other_need(node, Family::V4);
        assert_eq!(other.map(|need| need.family), Some(Family::V6));
        assert_eq!(trial.waiting_tunnels().nodes, [(node, Family::V6)].into());
    });
}
