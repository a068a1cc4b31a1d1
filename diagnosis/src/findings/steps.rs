//! The steps for each cause.

use std::collections::BTreeSet;

use ipam::audit::{AnyFinding, AnyFindingKind, FindingKind, ObjectName};
use ipam_objects::wire::stored_kinds;

use super::Remedies;
use super::cause::Cause;
use crate::calico_node::restart_calico;
use crate::fatal_reservation::{CORRECTION, see_unless_fatal};
use crate::restarts::Restart;
use crate::room::require_strict_affinity;
use crate::step::first_steps;
use crate::trial::{Trial, edit_pool};
use crate::{Affected, Command, Facts, Lock, Step, changes, cut_off, runbooks};

/// Maximum number of addresses or nodes in one command.
pub(super) const MAX_NAMES: usize = 10;

/// Returns the names of the objects that findings are about, each once.
fn names<'f>(findings: &[&'f AnyFinding]) -> BTreeSet<&'f str> {
    findings.iter().map(|f| f.object.name.as_str()).collect()
}

fn of_kind<'f>(findings: &[&'f AnyFinding], kind: AnyFindingKind) -> Vec<&'f AnyFinding> {
    findings
        .iter()
        .copied()
        .filter(|f| f.kind == kind)
        .collect()
}

impl Remedies<'_> {
    /// Returns what to do about findings that have this cause.
    pub(super) fn steps(&self, cause: &Cause, findings: &[&AnyFinding]) -> Vec<Step> {
        let steps = self.own_steps(cause, findings).into_iter();
        let guard = self.facts.release_guard();
        steps.map(|step| guard.apply(step)).collect()
    }

    /// Returns the steps that end a cause if it is the only one.
    fn own_steps(&self, cause: &Cause, findings: &[&AnyFinding]) -> Vec<Step> {
        match cause {
            Cause::AssignerUnknown => crate::assigner::steps(&self.facts),
            Cause::SharedAddress => self.restart_strangers(findings),
            Cause::Unallocated => {
                self.protect(&crate::unprotected::cases_of(&self.facts, findings))
            }
            Cause::PoolsOverlap => {
                // The findings of this cause may be only the symptoms of the overlap.
                let all: Vec<_> = self.facts.findings.unwrap_or_default().iter().collect();
                let all = [findings, &all].concat();
                self.disable_overlapping(&names(&of_kind(&all, AnyFindingKind::PoolsOverlap)))
            }
            Cause::PoolsShareBlocks => vec![see_unless_fatal(
                &self.facts,
                &format!(
                    "replace {} to remove the overlap",
                    Affected::of(names(findings)).phrase(3)
                ),
                runbooks::OVERLAPPING_POOLS,
            )],
            Cause::BlockSize => self.avoid_other_blocks(&names(findings)),
            Cause::Unreserved => self.reserve_addresses(findings),
            Cause::NodeNetwork { .. } => self.reserve_network_of_nodes(findings),
            Cause::ServiceNetwork { .. } => self.reserve_network_of_services(findings),
            Cause::BlocksOverlap => vec![see_unless_fatal(
                &self.facts,
                "move all pods out of the smaller block, and do not delete the block until it is \
                 empty",
                runbooks::OVERLAP,
            )],
            Cause::NodeBlock => vec![see_unless_fatal(
                &self.facts,
                "drain the pool or remove the block",
                runbooks::OTHER_NETWORK,
            )],
            Cause::NodeBlockWithoutPool => vec![Step::see(
                "wait until the block is empty, and let the operator release it",
                runbooks::OTHER_NETWORK,
            )],
            Cause::UnreservedOnForeignNode => self.finish_migration(findings),
            Cause::DeletingPool(pool) => vec![Step::run(
                "see how to move the pods out of the pool",
                Command::ipamctl("drain").value(pool),
            )],
            Cause::Room(shortage) => self.room().steps(*shortage),
            Cause::TunnelWithoutRoom(shortage) => {
                self.make_room_for_tunnels(*shortage, findings)
            }
            Cause::Borrowing(family) => self.end_borrowing(*family, findings),
            Cause::StrictAffinityRequired => self
                .trial
                .clone()
                .map_or_else(Trial::ask_doctor, require_strict_affinity),
            Cause::NodeAddressTaken => free_node_addresses(&self.facts, findings),
            Cause::TunnelMissing => restart_calico(
                &self.facts,
                names(findings),
                "assigns the node's tunnel address. If calico-node does not start, check its log",
            ),
            Cause::OtherPlugin => self.replace_plugin(findings),
            Cause::DisabledPool(pool) => match self.tunnels_lost_with(pool) {
                Some(lost) => self.cure(cause, || lost.steps(&self.facts)),
                None => vec![Step::run(
                    "unless you plan to enable the pool again, see how to move the pods out of it",
                    Command::ipamctl("drain").value(pool),
                )],
            },
            Cause::StaleAffinity => self.delete_stale_affinities(findings),
            Cause::DeletedPool(family) => {
                let restoration = || cut_off::restoration(&self.facts, *family).into_iter().collect();
                let first = self.cure(cause, restoration);
                let condition = (!first.is_empty()).then_some("the pool cannot be restored");
                [first, self.move_into_pools(findings, condition)].concat()
            }
            Cause::OutsidePools => self.move_into_pools(findings, None),
            Cause::PoolUnusable => first_steps(names(findings).into_iter().map(|pool| {
                let text =
                    "correct the pool's selector if it is invalid. If the CIDR or block size is \
                     invalid, replace the pool with the `drain` command, because these fields \
                     cannot be changed";
                edit_pool(&self.facts, pool, text)
            })),
            Cause::InvalidReservation => self.edit_each(findings, CORRECTION),
            Cause::BadObject => self.edit_each(
                findings,
                "correct the object. Until you do, no address related to the object is released",
            ),
            Cause::SandboxesLeft => {
                first_steps(findings.iter().flat_map(|f| &f.pods).map(describe))
            }
            Cause::NodeNameUnknown => vec![Step::see(
                "find out which node name the CNI plugin uses",
                runbooks::NODE_NAME,
            )],
            Cause::BlockInvalid => vec![Step::say(
                "find out which program writes the block, and check that the node clocks are \
                 correct",
            )],
            Cause::Index => {
                let mut repair = self.repair("repair the handles and block affinities");
                let is_of_machine = |finding: &&AnyFinding| finding.object.name.contains(".vmi.");
                if repair.command.is_some() && findings.iter().any(is_of_machine) {
                    repair = repair.after_checking("no virtual machine is waiting for an address");
                }
                vec![repair]
            }
            Cause::EmptyBlock => vec![self.repair("delete the empty blocks when convenient")],
            Cause::IndexKept => vec![Step::say(
                "no action is needed yet. These objects are not repaired while an opt-out covers \
                 them or while an address in their block is in use",
            )],
            Cause::TunnelLeft => self.release_tunnel_addresses(findings),
            Cause::ServiceGone => self.release_unowned(findings),
            Cause::NodeNotReady => vec![Step::run(
                "find out why the node is not ready",
                Command::kubectl("describe node").values(names(findings).iter().take(MAX_NAMES)),
            )],
            Cause::ReservedAllocated => vec![Step::say(
                "no action is needed. The address will not be assigned again after its current \
                 owner releases it",
            )],
            Cause::OtherIpam => vec![Step::say(
                "no action is needed, because these pods do not need a Calico allocation",
            )],
            Cause::Unknown => Vec::new(),
        }
    }

    fn cure(&self, cause: &Cause, find: impl FnOnce() -> Vec<Step>) -> Vec<Step> {
        self.cures
            .borrow_mut()
            .entry(cause.clone())
            .or_insert_with(find)
            .clone()
    }

    fn move_into_pools(&self, findings: &[&AnyFinding], condition: Option<&str>) -> Vec<Step> {
        self.restart(Restart {
            pods: self.pods_of(findings),
            effect: "gives each replacement pod an address from an enabled pool",
            condition,
            ..Restart::default()
        })
    }

    /// calico-node changes nothing at its start while the address that its node reports is valid.
    fn release_tunnel_addresses(&self, findings: &[&AnyFinding]) -> Vec<Step> {
        let unused = of_kind(findings, AnyFindingKind::Basic(FindingKind::TunnelUnused));
        let effect = "releases the tunnel addresses that the node no longer uses";
        let mut steps = restart_calico(&self.facts, self.holders(&unused), effect);
        if unused.len() < findings.len() {
            let text = "free the spare tunnel addresses, which a restart alone does not do";
            steps.push(see_unless_fatal(&self.facts, text, runbooks::SPARE_TUNNEL));
        }
        steps
    }

    /// Returns whether the operator corrects handles and affinities by itself.
    pub(super) fn is_repaired_by_operator(&self) -> bool {
        let is_locked = matches!(self.facts.lock, Lock::Locked { .. });
        self.facts.operator.state().is_some_and(|state| {
            state.writes() && state.repairs_index && !state.grace.grace.is_zero() && !is_locked
        })
    }

    fn repair(&self, text: &str) -> Step {
        if self.is_repaired_by_operator() {
            return Step::say(
                "wait for the operator, which repairs these objects after its next consistency \
                 checks",
            );
        }
        Step::run(text, changes::repair()).with_effect(
            "takes 15 minutes, because `repair` confirms the findings before changing anything",
        )
    }

    /// The files of a node are unknown, so only a person can give Calico precedence there.
    fn replace_plugin(&self, findings: &[&AnyFinding]) -> Vec<Step> {
        let cache = self.facts.cache;
        let nodes = names(&of_kind(findings, AnyFindingKind::OtherPlugin));
        let place = match nodes.len() {
            0 => "the node".into(),
            _ => Affected::of(nodes).phrase(3),
        };
        let mut steps = vec![Step::see(
            format!("find out which CNI plugin should be used on {place}"),
            runbooks::OTHER_PLUGIN,
        )];
        let mut pods = self.pods_of(findings);
        pods.retain(|pod| {
            let node = self
                .facts
                .node_of(*pod)
                .and_then(|node| cache.node_facts(node));
            node.is_some_and(|node| node.host.has_calico_node || !node.tunnels.is_empty())
        });
        steps.extend(self.restart(Restart {
            pods,
            effect: "gives each replacement pod an address from Calico",
            condition: Some(
                "the node should use Calico, and that Calico's configuration is now the first file \
                 in /etc/cni/net.d",
            ),
            ..Restart::default()
        }));
        steps
    }

    fn edit_each(&self, findings: &[&AnyFinding], text: &str) -> Vec<Step> {
        let objects: BTreeSet<_> = findings.iter().map(|finding| &finding.object).collect();
        first_steps(objects.into_iter().map(|object| self.edit(object, text)))
    }

    fn edit(&self, object: &ObjectName, text: &str) -> Step {
        let kind = object.kind.as_str();
        let mut stored = stored_kinds(self.facts.group).into_iter();
        let resource = match stored.find(|(name, _)| *name == kind) {
            Some((_, plural)) => self.facts.resource(plural),
            None => kind.to_lowercase(),
        };
        let edit = changes::edit().value(resource);
        match object.name.split_once('/') {
            _ if object.name.ends_with('?') => Step::say(text),
            Some((namespace, name)) => {
                Step::run(text, edit.words("-n").value(namespace).value(name))
            }
            None => Step::run(text, edit.value(&object.name)),
        }
    }
}

