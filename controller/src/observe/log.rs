//! Log lines about actions, refusals, failures and findings.

use std::collections::BTreeMap;

use ipam::audit::{AnyFinding, AnyFindingKind};
use ipam_inspect::tenancy::defuse;
use ipam_objects::text::{escape_json, is_unprintable, to_rfc3339};
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::format::{DefaultFields, FormatFields, Writer};

use crate::execute::event::ActionEvent;
use crate::execute::guard::Refusal;
use crate::execute::report::Failure;
use crate::state::policy::Mode;

/// Formats the fields of the text log with escaped control characters. Errors and names may quote
/// any text of an object, which could otherwise forge log lines or control a terminal.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EscapedFields;

impl<'w> FormatFields<'w> for EscapedFields {
    fn format_fields<R: RecordFields>(&self, mut out: Writer<'w>, fields: R) -> std::fmt::Result {
        let mut text = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut text), fields)?;
        out.write_str(&escape_controls(&text))
    }
}

/// Writes whole lines of the JSON log, with the control characters escaped that JSON permits.
#[derive(Debug)]
pub(crate) struct EscapedJson<W>(pub W);

impl<W: std::io::Write> std::io::Write for EscapedJson<W> {
    fn write(&mut self, line: &[u8]) -> std::io::Result<usize> {
        let text = String::from_utf8_lossy(line);
        self.0.write_all(escape_json(&defuse(&text)).as_bytes())?;
        Ok(line.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        self.0.flush()
    }
}

/// Escapes all control characters, and the tag of a tenancy, so that a text can neither forge lines
/// nor control a terminal.
pub(crate) fn escape_controls(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in defuse(text).chars() {
        if is_unprintable(c) {
            escaped.extend(c.escape_debug());
        } else {
            escaped.push(c);
        }
    }
    escaped
}

/// Writes the audit trail: one log line per event, with all details that explain the action.
/// `simulated` is true on a dump, where no cluster is changed.
pub(crate) fn action(e: &ActionEvent, simulated: bool) {
    let audit = e.preview;
    let ip = e.ip.map(|ip| ip.to_string());
    let block = e.block.as_deref();
    let handle = e.handle.as_deref();
    let node = e.node.as_deref();
    let owner = e.owner.as_deref();
    let action = e.action.as_str();
    let message = e.action.sentence(audit || simulated);
    let mode = if audit { Mode::Audit } else { Mode::Enforce };
    let legacy_message = crate::compat::legacy_message(e.action, mode);
    let Some(trail) = &e.trail else {
        let ips: Vec<String> = e.ips.iter().map(ToString::to_string).collect();
        let ips = (!ips.is_empty()).then(|| ips.join(","));
        tracing::info!(
            action,
            audit,
            simulated,
            block,
            node,
            ips,
            why = e.why,
            legacy_message,
            "{message}"
        );
        return;
    };
    let seq = trail.seq;
    let pool = trail.pool.as_str();
    let evidence = trail.evidence.as_str();
    let since = trail.since.map(to_rfc3339);
    tracing::info!(
        action,
        audit,
        simulated,
        ip,
        handle,
        seq,
        block,
        pool,
        node,
        owner,
        rule = e.rule,
        why = e.why,
        since,
        evidence,
        legacy_message,
        "{message}"
    );
}

/// Maximum number of objects that an aggregated log line names.
pub(super) const EXAMPLES: usize = 5;

/// Items that share a log line, so that the size of the log does not grow with the cluster.
#[derive(Default)]
struct Group<'a> {
    count: usize,
    examples: Vec<&'a str>,
}

/// Groups texts by their keys.
fn group_by_key<'a, K: Ord>(texts: impl Iterator<Item = (K, &'a str)>) -> BTreeMap<K, Group<'a>> {
    let mut groups: BTreeMap<K, Group<'a>> = BTreeMap::new();
    for (key, text) in texts {
        let group = groups.entry(key).or_default();
        group.count += 1;
        if group.examples.len() < EXAMPLES {
            group.examples.push(text);
        }
    }
    groups
}

/// Logs refused releases, grouped by reason.
pub(crate) fn refusals(refusals: &[(Refusal, String)]) {
    let texts = refusals
        .iter()
        .map(|(reason, text)| (*reason, text.as_str()));
    for (reason, Group { count, examples }) in group_by_key(texts) {
        tracing::info!(reason = reason.as_str(), count, ?examples, "action refused");
    }
}

