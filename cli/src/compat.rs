//! Keeps scripts for version 251a9ad working.
//!
//! The JSON of `check`, `explain` and `show --ip` has the top-level keys of that version beside
//! `items`. The JSON of `show` was an array, so it needs the variable
//! `IPAM_OPERATOR_COMPATIBILITY`.

mod arguments;
mod check;
mod show;

use std::net::IpAddr;

use ipam_accounting::Time;
use ipam_accounting::schedule::{GracePeriods, Wait};
use serde::Serialize;
use serde_json::{Map, Value, json};

pub use self::arguments::parse;
pub(crate) use self::check::check;
pub(crate) use self::show::{assignment, utilization};
use crate::Error;
use crate::checked::CheckItem;
use crate::commands::explain::ExplainedAddress;
use crate::commands::show::AddressAssignment;
use crate::output::{Item, List};
use crate::snapshot::Loaded;

/// The variable that selects the meaning of an earlier version. The operator reads it, too.
const VARIABLE: &str = "IPAM_OPERATOR_COMPATIBILITY";

/// Top-level keys of `explain ADDRESS` in version 251a9ad.
const EXPLANATION_KEYS: &[&str] = &[
    "block",
    "blockOwner",
    "evidence",
    "handle",
    "held",
    "ip",
    "node",
    "othersOfHandle",
    "owner",
    "pool",
    "reportedBy",
    "rule",
    "seq",
    "verdict",
    "when",
    "why",
    "wouldChange",
];

/// Returns whether the user has selected the output of version 251a9ad.
///
/// # Errors
/// The variable names an unknown version.
pub(crate) fn selected() -> Result<bool, Error> {
    match std::env::var_os(VARIABLE).unwrap_or_default() {
        value if value.is_empty() => Ok(false),
        value if value == "251a9ad" => Ok(true),
        value => Err(Error::Refused(format!(
            "the variable {VARIABLE} is {value:?}, but must be 251a9ad or empty"
        ))),
    }
}

/// Adds the old top-level keys to the schema of a list of this kind.
pub(crate) fn describe(kind: &str, schema: &mut Value) {
    let keys = match kind {
        CheckItem::KIND => &["allocations", "findings"],
        ExplainedAddress::KIND => EXPLANATION_KEYS,
        AddressAssignment::KIND => &["active", "alternate", "block", "handle", "ip", "state"],
        _ => &[][..],
    };
    if kind == ExplainedAddress::KIND {
        schema["properties"]["deprecated"] = json!({ "const": OLD_EXPLANATION });
    }
    for key in keys {
        schema["properties"][key] = json!({
            "deprecated": true,
            "description": "As in version 251a9ad. Use `items` instead.",
        });
    }
}

/// A list whose top-level keys are followed by those of `old`.
#[derive(Serialize)]
struct WithOldKeys<'a, T, S, O> {
    #[serde(flatten)]
    list: List<'a, T, S>,
    #[serde(flatten)]
    old: O,
}

/// Returns the JSON of a list of items, with the keys of the object `old` at its end.
fn json_with_old_keys<T: Item>(items: &[T], old: impl Serialize) -> Result<String, Error> {
    let list = List::<T, Value>::new(items, None);
    Ok(serde_json::to_string_pretty(&WithOldKeys { list, old })? + "\n")
}

/// Returns the value of the field `when` of a leak.
fn when(held: bool, wait: Wait) -> &'static str {
    match wait {
        _ if held => "held",
        Wait::Now => "now",
        Wait::Grace => "grace",
        Wait::VmGrace => "vm-grace",
        Wait::WithNode => "with-node",
    }
}

/// Tells a reader why `rule` appears twice, with different values. Scripts compare the old one.
const OLD_EXPLANATION: &str = "The keys below repeat `items` as in version 251a9ad, whose `rule` was an id instead of a name.";

/// The top-level keys of `explain ADDRESS`.
#[derive(Serialize)]
struct OldExplanation {
    deprecated: &'static str,
    #[serde(flatten)]
    old: Map<String, Value>,
}

/// Returns the JSON of `explain` for one address, with the old keys.
pub(crate) fn explanation(
    items: &[ExplainedAddress],
    loaded: &Loaded,
    ip: IpAddr,
    limits: &GracePeriods,
    now: Time,
) -> Result<String, Error> {
    let explanation = loaded.explanation(ip);
    let mut all = ipam_inspect::explained(&explanation);
    ipam_inspect::restore_251a9ad(&explanation, &mut all);
    if let Some(allocation) = explanation.allocation
        && let Some(wait) = allocation.wait
    {
        let (_, held) = loaded.leak_state(allocation.at, wait, limits, now);
        all["when"] = when(held.is_some(), wait).into();
        all["held"] = json!(held.map(|by| by.reason()));
    }
    let old = |key: &&str| Some(((*key).to_owned(), all.get_mut(key)?.take()));
    let old: Map<String, Value> = EXPLANATION_KEYS.iter().filter_map(old).collect();
    json_with_old_keys(
        items,
        OldExplanation {
            deprecated: OLD_EXPLANATION,
            old,
        },
    )
}
