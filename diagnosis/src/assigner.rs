//! The problem that it is uncertain who assigns the addresses of pods.

use crate::{Area, Command, Facts, Problem, ProblemKind, Severity, Step};

/// Returns the problem, if the cluster has it.
pub(crate) fn problem(facts: &Facts<'_>) -> Option<Problem> {
    if facts.scope.assigner().is_some() {
        return None;
    }
    let cause = "it is uncertain who assigns the addresses of pods";
    let danger = "in that case, a new pod may get the address of a running one";
    let mut evidence = Vec::from_iter(facts.scope.describe(facts.cache));
    if !facts.scope.may_use_etcd() {
        evidence.push(danger.into());
    }
    Some(Problem {
        evidence,
        steps: steps(facts),
        // Their checks are skipped for the pods of another IPAM.
        also: vec![Area::Pools, Area::Nodes],
        ..Problem::new(
            ProblemKind::AssignerUnknown,
            Area::Conflicts,
            Severity::Conflict,
            cause.to_owned(),
        )
    })
}

/// Returns one step for each answer.
pub(crate) fn steps(facts: &Facts<'_>) -> Vec<Step> {
    if facts.scope.may_use_etcd() {
        return vec![Step::say("use `calicoctl ipam check`, which can read etcd")];
    }
    let (if_calico, if_other) = if facts.scope.is_statement_contradicted() {
        (
            "stop stating `other`, also in `datastore.assignedBy` of an operator, and check again",
            "check again once the pods that still have an allocation have ended",
        )
    } else {
        (
            "see how to protect the addresses, before any pod is restarted",
            "state that in every run, and for an operator with `datastore.assignedBy: other`",
        )
    };
    let of_calico = Step::run(if_calico, Command::ipamctl("doctor --assigned-by calico"));
    let of_other = Step::run(if_other, Command::ipamctl("doctor --assigned-by other"));
    vec![
        of_calico.after_checking(
            "the first file in /etc/cni/net.d on a node has the IPAM type calico-ipam",
        ),
        of_other.after_checking("that file has another type instead, such as host-local"),
    ]
}
