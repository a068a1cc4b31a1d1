//! Status conditions of the operator.

use std::collections::BTreeMap;

use ipam_accounting::Time;

use crate::state::view::Gate;

macro_rules! conditions {
    (@usual $meaning:literal) => { $meaning };
    (@usual $meaning:literal $usual:literal) => { $usual };
    ($($condition:ident normally $normal:literal $meaning:literal $(otherwise $usual:literal)?;)*) => {
        /// Type of a status condition.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum ConditionType {
            $(#[doc = $meaning] $condition,)*
        }

        impl ConditionType {
            /// All types, sorted by name.
            pub const ALL: &[Self] = &[$(Self::$condition),*];

            /// Returns the name of the condition.
            pub fn as_str(self) -> &'static str {
                match self { $(Self::$condition => stringify!($condition)),* }
            }

            /// Returns the status in normal operation.
            pub fn normal(self) -> bool {
                match self { $(Self::$condition => $normal),* }
            }

            /// Returns what it means that the condition is true.
            pub fn meaning(self) -> &'static str {
                match self { $(Self::$condition => $meaning),* }
            }

            /// Returns what it means that the condition has its normal status.
            pub fn normal_meaning(self) -> &'static str {
                match self { $(Self::$condition => conditions!(@usual $meaning $($usual)?)),* }
            }
        }
    };
}

conditions! {
    APIGroupStable normally true
        "Calico still uses the API group that the operator watches.";
    BrakeAllowed normally false
        "The circuit breaker's limit is exceeded, but `brake.allow` permits some releases."
        otherwise "No `brake.allow` permit is in use.";
    BrakeEngaged normally false "The circuit breaker is engaged."
        otherwise "The circuit breaker is not engaged.";
    ClockInStep normally true
        "The clocks of the operator and the API server differ by at most 30 s.";
    ClusterMatches normally true
        "The cluster's GUID matches `datastore.clusterGUID`, or that key is empty.";
    ConfigAccepted normally true "The operator's configuration file is valid.";
    ConfigNeedsRestart normally false
        "A configuration change requires a restart to take effect."
        otherwise "No configuration change requires a restart.";
    DatastoreReady normally true "Calico's datastore is not locked.";
    DependenciesResponding normally true "No remote dependency has exceeded its deadline.";
    EmptyKind normally false
        "The pod or node list is empty, although addresses are allocated to pods or nodes."
        otherwise "Neither the pod list nor the node list is unexpectedly empty.";
    IPAMConfigValid normally true "Calico's IPAM configuration is valid.";
    MassDeparture normally false
        "Many nodes were deleted recently, so the leak grace period applies to their addresses."
        otherwise "No mass deletion of nodes was detected within `brake.departed.window`.";
    OtherCollectorActive normally false
        "`calico-kube-controllers` is also configured to release leaked addresses."
        otherwise "`calico-kube-controllers` is not known to release leaked addresses.";
    Paused normally false "The operator is paused."
        otherwise "The operator is not paused.";
    ReclaimingDisabled normally false
        "The operator inherits a leak grace period of 0 from Calico, so it releases leaked \
         addresses only on deleted nodes."
        otherwise "The operator does not inherit a leak grace period of 0 from Calico.";
    SelfCheck normally true
        "The operator has found its own pod, node and address in the cluster, or is not running \
         in a pod.";
    Synced normally true "The operator's caches of all required kinds are synced.";
    WritesPermitted normally true
        "The API server is not refusing the operator's writes.";
}

impl From<Gate> for ConditionType {
    fn from(gate: Gate) -> Self {
        match gate {
            Gate::Synced => Self::Synced,
            Gate::ApiGroupStable => Self::APIGroupStable,
            Gate::ClusterMatches => Self::ClusterMatches,
            Gate::DatastoreReady => Self::DatastoreReady,
            Gate::IpamConfigValid => Self::IPAMConfigValid,
            Gate::SelfCheck => Self::SelfCheck,
        }
    }
}

/// A status condition.
#[derive(Clone, Debug, PartialEq)]
pub struct Condition {
    /// Whether the condition is true.
    pub status: bool,
    /// Reason for the status, or its meaning.
    pub message: String,
    /// Time of the last change, by the wall clock.
    pub since: Time,
}

impl Condition {
    /// Returns the message, or what the normal status means.
    pub fn text(&self, kind: ConditionType) -> &str {
        if self.message.is_empty() && self.status == kind.normal() {
            kind.normal_meaning()
        } else {
            &self.message
        }
    }
}

/// All conditions, by type.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Conditions(BTreeMap<ConditionType, Condition>);

impl Conditions {
    /// Sets the status of a condition; returns whether the status has changed. `message` explains a
    /// problem, so it is dropped while a condition whose normal status is false is false.
    pub fn set(
        &mut self,
        kind: ConditionType,
        status: bool,
        message: impl Into<String>,
        now: Time,
    ) -> bool {
        let before = self
            .0
            .get(&kind)
            .filter(|c| c.status == status)
            .map(|c| c.since);
        let message = if status || kind.normal() {
            message.into()
        } else {
            String::new()
        };
        self.0.insert(
            kind,
            Condition {
                status,
                message,
                since: before.unwrap_or(now),
            },
        );
        before.is_none()
    }

    /// Replaces the message of a condition that is set, whatever its status.
    pub(crate) fn explain(&mut self, kind: ConditionType, message: &str) {
        if let Some(condition) = self.0.get_mut(&kind) {
            condition.message = message.into();
        }
    }

    /// Replaces a condition, including the time of its last change.
    pub fn put(&mut self, kind: ConditionType, condition: Condition) {
        self.0.insert(kind, condition);
    }

    /// Returns whether a condition is true.
    pub fn holds(&self, kind: ConditionType) -> bool {
        self.0.get(&kind).is_some_and(|c| c.status)
    }

    /// Returns the conditions that deviate from their normal status.
    pub fn bad(&self) -> impl Iterator<Item = (ConditionType, &Condition)> {
        self.all().filter(|(kind, c)| c.status != kind.normal())
    }

    /// Returns all conditions that were set.
    pub fn all(&self) -> impl Iterator<Item = (ConditionType, &Condition)> {
        self.0.iter().map(|(kind, c)| (*kind, c))
    }
}
