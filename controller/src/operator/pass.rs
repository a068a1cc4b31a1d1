//! A single pass: plan, execute, record.

use std::collections::BTreeMap;
use std::sync::Arc;

use ipam::error::{ErrorClass, chain};
use ipam::model::Config;
use ipam::{Clock, Datastore, Ipam};
use ipam_accounting::inventory::UNKNOWN_NODE;
use ipam_client::response::is_denied_write;
use ipam_inspect::client::has_cooldown;
use ipnet::IpNet;
use tracing::Instrument as _;
use tracing::field::Empty;

use crate::clocks::Now;
use crate::execute::event::{ActionEvent, ReleaseDetails};
use crate::execute::guard::{ExecutionGuard, Refusal};
use crate::execute::handles::finish_handles;
use crate::execute::recheck::Recheck;
use crate::execute::report::{Failure, PassReport};
use crate::execute::{ActionOutcome, ActionResult, Executor, Handles};
use crate::operator::decisions::confirm_contradictions;
use crate::operator::history;
use crate::plan::brake::is_counted_by_brake;
use crate::plan::{Action, Leaked, Observed, Plan, advance, next_due};
use crate::state::decisions::Identity;
use crate::state::ledger::{Ledger, PreviewedAction, Target, TimerKey};
use crate::state::policy::{Mode, Policy};
use crate::state::view::View;

/// Everything that a pass needs.
pub struct Pass<'a, S, C, L, P> {
    /// Cache of cluster objects.
    pub view: &'a mut View,
    /// State kept between passes.
    pub ledger: &'a mut Ledger,
    /// Client for IPAM operations.
    pub ipam: &'a Ipam<S, C>,
    /// Live recheck before a release.
    pub recheck: &'a L,
    /// Receives heartbeats, and can interrupt the pass.
    pub guard: &'a P,
}

