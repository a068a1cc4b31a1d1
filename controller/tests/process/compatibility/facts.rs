//! Turns the output of a program into facts: lines of text that a later release must also yield.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

/// Fields whose values are words from a fixed set, which scripts compare.
const ENUMERATED: &str = "action affinity apiVersion component kind mode outcome property reason \
                          result rule severity source state status type verdict when";

/// Labels whose values come from the cluster, the build or the timing, not from a fixed set.
const FREE_LABELS: &str = "cidr dependency ippool node revision version";

fn is_in(words: &str, word: &str) -> bool {
    words.split(' ').any(|w| w == word)
}

#[derive(Default)]
pub struct Facts {
    /// What a release promises if it is recorded now.
    pub promised: BTreeSet<String>,
    /// Weaker facts that also hold, and that an earlier release may have promised.
    pub implied: BTreeSet<String>,
}

impl Facts {
    pub fn add(&mut self, fact: impl Into<String>) {
        self.promised.insert(fact.into());
    }

    pub fn has(&self, fact: &str) -> bool {
        self.promised.contains(fact) || self.implied.contains(fact)
    }

    /// Adds the type of every field and the values of enumerated fields. With `exact`, adds all
    /// other values too, except sentences.
    pub fn json(&mut self, path: &str, value: &Value, exact: bool) {
        let kind = match value {
            Value::Null => return self.add(format!("{path} exists")),
            Value::Bool(_) => "boolean",
            Value::Number(_) => "number",
            Value::String(_) => "string",
            Value::Array(_) => "array",
            Value::Object(_) => "object",
        };
        self.add(format!("{path}: {kind}"));
        self.implied.insert(format!("{path} exists"));
        let field = path.rsplit('.').next().unwrap_or(path);
        let sentence = value.as_str().is_some_and(|text| text.contains(' '));
        // Some reasons are words, and others are sentences.
        let enumerated = is_in(ENUMERATED, field) && !(field == "reason" && sentence);
        if let Value::Array(items) = value {
            for item in items {
                self.json(&format!("{path}[]"), item, exact);
            }
        } else if let Value::Object(fields) = value {
            for (name, field) in fields {
                self.json(&format!("{path}.{name}"), field, exact);
            }
        } else if enumerated || exact && !sentence {
            self.add(format!("{path} = {value}"));
        }
    }

    /// Adds the fields, types and enumerated values that a JSON schema permits.
    pub fn schema(&mut self, path: &str, schema: &Value, root: &Value) {
        let list = |value: &Value| match value {
            Value::Null => Vec::new(),
            Value::Array(items) => items.clone(),
            single => vec![single.clone()],
        };
        let kind = schema["properties"]["kind"]["const"].as_str();
        let path = kind.filter(|_| path == "$").unwrap_or(path);
        if let Some(target) = schema["$ref"].as_str().and_then(|r| root.pointer(&r[1..])) {
            self.schema(path, target, root);
        }
        for kind in list(&schema["type"]).iter().filter_map(Value::as_str) {
            if kind != "null" {
                self.add(format!("{path}: {kind}"));
            }
        }
        for value in [list(&schema["enum"]), list(&schema["const"])].concat() {
            self.add(format!("{path} = {value}"));
        }
        for choice in ["oneOf", "anyOf", "allOf"]
            .iter()
            .flat_map(|c| list(&schema[c]))
        {
            self.schema(path, &choice, root);
        }
        for (name, field) in schema["properties"].as_object().into_iter().flatten() {
            self.schema(&format!("{path}.{name}"), field, root);
        }
        for (keyword, step) in [("items", "[]"), ("additionalProperties", ".*")] {
            if schema[keyword].is_object() {
                self.schema(&format!("{path}{step}"), &schema[keyword], root);
            }
        }
    }

    /// Adds the value of every key that `ipam-operator config` prints.
    pub fn configuration(&mut self, keys: &Value) {
        for key in keys.as_array().into_iter().flatten() {
            let name = key["key"].as_str().unwrap_or_default();
            self.add(format!("{name} = {}", key["value"]));
        }
    }

