//! The opt-outs of the operator's configuration file, as both programs parse them.

use std::collections::BTreeMap;

use ipam_dump::config_file;
use ipam_objects::text::{letters, network};
use serde_json::{Map, Value};

use super::{OptOutKind, OptOuts};

/// The opt-outs of a configuration file, and what is wrong with them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OptOutSettings {
    entries: BTreeMap<OptOutKind, Vec<String>>,
    /// Entries that apply in a corrected form.
    pub corrections: Vec<(OptOutKind, String)>,
    /// Reasons why the file may protect less than its author intended. Nothing may be released
    /// while there is one.
    pub mistakes: Vec<String>,
}

/// What an entry is not, although its kind requires it.
#[derive(Debug, thiserror::Error)]
enum InvalidEntry {
    #[error("is not an address or CIDR")]
    Cidr,
    #[error("is not the name of a namespace (lower-case letters, digits and '-')")]
    Namespace,
    #[error("is not the name of a {} (lower-case letters, digits, '-' and '.')", .0.as_str())]
    Name(OptOutKind),
}

impl OptOutKind {
    /// Returns the configuration key that lists the opt-outs of this kind.
    pub fn key(self) -> &'static str {
        match self {
            Self::Pool => "optOut.pools",
            Self::Namespace => "optOut.namespaces",
            Self::Node => "optOut.nodes",
            Self::Cidr => "optOut.cidrs",
        }
    }

    /// Checks that an entry can match something.
    fn check(self, entry: &str) -> Result<(), InvalidEntry> {
        let is_label = |label: &str| {
            let allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
            !label.is_empty() && label.trim_matches('-') == label && label.chars().all(allowed)
        };
        match self {
            Self::Cidr if network(entry).is_some() => Ok(()),
            Self::Cidr => Err(InvalidEntry::Cidr),
            Self::Namespace if entry.len() <= 63 && is_label(entry) => Ok(()),
            Self::Namespace => Err(InvalidEntry::Namespace),
            _ if entry.len() <= 253 && entry.split('.').all(is_label) => Ok(()),
            _ => Err(InvalidEntry::Name(self)),
        }
    }
}

impl OptOutSettings {
    /// Parses the text of a configuration file. Keys that are no opt-outs are not validated, so the
    /// file may be that of another version.
    ///
    /// # Errors
    /// The text is not a configuration of the operator.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut file = config_file::parse(text)?;
        let wrong = config_file::take_header(&mut file);
        if wrong.is_empty() {
            Ok(Self::of(&file))
        } else {
            Err(wrong.join("; "))
        }
    }

    /// Extracts the opt-outs from the mapping of a configuration file.
    pub fn of(file: &Map<String, Value>) -> Self {
        let mut settings = Self::default();
        settings.walk("", file, &mut BTreeMap::new());
        settings
    }

    /// Returns whether a text that cannot be parsed may have been meant to contain opt-outs.
    pub fn are_mentioned(text: &str) -> bool {
        letters(text).contains("optout")
    }

    /// Returns the valid entries of a kind, in the order of the file.
    pub fn entries(&self, kind: OptOutKind) -> &[String] {
        self.entries.get(&kind).map_or(&[], Vec::as_slice)
    }

    /// Returns the valid entries that `other` lacks.
    pub fn beyond<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = (OptOutKind, &'a str)> {
        let of_kind = move |kind| {
            let entries = self.entries(kind).iter();
            let new = entries.filter(move |entry| !other.entries(kind).contains(entry));
            new.map(move |entry| (kind, entry.as_str()))
        };
        OptOutKind::ALL.into_iter().flat_map(of_kind)
    }

    /// Returns the opt-outs that the valid entries of all these files add up to.
    pub fn opt_outs(files: &[Self]) -> OptOuts {
        let all = |kind| files.iter().flat_map(move |file| file.entries(kind));
        OptOuts::configured(
            all(OptOutKind::Pool).cloned().collect(),
            all(OptOutKind::Namespace).cloned().collect(),
            all(OptOutKind::Node).cloned().collect(),
            all(OptOutKind::Cidr).filter_map(|entry| network(entry)),
        )
    }

    /// Visits the keys of a mapping. `seen` has the paths so far, and whether each is a mapping.
    fn walk(&mut self, above: &str, map: &Map<String, Value>, seen: &mut BTreeMap<String, bool>) {
        for (name, value) in map {
            let path = format!("{above}{name}");
            let before = seen.insert(path.clone(), value.is_object());
            if before.is_some_and(|is_mapping| !is_mapping || !value.is_object()) {
                let mistake = format!("{path}: is given twice, in dotted and in nested form");
                self.mistakes.push(mistake);
            }
            let kind = OptOutKind::ALL.into_iter().find(|kind| kind.key() == path);
            match (kind, value) {
                (Some(kind), _) => self.list(kind, value),
                (None, Value::Null) if path == "optOut" => {}
                (None, Value::Object(map)) if path == "optOut" || !is_astray(&path) => {
                    self.walk(&format!("{path}."), map, seen)
                }
                (None, _) if is_astray(&path) => self.mistakes.push(format!(
                    "{path}: opt-outs must be lists under {}",
                    OptOutKind::ALL.map(OptOutKind::key).join(", ")
                )),
                (None, _) => {}
            }
        }
    }

    fn list(&mut self, kind: OptOutKind, list: &Value) {
        let key = kind.key();
        if !list.is_array() && !list.is_null() {
            self.mistakes.push(format!("{key}: {list} is not a list"));
        }
        for entry in list.as_array().into_iter().flatten() {
            let Some(text) = entry.as_str() else {
                let mistake = format!("{key}: {entry} is not a string; put the entry in quotes");
                self.mistakes.push(mistake);
                continue;
            };
            let trimmed = text.trim();
            if let Err(invalid) = kind.check(trimmed) {
                let mistake = format!("{key}: {entry} {invalid}");
                self.mistakes.push(mistake);
                continue;
            }
            if trimmed != text {
                let correction = format!("ignoring the spaces around {entry}");
                self.corrections.push((kind, correction));
            }
            self.entries.entry(kind).or_default().push(trimmed.into());
        }
    }
}

