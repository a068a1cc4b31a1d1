//! Objects that cannot be decoded, and what must not be released because of them.
//!
//! The handle rows list which handles have addresses in a block. Handles are not watched, so they
//! are listed while there is a block that cannot be decoded. A handle is updated before its block,
//! so a list that starts after the block was first seen in that state includes every handle that
//! the block contained by then. Until there is such a list, no handle may be released.
//!
//! If a block that cannot be decoded is updated repeatedly, the previous list remains valid for the
//! block, together with the handles that its own text names, until the next list. Otherwise a
//! single block of this kind would prevent every release permanently. If a block was updated and no
//! new list succeeds for five minutes, the previous list expires and every handle is quarantined.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ipam::StoreError;
use ipam::UndecodableObject;
use ipam::ids::BlockCidr;
use ipam::model::HandleKind;
use ipam::store::{Freshness, Row};
use ipam_accounting::inventory::Quarantine;
use ipam_objects::bad::{QuarantinedObject, holds};
use ipam_objects::update::ResourceKind;
use ipam_objects::wire::{FieldError, Wire as _, decode_item};
use serde_json::Value;
use serde_json::value::RawValue;
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval};

use crate::object::{Name, fields};
use crate::reader::ObjectReader;
use crate::store::KubeStore;

const LOG_TARGET: &str = "ipam_datastore::live::quarantine";

/// Minimum time between two lists of the handles, unless a new block requires one.
const REPEAT_INTERVAL: Duration = Duration::from_secs(60);
/// Time without a successful list after which the previous list expires for blocks that were
/// updated since.
const AGED: Duration = Duration::from_secs(300);
/// Time until a failed list of the handles is retried.
const RETRY: Duration = Duration::from_secs(5);

/// Request for the handles that have addresses in some blocks.
#[derive(Clone, Debug, Default)]
pub(crate) struct Question {
    number: u64,
    /// Number of the last question that included a block for the first time.
    urgent: u64,
    blocks: Arc<BTreeSet<BlockCidr>>,
}

/// The handle rows that refer to the blocks of a question. The default value answers no question,
/// so every handle stays quarantined.
#[derive(Debug, Default)]
pub(crate) struct Answer {
    /// Number of the question that was current when the list began.
    number: u64,
    rows: Vec<Row<HandleKind>>,
    /// Whether any handles exist. If there are none, their absence says nothing about a block.
    any: bool,
    /// Handles that cannot be decoded.
    bad: Vec<QuarantinedObject>,
}

struct Entry {
    item: QuarantinedObject,
    /// Number of the first question about the block.
    since: u64,
}

/// Tracks all objects that cannot be decoded and derives the quarantine from them.
pub(crate) struct QuarantineTracker {
    entries: BTreeMap<(ResourceKind, Name), Entry>,
    question: watch::Sender<Question>,
    answer: Option<Answer>,
    /// Quarantine returned by the last call of [`Self::settle`].
    holds: Quarantine,
    changed: bool,
    pending: PendingQuestion,
}

/// What the next question has to cover.
#[derive(Default)]
struct PendingQuestion {
    /// Whether blocks were added or updated.
    is_needed: bool,
    /// Whether any of them has no answer yet.
    is_urgent: bool,
}

impl QuarantineTracker {
    pub fn new() -> (Self, watch::Receiver<Question>) {
        let (question, questions) = watch::channel(Question::default());
        let entries = BTreeMap::new();
        let holds = Quarantine::default();
        (
            Self {
                entries,
                question,
                answer: None,
                holds,
                changed: false,
                pending: PendingQuestion::default(),
            },
            questions,
        )
    }

    /// Records an object that cannot be decoded; `None` if it can be decoded again or was deleted.
    pub fn put(&mut self, watched: ResourceKind, name: Name, item: Option<QuarantinedObject>) {
        self.changed = true;
        let key = (watched, name);
        let Some(item) = item else {
            self.entries.remove(&key);
            return;
        };
        let next = self.question.borrow().number + 1;
        let same = self
            .entries
            .get(&key)
            .filter(|before| before.item.what.block == item.what.block)
            .map(|before| before.since);
        if watched == ResourceKind::Block {
            self.pending.is_needed = true;
            self.pending.is_urgent |= same.is_none();
        }
        self.entries.insert(
            key,
            Entry {
                item,
                since: same.unwrap_or(next),
            },
        );
    }

    /// Records the result of a list of the handles.
    pub fn answered(&mut self, answer: Answer) {
        self.changed = true;
        self.answer = Some(answer);
    }

