//! Initial stores of the schedules.

use std::cell::OnceCell;
use std::net::IpAddr;

use chrono::TimeDelta;
use ipam::mem::StoredKind;
use ipam::model::{
    Affinity, AffinityKind, AffinityState, BlockKind, Config, ConfigKind, Handle, HandleKind,
    NodeKind, PoolKind,
};
use ipam::store::{Extra, Revision, Row, Uid};
use ipam::{Block, BlockCidr, HandleId, MemStore, Owner};
use ipam_tests::lab::{cidr, pool};
use ipam_tests::script::start;

use super::fixtures::{BLOCK, BLOCK_SEQ, BLOCK_V6, Bad, OTHER};
use super::stored::Stored;

macro_rules! seeds {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// Initial store of a schedule: one pool of one or two blocks, and hosts `a` and `b`.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum Seed {
            $($(#[$doc])* $name,)*
        }

        impl Seed {
            /// All seeds.
            pub const ALL: &[Self] = &[$(Self::$name),*];
        }
    };
}
seeds! {
    /// No block.
    Nothing,
    /// `a`'s block, empty, claimed long ago.
    Free,
    /// As `Free`, under strict affinity: `b` can take the block over, but not borrow from it.
    FreeStrict,
    /// The block of `a`, with one address of `s`.
    Used,
    /// All addresses but one are allocated.
    Last,
    /// As `Last`, but `s` has no address.
    LastOfOthers,
    /// All addresses are allocated.
    Full,
    /// One address of `s`, and others whose cooldown is over.
    Cooling,
    /// A claim of `a` that stopped before the block was created.
    Pending,
    /// A claim of `a` that stopped after the block was created.
    PendingOverBlock,
    /// The block of `a`, whose release stopped half-way.
    HalfReleased,
    /// An empty block without affinity.
    Unowned,
    /// A block without affinity, with one address of `s`.
    Orphan,
    /// The block of `a`, and a stale affinity of `b`.
    Stale,
    /// The affinity of `a` is half deleted.
    HalfDeletedRow,
    /// The block is half deleted.
    HalfDeletedBlock,
    /// Handle `h1` is half deleted.
    HalfDeletedHandle,
    /// `s` has an address, but no handle object.
    HandleMissing,
    /// Two blocks fit into the pool. A claim of `a` stopped before its block was created, and hosts
    /// may claim no others automatically.
    Limited,
    /// Empty blocks of `a` in both families.
    Dual,
    /// As `Last`, with a cooldown, and the IPv6 block of `a` has one free address.
    DualLast,
    /// As `DualLast`, but the IPv6 block is full.
    DualFull,
    /// The block of `a` cannot be decoded, and there is room for another one.
    BadBlock,
    /// All addresses but one of the block of `a` are allocated, and the block of `b` cannot be
    /// decoded.
    BadBlockElsewhere,
    /// A block of another size lies where the only block would be created, and cannot be decoded.
    BadOverlap,
    /// As `Last`, with room for another block, and a block that cannot be decoded may be anywhere.
    BadBlockAnywhere,
    /// As `Used`, and the handle object of `s` cannot be decoded.
    BadHandle,
    /// As `Used`, and the affinity of `a` cannot be decoded.
    BadAffinity,
    /// As `Used`, but the block was deleted. Its affinity and the handle of `s` are left.
    Lost,
}

/// Rows of a seed.
#[derive(Default)]
pub struct SeedRows {
    /// Existing allocations, as handle and address.
    pub held: Vec<(String, IpAddr)>,
    blocks: Vec<(Row<BlockKind>, bool)>,
    affinities: Vec<(Row<AffinityKind>, bool)>,
    handles: Vec<(Row<HandleKind>, bool)>,
    pub(super) bad: Option<Bad>,
    pub(super) config: Config,
    /// Whether the pool has room for two blocks.
    pub(super) two_blocks: bool,
    initial: OnceCell<Stored>,
    /// Store with the rows that no client changes.
    settings: OnceCell<MemStore>,
}

/// Returns a row whose revision no store assigns.
pub(super) fn row<K: StoredKind>(key: K::Key, value: K::Value) -> Row<K> {
    let name = format!("{}-{key:?}", K::NAME);
    Row {
        key,
        value,
        revision: Revision(format!("r-{name}")),
        uid: Uid(format!("u-{name}")),
        extra: Extra::NONE,
    }
}

/// Copies all rows of a kind.
fn copy<K: StoredKind>(from: &MemStore, to: &MemStore) {
    let rows = from.rows::<K>().into_iter();
    rows.for_each(|row| to.put(row, false));
}

