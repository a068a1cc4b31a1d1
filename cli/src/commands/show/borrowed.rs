//! Addresses that a node uses from the block of another node.

use std::net::IpAddr;

use futures::executor::block_on;
use ipam::Table as _;
use ipam::model::BlockKind;
use ipam::store::Scanned;
use ipam_accounting::plural::quantity;
use schemars::JsonSchema;
use serde::Serialize;

use crate::output::{Item, Screen, TextTable, text as column};
use crate::snapshot::Loaded;

/// An address that a node uses from the block of another node.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BorrowedAddress {
    /// The address.
    pub ip: IpAddr,
    /// Node that uses the address.
    pub borrowing_node: String,
    /// CIDR of the block.
    pub block: String,
    /// Node that owns the block; empty if the block has no owner.
    pub block_owner: String,
    /// `pod`, `vmi`, or the type that the allocation names.
    #[serde(rename = "type")]
    pub kind: String,
    /// Owner of the address, as `namespace/name`; empty for other types.
    pub allocated_to: String,
}

impl Item for BorrowedAddress {
    const KIND: &'static str = "BorrowedAddress";

    fn name(&self) -> String {
        format!("ip/{}", self.ip)
    }
}

/// The borrowed addresses of a cluster.
pub(super) struct Borrowed {
    pub addresses: Vec<BorrowedAddress>,
    /// Number of allocations that name no node, and so may be borrowed.
    pub without_node: usize,
}

/// Finds all borrowed addresses.
pub(super) fn find(loaded: &Loaded) -> Borrowed {
    let mut found = Vec::new();
    let mut without_node = 0;
    let each = &mut |scanned: Scanned<BlockKind>| {
        let Scanned::Row(row) = scanned else { return };
        let owner = row.value.affinity.clone().unwrap_or_default();
        let owner = owner
            .split_once(':')
            .map_or(owner.as_str(), |(_, name)| name);
        for (ordinal, entry) in row.value.allocated() {
            let attribute = |name: &str| entry.active.get(name).filter(|text| !text.is_empty());
            let (Some(node), Some(ip)) = (attribute("node"), row.key.ip(ordinal)) else {
                without_node += 1;
                continue;
            };
            if node == owner {
                continue;
            }
            let named = |name: &String| {
                let namespace = attribute("namespace")
                    .map(String::as_str)
                    .unwrap_or_default();
                format!("{namespace}/{name}")
            };
            let (kind, allocated_to) = match (attribute("vmi-name"), attribute("pod")) {
                (Some(vm), _) => ("vmi".into(), named(vm)),
                (None, Some(pod)) => ("pod".into(), named(pod)),
                (None, None) => (
                    attribute("type").cloned().unwrap_or_default(),
                    String::new(),
                ),
            };
            found.push(BorrowedAddress {
                ip,
                borrowing_node: node.clone(),
                block: row.key.to_string(),
                block_owner: owner.into(),
                kind,
                allocated_to,
            });
        }
    };
    block_on(loaded.rows().scan(each)).expect("the files were read before");
    found.sort_by_key(|row| row.ip);
    Borrowed {
        addresses: found,
        without_node,
    }
}

/// Formats the borrowed addresses.
pub(super) fn text(borrowed: &Borrowed, screen: &Screen) -> String {
    let mut table = TextTable::new([
        column("IP", 0),
        column("BORROWING-NODE", 0),
        column("BLOCK", 2),
        column("BLOCK OWNER", 0),
        column("TYPE", 3),
        column("ALLOCATED-TO", 1),
    ]);
    for row in &borrowed.addresses {
        table.row([
            row.ip.to_string(),
            row.borrowing_node.clone(),
            row.block.clone(),
            row.block_owner.clone(),
            row.kind.clone(),
            row.allocated_to.clone(),
        ]);
    }
    let mut out = table.render(screen);
    if borrowed.without_node > 0 {
        let note = format!(
            "Note: {} borrowed.",
            quantity(
                borrowed.without_node,
                "allocation does not record a node, so it is unknown whether it is",
                "allocations do not record a node, so it is unknown whether they are"
            )
        );
        out.push('\n');
        out += &screen.fold(&note, 0);
    }
    out
}
