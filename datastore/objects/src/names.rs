//! Names and labels of objects.

use std::collections::BTreeMap;

use data_encoding::{BASE32_NOPAD, HEXLOWER};
use ipam::ids::Owner;
use ipam::model::AffinitySelection;
use ipnet::IpNet;
use sha2::Digest as _;

use crate::group::ApiGroup;

/// Label with the hash of the owner's name.
pub const LABEL_HASH: &str = "projectcalico.org/hostname-hash";
/// Label with the type of the owner.
pub const LABEL_TYPE: &str = "projectcalico.org/affinity-type";
/// Label with the IP version, `4` or `6`.
pub const LABEL_VERSION: &str = "projectcalico.org/ip-version";

/// Maximum length of an affinity's object name; longer names are shortened to this length.
const AFFINITY_NAME: usize = 252;
/// Number of hash characters in a shortened affinity name.
const AFFINITY_HASH: usize = 11;

/// Returns the object name of a block, which is also the block's part of an affinity name.
pub fn cidr_name(cidr: IpNet) -> String {
    cidr.to_string().replace(['.', ':', '/'], "-")
}

/// Returns the CIDR of a block with this object name.
pub fn cidr_of_name(name: &str) -> Option<IpNet> {
    let (address, length) = name.rsplit_once('-')?;
    let parsed = [".", ":"].into_iter().find_map(|separator| {
        let address = address.replace('-', separator);
        format!("{address}/{length}").parse::<IpNet>().ok()
    });
    parsed.filter(|cidr| cidr_name(*cidr) == name)
}

/// Returns the object name of an affinity. The name does not include the type of the owner, so a
/// host and a virtual owner of the same name share an object.
pub fn affinity_name(owner: &str, cidr: IpNet) -> String {
    let cidr = cidr_name(cidr);
    let name = format!("{owner}-{cidr}");
    if name.len() <= AFFINITY_NAME {
        return name;
    }
    let mut keep = AFFINITY_NAME - cidr.len() - AFFINITY_HASH - 2;
    while !owner.is_char_boundary(keep) {
        keep -= 1;
    }
    let hash = HEXLOWER.encode(&sha2::Sha256::digest(format!("{owner}+{cidr}")));
    format!("{}-{cidr}-{}", &owner[..keep], &hash[..AFFINITY_HASH])
}

/// Returns the object name of a handle.
pub fn handle_name(id: &str) -> String {
    id.to_lowercase()
}

/// Returns the UID under which Calico's clients know an object. For objects of
/// `crd.projectcalico.org/v1`, they reverse the bits of every byte except the two that contain the
/// version and the variant. Returns `uid` unchanged if it is not a UUID.
pub fn calico_uid(uid: &str, group: ApiGroup) -> String {
    let bytes = HEXLOWER.decode(uid.replace('-', "").as_bytes());
    let Some(mut bytes) = bytes
        .ok()
        .filter(|b| b.len() == 16 && group == ApiGroup::V1)
    else {
        return uid.into();
    };
    for (_, byte) in bytes
        .iter_mut()
        .enumerate()
        .filter(|(i, _)| ![6, 8].contains(i))
    {
        *byte = byte.reverse_bits();
    }
    let hex = HEXLOWER.encode(&bytes);
    [0..8, 8..12, 12..16, 16..20, 20..32]
        .map(|part| &hex[part])
        .join("-")
}

fn hostname_hash(owner: &Owner) -> String {
    BASE32_NOPAD.encode(&sha3::Sha3_256::digest(owner.name()))
}

/// Returns the three labels of an affinity.
pub fn affinity_labels(owner: &Owner, cidr: IpNet) -> BTreeMap<String, String> {
    let version = if matches!(cidr, IpNet::V6(_)) {
        "6"
    } else {
        "4"
    };
    [
        (LABEL_HASH, hostname_hash(owner)),
        (LABEL_TYPE, owner.kind().into()),
        (LABEL_VERSION, version.into()),
    ]
    .map(|(k, v)| (k.to_owned(), v))
    .into()
}

