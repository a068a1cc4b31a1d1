//! Dumps as people create them: every object is read, refused or noted, never silently dropped.

use std::collections::BTreeSet;
use std::path::PathBuf;

use ipam_accounting::explain::{Explanation, UndecodableBlock};
use ipam_dump::save;
use ipam_inspect::explained;
use ipam_objects::text::time;
use ipam_operator::config::OperatorConfig;
use ipam_operator::operator::session::Session;
use ipam_tests::dumps::{file, load};
use serde_json::{Value, json};
use tempfile::NamedTempFile;

fn refused(texts: &[&str]) -> String {
    let Err(error) = load(texts) else {
        panic!("loaded: {texts:?}")
    };
    assert_eq!(error.lines().count(), 1, "{error}");
    error
}

/// Returns the number of objects read of each kind.
fn counts(session: &Session) -> Vec<(&str, u64)> {
    session
        .dump
        .counts
        .iter()
        .map(|(kind, n)| (kind.as_str(), *n))
        .collect()
}

const V1: &str = "crd.projectcalico.org/v1";
const V3: &str = "projectcalico.org/v3";

fn row(group: &str, kind: &str, name: &str, spec: &str) -> String {
    format!("- {{apiVersion: {group}, kind: {kind}, metadata: {{name: {name}}}, spec: {spec}}}\n")
}

fn block(group: &str) -> String {
    let spec = "{cidr: 10.0.0.0/30, allocations: [null, null, null, null], attributes: [], \
                unallocated: [0, 1, 2, 3], strictAffinity: false}";
    row(group, "IPAMBlock", "10-0-0-0-30", spec)
}

fn pool(group: &str) -> String {
    row(group, "IPPool", "p", "{cidr: 10.0.0.0/24}")
}

fn list(items: &[&str]) -> String {
    format!("apiVersion: v1\nitems:\n{}kind: List\n", items.concat())
}

#[test]
fn addresses_in_their_cooldown_are_counted() {
    let spec = "{cidr: 10.0.0.0/30, allocations: [0, 0, null, null], unallocated: [2, 3], \
                attributes: [{releasedAt: '2026-11-29T19:07:00Z'}], strictAffinity: false}";
    let block = row(V1, "IPAMBlock", "10-0-0-0-30", spec);
    // The datastore is locked, so they are not freed.
    let mut session = load(&[&list(&[&block, &information(V1, false)])]).expect("loads");
    let document = session.fast_forward(time("2026-11-29T20:00:00Z").expect("a time"));
    assert_eq!(document.summary.verdicts, [("cooling", 2)].into());
}

#[test]
fn unused_kinds_do_not_determine_the_api_group() {
    let other = row(V3, "GlobalNetworkPolicy", "n", "{}") + &row(V3, "IPAMConfig", "default", "{}");
    for items in [[&block(V1), &other], [&other, &block(V1)]] {
        let session = load(&[&list(&items.map(String::as_str))]).expect("loads");
        assert_eq!(session.dump.group.map(|g| g.api_version()), Some(V1));
        let note =
            "ignored objects: GlobalNetworkPolicy (1), IPAMConfig of projectcalico.org/v3 (1)";
        assert!(
            session.dump.notes.iter().any(|n| n == note),
            "{:?}",
            session.dump.notes
        );
    }
    // On their own, these objects are not Calico objects at all.
    assert_eq!(load(&[&list(&[&other])]).expect("loads").dump.group, None);
}

fn information(group: &str, ready: bool) -> String {
    let spec = format!("{{datastoreReady: {ready}}}");
    row(group, "ClusterInformation", "default", &spec)
}

