//! Arithmetic of reserved addresses.

use std::net::IpAddr;

use ipnet::IpNet;

use crate::set::{AddrSet, size};

/// Parses a CIDR whose IPv4 octets may be padded with zeros to three decimal digits. Calico rejects
/// that form, so use this only where a rejection would end the protection of an address.
// Public only for the other crates of this repository.
#[doc(hidden)]
pub fn parse_padded_cidr(text: &str) -> Option<IpNet> {
    text.parse()
        .ok()
        .or_else(|| without_padding(text)?.parse().ok())
}

fn without_padding(cidr: &str) -> Option<String> {
    let (address, length) = cidr.split_once('/')?;
    // An IPv6 address can end in four octets.
    let (groups, octets) = address.split_at(address.rfind(':').map_or(0, |colon| colon + 1));
    let unpadded = |octet: &str| {
        let number: u8 = octet.parse().ok()?;
        (octet.len() <= 3 && !octet.starts_with('+')).then(|| number.to_string())
    };
    let octets: Vec<String> = octets.split('.').map(unpadded).collect::<Option<_>>()?;
    Some(format!("{groups}{}/{length}", octets.join(".")))
}

/// Parses one entry of a reservation leniently: a plain address is accepted, white space is trimmed
/// and host bits are ignored. Returns `None` for an empty or invalid entry.
pub fn parse_entry(entry: &str) -> Option<IpNet> {
    let text = entry.trim();
    let Some((address, length)) = text.split_once('/') else {
        return text.parse::<IpAddr>().ok().map(IpNet::from);
    };
    // Calico accepts any number of leading zeros in the prefix length, but no sign.
    if length.starts_with('+') {
        return None;
    }
    let length: u8 = length.parse().ok()?;
    parse_padded_cidr(&format!("{address}/{length}")).map(|net| net.trunc())
}

/// Returns the addresses that the entries cover; invalid entries are skipped.
pub fn reserved_set<'a>(entries: impl IntoIterator<Item = &'a str>) -> AddrSet {
    entries.into_iter().filter_map(parse_entry).collect()
}

/// Returns the number of addresses of `cidr` that the entries cover.
///
/// Overlapping and nested entries count once; entries of the other address family are ignored.
pub fn reserved_in_cidr<'a>(cidr: IpNet, entries: impl IntoIterator<Item = &'a str>) -> u128 {
    entries
        .into_iter()
        .filter_map(parse_entry)
        .collect::<crate::set::Ranges>()
        .count_in(cidr)
        .min(size(cidr))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_read_leniently() {
        assert_eq!(
            parse_entry(" 10.0.0.7 ").map(|n| n.to_string()).as_deref(),
            Some("10.0.0.7/32")
        );
        assert_eq!(
            parse_entry("10.0.0.7/30").map(|n| n.to_string()).as_deref(),
            Some("10.0.0.4/30")
        );
        assert_eq!(
            parse_entry("fd00::1").map(|n| n.to_string()).as_deref(),
            Some("fd00::1/128")
        );
        for rubbish in ["", "  ", "10.0.0.0/33", "ten", "10.0.0", "10.0.0.0/8/8"] {
            assert_eq!(parse_entry(rubbish), None, "{rubbish:?}");
        }
    }

    #[test]
    fn the_other_family_reserves_nothing() {
        let pool: IpNet = "10.0.0.0/24".parse().expect("a CIDR");
        assert_eq!(reserved_in_cidr(pool, ["fd00::/120", "192.168.0.0/24"]), 0);
        assert_eq!(
            reserved_in_cidr(pool, ["::/0", "10.0.0.0/25", "10.0.0.64/26", "10.0.0.200"]),
            129
        );
        assert_eq!(
            reserved_in_cidr("::/0".parse().expect("a CIDR"), ["::/0"]),
            u128::MAX
        );
    }

    #[test]
    fn padded_octets_of_a_cidr_are_decimal() {
        for (padded, plain) in [
            ("010.048.000.032/28", "10.48.0.32/28"),
            ("10.00.0.0/08", "10.0.0.0/8"),
            ("::ffff:010.0.0.0/104", "::ffff:10.0.0.0/104"),
        ] {
            assert_eq!(parse_entry(padded), Some(plain.parse().expect("a CIDR")));
        }
        for rubbish in ["0010.0.0.0/8", "+10.0.0.0/8", "010..0.0/8", "010.0.0.1"] {
            assert_eq!(parse_entry(rubbish), None, "{rubbish}");
        }
    }

    #[test]
    fn only_a_reservation_may_pad_its_prefix_length_freely() {
        for (padded, plain) in [
            ("10.0.0.16/028", "10.0.0.16/28"),
            ("10.0.0.0/0000", "0.0.0.0/0"),
            ("fd00::/0120", "fd00::/120"),
        ] {
            assert_eq!(parse_entry(padded), Some(plain.parse().expect("a CIDR")));
            assert_eq!(parse_padded_cidr(padded), None, "{padded}");
        }
        for rubbish in ["10.0.0.0/033", "10.0.0.0/+28", "10.0.0.0/", "10.0.0.0/ 28"] {
            assert_eq!(parse_entry(rubbish), None, "{rubbish}");
        }
    }
}
