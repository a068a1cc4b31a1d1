//! The settings and the state of an installed operator.

use std::collections::BTreeMap;
use std::net::IpAddr;

use chrono::TimeDelta;
use ipam_accounting::Time;
use ipam_accounting::schedule::GracePeriods;

use crate::brake::{Allowance, Counted, Limit};

/// The settings and the state of an installed operator. The default is that of the chart.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct OperatorState {
    /// Its namespace; empty if that is unknown.
    pub namespace: String,
    /// Name of its Deployment, if that is known.
    pub deployment: Option<String>,
    /// Names of its pods, if none of them runs.
    pub unstarted_pods: Vec<String>,
    /// Whether its mode is `enforce`.
    pub enforces: bool,
    /// Whether its writes are paused.
    pub paused: bool,
    /// The grace periods in effect.
    pub grace: GracePeriods,
    /// Its circuit breaker.
    pub breaker: Breaker,
    /// Whether `gc.indexRepair` is `repair`.
    pub repairs_index: bool,
    /// Whether it is set to adopt addresses that are in use without an allocation.
    pub adopts: bool,
    /// Whether it works.
    pub health: Health,
    /// Whether somebody has stopped it on purpose.
    pub is_scaled_down: bool,
    /// Its conditions that are not normal.
    pub conditions: Vec<Condition>,
    /// Why its conditions could not be read. Its health then rests on its Lease and its pods.
    pub conditions_unread: Option<String>,
    /// Its leader, if that has answered and has no releases queued.
    pub idle_leader: Option<IdleLeader>,
    /// Leaks that the leader should have released long ago, as far as it was asked.
    pub overdue: Vec<Overdue>,
    /// The time since the leader first saw each leak, as far as it was asked.
    pub leak_ages: BTreeMap<IpAddr, TimeDelta>,
}

/// A leader that has done all that it can for now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IdleLeader {
    /// Name of its pod.
    pub pod: String,
    /// Its admin port.
    pub port: u16,
    /// When it finished its last pass, by its own clock.
    pub last_pass: Time,
}

/// A leak that the operator does not release, although nothing holds it back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Overdue {
    /// The address.
    pub ip: IpAddr,
    /// For how many minutes its release has been due.
    pub minutes: i64,
}

impl OperatorState {
    /// Returns whether it writes, as far as is known.
    pub fn writes(&self) -> bool {
        self.enforces && !self.paused && !matches!(self.health, Health::Stopped(_))
    }

    /// Returns whether more than its settings could be read: its health and its conditions.
    pub fn is_read(&self) -> bool {
        !matches!(self.health, Health::Unverified(_)) && self.conditions_unread.is_none()
    }
}

/// The settings and the state of the circuit breaker.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Breaker {
    /// Its threshold.
    pub limit: Limit,
    /// The permission to exceed it.
    pub allow: Option<Allowance>,
    /// The numbers on which it has engaged; `None` unless it is known to be engaged.
    pub engaged: Option<Counted>,
    /// Addresses that were released within its window, as far as is known.
    pub released: u64,
}

/// Whether the operator works.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Health {
    /// A replica leads, and makes decisions.
    #[default]
    Working,
    /// Only its settings are known, for this reason.
    Unverified(String),
    /// A replica renews the Lease, and so may release addresses, although Kubernetes shows it as
    /// stopped or not ready.
    Adrift {
        /// Name of its pod.
        pod: String,
        /// What Kubernetes shows, such as "its Deployment is scaled to 0".
        although: &'static str,
    },
    /// It releases nothing, for this reason, such as "no replica is the leader".
    Stopped(String),
}

impl Health {
    /// Judges a leader by the reason why it is not ready, and by its conditions that are not normal.
    pub fn of_leader(unready: Option<&str>, conditions: &[Condition]) -> Self {
        let stops = |c: &&Condition| matches!(&*c.name, "IPAMConfigValid" | "WritesPermitted");
        match (unready, conditions.iter().find(stops)) {
            (Some(why), _) => Self::Stopped(format!("its leader is not ready ({why})")),
            (None, Some(condition)) => Self::Stopped(condition.message.clone()),
            (None, None) => Self::Working,
        }
    }
}

/// A condition of the operator that is not normal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Condition {
    /// Its type, as `/status` names it.
    pub name: String,
    /// Whether it is true. For some types, that is the normal status.
    pub is_true: bool,
    /// Its message.
    pub message: String,
}

impl Condition {
    /// The type that says whether Calico's own controller releases leaks.
    pub const OTHER_COLLECTOR: &str = "OtherCollectorActive";

    /// Returns whether a type of condition may deviate in a correct installation. In audit mode,
    /// only Calico's controller releases leaks.
    pub fn is_expected(name: &str, is_audit_mode: bool) -> bool {
        is_audit_mode && name == Self::OTHER_COLLECTOR
    }
}