#[test]
fn chooses_one_of_two_api_groups_and_borrows_only_what_is_current() {
    let reservation = |group| row(group, "IPReservation", "r", "{reservedCIDRs: []}");
    let affinity = "{cidr: 10.0.0.0/30, node: n, state: confirmed}";
    let affinity = row(V3, "BlockAffinity", "n-10-0-0-0-30", affinity);
    let both = |v1, v3| {
        vec![
            block(V1),
            block(V3),
            information(V1, v1),
            information(V3, v3),
        ]
    };
    for (items, group, kinds) in [
        // Calico's API server shows these kinds in v3.
        (
            vec![affinity, pool(V3), reservation(V3), block(V1)],
            V1,
            "IPAMBlock IPPool IPReservation",
        ),
        (vec![pool(V1), pool(V3), block(V1)], V1, "IPAMBlock IPPool"),
        (
            vec![pool(V1), reservation(V1), block(V3)],
            V3,
            "IPAMBlock IPPool",
        ),
        (both(true, true), V1, "ClusterInformation IPAMBlock"),
        (both(true, false), V1, "ClusterInformation IPAMBlock"),
        (both(false, false), V3, "ClusterInformation IPAMBlock"),
        (both(false, true), V3, "ClusterInformation IPAMBlock"),
        // The blocks of the frozen copy are no substitute.
        (
            vec![block(V1), information(V1, false), information(V3, true)],
            V3,
            "ClusterInformation",
        ),
    ] {
        let mut items: Vec<&str> = items.iter().map(String::as_str).collect();
        let one = vec![list(&items)];
        items.reverse();
        for files in [one, items.iter().map(|item| list(&[item])).collect()] {
            let session = load(&Vec::from_iter(files.iter().map(String::as_str))).expect("loads");
            let mut used = counts(&session);
            used.retain(|(kind, _)| !kind.contains(" of "));
            assert_eq!(used, Vec::from_iter(kinds.split(' ').map(|kind| (kind, 1))));
            let note = format!("the dump contains both API groups, and {group} is used");
            assert!(session.dump.notes[0].starts_with(&note), "{files:?}");
        }
    }
    let error = refused(&[&list(&[&block(V3), &block(V1)])]);
    assert!(error.contains("only ClusterInformation shows"), "{error}");
}

/// Since the migration, pod `old` has gone, `new` has come, and `lost` has leaked its address.
#[test]
fn a_migrated_dump_is_judged_and_saved_in_v3_only() {
    let block = |group, pods: [&str; 2]| {
        let [a, b] = pods.map(|pod| {
            format!("{{handle_id: {pod}, secondary: {{namespace: ns, pod: {pod}, node: n}}}}")
        });
        let spec = format!(
            "{{cidr: 10.0.0.0/30, affinity: 'host:n', allocations: [0, 1, null, null], \
             attributes: [{a}, {b}], unallocated: [2, 3], strictAffinity: false}}"
        );
        row(group, "IPAMBlock", "10-0-0-0-30", &spec)
    };
    let frozen = block(V1, ["old", "older"]);
    let text = list(&[
        &frozen,
        &information(V1, false),
        &block(V3, ["new", "lost"]),
        &information(V3, true),
        &pool(V3),
        "- {apiVersion: v1, kind: Node, metadata: {name: n}}\n",
        "- {apiVersion: v1, kind: Pod, metadata: {namespace: ns, name: new}, \
         spec: {nodeName: n}, status: {podIP: 10.0.0.0}}\n",
    ]);
    let mut session = load(&[&text]).expect("loads");
    let document = session.fast_forward(time("2026-11-29T20:00:00Z").expect("a time"));
    let released = document.events.iter().filter_map(|e| e.ip);
    assert_eq!(
        Vec::from_iter(released.map(|ip| ip.to_string())),
        ["10.0.0.1"]
    );
    let saved = NamedTempFile::new().expect("a file");
    save(&session.dump, saved.path()).expect("saved");
    let saved = std::fs::read_to_string(saved.path()).expect("readable");
    assert!(
        saved.contains(&frozen) && !saved.contains("lost"),
        "{saved}"
    );
}

/// Other API groups have kinds of the same names: their objects are no evidence for Calico's.
#[test]
fn ignores_kinds_of_the_same_name_in_other_api_groups() {
    let longhorn = row("longhorn.io/v1beta2", "Node", "n1", "{}")
        + &row("longhorn.io/v1beta2", "Node", "n2", "{}");
    let session = load(&[&list(&[&block(V1), &longhorn])]).expect("loads");
    assert!(
        !session.dump.completeness.nodes
            && session
                .dump
                .notes
                .iter()
                .any(|n| n == "ignored objects: Node of longhorn.io/v1beta2 (2)")
    );
    assert!(
        session
            .dump
            .notes
            .iter()
            .any(|n| n.starts_with("the dump contains no Pod or Node")),
        "{:?}",
        session.dump.notes
    );
}

