//! Exact texts that `ipamctl explain` and the operator's HTTP page show for an address.

use super::*;
use crate::Time;
use crate::facts::{Attrs, EntryFingerprint, Finished, NodeFacts, PodFacts, TunnelAddr, VmiFacts};
use crate::inventory::{BlockFacts, Completeness, EntryFacts, ServiceFacts, Services, Trust};

/// Allocations of block 10.0.0.0/28 in address order: one owner attribute in addition to the
/// namespace `ns`, and the node.
const OWNERS: [(&str, &str, &str); 10] = [
    ("pod", "web", "a"),
    ("pod", "gone", "departed"),
    ("pod", "job", "a"),
    ("pod", "ending", "a"),
    ("pod", "odd", "a"),
    ("pod", "unreadable", "unreadable"),
    ("vmi-name", "alone", "a"),
    ("vmi-name", "deleted", "a"),
    ("vmi-name", "", "a"),
    ("type", "ipipTunnelAddress", "a"),
];

const SHOWN: &str = "\
10.0.0.0 of ns/web: in-use, reported-by-own-pod
    pod ns/web exists on node a and reports 10.0.0.0, fd00::1
    node a exists
    pod ns/web reports the address
    would change: the pod that reports the address terminates or stops reporting it
10.0.0.1 of ns/gone: leaked, pod-gone
    pod ns/gone does not exist
    node departed does not exist
    no running pod or node reports the address
    would change: a pod or node reports the address, or its owner exists again
10.0.0.2 of ns/job: leaked, pod-finished
    pod ns/job exists on node a, has finished and reports 10.0.0.2
    node a exists
    no running pod or node reports the address
    would change: another pod or a node reports the address
10.0.0.3 of ns/ending: in-use, pod-without-address
    pod ns/ending exists, is considered finished from 1970-01-01T00:00:00Z and reports no address
    node a exists
    no running pod or node reports the address
    would change: its pod reports other addresses or terminates
10.0.0.4 of ns/odd: unknown, pod-undecodable
    pod ns/odd exists, cannot be fully decoded, uses the host network and reports no address
    node a exists
    no running pod or node reports the address
    would change: the status and annotations of its pod can be decoded
10.0.0.5 of ns/unreadable: unknown, pod-unknown
    pod ns/unreadable may or may not exist
    node unreadable may or may not exist
    no running pod or node reports the address
    would change: all pods can be listed
10.0.0.6 of vm:ns/alone: in-use, vmi-exists
    VM ns/alone does not exist
    VM instance ns/alone exists
    node a exists
    no running pod or node reports the address
    would change: its VM and VM instance are deleted
10.0.0.7 of vm:ns/deleted: leaked, vm-gone
    VM ns/deleted does not exist
    VM instance ns/deleted exists and is owned by a VM
    node a exists
    no running pod or node reports the address
    would change: a pod or node reports the address, or its owner exists again
10.0.0.8 of unowned: unknown, vm-without-name
    the allocation does not identify its VM
    node a exists
    no running pod or node reports the address
    would change: its attributes or its handle identify its VM
10.0.0.9 of ipipTunnelAddress: in-use, tunnel-of-live-node
    node a exists
    node a reports the address
    would change: its node is deleted
";

fn ip(text: &str) -> IpAddr {
    text.parse().expect("an address")
}

fn put_block(cache: &mut Inventory, owners: &[(&str, &str, &str)]) {
    let none = Attrs::new();
    let attrs = |(key, value, node): (&str, &str, &str)| -> Attrs {
        [("namespace", "ns"), (key, value), ("node", node)]
            .map(|(key, value)| (key.into(), value.into()))
            .into()
    };
    let owners = Vec::from_iter(owners.iter().copied().map(attrs));
    let entry = |active| EntryFacts {
        handle: None,
        active,
        alternate: &none,
        released_at: None,
        fingerprint: EntryFingerprint::of(active),
    };
    cache.put_block(&BlockFacts {
        cidr: "10.0.0.0/28".parse().expect("a CIDR"),
        seq: 1,
        revision: "1",
        owner: BlockOwner::Host("a"),
        claim_time: None,
        entries: owners.iter().map(entry).collect(),
        allocated: (0..owners.len()).map(|n| (n as u16, n as u32, 1)).collect(),
        free: &[],
    });
}