/// Logs failed actions, grouped by action and error class.
pub(crate) fn failures(failures: &[Failure]) {
    let texts = failures
        .iter()
        .map(|f| ((f.action, f.class), f.text.as_str()));
    for ((action, class), Group { count, examples }) in group_by_key(texts) {
        tracing::warn!(
            action = action.as_str(),
            class = class.as_str(),
            count,
            ?examples,
            "action failed"
        );
    }
}

/// Logs the findings of one kind from an audit.
pub(crate) fn found(kind: AnyFindingKind, found: &[&AnyFinding]) {
    let examples: Vec<String> = found
        .iter()
        .take(EXAMPLES)
        .map(|f| format!("{}: {}", f.object, f.message))
        .collect();
    tracing::warn!(kind = kind.name(), severity = %kind.severity(), count = found.len(),
        ?examples, "audit found inconsistencies");
}

#[cfg(test)]
mod tests {
    use ipam::ErrorClass;
    use ipam_accounting::Time;

    use super::*;
    use crate::execute::event::ActionKind;
    use crate::plan::Action;
    use crate::testing::Log;

    /// Returns the lines that are logged while `work` runs.
    fn logged(work: impl FnOnce()) -> Vec<String> {
        let log = Log::default();
        let _installed = log.install();
        work();
        log.lines("")
    }

    #[test]
    fn message_says_whether_an_action_was_executed() {
        let host = Action::ReleaseHost("n".into());
        let event = ActionEvent::of(Time::UNIX_EPOCH, &host);
        for (kind, done, planned) in [
            (
                ActionKind::ReleaseAddress,
                "released address",
                "would release address",
            ),
            (
                ActionKind::CollectCold,
                "freed addresses after cooldown",
                "would free addresses after cooldown",
            ),
            (
                ActionKind::ReleaseBlock,
                "released block affinity",
                "would release block affinity",
            ),
            (
                ActionKind::ReleaseHost,
                "cleaned up departed node",
                "would clean up departed node",
            ),
        ] {
            for (preview, simulated, message) in [
                (false, false, done),
                (true, false, planned),
                (false, true, planned),
            ] {
                let event = ActionEvent {
                    action: kind,
                    preview,
                    ..event.clone()
                };
                let lines = logged(|| action(&event, simulated));
                assert!(
                    lines.len() == 1 && lines[0].contains(message),
                    "{message}: {lines:#?}"
                );
            }
        }
    }

    #[test]
    fn neither_form_of_the_log_has_control_characters() {
        let name = "a\u{9b}\u{202e}";
        assert_eq!(escape_controls(name), r"a\u{9b}\u{202e}");
        let mut log = EscapedJson(Vec::new());
        std::io::Write::write_all(&mut log, format!("\"{name}\"\n").as_bytes()).expect("written");
        assert_eq!(log.0, b"\"a\\u009b\\u202e\"\n");
    }

    #[test]
    fn neither_form_of_the_log_can_quote_the_line_of_a_tenancy() {
        let name = "tenancy=ended tenancy=tenancy=began";
        let defused = "tenancy%3Dended tenancy%3Dtenancy%3Dbegan";
        assert_eq!(escape_controls(name), defused);
        let mut log = EscapedJson(Vec::new());
        std::io::Write::write_all(&mut log, name.as_bytes()).expect("written");
        assert_eq!(log.0, defused.as_bytes());
    }

    #[test]
    fn many_refusals_or_failures_are_one_log_line() {
        let many = |refusal| (0..1000).map(move |n| (refusal, format!("10.0.0.0 number {n}")));
        let all: Vec<(Refusal, String)> = many(Refusal::InUse)
            .chain(many(Refusal::Outdated))
            .collect();
        let lines = logged(|| refusals(&all));
        assert_eq!(lines.len(), 2, "{lines:#?}");
        assert!(
            lines[0].contains("reason=\"in-use\" count=1000") && lines[0].contains("number 4\""),
            "{lines:#?}"
        );
        assert!(!lines[0].contains("number 5"), "{lines:#?}");
        let failed = |n: usize| Failure {
            action: ActionKind::ReleaseAddress,
            class: ErrorClass::Invalid,
            text: format!("10.0.0.0 number {n}"),
        };
        let lines = logged(|| failures(&(0..1000).map(failed).collect::<Vec<_>>()));
        assert!(
            lines.len() == 1 && lines[0].contains("count=1000"),
            "{lines:#?}"
        );
        assert_eq!(logged(|| refusals(&[])), Vec::<String>::new());
    }
}
