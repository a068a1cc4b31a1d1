//! Names of version 251a9ad that have been renamed since.
//!
//! Each module is re-exported by the module of the same name, and `root` by the crate. Nothing else
//! in the crate uses these names. `tests/compat/old-interfaces.md` lists what could not be kept.

#![expect(deprecated, reason = "the old names refer to each other")]

use std::net::IpAddr;

use crate::block::{Block, BlockDefect, Stale};
use crate::mem::Verb;
use crate::release::ReleaseReport;
use crate::{
    Clock, Datastore, Error, ErrorClass, HandleRelease, Ipam, KnownHandles, Release, Time, Use,
};

pub(crate) mod root {
    pub use super::assign::{AssignError, Got, Snapshot};
    pub use super::store::Event;

    #[doc(hidden)]
    #[deprecated = "use `Error`"]
    pub type ConfigError = crate::Error;
}

pub(crate) mod affinity {
    #[doc(hidden)]
    #[deprecated = "use `Error`"]
    pub type AffinityError = crate::Error;

    #[doc(hidden)]
    #[deprecated = "use `ReleaseConditions`"]
    pub type Conditions = crate::affinity::ReleaseConditions;

    #[doc(hidden)]
    #[deprecated = "use `AffinityRelease`"]
    pub type GaveBack = crate::affinity::AffinityRelease;

    #[doc(hidden)]
    #[deprecated = "use `Error`"]
    pub type GiveBackError = crate::Error;
}

pub(crate) mod assign {
    use std::sync::Arc;

    use crate::model::{AffinityKind, PoolKind};
    use crate::selector::Labels;
    use crate::{AssignmentSnapshot, Config, Listing, Ranges, Row};

    #[doc(hidden)]
    #[deprecated = "use `Error`"]
    pub type AssignError = crate::Error;

    #[doc(hidden)]
    #[deprecated = "use `FamilyAssignment`"]
    pub type Got = crate::FamilyAssignment;

    #[doc(hidden)]
    #[deprecated = "use `MAX_ADDRESSES`"]
    pub const MOST: usize = crate::assign::MAX_ADDRESSES;

    #[doc(hidden)]
    #[deprecated = "use `AssignmentSnapshot`"]
    #[derive(Clone, Debug)]
    pub struct Snapshot {
        pub config: Config,
        pub node: Labels,
        pub pools: Vec<Row<PoolKind>>,
        pub reserved: Ranges,
        pub rows: Vec<Row<AffinityKind>>,
    }

    #[doc(hidden)]
    impl From<Snapshot> for Arc<AssignmentSnapshot> {
        fn from(old: Snapshot) -> Self {
            Arc::new(AssignmentSnapshot {
                config: old.config,
                node: old.node,
                pools: Listing {
                    rows: old.pools,
                    undecodable: Vec::new(),
                },
                reserved: old.reserved,
                rows: old.rows,
            })
        }
    }
}

pub(crate) mod audit {
    use crate::audit::{AuditSnapshot, MissingKinds};
    use crate::model::{AffinityKind, HandleKind};
    use crate::store::Scanned;
    use crate::{BlockCidr, Datastore, Kind, StoreError, Table, UndecodableObject};

    #[doc(hidden)]
    #[deprecated = "use `FindingSubject`"]
    pub type Subject = crate::audit::FindingSubject;

    #[doc(hidden)]
    #[deprecated = "use `UndecodableObject`"]
    #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
    pub struct BadObject {
        pub object: String,
        pub message: String,
        pub block: Option<BlockCidr>,
        pub handle: Option<String>,
    }

    impl BadObject {
        fn undecodable(&self) -> UndecodableObject {
            let (kind, name) = self.object.split_once('/').unwrap_or((&self.object, ""));
            UndecodableObject {
                kind: kind.into(),
                name: name.into(),
                message: self.message.clone(),
                block: self.block,
                handle: self.handle.clone(),
            }
        }
    }

    #[doc(hidden)]
    #[deprecated = "use `AuditSnapshot`"]
    #[derive(Clone, Debug)]
    pub struct Snapshot {
        pub bad: Vec<BadObject>,
        read: AuditSnapshot,
    }

