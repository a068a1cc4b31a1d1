//! All configuration keys: path, type and range, default, whether a change applies without a
//! restart, and flag.

use chrono::TimeDelta;
use ipam_objects::ApiGroup;
use ipam_objects::text::{duration, integer, network, share, time};
use ipnet::IpNet;
use serde_json::{Value, json};

use super::spelling::stray_word;

/// A configuration key.
#[derive(Debug)]
pub struct Key {
    /// Path in the configuration file.
    pub path: &'static str,
    /// Type and permitted values.
    pub kind: ValueKind,
    /// Default, as written in the configuration file.
    pub default: &'static str,
    /// Whether a change takes effect without a restart.
    pub live: bool,
    /// Name of the flag, without dashes; the environment variable is derived from this name.
    /// `None`: the key can be set only in the file.
    pub flag: Option<&'static str>,
    /// Description for help texts.
    pub help: &'static str,
}

/// Type and permitted values of a configuration key.
#[derive(Clone, Copy, Debug)]
pub enum ValueKind {
    /// `true` or `false`.
    Flag,
    /// One of the given words.
    OneOf(&'static [&'static str]),
    /// API group: `auto`, or a value that Calico's own environment variable accepts.
    Group,
    /// Any text.
    Text,
    /// A DNS name, or empty.
    DnsName,
    /// An integer within a range, bounds included.
    Whole(u64, u64),
    /// A number within a range, bounds included.
    Share(f64, f64),
    /// A duration.
    Duration(Span),
    /// A list of names.
    Names,
    /// A list of CIDRs or addresses.
    Cidrs,
    /// `null`, or the number of addresses that the circuit breaker lets pass, with an expiry time.
    Allow,
    /// `address:port`. If `true`, an empty value is permitted too.
    Endpoint(bool),
    /// A log level or filter directives.
    LogLevel,
}

/// Permitted range of a duration, in seconds.
#[derive(Clone, Copy, Debug)]
pub struct Span {
    pub(super) least: i64,
    pub(super) most: i64,
    /// Whether 0 is permitted, too.
    pub(super) zero: bool,
    /// Whether null is permitted, too.
    pub(super) none: bool,
    /// Values below this one are permitted, but cause a warning.
    short: i64,
}

const fn span(least: i64, most: i64) -> Span {
    Span {
        least,
        most,
        zero: false,
        none: false,
        short: 0,
    }
}

const HOUR: i64 = 3600;
const WEEK: i64 = 168 * HOUR;

macro_rules! keys {
    ($($path:literal $kind:expr, $default:literal, $live:ident, $flag:expr, $help:literal;)*) => {
        /// All configuration keys, in the order in which they are displayed.
        pub const KEYS: &[Key] = &[$(Key { path: $path, kind: $kind, default: $default,
            live: keys!(@$live), flag: $flag, help: $help }),*];
    };
    (@live) => { true };
    (@restart) => { false };
}

