//! Tests that no kind of finding is forgotten, and that long lists give short problems.

use ipam::audit::{IpamScope, ObjectName};
use ipam::{Inventory, Time};
use ipam_inspect::opt_outs::{ActiveOptOuts, OptOutAnnotations, OptOuts};
use ipam_objects::ApiGroup;
use ipam_objects::capabilities::Capabilities;

use super::*;
use crate::{Lock, OperatorPresence};

fn finding(kind: AnyFindingKind, name: &str) -> AnyFinding {
    let object = ObjectName {
        kind: "Node".into(),
        name: name.into(),
    };
    AnyFinding::new(kind, object, "a message".into())
}

/// Passes the facts of an empty cluster with these findings to `test`.
fn with_facts<T>(findings: &[AnyFinding], test: impl FnOnce(&Facts<'_>) -> T) -> T {
    let cache = Inventory::new();
    let annotations = OptOutAnnotations::default();
    let configured = OptOuts::default();
    test(&Facts {
        cache: &cache,
        now: Time::UNIX_EPOCH,
        pools: &[],
        config: None,
        calico: &Capabilities::default(),
        calico_controller: None,
        group: ApiGroup::V1,
        scope: &IpamScope::default(),
        has_hidden_pods: false,
        opt_outs: ActiveOptOuts::new(&cache, &annotations, &configured),
        lock: &Lock::Open,
        operator: &OperatorPresence::Absent,
        findings: Some(findings),
        reviewed: None,
        capacity: None,
        requests: None,
        gaps: &[],
    })
}

#[test]
fn every_kind_has_a_cause_and_needs_a_person_only_if_it_fails_a_check() {
    for kind in AnyFindingKind::all() {
        let findings = [finding(kind, "n")];
        with_facts(&findings, |facts| {
            let cause = Remedies::new(facts).cause(&findings[0]);
            assert_ne!(cause, Cause::Unknown, "{kind:?}");
            match problems(facts).as_slice() {
                [problem] => assert_eq!(problem.needs_person, is_problem(&findings[0]), "{kind:?}"),
                _ => {
                    let is_elsewhere = matches!(
                        cause,
                        Cause::AssignerUnknown | Cause::Unallocated | Cause::Room(_)
                    );
                    assert!(is_elsewhere || !is_problem(&findings[0]), "{kind:?}");
                }
            }
        });
    }
}

#[test]
fn a_thousand_nodes_are_one_problem_with_few_steps() {
    let missing = |n| finding(AnyFindingKind::TunnelMissing, &format!("n{n}"));
    let findings: Vec<_> = (0..1000).map(missing).collect();
    let [problem] = &with_facts(&findings, problems)[..] else {
        panic!("not one problem");
    };
    assert_eq!(
        (problem.affected.count, problem.evidence.len()),
        (1000, QUOTED)
    );
    let programs = problem.steps.iter().flat_map(|step| &step.command);
    let programs: Vec<_> = programs.map(|command| command.argv[0].as_str()).collect();
    assert_eq!(
        programs.join(" "),
        "kubectl kubectl kubectl kubectl kubectl ipamctl"
    );
}
