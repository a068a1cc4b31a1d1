//! Dumps with only some of the objects: a missing object is evidence only where the dump has all.

use ipam_dump::{CompleteKind, save};
use ipam_objects::text::time;
use ipam_operator::config::OperatorConfig;
use ipam_operator::operator::session::Session;
use ipam_tests::dumps::file;
use ipam_tests::lab::objects::{self, core, with};
use serde_json::{Value, json};

const CALICO: &str = "crd.projectcalico.org/v1";

/// The leaked address of namespace `shop`, which has pods, and of `emptied`, which has none.
const LEAK: &str = "10.0.0.1";
const EMPTIED: &str = "10.0.0.4";
const NOTHING: [&str; 0] = [];

fn pod(namespace: &str, name: &str, node: &str, ip: &str) -> Value {
    let more = json!({"metadata": {"resourceVersion": "1"},
        "spec": {"hostNetwork": !ip.starts_with("10.")}});
    with(objects::pod(namespace, name, node, &[ip]), more)
}

fn vm(kind: &str, namespace: &str) -> Value {
    json!({"apiVersion": "kubevirt.io/v1", "kind": kind,
        "metadata": {"namespace": namespace, "name": "vm"}})
}

/// Returns a block of `node` whose addresses have these owners, in order.
fn block(net: &str, node: &str, owners: &[Value]) -> Value {
    let attributes = owners.iter().enumerate();
    let attributes =
        attributes.map(|(n, o)| json!({"handle_id": format!("{net}-{n}"), "secondary": o}));
    let block = objects::block(&format!("{net}/28"), node, attributes);
    with(block, json!({"metadata": {"resourceVersion": "1"}}))
}

/// Returns a cluster in the order of kubectl, with pods last. Only [`LEAK`] and [`EMPTIED`] are
/// leaked.
fn cluster() -> Vec<Value> {
    let owner =
        |ns: &str, pod: &str, node: &str| json!({"namespace": ns, "pod": pod, "node": node});
    let owners = [
        owner("shop", "web", "n1"),
        owner("shop", "gone", "n1"),
        owner("db", "main", "n1"),
        owner("shop", "worker", "n2"),
        owner("emptied", "gone", "n1"),
        json!({"type": "ipipTunnelAddress", "node": "n3"}),
        json!({"namespace": "db", "vmi-name": "vm", "node": "n1"}),
    ];
    let mut objects = vec![block("10.0.0.0", "n1", &owners)];
    objects.extend(["db", "emptied", "kube-system", "shop"].map(|name| core("Namespace", name)));
    objects.extend(["n1", "n2", "n3"].map(|name| core("Node", name)));
    objects.extend([
        vm("VirtualMachine", "db"),
        vm("VirtualMachine", "shop"),
        vm("VirtualMachineInstance", "shop"),
        pod("db", "main", "n1", "10.0.0.2"),
        pod("kube-system", "calico-1", "n1", "192.0.2.1"),
        pod("kube-system", "calico-3", "n3", "192.0.2.3"),
        pod("shop", "web", "n1", "10.0.0.0"),
        pod("shop", "worker", "n2", "10.0.0.3"),
    ]);
    objects
}

fn without(drop: impl Fn(&Value) -> bool) -> Vec<Value> {
    cluster().into_iter().filter(|o| !drop(o)).collect()
}

fn named(object: &Value, name: &str) -> bool {
    object["metadata"]["name"] == name
}

fn list(items: &[Value]) -> String {
    json!({"apiVersion": "v1", "kind": "List", "items": items}).to_string()
}

fn yaml(value: &Value) -> String {
    yaml_serde::to_string(value).expect("YAML")
}

/// Returns a list with the mark of the whole cluster.
fn marked(items: &[Value]) -> Value {
    let mark = "IPAMBlock=1,Namespace=4,Node=3,Pod=5,VirtualMachine=2,VirtualMachineInstance=1";
    let metadata = json!({"annotations": {"ipam-operator/objects": mark}});
    json!({"apiVersion": "v1", "kind": "List", "items": items, "metadata": metadata})
}