/// Returns the label selector for a list of affinities. `None` means that all affinities must be
/// listed and filtered by the caller, because rows with missing or wrong labels cannot be selected.
pub fn affinity_selector(rows: &AffinitySelection) -> Option<String> {
    let AffinitySelection::Of(owner) = rows else {
        return None;
    };
    let labels = [
        (LABEL_HASH, hostname_hash(owner)),
        (LABEL_TYPE, owner.kind().into()),
    ];
    Some(
        labels
            .map(|(key, value)| format!("{key}={value}"))
            .join(","),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn block(cidr: &str) -> IpNet {
        cidr.parse().expect("a CIDR")
    }

    #[test]
    fn calico_reverses_the_bits_of_uids_in_v1() {
        let stored = "3d6b7b1e-9b4c-4e0a-8f3d-0a1b2c3d4e5f";
        let seen = "bcd6de78-d932-4e50-8fbc-50d834bc72fa";
        assert_eq!(calico_uid(stored, ApiGroup::V1), seen);
        assert_eq!(calico_uid(seen, ApiGroup::V1), stored);
        assert_eq!(calico_uid(stored, ApiGroup::V3), stored);
        assert_eq!(calico_uid("none", ApiGroup::V1), "none");
    }

    #[test]
    fn blocks_and_affinities() {
        assert_eq!(cidr_name(block("10.0.0.0/26")), "10-0-0-0-26");
        assert_eq!(
            cidr_name(block("fd80:24e2:f998:72d6::/122")),
            "fd80-24e2-f998-72d6---122"
        );
        for cidr in ["10.0.0.0/26", "fd80:24e2:f998:72d6::/122", "::/122"].map(block) {
            assert_eq!(cidr_of_name(&cidr_name(cidr)), Some(cidr));
        }
        for other in ["x", "10-0-0-0", "10-0-0-0-33", "host-a-10-0-0-0-26", ""] {
            assert_eq!(cidr_of_name(other), None, "{other}");
        }
        assert_eq!(
            affinity_name("host-a", block("10.0.0.0/26")),
            "host-a-10-0-0-0-26"
        );
    }

    #[test]
    fn long_host_names_are_hashed() {
        let cidr = block("10.0.0.0/26");
        assert_eq!(affinity_name(&"h".repeat(240), cidr).len(), 252);
        assert!(affinity_name(&"h".repeat(240), cidr).ends_with("hhh-10-0-0-0-26"));
        assert_eq!(affinity_name(&"h".repeat(241), cidr).len(), 252);
        assert!(!affinity_name(&"h".repeat(241), cidr).ends_with("hhh-10-0-0-0-26"));
        let host = "long--hostna".repeat(21);
        let name = affinity_name(&host, cidr);
        assert_eq!(name, format!("{}-10-0-0-0-26-fb0ffb1c45a", &host[..228]));
        // Two hosts whose names of 252 characters differ only in the last one.
        let other = format!("{}b", &host[..251]);
        assert_ne!(affinity_name(&other, cidr), name);
        assert_eq!(affinity_name(&other, cidr)[..228], name[..228]);
    }

    #[test]
    fn handles_are_lower_case_as_objects_only() {
        assert_eq!(handle_name("Net1.ABC"), "net1.abc");
    }

    #[test]
    fn affinities_have_three_labels() {
        let labels = affinity_labels(&Owner::Host("node-a".into()), block("10.0.0.0/24"));
        assert_eq!(
            labels[LABEL_HASH],
            "PY3TQE2E3XMTETLM2MJO3UITKPFB27YUJ4T4E5XGPEJON3SM4QAA"
        );
        assert_eq!(
            (labels[LABEL_TYPE].as_str(), labels[LABEL_VERSION].as_str()),
            ("host", "4")
        );
        let other = affinity_labels(&Owner::Virtual("node-b".into()), block("2001:db8::/122"));
        assert_ne!(labels[LABEL_HASH], other[LABEL_HASH]);
        assert_eq!(
            (other[LABEL_TYPE].as_str(), other[LABEL_VERSION].as_str()),
            ("virtual", "6")
        );
    }

    #[test]
    fn lists_by_owner_use_label_selectors() {
        assert_eq!(
            (LABEL_HASH, LABEL_TYPE, LABEL_VERSION),
            (
                "projectcalico.org/hostname-hash",
                "projectcalico.org/affinity-type",
                "projectcalico.org/ip-version"
            )
        );
        assert_eq!(
            (
                affinity_selector(&AffinitySelection::All),
                affinity_selector(&AffinitySelection::NotIndexed)
            ),
            (None, None)
        );
        let owners = [
            Owner::Host("node-a".into()),
            Owner::Host("node-b".into()),
            Owner::Virtual("node-a".into()),
        ];
        for wanted in &owners {
            let selector =
                affinity_selector(&AffinitySelection::Of(wanted.clone())).expect("by labels");
            for there in &owners {
                for cidr in ["10.0.0.0/26", "fd00::/122"] {
                    let labels = affinity_labels(there, block(cidr));
                    let selected = selector
                        .split(',')
                        .filter_map(|l| l.split_once('='))
                        .all(|(k, v)| labels[k] == v);
                    assert_eq!(selected, wanted == there, "{wanted} {there}");
                }
            }
        }
    }
}
