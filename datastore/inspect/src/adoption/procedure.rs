//! The adoption: the second read, the writes, and the check afterwards.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipam::adopt::{Adopt, Adopted as Written, Adoption};
use ipam::error::chain;
use ipam::{BlockCidr, Clock, Datastore, Error, HandleId, IpNet, Ipam, Release, StoreError};
use ipam_accounting::facts::WINDOWS_HANDLE;
use ipam_objects::facts::PodNetwork;

use super::case::{Case, Unadoptable, User, UserKind};
use super::second_read::plan_with_users;
use super::survey::Survey;
use super::users::{Found, Users, Wanted};

/// What has happened to an address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It is allocated to its user now.
    Adopted,
    /// The obstacle of its case has prevented that.
    NotAdopted,
    /// It was allocated, or its user has given it up, since the first read.
    Changed,
    /// It was adopted and released again, because its user has given it up meanwhile.
    Undone,
    /// A write has failed. Another adoption may succeed.
    Failed(Error),
}

/// A case with its outcome.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Adopted {
    /// The case, as of the last read that has shown it.
    pub case: Case,
    /// What has happened.
    pub outcome: Outcome,
}

/// A lost block that exists again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BlockResult {
    /// CIDR of the block.
    pub cidr: BlockCidr,
    /// Its owner.
    pub node: String,
    /// Why it still lacks a confirmed affinity.
    pub error: Option<Error>,
}

/// The result of an adoption.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// The wanted addresses, and those that were adopted with their lost block, sorted.
    pub addresses: Vec<Adopted>,
    /// The blocks that were restored.
    pub blocks: Vec<BlockResult>,
    /// Number of unprotected addresses that were not wanted.
    pub left_out: usize,
    /// Failures that leave every address protected, one line each.
    pub notes: Vec<String>,
}

impl Survey {
    /// Returns the wanted cases of a plan, and the other adoptable ones in the lost blocks that these
    /// restore: the node assigns from such a block at once.
    pub fn selected(&self, is_wanted: impl Fn(&Case) -> bool) -> Vec<Case> {
        let restores = |case: &Case| case.obstacle.map_or(case.lost_block, |_| None);
        let wanted = self.cases.iter().filter(|case| is_wanted(case));
        let blocks = BTreeSet::from_iter(wanted.filter_map(restores));
        let is_restored = |case: &Case| restores(case).is_some_and(|cidr| blocks.contains(&cidr));
        let cases = self.cases.iter();
        let cases = cases.filter(|case| is_wanted(case) || is_restored(case));
        cases.cloned().collect()
    }

    /// Returns the number of unprotected addresses other than the [selected](Self::selected) ones.
    pub fn left_out(&self, selected: &[Case]) -> usize {
        let count = |cases: &[Case]| cases.iter().filter(|case| case.is_unprotected()).count();
        count(&self.cases) - count(selected)
    }
}

/// Adopts the wanted cases that a second read confirms. `survey` must have all unprotected addresses,
/// because those of a lost block are adopted together.
///
/// # Errors
/// The objects cannot be read. Nothing was written.
pub async fn adopt<S: Datastore, C: Clock>(
    ipam: &Ipam<S, C>,
    users: &impl Users,
    survey: Survey,
    is_wanted: &(dyn Fn(&Case) -> bool + Sync),
) -> Result<Report, Error> {
    let mut results = BTreeMap::new();
    for case in survey.cases.iter().filter(|case| is_wanted(case)) {
        let case = case.clone();
        let outcome = Outcome::Changed;
        results.insert(case.ip, Adopted { case, outcome });
    }
    let (plan, before) = plan_with_users(ipam.store(), users, survey).await?;
    let cases = plan.selected(|case| results.contains_key(&case.ip));
    let mut report = Report {
        left_out: plan.left_out(&cases),
        ..Report::default()
    };
    let mut written = BTreeMap::new();
    if !plan.unfinished.is_empty() || cases.iter().any(|case| case.obstacle.is_none()) {
        let request = request(&cases, &before, &plan.foreign_nodes);
        let done = ipam.adopt(&request).await?;
        written = done.outcomes;
        for block in done.blocks {
            report.blocks.push(BlockResult {
                cidr: block.cidr,
                node: block.owner.name().into(),
                error: block.error,
            });
        }
        report.notes.extend(note_on_handles(&done.handles_behind));
    }
    let mut recorded = Vec::new();
    for mut case in cases {
        let written = written.remove(&case.ip);
        if let (Some(Written::Recorded(undo)), Some(user)) = (&written, case.users.first()) {
            let user = user.clone();
            let undo = undo.clone();
            recorded.push(Recorded { user, undo });
        }
        let outcome = outcome(&mut case, written);
        results.insert(case.ip, Adopted { case, outcome });
    }
    for ip in undo_ended(ipam, users, &recorded, &before, &mut report.notes).await {
        results
            .entry(ip)
            .and_modify(|r| r.outcome = Outcome::Undone);
    }
    report.addresses = results.into_values().collect();
    Ok(report)
}

