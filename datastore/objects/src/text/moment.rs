//! A point in the past, as people type it or copy it from a log.

use chrono::{
    DateTime, Datelike as _, Days, FixedOffset, Month, NaiveDate, NaiveTime, Offset as _, TimeZone,
    Utc, Weekday,
};

use super::duration;

/// Abbreviations of time zones that have only one common meaning, with their offsets in hours.
const ZONES: [(&[&str], i32); 11] = [
    (&["z", "utc", "gmt", "wet"], 0),
    (&["cet", "west"], 1),
    (&["cest", "eet"], 2),
    (&["eest", "msk"], 3),
    (&["jst", "kst"], 9),
    (&["aest"], 10),
    (&["edt"], -4),
    (&["est", "cdt"], -5),
    (&["mdt"], -6),
    (&["mst", "pdt"], -7),
    (&["pst"], -8),
];

/// Forms of a date in one word. `01/02/2026` is not among them, because it has two meanings.
const DATES: [&str; 4] = ["%Y-%m-%d", "%Y/%m/%d", "%d.%m.%Y", "%d/%b/%Y"];

/// A time that was typed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moment {
    /// The time.
    pub time: DateTime<Utc>,
    /// The offset of the local zone, if the text has no zone.
    pub assumed_zone: Option<FixedOffset>,
    /// Whether the text names only a day, whose start `time` is.
    pub is_day: bool,
}

/// Why a text is not a time.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MomentError {
    /// The text has no known form.
    #[error(
        "{0:?} is not a time such as 2026-12-22T14:00:00Z, \"2026-12-22 14:00 +01:00\", \
         \"last tuesday 14:00 UTC\" or \"2h ago\"; give a zone as an offset, or in the variable TZ"
    )]
    Unknown(String),
    /// The local clock was changed at that time.
    #[error("{0:?} occurs twice or never in the local zone: add an offset such as +01:00")]
    Ambiguous(String),
}

/// Parses a time such as `2026-12-22 14:00 +01:00`, `Dec 22 14:00:05`, `last tuesday 2pm UTC`,
/// `2h ago` or seconds since 1970. A weekday, or a date without a year, is the latest one.
///
/// # Errors
/// The text is not a time, or has no zone and no single meaning in `local`.
pub fn moment(
    text: &str,
    now: DateTime<Utc>,
    local: &impl TimeZone,
) -> Result<Moment, MomentError> {
    let lower = text.trim().trim_matches(['[', ']']).to_lowercase();
    if let Some(time) = without_zone(&lower, now) {
        return Ok(Moment {
            time,
            assumed_zone: None,
            is_day: false,
        });
    }
    let unknown = || MomentError::Unknown(text.into());
    let parts = Parts::parse(&lower).ok_or_else(unknown)?;
    let today = match parts.zone {
        Some(zone) => now.with_timezone(&zone).date_naive(),
        None => now.with_timezone(local).date_naive(),
    };
    let date = parts.date(today).ok_or_else(unknown)?;
    let on_clock = date.and_time(parts.time_of_day().ok_or_else(unknown)?);
    let zone = match parts.zone {
        Some(zone) => zone,
        None => {
            let offset = local.offset_from_local_datetime(&on_clock).single();
            offset.ok_or(MomentError::Ambiguous(text.into()))?.fix()
        }
    };
    let time = on_clock.and_local_timezone(zone).single();
    Ok(Moment {
        time: time.ok_or_else(unknown)?.to_utc(),
        assumed_zone: parts.zone.is_none().then_some(zone),
        is_day: parts.clock.is_none(),
    })
}

/// Parses the forms that need no zone: `now`, an age, and seconds or milliseconds since 1970.
fn without_zone(text: &str, now: DateTime<Utc>) -> Option<DateTime<Utc>> {
    if text == "now" {
        return Some(now);
    }
    let number = text.trim_start_matches('@');
    if number.chars().all(|c| c.is_ascii_digit() || c == '.')
        && let Ok(value) = number.parse::<f64>()
    {
        return match number.find('.').unwrap_or(number.len()) {
            10 => DateTime::from_timestamp_millis((value * 1000.0).round() as i64),
            13 => DateTime::from_timestamp_millis(value as i64),
            _ => None,
        };
    }
    let age = text.strip_suffix("ago").unwrap_or(text);
    now.checked_sub_signed(duration(age).ok()?)
}

