//! The datastore lock. Lifting it is a person's decision.

use crate::{Command, Step, changes, runbooks};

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
            Self::Safe => Step::run("unlock the datastore", changes::unlock())
                .after_checking("whoever locked the datastore has finished their work"),
            Self::Unsure => Step::run(
                format!(
                    "find out who locked the datastore. Do not unlock it if the lock belongs to \
                     Calico's migration to native v3 CRDs (see {})",
                    runbooks::MIGRATION
                ),
                Command::kubectl("get datastoremigrations"),
            ),
            Self::Never => Step::say(
                "use --api-group projectcalico.org/v3. Calico's migration deliberately leaves the \
                 crd.projectcalico.org/v1 API locked, because nodes could otherwise assign an \
                 address twice",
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

    /// Returns whether Calico's migration may hold the lock, so that the objects may be a half-made
    /// or an abandoned copy.
    pub(crate) fn may_be_of_migration(&self) -> bool {
        matches!(self, Self::Locked { unlock, .. } if *unlock != Unlock::Safe)
    }

    /// Returns a step, or in place of one that would clean up such a copy, why not.
    pub(crate) fn permitting(&self, step: Step) -> Step {
        if self.may_be_of_migration() && step.command.as_ref().is_some_and(Command::cleans_up) {
            return Step::see(
                "do not change anything yet, because the datastore lock may belong to Calico's \
                 migration to native v3 CRDs",
                runbooks::MIGRATION,
            );
        }
        step
    }

    /// Says why no pod starts, if the datastore is locked.
    pub(crate) fn cause(&self) -> Option<String> {
        let Self::Locked { origin, .. } = self else {
            return None;
        };
        Some(format!(
            "the datastore is locked ({origin}), so Calico assigns no addresses to pods"
        ))
    }
}