fn note_on_handles(behind: &[(HandleId, String)]) -> Option<String> {
    let ((first, why), others) = behind.split_first()?;
    let handles = match others.len() {
        0 => first.to_string(),
        more => format!("{first} and {more} more"),
    };
    Some(format!(
        "`ipamctl repair` corrects the counts of handles that may be wrong now ({handles}): {why}"
    ))
}

fn request(cases: &[Case], found: &Found, foreign_nodes: &BTreeSet<String>) -> Adopt {
    let mut request = Adopt::default();
    for case in cases.iter().filter(|case| case.obstacle.is_none()) {
        if let Some(adoption) = adoption(case, found) {
            request.add(adoption);
        }
    }
    for (ip, users) in found.users() {
        for user in users.iter().filter(|user| !user.node.is_empty()) {
            let is_foreign = foreign_nodes.contains(&user.node)
                || user.obstacle.is_some_and(Unadoptable::is_of_other_ipam);
            let claimant = if is_foreign { "" } else { user.node.as_str() };
            request.avoid(ip, claimant);
        }
    }
    for (name, _) in found.nodes.iter().filter(|(_, node)| node.host.windows) {
        request.windows_node(name);
    }
    request
}

fn adoption(case: &Case, found: &Found) -> Option<Adoption> {
    let user = case.users.first()?;
    if let UserKind::Tunnel(tunnel) = user.kind {
        return Some(Adoption::tunnel(case.ip, &user.node, tunnel));
    }
    let ((namespace, name), pod) = found.pod_of(user)?;
    let adoption = Adoption::pod(case.ip, &user.node, namespace, name, case.handle.as_ref()?);
    Some(match pod.created {
        Some(created) => adoption.since(created),
        None => adoption,
    })
}

/// Returns the outcome of a case, and adds to the case what the write has found out.
fn outcome(case: &mut Case, written: Option<Written>) -> Outcome {
    match written {
        Some(Written::Recorded(_)) => Outcome::Adopted,
        Some(Written::Reserved) => {
            case.handle = Some(WINDOWS_HANDLE.into());
            Outcome::Adopted
        }
        Some(Written::Unchanged) => Outcome::Changed,
        Some(Written::Held) => {
            case.holder = Some("another owner, who has just got it".into());
            refuse(case, Unadoptable::Held)
        }
        Some(Written::Failed(Error::HandleHasOthers(..))) => {
            refuse(case, Unadoptable::TunnelHandleTaken)
        }
        Some(Written::Failed(e)) => Outcome::Failed(e),
        None if case.obstacle.is_some() => Outcome::NotAdopted,
        _ => Outcome::Failed(Error::InvalidArgument("the pod has no UID".into())),
    }
}

fn refuse(case: &mut Case, obstacle: Unadoptable) -> Outcome {
    case.obstacle = Some(obstacle);
    case.handle = None;
    Outcome::NotAdopted
}

/// An allocation that this adoption has made.
struct Recorded {
    user: User,
    undo: Release,
}

