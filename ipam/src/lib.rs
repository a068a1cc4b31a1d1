//! Block-based IP address management (IPAM), compatible with the objects that Calico stores.
//!
//! The library allocates IP addresses to pods, virtual machines and tunnels, and releases them. It
//! reads and writes the same objects as Calico's own IPAM, so both can work on one cluster at the
//! same time. [`Ipam`] is the entry point: create one from a [`Datastore`] and a [`Clock`], then
//! call its methods. [`MemStore`] is a datastore in memory for tests and experiments. The library
//! itself depends on neither Kubernetes nor an async runtime.
//!
//! ```
//! use ipam::ids::HandleId;
//! use ipam::{AutoAssign, Family, Ipam, MemStore, SystemClock, Use};
//! # use ipam::Table;
//! # use ipam::model::{Allocatable, Node, NodeKind, Pool, PoolKind};
//!
//! # futures::executor::block_on(async {
//! # let store = MemStore::new();
//! # let pool = Pool {
//! #     cidr: Ok("10.0.0.0/26".parse()?),
//! #     block_size: 26,
//! #     node_selector: "all()".into(),
//! #     namespace_selector: String::new(),
//! #     allowed_uses: vec!["Workload".into()],
//! #     manual: false,
//! #     disabled: false,
//! #     deleting: false,
//! #     allocatable: Allocatable::Unstated,
//! # };
//! # Table::<PoolKind>::create(&store, &"default".into(), pool).await?;
//! # let node = Node { labels: Default::default() };
//! # Table::<NodeKind>::create(&store, &"node-1".into(), node).await?;
//! // `store` is a `MemStore` with the pool 10.0.0.0/26 and the node `node-1`.
//! let ipam = Ipam::new(store, SystemClock);
//!
//! let request = AutoAssign::new("node-1", Use::Workload).v4(1).handle("sandbox-1");
//! let assigned = ipam.auto_assign(&request).await?.v4.expect("IPv4 was requested");
//! // A full pool is not an error, so check that the request was met.
//! if let Some(reason) = assigned.shortfall(Family::V4) {
//!     return Err(reason.into());
//! }
//! assert_eq!(assigned.ips[0].addr().to_string(), "10.0.0.0");
//!
//! ipam.release_by_handle(&HandleId::new("sandbox-1")).await?;
//! assert_eq!(ipam.ips_by_handle("sandbox-1").await?, None);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! # }).expect("nothing fails in memory");
//! ```
//!
//! The guide `docs/library.md` in the repository shows how to set up such a store, connect to a
//! cluster, and find leaks. In the examples of the methods, `ipam` is a client of a store in memory
//! that has the node `node-1` and, unless the example says otherwise, the pool 10.0.0.0/24.
//!
//! # Concepts
//!
//! An address *pool* is divided into *blocks* of equal size. A node claims a block by creating an
//! *affinity*, and then assigns addresses from the block. The block records which of its addresses
//! are allocated, and for whom.
//!
//! Every allocation belongs to a *handle*: the id under which a network plugin allocates and later
//! releases addresses, usually one per container and network. The stored object of a handle counts
//! its addresses per block. Blocks are the source of truth; handles and affinities are indexes of
//! them.
//!
//! A released address is added to the end of its block's queue of free addresses. If the IPAM
//! configuration sets a *cooldown*, the address is added only after the cooldown has expired. The
//! default cooldown is 0, and Calico up to v3.32.1 does not support cooldowns.
//!
//! # Concurrency
//!
//! Any number of clients may work on one datastore. Every write is conditional on the revision that
//! was read, and most calls retry with fresh data after a conflict; see [`modify()`]. Every
//! allocation also carries a sequence number of its block. A release that was decided on stale data
//! is refused, because the sequence number no longer matches; see [`Release::exact`].
//!
//! # What a caller must know
//!
//! * **Unknown outcomes.** After an error of the class [`ErrorClass::UnknownOutcome`], the write
//!   may or may not have taken effect, and is neither retried nor undone. Read the state again, and
//!   treat the address as allocated until then.
//! * **`Ok` is not always success.** [`Ipam::auto_assign`] returns `Ok` with too few addresses, or
//!   none, if the pools are full, so check [`FamilyAssignment::shortfall`]. [`Ipam::release_ips`],
//!   [`Ipam::release_host`] and [`Ipam::remove_host`] have a result for each address or block, and
//!   all of them may have failed.
//! * **A cooldown can lose addresses with Calico before v3.33.** The library obeys a stored
//!   cooldown, whichever version of Calico the cluster runs. An older Calico erases the time of a
//!   release when it writes the block. The address then stays allocated without an owner, and is
//!   never freed automatically. Keep [`Config::cooldown_seconds`] at 0 until every node runs v3.33
//!   or later.
//! * **Messages.** An error displays only its outermost part; [`error::chain`] adds the causes.
//!   Queries that only the store can fail return [`StoreError`], which `?` converts to [`Error`].
//! * **The lock.** No call looks at `datastoreReady`. Like Calico's, a CNI plugin must read
//!   [`model::ClusterInfo`] first, and refuse while the datastore is locked.
//! * **Conflicts.** If another client changed the object first, most calls read it again and retry
//!   at once, up to 100 times. [`Ipam::set_config`] and [`Ipam::release_block_affinity`] return the
//!   conflict instead, because the caller has to decide again.
//! * **No deadlines.** Cancel a call by dropping its future, which is as safe as a crash.
//! * **Dual stack.** A request keeps the addresses of one family if those of the other family are
//!   missing. With [`AutoAssign::all_or_nothing`], it frees them again, without a cooldown.
//! * **Arguments** are checked before the first read. There is no default host, and lists have no
//!   filter by IP family.
//! * **A CNI plugin** calls [`Ipam::upgrade_host`] when its node starts, which labels the
//!   affinities of older Calico versions. When it deletes a sandbox, it must also release the
//!   handle that [`handle_ids::legacy_pod`] returns, which old versions of Calico's plugin used.
//! * **Repair.** Call [`Ipam::repair`] only after two audits, a grace period apart, have reported
//!   the same finding. A single finding may be an allocation in progress, which writes its handle
//!   before its block.
//!
//! # Coming from Go
//!
//! Search this reference for the name of one of Calico's methods or errors, such as
//! `GetUtilization` or `ErrBlockLimit`, to find its counterpart. The guide lists the differences.
//!
//! # Modules
//!
//! | Module | Contents |
//! |---|---|
//! | [`ids`], [`model`], [`block`] | Stored objects as plain types |
//! | [`handle_ids`] | Handle ids of pods, VMs, tunnels and load balancers |
//! | [`store`], [`mem`] | The datastore interface, and its reference implementation in memory |
//! | [`modify`](mod@modify) | The read-modify-write loop |
//! | [`pools`], [`selector`], [`order`] | Which pools and blocks a request may use |
//! | [`assign`], [`release`], [`owners`], [`promote`], [`cold`] | Operations on addresses |
//! | [`adopt`] | Allocations for addresses that are in use without one |
//! | [`affinity`], [`queries`], [`config`] | Operations on blocks, lookups, configuration |
//! | [`capacity`] | How many addresses a node can get, and what limits it |
//! | [`audit`](mod@audit), [`repair`] | Consistency checks of a whole datastore, and repairs |

