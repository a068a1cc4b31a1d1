//! Changes of the owner or the handle of an allocated address, without releasing the address.

use std::net::IpAddr;

use futures::try_join;
use ipam_accounting::facts::Attrs;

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
        let conflict = if self.set.is_some() && self.clear {
            "setting and clearing"
        } else if self.expect.is_some() && self.expect_empty {
            "expecting an owner and expecting no owner"
        } else {
            return Ok(());
        };
        Err(Error::InvalidArgument(format!(
            "{name} owner: {conflict} are mutually exclusive"
        )))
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

/// Returns a copy of the attribute entry of an address that is allocated and not in its cooldown.
fn allocated_entry(block: &Block, ip: IpAddr) -> Result<Attribute, Error> {
    block.attributes_of(ip).cloned().map_err(|e| match e {
        BlockError::InCooldown(ip) => Error::InCooldown(ip),
        _ => Error::NotAssigned(ip),
    })
}

/// The move of an address to a handle.
enum Move {
    /// The address already belongs to the handle.
    NotNeeded,
    /// The address leaves this handle, or had none.
    From(Option<HandleId>),
}

/// The handle that an address had when its move began.
struct OldHandle {
    id: Option<HandleId>,
    row: Option<Row<HandleKind>>,
}

/// Checks that `owner` is the active owner of an address, and returns how it gets to `target`.
fn plan_move(
    block: &Block,
    ip: IpAddr,
    owner: &OwnerRef,
    target: &HandleId,
) -> Result<Move, Error> {
    let entry = allocated_entry(block, ip)?;
    if !owner.matches(&entry.active) {
        return Err(Error::OtherOwner(ip, "active"));
    }
    if entry.is_of(target) {
        return Ok(Move::NotNeeded);
    }
    Ok(Move::From(entry.handle.as_deref().map(HandleId::new)))
}

/// Gives an allocated address another handle and a new sequence number.
fn replace_handle(
    block: &mut Block,
    cidr: BlockCidr,
    ip: IpAddr,
    handle: &str,
) -> Result<(), Error> {
    let entry = Attribute {
        handle: Some(handle.into()),
        ..allocated_entry(block, ip)?
    };
    block
        .update_ownership(ip, entry)
        .map_err(|_| Error::NotAssigned(ip))?;
    block.may_assign()?;
    if let Some(ordinal) = cidr.ordinal(ip) {
        block.seqs.insert(ordinal, block.seq);
    }
    block.seq = block.next_seq();
    Ok(())
}

