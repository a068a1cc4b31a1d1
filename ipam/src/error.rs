//! Errors of all operations, and the classes by which callers distinguish them.

mod class;

use std::net::IpAddr;

use ipam_accounting::plural::quantity;
use ipnet::IpNet;

pub use self::class::{ErrorClass, chain};
use crate::block::BlockError;
use crate::handles::{CountError, HandleRelease};
use crate::ids::{BlockCidr, HandleId, NameError};
use crate::modify::{ModifyError, RETRIES};
use crate::pools::PoolError;
use crate::store::StoreError;

/// Reason why an operation failed. [`Error::class`] returns what the caller can do about it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The name of a host or handle cannot be stored. Nothing was read.
    #[error(transparent)]
    Name(#[from] NameError),
    /// An argument is invalid. Nothing was written.
    #[error("{0}")]
    InvalidArgument(String),
    /// The stored IPAM configuration breaks a rule between its fields.
    #[error("the IPAM configuration is not valid: {0}")]
    #[doc(alias = "IPAMConfigConflictError")]
    InvalidConfig(String),
    /// Windows hosts need strict affinity.
    #[error("strict affinity is required on Windows, and strictAffinity is false")]
    #[doc(alias = "ErrStrictAffinity")]
    StrictAffinityRequired,
    /// No pool qualifies for the request.
    #[error(transparent)]
    Pool(#[from] PoolError),
    /// A CIDR does not lie within one pool.
    #[error("{0} is not in a configured pool")]
    NotInPool(IpNet),
    /// A CIDR is smaller than a block of its pool, whose prefix length is given.
    #[error("{0} is smaller than the pool's blocks of /{1}")]
    SmallerThanBlock(IpNet, u8),
    /// A block of another size covers a part of the CIDR.
    #[error("block {0} overlaps the CIDR")]
    Overlap(BlockCidr),
    /// A block cannot be decoded and its CIDR is unknown: it may contain any address, so no block
    /// can be created safely, and no address is known to be free.
    #[error("{0} cannot be decoded and may contain any address")]
    UnplacedBlock(String),
    /// The node does not exist.
    #[error("node {0} does not exist")]
    NodeNotFound(String),
    /// No address is allocated to the handle.
    #[error("handle {0} does not exist")]
    HandleNotFound(HandleId),
    /// The address is not assigned.
    #[error("{0} is not assigned")]
    NotAssigned(IpAddr),
    /// The address was released and is in its cooldown.
    #[error("{0} is in its cooldown")]
    InCooldown(IpAddr),
    /// The address is assigned or in its cooldown.
    #[error("{0} is already assigned")]
    AlreadyAssigned(IpAddr),
    /// The address is assigned to another handle than the given one.
    #[error("{0} is not assigned to handle {1}")]
    OtherHandle(IpAddr, String),
    /// The active or alternate owner of the address is not the expected one.
    #[error("the {1} owner of {0} is not the expected one")]
    OtherOwner(IpAddr, &'static str),
    /// The block refuses the operation, for example because affinity is strict and the block
    /// belongs to another host.
    #[error(transparent)]
    Block(#[from] BlockError),
    /// The block has allocated addresses.
    #[error("block {0} is not empty")]
    NotEmpty(BlockCidr),
    /// The host has as many blocks as it may have.
    #[error(
        "need to allocate an IPAM block but could not: limit of {} reached for this node", quantity(.0, "block", "blocks")
    )]
    #[doc(alias = "ErrBlockLimit")]
    BlockLimit(u32),
    /// The host's own blocks have no free address, and new blocks are disabled.
    #[error("no free address in the host's blocks, and autoAllocateBlocks is false")]
    AutoAllocateDisabled,
    /// The handle has another address, and may not have more.
    #[error("handle {0} already has IP(s) allocated, cannot assign additional IP {1}")]
    HandleHasOthers(String, IpAddr),
    /// The handle has as many addresses as it may have, and fewer than were asked for: another call
    /// is in progress.
    #[error(
        "handle {handle} has {have} of the {}, and has reached its limit", quantity(.need, "requested address", "requested addresses")
    )]
    InsufficientByHandle {
        /// The handle.
        handle: String,
        /// Number of addresses that the handle has.
        have: usize,
        /// Number of addresses that were asked for.
        need: usize,
    },
    /// The handle has as many addresses as it may have.
    #[error("handle {0} has reached its limit of addresses")]
    HandleFull(String),
    /// Two handles whose ids differ only by case share one object, which belongs to the second of
    /// them.
    #[error(
        "the IPAMHandle object of handle {0} belongs to handle {1}, whose name differs only in case"
    )]
    ForeignHandle(String, String),
    /// The address has no alternate owner, so no migration was prepared.
    #[error("{0} has no alternate owner")]
    NoAlternateOwner(IpAddr),
    /// The alternate owner of the address is another pod.
    #[error("the alternate owner of {0} is another pod")]
    OtherAlternateOwner(IpAddr),
    /// Another client changed the object after it was read. Nothing was written.
    #[error("the object was changed by another client")]
    #[doc(alias = "ErrorResourceUpdateConflict")]
    Conflict,
    /// Other clients were faster in every attempt.
    #[error("other clients changed the object in each of {RETRIES} attempts")]
    TooManyRetries,
    /// One of several blocks failed. The blocks before it were processed.
    #[error("block {0}")]
    InBlock(BlockCidr, #[source] Box<Error>),
    /// The release of a handle failed in a block. Addresses in other blocks were released.
    #[error("failed to release an address after {} had been released", .0.ips.len())]
    Release(HandleRelease, #[source] Box<Error>),
    /// The call failed, and then a count of the handle that was no longer needed could not be
    /// lowered, for the given reason. Index repair corrects the count later.
    #[error("the count of handle {0} stays too high ({1}) after a failure")]
    HandleBehind(String, String, #[source] Box<Error>),
    /// A claim of several blocks failed. The listed blocks had been claimed before the failure.
    #[error("failed to claim a block after {} had been claimed", quantity(.0.len(), "block", "blocks"))]
    Claim(Vec<BlockCidr>, #[source] Box<Error>),
    /// The store failed. Nothing of this step was written.
    #[error("the datastore request failed")]
    Store(#[from] StoreError),
    /// The store gave no certain answer to a write, which may have taken effect.
    #[error("the outcome of a write is unknown")]
    UnknownOutcome(#[source] StoreError),
}

impl Error {
    /// Returns what the caller can do about the error.
    pub fn class(&self) -> ErrorClass {
        match self {
            Self::NodeNotFound(_) | Self::HandleNotFound(_) | Self::NotAssigned(_) => {
                ErrorClass::NotFound
            }
            Self::InCooldown(_)
            | Self::AlreadyAssigned(_)
            | Self::OtherHandle(..)
            | Self::OtherOwner(..)
            | Self::NotEmpty(_)
            | Self::InsufficientByHandle { .. }
            | Self::Conflict
            | Self::TooManyRetries => ErrorClass::Conflict,
            Self::InBlock(_, e)
            | Self::Claim(_, e)
            | Self::Release(_, e)
            | Self::HandleBehind(_, _, e) => e.class(),
            Self::Block(e) => e.class(),
            Self::Store(e) => e.class(),
            Self::UnknownOutcome(_) => ErrorClass::UnknownOutcome,
            _ => ErrorClass::Invalid,
        }
    }

    /// Converts the error of counting an address for `handle`.
    pub(crate) fn from_count_error(handle: &str, e: ModifyError<CountError>) -> Self {
        Self::from_modify_error(e, |e| match e {
            CountError::Full => Self::HandleFull(handle.into()),
            CountError::Foreign(other) => Self::ForeignHandle(handle.into(), other),
        })
    }

    /// Adds the reason why a count of the handle stays too high, if there is one.
    pub(crate) fn with_count_error(self, handle: &str, count_error: Option<String>) -> Self {
        match count_error {
            Some(why) => Self::HandleBehind(handle.into(), why, Box::new(self)),
            None => self,
        }
    }

    fn from_modify_error<E>(e: ModifyError<E>, own: impl FnOnce(E) -> Self) -> Self {
        match e {
            ModifyError::Own(e) => own(e),
            ModifyError::Read(e) | ModifyError::Refused(e) => Self::Store(e),
            ModifyError::TooManyRetries => Self::TooManyRetries,
            ModifyError::Unknown(e) => Self::UnknownOutcome(e),
        }
    }

    /// Converts the error of a write. Without a definite response, the outcome of the write is
    /// unknown.
    pub(crate) fn from_write_error(e: StoreError) -> Self {
        if matches!(e, StoreError::Unavailable(_)) {
            Self::UnknownOutcome(e)
        } else {
            Self::Store(e)
        }
    }

    /// Converts the error of a conditional write whose caller reads the object again after a
    /// conflict.
    pub(crate) fn from_conditional_write_error(e: StoreError) -> Self {
        match e {
            StoreError::Conflict | StoreError::Absent | StoreError::Exists => Self::Conflict,
            other => Self::from_write_error(other),
        }
    }
}

impl<E: Into<Error>> From<ModifyError<E>> for Error {
    fn from(e: ModifyError<E>) -> Self {
        Self::from_modify_error(e, Into::into)
    }
}

impl From<std::convert::Infallible> for Error {
    fn from(never: std::convert::Infallible) -> Self {
        match never {}
    }
}
