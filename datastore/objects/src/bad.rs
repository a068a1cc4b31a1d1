//! Objects that cannot be decoded, and the quarantine that results from them.
//!
//! An object that cannot be decoded quarantines everything that it may refer to.

use std::collections::BTreeSet;

use ipam::UndecodableObject;
use ipam::ids::BlockCidr;
use ipam::model::HandleKind;
use ipam::store::Row;
use ipam_accounting::facts::sanitise;
use ipam_accounting::inventory::Quarantine;
use serde_json::Value;

use crate::names::cidr_of_name;
use crate::wire::FieldError;

/// An object that cannot be decoded, with the fields that could be read.
#[derive(Clone, Debug)]
pub struct QuarantinedObject {
    /// Description of the object for reports.
    pub what: UndecodableObject,
    /// Handles named by the attributes of a block; `None` if they cannot be read.
    handles: Option<BTreeSet<String>>,
    /// Nodes named by a block or an affinity; `None` if they cannot be read.
    nodes: Option<BTreeSet<String>>,
}

impl QuarantinedObject {
    /// Reads whatever is readable of the object.
    pub fn new(kind: &str, object: &Value, error: &FieldError) -> Self {
        let spec = &object["spec"];
        let name = object["metadata"]["name"].as_str().unwrap_or("?");
        let namespace = object["metadata"]["namespace"]
            .as_str()
            .map(|n| format!("{n}/"))
            .unwrap_or_default();
        // The name of a block encodes its CIDR.
        let of_name = || {
            if kind == "IPAMBlock" {
                cidr_of_name(name)
            } else {
                None
            }
        };
        let cidr = spec["cidr"].as_str().and_then(|c| c.parse().ok());
        let block = cidr.or_else(of_name).and_then(|c| BlockCidr::new(c).ok());
        let handle = match kind {
            "IPAMHandle" => spec["handleID"]
                .as_str()
                .map(|h| sanitise(h).to_owned())
                .or_else(|| object["metadata"]["name"].as_str().map(Into::into)),
            _ => None,
        };
        let what = UndecodableObject {
            kind: kind.into(),
            name: format!("{namespace}{name}"),
            message: error.to_string(),
            block: if matches!(kind, "IPAMBlock" | "BlockAffinity") {
                block
            } else {
                None
            },
            handle,
        };
        let (handles, nodes) = match kind {
            "IPAMBlock" => (entries(spec, handle_of), block_nodes(spec)),
            "BlockAffinity" => (
                Some(BTreeSet::new()),
                spec["node"].as_str().map(|n| [n.to_owned()].into()),
            ),
            _ => (Some(BTreeSet::new()), Some(BTreeSet::new())),
        };
        Self {
            what,
            handles,
            nodes,
        }
    }
}

/// Returns one value of every attribute entry, or `None` if any entry cannot be read.
fn entries(
    spec: &Value,
    read_entry: impl Fn(&Value) -> Option<Option<String>>,
) -> Option<BTreeSet<String>> {
    let list = spec["attributes"].as_array()?;
    list.iter()
        .map(read_entry)
        .collect::<Option<Vec<_>>>()
        .map(|found| found.into_iter().flatten().collect())
}

fn handle_of(entry: &Value) -> Option<Option<String>> {
    match entry.as_object()?.get("handle_id") {
        None | Some(Value::Null) => Some(None),
        Some(Value::String(h)) => Some(Some(sanitise(h).to_owned())),
        Some(_) => None,
    }
}

fn node_of(entry: &Value) -> Option<Option<String>> {
    match entry.as_object()?.get("secondary") {
        None | Some(Value::Null) => Some(None),
        Some(Value::Object(attrs)) => match attrs.get("node") {
            None | Some(Value::Null) => Some(None),
            Some(Value::String(node)) => Some(Some(node.clone())),
            Some(_) => None,
        },
        Some(_) => None,
    }
}

fn block_nodes(spec: &Value) -> Option<BTreeSet<String>> {
    let mut nodes = entries(spec, node_of)?;
    match &spec["affinity"] {
        Value::Null => {}
        Value::String(owner) => nodes.extend(owner.strip_prefix("host:").map(Into::into)),
        _ => return None,
    }
    Some(nodes)
}

/// Returns whether the handle rows are needed to determine the quarantine: they list the handles
/// that have addresses in a block that cannot be decoded.
pub fn concerns_handles<'a>(bad: impl IntoIterator<Item = &'a QuarantinedObject>) -> bool {
    bad.into_iter().any(|b| b.what.kind == "IPAMBlock")
}

