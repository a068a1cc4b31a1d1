//! The remedies of `doctor` for a lack of room. Each is applied to the dump, which must then be
//! without a shortage.

use ipam_tests::lab::cluster::{Cluster, annotated};
use serde_json::{Value, json};

use crate::support::cluster::{Examined as _, text};
use crate::support::diagnosed::Diagnosed;
use crate::support::fixtures::{full, roomy, with_operator};
use crate::support::simulated::{created, pool_of, with_pool_at};
use crate::support::wording::wording;

const RELEASE: &str = "ipamctl release --all-leaked";

fn doctor(cluster: &Cluster) -> Diagnosed {
    Diagnosed::of(cluster, &[])
}

fn with_pool(cluster: Cluster, found: &Diagnosed) -> Cluster {
    with_pool_at(cluster, found, "10.9.0.0")
}

/// Asserts that all waiting pods get an address, and that no node or pool lacks room.
#[track_caller]
fn assert_cured(cluster: &Cluster) {
    let (pods, _, status) = cluster.run(&["stuck"]);
    assert_eq!(status, 0, "{pods:#?}");
    let found = doctor(cluster);
    let areas = ["pools", "nodes"].map(|area| found.area(area));
    assert!(!areas.contains(&"problem"), "{:#}", found.item);
}

#[test]
fn leaks_are_released_if_that_starts_the_pods() {
    let wording = wording!();
    let found = doctor(&full(5).with_waiting(3, "a"));
    found.needs(&["pool-full"]).worded(&wording);
    assert_eq!(found.commands(), [RELEASE]);
    assert_eq!(found.area("leaks"), "problem");
}

#[test]
fn a_pool_is_added_if_the_leaks_are_too_few() {
    let wording = wording!();
    let cluster = full(0).with_waiting(30, "a");
    let found = doctor(&cluster);
    found.needs(&["pool-full"]).worded(&wording);
    assert_eq!(found.commands().len(), 1);
    assert_cured(&with_pool(cluster, &found));

    let found = doctor(&full(2).with_waiting(3, "a"));
    found.needs(&["pool-full"]).worded(&wording);
    assert!(matches!(found.commands()[..], [RELEASE, pool] if pool.contains("--add-pool")));
    // The pods would start, and leave no address for the next one.
    assert_eq!(doctor(&full(3).with_waiting(3, "a")).commands().len(), 2);
}

#[test]
fn a_new_pool_has_the_settings_of_the_full_one() {
    let settings = json!({"spec": {"vxlanMode": "Never", "natOutgoing": true,
        "nodeSelector": "!has(edge) || x == 'y'", "disableBGPExport": true}});
    let cluster = full(0).change("IPPool", settings);
    let pool = pool_of(&cluster, &doctor(&cluster), "10.9.0.0");
    let want = json!({"cidr": "10.9.0.0/28", "blockSize": 29, "natOutgoing": true,
        "ipipMode": "Never", "vxlanMode": "Never",
        "nodeSelector": "!has(edge) || x == 'y'", "disableBGPExport": true});
    assert_eq!(pool["spec"], want);
}

#[test]
fn pods_that_compete_for_the_last_address_are_one_problem() {
    let cluster = Cluster::new("v3.31.0").node("a").pool("p", "10.0.0.0/29");
    let cluster = cluster.used("10.0.0.0/29", "a", 7).with_waiting(5, "a");
    doctor(&cluster).needs(&["pool-full"]).affects_count(5);
}

#[test]
fn a_pool_needs_a_person_from_nine_tenths() {
    let with_free = |free: usize| {
        let cluster = Cluster::new("v3.31.0").node("a").pool("p", "10.0.0.0/28");
        cluster
            .used("10.0.0.0/29", "a", 8)
            .used("10.0.0.8/29", "a", 8 - free)
    };
    doctor(&with_free(2)).needs(&[]);
    let found = doctor(&with_free(1));
    found.needs(&["pool-nearly-full"]);
    assert_cured(&with_pool(with_free(1), &found));
}

