//! Remedies for requests that are refused, whatever the pools have free.

use ipam::Error;
use ipam::capacity::by_name::serves_only_by_name;
use ipam::pools::{PoolError, enabled};
use ipam::selector::Labels;
use ipam_accounting::plural::quantity;

use super::Side;
use super::measure::Draft;
use crate::naming::{Defect, Unusable};
use crate::need::Need;
use crate::placement::Host;
use crate::room::Lack;
use crate::room::outcome::has_room;
use crate::trial::{Change, NewPool, POOL_LIST, Setting, Trial, edit_pool};
use crate::{Affected, Command, Facts, Step, runbooks};

/// Similarity, from 0 to 1, from which a name counts as a misspelling of another.
const SIMILAR: f64 = 0.7;
/// Number of pools whose selectors are quoted.
const QUOTED: usize = 3;

/// Returns the steps for a shortage that neither a release nor more addresses can end.
pub(super) fn for_refusal(
    facts: &Facts<'_>,
    draft: &Draft<'_>,
    side: Side<'_>,
) -> Option<Vec<Step>> {
    Some(match &side.key.lack {
        Lack::Unusable(unusable) => name_another_pool(facts, draft, side, unusable),
        Lack::Unselected if side.blocks_of_closed_pools(facts).is_empty() => {
            vec![compare_labels(facts, side)]
        }
        Lack::NeedsStrictAffinity => require_strict_affinity(draft.trial.clone()),
        Lack::Refused(_) => vec![for_error(facts, side.shortage.room.refusal.as_ref())],
        _ => return None,
    })
}

/// Returns the steps for Windows nodes in a cluster without strict affinity.
pub(crate) fn require_strict_affinity(mut trial: Trial<'_>) -> Vec<Step> {
    let change = Change::Configure(Setting::StrictAffinity(true));
    trial.advise(change, "lets Windows nodes get addresses")
}

/// Returns the step for a shortage for which no tried remedy is enough.
pub(super) fn last_resort(facts: &Facts<'_>, side: Side<'_>) -> Step {
    let Side { key, shortage } = side;
    if key.lack == Lack::Unselected {
        return compare_labels(facts, side);
    }
    if key.lack == Lack::SingleBlock {
        return Step::see(
            "run fewer pods on the Windows node, because a Windows node gets only one block",
            runbooks::LOW_ROOM,
        );
    }
    let node = shortage.needs.keys().next();
    let node = node.map(|pods| facts.cache.node_text(pods.node));
    Step::run(
        "find out what limits the node, because another pool with the same settings would not \
         help",
        Command::ipamctl("explain").value(format!("node/{}", node.unwrap_or_default())),
    )
}

/// The pool that replaces an unusable pool in a list.
enum Replacement {
    /// The list has a misspelling of this name.
    Similar(String),
    /// This is the first of the pools that have free addresses.
    Existing {
        pool: String,
        others: Vec<String>,
    },
    New(Box<NewPool>),
}

impl Replacement {
    /// Chooses a pool with free addresses: one with a similar name, or else the first, or else a
    /// new pool.
    fn choose(facts: &Facts<'_>, draft: &Draft<'_>, side: Side<'_>, wrong: &str) -> Self {
        let choices = pools_with_room(facts, &draft.trial, side);
        let exists = facts.pools.iter().any(|row| row.key == wrong);
        let similarity = |name: &&String| strsim::normalized_damerau_levenshtein(name, wrong);
        let meant = choices
            .iter()
            .filter(|name| !exists && similarity(name) >= SIMILAR)
            .max_by(|a, b| similarity(a).total_cmp(&similarity(b)));
        match (meant, choices.split_first()) {
            (Some(meant), _) => Self::Similar(meant.clone()),
            (None, Some((first, others))) => Self::Existing {
                pool: first.clone(),
                others: others.to_vec(),
            },
            (None, None) => Self::New(Box::new(draft.new_pool(facts, side))),
        }
    }

    fn name(&self) -> &String {
        match self {
            Self::Similar(pool) | Self::Existing { pool, .. } => pool,
            Self::New(pool) => &pool.name,
        }
    }

    /// Returns what a person must make sure of before the lists are changed.
    fn condition(&self, defect: Defect) -> String {
        let pool = self.name();
        match self {
            Self::Similar(_) => format!("{pool} is the intended pool"),
            Self::Existing { others, .. } => {
                let mut alternatives = Vec::new();
                if !others.is_empty() {
                    let others = Affected::of(others).phrase(4);
                    alternatives.push(format!("specify another pool ({others})"));
                }
                if matches!(defect, Defect::UnknownName | Defect::UnknownCidr) {
                    alternatives.push("create the missing pool".into());
                }
                let condition = format!("the pods should use pool {pool}");
                if alternatives.is_empty() {
                    return condition;
                }
                format!("{condition}. If not, {}", alternatives.join(" or "))
            }
            Self::New(_) => format!("pool {pool} exists"),
        }
    }
}

