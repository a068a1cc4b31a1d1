//! An in-memory cluster for tests of the library. It needs no other part of the product.

pub mod cluster;
pub mod faulty;
pub mod objects;
pub mod speed;

use std::cell::Cell;
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Waker};

use chrono::TimeDelta;
use futures::executor::block_on;
use ipam::clock::{SimClock, Time};
use ipam::mem::{StoredKind, Verb};
use ipam::model::{
    Affinity, AffinityKind, AffinityState, Allocatable, BlockKind, Config, ConfigKind, HandleKind,
    Node, NodeKind, Pool, PoolKind, Reservation, ReservationKind,
};
use ipam::store::{Extra, Listing, Revision, Row, Uid};
use ipam::{
    Assigned, AssignmentSnapshot, AutoAssign, Block, BlockCidr, Clock as _, Error, Family,
    HandleId, HostReserve, Ipam, MemStore, Owner, Release, UndecodableObject, Use,
};
use ipam_accounting::facts::Attrs;
use ipam_accounting::set::Ranges;
use ipnet::IpNet;

use crate::faulty::{Faulty, row_name};

/// A store and a clock, with the library on top.
pub struct Lab {
    /// The store.
    pub store: MemStore,
    /// The store with staged faults, which the library uses.
    pub faulty: Faulty,
    /// The clock.
    pub clock: Arc<SimClock>,
    /// The library.
    pub ipam: Ipam<Faulty, Arc<SimClock>>,
    rows: Cell<u64>,
}

/// Returns the time at which every script starts.
pub fn start() -> Time {
    Time::UNIX_EPOCH + TimeDelta::days(20_000)
}

/// Prints a text that is shown even if the test passes.
pub fn say(text: impl std::fmt::Display) {
    use std::io::Write as _;
    drop(writeln!(std::io::stdout().lock(), "{text}"));
}

/// Reads a JSON file of the test data.
///
/// # Panics
/// The file does not exist or is not JSON.
pub fn data(name: &str) -> serde_json::Value {
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../data")
        .join(name);
    let text = std::fs::read_to_string(&path).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
    serde_json::from_str(&text).unwrap_or_else(|e| panic!("{}: {e}", path.display()))
}

/// Parses an address.
pub fn ip(text: &str) -> IpAddr {
    text.parse().expect("an address")
}

/// Parses a CIDR.
pub fn net(text: &str) -> IpNet {
    text.parse().expect("a CIDR")
}

/// Parses the CIDR of a block.
pub fn cidr(text: &str) -> BlockCidr {
    text.parse().expect("a CIDR")
}

/// Returns the addresses that Calico reserves in each block of a Windows host.
pub fn windows() -> HostReserve {
    HostReserve {
        first: 3,
        last: 1,
        handle: "windows-reserved-ipam-handle".into(),
        note: "windows host rsvd".into(),
    }
}

/// Returns a request for `n` IPv4 addresses.
pub fn want(host: &str, n: usize) -> AutoAssign {
    AutoAssign::new(host, Use::Workload).v4(n)
}

/// Parses a pool such as `10.0.0.0/24@30`; without `@`, the block size is 26 (IPv4) or 122 (IPv6).
pub fn pool(text: &str) -> Pool {
    let (cidr, size) = text
        .split_once('@')
        .map_or((text, None), |(c, s)| (c, s.parse().ok()));
    let parsed = cidr.parse::<IpNet>().map_err(|_| cidr.to_owned());
    let v6 = matches!(parsed, Ok(IpNet::V6(_)));
    Pool {
        cidr: parsed,
        block_size: size.unwrap_or(if v6 { 122 } else { 26 }),
        node_selector: "all()".into(),
        namespace_selector: String::new(),
        allowed_uses: vec!["Workload".into(), "Tunnel".into()],
        manual: false,
        disabled: false,
        deleting: false,
        allocatable: Allocatable::Unstated,
    }
}

