//! State and owner of an address.

use std::net::IpAddr;

use ipam::model::BlockKind;
use ipam::{BlockCidr, Row};
use ipam_accounting::explain::UndecodableBlock;
use ipam_accounting::facts::Attrs;
use ipam_accounting::judge;
use ipam_objects::text::{one_line, to_rfc3339};
use schemars::JsonSchema;
use serde::Serialize;

use crate::output::Item;
use crate::snapshot::Loaded;

/// State of an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum AssignmentState {
    /// The address is allocated, and its owner exists or may exist.
    InUse,
    /// The address is allocated, but its owner does not use it.
    Leaked,
    /// The address was released and is in its cooldown.
    Cooling,
    /// The address is not allocated. It may be in use nevertheless, as `usedBy` shows.
    NotAssigned,
    /// The block of the address cannot be decoded.
    Unknown,
}

/// State and owner of an address.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct AddressAssignment {
    /// The address.
    pub ip: IpAddr,
    /// State.
    pub state: AssignmentState,
    /// Why the address is leaked or its state unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub why: Option<String>,
    /// CIDR of the block.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub block: Option<String>,
    /// Handle id as stored.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub handle: Option<String>,
    /// Since when the owner has the address; missing if the allocation does not record it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since: Option<String>,
    /// Pods and nodes that use the address although it is free, cooling or allocated to another.
    #[serde(rename = "usedBy", skip_serializing_if = "Vec::is_empty")]
    pub used_by: Vec<String>,
    /// What to do about that.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub remedy: Option<String>,
    /// Attributes of the active owner.
    pub active: Attrs,
    /// Attributes of the alternate owner, to which a migrating virtual machine moves.
    pub alternate: Attrs,
}

impl Item for AddressAssignment {
    const KIND: &'static str = "Assignment";

    fn name(&self) -> String {
        format!("ip/{}", self.ip)
    }
}

/// Looks up the state and owner of an address, in all blocks with or without a pool.
pub fn assignment(loaded: &Loaded, ip: IpAddr) -> AddressAssignment {
    let mut out = decoded_assignment(loaded, ip);
    if out.state == AssignmentState::NotAssigned
        && let Some(block) = UndecodableBlock::of(&loaded.cache, ip)
    {
        out.state = AssignmentState::Unknown;
        out.why = Some(block.reason());
    }
    let leak = loaded
        .cache
        .allocations_at(ip)
        .next()
        .and_then(|(_, block, slot)| {
            let verdict = judge(&loaded.cache.allocation(block, slot), &loaded.cache);
            verdict.leak().map(|_| verdict.reason())
        });
    if let Some(reason) = leak
        && out.state == AssignmentState::InUse
    {
        out.state = AssignmentState::Leaked;
        out.why = Some(reason.into());
    }
    match loaded.cache.allocations_at(ip).next() {
        Some((_, _, slot)) => out.since = slot.recorded().map(to_rfc3339),
        None if out.state == AssignmentState::Unknown => {}
        None => {
            let users = loaded.cache.reporter_names(ip);
            out.used_by = users.iter().map(ToString::to_string).collect();
        }
    }
    out
}

/// Looks up an address in the blocks that could be decoded.
fn decoded_assignment(loaded: &Loaded, ip: IpAddr) -> AddressAssignment {
    let mut out = AddressAssignment {
        ip,
        state: AssignmentState::NotAssigned,
        why: None,
        block: None,
        handle: None,
        since: None,
        used_by: Vec::new(),
        remedy: None,
        active: Attrs::new(),
        alternate: Attrs::new(),
    };
    let stored = loaded.rows();
    let cidrs = loaded
        .cache
        .blocks_with(ip)
        .filter_map(|(_, known)| BlockCidr::new(known.cidr).ok());
    let rows: Vec<Row<BlockKind>> = cidrs
        .filter_map(|cidr| stored.find::<BlockKind>(&cidr))
        .collect();
    // If blocks overlap, the block that allocates the address takes precedence.
    let entry = |row: &Row<BlockKind>| {
        row.key
            .ordinal(ip)
            .and_then(|o| row.value.entry(o))
            .cloned()
    };
    let holder = rows
        .iter()
        .find(|row| entry(row).is_some_and(|e| e.released_at.is_none()));
    let Some(row) = holder
        .or_else(|| rows.iter().find(|row| entry(row).is_some()))
        .or(rows.first())
    else {
        return out;
    };
    out.block = Some(row.key.to_string());
    if let Some(entry) = entry(row) {
        out.state = if entry.released_at.is_some() {
            AssignmentState::Cooling
        } else {
            AssignmentState::InUse
        };
        out.handle = entry.handle;
        out.active = entry.active;
        out.alternate = entry.alternate;
    }
    out
}

/// Formats the state of an address.
pub(super) fn text(a: &AddressAssignment) -> String {
    let ip = a.ip;
    if !a.used_by.is_empty() && a.state != AssignmentState::InUse {
        return unallocated_text(a);
    }
    let why = one_line(a.why.as_deref().unwrap_or_default());
    let mut out = match a.state {
        AssignmentState::Unknown => return format!("the state of {ip} is unknown ({why})\n"),
        AssignmentState::NotAssigned => return format!("{ip} is not assigned\n"),
        AssignmentState::Cooling => {
            return format!("{ip} was released but is not yet freed in its block\n");
        }
        AssignmentState::Leaked => format!("IP {ip} is leaked because {why}\n"),
        AssignmentState::InUse => format!("IP {ip} is in use\n"),
    };
    let handle = one_line(a.handle.as_deref().unwrap_or("<none>"));
    out += &format!("Handle ID: {handle}\n");
    let since = a.since.as_deref().unwrap_or("not recorded");
    out += &format!("Since: {since}\n");
    let section = |attrs: &Attrs| {
        attrs
            .iter()
            .map(|(k, v)| format!("  {}: {}\n", one_line(k), one_line(v)))
            .collect::<String>()
    };
    if a.active.is_empty() {
        out.push_str("No Active Owner attributes defined\n");
    } else {
        out.push_str(&format!("Active Owner Attributes:\n{}", section(&a.active)));
    }
    if !a.alternate.is_empty() {
        out.push_str(&format!(
            "Alternate Owner Attributes:\n{}",
            section(&a.alternate)
        ));
    }
    for user in &a.used_by {
        out += &format!(
            "It is used by {}, which is not its owner.\n",
            one_line(user)
        );
    }
    out
}

/// Formats the state of an address that is in use without an allocation.
fn unallocated_text(a: &AddressAssignment) -> String {
    let users = a.used_by.join(" and ");
    let state = match a.state {
        AssignmentState::Cooling => "it was released",
        _ => "it has no allocation",
    };
    let mut out = format!(
        "IP {} is in use by {}, although {state}\n",
        a.ip,
        one_line(&users)
    );
    if a.remedy.is_some() {
        out += "IPAM may assign it to another pod.\n";
    }
    out
}
