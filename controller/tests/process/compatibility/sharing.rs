//! Which releases can share a cluster, so that a further release adds almost no work.

use serde_json::{Value, json};

use super::history::{ANNOTATION, entries, history};
use super::{ON_CLUSTER, folder, probes, read, releases};

pub fn lease(release: &str) -> Value {
    serde_json::from_str(&read(folder(release).join("lease.json"))).expect("JSON")
}

/// Replaces the digits of a time or a random identifier, and keeps its type and length.
fn mask(value: &mut Value) {
    *value = value
        .to_string()
        .replace(|c: char| c.is_ascii_hexdigit(), "0")
        .into();
}

/// Returns a Lease without its times and random identifiers.
fn form(mut lease: Value) -> Value {
    let mut history = history(&lease);
    for by_time in ["released", "permitted"] {
        history[by_time] = entries(&history[by_time])
            .map(|(time, count)| json!([time.len(), count]))
            .collect();
    }
    for (_, time) in history["departed"].as_object_mut().into_iter().flatten() {
        mask(time);
    }
    mask(&mut history["allowance"]["until"]);
    for field in ["holderIdentity", "acquireTime", "renewTime"] {
        mask(&mut lease["spec"][field]);
    }
    let metadata = &mut lease["metadata"];
    metadata["annotations"][ANNOTATION] = history;
    for field in ["uid", "resourceVersion", "creationTimestamp"] {
        metadata[field].take();
    }
    for manager in metadata["managedFields"]
        .as_array_mut()
        .into_iter()
        .flatten()
    {
        manager["time"].take();
    }
    lease
}

fn cluster_probes(release: &str) -> Vec<String> {
    let surface = read(folder(release).join(ON_CLUSTER));
    probes(&surface)
        .into_iter()
        .map(|(probe, _)| probe.into())
        .collect()
}

fn enforces(probe: &str) -> bool {
    probe.contains("--mode enforce")
}

/// Groups the releases that have the same form of the Lease, objects and variables. Their enforcing
/// probes must be equal too, because the leaks of a cluster can be released only once.
pub fn groups() -> Vec<Vec<String>> {
    let setup = |release: &str| {
        let files = ["cluster.yaml", "variables.txt"]
            .map(|name| std::fs::read(folder(release).join(name)).ok());
        let mut enforcing = cluster_probes(release);
        enforcing.retain(|probe| enforces(probe));
        (form(lease(release)), files, enforcing)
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
    merged.sort_by_key(|probe| enforces(probe));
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

#[test]
fn a_shared_cluster_keeps_the_recorded_order_of_each_release() {
    for group in groups() {
        let surfaces: Vec<_> = group
            .iter()
            .map(|release| cluster_probes(release))
            .collect();
        let merged = in_order(
            surfaces
                .iter()
                .map(|all| all.iter().map(String::as_str).collect()),
        );
        for (release, recorded) in group.iter().zip(&surfaces) {
            let mut own = merged.clone();
            own.retain(|probe| recorded.iter().any(|other| other == probe));
            assert_eq!(own, *recorded, "{release}");
        }
    }
}