fn describe((namespace, name): &(String, String)) -> Step {
    Step::run(
        "find out why the pod's sandbox fails, and fix the cause. After the pod is deleted, its \
         addresses become leaks and can be released",
        Command::kubectl("describe pod -n")
            .value(namespace)
            .value(name),
    )
}

/// Returns the steps that delete Nodes. One command names one Node, because each is a decision.
fn delete_nodes(nodes: BTreeSet<&str>) -> Vec<Step> {
    first_steps(nodes.into_iter().map(|node| {
        let delete = changes::delete_node(node);
        let that = format!(
            "the machine behind node {node} has been permanently removed or renamed, and is not just down"
        );
        Step::run(format!("delete Node {node}"), delete)
            .with_effect("removes the conflict with the node that now has the same address")
            .after_checking(that)
    }))
}

fn free_node_addresses(facts: &Facts<'_>, findings: &[&AnyFinding]) -> Vec<Step> {
    let stuck = of_kind(findings, AnyFindingKind::TunnelMissing);
    let mut dead = names(&of_kind(findings, AnyFindingKind::NodeNotReady));
    dead.extend(stuck.iter().flat_map(|f| &f.nodes).map(String::as_str));
    let mut steps = delete_nodes(dead);
    steps.extend(restart_calico(
        facts,
        names(&stuck),
        "lets calico-node start now that the conflict is gone",
    ));
    steps
}
