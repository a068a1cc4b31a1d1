//! Which releases can share a cluster, so that a further release adds almost no work.

use serde_json::Value;

use super::{folder, read, releases};

pub fn lease(release: &str) -> Value {
    serde_json::from_str(&read(folder(release).join("lease.json"))).expect("JSON")
}

/// Returns a Lease without its times, counts and random identifiers.
fn form(mut lease: Value) -> String {
    lease["metadata"]["uid"].take();
    lease["metadata"]["resourceVersion"].take();
    let holder = &mut lease["spec"]["holderIdentity"];
    let text = holder.as_str().unwrap_or_default();
    *holder = text.replace(|c: char| c.is_ascii_hexdigit(), "0").into();
    lease.to_string().replace(|c: char| c.is_ascii_digit(), "0")
}

/// Groups the releases that have the same form of the Lease, the same objects and the same variables.
pub fn groups() -> Vec<Vec<String>> {
    let setup = |release: &str| {
        let file = |name| std::fs::read(folder(release).join(name)).ok();
        (
            form(lease(release)),
            file("cluster.yaml"),
            file("variables.txt"),
        )
    };
    let mut groups: Vec<Vec<String>> = Vec::new();
    for release in releases() {
        match groups
            .iter_mut()
            .find(|group| setup(&group[0]) == setup(&release))
        {
            Some(group) => group.push(release),
            None => groups.push(vec![release]),
        }
    }
    groups
}

/// Returns each probe of several surfaces once. A probe stays behind its predecessor, which may have
/// locked the datastore. Those that release addresses come last.
pub fn in_order<'a>(surfaces: impl IntoIterator<Item = Vec<&'a str>>) -> Vec<&'a str> {
    let mut merged = Vec::new();
    for surface in surfaces {
        let mut next = 0;
        for probe in surface {
            match merged.iter().position(|known| *known == probe) {
                Some(at) => next = at,
                None => merged.insert(next, probe),
            }
            next += 1;
        }
    }
    merged.sort_by_key(|probe| probe.contains("--mode enforce"));
    merged
}

#[test]
fn only_releases_with_the_same_form_of_the_lease_share_a_cluster() {
    let groups = groups();
    let group_of = |release| {
        let found = groups
            .iter()
            .find(|group| group.iter().any(|other| other == release));
        found.expect("in a group").clone()
    };
    assert_eq!(group_of("251a9ad"), ["251a9ad"]);
    assert_eq!(group_of("0d8f45f"), ["0d8f45f"]);
    assert_eq!(group_of("6dc34e5"), ["6dc34e5", "8cd50bc"]);
    assert_eq!(group_of("7c01091"), group_of("c7daa43"));
}

#[test]
fn merged_probes_keep_their_lock_and_precede_all_releases() {
    let enforce = "run --mode enforce";
    let older = vec!["check", "lock", "unlock", enforce];
    let newer = vec!["room", "lock", "split", "unlock", enforce, "top"];
    assert_eq!(
        in_order([older, newer]),
        ["room", "check", "lock", "split", "unlock", "top", enforce]
    );
}
