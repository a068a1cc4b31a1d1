//! Names of objects, compared with those that Calico computes.

use ipam::Owner;
use ipam_objects::names;
use ipam_tests::data;
use ipnet::IpNet;
use serde_json::json;

#[test]
fn object_names_match_calico() {
    let mut seen = std::collections::BTreeMap::<String, usize>::new();
    // Hashes of the names that are too long for Calico, in order.
    let mut hashes = [
        "0d45293ba20a6ff966fdb7838ba8eb64f71723d8f296ae76103b3448dadd8b45",
        "747c1138047d156348926a304bcb3046cb747f565fe6a4fee7f0a3b20dd58055",
        "6902c16875d315bdf6c30233bf16c1e30885441af08aeddf7d1139448e6ee694",
    ]
    .into_iter();
    for row in data("names.json").as_array().expect("rows") {
        let text = |field: &str| row[field].as_str().unwrap_or_default();
        *seen.entry(text("kind").into()).or_default() += 1;
        match text("kind") {
            "BlockAffinity" => {
                let cidr: IpNet = text("cidr").parse().expect("a CIDR");
                let owner = if text("type") == "virtual" {
                    Owner::Virtual(text("host").into())
                } else {
                    Owner::Host(text("host").into())
                };
                assert_eq!(
                    names::affinity_name(owner.name(), cidr),
                    text("name"),
                    "{row}"
                );
                assert_eq!(
                    json!(names::affinity_labels(&owner, cidr)),
                    row["labels"],
                    "{row}"
                );
            }
            "IPAMBlock" => {
                let cidr = text("cidr").parse::<IpNet>().expect("a CIDR").trunc();
                assert_eq!(
                    (names::cidr_name(cidr).as_str(), cidr.to_string().as_str()),
                    (text("name"), text("storedCidr")),
                    "{row}"
                );
            }
            "IPAMHandle" => assert_eq!(names::handle_name(text("handle")), text("name"), "{row}"),
            _ => {
                let ours = ipam::handle_ids::vm(text("network"), text("namespace"), text("vm"))
                    .expect("room");
                if row["panics"].is_null() {
                    assert_eq!(ours, text("handle"), "{row}");
                } else {
                    let hash = hashes.next().expect("three hashes");
                    assert_eq!(ours, format!("{}.vmi.{hash}", text("network")), "{row}");
                }
            }
        }
    }
    assert_eq!(
        (seen.values().sum::<usize>(), hashes.len()),
        (220, 0),
        "{seen:?}"
    );
}
