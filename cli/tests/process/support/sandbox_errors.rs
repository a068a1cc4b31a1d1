//! The errors of Calico's plugin, as Events report them.

pub const SANDBOX: &str = "Failed to create pod sandbox: rpc error: code = Unknown desc = failed to \
                       setup network for sandbox \"cc39aedf1e61\"";

pub const POOL_FULL: &str = "failed to request IPv4 addresses: Assigned 0 out of 1 requested IPv4 \
                             addresses; No IPs available in pools: [10.9.0.0/29]";

pub const BLOCK_LIMIT: &str = "cannot allocate new block due to per host block limit";

pub const ADDRESS_TAKEN: &str = "error getting IP from IPAM: resource already exists: 10.0.0.8";

pub const NO_DATASTORE: &str = "error getting ClusterInformation: Get \
    \"https://10.96.0.1:443/apis/crd.projectcalico.org/v1/clusterinformations/default\": dial tcp \
    10.96.0.1:443: connect: connection refused";

/// Returns the message of the kubelet for an error of Calico's plugin.
pub fn of_calico(error: &str) -> String {
    format!("{SANDBOX}: plugin type=\"calico\" failed (add): {error}")
}
