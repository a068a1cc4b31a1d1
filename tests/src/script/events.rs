//! Kubernetes events that the operator sends during a script.

use ipam::{Clock as _, SystemClock};
use ipam_operator::clocks::RealClocks;
use ipam_operator::config::OperatorConfig;
use ipam_operator::config::file::FollowedConfig;
use ipam_operator::leadership::Leadership;
use ipam_operator::observe::events::{PendingEvent, Regarding};
use ipam_operator::operator::context::RunContext;
use tempfile::NamedTempFile;
use tokio::sync::mpsc;

/// Capacity of the event queue: more than any script sends between two expectations.
const EVENTS: usize = 1000;

/// The context of the main loop, as in the real process, with the events that were sent.
pub(super) struct ObservedEvents {
    pub(super) context: RunContext,
    file: NamedTempFile,
    notes: mpsc::Receiver<PendingEvent>,
    sent: Vec<PendingEvent>,
    /// Whether the script has expected an event.
    expected: bool,
}

impl Default for ObservedEvents {
    fn default() -> Self {
        let file = NamedTempFile::new().expect("a file can be written");
        write(&file, "");
        let configured = FollowedConfig::first(
            Default::default(),
            Some(file.path().into()),
            SystemClock.now(),
        )
        .expect("the defaults are valid");
        let clocks = RealClocks::starting_at(None);
        let (send, notes) = mpsc::channel(EVENTS);
        let context = RunContext::new(
            clocks,
            configured,
            Leadership::alone(clocks),
            send,
            false,
            Box::new(|_| {}),
        );
        Self {
            context,
            file,
            notes,
            sent: Vec::new(),
            expected: false,
        }
    }
}

impl ObservedEvents {
    /// Replaces the configuration file and reloads it. Returns the new configuration if the file is
    /// valid.
    pub(super) fn configure(&mut self, text: &str) -> Option<OperatorConfig> {
        write(&self.file, text);
        self.context
            .reload(SystemClock.now())
            .then(|| self.context.config.clone())
    }

    /// Checks that a script that expects some events has expected all of them.
    pub(super) fn end(&mut self) -> Result<(), String> {
        if self.expected {
            self.expect("none", "")
        } else {
            Ok(())
        }
    }

    /// Checks that exactly one event with this reason was sent about this object since the last
    /// successful check. With `: TEXT` after the object, the event's type, a comma and its whole
    /// text must match, too. The reason `none` checks that no unexpected event was sent.
    ///
    /// # Errors
    /// The events that were sent instead.
    pub(super) fn expect(&mut self, reason: &str, about: &str) -> Result<(), String> {
        self.expected = true;
        self.sent
            .extend(std::iter::from_fn(|| self.notes.try_recv().ok()));
        let (about, want) = about
            .split_once(": ")
            .map_or((about, None), |(about, text)| (about, Some(text)));
        let (matching, others): (Vec<PendingEvent>, Vec<PendingEvent>) =
            std::mem::take(&mut self.sent)
                .into_iter()
                .partition(|note| {
                    note.reason.as_str() == reason && object(&note.regarding) == about
                });
        self.sent = others;
        match &matching[..] {
            [] if reason == "none" && self.sent.is_empty() => Ok(()),
            [one] if want.is_none_or(|want| want == says(one)) => Ok(()),
            [one] => Err(format!("it says {}", says(one))),
            [] => Err(format!(
                "sent was {:?}",
                self.sent
                    .iter()
                    .map(|n| (n.reason.as_str(), object(&n.regarding), says(n)))
                    .collect::<Vec<_>>()
            )),
            many => Err(format!("sent {} times", many.len())),
        }
    }
}

fn says(note: &PendingEvent) -> String {
    format!(
        "{}, {}",
        if note.warning { "Warning" } else { "Normal" },
        note.text
    )
}

fn write(file: &NamedTempFile, keys: &str) {
    let text = format!(
        "apiVersion: ipam-operator/v1\nkind: OperatorConfig\n{}\n",
        keys.replace("; ", "\n")
    );
    std::fs::write(file.path(), text).expect("the file can be written");
}

fn object(regarding: &Regarding) -> String {
    match regarding {
        Regarding::Own => "operator".into(),
        Regarding::Node(name) => format!("node {name}"),
        Regarding::Pool(name) => format!("pool {name}"),
        Regarding::Namespace(name) => format!("namespace {name}"),
        Regarding::Pod(namespace, name) => format!("pod {namespace}/{name}"),
        Regarding::Cluster => "ClusterInformation".into(),
        Regarding::IpamConfig => "IPAMConfig".into(),
        Regarding::Controllers => "KubeControllersConfiguration".into(),
        Regarding::Lease => "Lease".into(),
    }
}