impl Default for Lab {
    fn default() -> Self {
        let store = MemStore::new();
        let faulty = Faulty::new(store.clone());
        let clock = Arc::new(SimClock::new(start()));
        Self {
            ipam: Ipam::new(faulty.clone(), clock.clone()),
            store,
            faulty,
            clock,
            rows: Cell::new(0),
        }
    }
}

impl Lab {
    /// Returns a lab in which one host has a block, and the handles `h` and `other` have an address
    /// each.
    pub fn with_two_handles() -> Self {
        let lab = Self::new(&["10.0.0.0/28@30"], &["a", "b"]);
        lab.ips(&want("a", 1).handle("h"));
        lab.ips(&want("a", 1).handle("other"));
        lab.assert_clean();
        lab
    }

    /// Creates a lab with these pools and nodes (`a`, or with labels `a:foo=bar,x=y`).
    pub fn new(pools: &[&str], nodes: &[&str]) -> Self {
        let lab = Self::default();
        for p in pools {
            lab.put::<PoolKind>((*p).split('@').next().unwrap_or(p).into(), pool(p));
        }
        nodes.iter().for_each(|n| lab.node(n));
        lab
    }

    /// Adds a node.
    pub fn node(&self, text: &str) {
        let (name, labels) = text.split_once(':').unwrap_or((text, ""));
        let labels = labels
            .split(',')
            .filter_map(|l| l.split_once('='))
            .map(|(k, v)| (k.into(), v.into()))
            .collect();
        self.put::<NodeKind>(name.into(), Node { labels });
    }

    /// Changes a pool.
    pub fn change_pool(&self, name: &str, change: impl FnOnce(&mut Pool)) {
        let mut value = self
            .store
            .peek::<PoolKind>(&name.to_owned())
            .map_or_else(|| pool(name), |(r, _)| r.value);
        change(&mut value);
        self.put::<PoolKind>(name.into(), value);
    }

    /// Changes the IPAM configuration.
    pub fn config(&self, change: impl FnOnce(&mut Config)) {
        let mut config = self
            .store
            .peek::<ConfigKind>(&())
            .map_or_else(Config::default, |(r, _)| r.value);
        change(&mut config);
        self.put::<ConfigKind>((), config);
    }

    /// Turns strict affinity on or off.
    pub fn strict(&self, on: bool) {
        self.config(|c| c.strict_affinity = on);
    }

    /// Reserves addresses.
    pub fn reserve(&self, name: &str, entries: &[&str]) {
        self.put::<ReservationKind>(
            name.into(),
            Reservation {
                entries: entries.iter().map(|e| (*e).into()).collect(),
            },
        );
    }

    /// Stores a row, as another client would.
    pub fn put<K: StoredKind>(&self, key: K::Key, value: K::Value) {
        self.rows.set(self.rows.get() + 1);
        let known = self.store.peek::<K>(&key).map(|(r, _)| r.uid);
        let uid = known.unwrap_or_else(|| Uid(format!("lab-{}", self.rows.get())));
        self.store.put::<K>(
            Row {
                key,
                value,
                revision: Revision(format!("lab-{}", self.rows.get())),
                uid,
                extra: Extra::NONE,
            },
            false,
        );
    }

    /// Adds blocks of four addresses, from the start of 10.0.0.0, of which `free` are not allocated.
    pub fn put_blocks(&self, count: u32, free: usize, owner: impl Fn(u32) -> String) {
        for n in 0..count {
            self.put_block(n, 30, 4 - free, owner(n));
        }
    }

    /// Adds full blocks of 64 addresses of host `a`, from the start of 10.0.0.0.
    pub fn put_large_blocks(&self, count: u32) {
        for n in 0..count {
            self.put_block(n, 26, 64, "a".into());
        }
    }