impl<S: Datastore, C: Clock, L: Recheck, P: ExecutionGuard> Pass<'_, S, C, L, P> {
    /// Runs the pass in a tracing span, which has the counts of the pass. If a gate is closed,
    /// nothing is planned.
    pub async fn run(self, policy: &Policy, now: Now) -> PassReport {
        let span = tracing::debug_span!(
            "pass",
            done = Empty,
            refused = Empty,
            failed = Empty,
            waiting = Empty
        );
        let report = self
            .plan_and_execute(policy, now)
            .instrument(span.clone())
            .await;
        span.record("done", report.events.len());
        span.record("refused", report.refusals.len());
        span.record("failed", report.failures.len());
        span.record("waiting", report.waiting);
        report
    }

    async fn plan_and_execute(mut self, policy: &Policy, now: Now) -> PassReport {
        if policy.active {
            history::remember_pools(self.view, self.ledger, policy);
        }
        let config = match self.view.gate() {
            Ok(config) => config,
            Err(why) => {
                self.ledger.interrupted = true;
                return PassReport {
                    not_ready: Some(why),
                    ..PassReport::default()
                };
            }
        };
        self.guard.step("planning");
        let started_at = self.guard.seconds();
        let plan = self.plan_changes(policy, &config, now);
        let planned_at = self.guard.seconds();
        let planning_time = planned_at - started_at;
        let mut report = PassReport {
            waiting: plan.waiting,
            next_due: plan.next_due,
            took: (planning_time, None),
            ..PassReport::default()
        };
        if policy.writes() {
            history::record(self.view, self.ledger, &plan.actions, policy, now);
            if self.ledger.unfinished.next_due().is_some() {
                let unfinished = Arc::make_mut(&mut self.ledger.unfinished);
                unfinished.note_emptied(&self.view.cache);
                unfinished.skip_unreleased(&self.view.cache, now.steady);
                finish_handles(unfinished, self.ipam, self.guard, now.steady).await;
                report.next_due = next_due(self.view, self.ledger, now, policy);
            }
            if !plan.actions.is_empty() {
                let results = self.execute(&plan, policy, &config, now).await;
                record_results(results, self.view, self.ledger, now, &mut report);
                history::record(self.view, self.ledger, &[], policy, now);
                report.next_due = next_due(self.view, self.ledger, now, policy);
                let execution_time = self.guard.seconds() - planned_at;
                report.took = (planning_time, Some(execution_time));
            }
        } else if policy.mode == Mode::Audit && policy.active && !policy.paused {
            history::forget_pools(self.view, self.ledger, policy);
            report_preview(&plan.actions, self.view, self.ledger, now, &mut report);
            for event in &mut report.events {
                event.preview = true;
            }
        }
        let decisions = Arc::make_mut(&mut self.ledger.decisions);
        confirm_contradictions(decisions, self.ipam.store(), now.steady, &mut report).await;
        report
    }

    /// Plans for what has changed or become due since the last pass, and updates the ledger.
    fn plan_changes(&mut self, policy: &Policy, config: &Config, now: Now) -> Plan {
        let cache = &mut self.view.cache;
        self.ledger
            .cleaned
            .retain(|node| cache.concerns(*node) && cache.node_facts(*node).is_none());
        cache.set_time(policy.server_time(now));
        history::recall(self.view, self.ledger, policy, now);
        // Only a full scan names the absent nodes that own no block, whose leaks must wait as well.
        if self.ledger.interrupted || self.ledger.observed.is_none() {
            self.view.cache.mark_all();
        }
        let dirty = self.view.take_dirty();
        Arc::make_mut(&mut self.ledger.decisions).review(&self.view.cache, &dirty);
        let ledger = std::mem::take(self.ledger);
        let (plan, next_ledger) = advance(self.view, ledger, dirty, now, policy, config);
        *self.ledger = next_ledger;
        plan
    }

    /// Writes the journal, and then executes the actions of a plan.
    async fn execute(
        &mut self,
        plan: &Plan,
        policy: &Policy,
        config: &Config,
        now: Now,
    ) -> Vec<ActionResult> {
        // A successor must know of these releases, whenever this process ends.
        self.ledger.journal.flush().await;
        let known = Arc::make_mut(&mut self.ledger.handles);
        // One list of handles serves all batches of this pass, and the next passes.
        let planned = plan.actions.iter().flat_map(Action::leaks);
        known.expect(planned.chain(&plan.soon).map(Leaked::release).collect());
        let ipam = &self
            .ipam
            .with_cooldown_collection(policy.in_step)
            .beside_calico_with_cooldown(has_cooldown(self.view.capabilities()));
        self.guard.step("executing");
        let executor = Executor {
            view: self.view,
            ipam,
            recheck: self.recheck,
            config,
            guard: self.guard,
        };
        let mut handles = Handles {
            known,
            earlier: self.ledger.unfinished.by_version(),
            unfinished: Vec::new(),
        };
        let results = executor.run(&plan.actions, &mut handles).await;
        let unfinished = handles.unfinished;
        Arc::make_mut(&mut self.ledger.unfinished).add(unfinished, now.steady);
        results
    }
}

/// Returns the details of a release for the log.
fn release_details(
    view: &View,
    ledger: &Ledger,
    now: Now,
    leaked: &Leaked,
    evidence: String,
) -> ReleaseDetails {
    let pool = view.cache.pool_text(leaked.block.net());
    let since = ledger
        .leak(leaked.block.net(), leaked.at.ordinal)
        .map(|e| now.wall(e.since));
    ReleaseDetails {
        seq: leaked.seq,
        pool: pool.into(),
        since,
        evidence,
    }
}

/// Reports the actions of a plan in audit mode, each decision once. Nothing is written.
fn report_preview(
    actions: &[Action],
    view: &View,
    ledger: &mut Ledger,
    now: Now,
    report: &mut PassReport,
) {
    ledger.prune_shown(view);
    let counts = &mut Arc::make_mut(&mut ledger.decisions).counts;
    counts.since.get_or_insert(now.wall);
    for action in actions {
        match action {
            Action::Release(members) => {
                for leak in members {
                    let allocation = Identity {
                        seq: leak.seq,
                        entry: leak.entry,
                    };
                    let decisions = Arc::make_mut(&mut ledger.decisions);
                    decisions.decide(leak.block.net(), leak.at.ordinal, allocation);
                    let previewed = PreviewedAction::Address(leak.at.ordinal);
                    if ledger.show(leak.block.net(), previewed, leak.seq) {
                        let event = ActionEvent::of(now.wall, &Action::Release(vec![leak.clone()]));
                        let evidence = "not rechecked in audit mode".into();
                        let details = release_details(view, ledger, now, leak, evidence);
                        report.events.push(event.with(details));
                    }
                }
            }
            Action::CollectCold(block) => {
                let seq = view.cache.block_of(block.net()).map_or(0, |(_, b)| b.seq);
                if ledger.show(block.net(), PreviewedAction::Collection, seq) {
                    report.events.push(ActionEvent::of(now.wall, action));
                }
            }
            Action::ReleaseBlock {
                node,
                block,
                observed,
                ..
            } => {
                let previewed = PreviewedAction::Block(node.clone());
                if ledger.show(block.net(), previewed, observed.seq()) {
                    report.events.push(ActionEvent::of(now.wall, action));
                }
            }
            Action::ReleaseHost(_) => {}
        }
    }
}

