//! What to do about a problem, and the one place that turns a command into a line for a shell.

pub mod changes;

use ipam::audit::Assigner;
use ipam_objects::text::{one_line, quoted};
use serde::{Deserialize, Serialize};

use crate::runbooks;

/// One thing to do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    /// What to do, as an imperative clause without a full stop.
    pub text: String,
    /// What to make sure of first, each as a clause that follows "make sure that".
    #[serde(
        rename = "first",
        default,
        skip_serializing_if = "Vec::is_empty",
        with = "one_text"
    )]
    pub conditions: Vec<String>,
    /// What it achieves, as a clause that follows "this".
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub effect: Option<String>,
    /// What has the effect, as the start of a sentence. The default is "This".
    #[serde(skip)]
    pub subject: Option<&'static str>,
    /// Number of waiting pods that get their addresses after this step, according to its simulation.
    #[serde(skip)]
    pub starts_pods: Option<usize>,
    /// The command that does it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub command: Option<Command>,
    /// A line for the user's values file. The text says where it belongs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub yaml: Option<String>,
}

impl Step {
    /// Returns a step for which there is no command.
    pub fn say(text: impl Into<String>) -> Self {
        Self {
            text: text.into(),
            conditions: Vec::new(),
            effect: None,
            subject: None,
            starts_pods: None,
            command: None,
            yaml: None,
        }
    }

    /// Returns a step with a command.
    pub fn run(text: impl Into<String>, command: Command) -> Self {
        Self {
            command: Some(command),
            ..Self::say(text)
        }
    }

    /// Returns the step for a cause whose remedy cannot be tried.
    pub(crate) fn see(text: impl std::fmt::Display, runbook: &str) -> Self {
        Self::say(format!("{text}. See {runbook}"))
    }

    /// Returns the step that leaves the advice to `doctor`, which reads all that a trial needs.
    pub fn ask_doctor(text: impl Into<String>) -> Self {
        Self::run(text, Command::ipamctl("doctor"))
    }

    /// Adds what the step achieves.
    #[must_use]
    pub fn with_effect(mut self, effect: impl Into<String>) -> Self {
        self.effect = Some(effect.into());
        self
    }

    /// Links the runbook for pods that keep data, if the step leads to the replacement of such a pod.
    #[must_use]
    pub(crate) fn with_data_link(mut self, keeps_data: bool) -> Self {
        if keeps_data {
            self.text += &format!(" (for pods that keep data, see {})", runbooks::DATA);
        }
        self
    }

    /// Sets what has the effect.
    #[must_use]
    pub(crate) fn with_subject(mut self, subject: &'static str) -> Self {
        self.subject = Some(subject);
        self
    }

    /// Adds what a person must make sure of first, unless the step has that condition already.
    #[must_use]
    pub fn after_checking(mut self, that: impl Into<String>) -> Self {
        let that: String = that.into();
        if !self.conditions.contains(&that) {
            self.conditions.push(that);
        }
        self
    }

    /// Returns all conditions as one text, which is their form in JSON; `None` if there are none.
    pub fn joined_conditions(&self) -> Option<String> {
        (!self.conditions.is_empty()).then(|| one_text::join(&self.conditions))
    }

    /// Adds to the last of some steps what they achieve, as a clause that follows "this".
    pub(crate) fn achieving(mut steps: Vec<Self>, achieves: &str) -> Vec<Self> {
        if let Some(last) = steps.last_mut() {
            last.effect = Some(achieves.into());
        }
        steps
    }

    /// Returns the lines that follow the action: what to check before it, and what it achieves.
    pub fn remarks(&self) -> Vec<String> {
        let first = self
            .conditions
            .iter()
            .enumerate()
            .map(|(at, that)| match at {
                0 => format!("First make sure that {that}"),
                _ => format!("Also make sure that {that}"),
            });
        let subject = self.subject.unwrap_or("This");
        let effect = self
            .effect
            .iter()
            .map(|effect| format!("{subject} {effect}"));
        first.chain(effect).collect()
    }

