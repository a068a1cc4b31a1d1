//! The result of a diagnosis.

mod kind;

use std::cmp::Reverse;
use std::fmt::Display;

use ipam_accounting::plural::quantity;
use serde::{Deserialize, Serialize};

pub use self::kind::ProblemKind;
pub(crate) use self::kind::Role;
use crate::Step;
use crate::step::capitalized;

/// A part of IPAM that has its own line in a diagnosis.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Area {
    /// The pools, and whether they have room.
    Pools,
    /// Pods that wait for an address.
    Pods,
    /// Addresses that are used twice or unprotected, and IPAM objects that contradict each other.
    Conflicts,
    /// Leaked addresses.
    Leaks,
    /// Nodes, their room and their tunnels.
    Nodes,
    /// The datastore lock.
    Lock,
    /// The operator.
    Operator,
}

impl Area {
    /// All areas, in the order of their lines.
    pub const ALL: [Self; 7] = [
        Self::Pools,
        Self::Pods,
        Self::Conflicts,
        Self::Leaks,
        Self::Nodes,
        Self::Lock,
        Self::Operator,
    ];

    /// Returns the name in JSON.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Pools => "pools",
            Self::Pods => "pods",
            Self::Conflicts => "conflicts",
            Self::Leaks => "leaks",
            Self::Nodes => "nodes",
            Self::Lock => "lock",
            Self::Operator => "operator",
        }
    }

    /// Returns the label of its line.
    pub fn title(self) -> &'static str {
        match self {
            Self::Pools => "Pools",
            Self::Pods => "Waiting pods",
            Self::Conflicts => "Conflicts",
            Self::Leaks => "Leaks",
            Self::Nodes => "Nodes",
            Self::Lock => "Lock",
            Self::Operator => "Operator",
        }
    }
}

/// The harm of a problem, the worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Severity {
    /// An address is used twice, or nothing keeps it from that.
    Conflict,
    /// Pods cannot start.
    Outage,
    /// Something will fail soon.
    Risk,
    /// Addresses are leaked.
    Leak,
    /// Objects are untidy, without harm for pods.
    Bookkeeping,
}

impl Severity {
    /// Returns the name in JSON.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Conflict => "conflict",
            Self::Outage => "outage",
            Self::Risk => "risk",
            Self::Leak => "leak",
            Self::Bookkeeping => "bookkeeping",
        }
    }
}

/// Who is affected by a problem.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Affected {
    /// Their number.
    pub count: usize,
    /// The first of their names: pods as `namespace/name`, nodes, pools or addresses.
    pub names: Vec<String>,
}

impl Affected {
    /// Maximum number of names that are kept.
    const NAMED: usize = 10;

    /// Counts all names, and keeps the first.
    pub fn of<T: ToString>(all: impl IntoIterator<Item = T>) -> Self {
        let mut all = all.into_iter();
        let first = all.by_ref().take(Self::NAMED);
        let names: Vec<String> = first.map(|name| name.to_string()).collect();
        Self {
            count: names.len() + all.count(),
            names,
        }
    }

    /// Returns at most `most` names, and the number of the others: "a, b and 3 more".
    pub fn phrase(&self, most: usize) -> String {
        let named = &self.names[..most.min(self.names.len())];
        match self.count.saturating_sub(named.len()) {
            0 => named.join(", "),
            others => format!("{} and {others} more", named.join(", ")),
        }
    }
}

/// Shortens the container IDs in a text, which make up most of the name of a handle.
pub fn with_short_ids(text: &str) -> String {
    /// Number of digits of a container ID, and of those that are kept.
    const WHOLE: usize = 64;
    const KEPT: usize = 12;
    let is_separator = |c: char| !c.is_ascii_alphanumeric();
    let mut short = String::new();
    for part in text.split_inclusive(is_separator) {
        let word = part.trim_end_matches(is_separator);
        if word.len() == WHOLE && word.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            short += &format!("{}…{}", &word[..KEPT], &part[WHOLE..]);
        } else {
            short += part;
        }
    }
    short
}