keys! {
    "mode" ValueKind::OneOf(&["enforce", "audit"]), "enforce", live, Some("mode"),
        "`enforce` releases addresses and blocks. `audit` only reports what would be released.";
    "paused" ValueKind::Flag, "false", live, Some("paused"),
        "Suspend all releases, repairs and adoptions. Grace periods and metrics are not affected.";
    "datastore.apiGroup" ValueKind::Group, "auto", restart, Some("api-group"),
        "API group of Calico's IPAM objects (`v1` is crd.projectcalico.org, `v3` is \
         projectcalico.org). `auto` uses CALICO_API_GROUP if set, and otherwise detects the \
         group.";
    "datastore.clusterGUID" ValueKind::Text, "\"\"", live, Some("cluster-guid"),
        "Act only in the cluster whose ClusterInformation has this `clusterGUID`. If empty, any \
         cluster is accepted.";
    "datastore.assignedBy" ValueKind::OneOf(&["auto", "calico", "other"]), "auto", live,
        Some("assigned-by"),
        "IPAM plugin that assigns pod addresses. Use `other` for plugins such as host-local. \
         `auto` infers the plugin from cluster objects, which can be inconclusive.";
    "datastore.maxInFlight" ValueKind::Whole(1, 64), "16", restart, Some("max-in-flight"),
        "Maximum number of concurrent API requests during rechecks and releases.";
    "gc.leakGracePeriod" ValueKind::Duration(Span { zero: true, none: true, short: 300, ..span(1,
        WEEK) }), "null", live, Some("leak-grace-period"),
        "How long an address must remain leaked before it is released. With 0s, leaks are \
         released only on deleted nodes. If null, the value comes from \
         KubeControllersConfiguration, or defaults to 15m.";
    "gc.vmGracePeriod" ValueKind::Duration(Span { short: 300, ..span(1, WEEK) }), "5m", live,
        Some("vm-grace-period"),
        "Minimum leak grace period for KubeVirt VM addresses.";
    "gc.fullScanInterval" ValueKind::Duration(Span { none: true, ..span(30, 15 * 60) }), "null",
        live, Some("full-scan-interval"),
        "Interval between full scans of all blocks. If null, half the leak grace period (at most \
         15m), or 5m if that period is 0s.";
    "gc.kubevirt" ValueKind::OneOf(&["auto", "off"]), "auto", restart, Some("kubevirt"),
        "`auto` watches KubeVirt VMs if KubeVirt is installed. With `off`, VM addresses are never \
         released.";
    "gc.indexRepair" ValueKind::OneOf(&["off", "report", "repair"]), "report", live,
        Some("index-repair"),
        "Whether to report or also repair handles and affinities that do not match the blocks. \
         With `report`, half-deleted affinities and half-deleted empty blocks are still removed. \
         `off` disables the consistency check, but address conflicts and unallocated addresses \
         are still reported.";
    "gc.auditInterval" ValueKind::Duration(span(300, 24 * HOUR)), "1h", live,
        Some("audit-interval"),
        "Interval between consistency checks, which compare handles and affinities with the \
         blocks. Address conflicts are detected continuously.";
    "gc.adopt" ValueKind::Flag, "false", live, Some("adopt"),
        "In enforce mode, restore missing allocations for addresses that pods or tunnels use, \
         like `ipamctl adopt`. If false, these addresses are only reported.";
    "release.perSecond" ValueKind::Whole(0, 1000), "50", live, Some("releases-per-second"),
        "Maximum number of leaked addresses released per second. 0 means no limit.";
    "release.burst" ValueKind::Whole(1, 10_000), "500", live, Some("release-burst"),
        "Number of leaked addresses that can be released in a burst before `release.perSecond` \
         applies.";
    "release.maxPerPass" ValueKind::Whole(100, 10_000), "10000", live,
        Some("max-releases-per-pass"),
        "Maximum number of leaked addresses released per reconciliation. The last handle can \
         exceed the limit, because its addresses are released together.";
    "brake.maxShare" ValueKind::Share(0.01, 1.0), "0.5", live, Some("brake-max-share"),
        "The circuit breaker stops releases if more than this share of pod and VM addresses, and \
         at least `brake.minAddresses`, would be released within `brake.window`. Deleted nodes \
         are exempt. 1 disables the circuit breaker.";
    "brake.minAddresses" ValueKind::Whole(1, 1_000_000), "100", live, Some("brake-min-addresses"),
        "The circuit breaker does not engage if fewer addresses than this would be released \
         within `brake.window`.";
    "brake.window" ValueKind::Duration(Span { zero: true, ..span(1, 24 * HOUR) }), "1h", live,
        Some("brake-window"),
        "How long a release counts towards the circuit breaker's limits.";
    "brake.allow" ValueKind::Allow, "null", live, None,
        "Permit to release up to `upTo` addresses while the circuit breaker is engaged. Expires \
         at `until`, at most 24h ahead. For example, {upTo: 812, until: YYYY-MM-DDThh:mm:ssZ}.";
    "brake.departed.maxShare" ValueKind::Share(0.01, 1.0), "0.5", live, None,
        "If more than this share of nodes is deleted within `brake.departed.window`, their \
         addresses are released only after the leak grace period.";
    "brake.departed.minNodes" ValueKind::Whole(1, 10_000), "10", live, None,
        "Minimum number of deleted nodes before `brake.departed.maxShare` applies. In small \
         clusters, the minimum drops to half of the nodes that have blocks (rounded up, at least \
         two).";
    "brake.departed.window" ValueKind::Duration(span(60, HOUR)), "10m", live, None,
        "Sliding window in which node deletions are counted.";
    "optOut.pools" ValueKind::Names, "[]", live, None,
        "Pools whose addresses are never released.";
    "optOut.namespaces" ValueKind::Names, "[]", live, None,
        "Namespaces whose pod and VM addresses are never released.";
    "optOut.nodes" ValueKind::Names, "[]", live, None,
        "Nodes whose addresses and blocks are never released.";
    "optOut.cidrs" ValueKind::Cidrs, "[]", live, None,
        "Addresses and CIDRs that are never released.";
    "events.enabled" ValueKind::Flag, "true", live, Some("events"), "Send Kubernetes Events.";
    "events.interval" ValueKind::Duration(span(60, HOUR)), "5m", live, None,
        "Minimum interval between Events with the same reason and object.";
    "events.poolNearlyFull" ValueKind::Share(0.5, 0.99), "0.9", live, None,
        "Utilization at which a pool is reported as nearly full.";
    "metrics.nodeSeries" ValueKind::OneOf(&["all", "nonzero"]), "all", live,
        Some("metrics-node-series"),
        "`all` exports a series for every pool and node. `nonzero` omits series whose value is 0.";
    "metrics.lowRoom" ValueKind::Whole(1, 1000), "10", live, None,
        "A node that can get fewer addresses than this is reported as running out of addresses.";
    "log.level" ValueKind::LogLevel, "info", live, Some("log-level"),
        "Log level (error, warn, info, debug or trace), or `tracing` filter directives. The audit \
         trail needs info.";
    "log.format" ValueKind::OneOf(&["text", "json"]), "text", restart, Some("log-format"),
        "Log format.";
    "log.tenancies" ValueKind::Flag, "false", restart, Some("log-tenancies"),
        "Log the owner of each allocation that ends, for the `history` command. Applies to \
         every replica, mode and log level. Ignored with --load.";
    "server.listen" ValueKind::Endpoint(false), "127.0.0.1:9094", restart, Some("listen"),
        "Listen address for metrics and health probes.";
    "server.adminListen" ValueKind::Endpoint(true), "127.0.0.1:9095", restart, Some("admin-listen"),
        "Listen address for the status page and its JSON API. If empty, both are disabled.";
    "server.allowRemoteAdmin" ValueKind::Flag, "false", restart, Some("allow-remote-admin"),
        "Allow a non-loopback address in `server.adminListen`. The port has no authentication.";
    "server.clusterName" ValueKind::Text, "\"\"", restart, Some("cluster-name"),
        "Cluster name shown on the status page. If empty, the page shows the kubeconfig context \
         or, in a pod, the `clusterGUID`.";
    "server.tls.certFile" ValueKind::Text, "\"\"", restart, Some("tls-cert-file"),
        "Path to the PEM certificate chain for `server.listen`. Reloaded when the file changes. \
         If empty, TLS is disabled.";
    "server.tls.keyFile" ValueKind::Text, "\"\"", restart, Some("tls-key-file"),
        "Path to the PEM private key for `server.tls.certFile`.";
    "leaderElection.enabled" ValueKind::Flag, "true", restart, Some("leader-elect"),
        "Use a Lease to elect a leader. Ignored with --load.";
    "leaderElection.leaseName" ValueKind::DnsName, "ipam-operator", restart, Some("lease-name"),
        "Name of the leader election Lease.";
    "leaderElection.leaseNamespace" ValueKind::DnsName, "\"\"", restart, Some("lease-namespace"),
        "Namespace of the leader election Lease. If empty, the POD_NAMESPACE environment variable \
         is used.";
    "leaderElection.leaseDuration" ValueKind::Duration(span(5, 60)), "10s", restart,
        Some("lease-duration"),
        "How long a standby replica waits after the last Lease renewal before it takes over.";
    "leaderElection.grace" ValueKind::Duration(span(1, 30)), "4s", restart, Some("lease-grace"),
        "A leader that cannot renew the Lease stops acting this long before the Lease expires. \
         Must be shorter than `leaderElection.leaseDuration`. Reduced, with a warning, if less \
         than 1s would remain for renewal.";
    "compatibility" ValueKind::OneOf(&["", "251a9ad"]), "\"\"", live, Some("compatibility"),
        "Use the metric label values and `/explain` JSON of this earlier version. If empty, the \
         current formats are used.";
}