    impl Snapshot {
        /// Reads a store. If `partial` is set, a kind of index without any row counts as missing.
        pub async fn read<S: Datastore>(
            store: &S,
            bad: Vec<BadObject>,
            partial: bool,
        ) -> Result<Self, StoreError> {
            let missing = MissingKinds {
                affinities: partial && has_no_row::<AffinityKind>(store).await?,
                handles: partial && has_no_row::<HandleKind>(store).await?,
                ..MissingKinds::default()
            };
            let undecodable = bad.iter().map(BadObject::undecodable).collect();
            let read = AuditSnapshot::read(store, undecodable, missing).await?;
            Ok(Self { bad, read })
        }
    }

    impl std::ops::Deref for Snapshot {
        type Target = AuditSnapshot;

        fn deref(&self) -> &AuditSnapshot {
            &self.read
        }
    }

    async fn has_no_row<K: Kind>(store: &impl Table<K>) -> Result<bool, StoreError> {
        let mut empty = true;
        let each = &mut |scanned| match scanned {
            Scanned::Row(_) | Scanned::HalfDeleted(_) => empty = false,
            Scanned::Restart => empty = true,
            Scanned::Bad(_) => {}
        };
        store.scan(each).await?;
        Ok(empty)
    }
}

pub(crate) mod block {
    #[doc(hidden)]
    #[deprecated = "use `BlockDefect`"]
    pub type Fault = crate::block::BlockDefect;
}

pub(crate) mod mem {
    // A trait cannot have a type alias, and `#[deprecated]` has no effect on a re-export.
    #[doc(hidden)]
    pub use crate::mem::StoredKind as Kept;
}

pub(crate) mod model {
    #[doc(hidden)]
    #[deprecated = "use `AffinitySelection`"]
    pub type Rows = crate::model::AffinitySelection;
}

pub(crate) mod owners {
    #[doc(hidden)]
    #[deprecated = "use `Error`"]
    pub type OwnerError = crate::Error;
}

/// Declares names of faults. It has no effect: the code contains no deliberate faults.
#[doc(hidden)]
#[macro_export]
macro_rules! injected_faults {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        #[allow(missing_docs)]
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum InjectedFault {
            $($(#[$doc])* $name,)*
        }

        impl InjectedFault {
            /// All names.
            pub const ALL: &[Self] = &[$(Self::$name),*];
        }

        /// Does nothing.
        pub fn inject(_: Option<InjectedFault>) {}

        #[allow(non_upper_case_globals, dead_code)]
        pub(crate) const injected: fn(InjectedFault) -> bool = |_| false;
    };
}

/// Names that version 0d8f45f exported with a feature for its tests. They have no effect.
pub mod fault_injection {
    injected_faults! {
        ReleaseWithoutSequence, CountAfterWrite, CountOnce, CountSecondOnce, LowerBeforeRelease,
        LowerDeletes, UndoUnknown, UnknownIsDone, WriteOldDecision, DeleteUnread, DeleteFull,
        DropCounts, MoveAnything, ReleaseOthers, GoneIsDeleted, LowerAnyRow, ConfirmFirst,
        UnlimitedClaims, LeaveMark, DemoteUnread, UnreadIsMissing, UnreadIsUnknown,
        UndecodableIsMissing, ClaimOverUndecodable, ClaimAnywhere, ReleaseOtherHosts,
        ReleaseNonEmpty, OmitFailures, AuditUndecodable, UndoAnyAllocation, CoolUnused,
        KeepUndone,
    }
}

/// The same names as version 251a9ad exported them.
pub mod planted {
    #[doc(hidden)]
    #[deprecated = "use `InjectedFault`"]
    pub type Planted = crate::fault_injection::InjectedFault;

    #[doc(hidden)]
    #[deprecated = "use `fault_injection::inject`"]
    pub fn plant(fault: Option<Planted>) {
        crate::fault_injection::inject(fault);
    }
}

pub(crate) mod pools {
    #[doc(hidden)]
    #[deprecated = "use `QualifiedPools`"]
    pub type PoolClaim = crate::pools::QualifiedPools;

    #[doc(hidden)]
    #[deprecated = "use `PoolRequest`"]
    pub type Wanted<'a> = crate::pools::PoolRequest<'a>;
}

pub(crate) mod promote {
    #[doc(hidden)]
    #[deprecated = "use `Error`"]
    pub type PromoteError = crate::Error;
}

pub(crate) mod queries {
    #[doc(hidden)]
    #[deprecated = "use `Error`"]
    pub type QueryError = crate::Error;
}

pub(crate) mod release {
    #[doc(hidden)]
    #[deprecated = "use `Error`"]
    pub type ReleaseError = crate::Error;
}

pub(crate) mod repair {
    #[doc(hidden)]
    #[deprecated = "use `Error`"]
    pub type RepairError = crate::Error;
}

pub(crate) mod selector {
    #[doc(hidden)]
    #[deprecated = "use `Comparison`"]
    pub type Op = crate::selector::Comparison;
}

pub(crate) mod store {

    #[doc(hidden)]
    #[deprecated = "use `RowEvent`"]
    pub type Event<K> = crate::RowEvent<K>;
}

#[doc(hidden)]
impl<S: Datastore, C: Clock> Ipam<S, C> {
    #[deprecated = "use `release_ips_with_handles`"]
    pub async fn release_ips_knowing(
        &self,
        releases: &[Release],
        known: &mut KnownHandles,
    ) -> Result<ReleaseReport, Error> {
        self.release_ips_with_handles(releases, known).await
    }
}

#[doc(hidden)]
impl Block {
    #[deprecated = "use `defects`"]
    pub fn faults(&self, now: Time) -> Vec<BlockDefect> {
        self.defects(now)
    }
}

#[doc(hidden)]
impl Verb {
    #[deprecated = "use `as_str`"]
    pub fn word(self) -> &'static str {
        self.as_str()
    }
}

