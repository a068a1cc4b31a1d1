//! The message with which the kubelet reports a failed sandbox.
//!
//! It is the error of a network plugin, within those of the kubelet, the container runtime and, if
//! it runs, Multus. A message without any sign of a plugin is not about the network.

/// What the error of a plugin begins with, the most telling first. The first two are written by
/// Multus, which names the network that failed; the others by the CNI library and by cri-dockerd.
const BEGINNINGS: [&str; 4] = [
    "error adding container to network ",
    "error configuring pod ",
    "plugin type=",
    "networkPlugin cni failed ",
];

/// How containerd and CRI-O introduce any error of a plugin.
const OF_RUNTIMES: [&str; 3] = [
    "network for sandbox",
    "network for pod sandbox",
    "pod network sandbox",
];

/// With this, the shim of Multus appends its whole configuration.
const CONFIGURATION: &str = "': StdinData: ";

/// What Calico's plugin says while the API group that it reads is locked.
pub(crate) const LOCKED: &str = "Calico is currently not ready to process requests";

/// What Calico's plugin says if its first request fails, such as with an expired token.
const NO_DATASTORE: &str = "error getting ClusterInformation";

/// Parts of the errors with which Calico's plugin reports that its IPAM gave no address.
const CALICO_IPAM_ERRORS: [&str; 14] = [
    // Calico's libcalico-go/lib/ipam
    "cannot find a qualified ippool",
    "no configured Calico pools for node",
    "does not exist, or is not enabled",
    "due to per host block limit",
    "global strict affinity should not be false",
    "failed to find or claim a block",
    "excessive concurrent IPAM requests",
    "failed to look up reserved IPs",
    // Calico's cni-plugin. The first two precede each shortage, and each refusal of a fixed address.
    "failed to request IPv",
    "error getting IP from IPAM",
    "error parsing pool",
    "isn't a IPv",
    "IPAM plugin did not return any IP addresses",
    LOCKED,
];

/// The same for host-local, which may also serve a second network.
const HOST_LOCAL_ERRORS: [&str; 2] = [
    "no IP addresses available in range set",
    "failed to allocate for range",
];

/// Returns the error of the plugin without what wraps it, or else the whole message.
pub(crate) fn of_plugin(message: &str) -> &str {
    let start = BEGINNINGS.iter().find_map(|text| message.find(text));
    let error = &message[start.unwrap_or_default()..];
    let end = error.find(CONFIGURATION);
    error[..end.unwrap_or(error.len())].trim()
}

/// Returns whether an error comes from a network plugin or its IPAM.
pub(crate) fn refers_to_plugin(error: &str) -> bool {
    let mut parts = BEGINNINGS.iter().chain(&OF_RUNTIMES);
    parts.any(|part| error.contains(part)) || is_ipam_error(error) || lacks_calico_node(error)
}

/// Returns whether a sandbox has timed out without a cause, as it does if a plugin hangs.
pub(crate) fn is_bare_timeout(error: &str) -> bool {
    let (call, cause) = error.split_once("desc = ").unwrap_or_default();
    // gRPC reports a reset if the runtime notices the deadline before the kubelet does.
    let is_reset =
        call.contains("DeadlineExceeded") && cause.starts_with("stream terminated by RST_STREAM");
    let is_timeout = is_reset || cause.starts_with("context deadline exceeded");
    is_timeout && !call.contains("KillContainerError")
}

/// Returns whether Calico's plugin misses the file that calico-node writes when it starts.
pub(crate) fn lacks_calico_node(error: &str) -> bool {
    error.contains("/var/lib/calico/nodename")
}

/// Returns whether the error of a plugin is known to be about an address.
pub(crate) fn is_ipam_error(error: &str) -> bool {
    let mut parts = CALICO_IPAM_ERRORS.iter().chain(&HOST_LOCAL_ERRORS);
    parts.any(|part| error.contains(part))
}

/// Returns whether an attempt with this error is known to end before Calico's IPAM gives an address.
pub(crate) fn precedes_allocation(error: &str) -> bool {
    lacks_calico_node(error)
        || error.contains(NO_DATASTORE)
        || CALICO_IPAM_ERRORS.iter().any(|part| error.contains(part))
}

/// Returns the network for which Multus reports an error, unless that is Calico's default one.
pub(crate) fn other_network(error: &str) -> Option<&str> {
    let (name, _) = error.strip_prefix(BEGINNINGS[0])?.split_once(':')?;
    Some(name.trim_matches(['"', '\\'])).filter(|name| *name != "k8s-pod-network")
}

/// Returns whether a piece of evidence quotes an Event, whose long preamble may be left out.
pub fn quotes_event(evidence: &str) -> bool {
    evidence.starts_with("Event")
}

/// Quotes the error of one pod as evidence for its group, whose other pods may have other errors.
pub(crate) fn as_evidence(error: &str, namespace: &str, pod: &str, group_size: usize) -> String {
    if group_size > 1 {
        format!("Event of {namespace}/{pod}: {error}")
    } else {
        format!("Event: {error}")
    }
}
