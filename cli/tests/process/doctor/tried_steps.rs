//! Steps that change pools, reservations or settings, in clusters where the obvious one does harm.

use ipam_tests::lab::cluster::{Cluster, annotated};
use serde_json::{Value, json};

use crate::support::cluster::{Examined as _, printed, text};
use crate::support::diagnosed::Diagnosed;
use crate::support::fixtures::{full, roomy};
use crate::support::shell::{NOW, dump, name, run};
use crate::support::simulated::{Simulated, created, prefix_lengths};
use crate::support::wording::wording;

fn doctor(cluster: &Cluster) -> Diagnosed {
    Diagnosed::of(cluster, &[])
}

fn with_address(ip: &str) -> Value {
    json!({"status": {"addresses": [{"type": "InternalIP", "address": ip}]}})
}

fn disabled() -> Value {
    json!({"spec": {"disabled": true}})
}

#[test]
fn a_pool_that_exempts_a_network_from_nat_is_not_enabled() {
    let wording = wording!();
    // Only the first of these addresses lies in the pool.
    for node in ["172.16.0.1", "172.17.0.1"] {
        let cluster = Cluster::new("v3.31.0").node("a").with(with_address(node));
        let cluster = cluster.pool("no-nat", "172.16.0.0/26").with(disabled());
        let found = doctor(&cluster.used("10.0.0.0/29", "a", 2).waiting("w", "a"));
        found.mentions(&["no-nat"]).worded(&wording);
        assert!(
            matches!(found.commands()[..], [only] if only.starts_with("ipamctl simulate --add-pool"))
        );
    }
}

#[test]
fn a_deleted_pool_returns_disabled_until_its_addresses_are_adopted() {
    let wording = wording!();
    let cluster = Cluster::new("v3.31.0")
        .pool("six", "fd00::/120")
        .node("a")
        .node("b");
    let cluster = cluster
        .used("10.0.0.0/29", "a", 2)
        .pod("lost", "b", "10.0.0.8")
        .waiting("w", "b");
    let found = doctor(&cluster);
    found.mentions(&["10.0.0.8"]).worded(&wording);
    assert_eq!(found.area("conflicts"), "problem");
    wording.add(found.figures("conflicts"));
    let steps = Simulated::of(&cluster, found.commands()[0], "10.0.0.0/24").commands;
    assert_eq!(steps[0], "", "no pool shows the settings");
    let enable = r#"kubectl patch ippools.crd.projectcalico.org/ipv4-1 --type merge -p '{"spec":{"disabled":false}}'"#;
    assert_eq!(steps[1..], ["ipamctl adopt", enable]);

    let other_size = "ipamctl simulate --add-pool CIDR --block-size 26";
    Simulated::of(&cluster, other_size, "10.0.0.0/24")
        .refused()
        .mentions(&["10.0.0.0/29"]);
}