    /// Returns the quarantine if it has changed since the last call, and requests a list of the
    /// handles if one is needed. Visits all objects, so it should be called once for many changes.
    pub fn settle(&mut self) -> Option<Quarantine> {
        if !std::mem::take(&mut self.changed) {
            return None;
        }
        self.request_handle_list();
        let unanswered = Answer::default();
        let answer = self.answer.as_ref().unwrap_or(&unanswered);
        let undecodable = self.entries.values().map(|entry| &entry.item);
        let handles = answer.any.then_some(answer.rows.as_slice());
        let mut held = holds(undecodable.chain(&answer.bad), handles);
        held.all_handles |= self.blocks().any(|entry| entry.since > answer.number);
        if held == self.holds {
            return None;
        }
        self.holds.clone_from(&held);
        Some(held)
    }

    fn blocks(&self) -> impl Iterator<Item = &Entry> {
        self.entries
            .iter()
            .filter(|((watched, _), _)| *watched == ResourceKind::Block)
            .map(|(_, entry)| entry)
    }

    fn request_handle_list(&mut self) {
        if self.blocks().next().is_none() {
            self.answer = None;
            self.pending = PendingQuestion::default();
        }
        let pending = std::mem::take(&mut self.pending);
        if pending.is_needed {
            let blocks = Arc::new(
                self.blocks()
                    .filter_map(|entry| entry.item.what.block)
                    .collect(),
            );
            self.question.send_modify(|question| {
                question.number += 1;
                question.blocks = blocks;
                if pending.is_urgent {
                    question.urgent = question.number;
                }
            });
        }
    }

    /// Returns the objects that cannot be decoded.
    pub fn objects(&self) -> Vec<UndecodableObject> {
        self.entries
            .values()
            .map(|entry| entry.item.what.clone())
            .collect()
    }
}

/// Lists the handles for each question until the sender of questions is dropped: immediately for a
/// new block, at most once per [`REPEAT_INTERVAL`] for blocks that were updated.
pub(crate) async fn answers(
    store: KubeStore,
    mut questions: watch::Receiver<Question>,
    mut answer: impl AsyncFnMut(Answer) -> bool,
) {
    let mut answered = 0;
    let mut pace = interval(REPEAT_INTERVAL);
    pace.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut failed = false;
    let mut aged = interval(AGED);
    let mut expired = false;
    loop {
        if questions
            .wait_for(|question| question.number > answered)
            .await
            .is_err()
        {
            return;
        }
        if !failed && !expired {
            aged.reset();
        }
        tokio::select! {
            _ = pace.tick() => {}
            open = questions.wait_for(|q| q.urgent > answered), if !failed => drop(open),
        }
        let question = questions.borrow_and_update().clone();
        let found = tokio::select! {
            found = listed(&store, &question) => found,
            _ = aged.tick(), if !expired => {
                expired = true;
                tracing::warn!(target: LOG_TARGET, "handles of undecodable blocks not listed for 5 min, \
                                keeping the addresses of all handles");
                if !answer(Answer::default()).await {
                    return;
                }
                continue;
            }
        };
        match found {
            Ok(found) => {
                (answered, failed, expired) = (question.number, false, false);
                pace.reset();
                if !answer(found).await {
                    return;
                }
            }
            Err(e) => {
                tracing::warn!(target: LOG_TARGET, error = %e, "failed to list the handles of undecodable blocks");
                failed = true;
                pace.reset_after(RETRY);
            }
        }
    }
}

async fn listed(store: &KubeStore, question: &Question) -> Result<Answer, StoreError> {
    let mut answer = Answer {
        number: question.number,
        ..Answer::default()
    };
    let kind = HandleKind::kind(store.group());
    let group = store.group();
    let mut take = |text: &RawValue| {
        let read = fields(text).map_err(|e| FieldError {
            field: "object".into(),
            why: e.to_string(),
        });
        match read.and_then(|object| decode_item::<HandleKind>(object, group)) {
            Ok(decoded)
                if decoded
                    .row
                    .value
                    .blocks
                    .keys()
                    .any(|b| question.blocks.contains(b)) =>
            {
                answer.any = true;
                answer.rows.push(decoded.row);
            }
            Ok(_) => answer.any = true,
            Err(e) => answer.bad.push(QuarantinedObject::new(
                kind,
                &fields(text).map(Value::Object).unwrap_or_default(),
                &e,
            )),
        }
    };
    ObjectReader::new(store)
        .each_text(
            kind,
            &store.path::<HandleKind>(None),
            "",
            Freshness::Latest,
            &mut take,
        )
        .await?;
    Ok(answer)
}

#[cfg(test)]
mod tests;
