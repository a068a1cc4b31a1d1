//! Changes of the owner or the handle of an allocated address, without releasing the address.

use std::net::IpAddr;

use futures::try_join;
use ipam_accounting::facts::{Attrs, sanitise};

use crate::block::{Attribute, Block, BlockError};
use crate::clock::Clock;
pub use crate::compat::owners::*;
use crate::handles::Counted;
use crate::ids::{BlockCidr, HandleId, check_handle};
use crate::model::{BlockKind, HandleKind};
use crate::modify::{Change, modify, modify_from};
use crate::store::Datastore;
use crate::store::{Row, Table};
use crate::{Error, Ipam};

/// A workload that owns an address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnerRef {
    /// Namespace of the pod.
    pub namespace: String,
    /// Name of the pod.
    pub name: String,
}

impl OwnerRef {
    /// Returns whether the attributes name this owner. An owner without namespace and name matches
    /// only empty attributes.
    pub fn matches(&self, attrs: &Attrs) -> bool {
        if self.namespace.is_empty() && self.name.is_empty() {
            return attrs.is_empty();
        }
        attrs.get("pod") == Some(&self.name) && attrs.get("namespace") == Some(&self.namespace)
    }
}

/// Change of one owner of an address, active or alternate, and its preconditions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Side {
    /// New attributes; `None` keeps the current ones.
    pub set: Option<Attrs>,
    /// Whether to remove all attributes.
    pub clear: bool,
    /// Expected current owner; `None` accepts any.
    pub expect: Option<OwnerRef>,
    /// Whether there must be no current owner.
    pub expect_empty: bool,
}

/// Changes of the owners of an address, each with its own preconditions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OwnerUpdate {
    /// Active owner.
    pub active: Side,
    /// Alternate owner.
    pub alternate: Side,
}

impl Side {
    fn check(&self, name: &str) -> Result<(), Error> {
        let both = |what: &str| {
            Err(Error::InvalidArgument(format!(
                "{name} owner: {what} are mutually exclusive"
            )))
        };
        match self {
            Side {
                set: Some(_),
                clear: true,
                ..
            } => both("setting and clearing"),
            Side {
                expect: Some(_),
                expect_empty: true,
                ..
            } => both("expecting an owner and expecting no owner"),
            _ => Ok(()),
        }
    }

    fn allows(&self, now: &Attrs) -> bool {
        self.expect.as_ref().is_none_or(|e| e.matches(now))
            && (!self.expect_empty || now.is_empty())
    }

    fn apply(&self, now: &Attrs) -> Attrs {
        if self.clear {
            Attrs::new()
        } else {
            self.set.clone().unwrap_or_else(|| now.clone())
        }
    }
}

fn entry(block: &Block, ip: IpAddr) -> Result<Attribute, Error> {
    block.attributes_of(ip).cloned().map_err(|e| match e {
        BlockError::InCooldown(ip) => Error::InCooldown(ip),
        _ => Error::NotAssigned(ip),
    })
}

