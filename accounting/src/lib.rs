//! Address accounting and leak detection: pure functions and in-memory state, without I/O or a
//! clock.
//!
//! The library, the operator, its metrics and `ipamctl` share this crate, so that their numbers and
//! verdicts always agree. Addresses are counted in five categories:
//!
//! * **capacity**: all addresses of a pool or block;
//! * **in use**: addresses that are allocated and not cooling;
//! * **cooling**: released addresses that cannot be assigned yet. An address is cooling while its
//!   `releasedAt` is set, even if the cooldown has expired;
//! * **reserved**: addresses that a reservation covers, allocated or not, so this category overlaps
//!   the others;
//! * **available**: addresses that can be assigned: neither in use, nor cooling, nor reserved.
//!
//! ```
//! use ipam_accounting::Tracker;
//! use ipam_accounting::tracker::BlockUse;
//!
//! let mut tracker = Tracker::default();
//! tracker.put_pool("default", "10.0.0.0/24".parse().ok());
//! // A block with three addresses in use and one in its cooldown.
//! let block = "10.0.0.0/26".parse()?;
//! let free: Vec<u32> = (4..64).collect();
//! tracker.put_block(block, BlockUse::new(block, 3, 1, &free));
//!
//! let (_, pool, _) = tracker.pools().next().expect("one pool");
//! assert_eq!(tracker.pool_counts(pool).available, 252);
//! # Ok::<(), ipnet::AddrParseError>(())
//! ```
//!
//! The verdicts use two more terms:
//!
//! * A pod **vouches** for the addresses that it reports if it has not finished and does not use the
//!   host network. Its report then proves that these addresses are in use.
//! * A node has **departed** if its Node object is known not to exist. The manual calls it a deleted
//!   node. A node that is merely not ready has not departed.
//!
//! | module | content |
//! |---|---|
//! | [`set`] | sets of IPv4 and IPv6 addresses |
//! | [`reserved`] | reserved addresses of a CIDR |
//! | [`tracker`] | assignment of blocks to pools, and the five counts |
//! | [`names`] | interned names |
//! | [`facts`] | facts about pods, nodes, VMs and allocations |
//! | [`judge`](mod@judge) | the verdict on an allocation: in use, leaked or unknown |
//! | [`schedule`] | when leaked addresses may be released, by handle and node |
//! | [`inventory`] | compact cache of a cluster |
//! | [`explain`] | explanation of the verdict on an address |

mod compat;
pub mod explain;
pub mod facts;
mod fingerprint;
mod host;
pub mod inventory;
pub mod judge;
// Public only for the other crates of this repository.
#[doc(hidden)]
pub mod launchers;
pub mod names;
pub mod plural;
mod prefix_lengths;
pub mod reserved;
pub mod schedule;
pub mod set;
mod text_index;
pub mod tracker;

pub use inventory::Inventory;
pub use judge::{Evidence, Verdict, VerdictKind, judge};
pub use set::AddrSet;
pub use tracker::{Counts, Tracker};

/// A point in time, in UTC.
pub type Time = chrono::DateTime<chrono::Utc>;
