//! The counts of the handles of adopted addresses.
//!
//! A handle may have survived the loss of its addresses, or an interrupted adoption may have counted
//! them. A count is therefore raised to the number of addresses, and not by it.

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::layout::Site;
use super::write::Draft;
use super::{Adopted, AdoptionReport};
use crate::clock::Clock;
use crate::error::chain;
use crate::ids::{BlockCidr, HandleId};
use crate::model::{BlockKind, Handle, HandleKind};
use crate::modify::{Change, modify};
use crate::store::{Datastore, Row, Table};
use crate::{Error, Ipam};

/// Number of addresses by block.
type Counts = BTreeMap<BlockCidr, i64>;

/// The addresses that a handle is about to get.
#[derive(Default)]
pub(super) struct HandleCount {
    /// The addresses, each with its block.
    ips: Vec<(IpAddr, BlockCidr)>,
    /// What the handle has in these blocks afterwards.
    needed: Counts,
    /// What this call has added to the counts.
    added: Counts,
}

impl<S: Datastore, C: Clock> Ipam<S, C> {
    /// Counts the addresses that will be adopted, with at most one write for each handle. The
    /// addresses of a handle that cannot be written are removed from the sites, and reported.
    pub(super) async fn count_adoptions(
        &self,
        sites: &mut [Site<'_>],
        report: &mut AdoptionReport,
    ) -> BTreeMap<HandleId, HandleCount> {
        let mut handles = BTreeMap::<HandleId, HandleCount>::new();
        for site in sites.iter() {
            // The write of the block fails in the same way, and reports it.
            let Ok(draft) = Draft::new(site, site.row.as_ref(), self.clock.now()) else {
                continue;
            };
            for (adoption, (ip, outcome)) in site.adoptions.iter().zip(&draft.outcomes) {
                if matches!(outcome, Adopted::Recorded(_)) {
                    let handle = HandleId::new(&adoption.handle);
                    let needed = draft.block.by_handle(&handle).len() as i64;
                    let count = handles.entry(handle).or_default();
                    count.ips.push((*ip, site.cidr));
                    count.needed.insert(site.cidr, needed);
                }
            }
        }
        let writes = handles
            .iter()
            .map(|(id, count)| self.raise(id, &count.needed));
        let results = self.concurrently(writes.collect()).await;
        let mut counted = BTreeMap::new();
        for ((handle, mut count), result) in handles.into_iter().zip(results) {
            match result {
                Ok(added) => {
                    count.added = added;
                    counted.insert(handle, count);
                }
                Err(e) => {
                    for (ip, _) in count.ips {
                        report.outcomes.insert(ip, Adopted::Failed(e.clone()));
                    }
                }
            }
        }
        for site in sites {
            site.adoptions
                .retain(|adoption| !report.outcomes.contains_key(&adoption.ip));
        }
        counted
    }

    /// Raises the counts of a handle to at least `needed`. Returns what it has added.
    async fn raise(&self, id: &HandleId, needed: &Counts) -> Result<Counts, Error> {
        let decide = |row: Option<&Row<HandleKind>>| {
            let mut handle = match row {
                Some(row) => row.value.clone(),
                None => Handle {
                    id: id.to_string(),
                    blocks: Counts::new(),
                },
            };
            if HandleId::new(&handle.id) != *id {
                return Err(Error::ForeignHandle(id.to_string(), handle.id));
            }
            let mut added = Counts::new();
            for (cidr, needed) in needed {
                let stored = handle.blocks.get(cidr).copied().unwrap_or(0);
                if stored < *needed {
                    added.insert(*cidr, needed - stored.max(0));
                    handle.blocks.insert(*cidr, *needed);
                }
            }
            Ok(if added.is_empty() {
                Change::Keep(added)
            } else {
                Change::Write(handle, added)
            })
        };
        Ok(modify(&self.store, id, decide).await?)
    }

    /// Corrects the counts after the blocks were written. Returns the handles for which that fails.
    pub(super) async fn settle_counts(
        &self,
        handles: BTreeMap<HandleId, HandleCount>,
        outcomes: &BTreeMap<IpAddr, Adopted>,
    ) -> Vec<(HandleId, String)> {
        let steps = handles
            .iter()
            .map(|(id, count)| self.settle(id, count, outcomes));
        let results = self.concurrently(steps.collect()).await;
        let results = handles.into_keys().zip(results);
        results
            .filter_map(|(id, result)| Some((id, chain(&result.err()?))))
            .collect()
    }

    /// Removes what was counted for addresses that another owner has got first. Restores the counts
    /// that another client has removed: until the block was written, they looked obsolete.
    async fn settle(
        &self,
        id: &HandleId,
        count: &HandleCount,
        outcomes: &BTreeMap<IpAddr, Adopted>,
    ) -> Result<(), Error> {
        let row = Table::<HandleKind>::get(&self.store, id).await?;
        let stored = |cidr| {
            row.as_ref()
                .and_then(|row| row.value.blocks.get(cidr).copied())
        };
        let mut surplus = Vec::new();
        let mut lacking = Counts::new();
        for (cidr, needed) in &count.needed {
            let is_held = |(ip, block): &&(IpAddr, BlockCidr)| {
                block == cidr && outcomes.get(ip) == Some(&Adopted::Held)
            };
            let held = count.ips.iter().filter(is_held).count() as i64;
            let stored = stored(cidr).unwrap_or(0);
            if held == 0 && stored >= *needed {
                continue;
            }
            let block = Table::<BlockKind>::get(&self.store, cidr).await?;
            let allocated = block.map_or(0, |row| row.value.by_handle(id).len() as i64);
            let added = count.added.get(cidr).copied().unwrap_or(0);
            let unused = held.min(added).min(stored - allocated);
            if stored < allocated {
                lacking.insert(*cidr, allocated);
            } else if unused > 0 {
                surplus.push((*cidr, unused));
            }
        }
        if let Some(row) = row
            && !surplus.is_empty()
        {
            self.lower(row, &surplus).await?;
        }
        if !lacking.is_empty() {
            self.raise(id, &lacking).await?;
        }
        Ok(())
    }

    /// Subtracts from the counts of a handle, unless its row has changed.
    async fn lower(
        &self,
        mut row: Row<HandleKind>,
        surplus: &[(BlockCidr, i64)],
    ) -> Result<(), Error> {
        for (cidr, unused) in surplus {
            *row.value.blocks.entry(*cidr).or_default() -= unused;
        }
        row.value.blocks.retain(|_, count| *count != 0);
        let done = if row.value.blocks.is_empty() {
            Table::<HandleKind>::delete(&self.store, &row).await
        } else {
            Table::<HandleKind>::update(&self.store, row)
                .await
                .map(drop)
        };
        done.map_err(Error::from_conditional_write_error)
    }
}