#[test]
fn at_the_block_limit_no_pool_is_advised() {
    let wording = wording!();
    let limit = |blocks: u32| json!({"spec": {"maxBlocksPerHost": blocks}});
    let cluster = Cluster::new("v3.31.0")
        .strict()
        .pool("p", "10.0.0.0/24")
        .node("a");
    let cluster = cluster
        .used("10.0.0.0/29", "a", 8)
        .change("IPAMConfig", limit(1));
    // Releasing these would not help the node.
    let cluster = cluster.node("b").block("10.0.0.8/29", "b", &[gone("b")]);
    let cluster = cluster.with_waiting(20, "a");
    let found = doctor(&cluster);
    found.needs(&["block-limit", "leaks"]).worded(&wording);
    assert_eq!(
        found.commands(),
        ["ipamctl configure --max-blocks-per-host 4"]
    );
    assert_cured(&cluster.change("IPAMConfig", limit(4)));
}

#[test]
fn a_node_at_its_limit_in_a_full_pool_needs_both_measures() {
    let limit = |blocks: u32| json!({"spec": {"maxBlocksPerHost": blocks}});
    let cluster = full(0)
        .strict()
        .change("IPAMConfig", limit(1))
        .waiting("w", "a");
    let found = doctor(&cluster);
    let raise = "ipamctl configure --max-blocks-per-host 2";
    assert_eq!(found.commands().get(1), Some(&raise), "{:#}", found.item);
    assert_cured(&with_pool(cluster.change("IPAMConfig", limit(2)), &found));
}

/// Node `b` has claimed its three blocks before the limit was set.
#[test]
fn the_limit_is_raised_above_the_blocks_that_any_node_has() {
    let wording = wording!();
    let limit = |blocks: u32| json!({"spec": {"maxBlocksPerHost": blocks}});
    for (pool, is_full) in [("10.0.0.0/27", true), ("10.0.0.0/24", false)] {
        let cluster = Cluster::new("v3.31.0").strict().pool("p", pool);
        let cluster = cluster.node("a").used("10.0.0.0/29", "a", 8).node("b");
        let blocks = ["10.0.0.8/29", "10.0.0.16/29", "10.0.0.24/29"].into_iter();
        let cluster = blocks.fold(cluster, |all, cidr| all.used(cidr, "b", 8));
        let mut cluster = cluster.change("IPAMConfig", limit(1)).waiting("w", "b");
        let found = doctor(&cluster);
        found.worded(&wording);
        assert_eq!(
            found.commands()[usize::from(is_full)..],
            ["ipamctl configure --max-blocks-per-host 4"]
        );
        if is_full {
            cluster = with_pool(cluster, &found);
        }
        assert_cured(&cluster.change("IPAMConfig", limit(4)));
    }
}

#[test]
fn each_of_many_remedies_also_raises_the_limit() {
    let limit = json!({"spec": {"maxBlocksPerHost": 1}});
    let mut cluster = Cluster::new("v3.31.0").strict().change("IPAMConfig", limit);
    for n in 0..11 {
        let (name, cidr) = (format!("n{n}"), format!("10.0.{n}.0/29"));
        cluster = cluster
            .pool(&name, &cidr)
            .with(json!({"spec": {"nodeSelector": format!("rack == '{name}'")}}))
            .node(&name)
            .with(json!({"metadata": {"labels": {"rack": name}}}))
            .used(&cidr, &name, 8)
            .waiting(&name, &name);
    }
    let found = doctor(&cluster);
    found.needs(&["pool-full"; 11]);
    let problems = found.item["problems"].as_array().expect("a list");
    let raises = problems.iter().map(|p| text(&p["steps"][1]["command"]));
    assert_eq!(
        Vec::from_iter(raises),
        ["ipamctl configure --max-blocks-per-host 2"; 11]
    );
}

#[test]
fn the_first_three_unused_pools_are_named() {
    let wording = wording!();
    let mut cluster = full(0).waiting("w", "a");
    for (n, name) in ["z", "r", "q", "a"].into_iter().enumerate() {
        cluster = cluster
            .pool(name, &format!("10.1.{n}.0/24"))
            .with(json!({"spec": {"nodeSelector": "has(edge)"}}));
    }
    let reason = cluster.waits(2, "pool-full");
    reason
        .mentions(&["Pool a", "Pool q", "Pool r"])
        .omits(&["Pool z"])
        .worded(&wording);
}

fn gone(node: &str) -> Value {
    json!({"namespace": "ns", "pod": "gone", "node": node})
}