    /// Returns the action, the remarks and the YAML, for outputs that have one text for a step.
    pub fn instruction(&self) -> String {
        let mut parts = vec![self.text.clone()];
        parts.extend(self.remarks());
        if let Some(yaml) = &self.yaml {
            parts.push(format!("The line is `{yaml}`"));
        }
        parts.join(". ")
    }

    /// Returns the whole step as one text, with the command between backticks.
    pub fn clause(&self, target: &Target) -> String {
        match &self.command {
            Some(command) if self.remarks().is_empty() => {
                format!("{}: `{}`", self.text, command.line(target))
            }
            Some(command) => format!(
                "{}. Command: `{}`",
                self.instruction(),
                command.line(target)
            ),
            None => self.instruction(),
        }
    }

    /// Returns several steps as one text, for outputs that have one text for the remedy.
    pub fn joined(steps: &[Self], target: &Target) -> String {
        let mut clauses = steps.iter().map(|step| step.clause(target));
        let first = clauses.next().unwrap_or_default();
        clauses.fold(first, |all, next| format!("{all}. {}", capitalized(&next)))
    }
}

/// Returns a clause as the start of a sentence. A name such as `calico-node` keeps its spelling.
pub fn capitalized(clause: &str) -> String {
    let mut text = clause.to_owned();
    let first_word = clause.split([' ', ',', ':']).next().unwrap_or_default();
    if !first_word.is_empty() && first_word.bytes().all(|byte| byte.is_ascii_lowercase()) {
        text[..1].make_ascii_uppercase();
    }
    text
}

/// Writes the conditions of a step as the one text that the JSON of the operator has for them.
mod one_text {
    use serde::{Deserialize as _, Deserializer, Serializer};

    pub(super) fn join(conditions: &[String]) -> String {
        conditions.join(". Also make sure that ")
    }

    pub(super) fn serialize<S: Serializer>(
        conditions: &[String],
        to: S,
    ) -> Result<S::Ok, S::Error> {
        to.serialize_str(&join(conditions))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<String>, D::Error> {
        Ok(Option::<String>::deserialize(from)?.into_iter().collect())
    }
}

/// Maximum number of commands of one sort.
pub(crate) const MAX_COMMANDS: usize = 5;

/// Returns the first steps, and one that stands for the others.
pub(crate) fn first_steps(steps: impl IntoIterator<Item = Step>) -> Vec<Step> {
    let mut steps: Vec<Step> = steps.into_iter().take(MAX_COMMANDS + 1).collect();
    if steps.len() > MAX_COMMANDS {
        let again = Command::ipamctl("check --only findings");
        steps[MAX_COMMANDS] = Step::run("get the commands for the remaining findings", again);
    }
    steps
}

/// How the user has named the cluster or dump, so that a pasted command concerns the same one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Target {
    /// Value of `--kubeconfig`.
    pub kubeconfig: Option<String>,
    /// Value of `--context`.
    pub context: Option<String>,
    /// Value of `--api-group`.
    pub api_group: Option<String>,
    /// Values of `--from`. Only the commands of `ipamctl` that write nothing get them.
    pub files: Vec<String>,
    /// Value of `--config`, without which a command would not know the opt-outs of that file.
    pub config: Option<String>,
    /// Value of `--assigned-by`.
    pub assigned_by: Option<Assigner>,
}

/// A command of `ipamctl` or `kubectl`. It never has `--yes` or `--force`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Command {
    /// The program and its arguments, without quotes, and without the options of a [`Target`].
    pub argv: Vec<String>,
    /// Text for its standard input.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub input: Option<String>,
    /// Parts of the arguments that a person must replace, such as `CIDR`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub placeholders: Vec<String>,
}

/// What a person replaces by a range of addresses.
const RANGE: &str = "CIDR";

/// The commands of `ipamctl` that also work on a dump.
const READERS: [&str; 10] = [
    "check", "doctor", "drain", "explain", "history", "room", "show", "simulate", "stuck", "top",
];

