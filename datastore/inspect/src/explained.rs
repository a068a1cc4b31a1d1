//! JSON form of the explanation of an address.

pub(crate) mod compat;

use std::net::IpAddr;

use ipam_accounting::Verdict;
use ipam_accounting::explain::{Explanation, UndecodableBlock};
use serde_json::{Value, json};

/// Number of other addresses of its handle, and of its sandbox, that an explanation lists. All
/// Windows nodes share one handle.
pub const MOST_RELATED: usize = 16;

/// Returns those of the related addresses that an explanation lists, sorted. Addresses that are not
/// leaked are preferred, because they keep the others.
pub fn shortlist(related: &[(IpAddr, Verdict)]) -> Vec<(IpAddr, Verdict)> {
    let keeping = related.iter().filter(|(_, v)| v.leak().is_none());
    let leaked = related.iter().filter(|(_, v)| v.leak().is_some());
    let mut listed = Vec::from_iter(keeping.chain(leaked).take(MOST_RELATED).copied());
    listed.sort_by_key(|(ip, _)| *ip);
    listed
}

/// Returns the explanation of an address as a JSON object. Missing fields of an allocation are
/// `null`. Each list of other addresses has at most 16, and `othersOmitted` counts the rest.
pub fn explained(e: &Explanation) -> Value {
    let reported_by: Vec<String> = e.reported_by.iter().map(ToString::to_string).collect();
    let (verdict, why) = e.verdict();
    let mut out = json!({ "ip": e.ip, "block": e.block, "blockOwner": e.block_owner, "pool": e.pool,
        "reportedBy": reported_by, "verdict": verdict.as_str(), "why": why });
    if let Some(UndecodableBlock::Cidr(net)) = e.undecodable_block {
        out["undecodableBlock"] = net.to_string().into();
    }
    let Some(a) = &e.allocation else {
        return out;
    };
    let others = |list: &[(IpAddr, Verdict)]| -> Value {
        shortlist(list).iter()
            .map(|(ip, v)| {
                json!({ "ip": ip, "verdict": v.kind().as_str(), "rule": v.rule(), "why": v.reason() })
            })
            .collect()
    };
    for (name, value) in [
        ("handle", json!(a.handle)),
        ("seq", json!(a.seq)),
        ("owner", json!(a.owner)),
        ("node", json!(a.node)),
        ("rule", json!(a.verdict.rule())),
        ("evidence", json!(a.evidence)),
        ("othersOfHandle", others(&a.others)),
        ("othersOfSandbox", others(&a.sandbox)),
        ("wouldChange", json!(a.verdict.changes())),
    ] {
        out[name] = value;
    }
    let beyond = |list: &[(IpAddr, Verdict)]| list.len().saturating_sub(MOST_RELATED);
    if let omitted @ 1.. = beyond(&a.others) + beyond(&a.sandbox) {
        out["othersOmitted"] = omitted.into();
    }
    out
}
