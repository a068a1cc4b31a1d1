//! Handle ids by the conventions of Calico's components. The library treats ids as opaque, but
//! other components find and release the addresses of a workload by them.

use data_encoding::{BASE64URL_NOPAD, HEXLOWER};
use sha2::Digest as _;

use crate::error::ErrorClass;

/// Maximum length of a handle id that contains the name of its VM.
const VM_HANDLE: usize = 128;
/// Network name of pods for which no other network is configured.
const DEFAULT_NETWORK: &str = "k8s-pod-network";
/// Maximum length of the handle id of a load balancer.
const LOAD_BALANCER_HANDLE: usize = 253;

/// Type of a tunnel address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tunnel {
    /// IPIP, which exists for IPv4 only.
    Ipip,
    /// VXLAN for IPv4.
    VxlanV4,
    /// VXLAN for IPv6.
    VxlanV6,
    /// WireGuard for IPv4.
    WireguardV4,
    /// WireGuard for IPv6.
    WireguardV6,
}

/// Returns the handle id of a pod sandbox: `<network>.<container id>`. An empty network is the
/// default one, `k8s-pod-network`.
///
/// # Examples
/// ```
/// use ipam::handle_ids;
///
/// assert_eq!(handle_ids::pod("", "0123ab"), "k8s-pod-network.0123ab");
/// assert_eq!(handle_ids::pod("storage", "0123ab"), "storage.0123ab");
/// ```
#[doc(alias = "PodHandleID")]
pub fn pod(network: &str, container_id: &str) -> String {
    format!("{}.{container_id}", network_or_default(network))
}

/// Returns the handle id that old versions of Calico's plugin gave to a pod: `<namespace>.<pod>`. A
/// plugin releases this handle as well when it deletes a sandbox.
pub fn legacy_pod(namespace: &str, pod: &str) -> String {
    format!("{namespace}.{pod}")
}

/// Returns the handle id of the tunnel address of a node.
pub fn tunnel(tunnel: Tunnel, node: &str) -> String {
    let kind = match tunnel {
        Tunnel::Ipip => "ipip",
        Tunnel::VxlanV4 => "vxlan",
        Tunnel::VxlanV6 => "vxlan-v6",
        Tunnel::WireguardV4 => "wireguard",
        Tunnel::WireguardV6 => "wireguard-v6",
    };
    format!("{kind}-tunnel-addr-{node}")
}

/// Returns the handle id of a service of type `LoadBalancer`.
pub fn load_balancer(namespace: &str, service: &str, uid: &str) -> String {
    let identity = format!("{service}-{namespace}-{uid}").to_lowercase();
    let hash = BASE64URL_NOPAD.encode(&sha2::Sha256::digest(identity));
    let mut id = format!("lb-{}", hash.replace(['-', '_', '.'], ""));
    id.truncate(LOAD_BALANCER_HANDLE);
    id
}

fn network_or_default(network: &str) -> &str {
    if network.is_empty() {
        DEFAULT_NETWORK
    } else {
        network
    }
}

/// Error for a network name that is too long for the handle id of a VM.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "network name {0:?} is too long: a handle of {VM_HANDLE} characters has no room left for the \
     name of the VM"
)]
pub struct NetworkTooLong(String);

impl NetworkTooLong {
    /// Returns [`ErrorClass::Invalid`]: the network needs a shorter name.
    pub fn class(&self) -> ErrorClass {
        ErrorClass::Invalid
    }
}

/// Returns the handle id of a KubeVirt VM: `<network>.vmi.<namespace>.<vm>`. If that is longer
/// than 128 characters, the hexadecimal SHA-256 of `<namespace>.<vm>` replaces these two parts.
///
/// # Errors
/// The name of the network leaves no room for the VM.
///
/// # Examples
/// The id does not depend on a pod, so a VM keeps its handle when it migrates:
///
/// ```
/// use ipam::handle_ids;
///
/// assert_eq!(handle_ids::vm("", "shop", "db")?, "k8s-pod-network.vmi.shop.db");
///
/// // A long name is replaced by a hash, so the id does not always contain the name of the VM.
/// let name = "db".repeat(60);
/// assert!(!handle_ids::vm("", "shop", &name)?.contains(&name));
/// # Ok::<(), handle_ids::NetworkTooLong>(())
/// ```
#[doc(alias = "CreateVMHandleID")]
pub fn vm(network: &str, namespace: &str, vm: &str) -> Result<String, NetworkTooLong> {
    let network = network_or_default(network);
    let prefix = format!("{network}.vmi.");
    let suffix = format!("{namespace}.{vm}");
    if prefix.len() + suffix.len() <= VM_HANDLE {
        Ok(prefix + &suffix)
    } else if prefix.len() + 1 < VM_HANDLE {
        Ok(prefix + &HEXLOWER.encode(&sha2::Sha256::digest(suffix)))
    } else {
        Err(NetworkTooLong(network.into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn follows_the_conventions_of_other_components() {
        assert_eq!(pod("", "0123ab"), "k8s-pod-network.0123ab");
        assert_eq!(pod("net1", "0123ab"), "net1.0123ab");
        assert_eq!(legacy_pod("shop", "web-0"), "shop.web-0");
        assert_eq!(tunnel(Tunnel::Ipip, "n"), "ipip-tunnel-addr-n");
        assert_eq!(tunnel(Tunnel::VxlanV4, "n"), "vxlan-tunnel-addr-n");
        assert_eq!(tunnel(Tunnel::VxlanV6, "n"), "vxlan-v6-tunnel-addr-n");
        assert_eq!(tunnel(Tunnel::WireguardV4, "n"), "wireguard-tunnel-addr-n");
        assert_eq!(
            tunnel(Tunnel::WireguardV6, "n"),
            "wireguard-v6-tunnel-addr-n"
        );
        assert_eq!(
            load_balancer("default", "web", "3d6b7b1e-9b4c-4e0a-8f3d-0a1b2c3d4e5f"),
            "lb-hfRdxxNiMKBETaSXcJuIItfnz14sYYsLB3NzY5eOXE"
        );
    }

    #[test]
    fn vm_handles_and_names_with_a_limit() {
        assert_eq!(
            vm("", "default", "vm1").as_deref(),
            Ok("k8s-pod-network.vmi.default.vm1")
        );
        let long = vm("k8s-pod-network", "default", &"v".repeat(110));
        assert_eq!(
            long.as_deref(),
            Ok(
                "k8s-pod-network.vmi.587a8e330e1a559d46722f3d91f1e0e6941cbab12a5925f658b13f8c22ea50ef"
            )
        );
        let exact = vm("n", "ns", &"v".repeat(128 - "n.vmi.ns.".len()));
        assert_eq!(exact, Ok(format!("n.vmi.ns.{}", "v".repeat(119))));
        assert!(vm(&"w".repeat(122), "ns", "vm").is_err());
        let longest = vm(&"w".repeat(121), "ns", "vm").expect("room");
        assert_eq!(longest.len(), 121 + ".vmi.".len() + 64);
        assert_eq!(crate::ids::check_handle(&longest), Ok(()));
    }
}
