//! What still uses a pool, how to move it, and whether the pool can be deleted.
//!
//! `residents` and `doubts` decide whether the pool can be deleted, and `steps` has the order in
//! which it is drained.
//!
//! # Guarantees
//!
//! * The verdict is safe only if the pool is disabled, nothing holds, reports or requests one of its
//!   addresses, and everything that could show the opposite was read and decoded.
//! * It is not safe if all remaining pools of the same encapsulation and family lack a mode.
//! * It is not safe if the pool is a node's last one for tunnels that the pods of another pool need.
//! * No command that disables the pool or restarts a pod is printed while other pools lack room
//!   or would assign addresses that are in use, or while pods hang for an unknown reason.
//! * No step replaces a pod that the guard of `doctor` would keep.
//! * No step relies on a rollout that a node which is not ready keeps from ending.

mod doubts;
mod hanging;
mod pool;
mod remedies;
mod residents;
mod room;
mod steps;

use ipam::pools::PoolState;
use ipam_accounting::plural::quantity;
use ipam_dump::Dump;
use ipam_objects::networks::Networks;
use ipnet::IpNet;
use schemars::JsonSchema;
use serde::Serialize;

use self::pool::Drained;
use self::residents::Residents;
pub use self::residents::{Remedy, Resident, Templates};
pub use self::room::Elsewhere;
pub use self::steps::{Stage, WayBack};
use crate::cut_off::{LastTunnelPool, LostTunnels};
use crate::placement::UnfitPool;
use crate::trial::Trial;
use crate::{Affected, Facts, pool_modes};

/// The pool that is to be drained, and what is known of its cluster.
pub struct DrainInput<'a> {
    /// The cluster, with the requests of its pods.
    pub facts: Facts<'a>,
    /// The objects that were read.
    pub dump: &'a Dump,
    /// Whether they were read from a cluster, and not from files.
    pub is_live: bool,
    /// Name or CIDR of the pool.
    pub pool: &'a str,
    /// Name or CIDR of the pool to which the pods are to move.
    pub to: Option<&'a str>,
    /// The templates of workloads.
    pub templates: &'a Templates,
    /// Whether the user has stated that no template names the pool.
    pub skip_templates: bool,
    /// The CNI configurations that the cluster stores.
    pub networks: &'a Networks,
}

/// Whether a pool can be deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum DrainVerdict {
    /// The pool can be deleted.
    Safe,
    /// The pool is enabled, something uses or requests it, or the remaining pools cannot replace it.
    Unsafe,
    /// Nothing is known to use the pool, but objects are missing or cannot be decoded.
    Unknown,
}

/// How far a pool is drained, and what is left to do.
#[derive(Clone, Debug)]
pub struct Drain {
    /// Name of the pool.
    pub pool: String,
    /// Its CIDR.
    pub cidr: IpNet,
    /// Its state.
    pub state: PoolState,
    /// Whether the Tigera operator manages it.
    pub is_managed: bool,
    /// What holds, reports or requests its addresses.
    pub residents: Vec<Resident>,
    /// Number of its addresses that are allocated or in use.
    pub addresses: usize,
    /// Whether it can be deleted.
    pub verdict: DrainVerdict,
    /// Why it cannot.
    pub reasons: Vec<String>,
    /// Whether the other pools have room; `None` if nothing has to move, or if that is unknown.
    pub room: Option<Elsewhere>,
    /// What to do, in order.
    pub stages: Vec<Stage>,
}

impl Drain {
    /// Returns the objects that name a pool, and so break if it is replaced by others.
    ///
    /// # Errors
    /// The pool does not exist.
    pub fn objects_naming(input: &DrainInput<'_>) -> Result<Vec<Resident>, UnfitPool> {
        let pool = Drained::find(input)?;
        let mut all = Residents::find(input, &pool, &input.facts.forecast()).all;
        all.retain(|resident| resident.names_pool);
        Ok(all)
    }

