//! Writes the lines of tenancies to standard error, on a thread of its own.
//!
//! They look like the other lines of the log, but do not pass through `tracing`: no log level can
//! silence them, and only they may contain their tag.
//!
//! So `ipamctl history` finds the lines in any wrapper without parsing the wrapper. The lines are
//! numbered, because a log that was rotated or filtered would look like a log in which nothing
//! happened. Standbys write them too, so that a failover leaves no gap.

use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use chrono::SecondsFormat;
use ipam::{Clock as _, SystemClock};
use ipam_accounting::Time;
use ipam_inspect::tenancy::{Line, Sink};
use tokio::sync::mpsc;

use crate::threads::{OwnThread, ThreadError, spawn_with_runtime};

/// Target of the lines.
const TARGET: &str = "ipam_tenancy";
/// Number of lines that can wait to be written: those of three passes of the largest size.
const CAPACITY: usize = 30_000;

/// The queue of the lines.
#[derive(Clone, Debug)]
pub struct TenancyLog {
    queue: mpsc::Sender<Line>,
    dropped: Arc<AtomicU64>,
}

impl TenancyLog {
    /// Starts to write to `out`. The thread ends when all clones and sinks are dropped, and their
    /// lines are written.
    ///
    /// # Errors
    /// The thread cannot be started.
    pub fn start(
        mut out: impl Write + Send + 'static,
        is_json: bool,
    ) -> Result<(Self, OwnThread<()>), ThreadError> {
        let (queue, mut lines) = mpsc::channel::<Line>(CAPACITY);
        let dropped = Arc::<AtomicU64>::default();
        let unwritten = dropped.clone();
        let thread = spawn_with_runtime("tenancies", move || async move {
            while let Some(line) = lines.recv().await {
                let text = formatted(&line, SystemClock.now(), is_json);
                if out.write_all(text.as_bytes()).is_err() {
                    unwritten.fetch_add(1, Relaxed);
                }
            }
        })?;
        Ok((Self { queue, dropped }, thread))
    }

    /// Returns an entrance to the queue, which drops a line rather than wait.
    pub fn sink(&self) -> Sink {
        let Self { queue, dropped } = self.clone();
        Box::new(move |line| {
            let has_room = queue.try_send(line).is_ok();
            dropped.fetch_add(u64::from(!has_room), Relaxed);
            has_room
        })
    }

    /// Returns the number of lines for which the queue had no room, or whose write failed.
    pub fn dropped(&self) -> u64 {
        self.dropped.load(Relaxed)
    }
}

fn formatted(line: &Line, now: Time, is_json: bool) -> String {
    let now = now.to_rfc3339_opts(SecondsFormat::Micros, true);
    if is_json {
        // A line has no character that JSON escapes.
        let fields = format!(r#""level":"INFO","message":"{line}","target":"{TARGET}""#);
        format!("{{\"timestamp\":\"{now}\",{fields}}}\n")
    } else {
        format!("{now}  INFO {TARGET}: {line}\n")
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader};

    use ipam_inspect::tenancy::{Event, LineId, Marker, MarkerKind};
    use serde_json::Value;

    use super::*;

    fn line(number: u64) -> Line {
        let marker = Marker {
            kind: MarkerKind::Observing,
            at: Time::UNIX_EPOCH,
            since: Time::UNIX_EPOCH,
            through: Time::UNIX_EPOCH,
            dropped: 0,
            unread: Vec::new(),
        };
        Line {
            event: Event::Marker(marker),
            cluster: "a \"b\"\n\\".into(),
            id: LineId {
                observer: 1,
                number,
            },
        }
    }

    #[test]
    fn output_that_nobody_reads_drops_lines_and_never_waits() {
        let (reader, writer) = std::io::pipe().expect("a pipe");
        let (log, _thread) = TenancyLog::start(writer, true).expect("starts");
        let mut sink = log.sink();
        let offered = 2 * CAPACITY as u64;
        let taken: Vec<u64> = (0..offered).filter(|n| sink(line(*n))).collect();
        assert!(taken.len() >= CAPACITY && log.dropped() > 0);
        assert_eq!(taken.len() as u64 + log.dropped(), offered);

        drop((log, sink));
        let written: Vec<_> = BufReader::new(reader).lines().collect();
        assert_eq!(written.len(), taken.len());
        for (text, number) in written.into_iter().zip(taken) {
            let json: Value = serde_json::from_str(&text.expect("read")).expect("JSON");
            assert_eq!(json["message"], line(number).to_string());
            assert_eq!(json["target"], TARGET);
        }
    }
}
