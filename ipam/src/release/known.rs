//! Cache of handle rows for a series of releases.
//!
//! All handles are listed only for releases of 500 or more handles. The list is repeated only for
//! at least a hundredth of all handles, because reads by name are faster for fewer.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use super::request::{Allocation, Release};
use crate::ids::HandleId;
use crate::model::HandleKind;
use crate::store::{Listing, Row, StoreError};

/// Rows of handles as read before a release, or the errors of reading them.
pub(super) type Handles = BTreeMap<HandleId, Result<Option<Row<HandleKind>>, StoreError>>;

/// Number of handles from which listing all handles may be cheaper than reading them one by one.
const BULK: usize = 500;
/// Number of handles that a list may have for each that is wanted. Beyond that, reads by name are
/// faster even on a slow link, and a series of releases would cost their number times all handles.
const LISTED_PER_WANTED: usize = 100;

/// Rows of handles whose addresses will be released soon, so that one list of all handles serves
/// several calls.
///
/// A row is used only for allocations that were known before the list was read. Such allocations
/// are counted in exactly this row, and a release may lower counts only in the row that contains
/// them.
#[derive(Clone, Debug, Default)]
pub struct KnownHandles {
    /// Releases that the following calls will make.
    announced: Vec<Release>,
    listed: BTreeMap<HandleId, Option<Row<HandleKind>>>,
    /// Allocations that were known before the list was read.
    older_than_list: HashSet<Allocation>,
    /// Number of handles in the last list; 0 before the first.
    existing: usize,
}

impl KnownHandles {
    /// Announces the releases of the following calls.
    pub fn expect(&mut self, soon: Vec<Release>) {
        self.announced = soon;
    }

    /// Returns whether these releases may list all handles if `more` handles are announced.
    /// Otherwise, an announcement makes no difference.
    pub fn may_list(&self, releases: &[Release], more: usize) -> bool {
        self.is_worth_a_list(releases.len() + more)
            && releases.iter().any(|release| self.lacks(release))
    }

    fn is_worth_a_list(&self, wanted: usize) -> bool {
        wanted >= BULK && wanted >= self.existing.div_ceil(LISTED_PER_WANTED)
    }

    fn lacks(&self, release: &Release) -> bool {
        release
            .handle()
            .is_some_and(|h| !self.listed.contains_key(h))
    }

    /// Returns whether listing all handles is cheaper than reading the missing ones individually,
    /// including those of the announced releases.
    pub(super) fn wants_list(&self, releases: &[Release]) -> bool {
        let unknown = |r: &&Release| self.lacks(r);
        if !self.may_list(releases, self.announced.len()) {
            return false;
        }
        let all: BTreeSet<_> = releases
            .iter()
            .chain(&self.announced)
            .filter(unknown)
            .filter_map(Release::handle)
            .collect();
        self.is_worth_a_list(all.len())
    }

    /// Keeps the listed rows of handles that are released now or soon, and discards all earlier
    /// rows. If a handle cannot be decoded, those that are not listed are read by name later: one of
    /// them may be this handle.
    pub(super) fn learn(&mut self, list: Listing<HandleKind>, releases: &[Release]) {
        let complete = list.undecodable.is_empty();
        self.existing = list.rows.len();
        let rows = list.rows.into_iter();
        let mut rows: BTreeMap<_, _> = rows.map(|r| (r.key.clone(), r)).collect();
        let all = || releases.iter().chain(&self.announced);
        self.older_than_list = all().map(Release::allocation).collect();
        // A handle may have several addresses, but its row can be removed only once.
        let wanted: BTreeSet<_> = all().filter_map(Release::handle).collect();
        self.listed = wanted
            .into_iter()
            .map(|h| (h.clone(), rows.remove(h)))
            .filter(|(_, row)| complete || row.is_some())
            .collect();
    }

    /// Removes and returns the rows that can be used for these releases, which are then no longer
    /// expected.
    pub(super) fn take(&mut self, releases: &[Release]) -> Handles {
        let due: HashSet<_> = releases.iter().map(Release::allocation).collect();
        self.announced.retain(|r| !due.contains(&r.allocation()));
        let mut taken = Handles::new();
        let newer: BTreeSet<_> = releases
            .iter()
            .filter(|r| !self.older_than_list.contains(&r.allocation()))
            .filter_map(Release::handle)
            .collect();
        for handle in releases.iter().filter_map(Release::handle) {
            if let Some(row) = self.listed.remove(handle)
                && !newer.contains(handle)
            {
                taken.insert(handle.clone(), Ok(row));
            }
        }
        taken
    }
}