    /// Plans the drain of a pool.
    ///
    /// # Errors
    /// A pool does not exist, or cannot be the target.
    pub fn plan(input: &DrainInput<'_>) -> Result<Self, UnfitPool> {
        let pool = Drained::find(input)?;
        let forecast = input.facts.forecast();
        let residents = Residents::find(input, &pool, &forecast);
        let doubts = doubts::doubts(input, &pool);
        let unseen = doubts::unseen_requests(input, &pool, input.networks);
        let incomplete = pool_modes::left_without(&input.facts, &pool.row);
        let lost_tunnels = LostTunnels::find(&input.facts, pool.family())
            .into_iter()
            .find(|lost| lost.may_need(&input.facts, &pool.name));
        let mut reasons = reasons(&pool, &residents);
        let last_tunnel_pool = if residents.addresses == 0 && lost_tunnels.is_none() {
            LastTunnelPool::find(&input.facts, &pool.name, pool.family())
        } else {
            None
        };
        reasons.extend(last_tunnel_pool.as_ref().map(LastTunnelPool::reason));
        if !incomplete.is_empty() {
            reasons.push(format!(
                "no other pool with this encapsulation states both ipipMode and vxlanMode ({})",
                Affected::of(incomplete.iter().map(|other| other.pool)).phrase(3)
            ));
        }
        if lost_tunnels.is_some() {
            reasons.push("pods need VXLAN tunnel addresses, which no other pool provides".into());
        }
        let verdict = if !reasons.is_empty() {
            DrainVerdict::Unsafe
        } else if doubts.is_empty() && unseen.is_empty() && input.templates.doubt.is_none() {
            DrainVerdict::Safe
        } else {
            DrainVerdict::Unknown
        };
        let no_copy = || {
            UnfitPool("the drain cannot be simulated because the IPAM blocks were not read".into())
        };
        let trial = Trial::new(&input.facts).ok_or_else(no_copy)?;
        let mut closed = trial.clone();
        let disabling = if pool.is_closed {
            Ok(Vec::new())
        } else {
            closed.take(pool.disabling())
        };
        let room = if doubts.is_empty() {
            let refusal = disabling.as_ref().err();
            room::elsewhere(input, &pool, &residents.moves, &trial, refusal)
        } else {
            None
        };
        let plan = steps::Plan {
            input,
            pool: &pool,
            residents: &residents,
            forecast: &forecast,
            disabling,
            closed,
            trial: &trial,
            incomplete: &incomplete,
            lost_tunnels,
            last_tunnel_pool,
            hanging: &hanging::hanging_pods(input, &pool),
        };
        let has_moves = room.is_some();
        let mut room = room.unwrap_or_default();
        let stages = match verdict {
            DrainVerdict::Safe => plan.deletion(),
            // Commands that rest on a part of the facts could do harm.
            _ if !doubts.is_empty() => Vec::new(),
            DrainVerdict::Unknown => Vec::new(),
            DrainVerdict::Unsafe => plan.drain(&mut room),
        };
        room.sum_up_shortfalls();
        reasons.extend(doubts.iter().chain(&unseen).map(ToString::to_string));
        reasons.extend(input.templates.doubt.clone());
        Ok(Self {
            pool: pool.name.clone(),
            cidr: pool.cidr,
            state: pool.state,
            is_managed: pool.is_managed,
            addresses: residents.addresses,
            residents: residents.all,
            verdict,
            reasons,
            room: (has_moves || !room.shortfalls.is_empty()).then_some(room),
            stages,
        })
    }
}

/// Returns why a pool is known not to be ready for its deletion.
fn reasons(pool: &Drained, residents: &Residents) -> Vec<String> {
    let mut reasons =
        Vec::from_iter((!pool.is_closed).then(|| "the pool is not disabled".to_owned()));
    if residents.addresses > 0 {
        let n = quantity(residents.addresses, "address is", "addresses are");
        reasons.push(format!("{n} allocated or in use"));
    }
    let requests = residents.all.iter().filter(|r| r.addresses.is_empty());
    let (services, others): (Vec<&Resident>, Vec<&Resident>) =
        requests.partition(|r| r.remedy == Remedy::ServiceAnnotation);
    if !others.is_empty() {
        let n = quantity(others.len(), "object requests", "objects request");
        reasons.push(format!("{n} the pool for new pods"));
    }
    if !services.is_empty() {
        let n = quantity(services.len(), "Service requests", "Services request");
        reasons.push(format!("{n} the pool or one of its addresses"));
    }
    reasons
}