/// The commands of `ipamctl` that have the option `--config`.
const CONFIGURED: [&str; 7] = [
    "check", "doctor", "drain", "explain", "release", "repair", "split",
];

/// The commands of `ipamctl` that have the option `--assigned-by`.
const TOLD_THE_ASSIGNER: [&str; 4] = ["adopt", "check", "doctor", "simulate"];

impl Command {
    /// Returns a command of `ipamctl` that only reads, with fixed words between spaces:
    /// `"check --only leaked"`. Those that write come from [`changes`], which a test enforces.
    pub fn ipamctl(words: &'static str) -> Self {
        Self::new("ipamctl").words(words)
    }

    /// Does the same for `kubectl`.
    pub fn kubectl(words: &'static str) -> Self {
        Self::new("kubectl").words(words)
    }

    fn new(program: &str) -> Self {
        Self {
            argv: vec![program.into()],
            input: None,
            placeholders: Vec::new(),
        }
    }

    /// Adds fixed words between spaces.
    #[must_use]
    pub fn words(mut self, words: &'static str) -> Self {
        self.argv.extend(words.split_whitespace().map(Into::into));
        self
    }

    /// Adds one argument that may come from a cluster. It never becomes an option.
    #[must_use]
    pub fn value(mut self, value: impl ToString) -> Self {
        let value = one_line(&value.to_string()).into_owned();
        self.argv.push(match value.strip_prefix('-') {
            Some(rest) => format!("\u{fffd}{rest}"),
            None => value,
        });
        self
    }

    /// Adds several arguments that may come from a cluster.
    #[must_use]
    pub fn values<T: ToString>(self, values: impl IntoIterator<Item = T>) -> Self {
        values.into_iter().fold(self, Self::value)
    }

    /// Returns the command that tries a new pool, whose range a person must supply.
    pub(crate) fn simulate_pool(name: &str) -> Self {
        Self::ipamctl("simulate --add-pool").with_range(&format!("{name}="))
    }

    /// Returns the command that tries a reservation, whose range a person must supply.
    pub(crate) fn simulate_reservation() -> Self {
        Self::ipamctl("simulate --reserve").with_range("")
    }

    /// Only `simulate` gets a placeholder for a range, so none can reach a server.
    fn with_range(mut self, before: &str) -> Self {
        self.placeholders.push(RANGE.into());
        self.value(format!("{before}{RANGE}"))
    }

    /// Returns whether the command acts on a cluster, even if the diagnosis is that of a dump.
    pub fn needs_cluster(&self) -> bool {
        let reads = |name: &String| READERS.contains(&name.as_str());
        !(self.is_ipamctl() && self.argv.get(1).is_some_and(reads))
    }

    /// Returns whether the command releases or repairs IPAM objects.
    pub(crate) fn cleans_up(&self) -> bool {
        [
            changes::release(),
            changes::repair(),
            changes::delete_affinity(),
        ]
        .iter()
        .any(|command| self.argv.starts_with(&command.argv))
    }

    /// Returns whether the command releases addresses, handles or blocks.
    pub(crate) fn releases(&self) -> bool {
        self.argv.starts_with(&changes::release().argv)
    }

    fn is_ipamctl(&self) -> bool {
        self.argv.first().is_some_and(|name| name == "ipamctl")
    }

    /// Returns the program and all of its arguments.
    pub fn argv_for(&self, target: &Target) -> Vec<String> {
        let mut options = Vec::new();
        let mut add = |option: &str, value: &Option<String>| {
            options.extend(value.iter().map(|value| format!("{option}={value}")));
        };
        add("--kubeconfig", &target.kubeconfig);
        add("--context", &target.context);
        if self.is_ipamctl() {
            add("--api-group", &target.api_group);
            let name = self.argv.get(1).map_or("", String::as_str);
            if CONFIGURED.contains(&name) {
                add("--config", &target.config);
            }
            let has_answer = self.argv.iter().any(|word| word == "--assigned-by");
            if TOLD_THE_ASSIGNER.contains(&name) && !has_answer {
                let assigner = target.assigned_by.map(|one| one.name().into());
                add("--assigned-by", &assigner);
            }
        }
        if !self.needs_cluster() {
            for file in &target.files {
                // Standard input is used up, and without the option a cluster would be read.
                let file = if file == "-" { "FILE" } else { file.as_str() };
                options.push(format!("--from={file}"));
            }
        }
        [self.argv.clone(), options].concat()
    }