pub use chrono::TimeDelta;

pub mod adopt;
pub mod affinity;
pub mod assign;
pub mod audit;
pub mod block;
mod block_index;
pub mod capacity;
mod claim;
pub mod clock;
pub mod cold;
mod compat;
pub mod config;

pub mod error;

pub mod handle_ids;
mod handles;
pub mod ids;
pub mod mem;
pub mod model;
pub mod modify;
pub mod order;
pub mod owners;
mod per_family;
pub mod pools;
pub mod promote;
pub mod queries;
pub mod release;
pub mod repair;
mod row;
pub mod selector;
pub mod store;

pub use affinity::ClaimedBlocks;
pub use assign::{
    AssignIp, Assigned, AssignmentSnapshot, AutoAssign, EnsureBlock, EnsuredBlocks,
    FamilyAssignment,
};
pub use block::{Attribute, Block, HostReserve};
pub use clock::{Clock, MonotonicClock, SystemClock, Time};
pub use compat::root::*;
#[doc(hidden)]
pub use compat::{fault_injection, planted};

pub use error::{Error, ErrorClass};
pub use futures::Stream;
pub use handles::HandleRelease;
pub use ids::{BlockCidr, HandleId, Owner};
pub use ipam_accounting::Inventory;
pub use ipam_accounting::facts::{Attrs, EntryFingerprint};
pub use ipam_accounting::inventory::{BlockFacts, BlockOwner, EntryFacts};
pub use ipam_accounting::set::{AddrSet, Ranges};
pub use ipam_accounting::tracker::Counts;
pub use ipnet::IpNet;
pub use mem::MemStore;
pub use model::{Affinity, AffinityState, ClusterInfo, Config, Handle, Pool, Reservation};
pub use modify::{Change, ModifyError, modify};
pub use pools::{Family, Use};
pub use release::{KnownHandles, Outcome, Release};
pub use selector::Selector;
#[doc(hidden)]
pub use store::datastore;
pub use store::{
    Datastore, Extra, Freshness, Kind, Listing, Revision, Row, RowEvent, StoreError, Table, Uid,
    UndecodableObject, Watch,
};