const POD: &str =
    r#"{"apiVersion": "v1", "kind": "Pod", "metadata": {"namespace": "a", "name": "x"}}"#;
const OTHER: &str =
    r#"{"apiVersion": "v1", "kind": "Pod", "metadata": {"namespace": "a", "name": "y"}}"#;

#[test]
fn reads_documents_that_start_on_the_line_of_their_marker() {
    let whole =
        format!("{{\"apiVersion\": \"v1\", \"kind\": \"List\", \"items\": [{POD}, {OTHER}]}}");
    for (text, pods) in [
        (format!("--- {POD}\n--- {OTHER}\n"), 2),
        (format!("---\t{POD}\n...\n--- # a comment\n{OTHER}\n"), 2),
        (
            format!("# a comment\n---   # another\n{POD}\n---\n--- {OTHER}"),
            2,
        ),
        (
            "--- apiVersion: v1\nkind: Pod\nmetadata: {namespace: a, name: x}\n".into(),
            1,
        ),
        (
            "--- kind: Pod\napiVersion: v1\nmetadata:\n  namespace: a\n  name: x\n---\r\n".into(),
            1,
        ),
        (format!("--- {whole}\n"), 2),
        (
            format!("--- apiVersion: v1\nitems:\n- {POD}\n- {OTHER}\nkind: List\n"),
            2,
        ),
        (
            "--- {\"apiVersion\": \"v1\",\n  \"kind\": \"Pod\",\n  \"metadata\": {\"namespace\": \
          \"a\", \"name\": \"x\"}\n}\n"
                .into(),
            1,
        ),
        (format!("%YAML 1.2\n---\n{POD}\n"), 1),
    ] {
        assert_eq!(
            counts(&load(&[&text]).unwrap_or_else(|e| panic!("{e}: {text}"))),
            [("Pod", pods)],
            "{text}"
        );
    }
    for text in [
        "--- words\n",
        "----\nkind: Pod\n",
        "---x: 1\n",
        "--- kind: Pod\n",
        "... words\n",
    ] {
        refused(&[text]);
    }
}

/// Unexpected content outside the list of objects is refused, because it may contain objects.
#[test]
fn refuses_content_that_would_otherwise_be_ignored() {
    let one = list(&[&format!("- {POD}\n")]);
    for (text, word) in [
        // Two outputs in one file, without a separator.
        (format!("{one}{one}"), "second"),
        (format!("{one}items:\n- {OTHER}\n"), "second list"),
        (
            format!("apiVersion: v1\nkind: Pod\nmetadata: {{name: x}}\n{one}"),
            "second apiVersion",
        ),
        (
            "apiVersion: v1\nkind: Pod\nmetadata: {name: x}\napiVersion: v1\nkind: Pod\nmetadata: \
          {name: y}\n"
                .into(),
            "second",
        ),
        (
            "\"apiVersion\": v1\n\"kind\": Pod\n\"metadata\": {name: x}\n\"metadata\": {name: y}\n"
                .into(),
            "metadata",
        ),
        // List entries that have lost their indentation.
        (
            format!("apiVersion: v1\nitems:\n  - {POD}\n- {OTHER}\nkind: List\n"),
            "neither an item",
        ),
        (
            format!("apiVersion: v1\nitems:\n    - {POD}\n  {OTHER}\nkind: List\n"),
            "neither an item",
        ),
        (
            format!("apiVersion: v1\nitems:\n- {POD}\nkind: List\n{OTHER}\n"),
            "neither an item",
        ),
        (
            format!("{{\"kind\": \"List\", \"kind\": \"PodList\", \"items\": [{POD}]}}"),
            "duplicate key",
        ),
        (
            format!(
                "{{\"kind\": \"List\", \"items\": [{}]}}",
                POD.replace("\"metadata\"", "\"kind\": \"Node\", \"metadata\"")
            ),
            "duplicate key",
        ),
    ] {
        let error = refused(&[&text]);
        assert!(error.contains(word), "{word}: {error}");
    }
    // A list in flow style below its field is read.
    let flow = format!("apiVersion: v1\nitems:\n  [{POD},\n   {OTHER}]\nkind: List\n");
    assert_eq!(counts(&load(&[&flow]).expect("loads")), [("Pod", 2)]);
}

