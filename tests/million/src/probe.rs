//! HTTP probes like those of a kubelet, with a new connection for each, and sums of metrics.

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use ipam::MonotonicClock;

/// Timeout of a probe.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Pause between two health probes.
const EVERY: Duration = Duration::from_millis(50);

/// Requests a path; returns the status code and the body.
///
/// # Errors
/// There is no response.
pub fn ask(port: u16, path: &str) -> std::io::Result<(u16, String)> {
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    let mut stream = TcpStream::connect_timeout(&address, TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.set_write_timeout(Some(TIMEOUT))?;
    write!(
        stream,
        "GET {path} HTTP/1.0\r\nHost: localhost\r\nConnection: close\r\n\r\n"
    )?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    let (head, body) = answer
        .split_once("\r\n\r\n")
        .ok_or(std::io::ErrorKind::InvalidData)?;
    let code = head
        .split(' ')
        .nth(1)
        .and_then(|code| code.parse().ok())
        .ok_or(std::io::ErrorKind::InvalidData)?;
    Ok((code, body.to_owned()))
}

/// Results of the health probes.
#[derive(Clone, Debug, Default)]
pub struct Health {
    /// Number of probes since the first one that was answered.
    pub asked: u64,
    /// Longest duration of a probe, and the time of that probe.
    pub longest: (Duration, Duration),
    /// Probes that were not answered with 200 after the first answer, with their times.
    pub failed: Vec<(Duration, String)>,
}

/// Probes `/healthz` until `stop` ends. Failures before the first answer do not count, because the
/// process is not listening yet.
pub fn watch_health(port: u16, clock: MonotonicClock, stop: &Receiver<()>) -> Health {
    let (mut health, mut listening) = (Health::default(), false);
    while stop.recv_timeout(EVERY) == Err(RecvTimeoutError::Timeout) {
        let at = clock.elapsed();
        let answer = ask(port, "/healthz");
        let took = clock.elapsed() - at;
        listening |= answer.is_ok();
        if !listening {
            continue;
        }
        health.asked += 1;
        health.longest = health.longest.max((took, at));
        match answer {
            Ok((200, _)) => {}
            Ok((code, body)) => health.failed.push((at, format!("{code}: {}", body.trim()))),
            Err(e) => health.failed.push((at, e.to_string())),
        }
    }
    health
}

/// Returns the sum of all series of a name; labels that a series must have follow the name, as
/// `name{kind="x"`. A missing series counts as 0.
pub fn sum(page: &str, series: &str) -> f64 {
    sum_if_present(page, series).unwrap_or_default()
}

/// Returns the [`sum`] for a row of a report, in which a missing series must not pass for 0.
pub fn reading(page: &str, series: &str) -> String {
    sum_if_present(page, series).map_or_else(|| "no such series".into(), |sum| sum.to_string())
}

/// Returns the [`sum`], or `None` if the page has no such series.
pub fn sum_if_present(page: &str, series: &str) -> Option<f64> {
    let value = |line: &str| {
        let rest = line.strip_prefix(series)?;
        rest.starts_with(['{', ' ', ',', '}'])
            .then(|| rest.rsplit_once(' ')?.1.parse::<f64>().ok())
            .flatten()
    };
    page.lines()
        .filter_map(value)
        .reduce(|sum, value| sum + value)
}

#[cfg(test)]
mod tests {
    use super::{reading, sum};

    #[test]
    fn a_missing_series_does_not_read_as_zero() {
        let page = "a{k=\"1\"} 0\na{k=\"2\"} 0\n# HELP b x\nb_total 0\n";
        assert_eq!(reading(page, "a"), "0");
        assert_eq!(reading(page, "b"), "no such series");
    }

    #[test]
    fn series_are_added_up_by_name_and_first_label() {
        let page = "# HELP a x\na{k=\"1\",l=\"2\"} 3\na{k=\"2\"} 4\na_total 5\nb 6\n";
        assert_eq!(
            (sum(page, "a"), sum(page, "b"), sum(page, "c")),
            (7.0, 6.0, 0.0)
        );
        assert_eq!(sum(page, "a{k=\"1\""), 3.0);
    }
}
