//! What the summary and the status page show between two audits.

use std::collections::VecDeque;

use ipam_accounting::facts::PodFacts;
use ipam_objects::Update;
use ipam_tests::dumps;
use ipam_tests::lab::cluster::{Cluster, annotated};
use ipam_tests::script::start;
use serde_json::json;

use super::*;
use crate::clocks::Now;
use crate::config::OperatorConfig;
use crate::http::page::{PageKind, PageQuery};
use crate::observe::diagnosis::Known;
use crate::observe::status::PassSummary;
use crate::operator::session::Session;

/// An operator that has audited a cluster once.
struct Audited(Session);

impl Audited {
    fn new(cluster: &Cluster) -> Self {
        let dump = dumps::file(&json!({"items": cluster.complete().0}).to_string());
        let config = OperatorConfig::default();
        let mut session =
            Session::load(&[dump.path().into()], &[], &config, &mut |_| {}).expect("a dump");
        session.fast_forward(start());
        let found = session.findings(start());
        let now = Now::both(start());
        session.operator.index_repair.replace(found, now);
        Self(session)
    }

    fn set_pod(&mut self, name: &str, pod: Lookup<PodFacts<String>>) {
        let update = Update::Pod("ns".into(), name.into(), pod);
        self.0.operator.view.apply(&update);
    }

    fn with_state<T>(&self, read: impl FnOnce(&StateSnapshot<'_>) -> T) -> T {
        let operator = &self.0.operator;
        let policy = operator.policy();
        let recent = VecDeque::new();
        read(&operator.snapshot(&policy, Now::both(start()), &recent))
    }

    /// Returns the addresses that the findings of the summary are about.
    fn summarized(&self) -> Vec<String> {
        self.with_state(|state| {
            let known = Known::of(state, &PassSummary::default());
            let findings = known.facts().findings.expect("audited");
            findings.iter().map(|f| f.object.name.clone()).collect()
        })
    }

    fn problems(&self) -> usize {
        self.with_state(|state| {
            let known = Known::of(state, &PassSummary::default());
            let problems = known.diagnosis().expect("synced").problems;
            problems.iter().filter(|p| p.needs_person).count()
        })
    }

    fn page(&self, kind: PageKind) -> String {
        self.with_state(|state| kind.page(state, &PageQuery::default(), &PassSummary::default()))
            .expect("a page")
    }
}

fn healthy() -> Cluster {
    Cluster::new("v3.32.1")
        .node("a")
        .pool("new", "10.1.0.0/24")
        .used("10.1.0.0/29", "a", 3)
}

/// Adds the pods `x` and `y`, with the addresses 10.0.0.1 and 10.0.0.2.
fn with_two_pods(cluster: Cluster) -> Cluster {
    cluster.pod("x", "a", "10.0.0.1").pod("y", "a", "10.0.0.2")
}

fn bypassing_ipam() -> Cluster {
    healthy()
        .pool("old", "10.0.0.0/24")
        .pod("x", "a", "10.0.0.1")
        .with(annotated("ipAddrsNoIpam", r#"["10.0.0.1"]"#))
        .pod("y", "a", "10.0.0.2")
        .with(annotated("ipAddrsNoIpam", r#"["10.0.0.2"]"#))
}

#[test]
fn a_finding_about_an_address_in_use_ends_with_its_last_user() {
    let old_pool = || healthy().pool("old", "10.0.0.0/24");
    let services = old_pool()
        .service("s1", "10.0.0.1")
        .service("s2", "10.0.0.2")
        .reserve("10.0.0.0/29");
    for (kind, cluster) in [
        ("outside-pools", with_two_pods(old_pool().disabled())),
        ("outside-pools", with_two_pods(healthy())),
        ("used-unallocated", with_two_pods(old_pool())),
        ("service-address-used", with_two_pods(services)),
    ] {
        let mut operator = Audited::new(&cluster);
        assert!(operator.page(PageKind::Findings).contains(kind), "{kind}");
        assert!(operator.summarized().contains(&"10.0.0.1".into()), "{kind}");

        operator.set_pod("x", Lookup::Absent);
        let mut addresses = operator.summarized();
        addresses.dedup();
        assert_eq!(addresses, ["10.0.0.2"], "{kind}");
        assert_ne!(operator.problems(), 0, "{kind}");
        let page = operator.page(PageKind::Findings);
        assert!(
            page.contains("10.0.0.2") && !page.contains("10.0.0.1"),
            "{page}"
        );

        operator.set_pod("y", Lookup::Absent);
        assert_eq!(operator.summarized(), [""; 0], "{kind}");
        assert_eq!(operator.problems(), 0, "{kind}");
        let tile = r#">0</b><span><a href="/findings">"#;
        assert!(operator.page(PageKind::Overview).contains(tile), "{kind}");
    }
}

#[test]
fn an_unreserved_address_is_reported_after_its_pod_is_gone() {
    let mut operator = Audited::new(&bypassing_ipam());
    let problems = operator.problems();
    assert_ne!(problems, 0);
    operator.set_pod("x", Lookup::Absent);
    operator.set_pod("y", Lookup::Absent);
    assert_eq!(operator.summarized(), ["10.0.0.1", "10.0.0.2"]);
    assert_eq!(operator.problems(), problems);
    assert!(
        operator
            .page(PageKind::Findings)
            .contains("used-unreserved")
    );
}

#[test]
fn a_finding_returns_with_a_replacement_pod_that_uses_the_address() {
    let mut operator = Audited::new(&with_two_pods(healthy()));
    operator.set_pod("x", Lookup::Absent);
    assert_eq!(operator.summarized(), ["10.0.0.2"]);
    let replacement = PodFacts {
        node: Some("a".into()),
        ips: [IpAddr::from([10, 0, 0, 1])].into(),
        reported: true,
        primary: 1,
        ..PodFacts::default()
    };
    operator.set_pod("z", Lookup::Seen(replacement));
    assert_eq!(operator.summarized(), ["10.0.0.1", "10.0.0.2"]);
}

#[test]
fn a_finding_stays_while_its_pod_cannot_be_decoded() {
    let mut operator = Audited::new(&with_two_pods(healthy()));
    operator.set_pod("x", Lookup::Unsure);
    assert_eq!(operator.summarized(), ["10.0.0.1", "10.0.0.2"]);
}
