//! Alerts with one change each, which the alert cases must detect.

use super::promtool::Variant;
use super::rules::Alert;
use super::{aggregated, bridge_gaps};

/// Parts of queries and their replacements.
const EXCHANGED: [(&str, &str); 22] = [
    (" > ", " >= "),
    (" > ", " < "),
    (" < ", " <= "),
    (" < ", " > "),
    (" >= ", " > "),
    (" == ", " != "),
    (" and ", " unless "),
    (" unless ", " and "),
    ("max without", "min without"),
    ("min without", "max without"),
    ("sum without", "max without"),
    ("sum without", "min without"),
    ("max by", "min by"),
    ("on (cluster, ippool)", "on (cluster)"),
    ("on (cluster, namespace)", "on (namespace)"),
    ("on (cluster)", "on ()"),
    ("abs(", "("),
    ("absent(", "("),
    ("!=\"", "=\""),
    ("!~\"", "=~\""),
    ("=~\"", "!~\""),
    ("increase(", "rate("),
];

/// Returns every variant of an alert that has one change in its query or duration.
pub fn variants(alert: &Alert) -> Vec<Variant> {
    // A bridged gauge stands twice in its query, and a change must reach both.
    let query = aggregated(alert.query);
    let lasts = alert.lasts.to_owned();
    let queries = queries(&query)
        .into_iter()
        .map(|other| (other, lasts.clone()));
    let durations = durations(&lasts)
        .into_iter()
        .map(|other| (query.clone(), other));
    queries
        .chain(durations)
        .enumerate()
        .map(|(number, (query, lasts))| Variant {
            // No name is the beginning of another.
            name: format!("{}{number:03}", alert.name),
            query: bridge_gaps(&query),
            lasts,
        })
        .collect()
}

/// Returns every query that differs from `query` in one place.
fn queries(query: &str) -> Vec<String> {
    let mut all = Vec::new();
    for (old, new) in EXCHANGED {
        all.extend(
            query
                .match_indices(old)
                .map(|(at, _)| replaced(query, at, old.len(), new)),
        );
    }
    for (at, word) in words(query) {
        let before = query[..at].chars().last().unwrap_or(' ');
        if word.chars().all(|c| c.is_ascii_digit() || c == '.') && before != '"' {
            let number: f64 = word.parse().expect("a number");
            let doubled = if number == 0.0 { 1.0 } else { number * 2.0 };
            all.extend(
                [doubled, number / 2.0 - f64::from(number == 0.0)]
                    .map(|other| replaced(query, at, word.len(), &other.to_string())),
            );
        } else if before == '[' {
            all.extend(
                windows(word)
                    .into_iter()
                    .map(|window| replaced(query, at, word.len(), &window)),
            );
        }
    }
    for (at, length) in matchers(query)
        .into_iter()
        .chain(alternatives(query))
        .chain(conditions(query))
    {
        all.push(replaced(query, at, length, ""));
    }
    all
}

fn replaced(text: &str, at: usize, length: usize, new: &str) -> String {
    format!("{}{new}{}", &text[..at], &text[at + length..])
}

/// Returns the words outside of quotes with their positions.
fn words(query: &str) -> Vec<(usize, &str)> {
    let mut words = Vec::new();
    let mut start = None;
    let mut quoted = false;
    for (at, c) in query.char_indices().chain([(query.len(), ' ')]) {
        quoted ^= c == '"';
        let inside = !quoted && (c.is_ascii_alphanumeric() || matches!(c, '_' | '.' | ':'));
        match (inside, start) {
            (true, None) => start = Some(at),
            (false, Some(from)) => {
                words.push((from, &query[from..at]));
                start = None;
            }
            _ => {}
        }
    }
    words
}

/// Returns position and length of each label matcher, except the first of a series.
fn matchers(query: &str) -> Vec<(usize, usize)> {
    let matcher = |(at, comma): (usize, &str)| {
        let rest = &query[at + comma.len()..];
        let value = rest.find('"')? + 1;
        let end = value + rest[value..].find('"')? + 1;
        // Otherwise, the comma is in a list of label names.
        let is_matcher = !rest[..value].contains([',', ')']);
        is_matcher.then_some((at, comma.len() + end))
    };
    query.match_indices(", ").filter_map(matcher).collect()
}

