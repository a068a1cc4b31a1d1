//! Values as users type them in arguments, variables and the configuration: one parser for each
//! kind. All ignore the spaces around a value, and show an example when they refuse one.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use chrono::{DateTime, TimeDelta, Utc};
use http::Uri;
use ipnet::IpNet;

use super::{address, network, sum_of_units};

/// Units of a duration with their length in nanoseconds, each first with its shortest name. There
/// are no months, whose `M` would be mistaken for minutes.
pub const DURATION_UNITS: [(&[&str], f64); 8] = [
    (&["ns"], 1.0),
    (&["us", "µs"], 1e3),
    (&["ms"], 1e6),
    (&["s", "sec", "secs", "second", "seconds"], 1e9),
    (&["m", "min", "mins", "minute", "minutes"], 60e9),
    (&["h", "hr", "hrs", "hour", "hours"], 3600e9),
    (&["d", "day", "days"], 86_400e9),
    (&["w", "week", "weeks"], 604_800e9),
];

/// Words for the two booleans, in lower case: those of Go and of YAML 1.1.
pub const BOOLEANS: [(bool, [&str; 6]); 2] = [
    (true, ["true", "yes", "on", "t", "y", "1"]),
    (false, ["false", "no", "off", "f", "n", "0"]),
];

/// Parses a duration that is not negative, such as `1h30m`, `1d` or `15 min`.
///
/// # Errors
/// The text is not a duration, or is negative.
pub fn duration(text: &str) -> Result<TimeDelta, String> {
    let unit = |name: &str| {
        let mut units = DURATION_UNITS.iter();
        Some(units.find(|(names, _)| names.contains(&name.trim()))?.1)
    };
    sum_of_units(text.trim(), unit)
        .filter(|d| *d >= TimeDelta::zero())
        .ok_or_else(|| format!("{text:?} is not a duration such as 15m, 1h30m, 1d or 0s"))
}

/// Parses a time in RFC 3339 form.
///
/// # Errors
/// The text is not a time, or has no time zone.
pub fn time(text: &str) -> Result<DateTime<Utc>, String> {
    DateTime::parse_from_rfc3339(text.trim())
        .map(|t| t.to_utc())
        .map_err(|_| format!("{text:?} is not a time such as 2026-11-29T20:35:20Z"))
}

/// Parses a boolean such as `true`, `True`, `yes` or `on`.
///
/// # Errors
/// The text is none of [`BOOLEANS`].
pub fn boolean(text: &str) -> Result<bool, String> {
    let word = text.trim().to_lowercase();
    let found = BOOLEANS.iter().find(|(_, all)| all.contains(&&*word));
    found
        .map(|(value, _)| *value)
        .ok_or_else(|| format!("{text:?} is not true or false"))
}

/// Parses an integer that is not negative.
///
/// # Errors
/// The text is not such an integer, or the type cannot hold it.
pub fn integer<T: TryFrom<u64>>(text: &str) -> Result<T, String> {
    let number: u64 = (text.trim().parse())
        .map_err(|_| format!("{text:?} is not a whole number such as 0 or 20"))?;
    T::try_from(number).map_err(|_| format!("{number} is too large"))
}

/// Parses a share such as `0.8` or `80%`.
///
/// # Errors
/// The text is not a number.
pub fn share(text: &str) -> Result<f64, String> {
    let (number, whole) = match text.trim().strip_suffix('%') {
        Some(percent) => (percent.trim_end(), 100.0),
        None => (text.trim(), 1.0),
    };
    let number = number.parse::<f64>().ok().filter(|n| n.is_finite());
    number
        .map(|number| number / whole)
        .ok_or_else(|| format!("{text:?} is not a share such as 0.8 or 80%"))
}

/// Removes what is easily copied with a value from a list or a log.
pub(super) fn bare(text: &str) -> &str {
    text.trim_matches(|c: char| c.is_whitespace() || c == ',')
}

/// Parses one address. It may have the prefix `ip/` of the output format `name`, the length `/32` or
/// `/128` of Calico's annotations, or a port. An IPv4-mapped IPv6 address becomes its IPv4 form.
///
/// # Errors
/// The text is not one address.
pub fn ip(text: &str) -> Result<IpAddr, String> {
    let given = bare(text);
    let given = given.strip_prefix("ip/").unwrap_or(given);
    let with_port = || Some(given.parse::<SocketAddr>().ok()?.ip().to_canonical());
    let bracketed = || address(given.strip_prefix('[')?.strip_suffix(']')?);
    let found = address(given).or_else(with_port).or_else(bracketed);
    found.ok_or_else(|| format!("{text:?} is not an address such as 10.0.0.1 or fd00::1"))
}

/// Parses a CIDR, as [`network`] does.
///
/// # Errors
/// The text is neither a CIDR nor an address.
pub fn cidr(text: &str) -> Result<IpNet, String> {
    network(bare(text))
        .ok_or_else(|| format!("{text:?} is not a CIDR such as 10.0.0.0/16 or fd00::/64"))
}

