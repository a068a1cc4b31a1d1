//! The steps for each cause.

use std::collections::BTreeSet;

use ipam::audit::{AnyFinding, AnyFindingKind};
use ipam_accounting::Evidence as _;
use ipam_accounting::facts::Lookup;
use ipam_objects::wire::stored_kinds;

use super::Remedies;
use super::cause::{Cause, address};
use crate::calico_node::restart_calico;
use crate::restarts::Restart;
use crate::room::require_strict_affinity;
use crate::step::first_steps;
use crate::trial::{Trial, edit_pool};
use crate::{Affected, Command, Lock, OperatorPresence, Step, changes, runbooks};

/// Maximum number of addresses in one command.
const MAX_NAMES: usize = 10;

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
            Cause::PoolsShareBlocks => vec![Step::see(
                format!(
                    "to end the overlap, which is not urgent, replace {}",
                    Affected::of(names(findings)).phrase(3)
                ),
                runbooks::OVERLAPPING_POOLS,
            )],
            Cause::BlockSize => self.avoid_other_blocks(&names(findings)),
            Cause::Unreserved => self.reserve_addresses(findings),
            Cause::NodeNetwork { .. } => self.reserve_network_of_nodes(findings),
            Cause::ServiceNetwork { .. } => self.reserve_network_of_services(findings),
            Cause::BlocksOverlap => vec![Step::see(
                "empty the smaller block, and do not delete it before",
                runbooks::OVERLAP,
            )],
            Cause::NodeBlock => vec![Step::see(
                "drain the pool, or get rid of the block",
                runbooks::OTHER_NETWORK,
            )],
            Cause::NodeBlockWithoutPool => vec![Step::see(
                "let the operator release the block once it is empty",
                runbooks::OTHER_NETWORK,
            )],
            Cause::UnreservedOnForeignNode => self.finish_migration(findings),
            Cause::DeletingPool(pool) => vec![Step::run(
                "see how to move the pods out of the pool",
                Command::ipamctl("drain").value(pool),
            )],
            Cause::Room(shortage) => self.room().steps(*shortage),
            Cause::TunnelWithoutRoom(family, shortage) => {
                self.make_room_for_tunnels(*family, *shortage, findings)
            }
            Cause::Borrowing(family) => self.end_borrowing(*family, findings),
            Cause::StrictAffinityRequired => self
                .trial
                .clone()
                .map_or_else(Trial::ask_doctor, require_strict_affinity),
            Cause::NodeAddressTaken => free_node_addresses(findings),
            Cause::TunnelMissing => restart_calico(
                names(findings),
                "assigns the address; if calico-node does not start, its log says why",
            ),
            Cause::OtherPlugin => self.replace_plugin(findings),
            Cause::DisabledPool(pool) => vec![Step::run(
                "see how to move the pods out of the pool, unless it is to be enabled again",
                Command::ipamctl("drain").value(pool),
            )],
            Cause::OutsidePools => self.restart(Restart {
                pods: self.pods_of(findings),
                effect: "gives each new pod an address of an enabled pool",
                ..Restart::default()
            }),
            Cause::PoolUnusable => first_steps(names(findings).into_iter().map(|pool| {
                let text = "correct the selector; a CIDR or block size cannot change, so then \
                            replace the pool with the command `drain`";
                edit_pool(&self.facts, pool, text)
            })),
            Cause::BadObject => first_steps(findings.iter().map(|finding| self.edit(finding))),
            Cause::SandboxesLeft => {
                first_steps(findings.iter().flat_map(|f| &f.pods).map(describe))
            }
            Cause::NodeNameUnknown => vec![Step::see(
                "find out under which name the plugin knows its node",
                runbooks::NODE_NAME,
            )],
            Cause::BlockInvalid => vec![Step::say(
                "find the program that writes the block, and check the clocks of the nodes",
            )],
            Cause::Index => vec![self.repair("correct the handles and affinities")],
            Cause::EmptyBlock => vec![self.repair("delete the empty blocks, which is not urgent")],
            Cause::IndexKept => vec![Step::say(
                "do nothing for now: no repair changes these objects while an opt-out covers them, \
                 or an address of their block is in use",
            )],
            Cause::TunnelLeft => restart_calico(
                self.holders(findings),
                "releases the tunnel addresses that it does not use",
            ),
            Cause::ServiceGone => release_unowned(findings),
            Cause::NodeNotReady => delete_nodes(
                names(findings),
                "makes its addresses leaks that can be released",
            ),
            Cause::ReservedAllocated => vec![Step::say(
                "do nothing: the address is not assigned again once its owner has ended",
            )],
            Cause::OtherIpam => vec![Step::say("do nothing: those pods need no allocation")],
            Cause::Unknown => Vec::new(),
        }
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
            return Step::say("wait: the operator corrects this after its next audits");
        }
        let text = match self.facts.operator {
            OperatorPresence::Present(state) if !state.enforces || !state.repairs_index => format!(
                "{text}, as the operator does only with `mode: enforce` and `gc.indexRepair: repair`"
            ),
            _ => text.into(),
        };
        Step::run(text, changes::repair()).with_effect("waits 15 minutes for its second read")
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
            format!("find out which plugin is meant to serve {place}"),
            runbooks::OTHER_PLUGIN,
        )];
        let mut pods = self.pods_of(findings);
        pods.retain(|pod| {
            let Lookup::Seen(facts) = cache.pod(*pod) else {
                return false;
            };
            let node = facts.node.and_then(|node| cache.node_facts(node));
            node.is_some_and(|node| node.host.has_calico_node || !node.tunnels.is_empty())
        });
        steps.extend(self.restart(Restart {
            pods,
            effect: "gives each new pod an address from Calico",
            condition: Some("Calico is meant, and its file is now the first in /etc/cni/net.d"),
            ..Restart::default()
        }));
        steps
    }

    fn edit(&self, finding: &AnyFinding) -> Step {
        let kind = finding.object.kind.as_str();
        let mut stored = stored_kinds(self.facts.group).into_iter();
        let resource = match stored.find(|(name, _)| *name == kind) {
            Some((_, plural)) => self.facts.resource(plural),
            None => kind.to_lowercase(),
        };
        let edit = changes::edit().value(resource);
        let text = "correct the object; until then, nothing related to it is released";
        match finding.object.name.split_once('/') {
            _ if finding.object.name.ends_with('?') => Step::say(text),
            Some((namespace, name)) => {
                Step::run(text, edit.words("-n").value(namespace).value(name))
            }
            None => Step::run(text, edit.value(&finding.object.name)),
        }
    }
}

