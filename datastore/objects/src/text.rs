//! Durations, times, addresses and names as text: in Kubernetes objects, as users type them, and in
//! output.

mod kinds;
mod moment;
mod shown;
mod typed;

use std::net::IpAddr;

use chrono::{DateTime, SecondsFormat, TimeDelta, Utc};
use ipam_accounting::reserved::parse_padded_cidr;
use ipnet::{IpNet, Ipv4Net};

pub use self::kinds::{ObjectKind, namespace_name, node_name, pool_name, pool_or_cidr};
pub use self::moment::{Moment, MomentError, moment};
pub use self::shown::{any_of, escape_json, is_unprintable, one_line, quoted};
pub use self::typed::{
    BOOLEANS, DURATION_UNITS, boolean, cidr, duration, integer, ip, listen_address, share, time,
    url,
};

/// Parses a duration in Go's text form, such as `1h30m`, `15m0s` or `0s`. Returns `None` if the
/// text is not a duration.
pub fn go_duration(text: &str) -> Option<TimeDelta> {
    sum_of_units(text, |name| {
        if !matches!(name, "ns" | "us" | "µs" | "ms" | "s" | "m" | "h") {
            return None;
        }
        let (_, nanoseconds) = DURATION_UNITS
            .iter()
            .find(|(names, _)| names.contains(&name))?;
        Some(*nanoseconds)
    })
}

/// Parses a sign and a sequence of numbers, each with a unit whose nanoseconds `unit` returns.
fn sum_of_units(text: &str, unit: impl Fn(&str) -> Option<f64>) -> Option<TimeDelta> {
    let (sign, mut rest) = match text.strip_prefix('-') {
        Some(rest) => (-1.0, rest),
        None => (1.0, text.strip_prefix('+').unwrap_or(text)),
    };
    if rest == "0" {
        return Some(TimeDelta::zero());
    }
    let in_number = |c: char| c.is_ascii_digit() || c == '.';
    let mut nanos = 0.0;
    loop {
        let (number, after) = rest.split_at(rest.find(|c| !in_number(c))?);
        let (name, after) = after.split_at(after.find(in_number).unwrap_or(after.len()));
        nanos += number.parse::<f64>().ok()? * unit(name)?;
        rest = after;
        if rest.is_empty() {
            return (nanos < 9e18).then(|| TimeDelta::nanoseconds((sign * nanos) as i64));
        }
    }
}

/// Formats a time for output: RFC 3339, UTC.
pub fn to_rfc3339(t: DateTime<Utc>) -> String {
    t.to_rfc3339_opts(SecondsFormat::AutoSi, true)
}

/// Parses an address, which may be written as a CIDR of full length. An IPv4-mapped IPv6 address
/// becomes its IPv4 form.
pub fn address(text: &str) -> Option<IpAddr> {
    let net = network(text).filter(|net| net.prefix_len() == net.max_prefix_len())?;
    Some(net.addr())
}

/// Parses a CIDR, or an address as a CIDR of full length. Host bits are cleared, and an IPv4-mapped
/// IPv6 CIDR becomes its IPv4 form.
pub fn network(text: &str) -> Option<IpNet> {
    let text = text.trim();
    let single = || text.parse::<IpAddr>().ok().map(IpNet::from);
    let net = canonical(single().or_else(|| parse_padded_cidr(text))?);
    // A mapped address with the prefix length of IPv4 would stand for a range of IPv6.
    (net.addr() == net.addr().to_canonical()).then(|| net.trunc())
}

/// Returns the IPv4 form of a CIDR of IPv4-mapped IPv6 addresses, and any other CIDR unchanged.
pub fn canonical(net: IpNet) -> IpNet {
    match (net.addr().to_canonical(), net.prefix_len().checked_sub(96)) {
        (IpAddr::V4(ip), Some(length)) => Ipv4Net::new(ip, length).map_or(net, IpNet::V4),
        _ => net,
    }
}

/// Returns the letters and digits of a text in lower case, for comparisons that ignore spelling.
pub fn letters(text: &str) -> String {
    let kept = text.chars().filter(char::is_ascii_alphanumeric);
    kept.map(|c| c.to_ascii_lowercase()).collect()
}

/// Rounds a fraction to the nearest percentage. Only the whole is 100, so a pool that still has a
/// free address never looks full.
///
/// ```
/// use ipam_objects::text::percent;
///
/// assert_eq!([4.0, 255.0, 256.0].map(|n| percent(n / 256.0)), [2, 99, 100]);
/// ```
pub fn percent(share: f64) -> u8 {
    let nearest = (100.0 * share).round() as u8;
    if share < 1.0 {
        nearest.min(99)
    } else {
        nearest
    }
}

#[cfg(test)]
mod tests {
    use super::{address, go_duration, network};
    use chrono::TimeDelta;

    #[test]
    fn mapped_addresses_and_cidrs_are_their_ipv4_form() {
        for (text, want) in [
            ("::ffff:10.9.0.3", Some("10.9.0.3/32")),
            ("::FFFF:a09:3/128", Some("10.9.0.3/32")),
            ("::ffff:10.9.0.3/120", Some("10.9.0.0/24")),
            ("::ffff:0:0/96", Some("0.0.0.0/0")),
            ("::ffff:10.9.0.0/24", None),
            ("::10.9.0.3", Some("::a09:3/128")),
            ("::/0", Some("::/0")),
        ] {
            let net = network(text).map(|net| net.to_string());
            assert_eq!(net.as_deref(), want, "{text}");
        }
        assert_eq!(address("10.9.0.3/32"), "10.9.0.3".parse().ok());
        assert_eq!(address("10.9.0.3/31"), None);
    }

    #[test]
    fn durations_in_go_text() {
        for (text, want) in [
            ("15m", 900_000),
            ("1h30m", 5_400_000),
            ("15m0s", 900_000),
            ("0s", 0),
            ("0", 0),
            ("1.5s", 1500),
            ("20ms", 20),
            ("-1s", -1000),
        ] {
            assert_eq!(
                go_duration(text),
                Some(TimeDelta::milliseconds(want)),
                "{text}"
            );
        }
        for bad in ["", "15", "m", "1x", "1h30", "one", ".", "1d", "1 m"] {
            assert_eq!(go_duration(bad), None, "{bad:?}");
        }
    }
}