/// Returns a page with some of the objects of a kind, which `remaining` others follow.
fn page(kind: &str, range: std::ops::Range<usize>, remaining: u64) -> Value {
    let items = &without(|o| o["kind"] != kind)[range];
    let mut metadata = json!({"resourceVersion": "9"});
    if remaining > 0 {
        metadata["continue"] = "token".into();
        metadata["remainingItemCount"] = remaining.into();
    }
    json!({"apiVersion": items[0]["apiVersion"], "kind": format!("{kind}List"), "items": items,
        "metadata": metadata})
}

/// What a simulation on dumps did.
struct Outcome {
    released: Vec<String>,
    actions: Vec<&'static str>,
    findings: Vec<&'static str>,
    notes: String,
    saved: String,
}

fn simulate(texts: &[&str], complete: &[CompleteKind]) -> Result<Outcome, String> {
    let files: Vec<_> = texts.iter().map(|text| file(text)).collect();
    let paths: Vec<_> = files.iter().map(|f| f.path().to_owned()).collect();
    let mut session = Session::load(&paths, complete, &OperatorConfig::default(), &mut |_| {})
        .map_err(|e| e.to_string())?;
    let out = file("");
    save(&session.dump, out.path()).map_err(|e| e.to_string())?;
    let document = session.fast_forward(time("2026-11-29T20:00:00Z").expect("a time"));
    let events = document.events.iter();
    let mut released: Vec<_> = events.filter_map(|e| Some(e.ip?.to_string())).collect();
    released.sort();
    Ok(Outcome {
        released,
        actions: document.summary.actions.into_keys().collect(),
        findings: document.summary.findings.into_keys().collect(),
        notes: session.dump.notes.join("\n"),
        saved: std::fs::read_to_string(out.path()).expect("saved"),
    })
}

/// Checks the released addresses and a part of the notes. A saved copy must give the same result.
#[track_caller]
fn expect(texts: &[&str], complete: &[CompleteKind], released: &[&str], note: &str) -> Outcome {
    let outcome = simulate(texts, complete).expect("loads");
    assert_eq!(outcome.released, released, "{}", outcome.notes);
    assert!(outcome.notes.contains(note), "{}", outcome.notes);
    let again = simulate(&[&outcome.saved], &[]).expect("loads");
    assert_eq!(again.released, released, "{}", outcome.saved);
    outcome
}

#[test]
fn pods_of_a_namespace_without_any_pod_are_unknown() {
    let some = list(&without(|o| named(o, "main")));
    expect(
        &[&some],
        &[],
        &[LEAK],
        "no pods from namespaces db, emptied",
    );
    let all = list(&cluster());
    expect(&[&all], &[], &[LEAK], "add `--complete Pod`");
    expect(&[&all], &[CompleteKind::Pod], &[LEAK, EMPTIED], "");
}

#[test]
fn a_namespace_with_an_opt_out_and_no_pod_is_held_with_a_note() {
    let mut objects = without(|o| named(o, "main"));
    objects[1]["metadata"]["annotations"] = json!({"ipam-operator/do-not-release": "true"});
    expect(&[&list(&objects)], &[], &[LEAK], "opted-out namespace db");
    objects[1]["metadata"]["annotations"] = json!({"ipam-operator/do-not-release": "false"});
    expect(&[&list(&objects)], &[], &[LEAK], "namespaces db, emptied");
}

#[test]
fn pods_of_a_node_without_any_pod_are_unknown() {
    let some = list(&without(|o| o["spec"]["nodeName"] == "n2"));
    expect(&[&some], &[], &[LEAK], "no pods from node n2");
}

#[test]
fn a_missing_node_with_running_pods_is_unknown() {
    let some = list(&without(|o| named(o, "n3")));
    expect(&[&some], &[], &[LEAK], "node n3, but no matching Node");
    expect(&[&some], &[CompleteKind::Node], &[LEAK, "10.0.0.5"], "");
    let departed = list(&without(|o| named(o, "n3") || named(o, "calico-3")));
    expect(&[&departed], &[], &[LEAK, "10.0.0.5"], "");
}

#[test]
fn virtual_machines_of_a_namespace_without_any_are_unknown() {
    let some = list(&without(|o| {
        named(o, "vm") && o["metadata"]["namespace"] == "db"
    }));
    expect(&[&some], &[], &[LEAK], "machines from namespace db");
    let kinds = [
        CompleteKind::VirtualMachine,
        CompleteKind::VirtualMachineInstance,
    ];
    expect(&[&some], &kinds, &[LEAK, "10.0.0.6"], "");
}