#[test]
fn under_strict_affinity_the_leaks_of_other_nodes_are_no_remedy() {
    let wording = wording!();
    let cluster = Cluster::new("v3.31.0").strict().pool("p", "10.0.0.0/28");
    let cluster = cluster.node("a").used("10.0.0.0/29", "a", 1);
    let cluster = cluster.node("b").block("10.0.0.8/29", "b", &[gone("b")]);
    let cluster = cluster.node("c").waiting("w", "c");
    let found = doctor(&cluster);
    found.needs(&["strict-affinity", "leaks"]).worded(&wording);
    assert!(!found.commands().contains(&RELEASE));
    assert_cured(&with_pool(cluster, &found));
}

#[test]
fn a_new_pool_is_also_named_in_each_namespace_that_names_the_full_one() {
    let names = |list: &str| annotated("ipv4pools", list);
    let cluster = full(0)
        .change("IPPool", json!({"spec": {"nodeSelector": "!all()"}}))
        .pool("unnamed", "10.1.0.0/24")
        .change("Namespace", names(r#"["p"]"#))
        .waiting("w", "a")
        .core("Namespace", "quiet")
        .with(names(r#"["p"]"#));
    let found = doctor(&cluster);
    let annotate = r#"kubectl annotate --overwrite namespace ns quiet 'cni.projectcalico.org/ipv4pools=["p","p-2"]'"#;
    assert_eq!(found.needs(&["pool-full"]).commands()[1], annotate);
    let both = || names(r#"["p","p-2"]"#);
    let cluster = cluster.with(both()).change("Namespace", both());
    assert_cured(&with_pool(cluster, &found));
}

#[test]
fn a_misspelt_pool_is_corrected_where_it_is_named() {
    let wording = wording!();
    let wrong = || annotated("ipv4pools", r#"["defualt"]"#);
    let right = r#"'cni.projectcalico.org/ipv4pools=["default"]'"#;
    let of_pod = roomy().waiting("w", "a").with(wrong());
    let of_namespace = roomy().change("Namespace", wrong());
    for (cluster, object) in [
        (of_pod.clone(), "-n ns pod w"),
        (of_namespace.clone(), "namespace ns"),
        (of_namespace.with_waiting(2, "a"), "namespace ns"),
    ] {
        let found = doctor(&cluster);
        found.needs(&["pool-named-wrongly"]);
        assert_eq!(
            found.commands(),
            [format!("kubectl annotate --overwrite {object} {right}")]
        );
    }
    let owner = json!({"metadata": {"labels": {"pod-template-hash": "1"}, "ownerReferences":
        [{"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "web-1", "controller": true}]}});
    doctor(&of_pod.clone().with(owner))
        .mentions(&["Deployment web"])
        .worded(&wording);
    let unlike = doctor(&of_pod.with(annotated("ipv4pools", r#"["payments"]"#)));
    unlike.worded(&wording);
    assert!(unlike.commands()[0].ends_with(right));
}

#[test]
fn without_an_enabled_pool_one_is_enabled_or_added() {
    let wording = wording!();
    let disabled = |is: bool| json!({"spec": {"disabled": is}});
    let cluster = roomy().change("IPPool", disabled(true)).waiting("w", "a");
    let found = doctor(&cluster);
    found.needs(&["no-pool"]).worded(&wording);
    let enable = r#"kubectl patch ippools.crd.projectcalico.org/default --type merge -p '{"spec":{"disabled":false}}'"#;
    assert_eq!(found.commands(), [enable]);
    // The enabled pool would give this address to another pod.
    let found = doctor(&cluster.pod("lost", "a", "10.0.0.7"));
    assert_eq!(found.commands(), ["ipamctl adopt", enable]);

    let cluster = Cluster::new("v3.31.0").node("a").pool("six", "fd00::/120");
    let found = doctor(&cluster.used("10.0.0.0/29", "a", 2).waiting("w", "a"));
    assert_eq!(found.problems()[0]["kind"], "no-pool");
    found.mentions(&["10.0.0.0/29"]).worded(&wording);
    assert!(found.commands()[0].contains("--block-size ipv4-1=29"));
}

#[test]
fn addresses_in_their_cooldown_need_only_a_wait() {
    let wording = wording!();
    let cluster = Cluster::new("v3.33.0")
        .change("IPAMConfig", json!({"spec": {"ipCooldownSeconds": 600}}))
        .node("a")
        .pool("p", "10.0.0.0/29")
        .used("10.0.0.0/29", "a", 1);
    let mut cluster = cluster.with(json!({"spec": {"allocations": [0, 1, 1, 1, 1, 1, 1, 1],
        "unallocated": []}}));
    let entries = cluster.0.last_mut().expect("the block")["spec"]["attributes"].as_array_mut();
    entries
        .expect("a list")
        .push(json!({"releasedAt": "2026-11-29T20:35:00Z"}));
    doctor(&cluster.waiting("w", "a"))
        .needs(&[])
        .mentions(&["600"])
        .worded(&wording);
}

#[test]
fn a_full_pool_that_selects_a_namespace_is_a_problem_until_one_is_added() {
    let wording = wording!();
    let selecting = |selector: &str| json!({"spec": {"namespaceSelector": selector}});
    let alone = full(0)
        .change("IPPool", selecting("team == 'x'"))
        .change("Namespace", json!({"metadata": {"labels": {"team": "x"}}}));
    let others = alone.clone().pool("others", "10.1.0.0/24");
    for cluster in [alone, others.with(selecting("team != 'x'"))] {
        let found = doctor(&cluster);
        found.needs(&["pool-full"]).worded(&wording);
        assert_cured(&with_pool(cluster, &found));
    }
}

#[test]
fn a_further_named_pool_helps_before_a_pod_has_used_it() {
    let cluster = full(0)
        .change("IPPool", json!({"spec": {"nodeSelector": "!all()"}}))
        .change("Namespace", annotated("ipv4pools", r#"["p"]"#));
    let found = doctor(&cluster);
    found.needs(&["pool-full"]);
    let cluster = cluster.change("Namespace", annotated("ipv4pools", r#"["p","p-2"]"#));
    assert_cured(&with_pool(cluster, &found));
}

#[test]
fn the_advice_for_a_namespace_does_not_grow_with_the_others_that_name_its_pool() {
    let mut cluster = full(0).pool("spare", "10.1.0.0/24");
    for n in 0..120 {
        let named = cluster.core("Namespace", &format!("team-{n:03}"));
        cluster = named.with(annotated("ipv4pools", r#"["p"]"#));
    }
    let (findings, _, _) = cluster.run(&["check", "--kind", "namespace-without-room"]);
    assert_eq!(findings.len(), 120);
    for (n, finding) in findings.iter().enumerate() {
        let advice = finding["advice"].as_str().expect("text");
        assert!(advice.contains("--add-pool") && advice.contains(&format!(" team-{n:03} ")));
        // One command names at most 50 namespaces.
        let named = if n < 100 { 50 } else { 20 };
        assert_eq!(advice.matches("team-").count(), named, "{advice}");
    }
}

#[test]
fn a_reserved_leak_gives_no_room() {
    // Two free addresses of 16 are more than a tenth, but one is not.
    assert_eq!(doctor(&full(2)).commands(), [RELEASE]);
    let cluster = full(2).reserve("10.0.0.7/32");
    let found = doctor(&cluster);
    assert_cured(&with_pool(cluster, &found));
}

#[test]
fn a_shortage_needs_a_person_until_a_leak_is_reserved() {
    let with_node_at = |ip: &str| {
        let status = json!({"status": {"addresses": [{"type": "InternalIP", "address": ip}]}});
        full(3).node("c").with(status)
    };
    let shortage = |cluster: &Cluster| {
        let found = with_operator(cluster, "mode: enforce");
        let mut problems = found.item["problems"].as_array().expect("a list").iter();
        let shortage = problems.find(|problem| problem["steps"].to_string().contains(RELEASE));
        shortage.expect("a release").clone()
    };
    assert_eq!(shortage(&with_node_at("192.0.2.1"))["needsPerson"], false);

    let cluster = with_node_at("10.0.0.7");
    let exposed = shortage(&cluster);
    let reservation = created(text(&exposed["steps"][0]["command"]));
    assert_eq!(reservation["spec"]["reservedCIDRs"], json!(["10.0.0.7/32"]));
    assert_eq!(exposed["needsPerson"], true);

    let reserved = shortage(&cluster.reserve("10.0.0.7/32"));
    let first = text(&reserved["steps"][0]["command"]);
    let (command, config) = first.split_once(" --config=").expect("the configuration");
    assert_eq!(command, RELEASE, "{reserved:#}");
    assert!(!config.contains(" --"), "{reserved:#}");
    assert_eq!(reserved["needsPerson"], false);
}
