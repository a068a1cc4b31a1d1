//! Who had an address at a past time. The cluster knows who has it now; the operator's log has a
//! line for each tenancy that has ended, and markers for the times that it has observed.
//!
//! | module | content |
//! |---|---|
//! | `line` | the format of the lines, which is a released interface |
//! | `recorder` | what the operator writes, and when |
//! | `reader` | finds the lines of one address, pod or node in any text |
//! | `records` | joins the lines that a container runtime has split |
//! | `coverage` | the periods of which no line is missing |
//! | `join` | the tenancies of log and cluster together, and what they prove |

mod coverage;
mod join;
mod line;
mod reader;
mod recorder;
mod records;

use std::net::IpAddr;

use chrono::TimeDelta;
use ipam_accounting::inventory::{CachedBlock, NO_POOL, Slot};
use ipam_accounting::{Inventory, Time};

pub use self::coverage::{Cause, Coverage, Gap};
pub use self::join::{Answer, Doubt, History, Present, Span};
pub use self::line::{Ended, Event, Line, LineId, Marker, MarkerKind, defuse};
pub use self::reader::{LogReader, Subject};
pub use self::recorder::{Recorder, Sink, WatchState};

/// Allows for timestamps in whole seconds, and for clocks that differ by a second.
const SLACK: TimeDelta = TimeDelta::seconds(2);

/// Length in bytes at which a name is cut, which limits the length of a line. Valid names are
/// shorter.
const LONGEST_NAME: usize = 400;

/// An allocation of an address to one owner, on one node and under one handle. A name that the
/// allocation lacks is empty.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Tenancy {
    /// The address.
    pub ip: IpAddr,
    /// `namespace/pod`, `vm:namespace/name`, `service:namespace/name`, or the type of a tunnel.
    pub owner: String,
    /// Node of the owner.
    pub node: String,
    /// Handle of the allocation.
    pub handle: String,
    /// Sequence number of the allocation.
    pub seq: i64,
    /// Timestamp of the allocation. It is kept if only the owner or the handle changes.
    pub from: Option<Time>,
}

impl Tenancy {
    /// Returns the tenancy of an allocation.
    pub fn of(cache: &Inventory, block: &CachedBlock, slot: &Slot) -> Self {
        let node = slot.node().map(|node| cache.node_text(node));
        let handle = slot.handle().map(|handle| cache.handle_text(handle));
        Self {
            ip: block.ip(slot),
            owner: cut(&cache.owner_text(slot).unwrap_or_default()),
            node: cut(node.unwrap_or_default()),
            handle: cut(handle.unwrap_or_default()),
            seq: slot.seq,
            from: slot.recorded(),
        }
    }
}

/// Returns the name of a block's pool; empty if it has none.
fn pool_of(cache: &Inventory, block: &CachedBlock) -> String {
    match cache.pool_text(block.cidr) {
        NO_POOL => String::new(),
        name => cut(name),
    }
}

fn cut(name: &str) -> String {
    name[..name.floor_char_boundary(LONGEST_NAME)].into()
}

/// Returns what makes a time of the local clock one of the API server's. `skew` is measured in
/// whole seconds, so a small one is less exact than a synchronised clock.
pub fn clock_correction(skew: Option<TimeDelta>) -> TimeDelta {
    skew.filter(|skew| skew.abs() > SLACK).unwrap_or_default()
}

#[cfg(test)]
mod tests;