impl<S: Datastore, C: Clock> Ipam<S, C> {
    /// Changes the owners of an address that is allocated to `handle`. All preconditions are
    /// checked before anything changes. Other addresses that share the attribute entry in the block
    /// keep their owners, and the sequence number of the allocation does not change.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn set_owner_attributes(
        &self,
        ip: IpAddr,
        handle: &str,
        update: &OwnerUpdate,
    ) -> Result<(), Error> {
        update.active.check("active")?;
        update.alternate.check("alternate")?;
        let (config, row) = try_join!(self.get_config(), self.block_of(ip))?;
        let row = row.ok_or(Error::NotAssigned(ip))?;
        let cidr = row.key;
        let handle = HandleId::new(handle);
        let change = |row: Option<&Row<BlockKind>>| {
            let mut block = row.ok_or(Error::NotAssigned(ip))?.value.clone();
            block.collect(self.clock.now(), self.frees_after(&config));
            let old = entry(&block, ip)?;
            if !old.is_of(&handle) {
                return Err(Error::OtherHandle(ip, handle.to_string()));
            }
            for (side, now, name) in [
                (&update.active, &old.active, "active"),
                (&update.alternate, &old.alternate, "alternate"),
            ] {
                if !side.allows(now) {
                    return Err(Error::OtherOwner(ip, name));
                }
            }
            let new = Attribute {
                active: update.active.apply(&old.active),
                alternate: update.alternate.apply(&old.alternate),
                ..old.clone()
            };
            if new == old {
                return Ok(Change::Keep(()));
            }
            block
                .update_ownership(ip, new)
                .map_err(|_| Error::NotAssigned(ip))?;
            block.seq = block.next_seq();
            Ok(Change::Write(block, ()))
        };
        let changed =
            modify_from::<BlockKind, _, _, Error, _>(&self.store, &cidr, Some(row), change);
        Ok(changed.await?)
    }

    /// Moves an allocated address to another handle in a single write, so that the address is never
    /// unallocated and never in cooldown. `owner` must be its active owner. The allocation gets a
    /// new sequence number.
    ///
    /// Returns the handle whose count stays too high and the reason, if there is one. Index repair
    /// corrects the count later.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn move_ip_to_handle(
        &self,
        ip: IpAddr,
        handle: &str,
        owner: &OwnerRef,
        max_per_handle: Option<u32>,
    ) -> Result<Option<String>, Error> {
        if owner.namespace.is_empty() || owner.name.is_empty() {
            return Err(Error::InvalidArgument(
                "the expected owner must name a namespace and a pod".into(),
            ));
        }
        check_handle(handle)?;
        let (config, row) = try_join!(self.get_config(), self.block_of(ip))?;
        let row = row.ok_or(Error::NotAssigned(ip))?;
        let cidr = row.key;
        let uid = row.uid.clone();
        let new = HandleId::new(handle);
        // Checked before the handle is counted, and again in the write.
        let movable = |block: &Block| -> Result<(Option<HandleId>, bool), Error> {
            let old = entry(block, ip)?;
            if !owner.matches(&old.active) {
                return Err(Error::OtherOwner(ip, "active"));
            }
            Ok((
                old.handle.as_deref().map(|h| HandleId::new(sanitise(h))),
                old.is_of(&new),
            ))
        };
        let mut collected = row.value.clone();
        collected.collect(self.clock.now(), self.frees_after(&config));
        let (from, there) = movable(&collected)?;
        if there {
            return Ok(None);
        }
        let before = from.clone();
        let from = match from {
            Some(from) => Table::<HandleKind>::get(&self.store, &from)
                .await
                .map_err(Error::Store)?,
            None => None,
        };
        let mut counted = Counted::default();
        self.increment_handle(handle, cidr, 1, max_per_handle, &mut counted)
            .await
            .map_err(|e| Error::of_count(handle, e))?;
        let moved = modify::<BlockKind, _, _, Error, _>(&self.store, &cidr, |row| {
            // Another UID means that the block was deleted and created again; the count was for the
            // old block.
            let current = row.filter(|r| r.uid == uid).ok_or(Error::NotAssigned(ip))?;
            let mut block = current.value.clone();
            block.collect(self.clock.now(), self.frees_after(&config));
            let (from, there) = movable(&block)?;
            if there {
                return Ok(Change::Keep(None));
            }
            let old = entry(&block, ip)?;
            block
                .update_ownership(
                    ip,
                    Attribute {
                        handle: Some(handle.into()),
                        ..old
                    },
                )
                .map_err(|_| Error::NotAssigned(ip))?;
            block.may_assign()?;
            if let Some(ordinal) = cidr.ordinal(ip) {
                block.seqs.insert(ordinal, block.seq);
            }
            block.seq = block.next_seq();
            Ok(Change::Write(block, Some(from)))
        });
        let moved = moved.await.map_err(Error::from);
        let old = (before, from);
        let count_error = self.settle(&moved, old, handle, cidr, &mut counted);
        let count_error = count_error.await;
        match moved {
            // Another client has moved the address to the same handle in the meantime.
            Ok(None) => Ok(count_error.map(|why| format!("{handle}: {why}"))),
            Ok(Some(_)) => Ok(count_error),
            Err(e) => Err(e.with_count_error(handle, count_error)),
        }
    }

    /// Lowers the count of the old handle after a move, or that of the new one if nothing was moved.
    /// After an unknown outcome neither count changes. `before` is the old handle with its row.
    /// Returns why a count stays too high, if it does.
    async fn settle(
        &self,
        moved: &Result<Option<Option<HandleId>>, Error>,
        (before, row): (Option<HandleId>, Option<Row<HandleKind>>),
        handle: &str,
        cidr: BlockCidr,
        counted: &mut Counted,
    ) -> Option<String> {
        let mut old = None;
        match (moved, row) {
            (Ok(Some(was)), Some(row)) if *was == before => {
                let count_error = self.decrement_handle(&row, &[(cidr, 1)]).await;
                old = count_error.map(|(handle, why)| format!("{handle}: {why}"));
            }
            (Ok(Some(Some(was))), _) if before.as_ref() != Some(was) => {
                old = Some(format!(
                    "{was}: the address left this handle during the call"
                ));
            }
            (Ok(Some(_)) | Err(Error::UnknownOutcome(_)), _) => {}
            (Ok(None) | Err(_), _) => self.undo_increment(handle, cidr, counted).await,
        }
        counted.take_count_error().or(old)
    }
}
