use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use ipam_objects::facts::CoreObject;
use serde::Deserialize as _;

use super::*;

#[test]
fn every_pod_has_one_address_and_one_handle_and_blocks_agree() {
    let mut allocated: BTreeMap<String, Ipv4Addr> = BTreeMap::new();
    for node in 0..NODES {
        let (_, block) = block(node, NODES);
        assert!(
            block.defects(chrono::DateTime::UNIX_EPOCH).is_empty(),
            "block of node {node}"
        );
        for (ordinal, attribute) in block.allocated() {
            let before = allocated.insert(
                attribute.handle.clone().expect("a handle"),
                address(node, ordinal),
            );
            assert_eq!(before, None, "one address for each handle");
        }
    }
    assert_eq!(allocated.len() as u32, PODS + NODES + LEAKS);
    let mut names = BTreeSet::new();
    for node in 0..NODES {
        for (pod, ordinal) in workloads(node, NODES).zip(1..) {
            assert_eq!(allocated.get(&pod.handle()), Some(&address(node, ordinal)));
            let is_new = names.insert((pod.namespace(), pod.name()));
            assert!(is_new, "one pod of a name");
        }
    }
    assert_eq!(names.len() as u32, PODS);
    let with_row: BTreeSet<String> = handles(NODES).map(|(_, handle)| handle.id).collect();
    assert_eq!(with_row.len() as u32, PODS + NODES + LEAKS + ORPHANS);
    assert!(allocated.keys().all(|id| with_row.contains(id)));
}

#[test]
fn a_pod_reports_the_address_that_its_block_has() {
    let workload = workloads(1244, NODES).nth(7).expect("there are more");
    let facts = CoreObject::deserialize(pod(workload)).expect("a pod").pod();
    assert_eq!(facts.ips.as_slice(), [Ipv4Addr::new(10, 4, 220, 8)]);
    assert_eq!(cidr(1244).to_string(), "10.4.220.0/26");
    assert_eq!(facts.node, Some(node_name(1244)));
    assert!(facts.reported && facts.finished.is_none() && !facts.unclear);
}