/// One cause, with all of its symptoms.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    /// The kind of its cause.
    pub kind: ProblemKind,
    /// The line on which the problem counts.
    pub area: Area,
    /// Further lines whose symptoms it explains.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub also: Vec<Area>,
    /// Its harm.
    pub severity: Severity,
    /// Whether it stays until somebody acts. Such a problem makes the cluster unhealthy.
    pub needs_person: bool,
    /// What is wrong, in a few short sentences without the first capital and the last full stop.
    pub cause: String,
    /// Who is affected.
    pub affected: Affected,
    /// What shows the cause, as clauses without a full stop, the most telling first.
    pub evidence: Vec<String>,
    /// What to do, in this order. Whoever runs all commands must be rid of the problem, so an
    /// alternative is only named in the text of a step.
    pub steps: Vec<Step>,
    /// The cause without its details, for the line of its area.
    #[serde(skip)]
    pub(crate) short_cause: String,
    /// The index of its group in [`Waiting::groups`](crate::Waiting::groups), if it has one.
    #[serde(skip)]
    pub(crate) group: Option<usize>,
}

impl Problem {
    /// Returns a problem that needs a person, so far without affected, evidence or steps.
    pub fn new(
        kind: ProblemKind,
        area: Area,
        severity: Severity,
        cause: impl Into<String>,
    ) -> Self {
        let cause = cause.into();
        Self {
            kind,
            area,
            also: Vec::new(),
            severity,
            needs_person: true,
            short_cause: cause.clone(),
            cause,
            affected: Affected::default(),
            evidence: Vec::new(),
            steps: Vec::new(),
            group: None,
        }
    }

    /// Adds details to the cause, which the line of the area leaves out.
    #[must_use]
    pub(crate) fn with_detail(mut self, detail: impl Display) -> Self {
        self.set_cause(self.short_cause.clone(), detail);
        self
    }

    /// Replaces the cause by a short cause and its details.
    pub(crate) fn set_cause(&mut self, short_cause: String, detail: impl Display) {
        self.cause = format!("{short_cause}. {}", capitalized(&detail.to_string()));
        self.short_cause = short_cause;
    }

    /// Returns whether the problem counts on the line of an area.
    pub fn concerns(&self, area: Area) -> bool {
        self.area == area || self.also.contains(&area)
    }

    /// Counts problems as the verdict does, for which those that need nobody are only notes:
    /// "2 problems and 1 note".
    pub fn counted(all: &[Self]) -> String {
        let notes = all.iter().filter(|problem| !problem.needs_person).count();
        let of_problems = quantity(all.len() - notes, "problem", "problems");
        let of_notes = quantity(notes, "note", "notes");
        if notes == 0 {
            of_problems
        } else if notes == all.len() {
            of_notes
        } else {
            format!("{of_problems} and {of_notes}")
        }
    }
}

/// Something that could not be checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gap {
    /// The area whose result is incomplete.
    pub area: Area,
    /// The reason, as a clause such as "the dump may lack pods".
    pub why: String,
    /// Whether the cluster can be called healthy all the same.
    pub(crate) is_harmless: bool,
}

impl Gap {
    /// Returns a gap of an area.
    pub fn new(area: Area, why: impl Into<String>) -> Self {
        Self {
            area,
            why: why.into(),
            is_harmless: false,
        }
    }
}

/// The state of an area.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Status {
    /// It was checked, and neither a problem nor its figures show anything wrong.
    Ok,
    /// A problem or its figures show something wrong, which needs nobody.
    Attention,
    /// It has a problem that needs a person.
    Problem,
    /// No problem that needs a person was found, but not everything could be checked.
    NotChecked,
}

impl Status {
    /// Returns the name in JSON.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Attention => "attention",
            Self::Problem => "problem",
            Self::NotChecked => "not-checked",
        }
    }

    /// Returns the word that people see, wherever the state is shown.
    pub fn word(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Attention => "attention",
            Self::Problem => "PROBLEM",
            Self::NotChecked => "not checked",
        }
    }
}

/// The numbers of an area in words, and whether they are as they should be.
pub(crate) struct Figure {
    pub text: String,
    pub is_fine: bool,
}

impl Figure {
    pub(crate) fn fine(text: impl Into<String>) -> Self {
        Self {
            text: text.into(),
            is_fine: true,
        }
    }

