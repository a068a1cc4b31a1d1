//! Remedies for requests that are refused, whatever the pools have free.

use ipam::Error;
use ipam::pools::{PoolError, enabled};

use crate::naming::Unusable;
use crate::room::bench::has_room;
use crate::room::{Key, Lack, Need, Shortage};
use crate::{Affected, Command, Facts, Step};

/// What a person replaces by the name of a pool.
const POOL: &str = "POOL";
/// Similarity, from 0 to 1, from which a name counts as a misspelling of another.
const SIMILAR: f64 = 0.7;

/// Returns the steps for a shortage that neither a release nor more addresses can end.
pub(super) fn for_refusal(facts: &Facts<'_>, key: &Key, shortage: &Shortage) -> Option<Vec<Step>> {
    Some(match &key.lack {
        Lack::Unusable(unusable) => name_another_pool(facts, key, shortage, unusable),
        Lack::Unselected => compare_labels(facts, shortage),
        Lack::NeedsStrictAffinity | Lack::Refused(_) => {
            vec![for_error(facts, shortage.room.refusal.as_ref())]
        }
        _ => return None,
    })
}

/// Returns the step for a shortage for which no tried remedy is enough.
pub(super) fn last_resort(facts: &Facts<'_>, key: &Key, shortage: &Shortage) -> Step {
    if key.lack == Lack::SingleBlock {
        return Step::say(
            "a Windows node gets only one block, so run fewer pods on it, or give it a larger \
             block: drain the node, add a pool with larger blocks, and exclude the node from its \
             present pools with their nodeSelector",
        );
    }
    let node = shortage.needs.keys().next();
    let node = node.map(|need| facts.cache.node_text(need.node));
    Step::run(
        "a further pool with the same settings would not help, so see what limits the node",
        Command::ipamctl("explain").value(format!("node/{}", node.unwrap_or_default())),
    )
}

/// Returns the steps that replace an unusable pool by one with room: by one with a similar name, or
/// by one that the user chooses.
fn name_another_pool(
    facts: &Facts<'_>,
    key: &Key,
    shortage: &Shortage,
    unusable: &Unusable,
) -> Vec<Step> {
    let wrong = unusable.entry.as_str();
    let choices = pools_with_room(facts, key, shortage);
    let exists = facts.pools.iter().any(|row| row.key == wrong);
    let similarity = |name: &&String| strsim::normalized_damerau_levenshtein(name, wrong);
    let similar = choices
        .iter()
        .filter(|name| !exists && similarity(name) >= SIMILAR);
    let meant = similar.max_by(|a, b| similarity(a).total_cmp(&similarity(b)));
    let new = meant.map_or(POOL, String::as_str);
    let replace = |entries: &[String]| {
        let entries = entries.iter().map(|e| if e == wrong { new } else { e });
        entries.map(str::to_owned).collect()
    };
    let mut steps = shortage.namings.steps(key.family, replace);
    if meant.is_none() {
        let commands = steps.iter_mut().filter_map(|step| step.command.as_mut());
        for command in commands.filter(|c| c.argv.iter().any(|word| word.contains(POOL))) {
            command.placeholders.push(POOL.into());
        }
    }
    if let Some(step) = steps.first_mut() {
        step.first = Some(match (meant, Affected::of(&choices).phrase(5)) {
            (Some(meant), _) => format!("pool {meant} was meant"),
            (None, names) if names.is_empty() => {
                format!("{POOL} is a pool that you have added, because no other one has room")
            }
            (None, names) => format!("{POOL} is the pool that the pods should use ({names})"),
        });
    }
    steps
}

/// Returns the enabled pools in which the first need of a shortage would get an address.
fn pools_with_room(facts: &Facts<'_>, key: &Key, shortage: &Shortage) -> Vec<String> {
    let mut pools = enabled(facts.pools, key.family);
    if let Some(requests) = facts.requests
        && let Some(need) = shortage.needs.keys().next()
    {
        let mut capacity = requests.capacity.clone();
        pools.retain(|pool| {
            let need = Need {
                named: vec![pool.cidr],
                ..need.clone()
            };
            has_room(facts, &mut capacity, &need, facts.now)
        });
    }
    pools.into_iter().map(|pool| pool.name).collect()
}

fn compare_labels(facts: &Facts<'_>, shortage: &Shortage) -> Vec<Step> {
    let node = shortage.needs.keys().next();
    let node = node.map(|need| facts.cache.node_text(need.node));
    let labels = Command::kubectl("get node").values(node);
    let selectors = Command::kubectl("get").value(facts.resource("ippools"));
    vec![
        Step::run("read the labels of the node", labels.words("--show-labels")),
        Step::run(
            "compare them, and those of the namespace, with the selectors of the pools, and add \
             the label that is missing",
            selectors.words("-o yaml"),
        ),
    ]
}

fn for_error(facts: &Facts<'_>, error: Option<&Error>) -> Step {
    match error {
        Some(Error::Pool(PoolError::BadSelector(pool, _))) => {
            let command = Command::kubectl("edit").value(facts.resource("ippools"));
            Step::run("correct the selector", command.value(pool))
        }
        Some(Error::StrictAffinityRequired) => Step::run(
            "switch strict affinity on",
            Command::ipamctl("configure --strict-affinity true"),
        )
        .after_checking("each node can have a block of its own, because none can borrow any more"),
        Some(Error::InvalidConfig(_)) => Step::run(
            "read the IPAM configuration, and correct it with the command `configure`",
            Command::ipamctl("show --configuration"),
        ),
        _ => Step::run(
            "see which IPAM objects are damaged",
            Command::ipamctl("check --only findings"),
        ),
    }
}
