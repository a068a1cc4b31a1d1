//! Remote dependencies as metrics, conditions and probes show them.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use ipam_accounting::Time;
use ipam_client::{Connection, Dependency};
use ipam_metrics::Samples;
use ipam_metrics::further as series;

use crate::observe::conditions::{Condition, ConditionType};

type Silences = Vec<(Dependency, Duration)>;

/// The remote dependencies of a process. Clones share their state. Silences are measured at the
/// moment of the call, so the results are accurate even while the main loop is busy or hangs.
#[derive(Clone, Default)]
pub struct Dependencies {
    /// Measures the silences; `None` in a simulation, which has no remote dependencies.
    read: Option<Arc<dyn Fn() -> Silences + Send + Sync>>,
    logged: Arc<Mutex<LoggedStatus>>,
}

/// State of the dependencies as last logged.
#[derive(Debug, Default)]
struct LoggedStatus {
    silent: BTreeSet<Dependency>,
    /// Time of the last change of the condition.
    since: Option<Time>,
}

impl Dependencies {
    /// Returns the dependencies that are reached over a connection.
    pub fn of(connection: &Connection) -> Self {
        let connection = connection.clone();
        Self::new(move || connection.liveness().silences())
    }

    /// Returns the dependencies whose silences `read` measures.
    pub fn new(read: impl Fn() -> Silences + Send + Sync + 'static) -> Self {
        Self {
            read: Some(Arc::new(read)),
            logged: Arc::default(),
        }
    }

    fn silences(&self) -> Silences {
        self.read.as_ref().map(|read| read()).unwrap_or_default()
    }

    /// Returns the condition that all dependencies respond, with a message that names those that do
    /// not. Logs changes since the last call.
    pub fn condition(&self, now: Time) -> Condition {
        let silent: Silences = self
            .silences()
            .into_iter()
            .filter(|(dependency, silence)| *silence > dependency.deadline())
            .collect();
        let text = |(d, silence): &(Dependency, Duration)| {
            let what = if d.needs_success() {
                "had no successful request"
            } else {
                "not responded"
            };
            format!(
                "dependency `{d}` has {what} for {} s (limit {} s)",
                silence.as_secs(),
                d.deadline().as_secs()
            )
        };
        let message = silent.iter().map(text).collect::<Vec<_>>().join("; ");
        let since = self.log_changes(&silent, now);
        Condition {
            status: silent.is_empty(),
            message,
            since,
        }
    }

    /// Logs the dependencies that have fallen silent or respond again. Returns since when the
    /// condition has had its status.
    fn log_changes(&self, silent: &[(Dependency, Duration)], now: Time) -> Time {
        let mut logged = self.logged.lock().unwrap_or_else(PoisonError::into_inner);
        let now_silent: BTreeSet<Dependency> = silent.iter().map(|(d, _)| *d).collect();
        for (dependency, silence) in silent.iter().filter(|(d, _)| !logged.silent.contains(d)) {
            tracing::warn!(
                %dependency,
                silence_seconds = silence.as_secs(),
                "dependency not responding"
            );
        }
        for dependency in logged.silent.difference(&now_silent) {
            tracing::info!(%dependency, "dependency responding again");
        }
        if logged.silent.is_empty() != now_silent.is_empty() {
            logged.since = None;
        }
        logged.silent = now_silent;
        *logged.since.get_or_insert(now)
    }

    /// Returns the metrics of all dependencies and of the condition.
    pub fn samples(&self, now: Time) -> Samples {
        let mut out = Samples::default();
        for (dependency, silence) in self.silences() {
            let name = dependency.to_string();
            out.set(&series::SILENCE, &[&name], silence.as_secs_f64());
            out.set(
                &series::DEADLINE,
                &[&name],
                dependency.deadline().as_secs_f64(),
            );
        }
        out.count(
            &series::CONDITION,
            &[ConditionType::DependenciesResponding.as_str()],
            self.condition(now).status,
        );
        out
    }
}

impl fmt::Debug for Dependencies {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Dependencies")
            .field("silences", &self.silences())
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use chrono::TimeDelta;

    use super::*;

    #[test]
    fn condition_names_dependencies_beyond_their_deadline() {
        let silences = Arc::new(Mutex::new(vec![
            (Dependency::Lease, Duration::from_secs(15)),
            (Dependency::List("IPAMHandle"), Duration::ZERO),
        ]));
        let shared = silences.clone();
        let dependencies = Dependencies::new(move || shared.lock().expect("not poisoned").clone());
        let at = |s| Time::UNIX_EPOCH + TimeDelta::seconds(s);
        assert_eq!(
            dependencies.condition(at(1)),
            Condition {
                status: true,
                message: String::new(),
                since: at(1)
            }
        );
        silences.lock().expect("not poisoned")[0].1 = Duration::from_millis(15_001);
        assert_eq!(
            dependencies.condition(at(2)),
            Condition {
                status: false,
                message: "dependency `lease` has had no successful request for 15 s (limit 15 s)"
                    .into(),
                since: at(2)
            }
        );
        let text = dependencies.samples(at(3)).text();
        for line in [
            "ipam_operator_dependency_silence_seconds{dependency=\"lease\"} 15.001",
            "ipam_operator_dependency_silence_seconds{dependency=\"list/IPAMHandle\"} 0",
            "ipam_operator_dependency_deadline_seconds{dependency=\"lease\"} 15",
            "ipam_operator_condition{condition=\"DependenciesResponding\"} 0",
        ] {
            assert!(text.lines().any(|l| l == line), "{line}: {text}");
        }
        silences
            .lock()
            .expect("not poisoned")
            .push((Dependency::Watch("Pod"), Duration::from_secs(200)));
        let both = dependencies.condition(at(4));
        assert_eq!(both.since, at(2), "the condition has not changed");
        assert!(
            both.message
                .ends_with("; dependency `watch/Pod` has not responded for 200 s (limit 180 s)"),
            "{}",
            both.message
        );
        silences.lock().expect("not poisoned").clear();
        assert_eq!(
            dependencies.condition(at(5)),
            Condition {
                status: true,
                message: String::new(),
                since: at(5)
            }
        );
    }
}