/// Returns position and length of each alternative in a regular expression, with one separator.
fn alternatives(query: &str) -> Vec<(usize, usize)> {
    let mut all = Vec::new();
    let mut at = 0;
    for text in query.split('"') {
        let separated = text.contains('|');
        let mut from = at;
        for alternative in text.split('|').filter(|_| separated) {
            // The last alternative has its separator in front.
            let last = from + alternative.len() == at + text.len();
            all.push((from - usize::from(last), alternative.len() + 1));
            from += alternative.len() + 1;
        }
        at += text.len() + 1;
    }
    all
}

/// Returns position and length of each condition after `and` or `unless`, with this operator.
fn conditions(query: &str) -> Vec<(usize, usize)> {
    const OPERATORS: [&str; 2] = [" and ", " unless "];
    let length = |at: usize| {
        let mut depth = 0;
        // The condition ends before the next operator, or where a parenthesis around it closes.
        let end = query[at..].char_indices().skip(1).find(|&(i, c)| {
            depth += match c {
                '(' => 1,
                ')' => -1,
                _ => 0,
            };
            let next = OPERATORS.iter().any(|o| query[at + i..].starts_with(o));
            depth < 0 || (depth == 0 && next)
        });
        end.map_or(query.len() - at, |(i, _)| i)
    };
    OPERATORS
        .iter()
        .flat_map(|operator| query.match_indices(operator))
        .map(|(at, _)| (at, length(at)))
        .collect()
}

/// Returns a window twice as long and one half as long.
fn windows(window: &str) -> Vec<String> {
    let minutes = |text: &str| {
        let (number, unit) = text.split_at(text.len() - 1);
        number
            .parse::<u32>()
            .ok()
            .map(|n| if unit == "h" { n * 60 } else { n })
    };
    minutes(window)
        .into_iter()
        .flat_map(|m| [format!("{}m", m * 2), format!("{}m", m.div_ceil(2))])
        .collect()
}

/// Returns durations other than `lasts` for which the query must hold before the alert fires: none,
/// half and twice as long.
fn durations(lasts: &str) -> Vec<String> {
    std::iter::once("0s".to_owned())
        .chain(windows(lasts))
        .filter(|other| other != lasts)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_mutant_has_one_change() {
        let all = queries("max without (pod) (a{job=\"ipam-operator\", x=\"1\"}[1h]) > 5");
        let want = [
            "max without (pod) (a{job=\"ipam-operator\", x=\"1\"}[1h]) >= 5",
            "max without (pod) (a{job=\"ipam-operator\", x=\"1\"}[1h]) < 5",
            "min without (pod) (a{job=\"ipam-operator\", x=\"1\"}[1h]) > 5",
            "max without (pod) (a{job=\"ipam-operator\", x=\"1\"}[120m]) > 5",
            "max without (pod) (a{job=\"ipam-operator\", x=\"1\"}[30m]) > 5",
            "max without (pod) (a{job=\"ipam-operator\", x=\"1\"}[1h]) > 10",
            "max without (pod) (a{job=\"ipam-operator\", x=\"1\"}[1h]) > 2.5",
            "max without (pod) (a{job=\"ipam-operator\"}[1h]) > 5",
        ];
        assert_eq!(all, want);
        assert_eq!(durations("90m"), ["0s", "180m", "45m"]);
    }

    #[test]
    fn conditions_and_alternatives_are_removed() {
        let all = queries("(a{x=~\"p|q|r\"} and on (y) (b unless c)) unless d");
        let want = [
            "(a{x=~\"p|q|r\"} unless on (y) (b unless c)) unless d",
            "(a{x=~\"p|q|r\"} and on (y) (b and c)) unless d",
            "(a{x=~\"p|q|r\"} and on (y) (b unless c)) and d",
            "(a{x!~\"p|q|r\"} and on (y) (b unless c)) unless d",
            "(a{x=~\"q|r\"} and on (y) (b unless c)) unless d",
            "(a{x=~\"p|r\"} and on (y) (b unless c)) unless d",
            "(a{x=~\"p|q\"} and on (y) (b unless c)) unless d",
            "(a{x=~\"p|q|r\"}) unless d",
            "(a{x=~\"p|q|r\"} and on (y) (b)) unless d",
            "(a{x=~\"p|q|r\"} and on (y) (b unless c))",
        ];
        assert_eq!(all, want);
    }
}
