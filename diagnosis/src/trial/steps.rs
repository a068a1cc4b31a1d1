//! The text and the commands of each kind of change, with all of its conditions.
//!
//! A pool that the Tigera operator manages is disabled with `disableNewAllocations` in the
//! Installation. Before Calico v3.29 that field does not exist, so the node selector `!all()` is used
//! instead. The step then also patches the pool, because the Tigera operator may need Calico's API
//! server to apply the change.

use ipam::capacity::by_name::NO_NODE;
use ipam::model::ConfigKind;
use ipam_accounting::inventory::Trust;
use ipam_objects::capabilities::CalicoRelease;
use ipam_objects::text::any_of;
use ipam_objects::wire::{PoolControllers, Wire as _};
use ipnet::IpNet;

use super::{Change, Harm, Setting, Trial};
use crate::machines::stranded_machines;
use crate::step::capitalized;
use crate::unprotected::adoption_step;
use crate::{Affected, Command, Facts, Step, changes};

/// Where the Tigera operator has its list of pools.
pub(crate) const POOL_LIST: &str =
    "spec.calicoNetwork.ipPools of the Installation (or the Helm values that generate it)";

/// Returns the text of a protective step, with the cost that the step is worth.
pub(crate) fn despite(text: &str, cost: Option<&Harm>) -> String {
    match cost {
        Some(harm) => format!("{text}, even though this {harm}"),
        None => text.into(),
    }
}

/// Returns the command that edits the settings of the Tigera operator.
pub(crate) fn edit_installation() -> Command {
    changes::edit().words("installation.operator.tigera.io/default")
}

/// Returns the step in which a person corrects a pool.
pub(crate) fn edit_pool(facts: &Facts<'_>, pool: &str, text: &str) -> Step {
    if facts.is_managed(pool) {
        return Step::run(format!("in {POOL_LIST}, {text}"), edit_installation());
    }
    let edit = changes::edit().value(facts.resource("ippools"));
    Step::run(text, edit.value(pool))
}

/// Returns the step that has `simulate` try the reservation of `what`. Without `nets`, a person must
/// supply the range.
pub(crate) fn check_reservation(what: &str, nets: &[IpNet]) -> Step {
    let text = format!("reserve {what}. This command only checks the range and prints the steps");
    let step = |command| Step::run(text, command).with_subject("Creating the reservation");
    if nets.is_empty() {
        return step(Command::simulate_reservation())
            .after_checking("CIDR is the range that you want to reserve")
            .with_effect("also protects addresses that the network assigns later");
    }
    let nets: Vec<_> = nets.iter().map(IpNet::to_string).collect();
    step(Command::ipamctl("simulate --reserve").value(nets.join(",")))
}

impl Facts<'_> {
    /// Returns whether the Tigera operator manages a pool.
    pub(crate) fn is_managed(&self, pool: &str) -> bool {
        let mut rows = self.pools.iter().filter(|row| row.key == pool);
        rows.any(|row| PoolControllers::of(row).tigera_operator)
    }

    /// Returns whether a pool can be disabled. Before Calico v3.29, the Tigera operator has no field
    /// for that, and enables its pools again.
    fn can_disable(&self, pool: &str) -> bool {
        let release = self.calico.release();
        let is_old = release.is_some() && release < CalicoRelease::parse("v3.29");
        !(is_old && self.is_managed(pool))
    }

    /// Returns whether a pool is as [`Change::Disable`] leaves it.
    pub(crate) fn is_closed(&self, pool: &str) -> bool {
        let mut rows = self.pools.iter().filter(|row| row.key == pool);
        if self.can_disable(pool) {
            rows.any(|row| row.value.disabled)
        } else {
            rows.any(|row| row.value.node_selector.trim() == NO_NODE)
        }
    }

    /// Returns the kinds of which objects may be missing, whose addresses no trial can protect then.
    pub(super) fn unseen_users(&self) -> Option<String> {
        let complete = self.cache.completeness();
        let kinds = [
            ("pod", complete.pods == Trust::Full),
            ("node", complete.nodes),
            ("Service", self.cache.services().trust == Trust::Full),
        ];
        let unseen = kinds.into_iter().filter(|(_, is_complete)| !is_complete);
        let unseen: Vec<_> = unseen.map(|(kind, _)| kind).collect();
        (!unseen.is_empty()).then(|| any_of(&unseen))
    }

    /// Returns the name of a stored pool for kubectl.
    pub(crate) fn pool_object(&self, pool: &str) -> String {
        format!("{}/{pool}", self.resource("ippools"))
    }
}