/// Returns the key with a given path.
pub fn key(path: &str) -> Option<&'static Key> {
    KEYS.iter().find(|k| k.path == path)
}

impl Key {
    /// Returns the name of the environment variable; `None` if the key has no flag.
    pub fn variable(&self) -> Option<String> {
        self.flag
            .map(|f| format!("IPAM_OPERATOR_{}", f.replace('-', "_").to_uppercase()))
    }

    /// Returns whether the file may have the key without a value, which then means its default. The
    /// defaults of these two keys release addresses, so a forgotten value must not select them.
    pub(super) fn may_be_blank(&self) -> bool {
        !["mode", "paused"].contains(&self.path)
    }

    /// Returns the default as a JSON value.
    pub fn default_value(&self) -> Value {
        match self.default {
            "null" => Value::Null,
            "[]" => json!([]),
            "\"\"" => json!(""),
            text => self
                .kind
                .from_text(text)
                .unwrap_or_else(|| panic!("the default of {} is {text:?}", self.path)),
        }
    }
}

impl ValueKind {
    /// Parses the text of a flag or environment variable into the value that the file would hold.
    /// A text that is not permitted may be returned, too.
    pub fn from_text(self, text: &str) -> Option<Value> {
        let value = self.read(&text.into());
        value.or_else(|| match self {
            ValueKind::Flag => None,
            ValueKind::Whole(..) => integer::<u64>(text).ok().map(Value::from),
            ValueKind::Share(..) => share(text).ok().map(Value::from),
            _ => Some(text.into()),
        })
    }

