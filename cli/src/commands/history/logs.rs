//! Reads the operator's logs: exported ones, and those of its pods.

use std::collections::BTreeSet;
use std::io::{self, BufRead};
use std::path::PathBuf;
use std::time::Duration;

use chrono::TimeDelta;
use ipam::{Clock as _, MonotonicClock, StoreError, SystemClock};
use ipam_accounting::Time;
use ipam_client::pod_logs::{self, PodLog};
use ipam_dump::input::read_log;
use ipam_inspect::tenancy::LogReader;
use tokio::time::{MissedTickBehavior, interval};

use super::HistoryArgs;
use crate::Error;
use crate::output::note;
use crate::snapshot::ClusterClient;

/// Time within which an operator that observes confirms any moment in a marker.
const NEXT_MARKER: Duration = Duration::from_secs(50);
/// Age of the end of the logs from which no further marker is expected.
const STALE: TimeDelta = TimeDelta::minutes(2);
/// Interval at which the logs of pods are read again meanwhile.
const POLL: Duration = Duration::from_secs(2);

/// Reads exported logs. A part that cannot be read causes only a note, because the numbers of the
/// lines show what is missing.
///
/// # Errors
/// A path cannot be opened.
pub(super) fn read_files(paths: &[PathBuf], reader: &mut LogReader) -> Result<(), Error> {
    for path in paths {
        let read = read_log(path, &mut |name, text| {
            if let Err(e) = text.and_then(|text| read_text(text, reader)) {
                note(format_args!(
                    "note: {name} could only be read in part ({e})"
                ));
            }
            reader.end_of_log();
        });
        read.map_err(|e| Error::File(path.display().to_string(), e))?;
    }
    Ok(())
}

fn read_text(text: &mut dyn BufRead, reader: &mut LogReader) -> io::Result<()> {
    loop {
        let bytes = text.fill_buf()?;
        let length = bytes.len();
        if length == 0 {
            return Ok(());
        }
        reader.feed(bytes);
        text.consume(length);
    }
}

/// The logs of the operator's pods that can be read and may still grow.
pub(super) struct PodLogs<'a> {
    cluster: &'a ClusterClient,
    growing: Vec<PodLog>,
    /// Started before the logs were read.
    clock: MonotonicClock,
}

impl<'a> PodLogs<'a> {
    /// Finds and reads the logs. A note names them, and those that cannot be read.
    ///
    /// # Errors
    /// There are such pods in several namespaces.
    pub(super) fn read(
        cluster: &'a ClusterClient,
        args: &HistoryArgs,
        reader: &mut LogReader,
    ) -> Result<Self, Error> {
        let mut pods = Self {
            cluster,
            growing: Vec::new(),
            clock: MonotonicClock::start(),
        };
        for log in find(cluster, args)? {
            match pods.read_one(&log, None, reader) {
                Err(e) => note(format_args!("note: {log} cannot be read ({e})")),
                Ok(()) if log.is_previous => {}
                Ok(()) => pods.growing.push(log),
            }
        }
        if !pods.growing.is_empty() {
            let name = |log: &PodLog| format!("{}/{}", log.namespace, log.pod);
            let names: Vec<String> = pods.growing.iter().map(name).collect();
            note(format_args!("note: read the logs of {}", names.join(", ")));
        }
        Ok(pods)
    }

    fn read_one(
        &self,
        log: &PodLog,
        last: Option<Duration>,
        reader: &mut LogReader,
    ) -> Result<(), StoreError> {
        let connection = self.cluster.store.connection();
        let mut feed = |bytes: &[u8]| reader.feed(bytes);
        let read = self.cluster.wait(log.read(connection, last, &mut feed));
        reader.end_of_log();
        read
    }

    /// Reads new lines until `is_enough` says so, or the next marker is overdue. `end` is the time
    /// up to which the logs are complete.
    pub(super) fn follow(
        &self,
        end: Time,
        reader: &mut LogReader,
        mut is_enough: impl FnMut(&LogReader) -> bool,
    ) {
        if self.growing.is_empty() || SystemClock.now() - end > STALE {
            return;
        }
        note(format_args!(
            "note: waiting up to {} s for the operator to confirm that no address has just been \
             released",
            NEXT_MARKER.as_secs()
        ));
        let deadline = self.clock.elapsed() + NEXT_MARKER;
        let mut ticks = self.cluster.wait(async { interval(POLL) });
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while self.clock.elapsed() < deadline {
            self.cluster.wait(ticks.tick());
            for log in &self.growing {
                // After a failure, the answer says where the logs end.
                drop(self.read_one(log, Some(self.clock.elapsed() + 2 * POLL), reader));
            }
            if is_enough(reader) {
                return;
            }
        }
    }
}

fn find(cluster: &ClusterClient, args: &HistoryArgs) -> Result<Vec<PodLog>, Error> {
    let namespace = args.operator_namespace.as_deref();
    let logs = match cluster.wait(pod_logs::find(&cluster.store, namespace, &args.selector)) {
        Ok(logs) => logs,
        Err(e) => {
            note(format_args!(
                "note: the operator's pods cannot be listed, so their logs were not read ({e})"
            ));
            return Ok(Vec::new());
        }
    };
    // Whoever may create a pod can give it these labels, and let it print anything.
    let namespaces: BTreeSet<&str> = logs.iter().map(|log| log.namespace.as_str()).collect();
    if namespaces.len() > 1 {
        return Err(Error::Refused(format!(
            "pods with the labels {} are in several namespaces ({}). Specify the operator's \
             namespace with --operator-namespace",
            args.selector,
            Vec::from_iter(namespaces).join(", ")
        )));
    }
    if logs.is_empty() && args.logs.is_empty() {
        note(format_args!(
            "note: no pod has the labels {}. Specify the operator's labels with --selector, or \
             pass its logs with --logs",
            args.selector
        ));
    }
    Ok(logs)
}
