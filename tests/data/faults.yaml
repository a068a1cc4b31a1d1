# Wrong algorithms that the schedule explorer or a test must notice. `tests/run long faults` applies
# them to a copy of the repository.
#
# changes     `old` occurs once in `file`, whatever its white space. The expression between « and »
#             is replaced by the block `new`.
# noticed_by  For the library, a seed and concurrent operations. For the operator, a scenario and a
#             part of the rule that breaks; with `random`, random schedules must notice it as well.
#             For the advice, a test and the words of a line for each way in which it must fail.

# A release ignores the sequence number.
- name: ReleaseWithoutSequence
  noticed_by: {seed: Used, operations: [Release, Reuse]}
  changes:
    - file: ipam/src/release.rs
      old: '«block.release(options, since, cooldown)?»'
      new: |-
        let mut options = options.to_vec();
        options.iter_mut().for_each(|option| option.seq = None);
        block.release(&options, since, cooldown)?

# Addresses are counted for their handle after the block is written instead of before.
- name: CountAfterWrite
  noticed_by: {seed: Used, operations: [AssignA, AssignB]}
  changes:
    - file: ipam/src/assign/family/take.rs
      old: 'if «!self.raise_count(assignment, cidr, n, counted).await?» {'
      new: 'false'
    - file: ipam/src/assign/family/take.rs
      old: '«counted.record_allocated(if handle.is_some() { n } else { 0 })»;'
      new: |-
        drop(self.raise_count(assignment, cidr, n, counted).await);
        counted.record_allocated(if handle.is_some() { n } else { 0 })

# The count of an existing handle is not raised.
- name: CountOnce
  noticed_by: {seed: Used, operations: [AssignA, AssignMore]}
  changes:
    - file: ipam/src/assign/family/take.rs
      old: |-
        «self.increment_handle(
            handle, cidr, taken as i64 - counted.unallocated(), assignment.args.max_per_handle, counted,
        ).await»
      new: |-
        let (more, limit) = (taken as i64 - counted.unallocated(), assignment.args.max_per_handle);
        match self.increment_handle(handle, cidr, more, limit, counted).await {
            Ok(()) => break,
            failed => failed,
        }
    - file: ipam/src/handles.rs
      old: 'match «created» {'
      new: 'match created { Err(StoreError::Exists) => return Ok(()), other => other }'

# The addresses of the second family count as counted although the handle existed already.
- name: CountSecondOnce
  noticed_by: {seed: Dual, operations: [AssignBoth, AssignA]}
  changes:
    - file: ipam/src/handles.rs
      old: 'if let Some(row) = raised.await? { «counted.add(n, row)»;'
      new: |-
        if let Some(second) = &mut counted.second {
            second.row = Some(row.clone());
        }
        counted.add(n, row)

# The count of a handle is lowered before the block is written instead of after.
- name: LowerBeforeRelease
  noticed_by: {seed: Used, operations: [AssignA, Release]}
  changes:
    - file: ipam/src/release.rs
      old: 'let mut rows: Handles = «BTreeMap::new()»;'
      new: |-
        for row in known.values().flatten().flatten() {
            self.decrement_handle(row, &[(cidr, 1)]).await;
        }
        BTreeMap::new()

# The last release in one block deletes the handle, even if the handle has addresses in other
# blocks.
- name: LowerDeletes
  noticed_by: {seed: Used, operations: [AssignA, AssignMore]}
  changes:
    - file: ipam/src/handles.rs
      old: 'if «handle.blocks.is_empty()» { Change::Delete'
      new: 'true'

# A write with unknown outcome is undone.
- name: UndoUnknown
  noticed_by: {seed: Used, operations: [AssignA, AssignB]}
  changes:
    - file: ipam/src/assign/family/take.rs
      old: '«matches!(done, Err(Error::UnknownOutcome(_)))»'
      new: 'false'

# A write with unknown outcome is treated as successful.
- name: UnknownIsDone
  noticed_by: {seed: Used, operations: [AssignA, AssignB]}
  changes:
    - file: ipam/src/assign/family/take.rs
      old: 'Err(e @ StoreError::Unavailable(_)) => { «assignment.result.unknown.extend(taken)»;'
      new: |-
        counted.record_allocated(if handle.is_some() { n } else { 0 });
        assignment.result.ips.extend(taken);
        assignment.last_block = None;
        return Ok(BlockAttempt::Finished)