/// Parses an address to listen on. As in Go, `:9094` means all addresses.
///
/// # Errors
/// The text has no port, or names a host other than `localhost`.
pub fn listen_address(text: &str) -> Result<SocketAddr, String> {
    let named = || {
        let (host, port) = text.trim().split_once(':')?;
        let ip: IpAddr = match host {
            "" => Ipv6Addr::UNSPECIFIED.into(),
            "localhost" => Ipv4Addr::LOCALHOST.into(),
            _ => return None,
        };
        format!("0.0.0.0:{port}")
            .parse()
            .map(|any: SocketAddr| SocketAddr::new(ip, any.port()))
            .ok()
    };
    (text.trim().parse().ok().or_else(named))
        .ok_or_else(|| format!("{text:?} is not an address and port such as 127.0.0.1:9094"))
}

/// Parses the URL of a port of the operator. The defaults are `http://` and `localhost`.
///
/// # Errors
/// The text is not a URL with a host.
pub fn url(text: &str) -> Result<Uri, String> {
    let (scheme, rest) = (text.trim().split_once("://")).unwrap_or(("http", text.trim()));
    let host = if rest.starts_with(':') {
        "localhost"
    } else {
        ""
    };
    format!("{scheme}://{host}{rest}")
        .parse()
        .map_err(|_| format!("{text:?} is not a URL such as http://localhost:9094/readyz"))
}

#[cfg(test)]
mod tests {
    use std::fmt::Display;

    use super::*;

    /// Checks that each text of `forms` gives `want`, and that each of `wrong` gets an example.
    fn check<T: Display>(
        parse: impl Fn(&str) -> Result<T, String>,
        forms: &[(&str, &[&str])],
        wrong: &[&str],
    ) {
        let parse = |text: &str| parse(text).map(|value| value.to_string());
        for (want, texts) in forms {
            for text in *texts {
                for text in [(*text).to_owned(), format!(" {text}\r\n")] {
                    assert_eq!(parse(&text).as_deref(), Ok(*want), "{text:?}");
                }
            }
        }
        for text in wrong {
            let why = parse(text).expect_err(text);
            let has_example = why.contains(" such as ") || why.ends_with("true or false");
            assert!(has_example && why.contains(&format!("{text:?}")), "{why}");
        }
    }

    #[test]
    fn durations() {
        check(
            |text| duration(text).map(|d| d.num_seconds()),
            &[
                ("900", &["15m", "15 min", "15minutes", "0.25h", "+900s"]),
                ("5400", &["1h30m", "1h 30m", "1 hour 30 mins"]),
                ("86400", &["1d", "1 day", "24h"]),
                ("604800", &["1w", "7 days"]),
                ("0", &["0", "0s"]),
            ],
            &["", "900", "1M", "1 5m", "-1s", "1h30", "1y", "99999w", "d"],
        );
    }

    #[test]
    fn booleans_and_numbers() {
        let words: [(&str, &[&str]); 2] = [
            ("true", &["true", "True", "YES", "on", "1", "T"]),
            ("false", &["false", "FALSE", "no", "Off", "0"]),
        ];
        check(boolean, &words, &["", "maybe", "2"]);
        check(integer::<u8>, &[("20", &["20", "020"])], &["-1", "1.5", ""]);
        assert_eq!(integer::<u8>("256"), Err("256 is too large".into()));
        let shares = ["0.8", ".8", "80%", "80 %"];
        check(share, &[("0.8", &shares)], &["0,8", "%", "NaN", "inf"]);
    }

    #[test]
    fn addresses() {
        let v4 = [
            "10.9.0.3",
            "10.9.0.3/32",
            "ip/10.9.0.3",
            "10.9.0.3,",
            "10.9.0.3:8080",
            "::ffff:10.9.0.3",
            "[::ffff:10.9.0.3]:80",
        ];
        let v6 = ["FD00::1", "fd00::1/128", "[fd00::1]", "[fd00::1]:80"];
        let wrong = ["", "10.9.0.3/24", "10.9.0.300", "10.9.0.3,10.9.0.4"];
        check(ip, &[("10.9.0.3", &v4), ("fd00::1", &v6)], &wrong);
        check(cidr, &[("10.9.0.0/24", &["10.9.0.3/24"])], &["10.9/16"]);
    }

    #[test]
    fn ports() {
        let forms: [(&str, &[&str]); 2] = [
            ("127.0.0.1:9094", &["127.0.0.1:9094", "localhost:9094"]),
            ("[::]:9094", &["[::]:9094", ":9094"]),
        ];
        let wrong = ["9094", "localhost", "example.org:1", ":65536", ":+1", ":"];
        check(listen_address, &forms, &wrong);
        let local = ["http://localhost:1/a", "localhost:1/a", ":1/a"];
        check(url, &[("http://localhost:1/a", &local)], &["", "a b"]);
    }
}