#[test]
fn what_was_looked_at_and_what_would_change_it_is_said_in_words() {
    let mut cache = Inventory::new();
    cache.set_completeness(Completeness {
        pods: Trust::Full,
        nodes: true,
        vms: true,
        vmis: true,
        ..Completeness::default()
    });
    put_block(&mut cache, &OWNERS);
    let tunnel = TunnelAddr {
        tunnel: 0,
        ip: ip("10.0.0.9"),
    };
    cache.put_node(
        "a",
        Lookup::Seen(NodeFacts {
            tunnels: [tunnel].into_iter().collect(),
            ..NodeFacts::default()
        }),
    );
    cache.put_node("unreadable", Lookup::Unsure);
    let on_a = |ips: &[&str]| PodFacts {
        node: Some("a"),
        ips: ips.iter().map(|i| ip(i)).collect(),
        ..PodFacts::default()
    };
    for (name, facts) in [
        ("web", on_a(&["10.0.0.0", "fd00::1"])),
        (
            "job",
            PodFacts {
                finished: Some(Finished::Succeeded),
                ..on_a(&["10.0.0.2"])
            },
        ),
        (
            "ending",
            PodFacts {
                finished_from: Some(Time::UNIX_EPOCH),
                ..PodFacts::default()
            },
        ),
        (
            "odd",
            PodFacts {
                unclear: true,
                host_network: true,
                ..PodFacts::default()
            },
        ),
    ] {
        cache.put_pod("ns", name, Lookup::Seen(facts));
    }
    cache.put_pod("ns", "unreadable", Lookup::Unsure);
    cache.put_vmi("ns", "alone", Lookup::Seen(VmiFacts { owned_by_vm: false }));
    cache.put_vmi(
        "ns",
        "deleted",
        Lookup::Seen(VmiFacts { owned_by_vm: true }),
    );

    let mut shown = String::new();
    for n in 0..OWNERS.len() {
        let ip = ip(&format!("10.0.0.{n}"));
        let a = Explanation::of(&cache, ip).allocation.expect("allocated");
        let owner = a.owner.as_deref().unwrap_or("unowned");
        shown += &format!(
            "{ip} of {owner}: {}, {}\n",
            a.verdict.kind(),
            a.verdict.rule()
        );
        a.evidence
            .iter()
            .for_each(|line| shown += &format!("    {line}\n"));
        shown += &format!("    would change: {}\n", a.verdict.changes());
    }
    assert_eq!(shown, SHOWN);
}

#[test]
fn the_address_of_a_service_is_explained_by_whoever_uses_it() {
    let at = ip("10.0.0.0");
    let evidence = |cache: &Inventory| {
        let allocation = Explanation::of(cache, at).allocation;
        allocation.expect("allocated").evidence
    };
    let mut cache = Inventory::new();
    put_block(&mut cache, &[("service", "front", "")]);
    for (user, want) in [
        ("ns/front", "Service ns/front reports the address"),
        (
            "ns/back",
            "Service ns/front is recorded as the owner, and Service ns/back uses the address",
        ),
    ] {
        let facts = ServiceFacts {
            ingress: vec![at],
            ..ServiceFacts::default()
        };
        let mut services = Services::default();
        services.insert(user.into(), facts);
        cache.set_services(services);
        assert_eq!(evidence(&cache), [want]);
    }
    let web = PodFacts {
        ips: [at].into_iter().collect(),
        ..PodFacts::default()
    };
    cache.put_pod("ns", "web", Lookup::Seen(web));
    assert_eq!(evidence(&cache), ["pod ns/web reports the address"]);
}
