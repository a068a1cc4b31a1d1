mod counts;

use futures::executor::block_on;
use proptest::prelude::*;

use super::*;
use crate::TimeDelta;
use crate::model::{Affinity, AffinityState, Allocatable, Node, Pool, Reservation};

const NOW: Time = Time::UNIX_EPOCH;
const NODES: [&str; 3] = ["a", "b", "c"];

fn row<K: Kind>(key: K::Key, value: K::Value) -> Row<K> {
    Row {
        uid: Uid(format!("{key:?}")),
        key,
        value,
        revision: Revision("1".into()),
        extra: Extra::NONE,
    }
}

/// A place for a block: its owner by index (3 is nobody), its number of allocations unless the block
/// does not exist, and whether the owner has an affinity.
type Place = (usize, Option<u32>, bool);

/// Returns a pool with four places for blocks of eight addresses.
fn rows(v6: bool, places: &[Place], reserved: Option<u32>) -> AssignmentRows {
    let net = |n: u32, bits: u8| {
        if v6 {
            format!("fd00::{n:x}/{}", 128 - bits)
        } else {
            format!("10.0.0.{n}/{}", 32 - bits)
        }
    };
    let pool = Pool {
        cidr: Ok(net(0, 5).parse().expect("a CIDR")),
        block_size: if v6 { 125 } else { 29 },
        node_selector: "all()".into(),
        namespace_selector: String::new(),
        allowed_uses: vec!["Workload".into()],
        manual: false,
        disabled: false,
        deleting: false,
        allocatable: Allocatable::Unstated,
    };
    let mut rows = AssignmentRows::default();
    rows.pools.push(row("p".to_owned(), pool));
    let entries = Vec::from_iter(reserved.map(|n| net(n * 4, 2)));
    let reservation = Reservation { entries };
    rows.reservations.push(row("r".to_owned(), reservation));
    for (n, (owner, used, has_row)) in (0..).zip(places) {
        let cidr: BlockCidr = net(n * 8, 3).parse().expect("a block");
        let owner = NODES.get(*owner).map(|name| Owner::Host((*name).into()));
        if let Some(used) = *used {
            let mut block = Block::new(cidr, None, 1).expect("fits");
            block.affinity = owner.as_ref().map(ToString::to_string);
            for ip in (0..used).filter_map(|ordinal| cidr.ip(ordinal)) {
                let done = block.assign(ip, Some("h"), &BTreeMap::new(), None);
                done.expect("free");
            }
            rows.blocks.push(without_owners(row(cidr, block)));
        }
        if let Some(owner) = owner.filter(|_| *has_row) {
            let state = AffinityState::Confirmed;
            let indexed = false;
            let affinity = Affinity { state, indexed };
            rows.affinities.push(row((owner, cidr), affinity));
        }
    }
    rows
}

fn place() -> impl Strategy<Value = Place> {
    let used = prop::sample::select(vec![None, Some(0), Some(4), Some(8), Some(8), Some(8)]);
    (0..4usize, used, prop::bool::weighted(0.7))
}

proptest! {
    #[test]
    fn room_predicts_what_assignments_get(
        places in prop::collection::vec(place(), 4),
        reserved in prop::option::of(0..8u32),
        (v6, windows, takes_over, strict_affinity) in any::<(bool, bool, bool, bool)>(),
        limit in 0..3u32,
    ) {
        let config = Config {
            strict_affinity,
            max_blocks_per_host: if strict_affinity { limit } else { 0 },
            ..Config::default()
        };
        let capacity = Capacity::new(rows(v6, &places, reserved), Vec::new());
        let mut capacity = capacity.with_config(config).with_take_over(takes_over);
        let family = if v6 { Family::V6 } else { Family::V4 };
        // A reservation and the addresses that Windows keeps could fill a new block together.
        let request = pod_request("a", windows && (v6 || reserved.is_none())).max_blocks(limit);
        let room = capacity.room(&request, family, Labels::new(), 10, NOW);

        let ipam = capacity.trial(vec![row("a".to_owned(), Node::default())], NOW);
        let request = request.v4(usize::from(!v6)).v6(usize::from(v6));
        let assign = || {
            let assigned = block_on(ipam.auto_assign(&request)).ok()?;
            assigned.v4.or(assigned.v6)?.ips.pop()
        };
        let own = || {
            let blocks = ipam.store().rows::<BlockKind>().into_iter();
            let own = blocks.filter(|b| b.value.affinity.as_deref() == Some("host:a"));
            own.count()
        };
        let before = own();
        let got = std::iter::from_fn(assign).take(33).count();
        prop_assert_eq!(room.shortage.is_none(), got > 0, "{:?}", room);
        prop_assert_eq!(room.claimable.len(), own() - before, "{:?}", room);
    }
}

#[test]
fn an_empty_block_is_withheld_without_take_over() {
    let places = [
        (0, Some(8), true),
        (1, Some(0), true),
        (1, Some(8), true),
        (2, Some(4), true),
    ];
    let config = Config {
        strict_affinity: true,
        ..Config::default()
    };
    let capacity = Capacity::new(rows(false, &places, None), Vec::new()).with_config(config);
    let request = pod_request("a", false);
    let family = Family::V4;
    let empty = vec!["10.0.0.8/29".parse::<BlockCidr>().expect("a block")];
    for (takes_over, shortage) in [(true, None), (false, Some(Shortage::StrictAffinity))] {
        let mut capacity = capacity.clone().with_take_over(takes_over);
        let room = capacity.room(&request, family, Labels::new(), 9, NOW);
        let withheld = capacity.withheld(&request, family, Labels::new(), 9, NOW);
        assert_eq!(room.shortage, shortage);
        assert_eq!(withheld.is_empty(), takes_over);
        assert_eq!([room.claimable, withheld].concat(), empty);
    }
}

#[test]
fn blocks_without_owners_have_the_same_free_addresses() {
    let cidr = "10.0.0.0/29".parse().expect("a block");
    let mut block = Block::new(cidr, None, 1).expect("fits");
    let of = |handle: &str, released_at| Attribute {
        handle: Some(handle.into()),
        released_at,
        ..Attribute::default()
    };
    block.attributes = vec![
        of("a", None),
        of(WINDOWS_HANDLE, None),
        of("b", None),
        of("c", Some(NOW + TimeDelta::seconds(1))),
    ];
    block.allocations[..5].copy_from_slice(&[Some(0), Some(2), Some(3), Some(1), Some(2)]);
    block.unallocated = vec![5, 6, 7];
    let less = without_owners(row(cidr, block.clone())).value;
    assert_eq!(less.attributes.len(), 3);
    let state = |block: &Block| -> Vec<_> {
        let entries = block.allocated().map(|(ordinal, entry)| {
            let is_windows = entry.handle.as_deref().is_some_and(is_windows_handle);
            (ordinal, entry.released_at, is_windows)
        });
        entries.collect()
    };
    assert_eq!(state(&less), state(&block));
    assert_eq!(less.unallocated, block.unallocated);
}
