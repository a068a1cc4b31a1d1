//! Claims of a block without an assignment.

use super::*;

#[test]
fn ensures_a_block_in_the_requested_pools() {
    let lab = Lab::new(
        &[
            "10.0.0.0/24",
            "20.0.0.0/24",
            "30.0.0.0/24",
            "fe80::/112",
            "90.0.0.0/24@31",
        ],
        &["w"],
    );
    lab.change_pool("30.0.0.0/24", |p| p.disabled = true);
    let ensure = |pools: &[&str]| {
        let pools: Vec<IpNet> = pools.iter().map(|p| net(p)).collect();
        block_on(
            lab.ipam.ensure_block(
                &EnsureBlock::new("w")
                    .family(Family::V4, windows())
                    .pools(Family::V4, &pools),
            ),
        )
    };
    for (pools, named) in [
        (&["10.0.0.0/24", "30.0.0.0/24"][..], "30.0.0.0/24"),
        (&["fe80::/112"], "fe80::/112"),
        (&["90.0.0.0/24", "10.0.0.0/24"], "90.0.0.0/24"),
        (&["10.0.0.0/24", "40.0.0.0/24"], "40.0.0.0/24"),
    ] {
        assert!(
            ensure(pools).is_err_and(|e| e.to_string().contains(named)),
            "{pools:?}"
        );
    }
    assert!(lab.blocks().is_empty());
    let first = ensure(&["10.0.0.0/24", "20.0.0.0/24"]).expect("ensured");
    let block = first.v4.expect("IPv4");
    assert!(net("10.0.0.0/24").contains(&block.net()));
    assert_eq!(ensure(&["10.0.0.0/24", "20.0.0.0/24"]), Ok(first));
    assert_eq!(ensure(&[]), Ok(first));
    // The blocks of the first pool are too small for the reservation of the host.
    let small = Lab::new(&["10.0.0.0/24@31", "20.0.0.0/24"], &["a"]);
    let request = EnsureBlock::new("a").family(Family::V4, windows());
    let ensured = block_on(small.ipam.ensure_block(&request)).expect("ensured");
    let block = ensured.v4.expect("IPv4").net();
    assert!(net("20.0.0.0/24").contains(&block));
    let six = block_on(
        lab.ipam.ensure_block(
            &EnsureBlock::new("w")
                .family(Family::V6, windows())
                .pools(Family::V4, &[net("10.0.0.0/24")])
                .pools(Family::V6, &[net("fe80::/112")]),
        ),
    )
    .expect("ensured");
    assert!(
        six.v4.is_none() && six.v6.is_some_and(|b| net("fe80::/112").contains(&b.net())),
        "each family has its own list of pools"
    );
}