impl<S: Datastore, C: Clock> Ipam<S, C> {
    /// Changes the owners of an address that is allocated to `handle`. All preconditions are
    /// checked before anything changes. Other addresses that share the attribute entry in the block
    /// keep their owners, and the sequence number of the allocation does not change.
    ///
    /// # Errors
    /// * [`Error::OtherOwner`] if a precondition of `update` does not hold.
    /// * [`Error::OtherHandle`] if the address is not allocated to `handle`.
    /// * [`Error::NotAssigned`] or [`Error::InCooldown`] if the address is free or was released.
    /// * [`Error::InvalidArgument`] if `update` both sets and clears an owner, or expects both an
    ///   owner and no owner.
    /// * [`Error::UnplacedBlock`] if the address may be in a block that cannot be decoded.
    /// * [`Error::InvalidConfig`] if the stored configuration is invalid.
    /// * [`Error::Store`] if a read failed or a write was refused.
    /// * [`Error::TooManyRetries`] if other clients won every attempt to write.
    /// * [`Error::UnknownOutcome`] if the owners may have changed. After any other error, this call
    ///   has changed nothing.
    ///
    /// # Examples
    /// A migrating virtual machine hands its address to another pod, without a release:
    ///
    /// ```
    /// use ipam::owners::{OwnerRef, OwnerUpdate};
    /// use ipam::{AssignIp, Attrs, Error};
    ///
    /// # let lab = ipam_lab::Lab::new(&["10.0.0.0/24"], &["node-1"]);
    /// # let ipam = &lab.ipam;
    /// # futures::executor::block_on(async {
    /// let pod = |name: &str| {
    ///     Attrs::from([("namespace".into(), "vms".into()), ("pod".into(), name.into())])
    /// };
    /// let ip = "10.0.0.7".parse()?;
    /// ipam.assign_ip(&AssignIp::new(ip, "node-1").handle("vm").attrs(pod("source"))).await?;
    /// let before = ipam.assignment_attributes(ip).await?;
    ///
    /// let mut update = OwnerUpdate::default();
    /// update.active.expect = Some(OwnerRef { namespace: "vms".into(), name: "source".into() });
    /// update.active.set = Some(pod("target"));
    /// ipam.set_owner_attributes(ip, "vm", &update).await?;
    /// let after = ipam.assignment_attributes(ip).await?;
    /// assert_eq!((after.active, after.seq), (pod("target"), before.seq));
    ///
    /// // The precondition no longer holds.
    /// let refused = ipam.set_owner_attributes(ip, "vm", &update).await;
    /// assert!(matches!(refused, Err(Error::OtherOwner(..))));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// # }).unwrap();
    /// ```
    #[doc(alias = "SetOwnerAttributes")]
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
            let old = allocated_entry(&block, ip)?;
            if !old.is_of(&handle) {
                return Err(Error::OtherHandle(ip, handle.to_string()));
            }
            if !update.active.allows(&old.active) {
                return Err(Error::OtherOwner(ip, "active"));
            }
            if !update.alternate.allows(&old.alternate) {
                return Err(Error::OtherOwner(ip, "alternate"));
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
    /// new sequence number. Its attributes stay as they are, so update `node` and `timestamp` with
    /// [`Self::set_owner_attributes`].
    ///
    /// Returns the handle whose count stays too high and the reason, if there is one. Index repair
    /// corrects the count later.
    ///
    /// `max_per_handle` limits the addresses of the new handle; `None` and 0 set no limit.
    ///
    /// # Errors
    /// * [`Error::OtherOwner`] if `owner` is not the active owner.
    /// * [`Error::NotAssigned`] or [`Error::InCooldown`] if the address is free or was released.
    /// * [`Error::HandleFull`] if the new handle has reached `max_per_handle`.
    /// * [`Error::InvalidArgument`] if `owner` lacks a namespace or a name.
    /// * [`Error::Name`] if `handle` is invalid, and [`Error::ForeignHandle`] if it differs from an
    ///   existing handle only in case.
    /// * [`Error::Block`] if the block has no sequence number left.
    /// * [`Error::UnplacedBlock`] if the address may be in a block that cannot be decoded.
    /// * [`Error::InvalidConfig`] if the stored configuration is invalid.
    /// * [`Error::Store`] if a read failed or a write was refused.
    /// * [`Error::TooManyRetries`] if other clients won every attempt to write.
    /// * [`Error::UnknownOutcome`] if a write may have taken effect, so that the address may have
    ///   moved.
    ///
    /// If the count of the new handle stays too high after a failure, [`Error::HandleBehind`] wraps
    /// the error. [`Error::class`] returns the class of the wrapped error.
    ///
    /// # Examples
    /// The pod `shop/web-0` owns the address `ip`, and keeps the address for a new sandbox:
    ///
    /// ```
    /// use ipam::Error;
    /// use ipam::owners::OwnerRef;
    ///
    /// # let lab = ipam_lab::Lab::new(&["10.0.0.0/24"], &["node-1"]);
    /// # let ipam = &lab.ipam;
    /// # futures::executor::block_on(async {
    /// # let ip = "10.0.0.7".parse()?;
    /// # let attrs = [("namespace".into(), "shop".into()), ("pod".into(), "web-0".into())];
    /// # let request = ipam::AssignIp::new(ip, "node-1").handle("sandbox-1").attrs(attrs.into());
    /// # ipam.assign_ip(&request).await?;
    /// let owner = OwnerRef { namespace: "shop".into(), name: "web-0".into() };
    /// if let Some(warning) = ipam.move_ip_to_handle(ip, "sandbox-2", &owner, None).await? {
    ///     eprintln!("the address has moved, but a handle needs a repair: {warning}");
    /// }
    /// assert_eq!(ipam.ips_by_handle("sandbox-2").await?, Some(vec![ip]));
    /// assert_eq!(ipam.ips_by_handle("sandbox-1").await?, None);
    ///
    /// // Another pod cannot take the address.
    /// let other = OwnerRef { namespace: "shop".into(), name: "web-1".into() };
    /// let refused = ipam.move_ip_to_handle(ip, "sandbox-3", &other, None).await;
    /// assert!(matches!(refused, Err(Error::OtherOwner(..))));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// # }).unwrap();
    /// ```
    #[doc(alias = "MoveIPToHandle")]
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
        let target = HandleId::new(handle);
        let mut collected = row.value.clone();
        collected.collect(self.clock.now(), self.frees_after(&config));
        // Checked before the handle is counted, and again in the write.
        let Move::From(old_id) = plan_move(&collected, ip, owner, &target)? else {
            return Ok(None);
        };
        let old_row = match &old_id {
            Some(id) => Table::<HandleKind>::get(&self.store, id).await?,
            None => None,
        };
        let mut counted = Counted::default();
        let max_per_handle = max_per_handle.filter(|max| *max > 0);
        self.increment_handle(handle, cidr, 1, max_per_handle, &mut counted)
            .await
            .map_err(|e| Error::from_count_error(handle, e))?;
        let moved = modify::<BlockKind, _, _, Error, _>(&self.store, &cidr, |row| {
            // Another UID means that the block was deleted and created again; the count was for the
            // old block.
            let current = row.filter(|r| r.uid == uid).ok_or(Error::NotAssigned(ip))?;
            let mut block = current.value.clone();
            block.collect(self.clock.now(), self.frees_after(&config));
            let planned = plan_move(&block, ip, owner, &target)?;
            if matches!(planned, Move::NotNeeded) {
                return Ok(Change::Keep(planned));
            }
            replace_handle(&mut block, cidr, ip, handle)?;
            Ok(Change::Write(block, planned))
        });
        let moved = moved.await.map_err(Error::from);
        let old = OldHandle {
            id: old_id,
            row: old_row,
        };
        let count_error = self
            .lower_count_after_move(&moved, old, handle, cidr, &mut counted)
            .await;
        match moved {
            // Another client has moved the address to the same handle in the meantime.
            Ok(Move::NotNeeded) => Ok(count_error.map(|why| format!("{handle}: {why}"))),
            Ok(Move::From(_)) => Ok(count_error),
            Err(e) => Err(e.with_count_error(handle, count_error)),
        }
    }

    /// Lowers the count of the old handle after a move, or that of the new one if nothing was moved.
    /// After an unknown outcome neither count changes. Returns why a count stays too high, if it
    /// does.
    async fn lower_count_after_move(
        &self,
        moved: &Result<Move, Error>,
        old: OldHandle,
        handle: &str,
        cidr: BlockCidr,
        counted: &mut Counted,
    ) -> Option<String> {
        let mut old_count_error = None;
        match moved {
            Ok(Move::From(left)) if *left == old.id => {
                if let Some(row) = &old.row {
                    let count_error = self.decrement_handle(row, &[(cidr, 1)]).await;
                    old_count_error = count_error.map(|(handle, why)| format!("{handle}: {why}"));
                }
            }
            Ok(Move::From(Some(left))) => {
                old_count_error = Some(format!(
                    "{left}: the address left this handle during the call"
                ));
            }
            Ok(Move::From(None)) | Err(Error::UnknownOutcome(_)) => {}
            Ok(Move::NotNeeded) | Err(_) => self.undo_increment(handle, cidr, counted).await,
        }
        counted.take_count_error().or(old_count_error)
    }
}
