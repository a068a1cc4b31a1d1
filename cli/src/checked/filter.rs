//! Selection of the problems that `check` shows, and that `release` and `adopt` act on.

use clap::{Args, ValueEnum};
use ipam::audit::{AnyFinding, AnyFindingKind, FindingKind, SubjectRow};
use ipam_accounting::facts::{Attrs, Lookup};
use ipam_accounting::inventory::{BlockOwner, NO_POOL};
use ipam_accounting::{Evidence as _, Verdict, VerdictKind};
use ipam_diagnosis::Command;
use ipam_inspect::adoption::Case;
use ipam_objects::names::cidr_name;
use ipam_objects::text::{node_name, pool_name};
use ipnet::IpNet;

use super::CheckedAllocation;
use crate::Error;
use crate::args::NamespaceArgs;
use crate::snapshot::Loaded;

/// Options that select problems.
#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "Filters")]
pub struct FilterArgs {
    /// Select only this node's allocations and blocks.
    #[arg(long, value_name = "NAME", value_parser = node_name)]
    pub node: Option<String>,

    /// Select only what concerns a namespace.
    #[command(flatten)]
    pub scope: NamespaceArgs,

    /// Select only results for this pool.
    #[arg(long, value_name = "NAME", value_parser = pool_name)]
    pub pool: Option<String>,

    /// Select only problems with this status (such as `leaked`), rule (such as `pod-gone`) or
    /// finding (such as `handle-count`). Can be repeated.
    #[arg(long, value_name = "KIND", value_parser = parse_kind, value_delimiter = ',')]
    pub kind: Vec<String>,

    /// Show only this part of the result.
    #[arg(long, value_enum, value_name = "PART")]
    pub only: Option<Part>,
}

/// Part of the result that `--only` selects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Part {
    /// Leaked addresses.
    Leaked,
    /// Inconsistencies between IPAM objects.
    Findings,
    /// Leaked addresses on deleted nodes.
    Departed,
}

#[derive(Debug, thiserror::Error)]
#[error(
    "expected a status, rule or finding, such as leaked, pod-gone or handle-count \
     (docs/reference/rules.md lists the rules)"
)]
struct UnknownKind;

/// Checks the name of a verdict, rule or finding: a misspelled one would find no problem.
fn parse_kind(text: &str) -> Result<String, UnknownKind> {
    let text = text.trim().to_lowercase();
    let is_named = |name: &str| name == text;
    let known = Verdict::all().any(|v| is_named(v.kind().as_str()) || is_named(v.rule()))
        || AnyFindingKind::all().any(|kind| is_named(kind.name()));
    if known { Ok(text) } else { Err(UnknownKind) }
}

/// Returns whether a value is the wanted one, if any is wanted.
fn is_wanted(wanted: &Option<String>, value: Option<&str>) -> bool {
    wanted.as_deref().is_none_or(|wanted| value == Some(wanted))
}

impl FilterArgs {
    /// Returns whether the options select all problems.
    pub(crate) fn is_empty(&self) -> bool {
        let names = [&self.node, &self.scope.namespace, &self.pool];
        names.into_iter().all(Option::is_none) && self.kind.is_empty() && self.only.is_none()
    }

    /// Returns whether `--only` selects nothing but leaks.
    pub(crate) fn selects_only_leaks(&self) -> bool {
        matches!(self.only, Some(Part::Leaked | Part::Departed))
    }

    /// Returns the options that select by node, namespace and pool, and not by verdict.
    pub(crate) fn by_place(&self) -> Self {
        Self {
            kind: Vec::new(),
            only: self.only.filter(|part| *part == Part::Findings),
            ..self.clone()
        }
    }

    /// Adds the options that `release --all-leaked` needs to select the same leaks.
    pub(crate) fn append_to(&self, mut command: Command) -> Command {
        let options = [
            ("--node", &self.node),
            ("--namespace", &self.scope.namespace),
            ("--pool", &self.pool),
        ];
        for (option, value) in options {
            if let Some(value) = value {
                command = command.words(option).value(value);
            }
        }
        if !self.kind.is_empty() {
            command = command.words("--kind").value(self.kind.join(","));
        }
        if self.only == Some(Part::Departed) {
            command = command.words("--only departed");
        }
        command
    }