fn describe((namespace, name): &(String, String)) -> Step {
    Step::run(
        "find what makes the sandbox fail, and correct it; once the pod is deleted, its addresses \
         are leaks that can be released",
        Command::kubectl("describe pod -n")
            .value(namespace)
            .value(name),
    )
}

/// Returns the steps that delete Nodes. One command names one Node, because each is a decision.
fn delete_nodes(nodes: BTreeSet<&str>, effect: &str) -> Vec<Step> {
    first_steps(nodes.into_iter().map(|node| {
        let delete = changes::delete_node(node);
        let that = format!("the machine of {node} is gone for good, and not just down");
        Step::run(format!("delete Node {node}"), delete)
            .with_effect(effect)
            .after_checking(that)
    }))
}

fn free_node_addresses(findings: &[&AnyFinding]) -> Vec<Step> {
    let stuck = of_kind(findings, AnyFindingKind::TunnelMissing);
    let mut dead = names(&of_kind(findings, AnyFindingKind::NodeNotReady));
    dead.extend(stuck.iter().flat_map(|f| &f.nodes).map(String::as_str));
    let mut steps = delete_nodes(dead, "leaves its address to the node that has it now");
    steps.extend(restart_calico(names(&stuck), "lets it start"));
    steps
}

fn release_unowned(findings: &[&AnyFinding]) -> Vec<Step> {
    let ips: Vec<_> = findings.iter().copied().filter_map(address).collect();
    first_steps(ips.chunks(MAX_NAMES).map(|ips| {
        Step::run(
            "release the addresses, as the controller `loadbalancer` of calico-kube-controllers \
             would if it ran",
            changes::release().words("--unowned").values(ips),
        )
    }))
}
