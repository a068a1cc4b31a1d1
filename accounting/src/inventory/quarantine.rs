//! Quarantine: everything that an object which cannot be decoded may refer to. Nothing in
//! quarantine is released.

use std::collections::{BTreeMap, BTreeSet};

use ipnet::IpNet;

use crate::facts::container_of_handle;

/// Handles, nodes and blocks that undecodable objects may refer to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Quarantine {
    /// Whether every handle is in quarantine.
    pub all_handles: bool,
    /// Sanitised, lower-case handle ids in quarantine.
    pub handles: BTreeSet<String>,
    /// Container ids of these handles. One quarantined handle puts its whole pod sandbox in
    /// quarantine, even if no decoded block contains an address of that handle.
    containers: BTreeSet<String>,
    /// Whether every departed node is in quarantine.
    pub all_nodes: bool,
    /// Nodes that must not be cleaned up if they depart.
    pub nodes: BTreeSet<String>,
    /// Whether every block is in quarantine.
    pub all_blocks: bool,
    /// Blocks that must not be changed.
    pub blocks: BTreeSet<IpNet>,
    /// Whether a pool may be missing, so that a block outside the known pools may have one.
    pub unknown_pools: bool,
    /// Reservations that cannot be decoded, with the reason. They stop assignments, not releases.
    pub reservations: BTreeMap<String, String>,
}

impl Quarantine {
    /// Returns whether a handle is in quarantine. The comparison ignores case, because names of
    /// `IPAMHandle` objects are lower case; a false match only delays a release.
    pub fn handle(&self, handle: &str) -> bool {
        if self.all_handles {
            return true;
        }
        if self.handles.is_empty() {
            return false;
        }
        let handle = handle.to_lowercase();
        self.handles.contains(&handle)
            || container_of_handle(&handle)
                .is_some_and(|container| self.containers.contains(container))
    }

    /// Puts a handle in quarantine.
    pub fn hold_handle(&mut self, handle: &str) {
        let handle = handle.to_lowercase();
        self.containers
            .extend(container_of_handle(&handle).map(str::to_owned));
        self.handles.insert(handle);
    }

    /// Returns a copy without the individual handles, of which there may be very many.
    pub fn without_handles(&self) -> Self {
        let Self {
            all_handles,
            all_nodes,
            all_blocks,
            ..
        } = *self;
        Self {
            all_handles,
            all_nodes,
            all_blocks,
            nodes: self.nodes.clone(),
            blocks: self.blocks.clone(),
            ..Self::default()
        }
    }

    /// Returns whether this quarantine contains nodes, blocks or a whole kind that `before` does
    /// not contain. Individual handles are not compared.
    pub fn has_more_than(&self, before: &Self) -> bool {
        (self.all_handles && !before.all_handles)
            || (self.all_nodes && !before.all_nodes)
            || (self.all_blocks && !before.all_blocks)
            || !self.nodes.is_subset(&before.nodes)
            || !self.blocks.is_subset(&before.blocks)
    }

    /// Returns whether a departed node is in quarantine and must not be cleaned up.
    pub fn node(&self, node: &str) -> bool {
        self.all_nodes || self.nodes.contains(node)
    }

    /// Returns whether a block is in quarantine and must not be changed.
    pub fn block(&self, cidr: IpNet) -> bool {
        self.all_blocks || self.blocks.contains(&cidr)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn holds_without_their_handles_tell_whether_more_is_held_later() {
        let mut holds = Quarantine {
            all_handles: true,
            all_nodes: true,
            all_blocks: true,
            ..Quarantine::default()
        };
        holds.hold_handle("h");
        holds.nodes.insert("n".into());
        holds.blocks.insert("10.0.0.0/30".parse().expect("a CIDR"));
        let before = holds.without_handles();
        assert!(before.handles.is_empty() && !holds.has_more_than(&before));
        holds.nodes.insert("m".into());
        assert!(holds.has_more_than(&before));
    }
}
