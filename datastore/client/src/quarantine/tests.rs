//! Tests of `quarantine`.

use ipam::model::Handle;
use ipam::store::{Extra, Revision, Uid};
use ipam_objects::wire::FieldError;
use serde_json::json;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::*;
use crate::fake::{Server, now, pass};

fn cidr(n: u8) -> BlockCidr {
    format!("10.0.{n}.0/26").parse().expect("a block")
}

/// Returns a block whose attributes cannot be read.
fn bad(n: u8) -> (Name, Option<QuarantinedObject>) {
    let name = format!("10-0-{n}-0-26");
    let object =
        json!({"metadata": {"name": name}, "spec": {"cidr": cidr(n).to_string(), "attributes": 7}});
    let error = FieldError {
        field: "spec.attributes".into(),
        why: "is not a list".into(),
    };
    (
        (String::new(), name),
        Some(QuarantinedObject::new("IPAMBlock", &object, &error)),
    )
}

fn put(quarantine: &mut QuarantineTracker, (name, item): (Name, Option<QuarantinedObject>)) {
    quarantine.put(ResourceKind::Block, name, item);
}

fn row(id: &str, blocks: &[u8]) -> Row<HandleKind> {
    let value = Handle {
        id: id.into(),
        blocks: blocks.iter().map(|n| (cidr(*n), 1)).collect(),
    };
    Row {
        key: ipam::HandleId::new(id),
        value,
        revision: Revision(String::new()),
        uid: Uid(String::new()),
        extra: Extra::NONE,
    }
}

fn answer(number: u64, rows: Vec<Row<HandleKind>>) -> Answer {
    Answer {
        number,
        any: !rows.is_empty(),
        rows,
        bad: Vec::new(),
    }
}

#[test]
fn updated_block_keeps_its_previous_handle_list() {
    let (mut quarantine, questions) = QuarantineTracker::new();
    put(&mut quarantine, bad(1));
    assert!(
        quarantine.settle().is_some_and(|holds| holds.all_handles),
        "the handles of the block are unknown"
    );
    quarantine.answered(answer(
        1,
        vec![row("inside", &[1, 9]), row("outside", &[2])],
    ));
    let holds = quarantine.settle().expect("changed");
    assert!(
        !holds.all_handles
            && holds.handle("inside")
            && !holds.handle("outside")
            && holds.block(cidr(1).net())
    );
    for number in 2..50 {
        put(&mut quarantine, bad(1));
        assert_eq!(quarantine.settle(), None, "the quarantine does not change");
        assert_eq!(
            (questions.borrow().number, questions.borrow().urgent),
            (number, 1),
            "another list is requested, but not urgently"
        );
    }
    // The answer does not cover a second block.
    put(&mut quarantine, bad(2));
    assert!(quarantine.settle().is_some_and(|holds| holds.all_handles));
    assert_eq!(
        (questions.borrow().urgent, questions.borrow().blocks.len()),
        (50, 2)
    );
    // An answer to an older question does not cover the block either.
    quarantine.answered(answer(49, vec![row("inside", &[1])]));
    assert!(quarantine.settle().is_some_and(|holds| holds.all_handles));
    quarantine.answered(answer(50, vec![row("inside", &[1]), row("outside", &[2])]));
    let holds = quarantine.settle().expect("changed");
    assert!(
        !holds.all_handles
            && holds.handle("inside")
            && holds.handle("outside")
            && !holds.handle("elsewhere")
    );
    // An object whose CIDR changes counts as a new block.
    let (name, _) = bad(2);
    put(&mut quarantine, (name, bad(3).1));
    assert!(
        quarantine
            .settle()
            .is_some_and(|holds| holds.all_handles && !holds.block(cidr(2).net()))
    );
}

#[test]
fn quarantine_ends_once_every_block_can_be_decoded() {
    let (mut quarantine, questions) = QuarantineTracker::new();
    put(&mut quarantine, bad(1));
    quarantine.settle();
    quarantine.answered(answer(1, vec![row("inside", &[1])]));
    quarantine.settle();
    put(&mut quarantine, (bad(1).0, None));
    assert_eq!(quarantine.settle(), Some(Quarantine::default()));
    // The block becomes undecodable again: its handles may have changed since the last answer.
    put(&mut quarantine, bad(1));
    assert!(quarantine.settle().is_some_and(|holds| holds.all_handles));
    assert_eq!(questions.borrow().urgent, 2);
}

struct Lab {
    server: Server,
    quarantine: QuarantineTracker,
    found: mpsc::UnboundedReceiver<Answer>,
    _task: JoinSet<()>,
}

impl Lab {
    fn new() -> Self {
        let (server, (quarantine, questions), (out, found)) = (
            Server::new(),
            QuarantineTracker::new(),
            mpsc::unbounded_channel(),
        );
        let mut task = JoinSet::new();
        task.spawn(answers(server.store(), questions, async move |answer| {
            out.send(answer).is_ok()
        }));
        Self {
            server,
            quarantine,
            found,
            _task: task,
        }
    }

