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
        "The cluster still uses the API group of Calico's objects that the operator watches.";
    BrakeAllowed normally false
        "The limit of the circuit breaker is exceeded, and `brake.allow` permits a number of \
         releases."
        otherwise "No releases are made under `brake.allow`.";
    BrakeEngaged normally false "The circuit breaker is engaged."
        otherwise "The circuit breaker is not engaged.";
    ClockInStep normally true
        "The clocks of the operator and the API server differ by at most 30 s.";
    ClusterMatches normally true
        "The cluster has the GUID in `datastore.clusterGUID`, or that key is empty.";
    ConfigAccepted normally true "The configuration file of the operator is valid.";
    ConfigNeedsRestart normally false
        "The configuration file has a new value that takes effect only after a restart."
        otherwise "No value of the configuration file waits for a restart.";
    DatastoreReady normally true "Calico's datastore is not locked.";
    DependenciesResponding normally true "No remote dependency has exceeded its deadline.";
    EmptyKind normally false
        "The list of pods or nodes is empty, although addresses are allocated to pods or nodes."
        otherwise "No list of pods or nodes is known to be wrongly empty.";
    IPAMConfigValid normally true "The IPAM configuration of the cluster is valid.";
    MassDeparture normally false
        "Many nodes have disappeared at once, and their addresses wait for the leak grace period."
        otherwise "No mass departure of nodes within `brake.departed.window`.";
    OtherCollectorActive normally false
        "`calico-kube-controllers` is configured to release leaked addresses as well."
        otherwise "`calico-kube-controllers` is not known to release leaked addresses.";
    Paused normally false "The operator is paused."
        otherwise "The operator is not paused.";
    ReclaimingDisabled normally false
        "`gc.leakGracePeriod` is not set, and the value inherited from Calico is 0: leaked \
         addresses are released only on deleted nodes."
        otherwise "The operator does not inherit a leak grace period of 0 from Calico.";
    SelfCheck normally true
        "The cluster contains the operator's own pod, node and address. Always true outside of a pod.";
    Synced normally true "The operator knows all objects of all required kinds.";
    WritesPermitted normally true
        "The API server has not rejected a write because of a missing permission.";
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
