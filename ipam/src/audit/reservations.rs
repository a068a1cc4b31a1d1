//! Entries of reservations that Calico cannot parse. The CRDs up to v3.32.1 store any text.

use std::net::IpAddr;

use ipam_accounting::reserved::parse_entry;

use super::finding::{Finding, FindingKind, ObjectName};
use crate::model::ReservationKind;
use crate::store::{Kind as _, Row};

/// Returns a finding for each invalid entry of a reservation.
pub(crate) fn invalid_entries(row: &Row<ReservationKind>) -> impl Iterator<Item = Finding> {
    row.value.entries.iter().filter(|entry| !is_valid(entry)).map(|entry| {
        let object = ObjectName::new(ReservationKind::NAME, &row.key);
        let message = format!(
            "Calico cannot parse the entry {entry:?}, which can stop all new pods before Calico v3.33"
        );
        Finding::new(FindingKind::BadObject, object, message)
    })
}

/// Returns whether Calico's plugin accepts an entry. Unlike our counts, it rejects leading zeros in
/// an octet.
fn is_valid(entry: &str) -> bool {
    let entry = entry.trim();
    let address = entry.split_once('/').map_or(entry, |(address, _)| address);
    entry.is_empty() || address.parse::<IpAddr>().is_ok() && parse_entry(entry).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_as_valid_as_for_the_plugin() {
        for entry in [
            "",
            " ",
            " 10.0.0.1\u{a0}",
            "10.0.0.1/28",
            "10.0.0.0/028",
            "fd00::1",
            "fd00:0001::/128",
            "::ffff:10.0.0.0/120",
        ] {
            assert!(is_valid(entry), "{entry:?}");
        }
        for entry in [
            "10.0.0.1-10.0.0.9",
            "10.0.0.1, 10.0.0.2",
            "010.0.0.0/8",
            "10.0.0.01",
            "10.0.0.0/33",
            "10.0.0.0/+8",
            "10.0.0.0/",
            "10.0.0.0 /8",
            "fd00::/129",
            "fe80::1%eth0",
        ] {
            assert!(!is_valid(entry), "{entry:?}");
        }
    }
}