impl SeedRows {
    /// Returns the summary of these rows.
    pub(super) fn initial(&self) -> &Stored {
        self.initial.get_or_init(|| Stored::of(&self.store()))
    }

    /// Creates a store with the rows that no client changes.
    fn settings(&self) -> MemStore {
        let store = MemStore::new();
        let name = if self.two_blocks {
            "10.0.0.0/29@30"
        } else {
            "10.0.0.0/30@30"
        };
        store.put(row::<PoolKind>(name.into(), pool(name)), false);
        if self.blocks.iter().any(|(row, _)| row.key == cidr(BLOCK_V6)) {
            let name = format!("{BLOCK_V6}@126");
            store.put(row::<PoolKind>(name.clone(), pool(&name)), false);
        }
        store.put(row::<ConfigKind>((), self.config.clone()), false);
        for node in ["a", "b"] {
            let labels = ipam::model::Node {
                labels: Default::default(),
            };
            store.put(row::<NodeKind>(node.into(), labels), false);
        }
        store
    }

    /// Creates a store with these rows.
    pub fn store(&self) -> MemStore {
        let store = MemStore::new();
        let settings = self.settings.get_or_init(|| self.settings());
        copy::<PoolKind>(settings, &store);
        copy::<ConfigKind>(settings, &store);
        copy::<NodeKind>(settings, &store);
        self.blocks
            .iter()
            .for_each(|(r, half)| store.put(r.clone(), *half));
        self.affinities
            .iter()
            .for_each(|(r, half)| store.put(r.clone(), *half));
        self.handles
            .iter()
            .for_each(|(r, half)| store.put(r.clone(), *half));
        match &self.bad {
            Some(bad @ Bad::Block(at)) => store.put_undecodable::<BlockKind>(*at, bad.object()),
            Some(bad @ Bad::Affinity(host)) => {
                let key = (Owner::Host((*host).into()), cidr(BLOCK));
                store.put_undecodable::<AffinityKind>(Some(key), bad.object());
            }
            Some(bad @ Bad::Handle(handle)) => {
                store.put_undecodable::<HandleKind>(Some(HandleId::new(handle)), bad.object());
            }
            None => {}
        }
        store
    }

    fn block(&mut self, owner: Option<&str>, held: &[&str], half: bool) {
        self.block_at(cidr(BLOCK), owner, held, half);
    }

    fn block_at(&mut self, at: BlockCidr, owner: Option<&str>, held: &[&str], half: bool) {
        let mut block = Block::new(at, None, 0).unwrap_or_else(|e| panic!("{e}"));
        for (handle, n) in held.iter().copied().zip(0..) {
            let ip = at.ip(n).unwrap_or_else(|| panic!("in the block"));
            let attrs = [
                ("pod".into(), handle.into()),
                ("namespace".into(), "ns".into()),
            ]
            .into();
            block
                .assign(ip, Some(handle), &attrs, None)
                .unwrap_or_else(|e| panic!("{e}"));
            self.held.push((handle.into(), ip));
        }
        for handle in held.iter().collect::<std::collections::BTreeSet<_>>() {
            let n = held.iter().filter(|h| h == &handle).count() as i64;
            let value = Handle {
                id: (*handle).into(),
                blocks: [(at, n)].into(),
            };
            self.handles
                .push((row::<HandleKind>(HandleId::new(handle), value), false));
        }
        block.affinity = owner.map(|o| format!("host:{o}"));
        block.claim_time = Some(start());
        block.seq = BLOCK_SEQ;
        self.blocks.push((row::<BlockKind>(at, block), half));
    }

    fn affinity(&mut self, host: &str, state: AffinityState, half: bool) {
        self.affinity_for(BLOCK, host, state, half);
    }

    fn affinity_for(&mut self, block: &str, host: &str, state: AffinityState, half: bool) {
        let key = (Owner::Host(host.into()), cidr(block));
        self.affinities.push((
            row::<AffinityKind>(
                key,
                Affinity {
                    state,
                    indexed: true,
                },
            ),
            half,
        ));
    }

    /// Adds an IPv6 block of `a`, and sets the cooldown.
    fn second_family(&mut self, held: &[&str], cooldown_seconds: u8) {
        self.block_at(cidr(BLOCK_V6), Some("a"), held, false);
        self.affinity_for(BLOCK_V6, "a", AffinityState::Confirmed, false);
        self.config.cooldown_seconds = cooldown_seconds.into();
    }

