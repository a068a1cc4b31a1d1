//! When the next audit is due, and what it reads from a cluster.

use std::sync::{Arc, Mutex};

use axum::Router;
use axum::http::{StatusCode, Uri};
use ipam::audit::{AnyFindingKind, Assigner, FindingKind, ObjectName};
use ipam_accounting::facts::Lookup;
use ipam_objects::ApiGroup;
use serde_json::json;

use super::*;
use crate::operator::tests::{Loop, QUIET};
use crate::testing::Server;

/// Returns the whole minutes until the next audit is due.
fn minutes_to_next(test: &Loop) -> Option<i64> {
    let now = test.context.clocks.both().steady;
    let schedule = &test.operator.index_repair;
    (0..10_000).find(|minutes| schedule.due(now + TimeDelta::minutes(*minutes)))
}

fn succeed(test: &mut Loop, kinds: &[FindingKind]) -> Option<i64> {
    let finding = |kind: &FindingKind| {
        let object = ObjectName::of_handle(&ipam::HandleId::new("h"));
        AnyFinding::new(AnyFindingKind::Basic(*kind), object, String::new())
    };
    let found = kinds.iter().map(finding).collect();
    let now = test.context.clocks.both();
    let observer = &mut test.context.observer;
    test.operator.observe_findings(found, now, observer);
    minutes_to_next(test)
}

fn fail(test: &mut Loop, class: ErrorClass) -> Option<i64> {
    let failure = Err((class, "failed".into()));
    test.operator.audited(failure, &mut test.context);
    minutes_to_next(test)
}

#[tokio::test]
async fn standby_audits_less_often_unless_it_has_found_an_error() {
    use FindingKind::{HandleOrphan, UsedTwice};
    for (is_leader, interval, found, minutes) in [
        (true, 60, vec![], 60),
        (false, 60, vec![], 360),
        (false, 60, vec![HandleOrphan], 360),
        (false, 60, vec![HandleOrphan, UsedTwice], 60),
        (false, 5, vec![], 30),
        (false, 600, vec![], 1440),
    ] {
        let interval = TimeDelta::minutes(interval);
        let mut test = Loop::new(QUIET, |config| config.audit_interval = interval);
        test.operator.set_active(is_leader);
        assert_eq!(succeed(&mut test, &found), Some(minutes), "{found:?}");
    }
}

#[tokio::test]
async fn standby_that_takes_over_keeps_its_findings_and_audits_as_a_leader() {
    let mut test = Loop::new(QUIET, |_| {});
    test.operator.set_active(false);
    succeed(&mut test, &[FindingKind::HandleOrphan]);
    test.operator.set_active(true);
    assert_eq!(test.operator.index_repair.findings().count(), 1);
    assert_eq!(minutes_to_next(&test), Some(0));
    assert_eq!(succeed(&mut test, &[]), Some(60));
}

#[tokio::test]
async fn retries_back_off_while_the_server_is_unavailable() {
    let mut test = Loop::new(QUIET, |_| {});
    for minutes in [5, 10, 20, 20] {
        assert_eq!(fail(&mut test, ErrorClass::Unavailable), Some(minutes));
    }
    assert_eq!(fail(&mut test, ErrorClass::Forbidden), Some(5));
    assert_eq!(succeed(&mut test, &[]), Some(60));
    assert_eq!(fail(&mut test, ErrorClass::Unavailable), Some(5));
}

/// An API server that forbids everything.
struct Forbidding {
    server: Server,
    paths: Arc<Mutex<Vec<String>>>,
}

impl Forbidding {
    async fn start() -> Self {
        let paths = Arc::<Mutex<Vec<String>>>::default();
        let requested = paths.clone();
        let answer = move |uri: Uri| {
            requested.lock().unwrap().push(uri.path().into());
            let status = json!({"kind": "Status", "reason": "Forbidden", "code": 403});
            std::future::ready((StatusCode::FORBIDDEN, status.to_string()))
        };
        let server = Server::start(Router::new().fallback(answer)).await;
        Self { server, paths }
    }

    async fn store(&self) -> KubeStore {
        KubeStore::new(self.server.connection().await, ApiGroup::V1)
    }

    fn was_asked_for(&self, resource: &str) -> bool {
        let paths = self.paths.lock().unwrap();
        paths.iter().any(|path| path.contains(resource))
    }
}

