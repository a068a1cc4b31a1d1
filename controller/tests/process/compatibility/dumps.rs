//! The dumps that each release wrote open whole. The recorded facts cannot show that, because a
//! reader that loses some objects still prints every field and word.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::{current, folder, releases};

fn addresses_in_use(release: &str, dump: &str) -> BTreeSet<String> {
    let output = current(release).run(&format!(
        "ipamctl check --show-all-ips --from {dump} NOW -o json"
    ));
    let result: Value = serde_json::from_str(&output.text)
        .unwrap_or_else(|e| panic!("{release}/{dump}: {e}: {}", output.log));
    result["allocations"]
        .as_array()
        .expect("a list")
        .iter()
        .filter(|row| row["verdict"] == "in-use")
        .map(|row| row["ip"].as_str().expect("an address").to_owned())
        .collect()
}

#[test]
fn each_stored_dump_has_the_addresses_in_use_of_its_cluster() {
    // Releases share their equal files through links.
    let mut by_file = BTreeMap::new();
    let mut compared = 0;
    for release in releases() {
        let mut in_use = |dump| {
            let file = folder(&release).join(dump).canonicalize().ok()?;
            let addresses = by_file
                .entry(file)
                .or_insert_with(|| addresses_in_use(&release, dump));
            Some(addresses.clone())
        };
        let of_cluster = in_use("cluster.yaml").expect("recorded");
        // The same reader opens the cluster, and could lose the same objects there.
        assert_eq!(of_cluster.len(), 82, "{release}");
        for dump in ["saved.yaml", "collected.yaml", "pseudonymized.yaml"] {
            if let Some(found) = in_use(dump) {
                assert_eq!(found, of_cluster, "{release}/{dump}");
                compared += 1;
            }
        }
    }
    // The first release had no `collect`, and the second no pseudonyms.
    assert_eq!(compared, 3 * releases().len() - 3);
}