# After a conflict, the old decision is written again without calling the closure.
- name: WriteOldDecision
  noticed_by: {seed: Used, operations: [AssignA, Release]}
  changes:
    - file: ipam/src/modify.rs
      old: 'store.update(«Row { value, ..row }»)'
      new: 'Row { value, ..store.get(key).await.ok().flatten().unwrap_or(row) }'

# A block is deleted although addresses were allocated after it was read.
- name: DeleteUnread
  noticed_by: {seed: Free, operations: [AssignA, AssignB]}
  changes:
    - file: ipam/src/affinity.rs
      old: |-
        return match «Table::<BlockKind>::delete(&self.store, &row).await» { Ok(()) |
        Err(StoreError::Absent) => Ok(AffinityRelease::Block)
      new: |-
        let again = Table::<BlockKind>::get(&self.store, &row.key).await?;
        Table::<BlockKind>::delete(&self.store, again.as_ref().unwrap_or(&row)).await

# A block with allocated addresses is deleted instead of only losing its owner.
- name: DeleteFull
  noticed_by: {seed: Used, operations: [AssignA, ReleaseHost]}
  changes:
    - file: ipam/src/affinity.rs
      old: 'if «collected.is_empty()» { return match'
      new: 'true'

# A release by handle drops the counts of blocks in which it finds no address of the handle.
- name: DropCounts
  noticed_by: {seed: Used, operations: [AssignMore, ReleaseHandle]}
  changes:
    - file: ipam/src/release/by_handle.rs
      old: 'let n = «released.ips.len() as i64»;'
      new: 'row.value.blocks[&cidr]'

# A change of ownership does not check the current owner of the address.
- name: MoveAnything
  noticed_by: {seed: Used, operations: [Reuse, Move]}
  changes:
    - file: ipam/src/owners.rs
      old: 'plan_move(«&block»,'
      new: '&collected'

# A release by handle also releases the addresses of other handles.
- name: ReleaseOthers
  noticed_by: {seed: Used, operations: [AssignA, ReleaseHandle]}
  changes:
    - file: ipam/src/release/by_handle.rs
      old: '«block.release_by_handle(handle, None, since, cooldown)»'
      new: |-
        let handles = row.value.attributes.iter().filter_map(|entry| entry.handle.as_deref());
        let mut released = block.release_by_handle(handle, None, since, cooldown);
        for other in handles {
            released.extend(block.release_by_handle(&HandleId::new(other), None, since, cooldown));
        }
        released

# A client that finds a row already deleted reports that it deleted the row itself.
- name: GoneIsDeleted
  noticed_by: {seed: Orphan, operations: [Release, ReleaseHandle]}
  changes:
    - file: ipam/src/modify.rs
      old: '(«store.delete(&row).await», answer)'
      new: |-
        store.delete(&row).await.or_else(|e| if e == StoreError::Absent { Ok(()) } else { Err(e)
        })

# The count of a handle is lowered even if its row was deleted and created again in the meantime.
- name: LowerAnyRow
  noticed_by: {seed: Orphan, operations: [Release, ReleaseHandle, AssignMore]}
  changes:
    - file: ipam/src/handles.rs
      old: '«row.uid == *uid»'
      new: 'true'

# An affinity is confirmed before its block exists.
- name: ConfirmFirst
  noticed_by: {seed: Nothing, operations: [ClaimA, Collect]}
  changes:
    - file: ipam/src/claim.rs
      old: '«self.pending_row(owner, cidr, row).await?»; let block = match create_over'
      new: 'self.confirm(self.pending_row(owner, cidr, row).await?).await?'

# A claim beyond the block limit is not refused after an interrupted claim was lost.
- name: UnlimitedClaims
  noticed_by: {seed: Limited, operations: [AssignA, ClaimB]}
  changes:
    - file: ipam/src/assign/family/claim.rs
      old: 'if «interrupted_claim.is_none()» { check_limits('
      new: 'interrupted_claim.is_none() && assignment.lost_claims == 0'

# A release that fails after it has marked an affinity leaves the mark.
- name: LeaveMark
  noticed_by: {seed: Free, operations: [AssignA, ReleaseAffinity]}
  changes:
    - file: ipam/src/affinity.rs
      old: 'if «before.value == marked.value» {'
      new: 'true'

# A confirmed affinity is set back to pending if its block cannot be read.
- name: DemoteUnread
  noticed_by: {seed: Used, operations: [ClaimA, Release]}
  changes:
    - file: ipam/src/claim.rs
      old: 'confirmed(&row) && «Table::<BlockKind>::get(&self.store, &cidr).await?»'
      new: 'Table::<BlockKind>::get(&self.store, &cidr).await.unwrap_or(None)'

# A row that cannot be read is treated as missing.
- name: UnreadIsMissing
  noticed_by: {seed: Used, operations: [Release, AssignB]}
  changes:
    - file: ipam/src/modify.rs
      old: 'None => «store.get(key).await.map_err(ModifyError::Read)?»'
      new: 'store.get(key).await.unwrap_or(None)'

# A failed read is reported as a write with unknown outcome.
- name: UnreadIsUnknown
  noticed_by: {seed: Used, operations: [SetOwner, AssignB]}
  changes:
    - file: ipam/src/error.rs
      old: '-> Self { match «e» { ModifyError::Own(e) => own(e),'
      new: 'match e { ModifyError::Read(e) => ModifyError::Unknown(e), e => e }'

# A release of an affinity treats an undecodable block as missing.
- name: UndecodableIsMissing
  noticed_by: {seed: BadBlock, operations: [ReleaseAffinity, AssignA]}
  changes:
    - file: ipam/src/affinity.rs
      old: '«Table::<BlockKind>::get(&self.store, &cidr).await?»; self.release_read_affinity('
      new: |-
        match Table::<BlockKind>::get(&self.store, &cidr).await {
            Err(StoreError::Undecodable(_)) => None,
            read => read?,
        }

# Blocks are created without regard to undecodable blocks that overlap them.
- name: ClaimOverUndecodable
  noticed_by: {seed: BadOverlap, operations: [AssignA, AssignB]}
  changes:
    - file: ipam/src/block_index.rs
      old: '«drop(index.blocks.insert(cidr, None))»'
      new: '()'

# Blocks are created although there is an undecodable block of unknown CIDR.
- name: ClaimAnywhere
  noticed_by: {seed: BadBlockAnywhere, operations: [AssignA, Release]}
  changes:
    - file: ipam/src/block_index.rs
      old: 'index.unplaced = «Some(object.to_string())»'
      new: 'None'

# The release of a host also releases the blocks of other hosts.
- name: ReleaseOtherHosts
  noticed_by: {seed: Free, operations: [AssignB, ReleaseHost]}
  changes:
    - file: ipam/src/affinity.rs
      old: 'let own = |holder: &Owner, _| «*holder == owner»;'
      new: 'true'

# The release of an affinity does not check whether the block is empty.
- name: ReleaseNonEmpty
  noticed_by: {seed: Used, operations: [ReleaseAffinity, AssignA]}
  changes:
    - file: ipam/src/affinity.rs
      old: 'if «conditions.must_be_empty» && !collected'
      new: 'false'

# The result of releasing a host omits blocks that could not be released.
- name: OmitFailures
  noticed_by: {seed: BadBlock, operations: [ReleaseHost, AssignA]}
  changes:
    - file: ipam/src/affinity.rs
      old: '«self.release_all(holdings, must_be_empty).await?»; Ok(HostRelease'
      new: |-
        let mut blocks = self.release_all(holdings, must_be_empty).await?;
        blocks.retain(|(_, result)| result.is_ok());
        blocks

# An audit treats undecodable objects as missing. With an undecodable block, this does no harm,
# because the second read drops the findings.
- name: AuditUndecodable
  noticed_by: {seed: BadAffinity, operations: [AssignA, Collect]}
  changes:
    - file: ipam/src/audit/unclear.rs
      old: 'missing: MissingKinds) -> Self { let of_kind = |kind: &''static str| «bad».iter()'
      new: '&bad[..0]'
    - file: ipam/src/audit/unclear.rs
      old: 'blocks: «bad».iter().filter_map(|b| b.block)'
      new: '&bad[..0]'
    - file: ipam/src/audit/unclear.rs
      old: 'handles: «bad».iter().filter_map(|b| b.handle.clone())'
      new: '&bad[..0]'

# An incomplete request frees its addresses even if another client has them by now.
- name: UndoAnyAllocation
  noticed_by: {seed: LastOfOthers, operations: [TwoOrNone, ReleaseHandle, AssignB]}
  changes:
    - file: ipam/src/release/request.rs
      old: '«exact.judged(entry.fingerprint())»; release.option.unused'
      new: 'Self::anything(ip)'

# The addresses that an incomplete request frees have a cooldown.
- name: CoolUnused
  noticed_by: {seed: DualFull, operations: [BothOrNone, Collect]}
  changes:
    - file: ipam/src/release/request.rs
      old: 'release.option.unused = «true»'
      new: 'false'

# An incomplete request reports an address as assigned that it may have freed.
- name: KeepUndone
  noticed_by: {seed: DualFull, operations: [BothOrNone, AssignB]}
  changes:
    - file: ipam/src/assign/undo.rs
      old: 'Some(Outcome::Unknown(e)) => { «self.unknown.push(ip)»;'
      new: 'self.ips.push(ip)'

# The recheck confirms every release.
- name: SkipRecheck
  noticed_by: {scenario: NewNode, rule: running pod}
  changes:
    - file: controller/src/execute/recheck.rs
      old: '}; «Some(refusal)»'
      new: 'None'

# An object that the recheck cannot read counts as absent.
- name: UnreadIsAbsent
  noticed_by: {scenario: NewNode, rule: running pod}
  changes:
    - file: controller/src/execute/recheck.rs
      old: '}; «Some(refusal)»'
      new: '(refusal != Refusal::Unknown).then_some(refusal)'

# A leak that skipped the grace period because its node had departed is released although the
# recheck finds the node.
- name: IgnoreReturnedNode
  noticed_by: {scenario: NewNode, rule: running pod}
  changes:
    - file: controller/src/execute/recheck.rs
      old: '}; «Some(refusal)»'
      new: '(refusal != Refusal::NodePresent).then_some(refusal)'

# The recheck ignores the opt-out of a node.
- name: IgnoreLiveOptOut
  noticed_by: {scenario: ExcludedNode, rule: excluded}
  changes:
    - file: controller/src/execute/recheck.rs
      old: '}; «Some(refusal)»'
      new: '(refusal != Refusal::OptedOut).then_some(refusal)'

# A release names the address and the handle, but not the sequence number.
- name: ReleaseAnySequence
  noticed_by: {scenario: AssignedAgain, rule: running pod}
  changes:
    - file: controller/src/plan/action.rs
      old: |-
        «Release::exact(self.ip, self.handle.as_deref(), self.seq,
        Some(self.block)).judged(self.entry)»
      new: |-
        match &self.handle {
            Some(handle) => Release::of_handle(self.ip, handle),
            None => Release::exact(self.ip, None, self.seq, Some(self.block)).judged(self.entry),
        }

# A release names only the address.
- name: ReleaseAnyHandle
  noticed_by: {scenario: Reassigned, rule: running pod, random: true}
  changes:
    - file: controller/src/plan/action.rs
      old: |-
        «Release::exact(self.ip, self.handle.as_deref(), self.seq,
        Some(self.block)).judged(self.entry)»
      new: 'Release::anything(self.ip)'

# Leaks are released before the end of their grace period.
- name: IgnoreGracePeriod
  noticed_by: {scenario: Forced, rule: running pod, random: true}
  changes:
    - file: controller/src/plan/leaks.rs
      old: 'if «due <= self.now» { self.release(unit)'
      new: 'true'

# The grace period of an earlier allocation counts for a later one of the same address.
- name: KeepLeakTimer
  noticed_by: {scenario: Forced, rule: running pod}
  changes:
    - file: controller/src/state/ledger.rs
      old: |-
        .get(&slot.ordinal).filter(|e| «e.seq == slot.seq && e.entry == slot.entry»); let (mut since,
      new: 'true'

# The block of a leak is not checked again at the end of the grace period.
- name: ForgetLeakTimer
  noticed_by: {scenario: Forced, rule: nothing is due, random: true}
  changes:
    - file: controller/src/plan/leaks.rs
      old: '«self.wake_block(block.cidr, due)»'
      new: '()'

# Each address is judged and released without the others of its handle.
- name: ReleaseSingly
  noticed_by: {scenario: TwoAddresses, rule: running pod, random: true}
  changes:
    - file: controller/src/plan/leaks.rs
      old: 'let Some(handle) = «slot.handle()» else'
      new: 'None'

# Everything that undecodable objects may refer to counts as known.
- name: IgnoreQuarantine
  noticed_by: {scenario: Undecodable, rule: running pod}
  changes:
    - file: controller/src/state/view.rs
      old: 'update: &Update) { «self.review.apply(update)»;'
      new: |-
        self.review.apply(update);
        if matches!(update, Update::Quarantine(_)) { return; }

# Opt-outs do not prevent releases.
- name: IgnoreOptOuts
  noticed_by: {scenario: ExcludedNamespace, rule: excluded}
  changes:
    - file: datastore/inspect/src/release_rules.rs
      old: '«self.opt_outs.allocation(block, slot).is_some()»; let cache = self.cache;'
      new: 'false'

# A node that is not ready does not keep its leaks.
- name: IgnoreUnreadyNode
  noticed_by: {scenario: SilentKubelet, rule: running pod}
  changes:
    - file: accounting/src/host.rs
      old: '«self.is_not_ready && !self.is_shut_down»'
      new: 'false'
    - file: datastore/inspect/src/recheck/nodes.rs
      old: 'if «*keeps_leaks == Some(true)» {'
      new: 'false'

# The time for which a node is not ready counts towards the grace period.
- name: CountUnreadyTime
  noticed_by: {scenario: SilentKubelet, rule: running pod}
  changes:
    - file: controller/src/plan/leaks.rs
      old: 'is_suspended: «unready.is_some()»,'
      new: 'false'

# A pass ignores that a pod has reported an address that is about to be released.
- name: IgnoreLaterReport
  noticed_by: {scenario: Adopted, rule: running pod}
  changes:
    - file: controller/src/operator/interrupts.rs
      old: '«ips.iter().any(released)»'
      new: 'false'

# A pass continues although something that the whole plan depends on has changed.
- name: IgnoreChangedBasis
  noticed_by: {scenario: ExcludedNamespace, rule: excluded}
  changes:
    - file: controller/src/operator/interrupts.rs
      old: '«self.premises.upset_by(&update, next)»'
      new: 'false'

# Updates that arrive during a pass are lost.
- name: LoseUpdates
  noticed_by: {scenario: Adopted, rule: running pod, random: true}
  changes:
    - file: controller/src/operator.rs
      old: 'interrupts.into_updates() { «self.apply(&update)»;'
      new: '()'

# A pass continues after the loss of leadership.
- name: IgnoreLostLease
  noticed_by: {scenario: Lease, rule: without the lease}
  changes:
    - file: controller/src/operator/interrupts.rs
      old: '«self.inner.halt()».or_else('
      new: 'self.inner.halt().filter(|_| false)'

# A new leader does not check again what it has seen as a standby.
- name: SkipTakeOverScan
  noticed_by: {scenario: Lease, rule: nothing is due}
  changes:
    - file: controller/src/operator.rs
      old: 'self.ledger.brake.clear(); «self.view.cache.mark_all()»'
      new: '()'

# The operator acts while some kinds are not synced.
- name: IgnoreUnsynced
  noticed_by: {scenario: Watch, rule: not synced, random: true}
  changes:
    - file: controller/src/state/view.rs
      old: 'if «lacking.is_empty()» {'
      new: 'true'

# The affinity that an interrupted release leaves with an existing node stays.
- name: KeepMarkedAffinity
  noticed_by: {scenario: SpareBlock, rule: stale affinity}
  changes:
    - file: controller/src/plan.rs
      old: '«self.finish_interrupted_releases(name, node)»;'
      new: '()'

# The handle of a released address stays after a failed write.
- name: KeepUnfinishedHandle
  noticed_by: {scenario: Reassigned, rule: orphan handle}
  changes:
    - file: controller/src/execute.rs
      old: '«rows.unfinished.extend(unfinished)»;'
      new: 'drop(unfinished)'

# Blocks of a departed node are released although the node has returned.
- name: SkipNodeRecheck
  noticed_by: {scenario: ReturningNode, rule: last block}
  changes:
    - file: controller/src/execute.rs
      old: 'departed && «!node_is_absent(&self.view.cache, self.recheck, node).await»'
      new: 'false'

# The circuit breaker never engages.
- name: IgnoreBrake
  noticed_by: {scenario: VanishedPods, rule: running pod}
  changes:
    - file: controller/src/plan.rs
      old: '«self.apply_brake()»;'
      new: '()'

# The addresses of nodes that departed together are released at once.
- name: IgnoreMassDeparture
  noticed_by: {scenario: VanishedNodes, rule: running pod}
  changes:
    - file: controller/src/plan/leaks.rs
      old: 'Wait::Now && «self.is_suspect_departure(block.cidr, slot)» { member.wait'
      new: 'false'

# A failed release is not retried.
- name: ForgetFailure
  noticed_by: {scenario: ExcludedNamespace, rule: nothing is due}
  changes:
    - file: controller/src/state/ledger.rs
      old: 'if let Some(subject) = «wakes» { self.timers.lower(subject, until)'
      new: 'wakes.filter(|_| worked)'

# doctor disables the last pool for VXLAN tunnels.
- name: SkipTunnelCheck
  noticed_by:
    test: 'doctor::random_clusters::following_doctor_harms_no_random_cluster'
    failures:
      - [CutsPodOff by DisablePool, OtherBlockSize]
  changes:
    - file: diagnosis/src/trial/tunnels.rs
      old: 'if «!matches!(change, Change::Disable { .. } | Change::Delete(_))» {'
      new: 'true'

# The lack of a pool for VXLAN tunnels is noticed only while a closed pool exists.
- name: NeedClosedPool
  noticed_by:
    test: 'doctor::random_clusters::following_doctor_harms_no_random_cluster'
    failures:
      - [HealthyWithUnreachablePod]
  changes:
    - file: diagnosis/src/cut_off/tunnels.rs
      old: 'if «!vxlan.lacks_tunnel(&host)» {'
      new: '!vxlan.lacks_tunnel(&host) || closed.is_empty()'

# No step is checked in its trial. doctor then enables a pool that only exempts the nodes from NAT,
# takes the last room by a reservation or by disabling a pool, and brings a deleted pool back before
# its lost blocks are adopted.
- name: SkipTrial
  noticed_by:
    test: 'doctor::random_clusters::following_doctor_harms_no_random_cluster'
    failures:
      - [HandsOutAddressInUse by EnablePool, '[NatExemption, DeletedPool]']
      - [TakesLastRoom by Reserve, PoolOverNodes]
      - [HandsOutAddressInUse by RestorePool, ReplacedPool, LostBlocks]
      - [HandsOutAddressInUse by RestorePool, DeletedPool, LostBlocks]
      - [TakesLastRoom by DisablePool, '[OtherBlockSize]']
  changes:
    - file: diagnosis/src/trial/check.rs
      old: 'if let Some(overlap) = «after.overlap(change)» {'
      new: 'return None'

# The trial of a new pool ignores who uses its range. simulate then prints the command that creates a
# pool over the nodes or the Services.
- name: NewPoolOverUsers
  noticed_by:
    test: 'doctor::random_clusters::following_simulate_exposes_no_node_or_service'
    failures:
      - [HandsOutAddressInUse by CreatePool of Simulate]
  changes:
    - file: diagnosis/src/trial/check.rs
      old: 'Change::AddPool(pool) => «vec![pool.cidr]»,'
      new: 'Vec::new()'