impl Recorded {
    /// Returns whether the sandbox or tunnel of the address is known to have ended between two reads.
    fn has_ended(&self, before: &Found, now: &Found) -> bool {
        let ip = self.undo.ip();
        if now.is_unsure(&self.user) {
            return false;
        }
        match (before.pod_of(&self.user), now.pod_of(&self.user)) {
            (Some((_, before)), Some((_, now))) => is_other_sandbox(ip, before, now),
            (Some(_), None) => true,
            (None, _) => {
                let node = now.nodes.get(&self.user.node);
                node.is_none_or(|node| node.tunnels.iter().all(|tunnel| tunnel.ip != ip))
            }
        }
    }
}

/// Returns whether the sandbox that had an address has ended. A container that has stopped does not
/// show that: the kubelet starts it again in the same sandbox.
fn is_other_sandbox(ip: IpAddr, before: &PodNetwork, now: &PodNetwork) -> bool {
    // The kubelet creates the object of a static pod again without touching its sandbox.
    if now.facts.mirror && before.uid != now.uid {
        return !now.status.is_empty() && !now.status.contains(&ip);
    }
    // The plugin writes its annotations before the kubelet writes the status. Rolled back ones
    // are cleared by a repeated deletion of the earlier sandbox, which says nothing about this one.
    let plugin_has_left = (now.lacks_network && before.annotated.contains(&ip))
        || (now.container != before.container && !now.annotated.contains(&ip));
    before.uid != now.uid || !now.has_sandbox() || !now.status.contains(&ip) || plugin_has_left
}

/// Returns the releases of the allocations whose user has left, and that nobody else reports.
async fn ended(
    users: &impl Users,
    recorded: &[Recorded],
    before: &Found,
) -> Result<Vec<Release>, StoreError> {
    let wanted = Wanted::named(recorded.iter().map(|r| &r.user));
    let now = users.read(&wanted).await?;
    let ended = Vec::from_iter(recorded.iter().filter(|r| r.has_ended(before, &now)));
    if ended.is_empty() {
        return Ok(Vec::new());
    }
    let addresses = ended.iter().map(|r| IpNet::from(r.undo.ip())).collect();
    let wanted = Wanted::named(ended.iter().map(|r| &r.user)).and_all_users_of(addresses);
    let now = users.read(&wanted).await?;
    let reporters = now.users();
    let is_unused = |r: &&Recorded| {
        let mut all = reporters.get(&r.undo.ip()).into_iter().flatten();
        // The status of the same pod may still show the address of its ended sandbox.
        r.has_ended(before, &now) && all.all(|user| user.is(&r.user) && uid(user) == uid(&r.user))
    };
    let unused = ended.into_iter().filter(is_unused);
    Ok(unused.map(|r| r.undo.clone()).collect())
}

fn uid(user: &User) -> Option<&str> {
    user.pod()?.uid.as_deref()
}

/// Reads the users again, and releases what was adopted for those that have left. Returns these
/// addresses.
async fn undo_ended<S: Datastore, C: Clock>(
    ipam: &Ipam<S, C>,
    users: &impl Users,
    recorded: &[Recorded],
    before: &Found,
    notes: &mut Vec<String>,
) -> Vec<IpAddr> {
    if recorded.is_empty() {
        return Vec::new();
    }
    let released = match ended(users, recorded, before).await {
        Ok(releases) if releases.is_empty() => return Vec::new(),
        Ok(releases) => ipam.without_cleanup().release_ips(&releases).await,
        Err(e) => Err(e.into()),
    };
    let report = match released {
        Ok(report) => report,
        Err(e) => {
            let why = chain(&e);
            notes.push(format!(
                "the addresses of pods that have ended during the adoption stay as leaks: {why}"
            ));
            return Vec::new();
        }
    };
    notes.extend(note_on_handles(&report.handles_behind));
    let mut undone = Vec::new();
    for (ip, outcome) in report.outcomes {
        let why = match outcome {
            ipam::Outcome::Failed(e) => chain(&e),
            ipam::Outcome::Unknown(e) => chain(&e),
            // Otherwise the plugin has released the address already.
            ipam::Outcome::Released | ipam::Outcome::AlreadyFree | ipam::Outcome::Stale(_) => {
                undone.push(ip);
                continue;
            }
        };
        notes.push(format!(
            "{ip} is no longer used, and stays as a leak: {why}"
        ));
    }
    undone
}
