//! The configuration: flags, environment variables, a configuration file that is reloaded on
//! change, settings of the cluster, and defaults.
//!
//! [`keys`] lists all configuration keys. The flags, the output of `ipam-operator config` and the
//! checks of the [`chart`] are derived from this list.

pub mod chart;
pub mod file;
pub mod keys;
mod schema;
pub(crate) mod show;
pub mod sources;
mod spelling;
mod variables;

use std::path::PathBuf;
use std::time::Duration;

use chrono::TimeDelta;
use ipam::audit::Assigner;
use ipam_accounting::Time;
use ipam_objects::ApiGroup;
use ipam_objects::text::go_duration;
use serde_json::Value;

pub use self::file::Reload;
pub use self::sources::{ConfigError, Overrides, Remark, ValueSource, Values};
use crate::state::brake::{Allowance, Limit};
use crate::state::departures::DepartureLimit;
use crate::state::opt_outs::{OptOutSettings, OptOuts};
use crate::state::policy::Mode;
use crate::state::rate::Rate;

/// Longest time ahead for which an allowance of the circuit breaker may be granted.
const LONGEST_ALLOWANCE: TimeDelta = TimeDelta::hours(24);

/// What to do about handles and affinities that contradict the blocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IndexRepairMode {
    /// Inconsistencies are not detected.
    Off,
    /// Inconsistencies are reported only.
    Report,
    /// Inconsistencies are repaired once they have been observed twice, a grace period apart.
    Repair,
}

/// Settings of Kubernetes events.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct EventSettings {
    /// Whether events are sent.
    pub enabled: bool,
    /// Minimum time between two events with the same reason about the same object.
    pub interval: TimeDelta,
    /// Share of allocated addresses from which a pool is reported as nearly full.
    pub nearly_full: f64,
}

/// Settings of the Lease for leader election.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaseSettings {
    /// Name of the Lease.
    pub name: String,
    /// Namespace of the Lease; empty: the namespace of the pod.
    pub namespace: String,
    /// Time after the last change of the Lease before a standby may take over.
    pub duration: Duration,
    /// Margin before the end of the duration at which a leader whose renewals fail stops acting.
    pub grace: Duration,
}

/// The effective configuration of a run, with typed values.
#[derive(Clone, Debug, PartialEq)]
pub struct OperatorConfig {
    /// Whether actions are executed or only reported.
    pub mode: Mode,
    /// Whether all writes are suspended: by the key `paused`, or because opt-outs may be missing.
    pub paused: bool,
    /// API group of the IPAM objects; `None`: discovered from the cluster.
    pub api_group: Option<ApiGroup>,
    /// GUID of the only cluster to work on; empty: any cluster.
    pub cluster_guid: String,
    /// Who assigns the addresses of pods; `None`: what the objects show.
    pub assigned_by: Option<Assigner>,
    /// Maximum number of concurrent requests.
    pub max_in_flight: usize,
    /// Grace period for leaked addresses; `None`: the setting of the cluster, else 15 minutes.
    pub leak_grace: Option<TimeDelta>,
    /// Minimum grace period for addresses of virtual machines.
    pub vm_floor: TimeDelta,
    /// Interval between full scans; `None`: derived from the grace period.
    pub full_scan: Option<TimeDelta>,
    /// Whether virtual machines are watched.
    pub kubevirt: bool,
    /// What to do about handles and affinities that contradict the blocks.
    pub index_repair: IndexRepairMode,
    /// Interval between audits.
    pub audit_interval: TimeDelta,
    /// Whether addresses that are in use without an allocation are recorded again.
    pub adopt: bool,
    /// Rate limit for releases.
    pub rate: Rate,
    /// Thresholds of the circuit breaker.
    pub brake: Limit,
    /// Releases that the circuit breaker lets pass for a limited time.
    pub allow: Option<Allowance>,
    /// Thresholds above which simultaneous deletions of nodes are treated as suspect.
    pub departed: DepartureLimit,
    /// Pools, namespaces, nodes and addresses that are excluded from releases.
    pub opt_outs: OptOuts,
    /// Settings of Kubernetes events.
    pub events: EventSettings,
    /// Whether series per pool and node are exported when their value is 0.
    pub zeros: bool,
    /// Number of addresses below which a node is low on room.
    pub low_room: u64,
    /// Log level, or filter directives.
    pub log_level: String,
    /// Whether the log is written as JSON.
    pub log_json: bool,
    /// Whether a line is logged for each tenancy that ends.
    pub log_tenancies: bool,
    /// Listen address for metrics and probes.
    pub listen: String,
    /// Listen address of the admin port; empty: disabled.
    pub admin_listen: String,
    /// Name of the cluster on the status page; empty: derived from what is known of the cluster.
    pub cluster_name: String,
    /// Certificate and key files for `listen`; `None`: plain HTTP.
    pub tls: Option<(PathBuf, PathBuf)>,
    /// Settings of leader election; `None`: disabled.
    pub lease: Option<LeaseSettings>,
}