/// Records the results of the actions. The view is not changed: the watch delivers the new state.
fn record_results(
    results: Vec<ActionResult>,
    view: &View,
    ledger: &mut Ledger,
    now: Now,
    report: &mut PassReport,
) {
    let mut blocks: BTreeMap<IpNet, TargetProgress> = BTreeMap::new();
    ledger.forget_acts(now.steady);
    for result in results {
        let action = &result.action;
        let progress = TargetProgress::from_outcome(&result.done);
        // The next pass resumes after the last action that was tried.
        match (action, progress) {
            (Action::Release(_), _) => {}
            (_, TargetProgress::NotTried) => {
                ledger.resume.get_or_insert_with(|| action.resume());
            }
            _ => ledger.resume = None,
        }
        match action {
            Action::Release(members) => {
                keep_worst_progress(&mut blocks, members[0].block.net(), progress)
            }
            Action::ReleaseBlock {
                node,
                block,
                observed: Observed::RowOnly { revision },
                ..
            } => {
                let target = Target::Row(node.as_str().into(), block.net());
                record_action_for_node(node, target, revision, progress, view, ledger, now);
            }
            Action::CollectCold(block) | Action::ReleaseBlock { block, .. } => {
                keep_worst_progress(&mut blocks, block.net(), progress)
            }
            Action::ReleaseHost(node) => {
                let target = Target::Host(node.as_str().into());
                record_action_for_node(node, target, "", progress, view, ledger, now);
            }
        }
        report_result(result, view, ledger, now, report);
    }
    for (block, progress) in blocks {
        record_actions_on_block(block, progress, view, ledger, now);
    }
}

/// Counts a completed action, and adds the result to the report.
fn report_result(
    result: ActionResult,
    view: &View,
    ledger: &mut Ledger,
    now: Now,
    report: &mut PassReport,
) {
    let ActionResult {
        action,
        done,
        evidence,
    } = result;
    let mut event = ActionEvent::of(now.wall, &action);
    if let Action::Release(members) = &action {
        event = event.with(release_details(view, ledger, now, &members[0], evidence));
    }
    match done {
        // The node was cleaned up before, and the watch has yet to show it.
        ActionOutcome::Completed(_) if cleaned_before(&action, view, ledger) => {}
        ActionOutcome::Completed(ips) => {
            count_completed(&action, ips.len(), view, ledger, now);
            report.events.push(ActionEvent {
                ips: if event.ip.is_some() { Vec::new() } else { ips },
                ..event
            });
        }
        ActionOutcome::AlreadyDone | ActionOutcome::Deferred => {}
        ActionOutcome::Refused(why) => report
            .refusals
            .push((why, format!("{}: {}", event.line(), why.reason()))),
        ActionOutcome::Failed(why) => {
            let text = format!("{}: {}", event.line(), chain(&why));
            if why.class() == ErrorClass::Forbidden || is_denied_write(&why) {
                report.refused_writes.insert(event.action, text.clone());
            }
            report.failures.push(Failure {
                action: event.action,
                class: why.class(),
                text,
            });
        }
    }
}

/// Combined progress of the actions on one target.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum TargetProgress {
    /// No action was tried, because the pass ended before. This is not a failure, and the actions
    /// are due at once.
    NotTried,
    /// All actions succeeded.
    Worked,
    /// At least one action was tried and failed. It is retried with backoff.
    Failed,
}

