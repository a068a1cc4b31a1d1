//! The text and the commands of each kind of change, with all of its conditions.

use ipam::model::{ConfigKind, Pool};
use ipam::pools::Use;
use ipam_accounting::inventory::Trust;
use ipam_objects::capabilities::CalicoRelease;
use ipam_objects::wire::{PoolControllers, Wire as _};
use ipnet::IpNet;
use serde_json::json;

use super::{Change, Setting, Trial};
use crate::{Affected, Command, Facts, Step};

/// Where the Tigera operator has its list of pools.
pub(crate) const POOL_LIST: &str =
    "spec.calicoNetwork.ipPools of the Installation, or the Helm values that it comes from";

/// Selector by which a pool is closed where it cannot be disabled.
const NO_NODE: &str = "!all()";

/// Why a pool of the Tigera operator is changed elsewhere.
const WOULD_UNDO: &str = "the Tigera operator manages the pool, and would undo a direct change";

/// Returns whether only those pods get addresses of a pool that name it.
pub(crate) fn serves_only_by_name(pool: &Pool) -> bool {
    pool.manual || pool.node_selector.trim() == NO_NODE
}

/// Returns the command that edits the settings of the Tigera operator.
pub(crate) fn edit_installation() -> Command {
    Command::kubectl("edit installation.operator.tigera.io/default")
}

/// Returns the step in which a person corrects a pool.
pub(crate) fn edit_pool(facts: &Facts<'_>, pool: &str, text: &str) -> Step {
    if facts.is_managed(pool) {
        return Step::run(format!("in {POOL_LIST}, {text}"), edit_installation());
    }
    let edit = Command::kubectl("edit").value(facts.resource("ippools"));
    Step::run(text, edit.value(pool))
}

/// Returns the step that has `simulate` try the reservation of `what`. Without `nets`, a person must
/// supply the range.
pub(crate) fn check_reservation(what: &str, nets: &[IpNet]) -> Step {
    let text = format!(
        "check that the pools keep room without {what}, and run what this prints to create an \
         IPReservation"
    );
    if nets.is_empty() {
        let text = format!("{text}, without which its future addresses stay unprotected");
        let simulate = Command::simulate_reservation();
        return Step::run(text, simulate).after_checking(format!("CIDR is {what}"));
    }
    let nets = Vec::from_iter(nets.iter().map(IpNet::to_string));
    Step::run(
        text,
        Command::ipamctl("simulate --reserve").value(nets.join(",")),
    )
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
        let unseen = Vec::from_iter(unseen.map(|(kind, _)| kind));
        (!unseen.is_empty()).then(|| unseen.join(" or "))
    }

    fn pool_object(&self, pool: &str) -> String {
        format!("{}/{pool}", self.resource("ippools"))
    }
}

fn patch(object: &str, patch: &serde_json::Value) -> Command {
    let command = Command::kubectl("patch").value(object);
    command.words("--type merge -p").value(patch)
}

