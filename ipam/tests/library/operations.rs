//! Operations of the library on the in-memory store.

mod affinities;

use std::ops::Deref;

use futures::executor::block_on;
use ipam::affinity::{AffinityRelease, ReleaseConditions};
use ipam::block::Stale;
use ipam::model::{
    Affinity, AffinityKind, AffinityState, BlockKind, Config, ConfigKind, Handle, HandleKind,
};
use ipam::store::{Row, StoreError, Table};
use ipam::{
    Attribute, Block, Error, ErrorClass, HandleId, Ipam, MemStore, Outcome, Owner, Release,
};
use ipam_accounting::facts::Attrs;
use ipam_accounting::set::Ranges;
use ipam_lab::faulty::row_name;
use ipam_lab::start;
use ipam_lab::{cidr, ip};

/// The shared lab, with blocks that are created directly.
struct Lab(ipam_lab::Lab);

impl Deref for Lab {
    type Target = ipam_lab::Lab;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

fn host(name: &str) -> Owner {
    Owner::Host(name.into())
}

impl Lab {
    fn new(cooldown_seconds: u32) -> Self {
        let lab = ipam_lab::Lab::default();
        lab.config(|c| c.cooldown_seconds = cooldown_seconds);
        Self(lab)
    }

    /// Creates a block of `owner` with the given number of addresses per handle, from the first
    /// address on, together with its affinity and handles.
    fn block(&self, c: &str, owner: Option<&str>, handles: &[(&str, usize)]) {
        let mut block = Block::new(cidr(c), None, 1000).expect("fits");
        block.affinity = owner.map(Into::into);
        for (handle, n) in handles {
            block
                .auto_assign(*n, Some(handle), &Attrs::new(), None, &Ranges::default())
                .expect("no owner check");
            let known = self
                .store
                .peek::<HandleKind>(&HandleId::new(handle))
                .map(|(r, _)| r.value.blocks);
            let mut blocks = known.unwrap_or_default();
            blocks.insert(cidr(c), *n as i64);
            self.put::<HandleKind>(
                HandleId::new(handle),
                Handle {
                    id: (*handle).into(),
                    blocks,
                },
            );
        }
        self.put::<BlockKind>(cidr(c), block);
        if let Some(owner) = owner.and_then(Owner::parse) {
            self.put::<AffinityKind>(
                (owner, cidr(c)),
                Affinity {
                    state: AffinityState::Confirmed,
                    indexed: true,
                },
            );
        }
    }

    fn stored(&self, c: &str) -> Option<Block> {
        self.store.peek::<BlockKind>(&cidr(c)).map(|(r, _)| r.value)
    }

