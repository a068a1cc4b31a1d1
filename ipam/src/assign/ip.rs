//! Assignment of a given address.

use std::net::IpAddr;

use futures::try_join;
use ipam_accounting::set::Ranges;

use super::family::HANDLE_LIMIT_TRIES;
use super::request::{AssignIp, block_limit};
use crate::block::{Block, BlockError};
use crate::block_index::BlockIndex;
use crate::claim::{ClaimError, Owned};
use crate::clock::Clock;
use crate::handles::{CountError, Counted};
use crate::ids::{BlockCidr, HandleId, Owner, check_handle, check_host};
use crate::model::{AffinityKind, AffinitySelection, BlockKind, Config, PoolKind};
use crate::modify::{ModifyError, RETRIES};
use crate::pools::{Enabled, Family, enabled, pool_for_assign, without_uncertain};
use crate::queries::HandleAddresses;
use crate::store::Datastore;
use crate::store::{Freshness, Row, StoreError, Table};
use crate::{Error, Ipam};

impl<S: Datastore, C: Clock> Ipam<S, C> {
    /// Assigns the given address. Reservations, selectors and the assignment mode of the pool are
    /// ignored, because the caller asks for this address explicitly.
    ///
    /// `Ok` always means that the address is assigned. `Ok(Some(text))` adds a warning to log: the
    /// handle counts more addresses than it has, which [`Ipam::repair`] can correct later.
    ///
    /// # Errors
    /// * [`Error::Pool`] with [`PoolError::NotInPool`](crate::pools::PoolError::NotInPool) if no
    ///   enabled pool contains the address. This call never returns [`Error::NotInPool`].
    /// * [`Error::Pool`] with [`PoolError::UseNotAllowed`](crate::pools::PoolError::UseNotAllowed)
    ///   if the pool does not allow the intended use.
    /// * [`Error::AlreadyAssigned`] if the address is allocated or in its cooldown, even if this
    ///   handle holds it. With [`AssignIp::max_per_handle`], a repeated request succeeds instead.
    /// * [`Error::HandleHasOthers`] if other addresses have brought the handle to that limit.
    /// * [`Error::Block`] if affinity is strict, and the block belongs to another host.
    /// * [`Error::BlockLimit`] or [`Error::AutoAllocateDisabled`] if the address needs a new block,
    ///   which the host may not claim; [`Error::InvalidArgument`] if that block overlaps another.
    /// * [`Error::Store`] if a read failed or a write was refused.
    /// * [`Error::UnknownOutcome`] if the address may be assigned.
    ///
    /// [`Error::HandleBehind`] can wrap these errors. For all others, see [`Error::class`].
    ///
    /// # Examples
    /// With a handle and an owner, the address can be released when its pod is gone. The pool must
    /// allow the intended use, unless that is empty:
    ///
    /// ```
    /// use ipam::{AssignIp, Use};
    ///
    /// # let lab = ipam_lab::Lab::new(&["10.0.0.0/24"], &["node-1"]);
    /// # let ipam = &lab.ipam;
    /// # futures::executor::block_on(async {
    /// let ip = "10.0.0.7".parse()?;
    /// let owner = [("namespace", "shop"), ("pod", "web-0"), ("node", "node-1")];
    /// let request = AssignIp::new(ip, "node-1")
    ///     .intended_use(Use::Workload)
    ///     .handle("k8s-pod-network.c1")
    ///     .attrs(owner.map(|(key, value)| (key.into(), value.into())).into());
    /// if let Some(warning) = ipam.assign_ip(&request).await? {
    ///     eprintln!("{warning}");
    /// }
    /// assert_eq!(ipam.ips_by_handle("k8s-pod-network.c1").await?, Some(vec![ip]));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// # }).unwrap();
    /// ```
    #[doc(alias = "AssignIP")]
    pub async fn assign_ip(&self, args: &AssignIp) -> Result<Option<String>, Error> {
        check_host(&args.host)?;
        if let Some(handle) = &args.handle {
            check_handle(handle)?;
        }
        let mut turn = self.turns.wait(&args.owner(), Family::of_ip(args.ip)).await;
        turn.forget();
        let (config, pools) = try_join!(
            self.get_config(),
            self.list::<PoolKind>((), Freshness::Latest)
        )?;
        let pools = without_uncertain(&pools);
        let (pool, cidr) = pool_for_assign(&pools, args.ip, args.intended_use.as_deref())?;
        let mut counted = Counted::default();
        let done = self
            .assign_counted(args, &config, &pools, &pool, cidr, &mut counted)
            .await;
        let Some(handle) = args.handle.as_deref() else {
            return done.map(|()| None);
        };
        if !matches!(done, Err(Error::UnknownOutcome(_))) {
            self.undo_increment(handle, cidr, &mut counted).await;
        }
        let count_error = counted.take_count_error();
        match done {
            Ok(()) => Ok(count_error),
            Err(e) => Err(e.with_count_error(handle, count_error)),
        }
    }