/// Returns the quarantine that results from the objects. `handle_rows` are the decoded handles that
/// may refer to these blocks; `None` means that there are no handles or that they are unknown.
/// Every row is visited once, regardless of the number of blocks.
pub fn holds<'a>(
    bad: impl IntoIterator<Item = &'a QuarantinedObject>,
    handle_rows: Option<&[Row<HandleKind>]>,
) -> Quarantine {
    let mut holds = Quarantine::default();
    let mut blocks = BTreeSet::new();
    for item in bad {
        match item.what.kind.as_str() {
            "IPAMBlock" => {
                match item.what.block {
                    Some(cidr) => {
                        holds.blocks.insert(cidr.net());
                        blocks.insert(cidr);
                    }
                    None => holds.all_blocks = true,
                }
                match &item.handles {
                    Some(handles) => handles.iter().for_each(|h| holds.hold_handle(h)),
                    // Then only the handle rows show which handles have addresses in the block.
                    // This requires that there are rows and that the CIDR of the block is known.
                    None => holds.all_handles |= handle_rows.is_none() || item.what.block.is_none(),
                }
                hold_nodes(&mut holds, item.nodes.as_ref());
            }
            "BlockAffinity" => {
                match item.what.block {
                    Some(cidr) => drop(holds.blocks.insert(cidr.net())),
                    None => holds.all_blocks = true,
                }
                hold_nodes(&mut holds, item.nodes.as_ref());
            }
            "IPPool" => holds.unknown_pools = true,
            "IPReservation" => {
                let UndecodableObject { name, message, .. } = &item.what;
                holds.reservations.insert(name.clone(), message.clone());
            }
            "IPAMHandle" => match &item.what.handle {
                Some(handle) => holds.hold_handle(handle),
                None => holds.all_handles = true,
            },
            _ => {}
        }
    }
    if !blocks.is_empty() {
        let named = handle_rows
            .unwrap_or_default()
            .iter()
            .filter(|row| row.value.blocks.keys().any(|cidr| blocks.contains(cidr)));
        named.for_each(|row| holds.hold_handle(row.key.as_str()));
    }
    holds
}

fn hold_nodes(holds: &mut Quarantine, nodes: Option<&BTreeSet<String>>) {
    match nodes {
        Some(nodes) => holds.nodes.extend(nodes.iter().cloned()),
        None => holds.all_nodes = true,
    }
}

#[cfg(test)]
mod tests {
    use ipam::model::Handle;
    use ipam::store::{Extra, Revision, Uid};
    use serde_json::json;

    use super::*;
    use crate::wire::field_error;

    fn quarantined(kind: &str, spec: Value, rows: Option<&[Row<HandleKind>]>) -> Quarantine {
        let object = json!({"metadata": {"name": "o"}, "spec": spec});
        let error = field_error("spec", "is wrong");
        holds([&QuarantinedObject::new(kind, &object, &error)], rows)
    }

    /// The empty blocks of such a pool would otherwise count as those of a deleted one.
    #[test]
    fn a_pool_makes_the_list_of_pools_incomplete() {
        assert!(quarantined("IPPool", json!({}), None).unknown_pools);
        let held = quarantined("IPReservation", json!({}), None);
        assert!(!held.unknown_pools && held.reservations.contains_key("o"));
    }

    #[test]
    fn an_affinity_quarantines_its_block_and_its_node() {
        let held = quarantined(
            "BlockAffinity",
            json!({"cidr": "10.0.0.0/26", "node": "a"}),
            None,
        );
        assert!(held.nodes.contains("a") && !held.all_nodes, "{held:?}");
        assert!(
            held.blocks
                .contains(&"10.0.0.0/26".parse().expect("a CIDR")),
            "{held:?}"
        );
        assert!(!held.all_handles && !held.all_blocks, "{held:?}");
        let held = quarantined("BlockAffinity", json!({}), None);
        assert!(held.all_nodes && held.all_blocks, "{held:?}");
    }

    #[test]
    fn a_block_without_readable_attributes_quarantines_the_handles_that_name_it() {
        let row = |id: &str, cidr: &str| Row::<HandleKind> {
            key: ipam::HandleId::new(id),
            value: Handle {
                id: id.into(),
                blocks: [(cidr.parse().expect("a block"), 1)].into(),
            },
            revision: Revision("1".into()),
            uid: Uid(id.into()),
            extra: Extra::NONE,
        };
        let spec = || json!({"cidr": "10.0.0.0/26", "attributes": "unreadable"});
        let rows = [row("inside", "10.0.0.0/26"), row("outside", "10.0.1.0/26")];
        let held = quarantined("IPAMBlock", spec(), Some(&rows));
        assert!(held.handle("inside") && !held.handle("outside"), "{held:?}");
        // No handle names the block, so the others can still be released.
        let held = quarantined("IPAMBlock", spec(), Some(&rows[1..]));
        assert!(!held.handle("outside") && !held.all_handles, "{held:?}");
        assert!(
            quarantined("IPAMBlock", spec(), None).all_handles,
            "handles are not known"
        );
    }
}
