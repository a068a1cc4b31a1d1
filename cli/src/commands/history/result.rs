//! The result of `history`.

use std::net::IpAddr;

use chrono::SecondsFormat;
use ipam_accounting::Time;
use ipam_inspect::tenancy::{Answer, Cause, Gap, History, Span};
use schemars::JsonSchema;
use serde::Serialize;

use super::text::{self, Circumstances};
use crate::output::Item;

/// The time that is asked about.
#[derive(Clone, Copy)]
pub(super) enum Period {
    At(Time),
    /// `None` is all of the past.
    Since(Option<Time>),
}

impl Period {
    /// Returns whether a tenancy may have existed in the period.
    pub(super) fn has(self, span: &Span) -> bool {
        match self {
            Self::At(time) => span.may_hold(time),
            Self::Since(time) => time.is_none_or(|time| !span.is_before(time)),
        }
    }

    /// Returns whether a gap may hide a tenancy of the period.
    pub(super) fn is_affected_by(self, gap: &Gap) -> bool {
        let start = match self {
            Self::At(time) => Some(time),
            Self::Since(time) => time,
        };
        gap.until.is_none() || gap.until > start
    }
}

fn shown(time: Time) -> String {
    time.to_rfc3339_opts(SecondsFormat::Millis, true)
}

/// An allocation of an address to one owner, on one node and under one handle.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct TenancyRow {
    /// The address.
    pub ip: IpAddr,
    /// Pool of the address; empty if there is none.
    pub pool: String,
    /// `namespace/pod`, `vm:namespace/name`, `service:namespace/name`, or the type of a tunnel;
    /// empty if the allocation names no owner.
    pub owner: String,
    /// Node of the owner; empty if the allocation names none.
    pub node: String,
    /// Handle of the allocation; empty if it has none.
    pub handle: String,
    /// Timestamp of the allocation; missing if it has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// The allocation still existed at this time.
    pub last_seen: String,
    /// The allocation had ended at this time; missing if no end is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until: Option<String>,
    /// Whether it certainly existed at the time of `--at`; missing without that option.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certain: Option<bool>,
}

impl Item for TenancyRow {
    const KIND: &'static str = "Tenancy";

    fn name(&self) -> String {
        format!("ip/{}", self.ip)
    }
}

/// Returns the tenancies that may have existed in a period.
pub(super) fn rows(history: &History, period: Period) -> Vec<TenancyRow> {
    let row = |span: &Span| TenancyRow {
        ip: span.tenancy.ip,
        pool: span.pool.clone(),
        owner: span.tenancy.owner.clone(),
        node: span.tenancy.node.clone(),
        handle: span.tenancy.handle.clone(),
        from: span.tenancy.from.map(shown),
        last_seen: shown(span.last_seen),
        until: span.until.map(shown),
        certain: match period {
            Period::At(time) => Some(span.holds(time)),
            Period::Since(_) => None,
        },
    };
    let spans = history.spans.iter().filter(|span| period.has(span));
    spans.map(row).collect()
}

/// A period in which allocations may have ended without being logged.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub(crate) struct HistoryGap {
    /// Its start; missing if the logs cover nothing earlier.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// Its end; missing if the logs cover nothing later.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until: Option<String>,
    /// `not-observed`, `interrupted`, `dropped`, `lines-missing`, `undecodable` or `end-of-logs`.
    pub cause: &'static str,
}

impl HistoryGap {
    fn new(gap: Gap) -> Self {
        Self {
            from: gap.from.map(shown),
            until: gap.until.map(shown),
            cause: match gap.cause {
                Cause::NotObserved => "not-observed",
                Cause::Interrupted => "interrupted",
                Cause::Dropped => "dropped",
                Cause::LinesMissing => "lines-missing",
                Cause::Undecodable => "undecodable",
                Cause::EndOfLogs => "end-of-logs",
            },
        }
    }
}

/// The answer, and what the logs do not cover.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct HistorySummary {
    /// Time of `--at`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub at: Option<String>,
    /// Offset that was assumed for a time without a zone, such as `+01:00`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub assumed_zone: Option<String>,
    /// For an address with `--at`: `owner`, which is the only item; `nobody`; `candidates`, one of the
    /// items; `candidates-or-nobody`; or `unknown`, of which the items are some possibilities.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub answer: Option<&'static str>,
    /// Why the answer is unknown, or why no past allocation is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The gaps from the time in question on.
    pub gaps: Vec<HistoryGap>,
}

impl HistorySummary {
    pub(super) fn new(
        history: &History,
        period: Period,
        answer: Option<Answer>,
        circumstances: Circumstances,
    ) -> Self {
        let gaps = history.coverage.gaps().into_iter();
        let gaps = gaps.filter(|gap| period.is_affected_by(gap));
        Self {
            at: match period {
                Period::At(time) => Some(shown(time)),
                Period::Since(_) => None,
            },
            assumed_zone: None,
            answer: answer.map(|answer| match answer {
                Answer::Owner => "owner",
                Answer::Nobody => "nobody",
                Answer::Candidates { or_nobody: false } => "candidates",
                Answer::Candidates { or_nobody: true } => "candidates-or-nobody",
                Answer::Unknown(_) => "unknown",
            }),
            reason: text::reason(answer, circumstances),
            gaps: gaps.map(HistoryGap::new).collect(),
        }
    }
}