    /// Requires that the selected node and pool are known: with a misspelled name, `check` would
    /// find no problem.
    ///
    /// # Errors
    /// No object names the node or pool.
    pub(crate) fn require_known(&self, loaded: &Loaded) -> Result<(), Error> {
        if let Some(node) = &self.node
            && loaded.cache.node_id(node).is_none()
        {
            return Err(Error::NotFound(format!("node {node}")));
        }
        if let Some(pool) = &self.pool
            && pool != NO_POOL
            && !loaded.pools().iter().any(|row| row.key == *pool)
        {
            return Err(Error::NotFound(format!("pool {pool}")));
        }
        loaded.note_unknown(&self.scope);
        Ok(())
    }

    fn selects_any_kind(&self, kinds: &[&str]) -> bool {
        self.kind.is_empty() || self.kind.iter().any(|k| kinds.contains(&k.as_str()))
    }

    /// Returns whether an address is selected.
    pub(crate) fn selects(&self, loaded: &Loaded, a: &CheckedAllocation) -> bool {
        self.selects_with(loaded, a, &a.attributes)
    }

    /// Does the same as [`Self::selects`] for an allocation whose attributes are given separately.
    pub(crate) fn selects_with(
        &self,
        loaded: &Loaded,
        a: &CheckedAllocation,
        attributes: &Attrs,
    ) -> bool {
        let block_owner = || {
            a.block
                .parse()
                .ok()
                .and_then(|cidr| owning_node(loaded, cidr))
        };
        let has_departed = || {
            let node = a.node.as_deref().and_then(|n| loaded.cache.node_id(n));
            node.is_some_and(|node| loaded.cache.node(node).is_absent())
        };
        let on_node = self.node.is_none()
            || is_wanted(&self.node, a.node.as_deref())
            || is_wanted(&self.node, block_owner().as_deref());
        self.only != Some(Part::Findings)
            && (!self.selects_only_leaks() || a.verdict == VerdictKind::Leaked)
            && (self.only != Some(Part::Departed) || has_departed())
            && on_node
            && is_wanted(&self.pool, a.pool.as_deref())
            && self
                .scope
                .selects(attributes.get("namespace").map(String::as_str))
            && self.selects_any_kind(&[a.verdict.as_str(), a.rule])
    }

    /// Returns whether an address is selected that is not allocated to its user.
    pub(crate) fn selects_case(&self, loaded: &Loaded, case: &Case) -> bool {
        let mut kinds = vec![case.finding_kind().name()];
        if case.is_unprotected() || case.is_in_doubt() {
            kinds.push(FindingKind::UsedUnallocated.name());
        }
        let blocks = loaded.cache.blocks_with(case.ip);
        let owners = blocks.filter_map(|(_, block)| owning_node(loaded, block.cidr));
        let mut nodes = owners.chain(case.users.iter().map(|user| user.node.clone()));
        let mut namespaces = (case.users.iter()).map(|user| Some(user.pod()?.namespace.as_str()));
        !self.selects_only_leaks()
            && self.selects_any_kind(&kinds)
            && is_wanted(&self.pool, Some(case.pool.as_deref().unwrap_or(NO_POOL)))
            && nodes.any(|node| is_wanted(&self.node, Some(&node)))
            && namespaces.any(|namespace| self.scope.selects(namespace))
    }

    /// Returns whether a finding is selected.
    pub(crate) fn selects_finding(&self, loaded: &Loaded, finding: &AnyFinding) -> bool {
        if self.selects_only_leaks() || !self.selects_any_kind(&[finding.kind.name()]) {
            return false;
        }
        let blocks = concerned_blocks(loaded, finding);
        self.selects_namespace_of(finding)
            && self.selects_node_of(loaded, finding, &blocks)
            && self.selects_pool_of(loaded, finding, &blocks)
    }

    fn selects_namespace_of(&self, finding: &AnyFinding) -> bool {
        let mut namespaces = finding.pods.iter().map(|(namespace, _)| namespace.as_str());
        let object = &finding.object;
        let is_the_namespace = object.kind == "Namespace" && self.scope.selects(Some(&object.name));
        self.scope.selects(None)
            || is_the_namespace
            || namespaces.any(|name| self.scope.selects(Some(name)))
    }

