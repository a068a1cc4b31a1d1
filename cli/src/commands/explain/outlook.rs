//! What will happen to a leak, from the forecast of the diagnosis.

use chrono::TimeDelta;
use ipam_accounting::Time;
use ipam_accounting::inventory::AllocRef;
use ipam_accounting::schedule::{GracePeriods, Wait};
use ipam_diagnosis::{Command, Fate, Forecast, Leak, OperatorPresence, Step};

use super::ExplainTarget;
use crate::snapshot::Loaded;

/// Maximum number of addresses that a suggested release lists. With more, it releases all leaks.
const MAX_LISTED: usize = 8;

/// The future of the leaks of a cluster.
pub(super) struct Outlook<'a> {
    forecast: Forecast<'a>,
    /// The leaks among the explained addresses.
    explained: Vec<Leak>,
    scope: ReleaseScope,
    /// The grace periods of the operator, or else those of the options.
    limits: GracePeriods,
    /// If several namespaces have an operator, the future under each of them.
    by_namespace: Vec<(&'a str, Self)>,
}

/// Which leaks a suggested release covers.
enum ReleaseScope {
    /// The explained leaks, by their addresses.
    Listed,
    /// What this form of `release --all-leaked` selects, and confirms after two minutes.
    Selected(Command),
}

impl ReleaseScope {
    fn new(loaded: &Loaded, explained: &[Leak], target: &ExplainTarget) -> Self {
        if let ExplainTarget::Node(node) = target {
            let name = loaded.cache.node_text(*node);
            return Self::Selected(Forecast::release_all().words("--node").value(name));
        }
        if explained.len() <= MAX_LISTED {
            Self::Listed
        } else {
            Self::Selected(Forecast::release_all())
        }
    }
}

/// The future of one leak.
pub(super) struct Prospect {
    /// When the leak is released, or why it is not.
    pub release: String,
    pub fate: Fate,
    /// What a user should do about it.
    pub steps: Vec<Step>,
}

impl<'a> Outlook<'a> {
    pub(super) fn new(
        loaded: &Loaded,
        operator: &'a OperatorPresence,
        given: GracePeriods,
        target: &ExplainTarget,
        now: Time,
    ) -> Self {
        let mut by_namespace = Vec::new();
        if let OperatorPresence::Several(all) = operator {
            for (namespace, one) in all {
                by_namespace.push((
                    namespace.as_str(),
                    Self::new(loaded, one, given, target, now),
                ));
            }
        }
        let forecast = Forecast::new(&loaded.cache, loaded.release_rules(), operator, now)
            .with_calico(&loaded.cache, loaded.dump.settings, now)
            .with_invalid_config(loaded.has_invalid_config())
            .with_guard(loaded.release_guard());
        let ips = target.addresses(loaded);
        let mut explained = forecast.leaks().to_vec();
        explained.retain(|leak| ips.contains(&leak.ip));
        Self {
            by_namespace,
            scope: ReleaseScope::new(loaded, &explained, target),
            explained,
            forecast,
            limits: operator.state().map_or(given, |state| state.grace),
        }
    }

    /// Returns the future of the leak at `at`, which has to wait for `wait`.
    pub(super) fn of(&self, at: AllocRef, wait: Wait) -> Option<Prospect> {
        let leak = self.forecast.leak(at)?;
        if leak.fate != Fate::NodeNotReady
            && !leak.is_released_despite_hold
            && let Some(obstacle) = leak.obstacle
        {
            return Some(Prospect {
                release: format!("not currently, because {obstacle}"),
                fate: leak.fate,
                steps: Vec::new(),
            });
        }
        let mut release = match (leak.fate, self.time_of_release(wait)) {
            (fate, _) if leak.is_released_despite_hold => {
                format!("by calico-kube-controllers, even though {}", fate.reason())
            }
            (Fate::Calico, _) => "by calico-kube-controllers, after its grace period".into(),
            (Fate::CalicoAgeUnknown | Fate::CalicoLate, _) => {
                format!("uncertain ({})", leak.fate.reason())
            }
            (Fate::UnreadOperator, Some(time)) => {
                format!("only if the operator is working, {time}")
            }
            (Fate::NodeNotReady, _) => format!("not currently, because {}", leak.fate.reason()),
            (Fate::Released, Some(time)) => format!("by the operator, {time}"),
            (Fate::UnknownOperator, Some(time)) => {
                format!("only by an operator in enforce mode, {time}")
            }
            (Fate::UnknownOperator, None) => {
                format!(
                    "not automatically, because {}",
                    Fate::NoGracePeriod.reason()
                )
            }
            (fate, _) => format!("not automatically, because {}", fate.reason()),
        };
        for (namespace, outlook) in &self.by_namespace {
            release += &format!(
                "; according to the operator in namespace {namespace}, {}",
                outlook.of(at, wait)?.release
            );
        }
        Some(Prospect {
            release,
            fate: leak.fate,
            steps: self.steps(leak),
        })
    }

    /// Returns the steps for a leak, together with the other explained leaks that share its fate.
    fn steps(&self, leak: &Leak) -> Vec<Step> {
        let alike: Vec<&Leak> = self
            .explained
            .iter()
            .filter(|other| other.fate == leak.fate)
            .collect();
        match &self.scope {
            ReleaseScope::Listed => self.forecast.steps_for_addresses(leak.fate, &alike),
            ReleaseScope::Selected(command) => self.forecast.steps_with(leak.fate, &alike, command),
        }
    }

    /// Describes when an operator releases a leak; `None` if a grace period of 0 prevents that.
    fn time_of_release(&self, wait: Wait) -> Option<String> {
        match wait {
            Wait::Now => Some("immediately, because the node was deleted".into()),
            Wait::WithNode => Some("after all other addresses on the deleted node".into()),
            Wait::Grace | Wait::VmGrace => {
                let grace = self.limits.due(wait, Time::UNIX_EPOCH)? - Time::UNIX_EPOCH;
                let grace = in_minutes(grace);
                Some(format!("{grace} after it detects the leak"))
            }
        }
    }
}

fn in_minutes(time: TimeDelta) -> String {
    match (time.num_minutes(), time.num_seconds() % 60) {
        (0, seconds) => format!("{seconds} s"),
        (minutes, 0) => format!("{minutes} min"),
        (minutes, seconds) => format!("{minutes} min {seconds} s"),
    }
}