    fn put_block(&self, number: u32, prefix: u8, allocated: usize, host: String) {
        let base = Ipv4Addr::from(0x0a00_0000 + (number << (32 - prefix)));
        let block = cidr(&format!("{base}/{prefix}"));
        let mut value = Block::new(block, None, 1000).expect("fits");
        value
            .auto_assign(allocated, None, &Attrs::new(), None, &Ranges::default())
            .expect("no owner is checked");
        let owner = Owner::Host(host);
        value.affinity = Some(owner.to_string());
        self.put::<BlockKind>(block, value);
        let confirmed = Affinity {
            state: AffinityState::Confirmed,
            indexed: true,
        };
        self.put::<AffinityKind>((owner, block), confirmed);
    }

    /// Replaces a block by one that cannot be decoded.
    pub fn spoil(&self, c: &str) {
        self.store.take::<BlockKind>(&cidr(c));
        let object = UndecodableObject {
            kind: "IPAMBlock".into(),
            name: c.into(),
            message: "spec.allocations is not a list".into(),
            block: Some(cidr(c)),
            handle: None,
        };
        self.store
            .put_undecodable::<BlockKind>(Some(cidr(c)), object);
    }

    /// Makes another host create a block as soon as the host `of` has written its affinity for it.
    pub fn lose_claim(&self, of: &str, c: &str, to: &str) {
        let cidr = cidr(c);
        let mut block = Block::new(cidr, None, 1000).expect("fits");
        block.affinity = Some(format!("host:{to}"));
        let row = Row {
            key: cidr,
            value: block,
            revision: Revision("faster".into()),
            uid: Uid("faster".into()),
            extra: Extra::NONE,
        };
        let affinity = row_name::<AffinityKind>(&(Owner::Host(of.into()), cidr));
        self.faulty
            .after_write(affinity, move |store| store.put::<BlockKind>(row, false));
    }

    /// Returns another client of the store, as a second process would have.
    pub fn client(&self) -> Ipam<Faulty, Arc<SimClock>> {
        Ipam::new(self.faulty.clone(), self.clock.clone())
    }

    /// Returns the state of a host as the caller's own watch would report it.
    pub fn snapshot(&self, host: &str) -> AssignmentSnapshot {
        let rows = |owner: &Owner| {
            self.store
                .rows::<AffinityKind>()
                .into_iter()
                .filter(|r| r.key.0 == *owner)
                .collect()
        };
        AssignmentSnapshot {
            config: self
                .store
                .peek::<ConfigKind>(&())
                .map_or_else(Config::default, |(r, _)| r.value),
            node: self
                .store
                .peek::<NodeKind>(&host.to_owned())
                .map(|(r, _)| r.value.labels)
                .unwrap_or_default(),
            pools: Listing {
                rows: self.store.rows::<PoolKind>(),
                ..Listing::default()
            },
            reserved: self
                .store
                .rows::<ReservationKind>()
                .iter()
                .flat_map(|r| r.value.set().nets().collect::<Vec<_>>())
                .collect(),
            rows: rows(&Owner::Host(host.into())),
        }
    }

    /// Runs an allocation request.
    pub fn assign(&self, args: &AutoAssign) -> Result<Assigned, Error> {
        let done = block_on(self.ipam.auto_assign(args));
        // The clock advances, so that later blocks get different sequence numbers.
        self.wait_ms(1);
        done
    }

    /// Returns the IPv4 addresses of a request that must succeed.
    pub fn ips(&self, args: &AutoAssign) -> Vec<IpAddr> {
        let got = self.assign(args).unwrap_or_else(|e| panic!("{e}"));
        got.v4
            .or(got.v6)
            .map(|g| g.ips.iter().map(IpNet::addr).collect())
            .unwrap_or_default()
    }

    /// Releases an address, whatever its handle.
    pub fn release(&self, ip: IpAddr) {
        let _ = block_on(self.ipam.release_ips(&[Release::anything(ip)])).expect("released");
    }

