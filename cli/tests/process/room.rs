//! The room of nodes and pools.

use ipam_tests::golden::golden_tables;
use ipam_tests::lab::cluster::{Cluster, annotated};
use serde_json::{Value, json};

use crate::support::cluster::{Examined as _, text};
use crate::support::shell::{GROUPS, NOW, dump, golden, ipamctl, name, result, session};
use crate::support::wording::wording;

/// Returns a pool of four blocks, of which node `a` has filled one, and `b` has begun another.
fn cluster(version: &str) -> Cluster {
    Cluster::new(version)
        .pool("p", "10.0.0.0/27")
        .node("a")
        .with(json!({"metadata": {"labels": {"zone": "a"}},
            "status": {"allocatable": {"pods": "110"}}}))
        .node("b")
        .used("10.0.0.0/29", "a", 8)
        .used("10.0.0.8/29", "b", 3)
}

fn selecting(selector: &str) -> Value {
    json!({"spec": {"nodeSelector": selector}})
}

/// Asserts the exit status, and the rows as `node family own+claimable+borrowable limit`.
#[track_caller]
fn has(cluster: &Cluster, args: &[&str], status: i32, want: &[&str]) {
    let (items, notes, code) = cluster.run(&[&["room"], args].concat());
    let line = |item: &Value| {
        let [node, family, limit] = ["node", "family", "limit"].map(|field| text(&item[field]));
        let [own, claimable, borrowable] = ["own", "claimable", "borrowable"].map(|f| &item[f]);
        format!("{node} {family} {own}+{claimable}+{borrowable} {limit}")
    };
    let found: Vec<String> = items.iter().map(line).collect();
    assert_eq!(found, want, "{notes}");
    assert_eq!(code, status, "{notes}");
}

#[test]
fn the_tightest_node_comes_first_and_one_without_room_is_a_problem() {
    let open = cluster("v3.32.0");
    has(
        &open,
        &[],
        0,
        &["a IPv4 0+16+5 pool-full", "b IPv4 5+16+0 pool-full"],
    );
    let strict = open.strict().reserve("10.0.0.16/28");
    has(
        &strict,
        &[],
        2,
        &["a IPv4 0+0+0 reservation", "b IPv4 5+0+0 reservation"],
    );
    has(
        &strict,
        &["--node", "node/b"],
        0,
        &["b IPv4 5+0+0 reservation"],
    );
    let (items, ..) = strict.run(&["room", "--complete", "Pod"]);
    let fields = ["room", "pods", "maxPods", "runsOut", "blocks", "pools"];
    assert_eq!(
        json!(fields.map(|f| &items[0][f])),
        json!([0, 8, 110, true, 1, ["p"]])
    );
}

#[test]
fn only_a_recent_calico_takes_over_empty_blocks() {
    for (version, status, row) in [
        ("v3.31.0", 2, "a IPv4 0+0+0 strict-affinity"),
        ("v3.32.0", 0, "a IPv4 0+8+0 strict-affinity"),
    ] {
        let crowded = cluster(version).strict().used("10.0.0.16/29", "b", 0);
        let crowded = crowded.used("10.0.0.24/29", "b", 8);
        has(&crowded, &["--node", "a"], status, &[row]);
    }
}

