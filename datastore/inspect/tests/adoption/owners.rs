//! Who owns an address, and what is said about the others who report it.

use ipam::audit::FindingKind::{TunnelDuplicate, UsedByOther, UsedTwice, UsedUnallocated};
use ipam_accounting::inventory::Quarantine;

use super::*;

const IP: &str = "10.0.0.1";

fn web() -> Value {
    pod("web", &[IP])
}

fn tunnel(name: &str) -> Value {
    with_tunnel(node(name), IP)
}

fn of_tunnel(node: &str) -> [(&str, &str); 2] {
    [("type", "vxlanTunnelAddress"), ("node", node)]
}

/// Returns the case of the address if these objects exist, and it is allocated to `owner`.
fn case(owner: &[(&str, &str)], objects: impl IntoIterator<Item = Value>) -> Option<Case> {
    let cluster = Cluster::new(objects);
    cluster.allocate_to(IP, owner, "h");
    cluster.survey().cases.pop()
}

fn to_restart(case: &Case) -> Vec<String> {
    case.to_restart().map(ToString::to_string).collect()
}

#[test]
fn a_tunnel_address_stays_with_the_node_of_its_allocation() {
    for (users, kind, restart) in [
        (vec![tunnel("b"), web()], UsedTwice, "pod ns/web"),
        (vec![tunnel("b"), tunnel("c")], TunnelDuplicate, "node c"),
        (vec![node("b"), tunnel("c")], UsedByOther, "node c"),
    ] {
        let case = case(&of_tunnel("b"), users).expect("a case");
        assert_eq!(case.holder.as_deref(), Some("node b"));
        assert_eq!(case.finding_kind(), kind);
        assert_eq!(to_restart(&case), [restart]);
    }
}

#[test]
fn a_node_keeps_the_tunnel_address_of_its_former_name() {
    assert_eq!(case(&of_tunnel("former"), [tunnel("b")]), None);
}

#[test]
fn the_address_of_a_vm_without_a_name_belongs_to_the_pods_of_any_vm() {
    let nameless = [("namespace", "ns"), ("vmi-name", "")];
    let launcher = |suffix| pod(&format!("virt-launcher-db-{suffix}"), &[IP]);
    assert_eq!(case(&nameless, [launcher("old"), launcher("new")]), None);
    let shared = case(&nameless, [launcher("old"), web()]).expect("a case");
    assert_eq!(to_restart(&shared), ["pod ns/web"]);
}

#[test]
fn the_reason_names_the_obstacle_and_the_owner() {
    let shared = case(&[("node", "a")], [web(), pod("db", &[IP])]).expect("a case");
    assert_eq!(
        shared.reason().expect("refused"),
        "more than one pod or node reports it, and it is allocated to an unnamed owner"
    );
}

/// The pod would get the same address again.
#[test]
fn a_pod_that_bypasses_ipam_is_not_restarted_for_the_owner_of_its_address() {
    let bypass = annotated(pod("bypass", &[IP]), "ipAddrsNoIpam", r#"["10.0.0.1"]"#);
    let owner = [("namespace", "ns"), ("pod", "web")];
    let case = case(&owner, [bypass, web()]).expect("a case");
    assert_eq!(case.obstacle, Some(Unadoptable::NoIpam));
    assert_eq!(to_restart(&case), ["pod ns/web"]);
}

#[test]
fn an_address_is_not_called_unallocated_while_its_block_may_be_undecodable() {
    let cluster = Cluster::new([web()]);
    let mut cache = cluster.cache();
    let case = case_of(&cache, &cluster.scope(), ip(IP)).expect("a case");
    assert_eq!(case.finding_kind(), UsedUnallocated);
    assert!(!case.is_in_doubt());

    let mut of_its_block = Quarantine::default();
    of_its_block.blocks.insert(ipam_lab::net(BLOCK));
    let mut of_all = Quarantine::default();
    of_all.all_blocks = true;
    for quarantine in [of_its_block, of_all] {
        cache.set_quarantine(quarantine);
        assert_eq!(case_of(&cache, &cluster.scope(), ip(IP)), None);
    }
}