    /// Assigns the address in its block. `counted` tracks what the handle counts for it.
    async fn assign_counted(
        &self,
        args: &AssignIp,
        config: &Config,
        pools: &[Row<PoolKind>],
        pool: &Enabled,
        cidr: BlockCidr,
        counted: &mut Counted,
    ) -> Result<(), Error> {
        let owner = args.owner();
        let required_owner = config.strict_affinity.then_some(&owner);
        let mut counted_uid = None;
        let mut tries_at_limit = 0;
        for _ in 0..RETRIES {
            let Some(row) = self
                .read_or_claim(args, config, pools, pool, cidr, &owner)
                .await?
            else {
                continue;
            };
            let previous_uid = counted_uid.replace(row.uid.clone());
            if previous_uid.is_some_and(|uid| uid != row.uid)
                && let Some(handle) = args.handle.as_deref()
            {
                self.undo_increment(handle, cidr, counted).await;
            }
            let mut block = row.value.clone();
            block.collect(self.clock.now(), self.frees_after(config));
            if let Err(e) =
                block.assign(args.ip, args.handle.as_deref(), &args.attrs, required_owner)
            {
                return result_of_refusal(args, &row, e);
            }
            if let Some(handle) = args.handle.as_deref()
                && !self.count_address(args, handle, cidr, counted).await?
            {
                tries_at_limit += 1;
                if self
                    .holds_address_at_limit(args, handle, tries_at_limit)
                    .await?
                {
                    return Ok(());
                }
                continue;
            }
            block.seq = block.next_seq();
            let changed = Row {
                value: block,
                ..row
            };
            match Table::<BlockKind>::update(&self.store, changed).await {
                Ok(_) => {
                    counted.record_allocated(1);
                    return Ok(());
                }
                Err(StoreError::Conflict | StoreError::Absent | StoreError::Exists) => {}
                Err(e) => return Err(Error::from_write_error(e)),
            }
        }
        Err(Error::TooManyRetries)
    }

    /// Counts the address in the handle, unless an earlier try has done that. Returns false if the
    /// handle would exceed its limit.
    async fn count_address(
        &self,
        args: &AssignIp,
        handle: &str,
        cidr: BlockCidr,
        counted: &mut Counted,
    ) -> Result<bool, Error> {
        if counted.unallocated() != 0 {
            return Ok(true);
        }
        match self
            .increment_handle(handle, cidr, 1, args.max_per_handle, counted)
            .await
        {
            Ok(()) => Ok(true),
            Err(ModifyError::Own(CountError::Full)) => Ok(false),
            Err(e) => Err(Error::from_count_error(handle, e)),
        }
    }

    /// Returns the block of the address, which is claimed if it does not exist. Returns `None` if
    /// the block must be read again.
    async fn read_or_claim(
        &self,
        args: &AssignIp,
        config: &Config,
        pools: &[Row<PoolKind>],
        pool: &Enabled,
        cidr: BlockCidr,
        owner: &Owner,
    ) -> Result<Option<Row<BlockKind>>, Error> {
        match Table::<BlockKind>::get(&self.store, &cidr).await? {
            Some(row) if !self.takes_over || !self.is_abandoned(&row.value, config) => {
                self.confirm_if_own(owner, row).await
            }
            // An empty block without an owner is claimed like a missing one.
            abandoned => {
                self.claim_for(args, config, pools, pool, cidr, abandoned)
                    .await
            }
        }
    }

    /// Confirms the affinity of a block that belongs to the owner: nodes route only to such blocks.
    /// Returns `None` if the block must be read again.
    async fn confirm_if_own(
        &self,
        owner: &Owner,
        block: Row<BlockKind>,
    ) -> Result<Option<Row<BlockKind>>, Error> {
        if !block.value.belongs_to(owner) {
            return Ok(Some(block));
        }
        let affinity = Table::<AffinityKind>::get(&self.store, &(owner.clone(), block.key)).await?;
        if affinity.is_some_and(|row| row.value.state.is_confirmed()) {
            return Ok(Some(block));
        }
        match self.restore_with_retries(owner, block.key).await? {
            Owned::Usable(block) => Ok(Some(*block)),
            Owned::NoBlock | Owned::Stale => Ok(None),
        }
    }

    /// Returns whether a block has no owner and is empty once addresses whose cooldown has ended
    /// are free.
    fn is_abandoned(&self, block: &Block, config: &Config) -> bool {
        let cooldown = self.frees_after(config);
        let availability = block.availability(self.clock.now(), cooldown, &Ranges::default());
        block.owner().is_none() && availability.is_empty
    }