#[test]
fn a_mark_proves_completeness_until_objects_are_removed() {
    let whole = marked(&cluster());
    for text in [whole.to_string(), yaml(&whole)] {
        let outcome = expect(&[&text], &[], &[LEAK, EMPTIED], "");
        assert!(!outcome.notes.contains("no pod"), "{}", outcome.notes);
    }
    let filtered = marked(&without(|o| named(o, "web"))).to_string();
    expect(&[&filtered], &[], &NOTHING, "has fewer objects");
    let stated = ["10.0.0.0", LEAK, EMPTIED];
    expect(&[&filtered], &[CompleteKind::Pod], &stated, "");
}

#[test]
fn a_list_that_continues_proves_nothing_in_any_format() {
    let others = list(&without(|o| o["kind"] == "Pod"));
    let mut pods = page("Pod", 0..3, 1);
    pods["items"] = without(|o| o["kind"] != "Pod" || named(o, "web")).into();
    let changed = |field: &str| {
        let mut pods = pods.clone();
        pods["metadata"]
            .as_object_mut()
            .expect("a map")
            .remove(field);
        pods.to_string()
    };
    let (items, metadata) = (yaml(&pods["items"]), &pods["metadata"]);
    for text in [
        pods.to_string(),
        changed("continue"),
        changed("remainingItemCount"),
        yaml(&pods),
        yaml(&pods).replace("kind: PodList", "kind: List"),
        format!("kind: PodList\napiVersion: v1\nmetadata: {metadata}\nitems:\n{items}"),
        format!("items:\n{items}kind: List\nmetadata:\n  continue: \"tok"),
        format!("--- {pods}\n"),
        format!("[{pods}]"),
    ] {
        for complete in [&[][..], &[CompleteKind::Pod]] {
            expect(&[&others, &text], complete, &NOTHING, "another page");
        }
    }
}

#[test]
fn all_pages_of_a_list_are_the_whole_list() {
    let others = list(&without(|o| o["kind"] == "Pod"));
    let pages = [(0..3, 2), (3..4, 1), (4..5, 0)];
    let [a, b, c] = pages.map(|(range, rest)| page("Pod", range, rest).to_string());
    expect(&[&c, &others, &a, &b], &[], &[LEAK], "");
    expect(&[&others, &a, &c], &[], &NOTHING, "another page");
    let later = c.replace("\"9\"", "\"10\"");
    expect(&[&others, &a, &b, &later], &[], &NOTHING, "another page");
}

#[test]
fn a_page_of_another_kind_makes_only_that_kind_unknown() {
    let others = list(&without(|o| o["kind"] == "Node" || named(o, "calico-3")));
    let nodes = page("Node", 0..2, 1).to_string();
    expect(
        &[&others, &nodes],
        &[],
        &[LEAK],
        "A missing Node may still exist",
    );
    let others = list(&without(|o| o["kind"] == "VirtualMachine"));
    let mut vms = page("VirtualMachine", 1..2, 1);
    vms["items"][0]["metadata"] = json!({"namespace": "db", "name": "other"});
    expect(&[&others, &vms.to_string()], &[], &[LEAK], "another page");
}