/// Client for IP address management: operations on a datastore, with a clock.
///
/// Clones share one queue per host and address family, so their assignments for the same host run
/// one after another. Two instances that are created separately on one datastore act as two
/// independent clients. No other state is kept between calls.
#[derive(Clone, Debug)]
pub struct Ipam<S, C> {
    pub(crate) store: S,
    pub(crate) clock: C,
    pub(crate) turns: std::sync::Arc<assign::HostQueues>,
    pub(crate) in_flight: usize,
    pub(crate) collects: Collection,
    pub(crate) has_cooldown: bool,
    pub(crate) gives_up_blocks: bool,
    pub(crate) takes_over: bool,
    pub(crate) accepts_any_limit: bool,
}

/// Which cooling addresses a client frees.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Collection {
    /// Those whose cooldown is over.
    Cooled,
    /// All if the cooldown is zero, and otherwise none.
    WithoutClock,
    /// None, like a CNI plugin that does not know the cooldown.
    Nothing,
}

/// Default for the number of blocks or handles that are written concurrently.
const IN_FLIGHT: usize = 16;

impl<S: Datastore, C: Clock> Ipam<S, C> {
    /// Creates a client that operates on `store` and reads the time from `clock`.
    pub fn new(store: S, clock: C) -> Self {
        Self {
            store,
            clock,
            turns: Default::default(),
            in_flight: IN_FLIGHT,
            collects: Collection::Cooled,
            has_cooldown: true,
            gives_up_blocks: true,
            takes_over: true,
            accepts_any_limit: false,
        }
    }

    /// Sets how many blocks or handles one call writes concurrently. The default is 16; 0 means 1.
    #[must_use]
    pub fn with_in_flight(mut self, n: usize) -> Self {
        self.in_flight = n.max(1);
        self
    }

    /// Lets all calls work, as Calico's do, under a stored configuration that has a limit of blocks
    /// without strict affinity. [`Self::set_config`] still refuses to write that.
    #[must_use]
    pub fn accepting_limit_without_strict_affinity(mut self) -> Self {
        self.accepts_any_limit = true;
        self
    }

    /// Sets whether the cluster's Calico has the cooldown. If not, all calls use a cooldown of zero,
    /// whatever is stored: an older plugin erases the time of a release when it writes the block, and
    /// then nobody frees the address.
    // Public only for the other crates of this repository.
    #[doc(hidden)]
    #[must_use]
    pub fn beside_calico_with_cooldown(mut self, has_cooldown: bool) -> Self {
        self.has_cooldown = has_cooldown;
        self
    }

