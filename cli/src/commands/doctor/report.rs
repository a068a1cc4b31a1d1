//! A diagnosis as JSON, with commands that are ready for a shell.

use ipam_diagnosis::{Diagnosis, Line, Problem, Target};
use schemars::JsonSchema;
use serde::Serialize;

use crate::output::Item;
use crate::steps::DiagnosedStep;

/// The diagnosis of a cluster or dump.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub(crate) struct DiagnosedCluster {
    /// Context of the kubeconfig. Missing for files, and in a pod.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub context: String,
    /// `healthy`; `unhealthy` if a problem needs a person; `incomplete` if none was found, but a
    /// part of IPAM could not be checked; or `unreadable` for one of several clusters.
    pub verdict: &'static str,
    /// The verdict as a sentence, or why the cluster could not be read.
    pub message: String,
    /// The state of each part of IPAM.
    pub areas: Vec<DiagnosedArea>,
    /// The problems: those that need a person first, and among them the worst.
    pub problems: Vec<DiagnosedProblem>,
}

/// The state of a part of IPAM.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub(crate) struct DiagnosedArea {
    /// `pools`, `pods`, `conflicts`, `leaks`, `nodes`, `lock` or `operator`.
    pub area: &'static str,
    /// `ok`; `attention` if its problems need nobody; `problem`; or `not-checked`.
    pub status: &'static str,
    /// Its figures, or why it was not checked.
    pub message: String,
}

/// One cause, with all of its symptoms.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct DiagnosedProblem {
    /// Kind of the cause, such as `pool-full`.
    pub kind: String,
    /// The part of IPAM in which the cause lies.
    pub area: &'static str,
    /// `conflict`, `outage`, `risk`, `leak` or `bookkeeping`.
    pub severity: &'static str,
    /// Whether the problem stays until somebody acts.
    pub needs_person: bool,
    /// What is wrong.
    pub cause: String,
    /// Number of the pods, nodes, pools or addresses that are affected.
    pub affected: usize,
    /// Names of the first of them.
    pub examples: Vec<String>,
    /// What shows the cause.
    pub evidence: Vec<String>,
    /// What to do, in this order.
    pub steps: Vec<DiagnosedStep>,
}

impl Item for DiagnosedCluster {
    const KIND: &'static str = "Diagnosis";

    fn name(&self) -> String {
        match self.context.as_str() {
            context if context.is_empty() || self.is_healthy() => String::new(),
            context => format!("context/{context}"),
        }
    }
}

impl DiagnosedCluster {
    pub(super) fn new(context: String, diagnosis: &Diagnosis, target: &Target) -> Self {
        let problems = diagnosis.problems.iter();
        Self {
            context,
            verdict: diagnosis.verdict.as_str(),
            message: diagnosis.headline(),
            areas: diagnosis.lines.iter().map(area).collect(),
            problems: problems.map(|p| problem(p, target)).collect(),
        }
    }

    pub(super) fn unreadable(context: String, why: String) -> Self {
        Self {
            context,
            verdict: "unreadable",
            message: why,
            areas: Vec::new(),
            problems: Vec::new(),
        }
    }

    pub(super) fn is_healthy(&self) -> bool {
        self.verdict == ipam_diagnosis::ClusterVerdict::Healthy.as_str()
    }
}

fn area(line: &Line) -> DiagnosedArea {
    DiagnosedArea {
        area: line.area.as_str(),
        status: line.status.as_str(),
        message: line.text.clone(),
    }
}

fn problem(problem: &Problem, target: &Target) -> DiagnosedProblem {
    DiagnosedProblem {
        kind: problem.kind.as_str().into(),
        area: problem.area.as_str(),
        severity: problem.severity.as_str(),
        needs_person: problem.needs_person,
        cause: problem.cause.clone(),
        affected: problem.affected.count,
        examples: problem.affected.names.clone(),
        evidence: problem.evidence.clone(),
        steps: problem
            .steps
            .iter()
            .map(|s| DiagnosedStep::new(s, target))
            .collect(),
    }
}
