//! Keeps scripts for release 251a9ad working.
//!
//! The JSON of `check`, `explain` and `show --ip` has the top-level keys of that release beside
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
use crate::commands::check::Problem;
use crate::commands::explain::ExplainedAddress;
use crate::commands::show::AddressAssignment;
use crate::output::{Item, OutputArgs, OutputFormat};
use crate::snapshot::Loaded;

/// The variable that selects the meaning of an earlier release. The operator reads it, too.
const VARIABLE: &str = "IPAM_OPERATOR_COMPATIBILITY";

/// Top-level keys of `explain ADDRESS` in release 251a9ad.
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

/// Returns whether the user has selected the output of release 251a9ad.
///
/// # Errors
/// The variable names an unknown release.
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
        Problem::KIND => &["allocations", "findings"],
        ExplainedAddress::KIND => EXPLANATION_KEYS,
        AddressAssignment::KIND => &["active", "alternate", "block", "handle", "ip", "state"],
        _ => &[][..],
    };
    for key in keys {
        schema["properties"][key] = json!({
            "deprecated": true,
            "description": "As in release 251a9ad. Use `items` instead.",
        });
    }
}

/// Returns an indented JSON object without its end, so that further keys can follow.
fn reopened(object: &str) -> &str {
    object.strip_suffix("\n}\n").unwrap_or(object)
}

/// Adds the keys of the object `more` to the indented JSON object `text`.
fn extended(text: &str, more: &impl Serialize) -> Result<String, Error> {
    let more = serde_json::to_string_pretty(more)?;
    Ok(format!("{},{}\n", reopened(text), &more[1..]))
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

/// Adds the old keys to `text`, the output of `explain` for one address, if it is JSON.
pub(crate) fn explanation(
    text: String,
    output: &OutputArgs,
    loaded: &Loaded,
    ip: IpAddr,
    (limits, now): (&GracePeriods, Time),
) -> Result<String, Error> {
    if output.output != OutputFormat::Json {
        return Ok(text);
    }
    let e = loaded.explanation(ip);
    let mut all = ipam_inspect::explained(&e);
    ipam_inspect::restore_251a9ad(&e, &mut all);
    if let Some((at, wait)) = e.allocation.and_then(|a| Some((a.at, a.wait?))) {
        let (_, held) = loaded.leak_state(at, wait, limits, now);
        all["when"] = when(held.is_some(), wait).into();
        all["held"] = json!(held.map(|by| by.reason()));
    }
    let old = |key: &&str| Some(((*key).to_owned(), all.get_mut(key)?.take()));
    let old: Map<String, Value> = EXPLANATION_KEYS.iter().filter_map(old).collect();
    extended(&text, &old)
}
