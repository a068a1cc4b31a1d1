//! Compares the addresses on the interfaces of running sandboxes with the allocations, at each
//! tick. It reads no pod and no node from the API server: those are what the product believes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use ipam_rigs::{TICK, ticks};
use ipam_tests::cluster::view::{ObservedAddress, ObservedBlock};
use ipam_tests::control_plane::get;
use ipam_tests::say;
use kube::Client;
use serde_json::Value;
use tokio::time::timeout;

use crate::cluster::CALICO;
use crate::node::{Root, Sandbox};

/// An allocation of an address.
#[derive(Debug)]
pub struct Allocation {
    /// `namespace/name`.
    pub pod: String,
    pub handle: String,
}

/// The allocations at one moment, and the sandboxes that ran before and after it.
#[derive(Debug)]
pub struct Sample {
    pub sandboxes: BTreeSet<Sandbox>,
    pub allocations: BTreeMap<IpAddr, Allocation>,
}

impl Sample {
    /// Returns the sandboxes whose address is free, or allocated to another pod.
    pub fn unprotected(&self) -> Vec<&Sandbox> {
        let is_unprotected = |sandbox: &&Sandbox| {
            let allocation = self.allocations.get(&sandbox.ip);
            allocation.is_none_or(|allocation| allocation.pod != sandbox.pod)
        };
        self.sandboxes.iter().filter(is_unprotected).collect()
    }

    /// Returns the allocated addresses that no sandbox has.
    pub fn unused(&self) -> BTreeSet<IpAddr> {
        let mut unused: BTreeSet<IpAddr> = self.allocations.keys().copied().collect();
        for sandbox in &self.sandboxes {
            unused.remove(&sandbox.ip);
        }
        unused
    }

    /// Returns whether the allocation that the plugin has made for a sandbox exists.
    pub fn has_allocation_of(&self, sandbox: &Sandbox) -> bool {
        let allocation = self.allocations.get(&sandbox.ip);
        allocation.is_some_and(|allocation| allocation.handle.ends_with(&sandbox.id))
    }
}

pub struct Oracle {
    client: Client,
    nodes: Vec<Root>,
    /// Whether a restore has taken allocations away.
    is_after_restore: AtomicBool,
    faults: Mutex<BTreeSet<String>>,
}

impl Oracle {
    pub fn new(client: Client, nodes: Vec<Root>) -> Arc<Self> {
        Arc::new(Self {
            client,
            nodes,
            is_after_restore: AtomicBool::new(false),
            faults: Mutex::default(),
        })
    }

    /// Takes samples for ever.
    pub async fn watch(self: Arc<Self>) {
        let mut ticks = ticks();
        loop {
            ticks.tick().await;
            self.try_sample().await;
        }
    }

    /// Sets whether addresses in use may lack their allocations. They may never be used twice.
    pub fn excuse_lost_allocations(&self, excused: bool) {
        self.is_after_restore.store(excused, Ordering::SeqCst);
    }

    pub fn sandboxes(&self) -> BTreeSet<Sandbox> {
        self.nodes.iter().flat_map(Root::sandboxes).collect()
    }

    /// Takes a sample, and records its faults.
    ///
    /// # Panics
    /// The API server does not answer.
    pub async fn sample(&self) -> Sample {
        self.try_sample().await.expect("the blocks can be read")
    }

    async fn try_sample(&self) -> Option<Sample> {
        let was_excused = self.is_after_restore.load(Ordering::SeqCst);
        // A sandbox starts after its address is allocated, and ends before that is released.
        let before = self.sandboxes();
        let allocations = self.allocations().await?;
        let sandboxes = &before & &self.sandboxes();
        let sample = Sample {
            sandboxes,
            allocations,
        };
        let mut users = BTreeMap::new();
        for Sandbox { pod, ip, .. } in &sample.sandboxes {
            if let Some(other) = users.insert(ip, pod) {
                self.record(format!("{other} and {pod} both run with {ip}"));
            }
        }
        if !was_excused && !self.is_after_restore.load(Ordering::SeqCst) {
            for Sandbox { pod, ip, .. } in sample.unprotected() {
                self.record(format!(
                    "{pod} runs with {ip}, which is not allocated to it"
                ));
            }
        }
        Some(sample)
    }

    async fn allocations(&self) -> Option<BTreeMap<IpAddr, Allocation>> {
        let request = self.client.request(get(&format!("{CALICO}/ipamblocks")));
        let list: Value = timeout(120 * TICK, request).await.ok()?.ok()?;
        let blocks = list["items"].as_array()?.iter();
        let mut allocations = BTreeMap::new();
        for block in blocks.filter_map(ObservedBlock::decode) {
            for (ip, slot) in block.slots {
                if let ObservedAddress::Used { handle, owner } = slot {
                    allocations.insert(ip, Allocation { pod: owner, handle });
                }
            }
        }
        Some(allocations)
    }

    /// Lets the scenario fail at its end, so that one run shows all that is wrong.
    pub fn record(&self, fault: String) {
        let mut faults = self.faults.lock().expect("not poisoned");
        if !faults.contains(&fault) {
            say(format!("FAULT: {fault}"));
            faults.insert(fault);
        }
    }

    pub fn faults(&self) -> BTreeSet<String> {
        self.faults.lock().expect("not poisoned").clone()
    }
}
