//! The write of a block, and of the affinity of a block that was lost.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipam_accounting::facts::is_windows_handle;

use super::layout::Site;
use super::request::{Adopt, Adoption};
use super::{Adopted, RestoredBlock};
use crate::block::{Block, BlockError};
use crate::clock::{Clock, Time, round_up};
use crate::ids::{BlockCidr, HandleId, Owner};
use crate::model::{Affinity, AffinityKind, AffinityState, BlockKind};
use crate::modify::{Change, CreateError, create_over, modify_from};
use crate::store::{Datastore, Row, StoreError, Table};
use crate::{Error, Ipam, Release};

/// Result of the adoptions in a block.
pub(super) struct WrittenSite {
    pub outcomes: Vec<(IpAddr, Adopted)>,
    pub restored: Option<RestoredBlock>,
}

/// A block after the adoptions, before it is stored.
pub(super) struct Draft {
    pub block: Block,
    pub outcomes: Vec<(IpAddr, Adopted)>,
}

impl Draft {
    /// Adopts the addresses of a site in the stored block, or in a new one.
    pub fn new(site: &Site<'_>, row: Option<&Row<BlockKind>>, now: Time) -> Result<Self, Error> {
        let mut block = match row {
            Some(row) => row.value.clone(),
            None => Block {
                claim_time: Some(round_up(now)),
                ..site.new_block()?
            },
        };
        // A restore rolls the sequence number back, so its next values have been used before. The
        // time is beyond them: a block starts at the time of its creation, and counts its updates.
        block.seq = block.seq.max(now.timestamp_nanos_opt().unwrap_or(i64::MAX));
        let is_new = row.is_none();
        let adopt = |adoption: &&Adoption| (adoption.ip, adopt(&mut block, adoption, is_new, now));
        let outcomes = site.adoptions.iter().map(adopt).collect();
        block.seq = block.next_seq();
        Ok(Self { block, outcomes })
    }

    fn has_changes(&self) -> bool {
        let mut outcomes = self.outcomes.iter();
        outcomes.any(|(_, outcome)| matches!(outcome, Adopted::Recorded(_) | Adopted::Reserved))
    }
}

fn adopt(block: &mut Block, adoption: &Adoption, is_new: bool, now: Time) -> Adopted {
    let ip = adoption.ip;
    let entry = adoption.entry(now);
    let undo = Release::exact(ip, Some(&adoption.handle), block.seq, Some(block.cidr));
    let undo = undo.judged(entry.fingerprint());
    match block.adopt(ip, entry) {
        Ok(()) => Adopted::Recorded(undo),
        Err(BlockError::AlreadyAssigned(_)) => {
            let stored = block.attributes_of(ip).ok();
            match stored.and_then(|entry| entry.handle.as_deref()) {
                Some(handle) if is_new && is_windows_handle(handle) => Adopted::Reserved,
                Some(handle) if HandleId::new(handle).as_str() == adoption.handle => {
                    Adopted::Unchanged
                }
                _ => Adopted::Held,
            }
        }
        Err(e) => Adopted::Failed(e.into()),
    }
}

/// Result of an attempt to write a block.
struct Attempt {
    outcomes: Vec<(IpAddr, Adopted)>,
    is_created: bool,
}

impl<S: Datastore, C: Clock> Ipam<S, C> {
    /// Allocates the addresses of a site, with one write of its block.
    pub(super) async fn write_site(&self, mut site: Site<'_>, request: &Adopt) -> WrittenSite {
        let used: BTreeSet<IpAddr> = request.used_in(site.cidr).map(|(ip, _)| ip).collect();
        let known = site.row.take();
        let was_lost = known.is_none();
        let decide = |row: Option<&Row<BlockKind>>| {
            // The request need not name all addresses of a block that existed.
            if row.is_none() && !was_lost {
                return Err(Error::Conflict);
            }
            let mut draft = Draft::new(&site, row, self.clock.now())?;
            draft.block.assign_last(|ip| used.contains(&ip));
            let has_changes = draft.has_changes();
            let attempt = Attempt {
                outcomes: draft.outcomes,
                is_created: has_changes && row.is_none(),
            };
            Ok(if has_changes {
                Change::Write(draft.block, attempt)
            } else {
                Change::Keep(attempt)
            })
        };
        let attempt = modify_from(&self.store, &site.cidr, known, decide).await;
        let attempt = attempt.unwrap_or_else(|e| {
            let failed = Adopted::Failed(e.into());
            let ips = site.adoptions.iter().map(|adoption| adoption.ip);
            Attempt {
                outcomes: ips.map(|ip| (ip, failed.clone())).collect(),
                is_created: false,
            }
        });
        let mut restored = None;
        if attempt.is_created {
            restored = Some(self.give_affinity(site.owner, site.cidr).await);
        }
        WrittenSite {
            outcomes: attempt.outcomes,
            restored,
        }
    }

    /// Gives the owner of a restored block a confirmed affinity.
    pub(super) async fn give_affinity(&self, owner: Owner, cidr: BlockCidr) -> RestoredBlock {
        let error = self.confirm_restored(&owner, cidr).await.err();
        RestoredBlock { cidr, owner, error }
    }

    async fn confirm_restored(&self, owner: &Owner, cidr: BlockCidr) -> Result<(), Error> {
        let key = (owner.clone(), cidr);
        match Table::<AffinityKind>::get(&self.store, &key).await? {
            Some(row) if row.value.state.is_confirmed() => return Ok(()),
            Some(_) => {}
            None => {
                let confirmed = Affinity {
                    state: AffinityState::Confirmed,
                    indexed: true,
                };
                match create_over::<AffinityKind, _>(&self.store, &key, confirmed).await {
                    // This deletes the affinity again if the block has got another owner meanwhile.
                    Ok(row) => return Ok(self.owned_block(owner, &row).await.map(drop)?),
                    Err(CreateError::Write(StoreError::Exists)) => {}
                    Err(CreateError::Write(e)) => return Err(Error::from_write_error(e)),
                    Err(CreateError::Read(e)) => return Err(e.into()),
                }
            }
        }
        self.restore_with_retries(owner, cidr).await?;
        Ok(())
    }
}
