//! A network plugin that assigns and releases addresses with the library, as Calico's does. Unlike
//! Calico's, it frees an unused address without a cooldown if that of the other family is missing.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};

use axum::http::Method;
use chrono::TimeDelta;
use ipam::assign::FamilyAssignment;
use ipam::block::BlockError;
use ipam::handle_ids::{self, Tunnel};
use ipam::owners::{OwnerUpdate, Side};
use ipam::pools::PoolError;
use ipam::{
    AssignIp, Attrs, AutoAssign, Clock as _, Error, Family, HandleId, Ipam, SystemClock, Time, Use,
};
use ipam_client::{Connection, KubeStore};
use serde_json::Value;

use super::faults::PluginFault;
use super::machines;
use super::settings::Settings;
use super::view::Pod;
use super::writes::Write;
use crate::proxy::{Proxy, Spoil};

/// The library, as a network plugin uses it.
pub type Library = Ipam<KubeStore, SystemClock>;

/// Addresses of a sandbox.
#[derive(Clone, Debug)]
pub struct Network {
    /// Node of the sandbox.
    pub node: String,
    /// ID of the sandbox.
    pub container: String,
    /// Handle of the addresses.
    pub handle: String,
    /// Addresses with their full prefix length.
    pub ips: Vec<String>,
    /// Addresses of an older sandbox, which the annotations are to show.
    pub old: Vec<String>,
    /// `namespace/name` of the virtual machine that has the addresses; empty if there is none.
    pub vm: String,
}

impl Network {
    /// Returns the addresses without their prefix lengths.
    pub fn addresses(&self) -> impl Iterator<Item = IpAddr> {
        let texts = self.ips.iter().filter_map(|ip| ip.split('/').next());
        texts.map(|ip| ip.parse().expect("an address"))
    }
}

#[derive(Default)]
struct State {
    random: fastrand::Rng,
    /// One client per node, like one process per node.
    nodes: BTreeMap<String, Library>,
    settings: Settings,
    /// Whether the configuration of the plugin lacks `assign_ipv6`.
    only_ipv4: bool,
}

/// The network plugins of all nodes.
pub struct Plugin {
    pub(super) store: KubeStore,
    state: Mutex<State>,
}