    /// Updates the same block every 100 ms until a list is requested and answered.
    async fn written_until_answered(&mut self) -> std::time::Duration {
        let start = now().await;
        loop {
            put(&mut self.quarantine, bad(1));
            self.quarantine.settle();
            tokio::select! {
                request = self.server.request() => {
                    let handle = json!({"metadata": {"name": "inside"},
                        "spec": {"handleID": "inside", "block": {"10.0.1.0/26": 1}}});
                    let took = request.at - start;
                    request.page("9", "", &[handle]).await;
                    let found = self.found.recv().await.expect("an answer");
                    self.quarantine.answered(found);
                    return took;
                }
                () = pass(std::time::Duration::from_millis(100)) => {}
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn handles_of_a_frequently_updated_block_are_listed_at_intervals() {
    let mut lab = Lab::new();
    assert!(
        lab.written_until_answered().await < RETRY,
        "a new block triggers an immediate list"
    );
    let holds = lab.quarantine.settle().expect("changed");
    assert!(
        !holds.all_handles && holds.handle("inside") && !holds.handle("elsewhere"),
        "handles outside the block can still be released"
    );
    for _ in 0..10 {
        let took = lab.written_until_answered().await;
        assert!(
            took >= REPEAT_INTERVAL && took < REPEAT_INTERVAL * 2,
            "{took:?}"
        );
        assert_eq!(lab.quarantine.settle(), None);
    }
    // A new block does not wait for the interval.
    put(&mut lab.quarantine, bad(2));
    lab.quarantine.settle();
    let start = now().await;
    assert!(lab.server.request().await.at - start < RETRY);
}

/// The list is always refused, or never ends.
#[tokio::test(start_paused = true)]
async fn handle_list_expires_if_it_cannot_be_refreshed() {
    for refused in [true, false] {
        let mut lab = Lab::new();
        lab.written_until_answered().await;
        assert!(
            lab.quarantine
                .settle()
                .is_some_and(|holds| !holds.all_handles)
        );
        pass(2 * AGED).await;
        assert!(
            lab.found.try_recv().is_err(),
            "the block was not updated, so the handle list remains valid"
        );
        put(&mut lab.quarantine, bad(1));
        assert_eq!(lab.quarantine.settle(), None);
        let start = now().await;
        let mut held = Vec::new();
        let expired = loop {
            tokio::select! {
                request = lab.server.request() => if refused { request.status(403,
                    &[]).await } else { held.push(request) },
                found = lab.found.recv() => break found.expect("an answer"),
            }
            assert!(
                now().await - start < 2 * AGED,
                "the handle list has not expired"
            );
        };
        assert!(now().await - start >= AGED);
        lab.quarantine.answered(expired);
        assert!(
            lab.quarantine
                .settle()
                .is_some_and(|holds| holds.all_handles)
        );
        // The list is retried until it succeeds.
        assert!(lab.written_until_answered().await < 5 * AGED);
        assert!(
            lab.quarantine
                .settle()
                .is_some_and(|holds| !holds.all_handles)
        );
    }
}

#[tokio::test(start_paused = true)]
async fn undecodable_handle_quarantines_every_handle() {
    let mut lab = Lab::new();
    put(&mut lab.quarantine, bad(1));
    lab.quarantine.settle();
    let handle = json!({"metadata": {"name": "inside"}, "spec": {"handleID": "inside",
        "block": {"10.0.1.0/26": 1}}});
    lab.server
        .request()
        .await
        .page("9", "", &[handle, json!("no object")])
        .await;
    let found = lab.found.recv().await.expect("an answer");
    lab.quarantine.answered(found);
    assert!(
        lab.quarantine
            .settle()
            .is_none_or(|holds| holds.all_handles),
        "the blocks of the undecodable handle are unknown"
    );
    assert!(!lab.quarantine.objects().is_empty());
}

/// A cluster may have a hundred thousand handles and only few undecodable blocks.
#[tokio::test(start_paused = true)]
async fn only_handles_of_undecodable_blocks_are_kept() {
    let mut lab = Lab::new();
    put(&mut lab.quarantine, bad(1));
    lab.quarantine.settle();
    let handle = |id: &str, block: &str| {
        json!({"metadata": {"name": id}, "spec": {"handleID": id,
        "block": {block: 1}}})
    };
    lab.server
        .request()
        .await
        .page(
            "9",
            "",
            &[
                handle("inside", "10.0.1.0/26"),
                handle("outside", "10.0.2.0/26"),
            ],
        )
        .await;
    let found = lab.found.recv().await.expect("an answer");
    assert_eq!(
        found
            .rows
            .iter()
            .map(|row| row.value.id.as_str())
            .collect::<Vec<_>>(),
        ["inside"]
    );
}

#[tokio::test(start_paused = true)]
async fn failed_handle_list_is_retried_after_a_pause() {
    let mut lab = Lab::new();
    put(&mut lab.quarantine, bad(1));
    lab.quarantine.settle();
    let mut last = lab.server.request().await;
    for _ in 0..3 {
        let at = now().await;
        last.status(403, &[]).await;
        // Another block does not trigger an earlier retry either.
        put(&mut lab.quarantine, bad(2));
        lab.quarantine.settle();
        last = lab.server.request().await;
        assert!(last.at - at >= RETRY, "{:?}", last.at - at);
    }
}