    fn release(&self, releases: &[Release]) -> Vec<(String, Outcome)> {
        let report = block_on(self.ipam.release_ips(releases)).expect("ran");
        report
            .outcomes
            .into_iter()
            .map(|(ip, o)| (ip.to_string(), o))
            .collect()
    }
}

fn exact(text: &str, handle: &str, seq: i64) -> Release {
    Release::exact(ip(text), Some(handle), seq, None)
}

#[test]
fn returns_an_outcome_per_address_and_updates_the_handle_counts() {
    let lab = Lab::new(0);
    lab.block("10.0.0.0/30", Some("host:a"), &[("h", 3)]);
    lab.block("10.0.0.4/30", Some("host:a"), &[("g", 2)]);
    let done = lab.release(&[
        exact("10.0.0.0", "h", 1000),
        exact("10.0.0.1", "h", 7),
        exact("10.0.0.4", "h", 1000),
        exact("10.0.0.5", "g", 1000),
        exact("10.0.0.3", "h", 7),
        exact("192.0.2.1", "h", 1),
    ]);
    assert_eq!(
        done,
        [
            ("10.0.0.0".into(), Outcome::Released),
            (
                "10.0.0.1".into(),
                Outcome::Stale(Stale::Sequence {
                    stored: 1000,
                    expected: 7
                })
            ),
            ("10.0.0.3".into(), Outcome::AlreadyFree),
            ("10.0.0.4".into(), Outcome::Stale(Stale::Handle)),
            ("10.0.0.5".into(), Outcome::Released),
            ("192.0.2.1".into(), Outcome::AlreadyFree),
        ]
    );
    assert_eq!((lab.count("h"), lab.count("g")), (Some(2), Some(1)));
    assert_eq!(
        lab.stored("10.0.0.0/30").map(|b| (b.seq, b.in_use())),
        Some((1001, vec![ip("10.0.0.1"), ip("10.0.0.2")]))
    );
    lab.release(&[exact("10.0.0.1", "h", 1000), exact("10.0.0.2", "h", 1000)]);
    assert_eq!(lab.count("h"), None, "the last release deletes the handle");
    assert!(
        lab.stored("10.0.0.0/30").is_some_and(|b| b.is_empty()),
        "an owned block is kept"
    );
}

/// The address of another handle is kept, whatever its sequence number.
#[test]
fn releases_an_address_only_if_it_has_the_given_handle() {
    let lab = Lab::new(0);
    lab.block("10.0.0.0/30", Some("host:a"), &[("h", 1), ("g", 1)]);
    let done = lab.release(&["10.0.0.0", "10.0.0.1"].map(|at| Release::of_handle(ip(at), "h")));
    assert_eq!(
        done,
        [
            ("10.0.0.0".into(), Outcome::Released),
            ("10.0.0.1".into(), Outcome::Stale(Stale::Handle)),
        ]
    );
    assert_eq!((lab.count("h"), lab.count("g")), (None, Some(1)));
}

#[test]
fn deletes_a_block_without_an_owner_with_its_last_address() {
    let lab = Lab::new(0);
    lab.block("10.0.0.0/30", None, &[("h", 2)]);
    lab.block("10.0.0.4/30", None, &[("h", 2)]);
    lab.release(&["10.0.0.0", "10.0.0.1", "10.0.0.4"].map(|a| exact(a, "h", 1000)));
    assert!(lab.stored("10.0.0.0/30").is_none() && lab.stored("10.0.0.4/30").is_some());
    assert_eq!(
        lab.store.rows::<HandleKind>()[0].value.blocks,
        [(cidr("10.0.0.4/30"), 1)].into(),
        "the handle has no entry for the other block any more"
    );
}

#[test]
fn the_release_of_a_cooling_address_writes_nothing() {
    let lab = Lab::new(60);
    lab.block("10.0.0.0/30", Some("host:a"), &[("h", 2)]);
    lab.release(&[exact("10.0.0.0", "h", 1000)]);
    let block = lab.stored("10.0.0.0/30").expect("found");
    assert_eq!(
        block.entry(0),
        Some(&Attribute {
            released_at: Some(start()),
            ..Attribute::default()
        })
    );
    assert_eq!(
        (block.seq_of(0), lab.count("h")),
        (1000, Some(1)),
        "the allocation keeps its sequence number"
    );
    let writes = || {
        lab.store
            .requests()
            .into_iter()
            .filter(|((verb, _), _)| !matches!(verb, ipam::mem::Verb::Get | ipam::mem::Verb::List))
            .map(|(_, n)| n)
            .sum::<u64>()
    };
    let before = writes();
    assert_eq!(
        lab.release(&[exact("10.0.0.0", "h", 1000)]),
        [("10.0.0.0".into(), Outcome::AlreadyFree)]
    );
    assert_eq!(writes(), before);
    assert_eq!(lab.stored("10.0.0.0/30"), Some(block));
}

#[test]
fn an_unanswered_write_is_unknown_and_keeps_the_handle_count() {
    let lab = Lab::new(0);
    lab.block("10.0.0.0/30", Some("host:a"), &[("h", 1)]);
    lab.block("10.0.0.4/30", Some("host:a"), &[("g", 1)]);
    lab.faulty.fail(
        row_name::<BlockKind>(&cidr("10.0.0.0/30")),
        Some(StoreError::Unavailable("cut".into())),
    );
    let done = lab.release(&[exact("10.0.0.0", "h", 1000), exact("10.0.0.4", "g", 1000)]);
    assert!(
        matches!(done[0].1, Outcome::Unknown(_)) && done[1].1 == Outcome::Released,
        "{done:?}"
    );
    assert_eq!((lab.count("h"), lab.count("g")), (Some(1), None));
    // The outcome of a refused write is known: the release failed.
    lab.faulty.fail(
        row_name::<BlockKind>(&cidr("10.0.0.0/30")),
        Some(StoreError::Invalid("no".into())),
    );
    assert!(matches!(
        lab.release(&[exact("10.0.0.0", "h", 1000)])[0].1,
        Outcome::Failed(_)
    ));
    assert_eq!(lab.stored("10.0.0.0/30").map(|b| b.in_use().len()), Some(1));
}

#[test]
fn reports_a_handle_count_that_is_too_low() {
    let lab = Lab::new(0);
    lab.block("10.0.0.0/30", Some("host:a"), &[("h", 2)]);
    lab.put::<HandleKind>(
        HandleId::new("h"),
        Handle {
            id: "h".into(),
            blocks: [(cidr("10.0.0.0/30"), 1)].into(),
        },
    );
    let report = block_on(
        lab.ipam
            .release_ips(&["10.0.0.0", "10.0.0.1"].map(|a| exact(a, "h", 1000))),
    )
    .expect("ran");
    assert_eq!((report.handles_behind.len(), lab.count("h")), (1, Some(1)));
    assert!(lab.stored("10.0.0.0/30").is_some_and(|b| b.is_empty()));
}

#[test]
fn releases_every_address_of_a_handle() {
    let lab = Lab::new(0);
    let by_handle =
        |h: &str| block_on(lab.ipam.release_by_handle(&HandleId::new(h))).map(|done| done.ips);
    assert!(matches!(by_handle("x"), Err(Error::HandleNotFound(_))));
    lab.block("10.0.0.0/30", Some("host:a"), &[("h", 2), ("g", 1)]);
    lab.block("10.0.0.4/30", None, &[("h", 1)]);
    // An entry for a deleted block does not keep the handle alive.
    let (row, _) = lab
        .store
        .peek::<HandleKind>(&HandleId::new("h"))
        .expect("found");
    let blocks = row
        .value
        .blocks
        .iter()
        .map(|(c, n)| (*c, *n))
        .chain([(cidr("10.0.0.8/30"), 5)])
        .collect();
    lab.put::<HandleKind>(
        HandleId::new("h"),
        Handle {
            id: "h".into(),
            blocks,
        },
    );
    assert_eq!(
        by_handle("h\rjunk"),
        Ok(vec![ip("10.0.0.0"), ip("10.0.0.1"), ip("10.0.0.4")])
    );
    assert_eq!((lab.count("h"), lab.count("g")), (None, Some(1)));
    assert_eq!(
        lab.stored("10.0.0.0/30").map(|b| b.in_use()),
        Some(vec![ip("10.0.0.2")])
    );
    assert!(
        lab.stored("10.0.0.4/30").is_none(),
        "a block without an owner is deleted"
    );
}

#[test]
fn a_release_by_handle_keeps_the_sequence_number_and_a_virtual_block() {
    let lab = Lab::new(60);
    lab.block("10.0.0.0/30", Some("virtual:load-balancer"), &[("h", 1)]);
    let seqs = |b: Option<Block>| b.map(|b| (b.seq, b.seq_of(0)));
    assert_eq!(seqs(lab.stored("10.0.0.0/30")), Some((1000, 1000)));
    block_on(lab.ipam.release_by_handle(&HandleId::new("h"))).expect("released");
    assert_eq!(seqs(lab.stored("10.0.0.0/30")), Some((1001, 1000)));
    lab.wait(60);
    block_on(lab.ipam.collect_cold(
        &Config {
            cooldown_seconds: 60,
            ..Config::default()
        },
        cidr("10.0.0.0/30"),
    ))
    .expect("collected");
    assert!(lab.stored("10.0.0.0/30").is_some_and(|b| b.is_empty()));
}

#[test]
fn collects_cooled_addresses_with_at_most_one_write() {
    let lab = Lab::new(30);
    lab.block("10.0.0.0/26", None, &[("cold", 1), ("live", 1)]);
    lab.release(&[exact("10.0.0.0", "cold", 1000)]);
    let config = Config {
        cooldown_seconds: 30,
        ..Config::default()
    };
    let collect = || block_on(lab.ipam.collect_cold(&config, cidr("10.0.0.0/26"))).expect("ran");
    let updates = || {
        lab.store
            .requests()
            .get(&(ipam::mem::Verb::Update, "IPAMBlock"))
            .copied()
    };
    lab.wait(29);
    let before = (updates(), lab.stored("10.0.0.0/26"));
    assert_eq!(collect(), ipam::cold::Collected::default());
    assert_eq!(
        (updates(), lab.stored("10.0.0.0/26")),
        before,
        "the call has written nothing"
    );
    lab.wait(1);
    // Reads take the end of the cooldown into account, and write nothing either.
    let attributes = block_on(lab.ipam.assignment_attributes(ip("10.0.0.0")));
    assert_eq!(attributes, Err(Error::NotAssigned(ip("10.0.0.0"))));
    let of_handle = block_on(lab.ipam.ips_by_handle("live"));
    assert_eq!(of_handle, Ok(Some(vec![ip("10.0.0.1")])));
    assert_eq!((updates(), lab.stored("10.0.0.0/26")), before);
    assert_eq!(
        collect(),
        ipam::cold::Collected {
            ips: vec![ip("10.0.0.0")],
            block_deleted: false
        }
    );
    let block = lab.stored("10.0.0.0/26").expect("found");
    assert_eq!(
        (
            block.in_use(),
            block.attributes.len(),
            block.unallocated.last(),
            block.seq
        ),
        (vec![ip("10.0.0.1")], 1, Some(&0), 1002)
    );
    // A block without an owner is deleted with its last cooling address.
    lab.release(&[exact("10.0.0.1", "live", 1000)]);
    lab.wait(30);
    assert_eq!(
        collect(),
        ipam::cold::Collected {
            ips: vec![ip("10.0.0.1")],
            block_deleted: true
        }
    );
    assert!(lab.stored("10.0.0.0/26").is_none());
    assert_eq!(
        collect(),
        ipam::cold::Collected::default(),
        "a deleted block is no error"
    );
}

#[test]
fn distinguishes_half_deleted_and_recreated_objects() {
    let lab = Lab::new(0);
    lab.block("10.0.0.0/30", Some("host:a"), &[("h", 1)]);
    let (row, _) = lab
        .store
        .peek::<HandleKind>(&HandleId::new("h"))
        .expect("found");
    lab.store.put::<HandleKind>(row.clone(), true);
    block_on(async {
        let table: &dyn Fn() -> MemStore = &|| lab.store.clone();
        assert_eq!(Table::<HandleKind>::get(&table(), &row.key).await, Ok(None));
        assert_eq!(
            Table::<HandleKind>::list(&table(), &(), Default::default()).await,
            Ok(Default::default())
        );
        assert_eq!(
            Table::<HandleKind>::half_deleted(&table()).await,
            Ok(vec![row.clone()])
        );
        assert_eq!(
            Table::<HandleKind>::create(&table(), &row.key, row.value.clone()).await,
            Err(StoreError::Exists)
        );
        Table::<HandleKind>::purge(&table(), &row)
            .await
            .expect("purged");
        let first = Table::<HandleKind>::create(&table(), &row.key, row.value.clone())
            .await
            .expect("created");
        Table::<HandleKind>::delete(&table(), &first)
            .await
            .expect("deleted");
        let second = Table::<HandleKind>::create(&table(), &row.key, row.value.clone())
            .await
            .expect("created");
        assert_eq!(
            Table::<HandleKind>::delete(&table(), &first).await,
            Err(StoreError::Absent),
            "another UID"
        );
        let changed = Row {
            value: Handle {
                blocks: Default::default(),
                ..row.value.clone()
            },
            ..second.clone()
        };
        let third = Table::<HandleKind>::update(&table(), changed)
            .await
            .expect("updated");
        assert_eq!(
            Table::<HandleKind>::delete(&table(), &second).await,
            Err(StoreError::Conflict)
        );
        Table::<HandleKind>::delete(&table(), &third)
            .await
            .expect("deleted");
    });
}

#[test]
fn reads_the_configuration_or_its_defaults() {
    let store = MemStore::new();
    let ipam = Ipam::new(store.clone(), ipam::clock::SimClock::new(start()));
    assert_eq!(block_on(ipam.get_config()), Ok(Config::default()));
    assert!(store.rows::<ConfigKind>().is_empty());
    let lab = Lab::new(0);
    lab.put::<ConfigKind>(
        (),
        Config {
            auto_allocate_blocks: false,
            ..Config::default()
        },
    );
    assert!(
        block_on(lab.ipam.get_config())
            .is_err_and(|e| e.to_string().contains("autoAllocateBlocks"))
    );
}