/// What the words of a time say.
#[derive(Default)]
struct Parts {
    date: Option<NaiveDate>,
    days_ago: Option<u64>,
    weekday: Option<Weekday>,
    is_last: bool,
    year: Option<i32>,
    month: Option<Month>,
    day: Option<u32>,
    clock: Option<NaiveTime>,
    /// `am` or `pm`.
    half: Option<String>,
    zone: Option<FixedOffset>,
}

/// Sets a part that may be given only once.
fn once<T>(part: &mut Option<T>, value: T) -> Option<()> {
    part.replace(value).is_none().then_some(())
}

fn zone(word: &str) -> Option<FixedOffset> {
    if let Some((_, hours)) = ZONES.iter().find(|(names, _)| names.contains(&word)) {
        return FixedOffset::east_opt(hours * 3600);
    }
    let offset = word.trim_start_matches("utc").trim_start_matches("gmt");
    if !offset.starts_with(['+', '-']) || offset.len() > "+01:00".len() {
        return None;
    }
    match offset.len() {
        2 | 3 => FixedOffset::east_opt(offset.parse::<i32>().ok()? * 3600),
        _ => offset.parse().ok(),
    }
}

/// Parses a date at the start of a word. Returns it with the time of day that is joined to it.
fn leading_date(word: &str) -> Option<(NaiveDate, &str)> {
    let mut dates = DATES
        .iter()
        .filter_map(|form| NaiveDate::parse_and_remainder(word, form).ok());
    let (date, rest) = dates.find(|(date, _)| date.year() >= 1970)?;
    Some((date, rest.trim_start_matches(['t', ':', '_'])))
}

impl Parts {
    fn parse(text: &str) -> Option<Self> {
        let mut parts = Self::default();
        let text = text.replace(" am", "am").replace(" pm", "pm");
        let mut words = text.split([' ', ',', '\t']).filter(|word| !word.is_empty());
        words.try_for_each(|word| parts.add(word))?;
        Some(parts)
    }

    fn add(&mut self, word: &str) -> Option<()> {
        match word {
            "" | "at" | "on" => return Some(()),
            "last" => {
                self.is_last = true;
                return Some(());
            }
            "today" => return once(&mut self.days_ago, 0),
            "yesterday" => return once(&mut self.days_ago, 1),
            _ => {}
        }
        if let Some(zone) = zone(word) {
            // Go writes both the offset and the name.
            return (*self.zone.get_or_insert(zone) == zone).then_some(());
        }
        if let Ok(weekday) = word.parse() {
            return once(&mut self.weekday, weekday);
        }
        if let Ok(month) = word.parse() {
            return once(&mut self.month, month);
        }
        if let Some((date, clock)) = leading_date(word) {
            once(&mut self.date, date)?;
            return self.add(clock);
        }
        match word.parse::<u16>() {
            Ok(year @ 1970..=9999) => once(&mut self.year, year.into()),
            Ok(day) => once(&mut self.day, day.into()),
            Err(_) => self.add_clock(word),
        }
    }

    /// Adds a word such as `14:00`, `14:00:05.25+01:00` or `2pm`.
    fn add_clock(&mut self, word: &str) -> Option<()> {
        let end = word.find(|c: char| !c.is_ascii_digit() && c != ':' && c != '.');
        let (digits, rest) = word.split_at(end.unwrap_or(word.len()));
        let has_half = matches!(rest, "am" | "pm");
        let full = match digits.matches(':').count() {
            0 if has_half => format!("{digits}:00:00"),
            1 => format!("{digits}:00"),
            _ => digits.into(),
        };
        let clock = NaiveTime::parse_from_str(&full, "%H:%M:%S%.f").ok()?;
        once(&mut self.clock, clock)?;
        if has_half {
            once(&mut self.half, rest.into())
        } else {
            self.add(rest)
        }
    }

    fn time_of_day(&self) -> Option<NaiveTime> {
        let clock = self.clock.unwrap_or(NaiveTime::MIN);
        match &self.half {
            Some(half) => {
                NaiveTime::parse_from_str(&format!("{clock} {half}"), "%I:%M:%S%.f %p").ok()
            }
            None => Some(clock),
        }
    }