    /// Validates a value.
    ///
    /// # Errors
    /// Returns a description of the permitted values.
    pub fn check(self, value: &Value) -> Result<(), String> {
        self.read(value).map(drop).ok_or_else(|| self.expected())
    }

    /// Returns a warning about a value that is permitted but not recommended.
    pub fn warning(self, value: &Value) -> Option<String> {
        match self {
            ValueKind::Duration(span) => {
                let given = duration(value.as_str()?).ok()?;
                let short = TimeDelta::seconds(span.short);
                (given > TimeDelta::zero() && given < short)
                    .then(|| format!("shorter than the recommended minimum of {}", go_text(short)))
            }
            ValueKind::LogLevel => Some(format!(
                "{:?} is not one of error, warn, info, debug, trace, and is taken as the name of a \
                 module",
                stray_word(value.as_str()?)?
            )),
            _ => None,
        }
    }

    /// Describes the permitted values for a refusal, with examples of their syntax.
    pub(super) fn expected(self) -> String {
        let examples = match self {
            ValueKind::Text => " (put a number in quotes)".into(),
            ValueKind::DnsName => " such as ipam-operator".into(),
            ValueKind::Share(..) => ", such as 0.8 or 80%".into(),
            ValueKind::Duration(span) => {
                let example = TimeDelta::seconds((15 * 60).min(span.most / 2));
                format!(", such as {} (units: s, m, h, d)", go_text(example))
            }
            ValueKind::Names => " such as [db, shop]".into(),
            ValueKind::Cidrs => " such as [10.0.0.0/24, 10.0.1.7]".into(),
            ValueKind::Allow => " such as {upTo: 812, until: 2026-11-29T20:35:20Z}".into(),
            ValueKind::Endpoint(_) => ", such as 127.0.0.1:9094, localhost:9094 or :9094".into(),
            ValueKind::LogLevel => " such as info,kube=debug".into(),
            ValueKind::Flag | ValueKind::OneOf(_) | ValueKind::Group | ValueKind::Whole(..) => {
                String::new()
            }
        };
        self.allowed() + &examples
    }