    /// Adds the type, the names of the labels and their fixed values for every metric of a page.
    pub fn metrics(&mut self, page: &str) {
        for line in page.lines() {
            if let Some((name, kind)) = line.strip_prefix("# TYPE ").and_then(|l| l.split_once(' '))
            {
                self.add(format!("{name}: {kind}"));
            }
            let Some((series, _)) = line.rsplit_once(' ').filter(|_| !line.starts_with('#')) else {
                continue;
            };
            let (name, labels) = series.split_once('{').unwrap_or((series, ""));
            let labels = labels.trim_end_matches("\"}").split("\",");
            let labels: BTreeMap<&str, &str> = labels.filter_map(|l| l.split_once("=\"")).collect();
            let names: Vec<&str> = labels.keys().copied().collect();
            self.add(format!("{name}{{{}}}", names.join(",")));
            for (label, value) in labels {
                // Which requests a process has made depends on the time of the scrape.
                if !is_in(FREE_LABELS, label) && !name.starts_with("ipam_operator_api_") {
                    self.add(format!("{name}{{{label}=\"{value}\"}}"));
                }
            }
        }
    }

    /// Adds the fields and the message of each action in a JSON log.
    pub fn audit_trail(&mut self, log: &str) {
        for line in log
            .lines()
            .filter_map(|l| serde_json::from_str::<Value>(l).ok())
        {
            let Some(action) = line["action"].as_str() else {
                continue;
            };
            // Only types, because the rules decide which addresses are released first.
            let mut fields = Self::default();
            fields.json(action, &line, false);
            self.promised
                .extend(fields.promised.into_iter().filter(|f| !f.contains(" = ")));
            self.add(format!("{action}: message = {}", line["message"]));
            self.add(format!("{action}: a field = {}", line["message"]));
            for value in line.as_object().into_iter().flat_map(|l| l.values()) {
                self.implied.insert(format!("{action}: a field = {value}"));
            }
        }
    }

    /// Adds the names in the first column of the tables of a page that is generated from the code.
    /// For a metric, also adds its type and labels.
    pub fn table(&mut self, page: &str, has_row: impl Fn(&[&str]) -> bool, columns: usize) {
        for line in page.lines().filter(|line| line.starts_with("| `")) {
            let cells: Vec<&str> = line.split('|').skip(1).map(str::trim).collect();
            if cells.len() > columns && has_row(&cells) {
                self.add(cells[..columns].join(" ").replace('`', "").trim());
            }
        }
    }

    /// Adds the names of the alerts and recording rules of a rule file.
    pub fn alerts(&mut self, rules: &str) {
        for line in rules.lines().map(|l| l.trim_start_matches([' ', '-'])) {
            if line.starts_with("alert: ") || line.starts_with("record: ") {
                self.add(line);
            }
        }
    }

    /// Adds the ways in which each flag of a help text can be given, its default and its variable.
    pub fn flags(&mut self, help: &str) {
        let mut sections: Vec<Vec<&str>> = Vec::new();
        for line in help.lines() {
            let text = line.trim_start();
            if (2..=6).contains(&(line.len() - text.len())) && text.starts_with('-') {
                sections.push(vec![text]);
            } else if let Some(section) = sections.last_mut().filter(|_| line != text) {
                section.push(text);
            }
        }
        for section in sections {
            self.flag(&section);
        }
    }

    fn flag(&mut self, lines: &[&str]) {
        let head = lines[0].split("  ").next().unwrap_or_default();
        let text = lines.join(" ");
        let note = |name: &str| Some(text.split_once(&format!("[{name}: "))?.1.split_once(']')?.0);
        let aliases = note("aliases").or(note("alias")).unwrap_or_default();
        let names = head.split([' ', ',', '[']).chain(aliases.split(", "));
        let listed = lines
            .iter()
            .filter_map(|l| l.strip_prefix("- ")?.split(':').next());
        let inline = note("possible values")
            .into_iter()
            .flat_map(|v| v.split(", "));
        let values: Vec<&str> = listed.chain(inline).collect();
        for name in names.filter(|name| name.starts_with('-')) {
            let name = name.trim_end_matches('.');
            if !head.contains('<') || head.contains('[') {
                self.add(name);
            }
            if head.contains('<') {
                self.add(format!("{name}=VALUE"));
            }
            if head.contains(">...") {
                self.add(format!("{name} VALUE VALUE"));
            }
            for value in &values {
                self.add(format!("{name}={value}"));
            }
            if let Some(default) = note("default") {
                self.add(format!("{name}: default {default}"));
            }
            if let Some(variable) = note("env").and_then(|v| v.split('=').next()) {
                self.add(format!("{name}: variable {variable}"));
            }
        }
    }
}