    /// Adds the object of a seed that cannot be decoded, in place of the row with the same key.
    fn spoil(&mut self, seed: Seed) {
        self.bad = match seed {
            Seed::BadBlock => {
                // The handle counts an address in the block.
                let value = Handle {
                    id: "s".into(),
                    blocks: [(cidr(BLOCK), 1)].into(),
                };
                self.handles
                    .push((row::<HandleKind>(HandleId::new("s"), value), false));
                Some(Bad::Block(Some(cidr(BLOCK))))
            }
            Seed::BadBlockElsewhere => {
                self.affinity_for(OTHER, "b", AffinityState::Confirmed, false);
                Some(Bad::Block(Some(cidr(OTHER))))
            }
            Seed::BadOverlap => Some(Bad::Block(Some(cidr("10.0.0.2/31")))),
            Seed::BadBlockAnywhere => Some(Bad::Block(None)),
            Seed::BadHandle => {
                self.handles.clear();
                Some(Bad::Handle("s"))
            }
            Seed::BadAffinity => {
                self.affinities.clear();
                Some(Bad::Affinity("a"))
            }
            _ => None,
        };
    }

    /// Releases the addresses of a handle long enough ago for their cooldown to be over.
    fn cooled(&mut self, handle: &str) {
        self.config.cooldown_seconds = 60;
        self.held.retain(|(h, _)| h != handle);
        let handle = HandleId::new(handle);
        self.handles.retain(|(r, _)| r.key != handle);
        for (block, _) in &mut self.blocks {
            block
                .value
                .release_by_handle(&handle, None, start(), TimeDelta::seconds(60));
        }
    }
}

/// Returns the handle of each allocated address in the block of `a`.
fn handles(seed: Seed) -> &'static [&'static str] {
    match seed {
        Seed::Used
        | Seed::Stale
        | Seed::HalfDeletedHandle
        | Seed::HandleMissing
        | Seed::Lost
        | Seed::BadHandle
        | Seed::BadAffinity => &["s"],
        Seed::Last
        | Seed::DualLast
        | Seed::DualFull
        | Seed::BadBlockElsewhere
        | Seed::BadBlockAnywhere => &["s", "s", "t"],
        Seed::LastOfOthers => &["t", "t", "t"],
        Seed::Full => &["s", "t", "t", "t"],
        Seed::Cooling => &["s", "c", "c"],
        _ => &[],
    }
}

/// Returns the rows of a seed.
pub fn rows(seed: Seed) -> SeedRows {
    use AffinityState::{Confirmed, Pending, PendingDeletion};
    let mut rows = SeedRows::default();
    match seed {
        Seed::Nothing | Seed::BadOverlap => {}
        Seed::Pending | Seed::Limited => rows.affinity("a", Pending, false),
        Seed::BadBlock => rows.affinity("a", Confirmed, false),
        Seed::Unowned => rows.block(None, &[], false),
        Seed::Orphan => rows.block(None, &["s"], false),
        Seed::HalfDeletedBlock => {
            rows.block(Some("a"), &[], true);
            rows.affinity("a", Confirmed, false);
        }
        _ => {
            rows.block(Some("a"), handles(seed), false);
            let state = match seed {
                Seed::PendingOverBlock => Pending,
                Seed::HalfReleased => PendingDeletion,
                _ => Confirmed,
            };
            rows.affinity("a", state, seed == Seed::HalfDeletedRow);
        }
    }
    match seed {
        Seed::FreeStrict => rows.config.strict_affinity = true,
        Seed::Cooling => rows.cooled("c"),
        Seed::Dual => rows.second_family(&[], 0),
        Seed::DualLast => rows.second_family(&["u"; 3], 60),
        Seed::DualFull => rows.second_family(&["u"; 4], 60),
        Seed::Stale => rows.affinity("b", Confirmed, false),
        Seed::HandleMissing => rows.handles.clear(),
        Seed::Lost => {
            rows.blocks.clear();
            rows.held.clear();
        }
        Seed::HalfDeletedHandle => {
            let value = Handle {
                id: "h1".into(),
                blocks: [(cidr(BLOCK), 1)].into(),
            };
            rows.handles
                .push((row::<HandleKind>(HandleId::new("h1"), value), true));
        }
        Seed::Limited => {
            rows.config.strict_affinity = true;
            rows.config.auto_allocate_blocks = false;
        }
        _ => rows.spoil(seed),
    }
    rows.two_blocks = matches!(
        seed,
        Seed::Limited | Seed::BadBlock | Seed::BadBlockElsewhere | Seed::BadBlockAnywhere
    );
    rows
}