/// Items of a typed list, as `kubectl get --raw` writes it, have no kind of their own.
#[test]
fn reads_typed_lists_wherever_they_state_their_kind() {
    let bare = |text: &str| -> Value {
        let mut object: Value = yaml_serde::from_str(text.trim_start_matches("- ")).expect("YAML");
        object
            .as_object_mut()
            .expect("an object")
            .retain(|key, _| key != "kind" && key != "apiVersion");
        object
    };
    let lists = [
        ("Pod", "v1", json!([bare(POD), bare(OTHER)])),
        ("Node", "v1", json!([{"metadata": {"name": "n"}}])),
        (
            "VirtualMachine",
            "kubevirt.io/v1",
            json!([{"metadata": {"namespace": "a", "name": "vm"}}]),
        ),
        ("IPAMBlock", V1, json!([bare(&block(V1))])),
        ("IPPool", V1, json!([bare(&pool(V1))])),
        (
            "ConfigMap",
            "v1",
            json!([{"metadata": {"namespace": "a", "name": "c"}}]),
        ),
    ];
    let want = [
        ("ConfigMap", 1),
        ("IPAMBlock", 1),
        ("IPPool", 1),
        ("Node", 1),
        ("Pod", 2),
        ("VirtualMachine", 1),
    ];
    let raw = |(kind, version, items): &(&str, &str, Value)| {
        format!(
            "{{\"kind\":\"{kind}List\",\"apiVersion\":\"{version}\",\"metadata\":{{}},\"items\":{items}}}"
        )
    };
    let sorted = |(kind, version, items): &(&str, &str, Value)| {
        json!({"kind": format!("{kind}List"), "apiVersion": version, "items": items}).to_string()
    };
    let yaml = |(kind, version, items): &(&str, &str, Value)| {
        format!(
            "kind: {kind}List\napiVersion: {version}\nitems:\n{}metadata: {{}}\n",
            yaml_serde::to_string(items).expect("YAML")
        )
    };
    let last = |(kind, version, items): &(&str, &str, Value)| {
        format!(
            "items:\n{}kind: '{kind}List' # of one kind\napiVersion: \"{version}\"\n",
            yaml_serde::to_string(items).expect("YAML")
        )
    };
    let all = |write: &dyn Fn(&(&str, &str, Value)) -> String| {
        lists.iter().map(write).collect::<Vec<_>>()
    };
    let documents = |texts: Vec<String>| {
        texts
            .iter()
            .map(|t| format!("---\n{t}"))
            .collect::<String>()
    };
    let flow = |texts: Vec<String>| {
        texts
            .iter()
            .map(|t| format!("--- {t}\n"))
            .collect::<String>()
    };
    for texts in [
        all(&raw),
        all(&sorted),
        all(&yaml),
        all(&last),
        vec![documents(all(&yaml))],
        vec![documents(all(&last))],
        vec![flow(all(&raw))],
        vec![format!("[{}]", all(&raw).join(","))],
    ] {
        let session = load(&texts.iter().map(String::as_str).collect::<Vec<_>>())
            .unwrap_or_else(|e| panic!("{e}: {texts:?}"));
        assert_eq!(counts(&session), want, "{texts:?}");
        assert!(
            session.dump.bad.is_empty()
                && session.dump.group.is_some_and(|g| g.api_version() == V1)
        );
    }
    // Go encodes an empty list as null.
    assert_eq!(
        counts(&load(&[r#"{"kind":"PodList","apiVersion":"v1","items":null}"#]).expect("loads")),
        []
    );
    // An item without a kind, in a list without an item kind, is refused.
    for text in [
        r#"{"kind":"List","apiVersion":"v1","items":[{"metadata":{"name":"x"}}]}"#,
        r#"[{"metadata":{"name":"x"}}]"#,
    ] {
        assert!(refused(&[text]).contains("kind or apiVersion is missing"));
    }
    // The kind of an item takes precedence over the kind of the list.
    let mixed =
        r#"{"kind":"PodList","apiVersion":"v1","items":[{"kind":"Node","metadata":{"name":"x"}}]}"#;
    assert!(refused(&[mixed]).contains("kind or apiVersion is missing"));
    let bad = r#"{"kind":"PodList","apiVersion":"v1","items":[{"metadata":{"namespace":"a","name":"x"},"spec":{"nodeName":[1]}}]}"#;
    let session = load(&[bad]).expect("loads");
    assert_eq!(
        session
            .dump
            .bad
            .iter()
            .map(ToString::to_string)
            .collect::<Vec<_>>(),
        ["Pod/a/x"]
    );
}

#[test]
fn an_object_with_100_levels_is_read_again_after_it_was_saved() {
    // The object and its `spec` are two of the levels.
    let nested = |lists: usize| {
        let deleted = (0..lists).fold(json!("x"), |inner, _| json!([inner]));
        json!({"apiVersion": V1, "kind": "BlockAffinity", "metadata": {"name": "a-10-0-0-0-30"},
            "spec": {"cidr": "10.0.0.0/30", "node": "a", "state": "pending", "deleted": deleted}})
    };
    let read = |file: &NamedTempFile| {
        ipam_dump::load(&[file.path().into()], &[], &mut |_| {}, &mut |_| {})
    };
    let (from, to) = (file(&nested(98).to_string()), file(""));
    let dump = read(&from).expect("loads");
    save(&dump, to.path()).expect("saved");
    assert_eq!(read(&to).expect("loads again").counts, dump.counts);

    let in_block_style = yaml_serde::to_string(&[nested(99)]).expect("YAML");
    for entry in [format!("- {}\n", nested(99)), in_block_style] {
        let error = refused(&[&list(&[&entry])]);
        assert!(error.contains("deeper than 100 levels"), "{error}");
    }
}

/// Saving writes the changed objects, including those without a kind of their own.
#[test]
fn saved_typed_lists_and_documents_can_be_loaded_again() {
    let world = "- {apiVersion: v1, kind: Node, metadata: {name: alive}}
- {apiVersion: v1, kind: Pod, metadata: {namespace: a, name: x}, spec: {nodeName: alive}}
- {apiVersion: v1, kind: Pod, metadata: {namespace: b, name: x}, spec: {nodeName: alive}}
";
    let spec = "spec: {affinity: 'host:alive', cidr: 10.0.0.0/30, allocations: [0, null, null, \
                null], attributes: [{handle_id: h0, secondary: {namespace: a, pod: gone, node: \
                alive}}], unallocated: [1, 2, 3], sequenceNumber: 9, sequenceNumberForAllocation: \
                {'0': 7}, strictAffinity: false, deleted: false}";
    let metadata = "metadata: {name: 10-0-0-0-30, resourceVersion: '5', uid: u}";
    let untouched = "metadata: {name: 10-0-0-4-30, resourceVersion: '5', uid: u}\n  spec: {cidr: \
                     10.0.0.4/30, allocations: [null, null, null, null], attributes: [], \
                     unallocated: [0, 1, 2, 3], strictAffinity: false, deleted: false}";
    let first = format!(
        "kind: IPAMBlockList\napiVersion: {V1}\nitems:\n- {metadata}\n  {spec}\n- {untouched}\n"
    );
    let flow = format!(
        "--- {{apiVersion: {V1}, kind: IPAMBlock, {metadata}, {spec}}}\n---\n{}",
        list(&[world])
    );
    for texts in [
        vec![first.clone() + "---\n" + &list(&[world])],
        vec![flow],
        vec![first, list(&[world])],
    ] {
        let mut session =
            load(&texts.iter().map(String::as_str).collect::<Vec<_>>()).expect("loads");
        let files: Vec<NamedTempFile> = texts.iter().map(|t| file(t)).collect();
        let paths: Vec<PathBuf> = files.iter().map(|f| f.path().to_path_buf()).collect();
        drop(std::mem::replace(
            &mut session,
            Session::load(&paths, &[], &OperatorConfig::default(), &mut |_| {}).expect("loads"),
        ));
        let document = session.fast_forward(time("2026-11-29T20:00:00Z").expect("a time"));
        assert_eq!(
            document
                .events
                .iter()
                .filter_map(|e| Some(e.ip?.to_string()))
                .collect::<Vec<_>>(),
            ["10.0.0.0"],
            "{texts:?}"
        );
        let saved = NamedTempFile::new().expect("a file");
        save(&session.dump, saved.path()).expect("saves");
        let text = std::fs::read_to_string(saved.path()).expect("found");
        let again = load(&[&text]).unwrap_or_else(|e| panic!("{e}: {text}"));
        let blocks = again.operator.view.cache.blocks().count();
        assert!(
            !text.contains("gone") && blocks == 0,
            "the release was saved: {text}"
        );
        let mut again = again;
        let after = again.fast_forward(time("2026-11-29T21:00:00Z").expect("a time"));
        assert_eq!(after.summary.verdicts, document.summary.verdicts, "{text}");
        assert_eq!(
            counts(&again)
                .iter()
                .map(|(kind, _)| *kind)
                .collect::<Vec<_>>(),
            counts(&session)
                .iter()
                .map(|(kind, _)| *kind)
                .collect::<Vec<_>>()
        );
    }
}

/// An address in a block that cannot be decoded is reported neither as free nor as outside all
/// blocks: its state is unknown.
#[test]
fn an_address_in_an_undecodable_block_is_unknown() {
    let bad = block(V1).replace("unallocated: [0, 1, 2, 3]", "unallocated: [0, 0]");
    let good = row(
        V1,
        "IPAMBlock",
        "10-0-0-4-30",
        "{cidr: 10.0.0.4/30, allocations: [null, null, null, null], attributes: [], unallocated: \
         [0, 1, 2, 3], strictAffinity: false}",
    );
    let explain = |session: &Session, ip: &str| {
        Explanation::of(
            &session.operator.view.cache,
            ip.parse().expect("an address"),
        )
    };
    let load_all = |items: &[&str]| {
        let mut session = load(&[&list(items)]).expect("loads");
        session.fast_forward(time("2026-11-29T20:00:00Z").expect("a time"));
        session
    };
    let session = load_all(&[&bad, &good]);
    let cidr = "10.0.0.0/30".parse().expect("a CIDR");
    for (ip, want) in [
        ("10.0.0.0", Some(UndecodableBlock::Cidr(cidr))),
        ("10.0.0.3", Some(UndecodableBlock::Cidr(cidr))),
        ("10.0.0.4", None),
        ("10.1.0.0", None),
    ] {
        assert_eq!(explain(&session, ip).undecodable_block, want, "{ip}");
    }
    let shown = explained(&explain(&session, "10.0.0.3"));
    assert_eq!(
        (&shown["verdict"], &shown["why"], &shown["undecodableBlock"]),
        (
            &json!("unknown"),
            &json!("block 10.0.0.0/30 cannot be decoded"),
            &json!("10.0.0.0/30")
        )
    );
    for (ip, why) in [
        (
            "10.0.0.4",
            "the address is unallocated in its block, or is in cooldown",
        ),
        ("10.1.0.0", "no block contains the address"),
    ] {
        let shown = explained(&explain(&session, ip));
        assert_eq!(
            (&shown["verdict"], &shown["why"]),
            (&json!("not-allocated"), &json!(why)),
            "{ip}"
        );
    }
    // The name of the object contains the CIDR, too. Without either, the block may contain any
    // address.
    let nowhere = bad.replace("cidr: 10.0.0.0/30", "cidr: rubbish");
    let session = load_all(&[&nowhere, &good]);
    assert_eq!(
        explain(&session, "10.0.0.0").undecodable_block,
        Some(UndecodableBlock::Cidr(cidr))
    );
    let session = load_all(&[&nowhere.replace("10-0-0-0-30", "x"), &good]);
    assert_eq!(
        explain(&session, "10.1.0.0").undecodable_block,
        Some(UndecodableBlock::Unknown)
    );
    // An affinity that cannot be decoded does not affect a block that can.
    let affinity = row(
        V1,
        "BlockAffinity",
        "n-10-0-0-4-30",
        "{cidr: 10.0.0.4/30, node: n, state: 7, deleted: \"false\"}",
    );
    let session = load_all(&[&good, &affinity]);
    assert_eq!(session.dump.bad.len(), 1);
    assert_eq!(explain(&session, "10.0.0.4").undecodable_block, None);
    assert_eq!(
        session
            .dump
            .bad
            .iter()
            .map(ToString::to_string)
            .collect::<BTreeSet<_>>(),
        ["BlockAffinity/n-10-0-0-4-30".to_owned()].into()
    );
}