    /// Returns the blocks with their owners.
    pub fn blocks(&self) -> Vec<(String, String)> {
        self.store
            .rows::<BlockKind>()
            .into_iter()
            .map(|r| (r.key.to_string(), r.value.affinity.unwrap_or_default()))
            .collect()
    }

    /// Returns a block.
    pub fn block(&self, c: &str) -> Option<Block> {
        self.store.peek::<BlockKind>(&cidr(c)).map(|(r, _)| r.value)
    }

    /// Returns the block that contains an address.
    pub fn block_of(&self, ip: IpAddr) -> Block {
        self.store
            .rows::<BlockKind>()
            .into_iter()
            .find(|r| r.key.ordinal(ip).is_some())
            .expect("in a block")
            .value
    }

    /// Returns the affinities as `owner cidr state`.
    pub fn rows(&self) -> Vec<String> {
        let state = |s| match s {
            AffinityState::Confirmed => "confirmed",
            AffinityState::Pending => "pending",
            AffinityState::PendingDeletion => "pendingDeletion",
            AffinityState::Old => "old",
        };
        self.store
            .rows::<AffinityKind>()
            .into_iter()
            .map(|r| format!("{} {} {}", r.key.0, r.key.1, state(r.value.state)))
            .collect()
    }

    /// Returns the number of addresses that a handle counts; `None` if the handle does not exist.
    pub fn count(&self, handle: &str) -> Option<i64> {
        self.store
            .peek::<HandleKind>(&HandleId::new(handle))
            .map(|(r, _)| r.value.blocks.values().sum())
    }

    /// Advances the clock by seconds.
    pub fn wait(&self, seconds: i64) {
        self.wait_ms(seconds * 1000);
    }

    /// Advances the clock by milliseconds.
    pub fn wait_ms(&self, ms: i64) {
        self.clock
            .set(self.clock.now() + TimeDelta::milliseconds(ms));
    }

    /// Returns the total number of requests since `before`.
    pub fn requests_since(
        &self,
        before: &std::collections::BTreeMap<(Verb, &'static str), u64>,
    ) -> u64 {
        self.store
            .requests()
            .iter()
            .map(|(k, n)| n - before.get(k).copied().unwrap_or(0))
            .sum()
    }

    /// Asserts that an audit of the store has no findings.
    pub fn assert_clean(&self) {
        let snapshot = block_on(ipam::audit::AuditSnapshot::read(
            &self.store,
            Vec::new(),
            Default::default(),
        ))
        .expect("readable");
        let findings =
            ipam::audit::audit(&snapshot, None, self.clock.now() + TimeDelta::seconds(1));
        let problems: Vec<_> = findings
            .into_iter()
            .filter(ipam::audit::Finding::is_problem)
            .collect();
        assert_eq!(problems, [], "the store is inconsistent");
    }
}

/// Advances a call by a number of round trips. The call must not end.
pub fn go<F: Future>(call: &mut Pin<&mut F>, trips: usize) {
    let mut context = Context::from_waker(Waker::noop());
    for _ in 0..trips {
        assert!(call.as_mut().poll(&mut context).is_pending(), "under way");
    }
}

/// Advances a call until the store satisfies a condition. The call must not end before.
pub fn go_until<F: Future>(call: &mut Pin<&mut F>, there: impl Fn() -> bool) {
    while !there() {
        go(call, 1);
    }
}

/// Asserts that all addresses are distinct and inside the pool.
pub fn all_in(ips: &[IpAddr], pool: &str) {
    let set: BTreeSet<_> = ips.iter().collect();
    assert_eq!(set.len(), ips.len(), "an address twice");
    assert!(
        ips.iter().all(|ip| net(pool).contains(ip)),
        "{ips:?} in {pool}"
    );
}

/// Returns IPv6 if `v6` is set, and IPv4 otherwise.
pub fn family(v6: bool) -> Family {
    if v6 { Family::V6 } else { Family::V4 }
}
