//! The JSON form that version 251a9ad gave to the explanation of an address.

use ipam_accounting::explain::Explanation;
use ipam_accounting::inventory::Reporter;
use serde_json::{Value, json};

/// Ids of the rules in version 251a9ad. Newer rules have only their name.
const RULE_IDS: [(&str, &str); 21] = [
    ("host-reservation", "GCC-01"),
    ("no-known-owner", "GCC-02"),
    ("tunnel-of-live-node", "GCC-03"),
    ("node-unknown", "GCC-04"),
    ("tunnel-of-departed-node", "GCC-05"),
    ("vm-exists", "GCC-06"),
    ("vmi-exists", "GCC-07"),
    ("vm-gone", "GCC-08"),
    ("vm-without-name", "GCC-10"),
    ("vm-unknown", "GCC-11"),
    ("pod-without-address", "GCC-13"),
    ("reported-by-own-pod", "GCC-14"),
    ("pod-has-other-address", "GCC-16"),
    ("pod-on-other-node", "GCC-17"),
    ("pod-gone", "GCC-19"),
    ("pod-unknown", "GCC-20"),
    ("pod-finished", "GCC-21"),
    ("pod-network-gone", "GCC-21"),
    ("pod-undecodable", "GCC-25"),
    ("pod-unscheduled", "D-15"),
    ("reported-by-another-pod", "D-39"),
];

/// Gives the fields of [`explained`](super::explained) in `out` the values of version 251a9ad.
#[doc(hidden)]
pub fn restore_251a9ad(e: &Explanation, out: &mut Value) {
    let pod = e.reported_by.iter().find_map(|reporter| match reporter {
        Reporter::Pod(pod) => Some(pod),
        Reporter::Node(_) => None,
    });
    out["reportedBy"] = json!(pod);
    match e.block_owner.as_deref() {
        Some("none") => out["blockOwner"] = "nobody".into(),
        Some(owner) if owner.starts_with("virtual") => {
            out["blockOwner"] = "something that is no node".into();
        }
        _ => {}
    }
    if let Some(a) = &e.allocation {
        let rule = a.verdict.rule();
        let id = RULE_IDS.iter().find(|(name, _)| *name == rule);
        out["rule"] = id.map_or(rule, |(_, id)| id).into();
    } else if e.undecodable_block.is_none() {
        // An address of an undecodable block may be in use, so its verdict stays `unknown`.
        out["verdict"] = match e.block {
            Some(_) => "not allocated, or cooling",
            None => "in no block",
        }
        .into();
    }
}

#[cfg(test)]
mod tests {
    use ipam_accounting::Verdict;

    use super::*;

    #[test]
    fn every_id_belongs_to_an_existing_rule() {
        for (name, _) in RULE_IDS {
            assert!(Verdict::all().any(|v| v.rule() == name), "{name}");
        }
    }
}
