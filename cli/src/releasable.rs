//! What every command asks before it releases an address, or advises its release.

use chrono::TimeDelta;
use ipam::model::ConfigKind;
use ipam::store::Kind as _;
use ipam::{Clock, SystemClock};
use ipam::{Datastore, Ipam};
use ipam_accounting::Time;
use ipam_accounting::inventory::AllocRef;
use ipam_accounting::schedule::GracePeriods;
use ipam_inspect::by_unit::ByUnit;
use ipam_inspect::client::{has_cooldown, like_calico};
use ipam_inspect::release_rules::{Decision, Judged, Obstacle, ReleaseRules};

use crate::snapshot::Loaded;

/// What keeps the leaks of each release unit that was judged.
#[derive(Clone, Debug, Default)]
pub(crate) struct UnitStates {
    obstacles: ByUnit<Option<Obstacle>>,
    judged: Judged,
}

/// The clock of the API server, which has stamped the objects. That of a workstation may be minutes
/// off.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ServerClock {
    /// The server's time minus the local time; `None` for files, and if responses have no date.
    ahead: Option<TimeDelta>,
}

impl ServerClock {
    /// Returns the time of the server, if it is known.
    pub(crate) fn known_time(self) -> Option<Time> {
        SystemClock.now().checked_add_signed(self.ahead?)
    }
}

impl Clock for ServerClock {
    /// Returns the time of the server, or else the local time.
    fn now(&self) -> Time {
        self.known_time().unwrap_or_else(|| SystemClock.now())
    }
}

impl Loaded {
    /// Returns the clock of the API server, as its last responses show it.
    pub(crate) fn clock(&self) -> ServerClock {
        let cluster = self.cluster.as_ref();
        ServerClock {
            ahead: cluster.and_then(|cluster| cluster.store.connection().traffic().skew()),
        }
    }

    /// Returns a client that releases with the cooldown of [`Self::release_rules`].
    pub(crate) fn releasing_client<S: Datastore>(&self, store: S) -> Ipam<S, ServerClock> {
        like_calico(store, self.clock())
            .beside_calico_with_cooldown(has_cooldown(&self.dump.capabilities()))
    }

    /// Returns the rules by which the operator would decide about the loaded objects.
    pub(crate) fn release_rules(&self) -> ReleaseRules<'_> {
        let cooldown = self.config_in_force().cooldown();
        ReleaseRules::new(&self.cache, self.active_opt_outs(), cooldown)
    }

    /// Returns what keeps the leaked address at `at`; `None` if it may be released.
    pub(crate) fn obstacle(&self, units: &mut UnitStates, at: AllocRef) -> Option<Obstacle> {
        let decide = |unit: &[AllocRef]| {
            let decision = self.release_rules().decide(
                unit,
                |block, slot| self.cache.member(block, slot, Time::UNIX_EPOCH),
                &GracePeriods::default(),
                &mut units.judged,
            );
            match decision {
                Decision::Kept(obstacle) => Some(obstacle),
                Decision::NotLeaked | Decision::Open { .. } => None,
            }
        };
        units.obstacles.get_or_find(&self.cache, at, decide)
    }

    /// Returns whether the IPAM configuration is invalid or cannot be decoded. The operator then
    /// releases nothing.
    pub(crate) fn has_invalid_config(&self) -> bool {
        let mut bad = self.dump.bad.iter();
        bad.any(|object| object.kind.starts_with(ConfigKind::NAME))
            || self.config().validate_stored().is_err()
    }
}