    /// Describes the permitted values.
    pub fn allowed(self) -> String {
        match self {
            ValueKind::Flag => "true or false".into(),
            ValueKind::OneOf(["", words @ ..]) => format!("{}, or empty", words.join(", ")),
            ValueKind::OneOf(words) => format!("one of {}", words.join(", ")),
            ValueKind::Group => "one of auto, v1, v3".into(),
            ValueKind::Text => "a string".into(),
            ValueKind::DnsName => "a DNS name".into(),
            ValueKind::Whole(least, most) => format!("an integer from {least} to {most}"),
            ValueKind::Share(least, most) => format!("a number from {least} to {most}"),
            ValueKind::Duration(s) => {
                let seconds = |n| go_text(TimeDelta::seconds(n));
                let more = match (s.none, s.zero) {
                    (true, true) => "null, 0s or ",
                    (true, false) => "null or ",
                    (false, true) => "0s or ",
                    (false, false) => "",
                };
                let least = seconds(s.least);
                let most = seconds(s.most);
                format!("{more}a duration from {least} to {most}")
            }
            ValueKind::Names => "a list of names".into(),
            ValueKind::Cidrs => "a list of CIDRs or addresses".into(),
            ValueKind::Allow => {
                "null, or {upTo: 1 to 1000000, until: an RFC 3339 timestamp}".into()
            }
            ValueKind::Endpoint(off) => {
                format!("address:port{}", if off { ", or empty" } else { "" })
            }
            ValueKind::LogLevel => "error, warn, info, debug, trace, or filter directives".into(),
        }
    }
}

impl Span {
    pub(super) fn has(&self, d: TimeDelta) -> bool {
        (self.zero && d.is_zero())
            || (TimeDelta::seconds(self.least)..=TimeDelta::seconds(self.most)).contains(&d)
    }
}

/// Parses the name of an API group. The inner `None` means that the group is discovered from the
/// cluster.
pub fn group(text: &str) -> Option<Option<ApiGroup>> {
    if text.trim().eq_ignore_ascii_case("auto") {
        Some(None)
    } else {
        ApiGroup::named(text).ok().map(Some)
    }
}

/// Parses a CIDR, or a single address as a CIDR of full length.
pub fn cidr(text: &str) -> Option<IpNet> {
    network(text)
}

/// Parses an allowance of the circuit breaker: number of addresses and expiry time.
pub fn allow(value: &Value) -> Option<(u64, ipam_accounting::Time)> {
    let value = ValueKind::Allow.read(value)?;
    Some((
        value["upTo"].as_u64()?,
        time(value["until"].as_str()?).ok()?,
    ))
}

/// Formats a duration in Go syntax without zero components: `1h30m`, `15m`, `0s`.
pub fn go_text(d: TimeDelta) -> String {
    let parts = [
        (d.num_hours(), "h"),
        (d.num_minutes() % 60, "m"),
        (d.num_seconds() % 60, "s"),
        (d.num_milliseconds() % 1000, "ms"),
    ];
    let text: String = parts
        .into_iter()
        .filter(|(count, _)| *count != 0)
        .map(|(count, unit)| format!("{count}{unit}"))
        .collect();
    if text.is_empty() { "0s".into() } else { text }
}
