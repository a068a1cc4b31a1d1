//! The format of the lines: `key=value`, separated by single spaces.
//!
//! * A line has no quote, backslash or control character, so it reads the same in a text log and
//!   inside any number of JSON strings. Values are percent-encoded.
//! * It begins with [`TAG`], which no value can contain, and which [`defuse`] removes from all other
//!   lines of the operator.
//! * It ends with its number and the fixed-length ID of its observer. A line that is cut off has no
//!   number, and the numbers show which lines are missing.
//!
//! Later versions may add fields before `line`, and kinds of lines. A line of an unknown kind counts
//! as missing.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::str::FromStr;

use chrono::{Datelike as _, SecondsFormat};
use ipam_accounting::Time;
use ipam_objects::text::to_rfc3339;
use ipnet::IpNet;
use memchr::memchr_iter;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use super::Tenancy;

/// Start of every line.
pub(super) const TAG: &str = "tenancy=";
/// Start of the line of a tenancy.
pub(super) const ENDED: &str = "tenancy=ended address=";
/// Start of the last field.
pub(super) const OBSERVER: &str = " observer=";
/// Length of its value.
pub(super) const OBSERVER_DIGITS: usize = 16;

const ENCODED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'/')
    .remove(b':');

/// Changes a text so that no part of it can be taken for a line.
pub fn defuse(text: &str) -> Cow<'_, str> {
    if text.contains(TAG) {
        text.replace(TAG, "tenancy%3D").into()
    } else {
        text.into()
    }
}

/// Returns a name as it is written in a line.
pub(super) fn encoded(name: &str) -> impl Display {
    utf8_percent_encode(name, ENCODED)
}

/// A line of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Line {
    /// What it says.
    pub event: Event,
    /// GUID of the cluster; empty if it has none.
    pub cluster: String,
    /// Its place among all lines.
    pub id: LineId,
}

/// The place of a line among all lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LineId {
    /// Random ID of one cache of one replica.
    pub observer: u64,
    /// Number among the lines of the observer, from 1, including those that were dropped.
    pub number: u64,
}

/// What a line says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A tenancy has ended.
    Ended(Ended),
    /// What has been observed.
    Marker(Marker),
}

/// A tenancy that has ended between two times.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ended {
    /// The tenancy.
    pub tenancy: Tenancy,
    /// Pool of the address; empty if there is none.
    pub pool: String,
    /// It had not ended at this time.
    pub last_seen: Time,
    /// It had ended at this time.
    pub until: Time,
}

/// A statement of what an observer has seen. Each stands alone, because others may be lost.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Marker {
    /// Why it was written.
    pub kind: MarkerKind,
    /// When it was written.
    pub at: Time,
    /// Start of the latest period without a failure of the watch.
    pub since: Time,
    /// All ends up to this time are in earlier lines.
    pub through: Time,
    /// Number of lines that were dropped; 0 except in a [`MarkerKind::Gap`].
    pub dropped: u64,
    /// Blocks to which the marker does not apply, because they cannot be decoded.
    pub unread: Vec<IpNet>,
}

/// Why a marker was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MarkerKind {
    /// Observation begins, or goes on after an interruption.
    Began,
    /// Time has passed.
    Observing,
    /// The watch has failed.
    Interrupted,
    /// The process ends, or discards its cache.
    Stopped,
    /// Lines were dropped.
    Gap,
}

impl MarkerKind {
    const ALL: [Self; 5] = [
        Self::Began,
        Self::Observing,
        Self::Interrupted,
        Self::Stopped,
        Self::Gap,
    ];

    fn name(self) -> &'static str {
        match self {
            Self::Began => "began",
            Self::Observing => "observing",
            Self::Interrupted => "interrupted",
            Self::Stopped => "stopped",
            Self::Gap => "gap",
        }
    }
}

fn write_name(f: &mut fmt::Formatter<'_>, key: &str, name: &str) -> fmt::Result {
    if name.is_empty() {
        return Ok(());
    }
    write!(f, " {key}={}", encoded(name))
}

fn write_time(f: &mut fmt::Formatter<'_>, key: &str, time: Time) -> fmt::Result {
    let time = time.to_rfc3339_opts(SecondsFormat::Millis, true);
    write!(f, " {key}={time}")
}

impl Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.event {
            Event::Ended(ended) => ended.write(f)?,
            Event::Marker(marker) => marker.write(f)?,
        }
        write_name(f, "cluster", &self.cluster)?;
        let LineId { observer, number } = self.id;
        write!(f, " line={number}{OBSERVER}{observer:0OBSERVER_DIGITS$x}")
    }
}