impl Default for OperatorConfig {
    fn default() -> Self {
        let values = Values::gather(&Overrides::default(), None).expect("the defaults are valid");
        Self {
            lease: None,
            ..Self::of(&values, Time::UNIX_EPOCH).expect("the defaults are consistent")
        }
    }
}

impl OperatorConfig {
    /// Converts configuration values, which were first read at `now`, into their types.
    ///
    /// # Errors
    /// Fails if values contradict each other.
    pub fn of(values: &Values, now: Time) -> Result<Self, ConfigError> {
        let v = TypedValues(values);
        let cert_file = PathBuf::from(v.text("server.tls.certFile"));
        let key_file = PathBuf::from(v.text("server.tls.keyFile"));
        let has_cert = !cert_file.as_os_str().is_empty();
        let config = Self {
            mode: if v.text("mode") == "audit" {
                Mode::Audit
            } else {
                Mode::Enforce
            },
            paused: v.flag("paused") || !values.opt_outs.mistakes.is_empty(),
            api_group: keys::group(&v.text("datastore.apiGroup")).flatten(),
            cluster_guid: v.text("datastore.clusterGUID"),
            assigned_by: Assigner::named(&v.text("datastore.assignedBy")),
            max_in_flight: v.integer("datastore.maxInFlight") as usize,
            leak_grace: v.duration("gc.leakGracePeriod"),
            vm_floor: v.duration("gc.vmGracePeriod").unwrap_or_default(),
            full_scan: v.duration("gc.fullScanInterval"),
            kubevirt: v.text("gc.kubevirt") == "auto",
            index_repair: match v.text("gc.indexRepair").as_str() {
                "off" => IndexRepairMode::Off,
                "repair" => IndexRepairMode::Repair,
                _ => IndexRepairMode::Report,
            },
            audit_interval: v.duration("gc.auditInterval").unwrap_or_default(),
            adopt: v.flag("gc.adopt"),
            rate: v.rate(),
            brake: v.brake(),
            allow: keys::allow(&values.get("brake.allow").0)
                .map(|(up_to, until)| Allowance { up_to, until }),
            departed: v.departed(),
            opt_outs: OptOutSettings::opt_outs(std::slice::from_ref(&values.opt_outs)),
            events: v.events(),
            zeros: v.text("metrics.nodeSeries") == "all",
            low_room: v.integer("metrics.lowRoom"),
            log_level: v.text("log.level"),
            log_json: v.text("log.format") == "json",
            log_tenancies: v.flag("log.tenancies"),
            listen: v.text("server.listen"),
            admin_listen: v.text("server.adminListen"),
            cluster_name: v.text("server.clusterName"),
            tls: has_cert.then_some((cert_file, key_file)),
            lease: v.flag("leaderElection.enabled").then(|| v.lease()),
        };
        config.check_consistency(&v, now)?;
        Ok(config)
    }