#[test]
fn labels_and_annotations_of_a_namespace_choose_pools_and_families() {
    let pools = cluster("v3.32.0")
        .pool("team", "10.1.0.0/29")
        .with(json!({"spec": {"namespaceSelector": "has(team)"}}))
        .pool("six", "fd00::/124")
        .core("Namespace", "other");
    let args = ["--node", "b", "-n", "other"];
    has(&pools, &args, 0, &["b IPv4 5+16+0 selector"]);
    for (more, row) in [
        (
            json!({"metadata": {"labels": {"team": "x"}}}),
            "b IPv4 5+24+0 pool-full",
        ),
        (
            annotated("ipv4pools", r#"["team"]"#),
            "b IPv4 0+8+0 pool-full",
        ),
        (
            annotated("ipFamilies", r#"["IPv6"]"#),
            "b IPv6 0+16+0 pool-full",
        ),
    ] {
        has(&pools.clone().with(more), &args, 0, &[row]);
    }
}

#[test]
fn nodes_that_need_no_address_of_a_pool_raise_no_alarm() {
    let zoned = Cluster::new("v3.32.0")
        .pool("p", "10.0.0.0/27")
        .with(selecting("zone == 'a'"))
        // No pod uses this family.
        .pool("six", "fd00::/125")
        .reserve("fd00::/125")
        .node("a")
        .with(json!({"metadata": {"labels": {"zone": "a"}}}))
        .used("10.0.0.0/29", "a", 8)
        .node("virtual")
        .with(json!({"metadata": {"labels": {"type": "virtual-kubelet"}}}))
        .waiting("elsewhere", "virtual")
        .node("control")
        .pod("etcd", "control", "192.0.2.1")
        .with(json!({"spec": {"hostNetwork": true}}));
    let of_a = "a IPv4 0+24+0 pool-full";
    has(&zoned, &[], 0, &[of_a]);
    has(&zoned, &["--node", "virtual"], 0, &[]);
    has(&zoned, &["--node", "control"], 2, &[]);

    let unselected = "control IPv4 0+0+0 selector";
    has(
        &zoned.clone().waiting("web", "control"),
        &[],
        2,
        &[unselected, of_a],
    );
    let relabelled = zoned.clone().used("10.0.0.8/29", "control", 8);
    has(
        &relabelled,
        &[],
        2,
        &[unselected, "a IPv4 0+16+0 pool-full"],
    );
    // Its pods must have named this pool.
    let named = zoned.pool("named", "10.1.0.0/29").with(selecting("!all()"));
    let named = named.used("10.1.0.0/29", "control", 2);
    has(
        &named,
        &["--node", "control"],
        0,
        &["control IPv4 6+0+0 pool-full"],
    );

    let host_local = Cluster::new("v3.32.0")
        .pool("p", "10.0.0.0/29")
        .reserve("10.0.0.0/29")
        .node("a")
        .with(json!({"spec": {"podCIDR": "10.9.0.0/24"}}))
        .pod("web", "a", "10.9.0.5");
    has(&host_local, &[], 0, &[]);
}

#[test]
fn room_is_shown_in_80_columns() {
    let commands = ["room", "room --limit 1", "room -o wide", "room -o name"];
    let mut shown = session(&commands, &["--from", GROUPS[0], "--now", NOW], Some("80"));
    let tight = cluster("v3.32.0").strict().pool("huge", "fd00::/48");
    let tight = tight
        .used("10.0.0.16/29", "b", 1)
        .used("10.0.0.24/29", "b", 1);
    let mistaken = tight.clone().core("Namespace", "typo");
    let file = dump(&mistaken.with(annotated("ipv4pools", r#"["q"]"#)).0);
    let commands = [
        "room",
        "room --node a -o yaml",
        "room --node x",
        "room -n x",
        "room -n typo",
    ];
    shown += &session(
        &commands,
        &["--from", name(&file), "--now", NOW],
        Some("80"),
    );
    for kind in ["IPAMBlock", "IPPool", "Node", "IPAMConfig"] {
        let others = tight.0.iter().filter(|object| object["kind"] != kind);
        let file = dump(&Vec::from_iter(others.cloned()));
        let all = session(&["room -o name"], &["--from", name(&file)], None);
        shown += &format!("# without {kind}\n{}", all.replace(name(&file), "dump"));
    }
    golden("room.txt", shown);
}

#[test]
fn the_example_of_the_manual_is_up_to_date() {
    let mut cluster = Cluster::new("v3.32.0")
        .strict()
        .pool("default", "10.48.0.0/27");
    for (n, pods) in [8, 5, 1, 1].into_iter().enumerate() {
        let node = format!("worker-{}", n + 1);
        let kubelet = json!({"status": {"allocatable": {"pods": "110"}}});
        let block = format!("10.48.0.{}/29", 8 * n);
        cluster = cluster.node(&node).with(kubelet).used(&block, &node, pods);
    }
    let file = dump(&cluster.0);
    let mut command = ipamctl(&["room", "--complete", "Pod", "--from", name(&file)]);
    let (text, ..) = result(&command.env("COLUMNS", "80").output().expect("runs"));
    let text = crate::support::shell::without_files(&text);
    let example = format!("```console\n$ ipamctl room\n{text}```\n");
    golden_tables("docs/capacity.md", &[("an example of room", example)]);
}

#[test]
fn a_node_is_listed_with_each_family_that_one_of_its_pods_has() {
    let mixed = cluster("v3.32.0").pool("six", "fd00::/124");
    let mixed = mixed.pod("modern", "b", "fd00::1");
    let rows = [
        "b IPv6 0+16+0 pool-full",
        "a IPv4 0+16+5 pool-full",
        "b IPv4 5+16+0 pool-full",
    ];
    has(&mixed, &[], 0, &rows);
}

#[test]
fn nodes_that_count_on_the_same_last_block_are_told_so() {
    let wording = wording!();
    let open = cluster("v3.32.0").used("10.0.0.16/29", "b", 8);
    let is_contested = |cluster: &Cluster| {
        let file = dump(&cluster.0);
        let mut command = ipamctl(&["room", "--from", name(&file)]);
        let (text, ..) = result(&command.env("COLUMNS", "300").output().expect("runs"));
        wording.add(&text);
        cluster.run(&["room"]).0[0]["contested"] == true
    };
    assert!(!is_contested(&open));
    let strict = open.strict();
    assert!(is_contested(&strict));
    assert!(!is_contested(&strict.pool("q", "10.1.0.0/29")));
}