impl TargetProgress {
    fn from_outcome(done: &ActionOutcome) -> Self {
        match done {
            ActionOutcome::Completed(_) | ActionOutcome::AlreadyDone => TargetProgress::Worked,
            ActionOutcome::Refused(Refusal::NotLeader | Refusal::Outdated)
            | ActionOutcome::Deferred => TargetProgress::NotTried,
            ActionOutcome::Refused(_) | ActionOutcome::Failed(_) => TargetProgress::Failed,
        }
    }
}

fn keep_worst_progress(
    blocks: &mut BTreeMap<IpNet, TargetProgress>,
    block: IpNet,
    progress: TargetProgress,
) {
    let before = blocks.entry(block).or_insert(progress);
    *before = progress.max(*before);
}

/// Returns whether an action cleans up a node that was cleaned up already. Such actions are planned
/// as long as the watch still shows affinities of the node.
fn cleaned_before(action: &Action, view: &View, ledger: &mut Ledger) -> bool {
    let Action::ReleaseHost(name) = action else {
        return false;
    };
    view.cache
        .node_id(name)
        .is_some_and(|node| !ledger.cleaned.insert(node))
}

/// Records the actions on a block. The block is checked again as soon as it may be acted on.
fn record_actions_on_block(
    block: IpNet,
    progress: TargetProgress,
    view: &View,
    ledger: &mut Ledger,
    now: Now,
) {
    let Some((_, cached)) = view.cache.block_of(block) else {
        return;
    };
    let target = Target::Block(block);
    let revision = &cached.revision;
    let subject = TimerKey::Block(block);
    match progress {
        TargetProgress::NotTried => ledger.timers.lower(subject, now.steady),
        TargetProgress::Worked => ledger.act(target, revision, now.steady, true, Some(subject)),
        TargetProgress::Failed => ledger.act(target, revision, now.steady, false, Some(subject)),
    }
}

/// Records an action for a node whose target is not a block. The watch shows the effect of
/// a successful action; a failed one is retried.
fn record_action_for_node(
    node: &str,
    target: Target,
    revision: &str,
    progress: TargetProgress,
    view: &View,
    ledger: &mut Ledger,
    now: Now,
) {
    let Some(subject) = view.cache.node_id(node).map(TimerKey::Node) else {
        return;
    };
    match progress {
        TargetProgress::NotTried => ledger.timers.lower(subject, now.steady),
        TargetProgress::Worked => ledger.act(target, revision, now.steady, true, None),
        TargetProgress::Failed => ledger.act(target, revision, now.steady, false, Some(subject)),
    }
}

/// Updates the counters for a completed action.
fn count_completed(action: &Action, ips: usize, view: &View, ledger: &mut Ledger, now: Now) {
    let pool = |block: IpNet| view.cache.pool_text(block).to_owned();
    match action {
        Action::Release(members) => {
            let leak = &members[0];
            if view
                .cache
                .slot(leak.at)
                .is_some_and(|(_, slot)| is_counted_by_brake(view, ledger, slot))
            {
                ledger.brake.released(now.steady);
            }
            Arc::make_mut(&mut ledger.decisions).forget(leak.block.net(), leak.at.ordinal);
            let pool = pool(leak.block.net());
            let node = leak.node.as_deref().unwrap_or(UNKNOWN_NODE);
            *Arc::make_mut(&mut ledger.reclaimed)
                .entry((pool.clone(), node.into()))
                .or_default() += 1;
            *Arc::make_mut(&mut ledger.done)
                .by_rule
                .entry((pool, leak.leak.rule()))
                .or_default() += 1;
        }
        Action::CollectCold(block) => {
            *Arc::make_mut(&mut ledger.done)
                .collected
                .entry(pool(block.net()))
                .or_default() += ips as u64
        }
        Action::ReleaseBlock {
            observed: Observed::RowOnly { .. },
            ..
        } => {}
        Action::ReleaseBlock { block, .. } => {
            *Arc::make_mut(&mut ledger.done)
                .blocks_freed
                .entry(pool(block.net()))
                .or_default() += 1
        }
        Action::ReleaseHost(_) => Arc::make_mut(&mut ledger.done).nodes_cleaned += 1,
    }
}

#[cfg(test)]
mod tests;
