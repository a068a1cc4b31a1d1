//! JSON form of the explanation of an address.

pub(crate) mod compat;

use std::net::IpAddr;

use ipam_accounting::Verdict;
use ipam_accounting::explain::{Explanation, UndecodableBlock};
use serde_json::{Value, json};

/// Returns the explanation of an address as a JSON object. Missing fields of an allocation are
/// `null`.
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
        list.iter()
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
    out
}