impl Trial<'_> {
    /// Returns the steps of a change that has passed its checks. Only an adoption or a reservation
    /// can have a `cost`.
    pub(super) fn steps_of(&self, change: &Change, cost: Option<&Harm>) -> Vec<Step> {
        let facts = self.facts();
        match change {
            Change::Cool | Change::Release(_) | Change::FreeBlocks(_) => Vec::new(),
            Change::Adopt => {
                let text = "allocate the addresses that are in use but that Calico IPAM considers \
                    unallocated";
                vec![adoption_step(
                    despite(text, cost),
                    self.subject.are_pods_read(),
                )]
            }
            Change::AddPool(pool) => vec![pool.step(facts).with_subject("Adding the pool")],
            Change::Enable(pool) => {
                let mut conditions = vec![format!("pool {pool} is not being drained")];
                if let Some(unseen) = facts.unseen_users() {
                    conditions.push(format!(
                        "no {unseen} uses the pool's range, as not all of them could be checked"
                    ));
                }
                let mut steps = self.enable(pool);
                steps[0].conditions = conditions;
                steps
            }
            Change::Reopen(pool) => self.enable(pool),
            Change::Disable { pool, .. } => self.disable(pool),
            Change::Delete(pool) => vec![self.delete(pool)],
            Change::Reserve { prefix, nets } => vec![self.reserve(prefix, nets, cost)],
            Change::Configure(setting) => vec![self.configure(*setting)],
        }
    }

    /// Returns the step that changes a setting of a pool of the Tigera operator.
    fn set_in_installation(&self, pool: &str, setting: &str) -> Step {
        let cidr = self
            .cidr_of(pool)
            .map_or(pool.into(), |cidr| cidr.to_string());
        Step::run(
            format!("set {setting} for {cidr} in {POOL_LIST}"),
            edit_installation(),
        )
        .with_effect("prevents the Tigera operator from reverting the change")
    }

    /// The Tigera operator changes a pool only through Calico's API server, which may be missing or
    /// wait for an address itself. So the pool is changed directly, too.
    fn enable(&self, pool: &str) -> Vec<Step> {
        let facts = self.facts();
        if !facts.can_disable(pool) {
            let edit = changes::edit().value(facts.pool_object(pool));
            return vec![
                self.set_in_installation(pool, "the previous nodeSelector"),
                Step::run("set the same nodeSelector on the IPPool", edit),
            ];
        }
        let first = facts
            .is_managed(pool)
            .then(|| self.set_in_installation(pool, "`disableNewAllocations: false`"));
        let command = changes::set_field(&facts.pool_object(pool), "disabled", false.into());
        let enable =
            Step::run(format!("enable pool {pool}"), command).with_subject("Enabling the pool");
        first.into_iter().chain([enable]).collect()
    }

    fn disable(&self, pool: &str) -> Vec<Step> {
        let facts = self.facts();
        let object = facts.pool_object(pool);
        let mut setting = "`disableNewAllocations: true`".to_owned();
        let mut command = changes::set_field(&object, "disabled", true.into());
        if !facts.can_disable(pool) {
            setting = format!("`nodeSelector: \"{NO_NODE}\"`");
            command = changes::set_field(&object, "nodeSelector", NO_NODE.into());
        }
        let mut steps = Vec::from_iter(
            facts
                .is_managed(pool)
                .then(|| self.set_in_installation(pool, &setting)),
        );
        steps.push(Step::run(format!("disable pool {pool}"), command));
        let stranded = self
            .cidr_of(pool)
            .and_then(|cidr| stranded_machines(facts.cache, cidr));
        if let Some(warning) = stranded {
            steps[0].conditions.push(format!(
                "virtual machine downtime is acceptable. {}",
                capitalized(&warning)
            ));
        }
        steps
    }

    fn delete(&self, pool: &str) -> Step {
        let facts = self.facts();
        match self.cidr_of(pool) {
            Some(cidr) if facts.is_managed(pool) => {
                let text = format!(
                    "remove {cidr} from {POOL_LIST}, but keep the list even if it becomes empty. \
                     The Tigera operator then deletes the pool"
                );
                Step::run(text, edit_installation())
            }
            _ => {
                let command = changes::delete_pool(&facts.pool_object(pool));
                Step::run(format!("delete pool {pool}"), command)
            }
        }
    }

    /// The name of the object is generated, so that it never replaces another one.
    fn reserve(&self, prefix: &str, nets: &[IpNet], cost: Option<&Harm>) -> Step {
        let version = self.facts().group.api_version();
        let cidrs = nets
            .iter()
            .map(IpNet::to_string)
            .collect::<Vec<_>>()
            .join("\", \"");
        let object = format!(
            "{{\"apiVersion\": \"{version}\", \"kind\": \"IPReservation\", \"metadata\": \
             {{\"generateName\": \"{prefix}-\"}}, \"spec\": {{\"reservedCIDRs\": [\"{cidrs}\"]}}}}"
        );
        let text = format!(
            "create an IPReservation for {}",
            Affected::of(nets).phrase(2)
        );
        Step::run(despite(&text, cost), changes::create(object))
    }

    fn configure(&self, setting: Setting) -> Step {
        let facts = self.facts();
        let before = self.config();
        let after = setting.applied_to(before.clone());
        let is_switched = after.strict_affinity != before.strict_affinity;
        let (text, command) = match setting {
            Setting::PermitNewBlocks => {
                let object = format!(
                    "{}/default",
                    facts.resource(ConfigKind::plural(facts.group))
                );
                (
                    "set `autoAllocateBlocks` to true so that nodes can claim new blocks"
                        .to_owned(),
                    changes::set_field(&object, "autoAllocateBlocks", true.into()),
                )
            }
            Setting::BlockLimit(limit) => {
                let raise = changes::set_block_limit(limit);
                let strict = if is_switched {
                    "--strict-affinity true"
                } else {
                    ""
                };
                let mut text = format!("raise `maxBlocksPerHost` to {limit}");
                if is_switched {
                    text += " and turn on strict affinity";
                }
                (text, raise.words(strict))
            }
            Setting::StrictAffinity(true) => (
                "turn on strict affinity".to_owned(),
                changes::set_strict_affinity(true),
            ),
            Setting::StrictAffinity(false) => (
                "turn off strict affinity".to_owned(),
                changes::set_strict_affinity(false),
            ),
        };
        let step = Step::run(text, command).with_subject("The new setting");
        if !(is_switched && after.strict_affinity) {
            return step;
        }
        step.after_checking("every future node can get a block without borrowing")
    }
}
