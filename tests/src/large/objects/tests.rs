use std::collections::BTreeSet;

use ipam_objects::facts::CoreObject;
use serde::Deserialize as _;

use super::*;

#[test]
fn every_pod_has_one_address_and_one_handle_and_blocks_agree() {
    let mut allocated: BTreeMap<String, Ipv4Addr> = BTreeMap::new();
    for node in 0..NODES {
        let (_, block) = block(node);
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
    for place in places(NODES) {
        assert_eq!(
            allocated.get(&handle_id(place.pod)),
            Some(&address(place.node, place.ordinal))
        );
        assert!(
            names.insert((pod_namespace(place.pod), pod_name(place.pod))),
            "one pod of a name"
        );
    }
    assert_eq!(names.len() as u32, PODS);
    let with_row: BTreeSet<String> = handles(NODES).map(|(_, handle)| handle.id).collect();
    assert_eq!(with_row.len() as u32, PODS + NODES + LEAKS + ORPHANS);
    assert!(allocated.keys().all(|id| with_row.contains(id)));
}

#[test]
fn a_pod_reports_the_address_that_its_block_has() {
    let place = places(NODES).nth(77_777).expect("there are more");
    let facts = CoreObject::deserialize(pod(place)).expect("a pod").pod();
    assert_eq!(
        facts.ips.as_slice(),
        [std::net::IpAddr::from(address(place.node, place.ordinal))]
    );
    assert_eq!(facts.node, Some(node_name(place.node)));
    assert!(facts.reported && facts.finished.is_none() && !facts.unclear);
}