    /// Returns whether a finding is about the selected node, or one of its pods, affinities or
    /// blocks.
    fn selects_node_of(&self, loaded: &Loaded, finding: &AnyFinding, blocks: &[IpNet]) -> bool {
        let Some(node) = self.node.as_deref() else {
            return true;
        };
        let is_its_affinity = match finding.subject.as_ref().map(|subject| &subject.row) {
            Some(SubjectRow::Affinity(owner, _)) => owner.name() == node,
            _ => false,
        };
        let is_the_node = finding.object.kind == "Node" && finding.object.name == node;
        let is_its_block = |cidr: &IpNet| owning_node(loaded, *cidr).as_deref() == Some(node);
        let is_named = finding.nodes.iter().any(|name| name == node);
        let runs_its_pod = finding
            .pods
            .iter()
            .any(|pod| node_of(loaded, pod) == Some(node));
        // No node starts a pod without a pool, or while its plugin fails on a reservation.
        let is_of_all =
            finding.kind == AnyFindingKind::NoPool || finding.object.kind == "IPReservation";
        is_its_affinity
            || is_the_node
            || is_named
            || runs_its_pod
            || is_of_all
            || blocks.iter().any(is_its_block)
    }

    /// Returns whether a finding is about the selected pool, or one of its blocks.
    fn selects_pool_of(&self, loaded: &Loaded, finding: &AnyFinding, blocks: &[IpNet]) -> bool {
        let Some(pool) = self.pool.as_deref() else {
            return true;
        };
        let is_the_pool = finding.object.kind == "IPPool" && finding.object.name == pool;
        let is_its_block = |cidr: &IpNet| loaded.cache.pool_text(*cidr) == pool;
        let is_named = finding.pools.iter().any(|name| name == pool);
        is_the_pool || is_named || blocks.iter().any(is_its_block)
    }
}

/// Returns the node of a pod.
fn node_of<'a>(loaded: &'a Loaded, (namespace, name): &(String, String)) -> Option<&'a str> {
    let cache = &loaded.cache;
    match cache.pod(cache.pod_id(namespace, name)?) {
        Lookup::Seen(pod) => Some(cache.node_text(pod.node?)),
        _ => None,
    }
}

/// Returns the node that owns a block.
fn owning_node(loaded: &Loaded, cidr: IpNet) -> Option<String> {
    match loaded.cache.block_of(cidr)?.1.owner {
        BlockOwner::Host(node) => Some(loaded.cache.node_text(node).into()),
        BlockOwner::Virtual | BlockOwner::Nobody => None,
    }
}

/// Returns the blocks that a finding concerns.
fn concerned_blocks(loaded: &Loaded, finding: &AnyFinding) -> Vec<IpNet> {
    match finding.subject.as_ref().map(|subject| &subject.row) {
        Some(SubjectRow::Block(cidr) | SubjectRow::Affinity(_, cidr)) => return vec![cidr.net()],
        Some(SubjectRow::Handle(_, blocks)) => return blocks.iter().map(|b| b.net()).collect(),
        None => {}
    }
    if matches!(&*finding.object.kind, "Namespace" | "Node" | "IPPool") && finding.pods.is_empty() {
        return Vec::new();
    }
    let name = &finding.object.name;
    let cache = &loaded.cache;
    if matches!(
        finding.kind,
        AnyFindingKind::Basic(FindingKind::SandboxesLeft | FindingKind::NodeNameUnknown)
    ) {
        let pods = finding
            .pods
            .iter()
            .filter_map(|(ns, pod)| cache.pod_id(ns, pod));
        let allocations = pods.flat_map(|pod| cache.pod_allocations(pod));
        return allocations
            .filter_map(|at| Some(cache.block(at.block)?.cidr))
            .collect();
    }
    if let Ok(ip) = name.parse() {
        let blocks = loaded.cache.blocks_with(ip);
        return blocks.map(|(_, block)| block.cidr).collect();
    }
    let named = |cidr: &IpNet| cidr.to_string() == *name || cidr_name(*cidr) == *name;
    let blocks = loaded.cache.blocks().map(|(_, block)| block.cidr);
    blocks.filter(named).collect()
}
