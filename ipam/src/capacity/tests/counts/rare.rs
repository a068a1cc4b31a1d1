//! Rooms and limits in clusters that the random ones hardly ever are.

use super::*;

const FULL: Option<u32> = Some(8);
const HALF: Option<u32> = Some(4);

fn net(text: &str) -> IpNet {
    text.parse().expect("a CIDR")
}

/// Returns the rows of a pool whose first block belongs to node `a`, and the others to `b`.
fn with_blocks(used: [Option<u32>; 4]) -> AssignmentRows {
    let place = |n: usize| (n.min(1), used[n], used[n].is_some());
    rows(false, &[0, 1, 2, 3].map(place), None)
}

fn strict(rows: AssignmentRows, max_blocks_per_host: u32) -> Capacity {
    Capacity::new(rows, Vec::new()).with_config(Config {
        strict_affinity: true,
        max_blocks_per_host,
        ..Config::default()
    })
}

fn room(capacity: &Capacity, request: &AutoAssign, family: Family) -> NodeRoom {
    let mut survey = capacity.survey(NOW);
    survey.node(request, family, zone(&request.host))
}

fn undecodable(kind: &str) -> Vec<UndecodableObject> {
    vec![UndecodableObject {
        kind: kind.into(),
        name: "damaged".into(),
        message: "spec.cidr is missing".into(),
        block: None,
        handle: None,
    }]
}

#[test]
fn reservations_are_the_limit_if_they_withhold_more_than_is_left() {
    let last_block = &["10.0.0.24/29"][..];
    let allocated = &["10.0.0.0/30", "10.0.0.8/30"][..];
    for (used, entries, want) in [
        ([FULL, FULL, None, None], last_block, (Limit::PoolFull, 8)),
        (
            [FULL, HALF, HALF, None],
            last_block,
            (Limit::NoFreeBlock, 8),
        ),
        (
            [FULL, Some(1), FULL, None],
            last_block,
            (Limit::Reservation, 7),
        ),
        (
            [Some(6), Some(6), FULL, FULL],
            allocated,
            (Limit::NoFreeBlock, 4),
        ),
    ] {
        let reserve = |rows: &mut AssignmentRows, _: &mut Config| {
            rows.reservations[0].value.entries = entries.iter().map(|e| (*e).into()).collect();
        };
        assert_eq!(limit(used, reserve), want, "{used:?}");
    }
}

#[test]
fn the_limit_of_blocks_counts_if_it_keeps_a_node_from_borrowing() {
    let request = pod_request("a", false).max_blocks(1);
    for (of_other, want) in [(HALF, Limit::BlockLimit), (FULL, Limit::PoolFull)] {
        let capacity = Capacity::new(with_blocks([FULL, of_other, FULL, FULL]), Vec::new());
        let room = room(&capacity, &request, Family::V4);
        assert_eq!((room.limit, room.total()), (want, 0));
    }
}

#[test]
fn the_single_block_limits_a_windows_node_only_if_it_gets_one() {
    for (last, want) in [
        (None, (Limit::BlockLimit, 4)),
        (HALF, (Limit::NoFreeBlock, 0)),
    ] {
        let capacity = strict(with_blocks([FULL, FULL, FULL, last]), 0);
        let room = room(&capacity, &pod_request("c", true), Family::V4);
        assert_eq!((room.limit, room.total()), want);
    }
}

#[test]
fn selectors_are_the_limit_only_for_a_pool_of_the_same_family() {
    for (cidr, block_size, want) in [
        ("fd01::/120", 122, Limit::Selector),
        ("10.1.0.0/24", 26, Limit::PoolFull),
    ] {
        let other = Pool {
            node_selector: "zone == 'b'".into(),
            namespace_selector: "zone == 'b'".into(),
            ..pool(net(cidr), block_size)
        };
        let mut rows = rows(true, &[(1, FULL, true); 4], None);
        rows.pools.push(row("other".into(), other));
        let capacity = Capacity::new(rows, Vec::new());
        let room = room(&capacity, &pod_request("a", false), Family::V6);
        assert_eq!(room.limit, want, "{cidr}");
    }
}

#[test]
fn nothing_is_claimable_while_a_block_may_be_anywhere() {
    let rows = with_blocks([HALF, Some(7), None, None]);
    let capacity = Capacity::new(rows, undecodable(BlockKind::NAME));
    let room = room(&capacity, &pod_request("a", false), Family::V4);
    assert_eq!((room.own, room.claimable, room.borrowable), (4, 0, 1));
    assert_eq!(room.limit, Limit::Undecodable);
}

#[test]
fn a_node_without_a_pool_is_told_of_one_that_cannot_be_decoded() {
    let capacity = Capacity::new(AssignmentRows::default(), undecodable(PoolKind::NAME));
    let reason = room(&capacity, &pod_request("a", false), Family::V4).reason();
    assert!(reason.contains("IPPool/damaged"), "{reason}");
}

#[test]
fn nothing_is_borrowed_from_a_block_that_is_larger_than_the_pool() {
    let shrink = |rows: &mut AssignmentRows, _: &mut Config| {
        rows.pools[0].value = pool(net("10.0.0.12/30"), 30);
    };
    assert_eq!(
        limit([None, HALF, None, None], shrink),
        (Limit::PoolFull, 0)
    );
}

#[test]
fn an_interrupted_claim_is_counted_once_in_pools_that_overlap() {
    let interrupt = |rows: &mut AssignmentRows, _: &mut Config| {
        let smaller_blocks = pool(net("10.0.0.0/27"), 30);
        rows.pools.push(row("q".into(), smaller_blocks));
        let begun = "10.0.0.0/30".parse().expect("a block");
        rows.affinities
            .push(confirmed(Owner::Host("a".into()), begun));
    };
    assert_eq!(limit([None; 4], interrupt), (Limit::PoolFull, 32));
}

/// Half of one block is reserved, so it matters which blocks the node gets.
#[test]
fn the_blocks_up_to_the_limit_are_those_that_the_node_would_claim() {
    for (owner, name) in NODES.into_iter().enumerate() {
        let request = pod_request(name, false).v4(1);
        for begun in 0..4 {
            let places = [0, 1, 2, 3].map(|n| (owner, None, n == begun));
            for reserved in [0, 2, 4, 6] {
                let capacity = strict(rows(false, &places, Some(reserved)), 3);
                let ipam = capacity.trial(vec![node(name)], NOW);
                let got = std::iter::from_fn(|| assign(&ipam, &request)).count();
                assert_eq!(
                    room(&capacity, &request, Family::V4).total(),
                    got as u128,
                    "node {name}, begun {begun}, reserved {reserved}"
                );
            }
        }
    }
}
