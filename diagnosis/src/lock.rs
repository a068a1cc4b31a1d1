//! The datastore lock. Lifting it is a person's decision.

use crate::{Area, Command, Problem, Severity, Step};

/// State of the datastore lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Lock {
    /// There is no usable cluster information.
    Unknown,
    /// The datastore is not locked.
    Open,
    /// The datastore is locked.
    Locked {
        /// Who has locked it, and why, as a phrase that begins with "by".
        origin: String,
        /// Whether the lock may be lifted.
        unlock: Unlock,
    },
}

/// Whether a lock may be lifted. Calico's migration to `projectcalico.org/v3` locks on purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unlock {
    /// The lock is not that of the migration.
    Safe,
    /// The lock may be that of the migration.
    Unsure,
    /// The migration has left this API group behind, and it must stay locked.
    Never,
}

impl Unlock {
    /// Returns what to do about the lock.
    pub fn step(self) -> Step {
        match self {
            Self::Safe => Step::run("unlock the datastore", Command::ipamctl("unlock"))
                .after_checking("whoever has locked it has finished"),
            Self::Unsure => Step::run(
                "find out who has locked it, and unlock it only if that was not Calico's \
                 migration to projectcalico.org/v3, which locks both API groups while it runs, \
                 and crd.projectcalico.org/v1 for good",
                Command::kubectl("get datastoremigrations"),
            ),
            Self::Never => Step::say(
                "use --api-group projectcalico.org/v3: Calico's migration leaves \
                 crd.projectcalico.org/v1 locked on purpose, because nodes could otherwise assign \
                 an address twice",
            ),
        }
    }
}

impl Lock {
    /// Describes who has locked the datastore, and why.
    pub fn origin(lock_reason: &Option<String>) -> String {
        match lock_reason {
            Some(reason) => format!("by {reason}"),
            None => "by a program that gave no reason".into(),
        }
    }

    /// Returns the problem of a locked datastore, so far without the pods that wait.
    pub(crate) fn problem(&self) -> Option<Problem> {
        let Self::Locked { origin, unlock } = self else {
            return None;
        };
        let cause =
            format!("the datastore is locked ({origin}), so Calico assigns no addresses to pods");
        Some(Problem {
            steps: vec![unlock.step()],
            ..Problem::new("locked", Area::Lock, Severity::Outage, cause)
        })
    }
}
