//! Load test with many workers on a few hosts. They allocate, borrow and release addresses in every
//! way, and claim and release blocks at random, while servers are killed and restarted. No address
//! may ever have two owners, and at the end the store must agree with the workers.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};

use chrono::TimeDelta;
use ipam::affinity::ReleaseConditions;
use ipam::audit::{Finding, MissingKinds, audit};
use ipam::model::{AffinityKind, AffinitySelection};
use ipam::store::{Freshness, Table};
use ipam::{
    AssignIp, AutoAssign, Clock as _, HandleId, Ipam, Outcome, Owner, Release, SystemClock, Use,
    audit::AuditSnapshot,
};
use ipam_client::KubeStore;

/// CIDR of the pool, with blocks of eight addresses: few, so that all workers contend for them.
pub const POOL: &str = "10.9.0.0/25@29";

type Library = Ipam<KubeStore, SystemClock>;

/// Current owner of each address, according to the results that the workers received.
#[derive(Default)]
pub struct HeldAddress(Mutex<BTreeMap<IpAddr, String>>);

impl HeldAddress {
    /// Records that a worker was granted an address.
    fn take(&self, ip: IpAddr, handle: &str) {
        let before = self
            .0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .insert(ip, handle.into());
        assert_eq!(
            before, None,
            "{ip} was allocated to {handle} while another handle had it"
        );
    }

    /// Records that a worker is about to release an address; another worker may get it from now on.
    fn give(&self, ip: IpAddr) {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .remove(&ip);
    }

    /// Returns the allocated addresses with their handles.
    pub fn all(&self) -> BTreeMap<IpAddr, String> {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }
}

/// A worker with its own client, host and handles.
pub struct Worker<'a> {
    /// Library that the worker calls.
    pub ipam: Library,
    /// Addresses that all workers hold.
    pub held: &'a HeldAddress,
    /// Host of the worker.
    pub host: String,
    /// Name of the worker, which is part of its handles.
    pub name: String,
    /// Random numbers of the worker.
    pub random: fastrand::Rng,
    /// Number of successful calls by operation.
    pub done: BTreeMap<&'static str, usize>,
    /// Number of operations with an unknown outcome.
    pub unknown: usize,
    mine: BTreeMap<String, Vec<(IpAddr, i64)>>,
    next: usize,
}

impl<'a> Worker<'a> {
    /// Creates a worker.
    pub fn new(ipam: Library, held: &'a HeldAddress, host: &str, name: String, seed: u64) -> Self {
        Self {
            ipam,
            held,
            host: host.into(),
            name,
            random: fastrand::Rng::with_seed(seed),
            done: BTreeMap::new(),
            unknown: 0,
            mine: BTreeMap::new(),
            next: 0,
        }
    }

    /// Runs one random operation.
    pub async fn step(&mut self) {
        let (name, worked) = match self.random.usize(..12) {
            0..3 => ("allocated", self.allocate().await),
            3 => ("allocated by address", self.allocate_by_address().await),
            4..7 => ("released by address", self.release_exactly().await),
            7..10 => ("released by handle", self.release_by_handle().await),
            10 => ("released a block", self.release_block().await),
            _ => ("claimed", self.claim().await),
        };
        *self.done.entry(name).or_default() += usize::from(worked);
    }

    async fn claim(&self) -> bool {
        self.ipam
            .claim_affinity("10.9.0.64/29".parse().expect("a CIDR"), &self.host)
            .await
            .is_ok_and(|done| !done.claimed.is_empty())
    }

    fn handle(&mut self) -> String {
        self.next += 1;
        format!("hammer.{}-{}", self.name, self.next)
    }

    /// Records granted addresses, each with the sequence number that is read back. Returns whether
    /// there were any.
    async fn keep(&mut self, handle: &str, ips: Vec<IpAddr>) -> bool {
        let any = !ips.is_empty();
        for ip in ips {
            self.held.take(ip, handle);
            match self.ipam.assignment_attributes(ip).await {
                Ok(found) => {
                    assert_eq!(
                        found.handle.as_deref(),
                        Some(handle),
                        "{ip} has another handle"
                    );
                    self.mine
                        .entry(handle.into())
                        .or_default()
                        .push((ip, found.seq));
                }
                // The sequence number is unknown: the address stays held, and is released by handle
                // only.
                Err(_) => self.mine.entry(handle.into()).or_default().push((ip, -1)),
            }
        }
        any
    }

