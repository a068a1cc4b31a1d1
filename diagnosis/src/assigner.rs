//! The problem that it is uncertain who assigns the addresses of pods.

use crate::{Area, Command, Facts, Problem, ProblemKind, Severity, Step};

/// Returns the problem, if the cluster has it.
pub(crate) fn problem(facts: &Facts<'_>) -> Option<Problem> {
    if facts.scope.assigner().is_some() {
        return None;
    }
    let cause = "it is unclear whether Calico IPAM assigns pod addresses in this cluster";
    let danger =
        "if Calico IPAM assigns pod addresses, a new pod may get the address of a running pod";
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
        return vec![Step::say(
            "check IPAM with `calicoctl ipam check`, which can read Calico's data from etcd",
        )];
    }
    let (if_calico, if_other) = if facts.scope.is_statement_contradicted() {
        (
            "if Calico IPAM assigns the addresses, stop setting `--assigned-by` and the operator's \
             `datastore.assignedBy` to `other`, and check again",
            "if another IPAM plugin assigns the addresses, check again after the pods that still \
             have a Calico allocation have terminated",
        )
    } else {
        (
            "if Calico IPAM assigns the addresses, see how to protect them before you restart any \
             pod",
            "if another IPAM plugin assigns the addresses, pass `--assigned-by other` on every \
             run, and set the operator's `datastore.assignedBy` to `other`",
        )
    };
    let of_calico = Step::run(if_calico, Command::ipamctl("doctor --assigned-by calico"));
    let of_other = Step::run(if_other, Command::ipamctl("doctor --assigned-by other"));
    vec![
        of_calico.after_checking(
            "the first file in /etc/cni/net.d on a node specifies the IPAM type calico-ipam",
        ),
        of_other.after_checking(
            "the first file in /etc/cni/net.d specifies another IPAM type, such as host-local",
        ),
    ]
}