    /// Decides what happens when the handle is at its limit. Returns true if the handle already
    /// holds the requested address, and false to try again.
    async fn holds_address_at_limit(
        &self,
        args: &AssignIp,
        handle: &str,
        tries: usize,
    ) -> Result<bool, Error> {
        let HandleAddresses { ips, unreadable } =
            self.readable_ips(handle).await?.unwrap_or_default();
        let has: Vec<IpAddr> = ips
            .into_iter()
            .filter(|ip| ip.is_ipv4() == args.ip.is_ipv4())
            .collect();
        if has.contains(&args.ip) {
            return Ok(true);
        }
        // A block that cannot be read may have the address.
        if let Some(e) = unreadable {
            return Err(e.into());
        }
        if !has.is_empty() || tries >= HANDLE_LIMIT_TRIES {
            Err(Error::HandleHasOthers(handle.into(), args.ip))
        } else {
            Ok(false)
        }
    }

    /// Claims the block of the address, within the configured or requested block limit. Returns
    /// `None` if the block must be read again.
    async fn claim_for(
        &self,
        args: &AssignIp,
        config: &Config,
        pools: &[Row<PoolKind>],
        pool: &Enabled,
        cidr: BlockCidr,
        abandoned: Option<Row<BlockKind>>,
    ) -> Result<Option<Row<BlockKind>>, Error> {
        let owner = args.owner();
        let (rows, blocks) = try_join!(
            self.list::<AffinityKind>(AffinitySelection::Of(owner.clone()), Freshness::Latest),
            self.list::<BlockKind>((), Freshness::Latest),
        )?;
        let blocks: BlockIndex = blocks.into();
        let known = rows.iter().find(|r| r.cidr() == cidr).cloned();
        // Only a claim that was interrupted before it created the block may be finished regardless of
        // the limits.
        if known.is_none() || abandoned.is_some() {
            check_limits(args, config, pools, &blocks, &owner, &rows)?;
        }
        may_create(&blocks, pool, cidr)?;
        // Nothing is deleted for a block that cannot be created.
        Block::new(cidr, args.reserve.as_ref(), 0)
            .map_err(|e| ClaimError::Reserve(e.to_string()))?;
        if let Some(row) = abandoned {
            match Table::<BlockKind>::delete(&self.store, &row).await {
                Ok(()) => {}
                Err(StoreError::Conflict | StoreError::Absent) => return Ok(None),
                Err(e) => return Err(Error::from_write_error(e)),
            }
        }
        // If another process was faster, its block is read: without strict affinity the address can
        // be assigned from the block of any host.
        match self
            .claim_and_confirm(&owner, cidr, args.reserve.as_ref(), known)
            .await
        {
            Err(ClaimError::Stale) => Ok(None),
            done => Ok(done?.map(|claimed| claimed.block)),
        }
    }
}

/// Maps the error of a block that refused the address. An address that the same handle already
/// holds is a success if the request limits the addresses per handle.
fn result_of_refusal(args: &AssignIp, row: &Row<BlockKind>, e: BlockError) -> Result<(), Error> {
    let BlockError::AlreadyAssigned(ip) = e else {
        return Err(Error::Block(e));
    };
    if args.max_per_handle.is_some()
        && let Some(handle) = &args.handle
        && let Ok(entry) = row.value.attributes_of(ip)
        && entry.is_of(&HandleId::new(handle))
    {
        return Ok(());
    }
    Err(Error::AlreadyAssigned(ip))
}

/// Checks that the owner may claim another block. Only its blocks in pools that allow the intended
/// use count towards the limit.
fn check_limits(
    args: &AssignIp,
    config: &Config,
    pools: &[Row<PoolKind>],
    blocks: &BlockIndex,
    owner: &Owner,
    affinities: &[Row<AffinityKind>],
) -> Result<(), Error> {
    if !config.auto_allocate_blocks {
        return Err(Error::AutoAllocateDisabled);
    }
    let mut usable = enabled(pools, Family::of_ip(args.ip));
    if let Some(intended_use) = &args.intended_use {
        usable.retain(|p| p.pool.allows(intended_use));
    }
    let in_usable_pool = |block: BlockCidr| {
        let base = block.net().network();
        usable.iter().any(|p| p.cidr.contains(&base))
    };
    let owned = blocks.count_owned(owner, affinities, in_usable_pool);
    match block_limit(config, args.max_blocks) {
        Some(limit) if owned >= limit as usize => Err(Error::BlockLimit(limit)),
        _ => Ok(()),
    }
}

/// Checks that the block fits into the pool and overlaps no block of another size. Whether the pool
/// is enabled and the block size is right was checked when the block was determined.
fn may_create(blocks: &BlockIndex, pool: &Enabled, cidr: BlockCidr) -> Result<(), Error> {
    if let Some(object) = blocks.unplaced() {
        return Err(Error::UnplacedBlock(object.into()));
    }
    let mut others = blocks.overlapping(cidr.net()).filter(|b| *b != cidr);
    match others.next() {
        None if pool.cidr.contains(&cidr.net()) => Ok(()),
        None => Err(Error::InvalidArgument(format!(
            "block {cidr} does not fit into pool {}",
            pool.name
        ))),
        Some(other) => Err(Error::InvalidArgument(format!(
            "block {cidr} overlaps block {other}"
        ))),
    }
}
