//! Addresses whose release waits for the rate limit, in the order of their turn.
//!
//! The backlog only tells a pass which blocks to check, so that it need not check all of them for
//! the few addresses that the rate limit allows. Every address is judged again before its release.

use std::collections::BTreeMap;
use std::net::IpAddr;

use imbl::OrdSet;
use ipam_accounting::Time;
use ipnet::IpNet;

use crate::state::ledger::SharedMap;

/// Position of a release in the queue: departed nodes come first, then the leaks that have been due
/// for longest, then the lowest addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Turn {
    pub on_existing_node: bool,
    pub due: Time,
    pub first: IpAddr,
}

#[derive(Clone, Copy, Debug)]
struct Waiting {
    turn: Turn,
    /// Whether the address is the first of its handle.
    starts_handle: bool,
}

/// An address in the queue. The order of the fields is the order of the queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Queued {
    pub turn: Turn,
    pub block: IpNet,
    pub ordinal: u16,
}

/// The waiting addresses.
#[derive(Clone, Debug, Default)]
pub(crate) struct Backlog {
    queue: OrdSet<Queued>,
    by_block: SharedMap<IpNet, BTreeMap<u16, Waiting>>,
    handles: usize,
    /// Time at which the rate limit allows the next releases.
    pub opens: Time,
}

impl Backlog {
    /// Returns the number of addresses.
    pub(crate) fn len(&self) -> usize {
        self.queue.len()
    }

    /// Returns the number of handles.
    pub(crate) fn handles(&self) -> usize {
        self.handles
    }

    /// Returns the addresses in the order of their turn.
    pub(crate) fn iter(&self) -> impl Iterator<Item = Queued> + '_ {
        self.queue.iter().copied()
    }

    /// Returns when the first addresses may be released; `None` if none is waiting.
    pub(crate) fn next_due(&self) -> Option<Time> {
        (!self.queue.is_empty()).then_some(self.opens)
    }

    /// Adds an address, or changes its turn.
    pub(crate) fn insert(&mut self, block: IpNet, ordinal: u16, turn: Turn, starts_handle: bool) {
        self.remove(block, ordinal);
        let addresses = self.by_block.entry(block).or_default();
        addresses.insert(
            ordinal,
            Waiting {
                turn,
                starts_handle,
            },
        );
        self.handles += usize::from(starts_handle);
        self.queue.insert(Queued {
            turn,
            block,
            ordinal,
        });
    }

    /// Removes an address.
    pub(crate) fn remove(&mut self, block: IpNet, ordinal: u16) {
        let addresses = self.by_block.get_mut(&block);
        if let Some(waiting) = addresses.and_then(|addresses| addresses.remove(&ordinal)) {
            self.queue.remove(&Queued {
                turn: waiting.turn,
                block,
                ordinal,
            });
            self.handles -= usize::from(waiting.starts_handle);
        }
    }

    /// Removes all addresses of a block.
    pub(crate) fn remove_block(&mut self, block: IpNet) {
        for (ordinal, waiting) in self.by_block.remove(&block).unwrap_or_default() {
            self.queue.remove(&Queued {
                turn: waiting.turn,
                block,
                ordinal,
            });
            self.handles -= usize::from(waiting.starts_handle);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_waits_only_once_and_its_handle_leaves_with_it() {
        let block: IpNet = "10.0.0.0/30".parse().expect("a CIDR");
        let turn = |seconds| Turn {
            on_existing_node: true,
            due: Time::from_timestamp(seconds, 0).expect("a time"),
            first: block.addr(),
        };
        let content = |backlog: &Backlog| {
            let ordinals = Vec::from_iter(backlog.iter().map(|queued| queued.ordinal));
            (ordinals, backlog.handles())
        };
        let mut backlog = Backlog::default();
        backlog.insert(block, 0, turn(1), true);
        backlog.insert(block, 1, turn(2), true);
        backlog.insert(block, 2, turn(2), false);
        assert_eq!(content(&backlog), (vec![0, 1, 2], 2));
        backlog.insert(block, 0, turn(3), true);
        assert_eq!(content(&backlog), (vec![1, 2, 0], 2));
        backlog.remove(block, 0);
        assert_eq!(content(&backlog), (vec![1, 2], 1));
        backlog.remove_block(block);
        assert_eq!(content(&backlog), (vec![], 0));
    }
}
