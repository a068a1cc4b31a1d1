//! The utilisation of pools.

use super::*;

/// Name of a pool, and its blocks with the number of addresses in use.
type Used = (Option<String>, Vec<(String, u128)>);

fn used(lab: &Lab, wanted: &[&str]) -> Vec<Used> {
    let pools = block_on(lab.ipam.utilization(wanted)).expect("read");
    let blocks = |p: &ipam::queries::PoolUtilization| {
        p.blocks
            .iter()
            .map(|(c, n)| (c.to_string(), n.in_use))
            .collect()
    };
    pools.iter().map(|p| (p.name.clone(), blocks(p))).collect()
}

#[test]
fn utilization_includes_blocks_without_a_pool() {
    let lab = Lab::new(&["10.0.0.0/24", "20.0.0.0/24"], &["n"]);
    let assign =
        |at: &str| block_on(lab.ipam.assign_ip(&AssignIp::new(ip(at), "n"))).expect("assigned");
    assign("10.0.0.1");
    let first = (
        Some("10.0.0.0/24".to_owned()),
        vec![("10.0.0.0/26".to_owned(), 1)],
    );
    assert_eq!(
        used(&lab, &["20.0.0.0/24"]),
        [(Some("20.0.0.0/24".into()), vec![])]
    );
    assert_eq!(used(&lab, &[])[0], first);
    assign("20.0.0.1");
    let second = (
        Some("20.0.0.0/24".to_owned()),
        vec![("20.0.0.0/26".to_owned(), 1)],
    );
    assert_eq!(used(&lab, &["20.0.0.0/24"]), std::slice::from_ref(&second));
    lab.change_pool("10.0.0.0/24", |p| p.disabled = true);
    assert_eq!(used(&lab, &[]), [first, second, (None, vec![])]);
    lab.store.take::<PoolKind>(&"10.0.0.0/24".to_owned());
    lab.put::<BlockKind>(
        cidr("fd00::/122"),
        ipam::Block {
            affinity: None,
            ..ipam::Block::new(cidr("fd00::/122"), None, 0).expect("valid")
        },
    );
    let orphans = used(&lab, &[]).pop().expect("the last");
    assert_eq!(
        orphans,
        (
            None,
            vec![("10.0.0.0/26".into(), 1), ("fd00::/122".into(), 0)]
        ),
        "blocks without a pool, of both families"
    );
    assert_eq!(used(&lab, &["20.0.0.0/24"]).len(), 1);
}

#[test]
fn reserved_addresses_never_make_counts_negative() {
    let lab = Lab::new(&["10.0.0.0/29@29"], &["n"]);
    assert_eq!(
        lab.ips(&want("n", 8).reserve(ipam::Family::V4, windows()))
            .len(),
        4,
        "the host reserves the first three addresses and the last"
    );
    lab.reserve("all", &["10.0.0.0/24"]);
    let pools = block_on(lab.ipam.utilization(&[])).expect("read");
    let (_, counts) = pools[0].blocks[0];
    assert_eq!((counts.in_use, counts.available), (8, 0));
}