#[test]
fn a_page_of_rows_causes_no_findings_about_the_other_rows() {
    let row = |kind: &str, name: &str, spec: Value| json!({"apiVersion": CALICO, "kind": kind, "metadata": {"name": name}, "spec": spec});
    let pool = |name: &str, cidr: &str| row("IPPool", name, json!({"cidr": cidr, "blockSize": 28}));
    let affinity = |net: &str, node: &str| {
        let spec = json!({"cidr": format!("{net}/28"), "node": node, "state": "confirmed",
            "deleted": "false"});
        let name = format!("{node}-{}-28", net.replace('.', "-"));
        row("BlockAffinity", &name, spec)
    };
    let handle = |net: &str| {
        let id = format!("{net}-0");
        let spec = json!({"handleID": id, "block": {format!("{net}/28"): 1}});
        row("IPAMHandle", &id, spec)
    };
    let owner = |name: &str| [json!({"namespace": "a", "pod": name, "node": "n1"})];
    let rows = |net: &str, name: &str, node: &str| {
        let (block, pool) = (
            block(net, node, &owner(name)),
            pool(name, &format!("{net}/24")),
        );
        [block, affinity(net, node), handle(net), pool]
    };
    let (first, second) = (
        rows("10.0.0.0", "x", "n1"),
        rows("10.1.0.0", "y", "departed"),
    );
    let users = list(&[
        core("Node", "n1"),
        pod("a", "x", "n1", "10.0.0.0"),
        pod("a", "y", "n1", "10.1.0.0"),
    ]);
    for (kept, lost) in first.iter().zip(&second) {
        let others = first
            .iter()
            .chain(&second)
            .filter(|o| o["kind"] != lost["kind"]);
        let others = list(&others.cloned().collect::<Vec<_>>());
        let kind = kept["kind"].as_str().expect("a kind");
        let page = json!({"apiVersion": CALICO, "kind": format!("{kind}List"), "items": [kept],
            "metadata": {"continue": "token"}});
        let outcome = expect(&[&users, &others, &page.to_string()], &[], &NOTHING, kind);
        assert_eq!(
            (outcome.findings, outcome.actions),
            (vec![], vec![]),
            "{kind}"
        );
    }
}

/// Returns the cluster as YAML that has no end: a list with its kind first, and documents.
fn endless() -> [String; 2] {
    let documents = cluster().into_iter().map(|o| format!("---\n{}", yaml(&o)));
    let items = yaml(&cluster().into());
    [
        format!("apiVersion: v1\nkind: List\nitems:\n{items}"),
        documents.collect(),
    ]
}

#[test]
fn a_cut_in_a_line_or_in_a_pod_makes_missing_pods_unknown() {
    for text in endless() {
        expect(&[&text], &[], &[LEAK], "");
        let (web, ip) = (text.find("name: web"), text.find("podIP: 10.0.0.0"));
        let (web, ip) = (web.expect("a pod"), ip.expect("an address"));
        let line_end = |at: usize| at + text[at..].find('\n').expect("a line") + 1;
        let spec = web + text[web..].find("nodeName").expect("a node");
        for end in [web + 8, line_end(web), line_end(spec), ip + 12, ip + 15] {
            expect(&[&text[..end]], &[], &NOTHING, "may be truncated");
        }
        let unended = text.trim_end();
        expect(&[unended], &[CompleteKind::Pod], &[LEAK, EMPTIED], "");
        expect(&[&format!("{unended}\n---")], &[], &[LEAK], "");
    }
}

#[test]
fn the_address_of_a_pod_that_is_cut_off_is_not_leaked() {
    let owner = json!({"namespace": "a", "pod": "x", "node": "n1"});
    let mut owners = vec![json!({}); 12];
    owners.push(owner);
    let objects = [
        block("10.0.0.0", "n1", &owners),
        pod("a", "x", "n1", "10.0.0.12"),
    ];
    let text = objects.map(|o| yaml(&o)).join("---\n");
    let cut = text.strip_suffix("2\n").expect("ends with the address");
    expect(&[cut], &[], &NOTHING, "may be truncated");
}

#[test]
fn a_saved_dump_that_is_cut_between_objects_is_detected() {
    for text in endless() {
        let saved = expect(&[&text], &[CompleteKind::Pod], &[LEAK, EMPTIED], "").saved;
        let last = saved.rfind("apiVersion").expect("a pod");
        let line = saved[..last].rfind('\n').expect("a line") + 1;
        expect(&[&saved[..line]], &[], &NOTHING, "has fewer objects");
    }
}

#[test]
fn unknown_opt_outs_are_noted() {
    let none = list(&without(|o| o["kind"] == "Namespace"));
    let note = "no Namespace or IPPool objects, so any opt-outs";
    expect(&[&none], &[], &[LEAK], note);
    let some = list(&without(|o| named(o, "shop")));
    expect(&[&some], &[], &[LEAK], "missing some Namespace");
    let deleted = expect(
        &[&list(&without(|o| named(o, "emptied")))],
        &[],
        &[LEAK],
        "",
    );
    assert!(!deleted.notes.contains("Namespace"), "{}", deleted.notes);
}