    fn date(&self, today: NaiveDate) -> Option<NaiveDate> {
        let before = |days| today.checked_sub_days(Days::new(days));
        let has_words = self.year.is_some() || self.month.is_some() || self.day.is_some();
        let date = match (self.date, self.days_ago, self.weekday) {
            (None, None, _) if has_words => self.date_in_words(today)?,
            _ if has_words => return None,
            (Some(date), None, _) => date,
            (None, Some(days), _) => before(days)?,
            (None, None, Some(weekday)) => match today.weekday().days_since(weekday) {
                0 if self.is_last => before(7)?,
                days => before(days.into())?,
            },
            (None, None, None) if self.clock.is_some() => today,
            _ => return None,
        };
        let agrees = self.weekday.is_none_or(|day| day == date.weekday());
        agrees.then_some(date)
    }

    fn date_in_words(&self, today: NaiveDate) -> Option<NaiveDate> {
        let month = self.month?.number_from_month();
        let day = self.day?;
        let is_past = (month, day) <= (today.month(), today.day());
        let latest = today.year() - i32::from(!is_past);
        NaiveDate::from_ymd_opt(self.year.unwrap_or(latest), month, day)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses a time on Saturday, 26 December 2026, in a zone two hours east.
    fn parse(text: &str) -> Result<Moment, MomentError> {
        let now = "2026-12-26T23:00:00Z".parse().expect("a time");
        moment(text, now, &FixedOffset::east_opt(7200).expect("a zone"))
    }

    #[test]
    fn a_time_with_a_zone_assumes_none() {
        for text in [
            "2026-12-22T13:00:00Z",
            " 2026-12-22T14:00:00.000+01:00\r\n",
            "2026-12-22T08:00-0500",
            "2026-12-22 13:00 UTC",
            "2026-12-22 14:00 CET",
            "2026-12-22 18:30 +05:30",
            "2026-12-22 14:00 UTC+1",
            "2026-12-22 13:00:00.000 +0000 UTC",
            "22.12.2026 14:00 +01",
            "[22/Dec/2026:14:00:00 +0100]",
            "Tue, 22 Dec 2026 13:00:00 GMT",
            "Tue Dec 22 08:00:00 EST 2026",
            "December 22, 2026 at 5:00 AM PST",
            "last Tuesday 1pm utc",
            "1797944400",
            "@1797944400.000",
            "1797944400000",
            "106h ago",
            "4 days 10 hours ago",
            "4d10h",
        ] {
            let want = Moment {
                time: "2026-12-22T13:00:00Z".parse().expect("a time"),
                assumed_zone: None,
                is_day: false,
            };
            assert_eq!(parse(text), Ok(want), "{text}");
        }
    }

    #[test]
    fn a_time_without_a_zone_is_local_where_it_is_already_sunday() {
        for (text, want) in [
            ("2026-12-22 15:00", "2026-12-22T13:00:00Z"),
            ("2026/12/22 15:00:07", "2026-12-22T13:00:07Z"),
            ("Dec 22 15:00:00", "2026-12-22T13:00:00Z"),
            ("Dec 28 15:00", "2025-12-28T13:00:00Z"),
            ("0:30", "2026-12-26T22:30:00Z"),
            ("today 12:30am", "2026-12-26T22:30:00Z"),
            ("yesterday 12 pm", "2026-12-26T10:00:00Z"),
            ("sunday 0:30", "2026-12-26T22:30:00Z"),
            ("last sunday 0:30", "2026-12-19T22:30:00Z"),
            ("2026-12-22", "2026-12-21T22:00:00Z"),
        ] {
            let found = parse(text).expect(text);
            assert_eq!(Ok(found.time), want.parse(), "{text}");
            assert_eq!(found.assumed_zone, FixedOffset::east_opt(7200));
            assert_eq!(found.is_day, text == "2026-12-22");
        }
    }

    #[test]
    fn what_has_several_meanings_or_none_is_refused() {
        for text in [
            "",
            "UTC",
            "14",
            "20261222",
            "01/02/2026 14:00",
            "22-12-26 14:00",
            "2026-12-22 14:00 CST",
            "2026-12-22 14:00 IST",
            "2026-12-22 14:00 Europe/Berlin",
            "2026-12-22 14:00 +0100 UTC",
            "2026-12-22 14:00 15:00",
            "2026-12-22 14",
            "2026-12-22 25:00",
            "2026-02-30 14:00",
            "monday 2026-12-22 14:00",
            "yesterday 14:00 pm",
            "tomorrow 14:00",
        ] {
            assert_eq!(parse(text), Err(MomentError::Unknown(text.into())));
        }
    }
}