    /// Returns the same client with the freeing of addresses after their cooldown enabled (`true`,
    /// the default of a new client) or disabled (`false`).
    ///
    /// The end of a cooldown is found by comparing the local clock with a time that another client
    /// may have written. Disable the freeing where the local clock is not reliable: no operation of
    /// the returned client then frees a cooling address. With a cooldown of zero the clock does not
    /// matter, and released addresses are free immediately in either case.
    pub fn with_cooldown_collection(&self, yes: bool) -> Ipam<S, &C> {
        let collects = if yes {
            Collection::Cooled
        } else {
            Collection::WithoutClock
        };
        Ipam {
            collects,
            ..self.with_store(self.store.clone())
        }
    }

    /// Returns the same client with all side effects of a release disabled. Its releases free no
    /// cooling addresses (unless the cooldown is zero), and release no affinity of a block whose
    /// pool no longer selects the node. Use this client where the caller decides about both.
    pub fn without_cleanup(&self) -> Ipam<S, &C> {
        Ipam {
            gives_up_blocks: false,
            ..self.with_cooldown_collection(false)
        }
    }

    /// Returns the same client on another datastore, such as a wrapper of this client's datastore.
    pub fn with_store<T: Datastore>(&self, store: T) -> Ipam<T, &C> {
        let Self {
            clock,
            turns,
            in_flight,
            collects,
            gives_up_blocks,
            takes_over,
            ..
        } = self;
        Ipam {
            store,
            clock,
            turns: turns.clone(),
            in_flight: *in_flight,
            collects: *collects,
            has_cooldown: self.has_cooldown,
            gives_up_blocks: *gives_up_blocks,
            takes_over: *takes_over,
            accepts_any_limit: self.accepts_any_limit,
        }
    }

    /// Returns the cooldown after which this client frees a released address, or `None` if this
    /// client never frees cooling addresses.
    pub(crate) fn frees_after(&self, config: &Config) -> Option<TimeDelta> {
        frees_after(self.collects, config)
    }

    /// Returns the datastore.
    pub fn store(&self) -> &S {
        &self.store
    }

    /// Returns the IPAM configuration in force: the stored one, or the defaults if none is stored.
    ///
    /// # Errors
    /// [`Error::InvalidConfig`] if the stored configuration is not valid; [`Error::Store`] if it
    /// cannot be read.
    ///
    /// # Examples
    /// A store without a configuration has the defaults. A stored limit of 0 means the default
    /// limit, so read the limit with [`Config::block_limit`]:
    ///
    /// ```
    /// use ipam::Config;
    ///
    /// # let lab = ipam_lab::Lab::new(&["10.0.0.0/24"], &["node-1"]);
    /// # let ipam = &lab.ipam;
    /// # futures::executor::block_on(async {
    /// let config = ipam.get_config().await?;
    /// assert_eq!(config, Config::default());
    /// assert_eq!((config.max_blocks_per_host, config.block_limit()), (0, 20));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// # }).unwrap();
    /// ```
    #[doc(alias = "GetIPAMConfig")]
    pub async fn get_config(&self) -> Result<Config, Error> {
        let row = Table::<model::ConfigKind>::get(&self.store, &()).await?;
        let mut config = row.map_or_else(Config::default, |r| r.value);
        config.require_valid(self.accepts_any_limit)?;
        if !self.has_cooldown {
            config.cooldown_seconds = 0;
        }
        Ok(config)
    }
}

/// Returns the cooldown after which a client frees a released address; `None` means never.
fn frees_after(collects: Collection, config: &Config) -> Option<TimeDelta> {
    let cooldown = config.cooldown();
    match collects {
        Collection::Cooled => Some(cooldown),
        Collection::WithoutClock => (cooldown <= TimeDelta::zero()).then_some(cooldown),
        Collection::Nothing => None,
    }
}