/// Returns the steps that replace an unusable pool by a pool with free addresses.
fn name_another_pool(
    facts: &Facts<'_>,
    draft: &Draft<'_>,
    side: Side<'_>,
    unusable: &Unusable,
) -> Vec<Step> {
    let wrong = unusable.entry.as_str();
    let replacement = Replacement::choose(facts, draft, side, wrong);
    let steps = match &replacement {
        Replacement::New(pool) => draft.trial.clone().advise(
            Change::AddPool(NewPool::clone(pool)),
            "is needed because no other pool has an address for these pods",
        ),
        Replacement::Similar(_) | Replacement::Existing { .. } => Vec::new(),
    };
    let new = replacement.name();
    let replace = |entries: &[String]| {
        let entries = entries.iter().map(|e| if e == wrong { new } else { e });
        entries.cloned().collect()
    };
    let namings = &side.shortage.namings;
    let mut naming = match namings.steps(facts, side.key.family, replace) {
        Ok(steps) => steps,
        Err(reservation) => return vec![reservation.instead_of("correct the list of pools")],
    };
    if let Some(step) = naming.first_mut() {
        step.conditions.push(replacement.condition(unusable.why));
    }
    [steps, naming].concat()
}

/// Returns the node and the need of the first pods of a side.
fn first_need<'s>(facts: &Facts<'_>, side: Side<'s>) -> Option<(Host, &'s Need)> {
    let pods = side.shortage.needs.keys().next()?;
    let need = pods
        .needs
        .iter()
        .find(|need| need.family == side.key.family)?;
    Some((Host::of(facts.cache, pods.node), need))
}

/// Returns the enabled pools in which the first pods of a side would get an address.
fn pools_with_room(facts: &Facts<'_>, trial: &Trial<'_>, side: Side<'_>) -> Vec<String> {
    let family = side.key.family;
    let mut pools: Vec<_> = enabled(facts.pools, family)
        .into_iter()
        .map(|pool| pool.name)
        .collect();
    if let Some((host, need)) = first_need(facts, side) {
        let mut capacity = trial.copy();
        pools.retain(|pool| {
            let need = Need::new(
                facts.pools,
                family,
                need.namespace.clone(),
                std::slice::from_ref(pool),
            );
            has_room(&mut capacity, trial, &host, &need)
        });
    }
    pools
}

/// Returns the step that sets the selectors of the pools beside the labels that they ask for.
fn compare_labels(facts: &Facts<'_>, side: Side<'_>) -> Step {
    let mut comparisons = Vec::new();
    if let Some((host, need)) = first_need(facts, side) {
        let node = format!("node {}", host.name);
        for other in enabled(facts.pools, side.key.family) {
            let Ok(of_nodes) = &other.node_selector else {
                continue;
            };
            let comparison = if serves_only_by_name(&other.pool) {
                "serves only pods that request it explicitly".into()
            } else if of_nodes.matches(&host.labels) {
                mismatch(
                    &other.pool.namespace_selector,
                    "the namespace",
                    &need.namespace,
                )
            } else {
                mismatch(&other.pool.node_selector, &node, &host.labels)
            };
            comparisons.push(format!("Pool {} {comparison}", other.name));
        }
    }
    let more = comparisons.len().saturating_sub(QUOTED);
    comparisons.truncate(QUOTED);
    if more > 0 {
        let others = quantity(more, "other pool does", "other pools do");
        comparisons.push(format!("{others} not match either"));
    }
    if side.shortage.pods.is_empty() {
        let by_name = "If a pool is only ever requested by name, give it the selector `!all()` or \
            `assignmentMode: Manual`";
        comparisons.push(by_name.into());
    }
    let pools = enabled(facts.pools, side.key.family);
    if pools.iter().any(|pool| facts.is_managed(&pool.name)) {
        comparisons.push(format!(
            "Change a pool of the Tigera operator only in {POOL_LIST}"
        ));
    }
    let task = "find out which pool the pod should use and which label is missing";
    comparisons.insert(0, task.into());
    Step::say(comparisons.join(". "))
}

/// Quotes a selector, and those labels of an object that it mentions.
fn mismatch(selector: &str, object: &str, labels: &Labels) -> String {
    if selector.is_empty() {
        return "does not serve pods".into();
    }
    let is_of_key = |c: char| c.is_alphanumeric() || "-_./".contains(c);
    let words: Vec<_> = selector.split(|c| !is_of_key(c)).collect();
    let mentioned = labels
        .iter()
        .filter(|(key, _)| words.contains(&key.as_str()));
    let mentioned: Vec<_> = mentioned
        .map(|(key, value)| format!("{key}={value}"))
        .collect();
    if mentioned.is_empty() {
        return format!("uses the selector {selector}, and {object} has no such label");
    }
    format!(
        "uses the selector {selector}, and {object} has {}",
        mentioned.join(", ")
    )
}

fn for_error(facts: &Facts<'_>, error: Option<&Error>) -> Step {
    match error {
        Some(Error::Pool(PoolError::BadSelector(pool, _))) => {
            edit_pool(facts, pool, "correct the selector")
        }
        Some(Error::InvalidConfig(_)) => Step::run(
            "review the IPAM configuration, then correct it with the `configure` command",
            Command::ipamctl("show --configuration"),
        ),
        _ => Step::run(
            "see which IPAM objects are damaged",
            Command::ipamctl("check --only findings"),
        ),
    }
}