    async fn allocate(&mut self) -> bool {
        let handle = self.handle();
        let n = 1 + self.random.usize(..3);
        match self
            .ipam
            .auto_assign(
                &AutoAssign::new(&self.host, Use::Workload)
                    .v4(n)
                    .handle(&handle),
            )
            .await
        {
            Ok(got) => {
                let got = got.v4.unwrap_or_default();
                self.unknown += usize::from(!got.unknown.is_empty());
                self.keep(&handle, got.ips.iter().map(ipnet::IpNet::addr).collect())
                    .await
            }
            Err(e) => self.failed(&e),
        }
    }

    fn failed(&mut self, why: &ipam::Error) -> bool {
        self.unknown += usize::from(matches!(why, ipam::Error::UnknownOutcome(_)));
        false
    }

    async fn allocate_by_address(&mut self) -> bool {
        let handle = self.handle();
        let ip = IpAddr::from([10, 9, 0, self.random.usize(..128) as u8]);
        match self
            .ipam
            .assign_ip(&AssignIp::new(ip, &self.host).handle(&handle))
            .await
        {
            Ok(_) => self.keep(&handle, vec![ip]).await,
            Err(e) => self.failed(&e),
        }
    }

    fn pick(&mut self) -> Option<String> {
        let n = self.mine.len();
        if n == 0 {
            None
        } else {
            self.mine.keys().nth(self.random.usize(..n)).cloned()
        }
    }

    async fn release_exactly(&mut self) -> bool {
        let Some(handle) = self.pick() else {
            return false;
        };
        let Some((ip, seq)) = self.mine.get_mut(&handle).and_then(Vec::pop) else {
            self.mine.remove(&handle);
            return false;
        };
        self.held.give(ip);
        if seq < 0 {
            return false;
        }
        let before = self.unknown;
        match self
            .ipam
            .release_ips(&[Release::exact(ip, Some(&handle), seq, None)])
            .await
        {
            Ok(report) => match &report.outcomes[&ip] {
                Outcome::Released | Outcome::AlreadyFree => {}
                Outcome::Stale(why) => panic!("{ip} did not belong to {handle} any more: {why:?}"),
                Outcome::Failed(_) | Outcome::Unknown(_) => self.unknown += 1,
            },
            Err(_) => self.unknown += 1,
        }
        self.unknown == before
    }

    async fn release_by_handle(&mut self) -> bool {
        let Some(handle) = self.pick() else {
            return false;
        };
        for (ip, _) in self.mine.remove(&handle).unwrap_or_default() {
            self.held.give(ip);
        }
        let done = self
            .ipam
            .release_by_handle(&HandleId::new(&handle))
            .await
            .is_ok();
        self.unknown += usize::from(!done);
        done
    }

    async fn release_block(&mut self) -> bool {
        let owner = Owner::Host(self.host.clone());
        let rows = Table::<AffinityKind>::list(
            self.ipam.store(),
            &AffinitySelection::Of(owner.clone()),
            Freshness::Latest,
        )
        .await
        .unwrap_or_default();
        if rows.is_empty() {
            return false;
        }
        let row = &rows[self.random.usize(..rows.len())];
        let must_be_empty = self.random.bool();
        self.ipam
            .release_block_affinity(
                &owner,
                row.key.1,
                ReleaseConditions {
                    must_be_empty,
                    ..ReleaseConditions::default()
                },
            )
            .await
            .is_ok()
    }
}

/// Repairs the indexes until no finding is left, with a limited number of attempts; returns the
/// remaining findings.
pub async fn repaired(ipam: &Library) -> Vec<Finding> {
    let mut left = Vec::new();
    for _ in 0..10 {
        let snapshot = AuditSnapshot::read(ipam.store(), Vec::new(), MissingKinds::default())
            .await
            .expect("readable");
        left = audit(
            &snapshot,
            None,
            ipam::SystemClock.now() + TimeDelta::seconds(1),
        );
        if left.is_empty() {
            break;
        }
        for finding in &left {
            drop(ipam.repair(finding).await);
        }
    }
    left
}
