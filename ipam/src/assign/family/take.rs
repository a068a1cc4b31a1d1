//! Takes addresses from one block and counts them in the handle.

use super::*;

impl<S: Datastore, C: Clock> Ipam<S, C> {
    /// Takes addresses from one block. Returns whether the request is complete.
    pub(super) async fn take(
        &self,
        work: &mut Work<'_>,
        cidr: BlockCidr,
        row: Option<Row<BlockKind>>,
        affine: bool,
    ) -> Result<bool, Error> {
        let ahead = work.ahead.counted.take_if(|(of, _)| *of == cidr);
        let mut counted = ahead.map(|(_, counted)| counted).unwrap_or_default();
        counted.know(work.handle.take());
        work.count_second(&mut counted);
        let done = self
            .take_counted(work, cidr, row, affine, &mut counted)
            .await;
        work.handle = counted.row();
        work.ahead.counted = counted.take_second().or(work.ahead.counted.take());
        let unknown = matches!(done, Err(Error::UnknownOutcome(_)));
        if let Some(handle) = work.args.handle.as_deref()
            && !unknown
        {
            // Undo the count of addresses that were not taken, but never after a write whose
            // outcome is unknown: these addresses may be allocated.
            self.undo_increment(handle, cidr, &mut counted).await;
        }
        let behind = counted.take_behind();
        let done = match (done, &work.args.handle) {
            (Err(e), Some(handle)) => return Err(e.with_behind(handle, behind)),
            (done, _) => done?,
        };
        work.got.say_behind(behind);
        match done {
            BlockAttempt::Some => {}
            BlockAttempt::HandleHas(ips) => work.got.ips = ips,
        }
        Ok(work.missing() == 0)
    }

    /// Takes addresses from one block. `counted` tracks how many addresses the handle counts for
    /// this block beyond those that were taken.
    pub(super) async fn take_counted(
        &self,
        work: &mut Work<'_>,
        cidr: BlockCidr,
        mut row: Option<Row<BlockKind>>,
        affine: bool,
        counted: &mut Counted,
    ) -> Result<BlockAttempt, Error> {
        let mut capped = 0;
        for _ in 0..RETRIES {
            let Some(current) = (match row.take() {
                Some(row) => Some(row),
                None => match Table::<BlockKind>::get(&self.store, &cidr).await {
                    Err(e @ StoreError::Undecodable(_)) => {
                        work.pass_over(cidr, &e);
                        None
                    }
                    read => read?,
                },
            }) else {
                return Ok(BlockAttempt::Some);
            };
            // Another UID means that the block was deleted and created again; the count was for the
            // old block.
            if counted
                .block
                .replace(current.uid.clone())
                .is_some_and(|before| before != current.uid)
            {
                self.give_counts_back(work, cidr, counted).await;
            }
            if affine && !current.value.belongs_to(&work.owner) {
                return Ok(BlockAttempt::Some);
            }
            let mut block = collected(&current.value, self.clock.now(), work);
            let check = if affine {
                Some(&work.owner)
            } else {
                work.strict()
            };
            let (handle, attrs) = (work.args.handle.as_deref(), &work.args.attrs);
            let taken = block
                .auto_assign(work.missing(), handle, attrs, check, &work.seen.reserved)
                .unwrap_or_default();
            if taken.is_empty() {
                return Ok(BlockAttempt::Some);
            }
            let n = taken.len();
            if !self.count_more(work, cidr, n, counted).await? {
                capped += 1;
                if let Some(ips) = self.at_cap(work, capped).await? {
                    return Ok(BlockAttempt::HandleHas(ips));
                }
                continue;
            }
            block.seq = block.next_seq();
            let row = Row {
                value: block,
                ..current
            };
            match Table::<BlockKind>::update(&self.store, row).await {
                Ok(written) => {
                    counted.took(if handle.is_some() { n } else { 0 });
                    work.wrote(&written, &taken);
                    work.got.ips.extend(taken);
                    work.last = affine.then_some(written);
                    return Ok(BlockAttempt::Some);
                }
                Err(StoreError::Conflict | StoreError::Absent | StoreError::Exists) => {}
                Err(e @ StoreError::Unavailable(_)) => {
                    work.got.unknown.extend(taken);
                    return Err(Error::UnknownOutcome(e));
                }
                Err(e) => return Err(Error::Store(e)),
            }
        }
        Err(Error::TooManyRetries)
    }

    /// Raises the handle's count until it covers `taken` addresses. Returns false if the handle
    /// would exceed its limit.
    pub(super) async fn count_more(
        &self,
        work: &Work<'_>,
        cidr: BlockCidr,
        taken: usize,
        counted: &mut Counted,
    ) -> Result<bool, Error> {
        let Some(handle) = work.args.handle.as_deref() else {
            return Ok(true);
        };
        while counted.n() < taken as i64 {
            match self
                .increment_handle(
                    handle,
                    cidr,
                    taken as i64 - counted.n(),
                    work.args.max_per_handle,
                    counted,
                )
                .await
            {
                Ok(()) => {}
                Err(ModifyError::Own(CountError::Full)) => return Ok(false),
                Err(e) => return Err(Error::of_count(handle, e)),
            }
        }
        Ok(true)
    }

    pub(super) async fn give_counts_back(
        &self,
        work: &Work<'_>,
        cidr: BlockCidr,
        counted: &mut Counted,
    ) {
        if let Some(handle) = work.args.handle.as_deref() {
            self.undo_increment(handle, cidr, counted).await;
        }
    }

    /// Decides what happens when the handle is at its limit. Returns the addresses that the handle
    /// holds, at most as many as requested, if they satisfy the request; `None` to try again.
    pub(super) async fn at_cap(
        &self,
        work: &Work<'_>,
        tries: usize,
    ) -> Result<Option<Vec<IpNet>>, Error> {
        let handle = work.args.handle.as_deref().unwrap_or_default();
        let (has, unreadable) = self.readable_ips(handle).await?.unwrap_or_default();
        let mut has: Vec<IpNet> = has
            .into_iter()
            .filter(|ip| Family::of_ip(*ip) == work.family)
            .map(IpNet::from)
            .collect();
        // What this call has assigned comes first: nobody else would learn of it.
        let assigned = |ip: &IpNet| work.got.ips.iter().any(|own| own.addr() == ip.addr());
        has.sort_by_key(|ip| !assigned(ip));
        if has.len() >= work.got.requested {
            return Ok(Some(has.into_iter().take(work.got.requested).collect()));
        }
        // A block that cannot be read may have more addresses of the handle.
        if let Some(e) = unreadable {
            return Err(e.into());
        }
        if tries >= CAP_TRIES {
            return Err(Error::InsufficientByHandle {
                handle: handle.into(),
                have: has.len(),
                need: work.got.requested,
            });
        }
        Ok(None)
    }
}