impl Line {
    /// Parses a line without anything before or after it.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let id = LineId::of(text.as_bytes())?;
        let pairs = text.split(' ').map(|field| field.split_once('='));
        let fields = Fields(pairs.collect::<Option<_>>()?);
        let event = match *fields.0.get("tenancy")? {
            "ended" => Event::Ended(Ended::parse(&fields)?),
            kind => Event::Marker(Marker::parse(kind, &fields)?),
        };
        Some(Self {
            event,
            cluster: fields.name("cluster"),
            id,
        })
    }
}

/// Returns whether a text consists only of fields. A line that was split does not: it contains a
/// newline, or the prefix of its second part.
fn is_intact(line: &[u8]) -> bool {
    let count = |byte: u8| memchr_iter(byte, line).count();
    // Without an early end, the compiler tests many bytes at once.
    let is_plain = line.iter().fold(true, |all, byte| all & is_allowed(*byte));
    is_plain && count(b'=') == count(b' ') + 1
}

fn is_allowed(byte: u8) -> bool {
    let is_sign = (byte == b' ') | (byte == b'=') | (byte == b'%') | (byte == b'_');
    // The range has the digits and `,-./:`.
    byte.is_ascii_alphabetic() | (b','..=b':').contains(&byte) | is_sign
}

impl LineId {
    /// Reads only the end of a line; `None` if any part of the line is damaged.
    pub(super) fn of(line: &[u8]) -> Option<Self> {
        if !is_intact(line) {
            return None;
        }
        let (rest, observer) = line.split_last_chunk::<OBSERVER_DIGITS>()?;
        let rest = rest.strip_suffix(OBSERVER.as_bytes())?;
        let start = rest.iter().rposition(|byte| !byte.is_ascii_digit())? + 1;
        let (rest, number) = rest.split_at(start);
        if !rest.ends_with(b" line=") {
            return None;
        }
        Some(Self {
            observer: u64::from_str_radix(str::from_utf8(observer).ok()?, 16).ok()?,
            number: str::from_utf8(number).ok()?.parse().ok()?,
        })
    }
}

impl Ended {
    fn write(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let tenancy = &self.tenancy;
        write!(f, "{ENDED}{}", tenancy.ip)?;
        write_name(f, "pool", &self.pool)?;
        write_name(f, "owner", &tenancy.owner)?;
        write_name(f, "node", &tenancy.node)?;
        write_name(f, "handle", &tenancy.handle)?;
        write!(f, " seq={}", tenancy.seq)?;
        if let Some(from) = tenancy.from {
            write!(f, " from={}", to_rfc3339(from))?;
        }
        write_time(f, "lastSeen", self.last_seen)?;
        write_time(f, "until", self.until)
    }

    fn parse(fields: &Fields<'_>) -> Option<Self> {
        let from = match fields.0.get("from") {
            Some(_) => Some(fields.time("from")?),
            None => None,
        };
        Some(Self {
            tenancy: Tenancy {
                ip: fields.value("address")?,
                owner: fields.name("owner"),
                node: fields.name("node"),
                handle: fields.name("handle"),
                seq: fields.value("seq")?,
                from,
            },
            pool: fields.name("pool"),
            last_seen: fields.time("lastSeen")?,
            until: fields.time("until")?,
        })
    }
}

impl Marker {
    fn write(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{TAG}{}", self.kind.name())?;
        write_time(f, "at", self.at)?;
        write_time(f, "since", self.since)?;
        write_time(f, "through", self.through)?;
        if self.dropped > 0 {
            write!(f, " dropped={}", self.dropped)?;
        }
        if !self.unread.is_empty() {
            let blocks: Vec<String> = self.unread.iter().map(IpNet::to_string).collect();
            write!(f, " unread={}", blocks.join(","))?;
        }
        Ok(())
    }

    fn parse(kind: &str, fields: &Fields<'_>) -> Option<Self> {
        let unread = fields.0.get("unread").into_iter();
        let unread = unread.flat_map(|blocks| blocks.split(','));
        Some(Self {
            kind: MarkerKind::ALL.into_iter().find(|k| k.name() == kind)?,
            at: fields.time("at")?,
            since: fields.time("since")?,
            through: fields.time("through")?,
            dropped: fields.value("dropped").unwrap_or(0),
            unread: unread
                .map(|cidr| cidr.parse().ok())
                .collect::<Option<_>>()?,
        })
    }
}

struct Fields<'a>(BTreeMap<&'a str, &'a str>);

impl Fields<'_> {
    fn value<T: FromStr>(&self, key: &str) -> Option<T> {
        self.0.get(key)?.parse().ok()
    }

    fn name(&self, key: &str) -> String {
        let text = self.0.get(key).copied().unwrap_or_default();
        percent_decode_str(text).decode_utf8_lossy().into()
    }

    /// Returns a time with which no calculation overflows.
    fn time(&self, key: &str) -> Option<Time> {
        let time: Time = self.value(key)?;
        (1970..=9999).contains(&time.year()).then_some(time)
    }
}