/// Returns whether a path that is no key of opt-outs seems to be a misspelt or misplaced one.
fn is_astray(path: &str) -> bool {
    let is_list = |kind: &OptOutKind| kind.key().strip_prefix("optOut.") == Some(path);
    let is_section = |part: &str| strsim::damerau_levenshtein(&letters(part), "optout") <= 1;
    OptOutSettings::are_mentioned(path)
        || path.split('.').any(is_section)
        || OptOutKind::ALL.iter().any(is_list)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(body: &str) -> OptOutSettings {
        let text = format!("apiVersion: ipam-operator/v1\nkind: OperatorConfig\n{body}");
        OptOutSettings::parse(&text).expect(body)
    }

    #[test]
    fn entries_that_can_match_nothing_are_mistakes() {
        let long = "a".repeat(64);
        let namespaces = [
            "db, shop",
            "db shop",
            "Shop",
            "sh*",
            "namespace/shop",
            "“shop”",
            "shop.eu",
            "-shop",
            "",
            " ",
            &long,
        ];
        let cidrs = ["10.0.0.0/33", "10.0.0.1-10.0.0.9", "::ffff:10.0.0.0/24"];
        for (kind, good, entries) in [
            (OptOutKind::Namespace, "db-1", &namespaces[..]),
            (OptOutKind::Node, "n1.example", &["node/n1", "N1", "n1."]),
            (OptOutKind::Pool, &long, &["10.9.0.0/24", "pool_a"]),
            (OptOutKind::Cidr, "fd00::/120", &cidrs),
        ] {
            for entry in entries {
                let settings = parse(&format!("{}: ['{entry}', '{good}']", kind.key()));
                let [mistake] = &settings.mistakes[..] else {
                    panic!("{entry}: {settings:?}")
                };
                let start = format!("{}: \"{entry}\" is not ", kind.key());
                assert!(mistake.starts_with(&start), "{mistake}");
                assert_eq!(settings.entries(kind), [good]);
            }
        }
    }

    #[test]
    fn lists_in_another_form_or_place_are_mistakes() {
        for (body, want) in [
            ("optOut: {nodes: n1}", "optOut.nodes: \"n1\" is not a list"),
            ("optOut: {nodes: [1]}", "optOut.nodes: 1 is not a string"),
            ("optOut: [n1]", "optOut: opt-outs must be"),
            ("optOut: {node: [n1]}", "optOut.node: opt-outs must be"),
            ("opt_outs: {nodes: [n1]}", "opt_outs: opt-outs must be"),
            ("optOtu: {nodes: [n1]}", "optOtu: opt-outs must be"),
            ("gc: {optOut: {nodes: [a]}}", "gc.optOut: opt-outs must be"),
            ("optOut:\nnodes: [n1]", "nodes: opt-outs must be"),
            (
                "optOut.nodes: [a]\noptOut: {nodes: [b]}",
                "optOut.nodes: is given twice",
            ),
            (
                "brake.allow: null\nbrake: {allow: {upTo: 1}}",
                "brake.allow: is given twice",
            ),
        ] {
            let mistakes = parse(body).mistakes;
            assert!(
                mistakes.len() == 1 && mistakes[0].starts_with(want),
                "{body}: {mistakes:?}"
            );
        }
    }

    #[test]
    fn every_valid_form_gives_the_same_entries() {
        for body in [
            "optOut: {nodes: [a, b], pools: null}",
            "optOut.nodes: [a, b]\noptOut: {pools: []}\nkeyOfALaterVersion: 1",
            "optOut: {<<: {nodes: [a, b]}}",
            "optOut: {<<: {nodes: [c]}, nodes: [a, b]}",
            "optOut: {<<: [{<<: {nodes: [a, b]}}, {nodes: [c]}]}",
            "optOut:\r\n  nodes:\r\n  - a\r\n  - b\r\n---\r\n",
            "optOut.nodes: [a, b]\nbrake.departed: {window: 1m}\nbrake: {departed: {minNodes: 1}}",
        ] {
            let settings = parse(body);
            assert_eq!(settings.entries(OptOutKind::Node), ["a", "b"], "{body}");
            assert_eq!(settings.mistakes, [""; 0], "{body}");
        }
    }

    #[test]
    fn values_of_the_chart_are_not_a_configuration() {
        let error = OptOutSettings::parse("config: {optOut: {nodes: [a]}}").expect_err("no kind");
        assert!(error.contains("kind: missing"), "{error}");
    }
}