    /// Returns the command as one line for a POSIX shell.
    pub fn line(&self, target: &Target) -> String {
        self.lines(target, usize::MAX).concat()
    }

    /// Returns the command for a POSIX shell in lines of at most `width` characters, unless a word
    /// is longer. The lines may be indented.
    pub fn lines(&self, target: &Target, width: usize) -> Vec<String> {
        let mut lines = Lines::new(width);
        if let Some(input) = &self.input {
            // A line may end within the quotes, because JSON allows white space after a comma.
            let text = format!("echo '{}' |", one_line(input).replace('\'', r"'\''"));
            for part in split_after_commas(&text) {
                lines.add(part, "");
            }
        }
        let mut end = "";
        for word in self.argv_for(target) {
            lines.add(&shell_word(&word), end);
            end = " \\";
        }
        lines.all
    }
}

/// Splits JSON at each space that follows a comma, except within a string such as a selector.
fn split_after_commas(json: &str) -> Vec<&str> {
    let mut parts = Vec::new();
    let mut start = 0;
    let mut is_quoted = false;
    let mut is_escaped = false;
    for (at, c) in json.char_indices() {
        match c {
            _ if is_escaped => is_escaped = false,
            '\\' => is_escaped = true,
            '"' => is_quoted = !is_quoted,
            ' ' if !is_quoted && json[..at].ends_with(',') => {
                parts.push(&json[start..at]);
                start = at + 1;
            }
            _ => {}
        }
    }
    parts.push(&json[start..]);
    parts
}

/// Quotes an argument, but not the name of an option.
fn shell_word(word: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_./:=,".contains(c);
    if !word.is_empty() && word.chars().all(is_plain) {
        return word.into();
    }
    match word.split_once('=') {
        Some((option, value)) if option.starts_with("--") && option.chars().all(is_plain) => {
            format!("{option}={}", quoted(value))
        }
        _ => quoted(word),
    }
}

/// Lines of a command, which are filled word by word.
struct Lines {
    all: Vec<String>,
    width: usize,
}

impl Lines {
    fn new(width: usize) -> Self {
        Self {
            all: Vec::new(),
            // Room for the end of a line that is continued.
            width: width.saturating_sub(2),
        }
    }

    /// Adds a word. If it starts a new line, the one before ends with `end`.
    fn add(&mut self, word: &str, end: &str) {
        let Some(last) = self.all.last_mut() else {
            return self.all.push(word.into());
        };
        if last.chars().count() + 1 + word.chars().count() <= self.width {
            last.push(' ');
            last.push_str(word);
        } else {
            last.push_str(end);
            self.all.push(format!("  {word}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_does_not_wait_for_standard_input() {
        let target = Target {
            files: vec!["-".into(), "pods.yaml".into()],
            ..Target::default()
        };
        let line = Command::ipamctl("check").line(&target);
        assert_eq!(line, "ipamctl check --from=FILE --from=pods.yaml");
    }

    #[test]
    fn an_input_is_folded_between_its_fields_but_not_within_a_string() {
        let input = r#"{"a": {"b": 1}, "c": "zone in {\"x\", \"y\"}", "d": 2}"#;
        let command = Command {
            input: Some(input.into()),
            ..Command::new("kubectl").words("create")
        };
        let want = [
            r#"echo '{"a": {"b": 1},"#,
            r#"  "c": "zone in {\"x\", \"y\"}","#,
            r#"  "d": 2}' |"#,
            "  kubectl create",
        ];
        assert_eq!(command.lines(&Target::default(), 20), want);
    }
}