impl Plugin {
    /// Creates the plugins. `seed` determines the IDs of the sandboxes.
    pub fn new(store: KubeStore, seed: u64) -> Self {
        let random = fastrand::Rng::with_seed(seed);
        Self {
            store,
            state: Mutex::new(State {
                random,
                ..State::default()
            }),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Lets later calls assign no IPv6 address.
    pub fn assign_only_ipv4(&self) {
        self.state().only_ipv4 = true;
    }

    /// Reacts to a write of an object that the plugin reads before an assignment.
    pub(super) fn apply(&self, write: &Write) {
        self.state().settings.apply(write);
    }

    pub(super) fn library(&self, node: &str) -> Library {
        let new = || Ipam::new(self.store.clone(), SystemClock);
        self.state()
            .nodes
            .entry(node.into())
            .or_insert_with(new)
            .clone()
    }

    /// Dates the allocations of a sandbox back, as if its pod had run for a long time.
    ///
    /// # Errors
    /// A request failed.
    pub async fn date_back(&self, network: &Network, by: TimeDelta) -> Result<(), String> {
        let ipam = self.library(&network.node);
        for ip in network.addresses() {
            let owners = ipam.assignment_attributes(ip).await;
            let mut active = owners.map_err(|e| e.to_string())?.active;
            active.insert("timestamp".into(), timestamp(SystemClock.now() - by));
            let active = Side {
                set: Some(active),
                ..Side::default()
            };
            let alternate = Side::default();
            let update = OwnerUpdate { active, alternate };
            let set = ipam.set_owner_attributes(ip, &network.handle, &update);
            set.await.map_err(|e| e.to_string())?;
        }
        Ok(())
    }

    /// Assigns the addresses of a new sandbox of a pod.
    ///
    /// # Errors
    /// No address is free, the datastore is locked, a request failed, or the plugin crashed.
    pub async fn add(
        &self,
        name: &str,
        object: &Value,
        fault: Option<PluginFault>,
    ) -> Result<Network, String> {
        let mut pod = Pod::decode(object);
        pod.pools = self.state().settings.admit(object)?;
        let container = {
            let random = &mut self.state().random;
            format!("{:032x}{:032x}", random.u128(..), random.u128(..))
        };
        let handle = match pod.vm.split_once('/') {
            Some((namespace, vm)) => handle_ids::vm("", namespace, vm).expect("a short name"),
            None => handle_ids::pod("", &container),
        };
        let spoil = match fault {
            Some(PluginFault::CrashBeforeBlock) => Some(Spoil::CutRequest),
            Some(PluginFault::CrashAfterBlock) => Some(Spoil::CutAnswer),
            Some(PluginFault::ApiError) => Some(Spoil::Answer(500)),
            _ => None,
        };
        let got = match spoil {
            None => {
                self.assign(name, &pod, &self.library(&pod.node), &handle)
                    .await
            }
            Some(spoil) => {
                let proxy = Proxy::start(self.store.connection().client()).await;
                proxy.spoil(Method::PUT, "/ipamblocks/", spoil);
                let connection = Connection::new(proxy.access()).await;
                let store =
                    KubeStore::new(connection.map_err(|e| e.to_string())?, self.store.group());
                let ipam = Ipam::new(store, SystemClock);
                let got = self.assign(name, &pod, &ipam, &handle).await;
                // An earlier request can fail, for example while the API server restarts.
                assert!(
                    proxy.withdraw() == 0 || got.is_err(),
                    "{fault:?} did not occur"
                );
                got
            }
        };
        if fault.is_some_and(PluginFault::is_crash) {
            return Err("the plugin crashed".into());
        }
        match got {
            Ok(ips) => Ok(Network {
                node: pod.node,
                container,
                handle,
                ips: ips.iter().map(full).collect(),
                old: Vec::new(),
                vm: pod.vm,
            }),
            // A virtual machine keeps its addresses for the next call.
            Err(why) if !pod.vm.is_empty() => Err(why),
            Err(why) => {
                // The kubelet calls the plugin for the failed sandbox, too.
                self.release(&handle).await?;
                Err(why)
            }
        }
    }

    async fn assign(
        &self,
        name: &str,
        pod: &Pod,
        ipam: &Library,
        handle: &str,
    ) -> Result<Vec<IpAddr>, String> {
        let (namespace, own) = name.split_once('/').expect("namespace/name");
        let mut attrs: Attrs = [
            ("namespace", namespace),
            ("pod", own),
            ("node", &pod.node),
            ("timestamp", &timestamp(SystemClock.now())),
        ]
        .map(|(key, value)| (key.into(), value.into()))
        .into();
        if let Some((_, vm)) = pod.vm.split_once('/') {
            attrs.insert("vmi-name".into(), vm.into());
            let ips = machines::join(ipam, handle, pod, &attrs).await?;
            if !ips.is_empty() {
                return Ok(ips);
            }
        }
        if pod.fixed.is_empty() {
            let (v4, v6): (Vec<_>, _) = pod.pools.iter().partition(|net| net.addr().is_ipv4());
            let only_ipv4 = self.state().only_ipv4;
            let request = AutoAssign::new(&pod.node, Use::Workload).v4(1);
            let request = if only_ipv4 { request } else { request.v6(1) };
            let request = request
                .pools(Family::V4, &v4)
                .pools(Family::V6, &v6)
                .handle(handle)
                .attrs(attrs)
                .all_or_nothing();
            let got = ipam
                .auto_assign(&request)
                .await
                .map_err(|e| calico_error(&e))?;
            let mut ips = Vec::new();
            for (family, got) in [(Family::V4, got.v4), (Family::V6, got.v6)] {
                let Some(got) = got else { continue };
                if let Some(missing) = calico_shortfall(&got, family) {
                    return Err(missing);
                }
                ips.extend(got.ips.iter().map(ipnet::IpNet::addr));
            }
            return Ok(ips);
        }
        for ip in &pod.fixed {
            let request = AssignIp::new(*ip, &pod.node).intended_use(Use::Workload);
            let request = request.handle(handle).attrs(attrs.clone());
            let assigned = ipam.assign_ip(&request).await;
            assigned.map_err(|e| format!("error getting IP from IPAM: {}", calico_error(&e)))?;
        }
        Ok(pod.fixed.clone())
    }

    /// Releases the addresses of a sandbox. Those of a virtual machine are released only if the
    /// machine was deleted.
    ///
    /// # Errors
    /// A request failed.
    pub async fn del(&self, name: &str, network: &Network) -> Result<(), String> {
        if network.vm.is_empty() || machines::leave(self, name, network).await? {
            self.release(&network.handle).await?;
        }
        Ok(())
    }

    /// Releases the addresses of a handle.
    ///
    /// # Errors
    /// A request failed.
    pub async fn release(&self, handle: &str) -> Result<(), String> {
        let ipam = Ipam::new(self.store.clone(), SystemClock);
        match ipam.release_by_handle(&HandleId::new(handle)).await {
            Ok(_) | Err(Error::HandleNotFound(_)) => Ok(()),
            Err(e) => Err(e.to_string()),
        }
    }

    /// Assigns a tunnel address to a new node, and releases that of an earlier node of the same
    /// name.
    ///
    /// # Errors
    /// No address is free, or a request failed.
    pub async fn tunnel(&self, node: &str) -> Result<String, String> {
        let handle = handle_ids::tunnel(Tunnel::Ipip, node);
        self.release(&handle).await?;
        let attrs = [("node", node), ("type", "ipipTunnelAddress")];
        let attrs = attrs.map(|(key, value)| (key.into(), value.into())).into();
        let request = AutoAssign::new(node, Use::Tunnel)
            .v4(1)
            .handle(&handle)
            .attrs(attrs);
        let got = self
            .library(node)
            .auto_assign(&request)
            .await
            .map_err(|e| e.to_string())?;
        let ip = got
            .v4
            .and_then(|v4| v4.ips.first().map(|ip| ip.addr().to_string()));
        ip.ok_or_else(|| "no address".into())
    }
}

/// Returns a refusal of the library as Calico's plugin words it.
pub fn calico_error(error: &Error) -> String {
    match error {
        Error::Pool(PoolError::NoQualifiedPool(_)) => "cannot find a qualified ippool".into(),
        Error::Pool(PoolError::NoneForNode(node)) => {
            format!("no configured Calico pools for node {node}")
        }
        Error::Pool(PoolError::Unknown(cidr)) => {
            format!("the given pool ({cidr}) does not exist, or is not enabled")
        }
        Error::Pool(PoolError::NotInPool(_)) => {
            "The provided IP address is not in a configured pool".into()
        }
        Error::BlockLimit(_) => "cannot allocate new block due to per host block limit".into(),
        Error::AutoAllocateDisabled => "failed to find or claim a block".into(),
        Error::StrictAffinityRequired => {
            "global strict affinity should not be false for Windows node".into()
        }
        Error::TooManyRetries => "Max retries hit - excessive concurrent IPAM requests".into(),
        Error::AlreadyAssigned(ip) | Error::Block(BlockError::AlreadyAssigned(ip)) => {
            format!("resource already exists: {ip}")
        }
        other => other.to_string(),
    }
}

/// Returns the error of Calico's plugin if addresses of a family are missing.
pub fn calico_shortfall(got: &FamilyAssignment, family: Family) -> Option<String> {
    // Calico's text has only the messages.
    let without_error = FamilyAssignment {
        stopped: None,
        ..got.clone()
    };
    let why = without_error.shortfall(family)?;
    let version = family.number();
    Some(format!("failed to request IPv{version} addresses: {why}"))
}

/// Returns a time as Calico writes it.
fn timestamp(at: Time) -> String {
    at.format("%Y-%m-%d %H:%M:%S%.3f +0000 UTC").to_string()
}

/// Returns an address with its full prefix length.
fn full(ip: &IpAddr) -> String {
    ipnet::IpNet::from(*ip).to_string()
}