    pub(crate) fn bad(text: impl Into<String>) -> Self {
        Self {
            is_fine: false,
            ..Self::fine(text)
        }
    }

    /// Returns this figure, followed by the parts that are wrong.
    pub(crate) fn with_bad(self, parts: &[String]) -> Self {
        if parts.is_empty() {
            return self;
        }
        Self::bad(format!("{}, {}", self.text, parts.join(", ")))
    }
}

/// The summary of an area.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Line {
    /// The area.
    pub area: Area,
    /// Its state.
    pub status: Status,
    /// Its figures, or why it was not checked.
    pub text: String,
}

/// Whether a cluster is healthy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ClusterVerdict {
    /// Nothing needs a person. The operator may be unchecked, as in a dump.
    Healthy,
    /// Nothing that was checked needs a person, but a part of IPAM was not checked.
    Incomplete,
    /// A problem needs a person.
    Unhealthy,
}

impl ClusterVerdict {
    /// Returns the name in JSON.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Incomplete => "incomplete",
            Self::Unhealthy => "unhealthy",
        }
    }
}

/// The state of the IPAM of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Diagnosis {
    /// Whether it is healthy.
    pub verdict: ClusterVerdict,
    /// One line for each area.
    pub lines: Vec<Line>,
    /// The problems: those that need a person first, and among them the worst.
    pub problems: Vec<Problem>,
}

impl Diagnosis {
    /// Sorts the problems, and derives the verdict. `figures` returns what a line shows.
    pub(crate) fn new(
        mut problems: Vec<Problem>,
        gaps: &[Gap],
        figures: impl Fn(Area, &[Problem]) -> Figure,
    ) -> Self {
        // Most other remedies have no effect while the lock or an invalid object stops all pods.
        problems.sort_by_key(|p| {
            let affected = Reverse(p.affected.count);
            let stops_all = p.area == Area::Lock
                || p.kind == ProblemKind::BadObject && p.severity == Severity::Outage;
            (!p.needs_person, p.severity, !stops_all, affected)
        });
        problems.sort_by_key(|problem| match problem.kind.role() {
            Role::Protection { rank } => rank,
            Role::BlocksCalicoNode { .. } | Role::Ordinary => u8::MAX,
        });
        let line = |area: Area| {
            let own = problems.iter().filter(|problem| problem.concerns(area));
            let worst = own.max_by_key(|problem| problem.needs_person);
            let gap = gaps.iter().find(|gap| gap.area == area);
            let Figure { text, is_fine } = figures(area, &problems);
            let (status, text) = match (worst, gap) {
                (Some(worst), _) if worst.needs_person => (Status::Problem, text),
                (_, Some(gap)) => (Status::NotChecked, gap.why.clone()),
                (None, None) if is_fine => (Status::Ok, text),
                (_, None) => (Status::Attention, text),
            };
            Line { area, status, text }
        };
        let verdict = if problems.iter().any(|problem| problem.needs_person) {
            ClusterVerdict::Unhealthy
        } else if gaps.iter().any(|gap| !gap.is_harmless) {
            ClusterVerdict::Incomplete
        } else {
            ClusterVerdict::Healthy
        };
        Self {
            verdict,
            lines: Area::ALL.map(line).into(),
            problems,
        }
    }

    /// Returns the verdict as a sentence.
    pub fn headline(&self) -> String {
        let unchecked: Vec<String> = self
            .lines
            .iter()
            .filter(|line| line.status == Status::NotChecked)
            .map(|line| line.area.title().to_lowercase())
            .collect();
        let unchecked = unchecked.join(", ");
        match self.verdict {
            ClusterVerdict::Healthy if unchecked.is_empty() => "IPAM is healthy.".into(),
            ClusterVerdict::Healthy => format!("IPAM is healthy. Not checked: {unchecked}."),
            ClusterVerdict::Incomplete => {
                format!("No problem found, but the check is incomplete. Not checked: {unchecked}.")
            }
            ClusterVerdict::Unhealthy => {
                let count = self.problems.iter().filter(|p| p.needs_person).count();
                let need = quantity(count, "problem requires", "problems require");
                format!("IPAM is not healthy: {need} manual action.")
            }
        }
    }
}