/// Waits for the step of an audit that runs, if any, and handles its result.
async fn finish_step(test: &mut Loop) {
    if let Some(step) = test.operator.audit.take() {
        test.operator.audit_read(step.await, &mut test.context);
    }
}

#[tokio::test]
async fn hints_are_read_before_the_first_audit_and_in_place_of_audits_that_are_off() {
    use IndexRepairMode::{Off, Report};
    // An audit begins with the namespaces, and is retried after 5 min because that is forbidden.
    for (mode, is_first, is_due, asked, minutes) in [
        (Report, true, true, Some("calico-config"), 0),
        (Report, false, true, Some("/api/v1/namespaces"), 5),
        (Off, false, true, Some("calico-config"), 60),
        (Off, false, false, None, 10),
    ] {
        let server = Forbidding::start().await;
        let mut test = Loop::new(QUIET, |config| config.index_repair = mode);
        test.feed.cluster = Some(server.store().await);
        test.operator.awaits_hints = is_first;
        if !is_due {
            let later = test.context.clocks.both().steady + TimeDelta::minutes(10);
            test.operator.index_repair.postpone(later);
        }
        test.keep_up().await;
        finish_step(&mut test).await;
        let mut resources = ["calico-config", "/api/v1/namespaces"].into_iter();
        let found = resources.find(|resource| server.was_asked_for(resource));
        assert_eq!((found, minutes_to_next(&test)), (asked, Some(minutes)));
    }
}

#[tokio::test]
async fn hints_include_the_handles_only_if_nothing_else_shows_who_assigns_addresses() {
    use IndexRepairMode::{Off, Report};
    let unserved = "node a\npool p 10.0.0.0/24\npod ns/p on a ips 10.0.0.2";
    for (script, mode, stated, is_listed) in [
        (unserved, Off, None, true),
        (unserved, Report, None, false),
        (unserved, Off, Some(Assigner::Calico), false),
        (QUIET, Off, None, false),
    ] {
        let server = Forbidding::start().await;
        let test = Loop::new(script, |config| {
            config.index_repair = mode;
            config.assigned_by = stated;
        });
        let hints = test.operator.read_hints(server.store().await).await;
        hints.expect("no permission is required");
        let found = server.was_asked_for("ipamhandles");
        assert_eq!(found, is_listed, "{mode:?}, {stated:?}");
    }
}

#[tokio::test]
async fn an_audit_fails_if_its_findings_cannot_be_read_again() {
    let server = Forbidding::start().await;
    let mut test = Loop::new(&format!("{QUIET}\nrow a 10.0.0.4/30"), |_| {});
    let snapshot = IndexRepair::read(test.memory.clone(), &test.feed).await;
    let read = AuditStep::ReadLive(
        snapshot.expect("readable").into(),
        NamedPools::default(),
        Networks::default(),
        server.store().await.into(),
    );
    test.operator.audited(Ok(read), &mut test.context);
    finish_step(&mut test).await;
    assert_eq!(test.operator.index_repair.at, None);
    assert_eq!(minutes_to_next(&test), Some(5));
}

#[tokio::test]
async fn a_finding_about_a_handle_is_read_again_only_at_a_new_revision() {
    let server = Forbidding::start().await;
    let mut test = Loop::new(&format!("{QUIET}\nblock 10.0.0.0/30 a"), |_| {});
    test.operator.view.cache.put_pod("ns", "p0", Lookup::Absent);
    let snapshot = IndexRepair::read(test.memory.clone(), &test.feed).await;
    let snapshot = snapshot.expect("readable");
    let now = test.context.clocks.both();
    test.operator
        .observe_audit(&snapshot, now, &mut test.context.observer);

    let mut changed = snapshot.clone();
    let subject = changed.findings[0].subject.as_mut().expect("a handle");
    subject.seen = Some(ipam::store::Revision("later".into()));
    for (snapshot, is_read) in [(snapshot, false), (changed, true)] {
        let read = AuditStep::ReadLive(
            snapshot.into(),
            NamedPools::default(),
            Networks::default(),
            server.store().await.into(),
        );
        test.operator.audited(Ok(read), &mut test.context);
        finish_step(&mut test).await;
        assert_eq!(server.was_asked_for("ipamhandles"), is_read);
        let findings = test.operator.index_repair.findings();
        let kinds: Vec<_> = findings.map(|f| f.kind.name()).collect();
        assert_eq!(kinds, ["handle-orphan"]);
    }
}
