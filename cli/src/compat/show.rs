//! The JSON of `show` in version 251a9ad.

use serde::Serialize;
use serde_json::json;

use super::{json_with_old_keys, selected};
use crate::Error;
use crate::commands::show::{AddressAssignment, AddressCounts, AssignmentState, ORPHANS, PoolRow};
use crate::output::{OutputArgs, OutputFormat};

/// Address counts of a pool or block. Leaked addresses count as in use.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Counts<'a> {
    available: u128,
    capacity: u128,
    cidr: &'a str,
    cooling: u128,
    in_use: u128,
    reserved: u128,
}

impl<'a> Counts<'a> {
    fn new(cidr: &'a str, counts: &AddressCounts) -> Self {
        Self {
            available: counts.available,
            capacity: counts.capacity,
            cidr,
            cooling: counts.cooling,
            in_use: counts.in_use + counts.leaked,
            reserved: counts.reserved,
        }
    }
}

#[derive(Serialize)]
struct Pool<'a> {
    name: &'a str,
    #[serde(flatten)]
    counts: Counts<'a>,
    blocks: Option<Vec<Counts<'a>>>,
}

impl<'a> Pool<'a> {
    fn new(row: &'a PoolRow) -> Self {
        let blocks = row.blocks.as_ref().map(|blocks| {
            let counts = blocks.iter().map(|b| Counts::new(&b.cidr, &b.counts));
            counts.collect()
        });
        Self {
            name: &row.name,
            counts: Counts::new(&row.cidr, &row.counts),
            blocks,
        }
    }
}

/// Returns the pools as an array, if the user has selected JSON and version 251a9ad.
pub(crate) fn utilization(output: &OutputArgs, rows: &[PoolRow]) -> Result<Option<String>, Error> {
    if output.output != OutputFormat::Json || !selected()? {
        return Ok(None);
    }
    let mut pools: Vec<Pool<'_>> = rows.iter().map(Pool::new).collect();
    // The last entry exists even if all blocks belong to a pool.
    let orphans = pools.pop_if(|pool| pool.name == ORPHANS);
    pools.push(Pool {
        name: ORPHANS,
        counts: Counts::new("0.0.0.0/0", &AddressCounts::default()),
        blocks: orphans.and_then(|pool| pool.blocks),
    });
    Ok(Some(serde_json::to_string(&pools)? + "\n"))
}

/// Returns the JSON of `show --ip`, with the old keys.
pub(crate) fn assignment(found: &AddressAssignment) -> Result<String, Error> {
    let state = match found.state {
        AssignmentState::InUse | AssignmentState::Leaked => "in use",
        AssignmentState::Cooling => "cooling down",
        AssignmentState::NotAssigned => "not assigned",
        AssignmentState::Unknown => "unknown",
    };
    let mut old = json!({ "ip": found.ip, "state": state, "active": found.active,
        "alternate": found.alternate });
    for (key, value) in [("block", &found.block), ("handle", &found.handle)] {
        if let Some(value) = value {
            old[key] = value.as_str().into();
        }
    }
    json_with_old_keys(std::slice::from_ref(found), old)
}