#[test]
fn an_address_that_cannot_be_adopted_is_reserved_before_its_pool_is_enabled() {
    let cluster = roomy().change("IPPool", disabled()).waiting("w", "a");
    let found = doctor(&cluster.pod("virt-launcher-db-x", "a", "10.0.0.7"));
    let [reserve, enable] = found.commands()[..] else {
        panic!("{:#}", found.item);
    };
    assert_eq!(
        created(reserve)["spec"]["reservedCIDRs"],
        json!(["10.0.0.7/32"])
    );
    assert!(enable.contains(r#""disabled":false"#), "{enable}");
}

#[test]
fn the_known_addresses_of_a_network_are_reserved_but_never_the_whole_pool() {
    let wording = wording!();
    let cluster = roomy().change("Node", with_address("10.0.0.40"));
    let found = doctor(&cluster);
    let network = "ipamctl simulate --reserve CIDR";
    let [known] = found.needs(&["pool-contains-nodes"]).commands()[..] else {
        panic!("{:#}", found.item);
    };
    assert_eq!(
        created(known)["spec"]["reservedCIDRs"],
        json!(["10.0.0.40/29"])
    );
    Simulated::of(&cluster, network, "10.0.0.0/24")
        .refused()
        .worded(&wording);
    let half = Simulated::of(&cluster, network, "10.0.0.32/27").commands;
    assert_eq!(
        created(&half[0])["spec"]["reservedCIDRs"],
        json!(["10.0.0.32/27"])
    );
    doctor(&cluster.reserve("10.0.0.40/29")).needs(&[]);
}

#[test]
fn a_claimed_block_is_noticed_among_adjacent_blocks_of_nodes() {
    let cluster = Cluster::new("v3.31.0")
        .pool("p", "10.0.0.0/24")
        .node("a")
        .with(with_address("10.0.0.39"))
        .node("b")
        .with(with_address("10.0.0.47"));
    printed(&cluster, "doctor")
        .suggests(&["10.0.0.32/28"])
        .omits(&["#a-pool-over-another-network"]);
    let claimed = cluster.used("10.0.0.32/29", "a", 1);
    printed(&claimed, "doctor")
        .suggests(&["10.0.0.32/28"])
        .mentions(&["#a-pool-over-another-network"]);
}

#[test]
fn a_reservation_that_takes_the_last_room_follows_a_new_pool_and_says_so() {
    let wording = wording!();
    let cluster = Cluster::new("v3.31.0").pool("p", "10.0.0.0/29");
    let cluster = cluster
        .node("a")
        .with(with_address("10.0.0.7"))
        .used("10.0.0.0/29", "a", 7);
    let found = doctor(&cluster);
    found.worded(&wording);
    let commands = found.commands();
    assert!(
        commands[0].starts_with("ipamctl simulate --add-pool p-2=CIDR"),
        "{commands:?}"
    );
    assert_eq!(
        created(commands[1])["spec"]["reservedCIDRs"],
        json!(["10.0.0.7/32"])
    );
}

#[test]
fn a_range_with_the_address_of_a_node_gets_no_command() {
    let wording = wording!();
    let cluster = full(0).change("Node", with_address("10.9.0.5"));
    let found = doctor(&cluster);
    found.worded(&wording);
    let add = found.commands()[0];
    Simulated::of(&cluster, add, "10.9.0.0/24")
        .refused()
        .mentions(&["10.9.0.5", "node a"]);
    assert_eq!(
        Simulated::of(&cluster, add, "10.8.0.0/24").commands.len(),
        1
    );
    // The command is refused unless a person has edited it.
    let (output, _, status) = run(&Vec::from_iter(add.split(' ').skip(1)));
    assert_eq!((output.as_str(), status), ("", Some(1)));
}

#[test]
fn the_address_of_a_node_is_reserved_before_a_step_lets_pods_reach_it() {
    let limit = json!({"spec": {"maxBlocksPerHost": 1}});
    let pool = Cluster::new("v3.31.0").strict().pool("p", "10.0.0.0/27");
    let at_limit = pool.change("IPAMConfig", limit).node("a");
    for (cluster, node, harmful) in [
        (
            at_limit.used("10.0.0.0/29", "a", 8).waiting("w", "a"),
            "10.0.0.8",
            "configure --max-blocks-per-host",
        ),
        (
            Cluster::new("v3.31.0")
                .pool("p", "10.0.0.0/29")
                .node("a")
                .leaking("10.0.0.0/29", "a", 8)
                .waiting("w", "a"),
            "10.0.0.3",
            "release --all-leaked",
        ),
    ] {
        let file = dump(&cluster.change("Node", with_address(node)).complete().0);
        let mut words = vec!["stuck", "--complete", "Pod", "-o", "json"];
        words.extend(["--now", NOW, "--from", name(&file)]);
        let (output, ..) = run(&words);
        let (before, _) = output.split_once(harmful).expect(&output);
        assert!(before.contains(&format!("{node}/32")), "{output}");
    }
}

#[test]
fn a_new_pool_is_followed_by_the_permission_for_its_blocks() {
    let forbidden = json!({"spec": {"autoAllocateBlocks": false}});
    let cluster = Cluster::new("v3.31.0").strict().pool("p", "10.0.0.0/29");
    let cluster = cluster.change("IPAMConfig", forbidden).node("a");
    let found = doctor(&cluster.used("10.0.0.0/29", "a", 8).waiting("w", "a"));
    let [add, permit] = found.commands()[..] else {
        panic!("{:#}", found.item);
    };
    assert!(add.contains("--add-pool p-2="), "{add}");
    assert!(permit.contains(r#""autoAllocateBlocks":true"#), "{permit}");
}

/// Returns a cluster whose two pools of eight addresses are full.
fn full_in_both_families() -> Cluster {
    let mut cluster = Cluster::new("v3.31.0").node("a");
    let mut owners = Vec::new();
    for n in 0..8 {
        let name = format!("p{n}");
        let ips = json!([{"ip": format!("10.0.0.{n}")}, {"ip": format!("fd00::{n}")}]);
        owners.push(json!({"namespace": "ns", "pod": name, "node": "a"}));
        cluster = cluster
            .pod(&name, "a", &format!("10.0.0.{n}"))
            .with(json!({"status": {"podIPs": ips}}));
    }
    let cluster = cluster
        .pool("four", "10.0.0.0/29")
        .block("10.0.0.0/29", "a", &owners);
    let mut cluster = cluster
        .pool("six", "fd00::/125")
        .block("fd00::/125", "a", &owners);
    for object in &mut cluster.0 {
        let name = &mut object["metadata"]["name"];
        *name = text(name).replace(':', "-").into();
    }
    cluster
}

#[test]
fn pods_of_two_families_start_only_with_the_second_pool() {
    let wording = wording!();
    let mut cluster = full_in_both_families().with_waiting(3, "a");
    let found = doctor(&cluster);
    found
        .needs(&["pool-full"])
        .affects_count(3)
        .worded(&wording);
    let mut still_stuck = Vec::new();
    for (command, range) in found
        .commands()
        .into_iter()
        .zip(["10.9.0.0/28", "fd09::/124"])
    {
        let pool = created(&Simulated::of(&cluster, command, range).commands[0]);
        cluster.0.push(pool);
        let (pods, ..) = cluster.run(&["stuck"]);
        still_stuck.push(pods.iter().filter(|pod| pod["shortage"] == true).count());
    }
    assert_eq!(still_stuck, [3, 0]);
}

/// Returns a cluster in which node `c` finds no block, because the second belongs to `owner`.
fn without_free_block(owner: &str) -> Cluster {
    let cluster = Cluster::new("v3.30.0").strict().pool("p", "10.0.0.0/28");
    let cluster = cluster.node("a").used("10.0.0.0/29", "a", 3);
    cluster
        .block("10.0.0.8/29", owner, &[])
        .node("c")
        .with_waiting(2, "c")
}

#[test]
fn empty_blocks_of_deleted_nodes_are_the_cause() {
    let wording = wording!();
    let found = doctor(&without_free_block("spot"));
    found.mentions(&["spot"]).worded(&wording);
    assert_eq!(found.commands(), ["ipamctl release --empty-blocks"]);
    let of_live_node = doctor(&without_free_block("b").node("b"));
    assert!(of_live_node.commands()[0].contains("--add-pool"));
}

#[test]
fn all_commands_ask_for_a_pool_of_the_same_size() {
    let file = dump(&without_free_block("b").node("b").complete().0);
    let sizes = ["doctor", "stuck", "check", "room"].map(|command| {
        let (output, ..) = run(&[command, "-o", "json", "--now", NOW, "--from", name(&file)]);
        prefix_lengths(&output)
    });
    assert_eq!(sizes[0].len(), 1, "{sizes:?}");
    assert!(sizes.iter().all(|of_one| *of_one == sizes[0]), "{sizes:?}");
}

#[test]
fn no_pool_is_added_while_a_dump_may_hide_leaks() {
    let other = json!({"namespace": "emptied", "pod": "gone", "node": "b"});
    let cluster = Cluster::new("v3.31.0")
        .pool("p", "10.0.0.0/28")
        .core("Namespace", "emptied");
    let cluster = cluster.node("a").used("10.0.0.0/29", "a", 8).node("b");
    let cluster = cluster
        .block("10.0.0.8/29", "b", &vec![other; 8])
        .waiting("w", "a");
    let (items, _, status) = cluster.complete().run(&["doctor"]);
    let unsure = Diagnosed {
        item: items[0].clone(),
        status,
    };
    assert!(
        matches!(unsure.commands()[..], [only] if only.starts_with("ipamctl doctor --complete Pod"))
    );
    assert_eq!(
        doctor(&cluster).commands(),
        ["ipamctl release --all-leaked"]
    );
}

#[test]
fn a_pool_that_cannot_be_decoded_does_not_count_as_deleted() {
    let cluster = roomy().change("IPPool", json!({"spec": {"blockSize": "29"}}));
    let found = doctor(&cluster.waiting("w", "a"));
    assert!(
        !found.item.to_string().contains("--add-pool"),
        "{:#}",
        found.item
    );
}

#[test]
fn a_pool_of_the_tigera_operator_is_changed_in_the_installation() {
    let managed =
        json!({"metadata": {"labels": {"app.kubernetes.io/managed-by": "tigera-operator"}}});
    let cluster = roomy().change("IPPool", managed).waiting("w", "a");
    let edit = "kubectl edit installation.operator.tigera.io/default";
    let patch = r#"kubectl patch ippools.crd.projectcalico.org/default --type merge -p '{"spec":{"disabled":false}}'"#;
    for (mistake, want) in [
        (disabled(), vec![edit, patch]),
        (json!({"spec": {"nodeSelector": "zone ="}}), vec![edit]),
    ] {
        assert_eq!(
            doctor(&cluster.clone().change("IPPool", mistake)).commands(),
            want
        );
    }
}

#[test]
fn advice_without_a_command_points_to_the_installation_of_a_managed_pool() {
    let managed =
        json!({"metadata": {"labels": {"app.kubernetes.io/managed-by": "tigera-operator"}}});
    let unselected = roomy().change(
        "IPPool",
        json!({"spec": {"nodeSelector": "zone == 'typo'"}}),
    );
    let unused = Cluster::new("v3.31.0")
        .node("a")
        .pool("no-nat", "172.16.0.0/26")
        .with(disabled())
        .used("10.0.0.0/29", "a", 2);
    for cluster in [unselected, unused] {
        let cluster = cluster.waiting("w", "a");
        printed(&cluster, "doctor").omits(&["Installation"]);
        printed(&cluster.change("IPPool", managed.clone()), "doctor").mentions(&["Installation"]);
    }
}

#[test]
fn strict_affinity_follows_a_pool_for_the_nodes_that_borrow() {
    let wording = wording!();
    let owners = ["a", "b"].map(|node| json!({"namespace": "ns", "pod": node, "node": node}));
    let cluster =
        Cluster::new("v3.31.0")
            .pool("p", "10.0.0.0/29")
            .block("10.0.0.0/29", "a", &owners);
    let cluster = cluster
        .node("a")
        .pod("a", "a", "10.0.0.0")
        .node("b")
        .pod("b", "b", "10.0.0.1");
    let cluster = cluster
        .node("w")
        .with(json!({"metadata": {"labels": {"kubernetes.io/os": "windows"}}}));
    let (findings, ..) = cluster.run(&["check", "--kind", "strict-affinity-required"]);
    for advice in [
        text(&findings[0]["advice"]),
        &doctor(&cluster).item.to_string(),
    ] {
        let (before, _) = advice
            .split_once("configure --strict-affinity true")
            .expect(advice);
        assert!(before.contains("--add-pool"), "{advice}");
    }
    wording.add_field(&findings, "advice");
    doctor(&cluster).worded(&wording);
}

#[test]
fn the_pod_of_a_virtual_machine_is_not_deleted() {
    let found = doctor(&roomy().pod("virt-launcher-db-x", "a", "10.0.0.0"));
    found
        .needs(&["shared-address"])
        .mentions(&["#virtual-machines"]);
    assert_eq!(found.commands(), [""; 0]);
}

#[test]
fn calico_node_is_restarted_under_the_name_that_it_has() {
    let tunnel =
        json!({"metadata": {"annotations": {"projectcalico.org/IPv4VXLANTunnelAddr": "10.0.0.0"}}});
    let windows = json!({"metadata": {"labels": {"kubernetes.io/os": "windows"}}});
    let cluster = roomy().strict().node("w").with(tunnel);
    doctor(&cluster).suggests(&["in (calico-node,"]);
    doctor(&cluster.with(windows))
        .suggests(&[",calico-node-windows)' --field-selector spec.nodeName=w"]);
}

#[test]
fn a_selector_is_set_beside_the_label_that_it_misses() {
    let wording = wording!();
    let cluster = roomy().change("IPPool", json!({"spec": {"nodeSelector": "zone == 'a'"}}));
    let cluster = cluster.change("Node", json!({"metadata": {"labels": {"zone": "a"}}}));
    let cluster = cluster
        .node("b")
        .with(json!({"metadata": {"labels": {"zone": "A", "os": "x"}}}));
    doctor(&cluster.waiting("w", "b"))
        .mentions(&["zone == 'a'", "zone=A"])
        .worded(&wording);
}

#[test]
fn a_pool_is_added_before_it_is_named_if_no_other_has_room() {
    let cluster = full(0)
        .waiting("w", "a")
        .with(annotated("ipv4pools", r#"["payments"]"#));
    let found = doctor(&cluster);
    let problems = found.item["problems"].as_array().expect("a list");
    let wrong = problems.iter().find(|p| p["kind"] == "pool-named-wrongly");
    let steps = &wrong.expect("a problem")["steps"];
    assert!(
        text(&steps[0]["command"]).contains("--add-pool ipv4-1=CIDR"),
        "{steps:#}"
    );
    assert!(
        text(&steps[1]["command"]).contains(r#"["ipv4-1"]"#),
        "{steps:#}"
    );
}

#[test]
fn a_leak_that_a_pod_asks_for_is_one_problem() {
    let cluster = roomy().leaking("10.0.0.8/29", "a", 1).waiting("w", "a");
    let found = doctor(&cluster.with(annotated("ipAddrs", r#"["10.0.0.15"]"#)));
    assert_eq!(
        found.needs(&["fixed-address"]).commands(),
        ["ipamctl release 10.0.0.15"]
    );
    assert_eq!(found.area("leaks"), "problem");
}

/// Returns the commands of all steps of a drain.
fn drain(cluster: &Cluster, options: &[&str]) -> Vec<String> {
    let file = dump(&cluster.complete().0);
    let mut words = vec!["drain", "default", "--skip-templates", "--complete", "Pod"];
    words.extend(["-o", "json", "--now", NOW, "--from", name(&file)]);
    let (output, notes, _) = run(&[&words, options].concat());
    let result: Value = serde_json::from_str(&output).unwrap_or_else(|_| panic!("{notes}"));
    let steps = result["summary"]["steps"]
        .as_array()
        .expect("a list")
        .iter();
    let commands = steps.flat_map(|step| step["commands"].as_array().expect("a list"));
    commands.map(|command| text(command).into()).collect()
}

#[test]
fn the_drain_of_the_only_pool_begins_with_a_pool_that_is_enough() {
    let mut cluster = roomy();
    let commands = drain(&cluster, &[]);
    assert_eq!(commands[0], "ipamctl simulate --add-pool default-2=CIDR");
    let pool = created(&Simulated::of(&cluster, &commands[0], "10.9.0.0/29").commands[0]);
    cluster.0.push(pool);
    assert!(drain(&cluster, &[])[0].contains(r#""disabled":true"#));
}

#[test]
fn a_drain_moves_no_pod_into_a_pool_with_an_unprotected_address() {
    let cluster = roomy()
        .pool("new", "10.1.0.0/26")
        .pod("lost", "a", "10.1.0.0");
    let want = ["ipamctl adopt", "ipamctl drain default --skip-templates"];
    assert_eq!(drain(&cluster, &[]), want);
}

#[test]
fn the_commands_of_a_drain_keep_the_opt_outs() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let config = "apiVersion: ipam-operator/v1\nkind: OperatorConfig\noptOut: {nodes: [a]}";
    std::fs::write(file.path(), config).expect("written");
    let cluster = roomy()
        .pool("new", "10.1.0.0/24")
        .leaking("10.0.0.8/29", "a", 1);
    let commands = drain(&cluster, &["--config", name(&file)]);
    let option = format!("--config={}", name(&file));
    let want = [
        format!("ipamctl explain 10.0.0.15 {option}"),
        format!("ipamctl drain default --skip-templates {option}"),
    ];
    assert_eq!(commands[commands.len() - 2..], want);
}