impl Trial<'_> {
    /// Returns the steps of a change that has passed its checks.
    pub(super) fn steps_of(&self, change: &Change) -> Vec<Step> {
        let facts = self.facts();
        match change {
            Change::Cool | Change::Release(_) | Change::FreeBlocks(_) => Vec::new(),
            Change::Adopt => {
                let text = "allocate the addresses that are in use, but count as free";
                vec![Step::run(text, Command::ipamctl("adopt"))]
            }
            Change::AddPool(pool) => vec![pool.step(facts)],
            Change::Enable(pool) => {
                let mut that = format!("pool {pool} is not being drained");
                if let Some(unseen) = facts.unseen_users() {
                    that += &format!(", and that no {unseen} that was not read uses its range");
                }
                vec![self.enable(pool).after_checking(that)]
            }
            Change::Reopen(pool) => vec![self.enable(pool)],
            Change::Disable { pool, .. } => self.disable(pool),
            Change::Delete(pool) => vec![self.delete(pool)],
            Change::Reserve { prefix, nets } => vec![self.reserve(prefix, nets)],
            Change::Configure(setting) => vec![self.configure(*setting)],
        }
    }

    /// Returns the step that changes a setting of a pool of the Tigera operator.
    fn set_in_installation(&self, pool: &str, setting: &str) -> Step {
        let cidr = self
            .cidr_of(pool)
            .map_or(pool.into(), |cidr| cidr.to_string());
        let text = format!("{WOULD_UNDO}, so set {setting} for {cidr} in {POOL_LIST}");
        Step::run(text, edit_installation())
    }

    fn enable(&self, pool: &str) -> Step {
        let facts = self.facts();
        if !facts.can_disable(pool) {
            return self.set_in_installation(pool, "the earlier nodeSelector");
        }
        if facts.is_managed(pool) {
            return self.set_in_installation(pool, "`disableNewAllocations: false`");
        }
        let command = patch(
            &facts.pool_object(pool),
            &json!({"spec": {"disabled": false}}),
        );
        Step::run(format!("enable pool {pool}"), command)
    }

    fn disable(&self, pool: &str) -> Vec<Step> {
        let facts = self.facts();
        let object = facts.pool_object(pool);
        if !facts.is_managed(pool) {
            let command = patch(&object, &json!({"spec": {"disabled": true}}));
            return vec![Step::run("disable the pool", command)];
        }
        let setting;
        let result;
        if facts.can_disable(pool) {
            setting = "`disableNewAllocations: true`".into();
            result = "{.spec.disabled}=true".into();
        } else {
            setting = format!("`nodeSelector: \"{NO_NODE}\"`");
            result = format!("{{.spec.nodeSelector}}={NO_NODE}");
        }
        let wait = Command::kubectl("wait").value(object).words("--for");
        let text = "go on only when the pool has changed: the operator needs Calico's API server for \
                    that";
        vec![
            self.set_in_installation(pool, &setting),
            Step::run(text, wait.value(format!("jsonpath={result}"))),
        ]
    }

    fn delete(&self, pool: &str) -> Step {
        let facts = self.facts();
        match self.cidr_of(pool) {
            Some(cidr) if facts.is_managed(pool) => {
                let text = format!(
                    "remove {cidr} from {POOL_LIST}. Keep the list, even if it is empty. The Tigera \
                     operator then deletes the pool"
                );
                Step::run(text, edit_installation())
            }
            _ => {
                let command = Command::kubectl("delete").value(facts.pool_object(pool));
                Step::run("delete the pool", command)
            }
        }
    }

    /// The name of the object is generated, so that it never replaces another one.
    fn reserve(&self, prefix: &str, nets: &[IpNet]) -> Step {
        let version = self.facts().group.api_version();
        let cidrs = Vec::from_iter(nets.iter().map(IpNet::to_string)).join("\", \"");
        let object = format!(
            "{{\"apiVersion\": \"{version}\", \"kind\": \"IPReservation\", \"metadata\": \
             {{\"generateName\": \"{prefix}-\"}}, \"spec\": {{\"reservedCIDRs\": [\"{cidrs}\"]}}}}"
        );
        let text = format!(
            "create an IPReservation for {}",
            Affected::of(nets).phrase(2)
        );
        Step::run(text, Command::kubectl("create -f -").with_input(object))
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
                let permit = json!({"spec": {"autoAllocateBlocks": true}});
                ("permit new blocks", patch(&object, &permit))
            }
            Setting::BlockLimit(limit) => {
                let raise = Command::ipamctl("configure --max-blocks-per-host").value(limit);
                let strict = if is_switched {
                    "--strict-affinity true"
                } else {
                    ""
                };
                ("raise the limit", raise.words(strict))
            }
            Setting::StrictAffinity(true) => (
                "switch strict affinity on",
                Command::ipamctl("configure --strict-affinity true"),
            ),
            Setting::StrictAffinity(false) => (
                "switch strict affinity off",
                Command::ipamctl("configure --strict-affinity false"),
            ),
        };
        let step = Step::run(text, command);
        if !(is_switched && after.strict_affinity) {
            return step;
        }
        step.after_checking("each future node can get a block, as none may borrow any more")
    }
}