    /// Checks the rules that concern several keys, or the time.
    fn check_consistency(&self, values: &TypedValues<'_>, now: Time) -> Result<(), ConfigError> {
        let mut wrong = Vec::new();
        if values.text("server.tls.certFile").is_empty()
            != values.text("server.tls.keyFile").is_empty()
        {
            wrong.push("server.tls: certFile and keyFile must be set together".into());
        }
        if let Some(lease) = &self.lease
            && lease.grace >= lease.duration
        {
            let why = "must be at least 1s shorter than leaderElection.leaseDuration";
            wrong.push(format!("leaderElection.grace: {why}"));
        }
        let loopback = self
            .admin_listen
            .parse::<std::net::SocketAddr>()
            .is_ok_and(|a| a.ip().is_loopback());
        if !self.admin_listen.is_empty() && !loopback && !values.flag("server.allowRemoteAdmin") {
            let why = "is not a loopback address, and the port shows names of pods without \
                       authentication; to permit this, set server.allowRemoteAdmin to true";
            wrong.push(format!("server.adminListen: {} {why}", self.admin_listen));
        }
        if let Some(allow) = &self.allow
            && allow.until > now + LONGEST_ALLOWANCE
        {
            wrong.push("brake.allow: until must be at most 24h ahead".into());
        }
        if wrong.is_empty() {
            Ok(())
        } else {
            Err(ConfigError(wrong))
        }
    }
}

/// Typed access to values that have been validated.
struct TypedValues<'a>(&'a Values);

impl TypedValues<'_> {
    fn value(&self, path: &str) -> &Value {
        &self.0.get(path).0
    }

    fn text(&self, path: &str) -> String {
        self.value(path).as_str().unwrap_or_default().to_owned()
    }

    fn flag(&self, path: &str) -> bool {
        self.value(path).as_bool().unwrap_or_default()
    }

    fn integer(&self, path: &str) -> u64 {
        self.value(path).as_u64().unwrap_or_default()
    }

    fn share(&self, path: &str) -> f64 {
        self.value(path).as_f64().unwrap_or_default()
    }

    fn duration(&self, path: &str) -> Option<TimeDelta> {
        self.value(path).as_str().and_then(go_duration)
    }

    fn rate(&self) -> Rate {
        let per_pass = self.integer("release.maxPerPass") as usize;
        Rate {
            per_second: self.integer("release.perSecond"),
            burst: self.integer("release.burst"),
            per_pass,
        }
    }

    fn brake(&self) -> Limit {
        let window = self.duration("brake.window").unwrap_or_default();
        Limit {
            share: self.share("brake.maxShare"),
            addresses: self.integer("brake.minAddresses"),
            window,
        }
    }

    fn departed(&self) -> DepartureLimit {
        let window = self.duration("brake.departed.window").unwrap_or_default();
        DepartureLimit {
            share: self.share("brake.departed.maxShare"),
            nodes: self.integer("brake.departed.minNodes") as usize,
            window,
        }
    }

    fn events(&self) -> EventSettings {
        let interval = self.duration("events.interval").unwrap_or_default();
        EventSettings {
            enabled: self.flag("events.enabled"),
            interval,
            nearly_full: self.share("events.poolNearlyFull"),
        }
    }

    fn lease(&self) -> LeaseSettings {
        let std_duration = |path| {
            let duration = self.duration(path).unwrap_or_default();
            duration.to_std().unwrap_or_default()
        };
        let duration = std_duration("leaderElection.leaseDuration");
        LeaseSettings {
            name: self.text("leaderElection.leaseName"),
            namespace: self.text("leaderElection.leaseNamespace"),
            duration,
            grace: crate::compat::lease_grace(duration, std_duration("leaderElection.grace")),
        }
    }
}

#[cfg(test)]
mod tests;
