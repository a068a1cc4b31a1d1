//! Deliberate faults for tests, which prove that the schedule explorer detects such faults.
//!
//! The faults exist only with the feature `fault-injection`, which no released binary enables.
//! Without the feature, `injected` is `false` at compile time.

/// Defines the faults of a crate that has the feature `fault-injection`.
#[doc(hidden)]
#[macro_export]
macro_rules! injected_faults {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// A deliberate fault.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum InjectedFault {
            $($(#[$doc])* $name,)*
        }

        impl InjectedFault {
            /// All faults.
            #[cfg(feature = "fault-injection")]
            pub const ALL: &[Self] = &[$(Self::$name),*];
        }

        #[cfg(feature = "fault-injection")]
        thread_local! {
            static FAULT: std::cell::Cell<Option<InjectedFault>> = const { std::cell::Cell::new(None) };
        }

        /// Injects a fault into all later calls of this thread; `None` removes it.
        #[cfg(feature = "fault-injection")]
        pub fn inject(fault: Option<InjectedFault>) {
            FAULT.set(fault);
        }

        /// Returns whether a fault is injected into the current thread.
        #[cfg(feature = "fault-injection")]
        pub(crate) fn injected(fault: InjectedFault) -> bool {
            FAULT.get() == Some(fault)
        }

        /// Returns `false`: the feature `fault-injection` is disabled.
        #[cfg(not(feature = "fault-injection"))]
        pub(crate) const fn injected(_: InjectedFault) -> bool {
            false
        }
    };
}
injected_faults! {
    /// A release ignores the sequence number.
    ReleaseWithoutSequence,
    /// Addresses are counted for their handle after the block is written instead of before.
    CountAfterWrite,
    /// The count of an existing handle is not raised.
    CountOnce,
    /// The addresses of the second family count as counted although the handle existed already.
    CountSecondOnce,
    /// The count of a handle is lowered before the block is written instead of after.
    LowerBeforeRelease,
    /// The last release in one block deletes the handle, even if the handle has addresses in other
    /// blocks.
    LowerDeletes,
    /// A write with unknown outcome is undone.
    UndoUnknown,
    /// A write with unknown outcome is treated as successful.
    UnknownIsDone,
    /// After a conflict, the old decision is written again without calling the closure.
    WriteOldDecision,
    /// A block is deleted although addresses were allocated after it was read.
    DeleteUnread,
    /// A block with allocated addresses is deleted instead of only losing its owner.
    DeleteFull,
    /// A release by handle drops the counts of blocks in which it finds no address of the handle.
    DropCounts,
    /// A change of ownership does not check the current owner of the address.
    MoveAnything,
    /// A release by handle also releases the addresses of other handles.
    ReleaseOthers,
    /// A client that finds a row already deleted reports that it deleted the row itself.
    GoneIsDeleted,
    /// The count of a handle is lowered even if its row was deleted and created again in the
    /// meantime.
    LowerAnyRow,
    /// An affinity is confirmed before its block exists.
    ConfirmFirst,
    /// A claim beyond the block limit is not refused after an interrupted claim was lost.
    UnlimitedClaims,
    /// A release that fails after it has marked an affinity leaves the mark.
    LeaveMark,
    /// A confirmed affinity is set back to pending if its block cannot be read.
    DemoteUnread,
    /// A row that cannot be read is treated as missing.
    UnreadIsMissing,
    /// A failed read is reported as a write with unknown outcome.
    UnreadIsUnknown,
    /// A release of an affinity treats an undecodable block as missing.
    UndecodableIsMissing,
    /// Blocks are created without regard to undecodable blocks that overlap them.
    ClaimOverUndecodable,
    /// Blocks are created although there is an undecodable block of unknown CIDR.
    ClaimAnywhere,
    /// The release of a host also releases the blocks of other hosts.
    ReleaseOtherHosts,
    /// The release of an affinity does not check whether the block is empty.
    ReleaseNonEmpty,
    /// The result of releasing a host omits blocks that could not be released.
    OmitFailures,
    /// An audit treats undecodable blocks as missing.
    AuditUndecodable,
    /// An incomplete request frees its addresses even if another client has them by now.
    UndoAnyAllocation,
    /// The addresses that an incomplete request frees have a cooldown.
    CoolUnused,
    /// An incomplete request reports an address as assigned that it may have freed.
    KeepUndone,
}