// A constant can replace a variant without fields, also in patterns.
#[doc(hidden)]
#[expect(non_upper_case_globals, reason = "the constant replaces a variant")]
impl Stale {
    #[deprecated = "use `Stale::Entry`"]
    pub const Owner: Self = Self::Entry;
}

#[doc(hidden)]
#[expect(non_upper_case_globals, reason = "the constants replace variants")]
impl Error {
    #[deprecated = "use `Error::AutoAllocateDisabled`"]
    pub const AutoAllocateOff: Self = Self::AutoAllocateDisabled;
    #[deprecated = "use `Error::Conflict`"]
    pub const Stale: Self = Self::Conflict;

    #[deprecated = "compare `class()` with `ErrorClass::UnknownOutcome`"]
    pub fn unknown(&self) -> bool {
        self.class() == ErrorClass::UnknownOutcome
            || matches!(self, Self::Store(crate::StoreError::Unavailable(_)))
    }
}

/// `AssignIp::intended_use` took the name of the use, and now accepts both.
#[doc(hidden)]
impl AsRef<str> for Use {
    fn as_ref(&self) -> &str {
        self.as_str()
    }
}

/// `Ipam::release_by_handle` returned only the addresses. There is no `PartialEq` with them: with
/// a second implementation, comparisons such as `== Default::default()` would no longer compile.
#[doc(hidden)]
impl std::ops::Deref for HandleRelease {
    type Target = Vec<IpAddr>;

    fn deref(&self) -> &Vec<IpAddr> {
        &self.ips
    }
}

#[doc(hidden)]
impl IntoIterator for HandleRelease {
    type Item = IpAddr;
    type IntoIter = std::vec::IntoIter<IpAddr>;

    fn into_iter(self) -> Self::IntoIter {
        self.ips.into_iter()
    }
}

#[doc(hidden)]
impl<'a> IntoIterator for &'a HandleRelease {
    type Item = &'a IpAddr;
    type IntoIter = std::slice::Iter<'a, IpAddr>;

    fn into_iter(self) -> Self::IntoIter {
        self.ips.iter()
    }
}

/// Other names of methods, from version 0d8f45f.
impl<S: crate::Datastore, C: crate::Clock> crate::Ipam<S, C> {
    #[doc(hidden)]
    pub fn collecting(&self, yes: bool) -> crate::Ipam<S, &C> {
        self.with_cooldown_collection(yes)
    }

    #[doc(hidden)]
    pub fn only_releasing(&self) -> crate::Ipam<S, &C> {
        self.without_cleanup()
    }

    #[doc(hidden)]
    pub fn over<T: crate::Datastore>(&self, store: T) -> crate::Ipam<T, &C> {
        self.with_store(store)
    }
}
