//! Every command that reads dumps, on the example.

use std::collections::BTreeMap;

use ipam_dump::save;
use ipam_objects::text::time;
use ipam_operator::config::OperatorConfig;
use ipam_operator::operator::session::Session;
use serde_json::{Value, json};

use crate::support::shell::{
    GROUPS, LATER, NOW, dump, example, golden, goldens, name, repo, run, session, without_files,
};
use crate::support::wording::wording;

pub const SHOW: [&str; 14] = [
    "show",
    "show --blocks",
    "show --no-pods",
    "show --no-pods --blocks",
    "show --show-borrowed",
    "show --show-configuration",
    "show --node node-a",
    "show --node node-gone",
    "show --ip 10.48.7.13",
    "show --ip 10.48.7.15",
    "show --ip 10.48.7.10",
    "show --ip 10.48.7.16",
    "show --ip 10.48.50.9",
    "show --ip 192.0.2.1",
];
pub const CHECK: [&str; 9] = [
    "check",
    "check --only leaked --node node-gone",
    "check --namespace shop",
    "check --namespace shpo",
    "check --pool tunnels",
    "check --kind pod-finished --kind handle-count",
    "check --only findings --no-headers",
    "check --only leaked --node node-a -o name",
    "check --only leaked --kind vm-gone -o yaml",
];
const EXPLAIN: [&str; 13] = [
    "explain 10.48.7.16",
    "explain 10.48.50.9",
    "explain 10.48.0.1",
    "explain 10.52.0.9",
    "explain 192.0.2.1",
    "explain batch/leaked-0",
    "explain web-02 -o name",
    "explain shop/web-02",
    "explain vm:vms/vm-gone",
    "explain node-gone",
    "explain node-a",
    "explain k8s-pod-network.dead0000",
    "explain nobody",
];
pub const TOP: [&str; 6] = [
    "top nodes",
    "top namespaces",
    "top pools",
    "top nodes -n vms",
    "top nodes --limit 2 -o json",
    "top pools --limit 1 -o json",
];

#[test]
#[ignore = "needs optimisation"]
fn every_command_on_the_example() {
    let mut files = Vec::new();
    for (name, commands) in [
        ("show", &SHOW[..]),
        ("check", &CHECK),
        ("explain", &EXPLAIN),
        ("top", &TOP),
    ] {
        let now = if name == "show" { LATER } else { NOW };
        let further = ["--from", GROUPS[0], "--now", now];
        let text = |command: &&str| !command.contains(" -o ");
        let texts: Vec<&str> = commands.iter().copied().filter(text).collect();
        let narrow = session(&texts, &further, Some("80"));
        // A handle id cannot be broken.
        let wide = |line: &&str| {
            let breaks = line.split_whitespace().all(|word| word.len() < 60);
            line.chars().count() > 80 && breaks && !line.starts_with('$')
        };
        let too_wide: Vec<&str> = narrow.lines().filter(wide).collect();
        assert_eq!(too_wide, [""; 0], "{name}");
        files.push((format!("{name}.txt"), session(commands, &further, None)));
        files.push((format!("{name}.80.txt"), narrow));
    }
    goldens(files);
}

#[test]
fn both_api_groups_give_the_same_output() {
    let commands = [
        "show",
        "show --ip 10.48.7.13",
        "check",
        "explain batch/leaked-0 -o name",
        "top pools",
    ];
    let [v1, v3] = GROUPS.map(|file| session(&commands, &["--from", file, "--now", NOW], None));
    assert_eq!(without_files(&v1), without_files(&v3));
}

#[test]
fn check_exits_with_0_without_problems() {
    // The state after the operator has released all it can. `without_problem` then removes the
    // inconsistencies and the address that the operator keeps.
    let clean = tempfile::NamedTempFile::new().expect("a file");
    let list: Value = {
        let mut session = Session::load(
            &[repo(GROUPS[0])],
            &[],
            &OperatorConfig::default(),
            &mut |_| {},
        )
        .expect("loads");
        session.fast_forward(time(NOW).expect("a time"));
        save(&session.dump, clean.path()).expect("saves");
        let text = std::fs::read_to_string(clean.path()).expect("readable");
        yaml_serde::from_str(&text).expect("YAML")
    };
    let later = ["--now", "2026-11-29T21:00:00Z"];
    let checked = |file: &str| run(&["check", "--from", file, later[0], later[1]]);
    let (_, _, code) = checked(name(&clean));
    assert_eq!(
        code,
        Some(2),
        "the operator does not correct the inconsistencies"
    );
    let items = list["items"].as_array().expect("items").iter();
    let (out, err, code) = checked(name(&dump(
        &items.filter_map(without_problem).collect::<Vec<_>>(),
    )));
    // The example has the address of a load balancer, and no Services.
    let last = "Check incomplete; found 0 problems. Not evaluated: 1 address allocated to \
                Services, which were not read. Also, 1 pod is waiting for an IP address. \
                Run `ipamctl doctor`.";
    assert_eq!(
        (code, without_files(&out).lines().last()),
        (Some(0), Some(last)),
        "{out}{err}"
    );
}

/// Corrects the inconsistency of an object. Returns `None` for an object that must be deleted.
fn without_problem(object: &Value) -> Option<Value> {
    let name = object["metadata"]["name"].as_str().unwrap_or_default();
    let mut object = object.clone();
    if name.contains("dead000") || matches!(name, "node-c-10-48-60-0-26" | "node-b-10-48-61-0-26") {
        return None;
    }
    if name.ends_with("abc003") {
        object["spec"]["block"]["10.48.7.0/26"] = 1.into();
    }
    if name == "fd00-10-48--e80-122" {
        // fd00:10:48::e89, the leaked address that the operator keeps.
        let index = object["spec"]["allocations"][9]
            .as_u64()
            .expect("allocated");
        object["spec"]["allocations"][9] = Value::Null;
        object["spec"]["unallocated"]
            .as_array_mut()
            .expect("a list")
            .push(9.into());
        object["spec"]["attributes"]
            .as_array_mut()
            .expect("a list")
            .remove(index as usize);
        for a in object["spec"]["allocations"]
            .as_array_mut()
            .expect("a list")
        {
            if let Some(n) = a.as_u64().filter(|n| *n > index) {
                *a = (n - 1).into();
            }
        }
    }
    if name.ends_with("abc033") {
        object["spec"]["block"]
            .as_object_mut()
            .expect("an object")
            .retain(|cidr, _| !cidr.contains(':'));
    }
    Some(object)
}

#[test]
fn address_in_undecodable_block_is_unknown() {
    let mut items = example();
    let block = items
        .iter_mut()
        .find(|o| o["metadata"]["name"] == "10-48-7-0-26")
        .expect("exists");
    block["spec"]["allocations"] = json!([0]);
    let file = dump(&items);
    let further = ["--from", name(&file)];
    golden(
        "undecodable.txt",
        session(
            &[
                "explain 10.48.7.13",
                "show --ip 10.48.7.13",
                "show --ip 10.48.7.13 -o json",
                "show --ip 10.48.46.142",
            ],
            &further,
            None,
        ),
    );
}

#[test]
fn missing_kinds_prove_nothing() {
    let items: Vec<Value> = example()
        .into_iter()
        .filter(|o| o["kind"] != "Pod")
        .collect();
    let file = dump(&items);
    let check =
        |more: &[&str]| run(&[&["check", "--from", name(&file), "--now", NOW], more].concat());
    let (out, err, _) = check(&[]);
    assert!(err.contains("note: the dump contains no Pod"), "{err}");
    assert!(
        !out.contains("pod-gone") && out.contains("10.51.0.48"),
        "{out}"
    );
    let (out, err, _) = check(&["--complete", "Pod"]);
    assert!(
        out.contains("pod-gone") && !err.contains("no Pod "),
        "{err}"
    );
}

/// `explain` and `check` agree on one address for each reason and release time that occur in the
/// example.
#[test]
#[ignore = "needs optimisation"]
fn explain_agrees_with_check() {
    let from = ["--from", GROUPS[0], "--now", NOW];
    let check = ["check", "--show-all-ips", "-o", "json"];
    let (text, _, _) = run(&[&check[..], &from].concat());
    let report: Value = serde_json::from_str(&text).expect("JSON");
    let mut classes = BTreeMap::new();
    let items = report["items"].as_array().expect("a list").iter();
    for a in items
        .map(|item| &item["allocation"])
        .filter(|a| a.is_object())
    {
        classes
            .entry((a["why"].to_string(), a["state"].to_string()))
            .or_insert(a);
    }
    assert!(classes.len() >= 15, "{}", classes.len());
    let mut commands = Vec::new();
    for a in classes.values() {
        let ip = a["ip"].as_str().expect("an address");
        let (text, err, code) = run(&[&["explain", ip, "-o", "json"][..], &from].concat());
        assert_eq!((code, err.as_str()), (Some(0), ""), "{ip}");
        let explained: Value = serde_json::from_str(&text).expect("JSON");
        let explained = &explained["items"][0];
        for field in ["verdict", "rule", "state", "owner", "node", "block", "pool"] {
            // If the owner is not a pod, VM or tunnel, `explain` shows none, and `check` the stored
            // type.
            let unnamed = field == "owner" && a["verdict"] == "unknown";
            assert!(
                explained[field] == a[field] || (unnamed && explained[field].is_null()),
                "{field} of {ip}: {text}"
            );
        }
        commands.push(format!("explain {ip}"));
    }
    let commands: Vec<&str> = commands.iter().map(String::as_str).collect();
    golden("explain-rules.txt", session(&commands, &from, None));
}

#[test]
fn explain_honours_the_leak_grace_period() {
    let wording = wording!();
    for grace in ["90s", "0s"] {
        let args = ["explain", "10.48.7.10", "--from", GROUPS[0], "--now", NOW];
        let (out, _, _) = run(&[&args[..], &["--leak-grace-period", grace, "-o", "json"]].concat());
        let list: Value = serde_json::from_str(&out).expect("JSON");
        wording.add(list["items"][0]["release"].as_str().expect("leaked"));
    }
}

#[test]
fn unusual_pools_and_blocks_are_shown() {
    let object = |kind: &str, name: &str, spec: Value| {
        json!({
            "apiVersion": "crd.projectcalico.org/v1", "kind": kind, "metadata": { "name": name },
            "spec": spec,
        })
    };
    let block = |cidr: &str, used: usize| {
        let free: Vec<usize> = (used..8).collect();
        let allocations: Vec<Value> = (0..8)
            .map(|i| if i < used { json!(0) } else { json!(null) })
            .collect();
        let spec = json!({
            "cidr": cidr, "affinity": "host:n", "strictAffinity": false, "deleted": false,
            "allocations": allocations, "unallocated": free, "attributes": [{ "alternateOwnerAttrs": { "pod": "target" } }],
        });
        object("IPAMBlock", &cidr.replace(['.', '/'], "-"), spec)
    };
    let pool = |name: &str, cidr: &str, size: u8, disabled: bool| {
        object(
            "IPPool",
            name,
            json!({ "cidr": cidr, "blockSize": size, "disabled": disabled }),
        )
    };
    let file = dump(&[
        pool("large", "fd00::/96", 122, false),
        pool("off", "10.1.0.0/24", 29, true),
        pool("outer", "10.66.0.0/16", 29, false),
        block("10.1.0.0/29", 8),
        block("10.66.0.0/29", 3),
        block("10.99.0.0/29", 1),
    ]);
    let commands = [
        "show",
        "show --show-blocks",
        "show --ip 10.1.0.0",
        "show --ip 10.1.0.0 --show-blocks --show-borrowed --show-configuration",
        "show --show-blocks --show-borrowed -o name",
        "show --show-borrowed --show-configuration",
        "explain 10.1.0.9",
    ];
    let text = session(&commands, &["--from", name(&file)], None);
    assert!(
        text.contains(" 4294967296 ") && !text.contains("e+"),
        "{text}"
    );
    golden("unusual.txt", text);
}

#[test]
fn stuck_pods_are_listed_with_the_reason() {
    // A pod on each node that has no address, and a limit that the nodes have reached.
    let pod = |name: &str, node: &str| {
        json!({
            "apiVersion": "v1", "kind": "Pod",
            "metadata": {"namespace": "shop", "name": name, "creationTimestamp": "2026-11-29T20:00:00Z"},
            "spec": {"nodeName": node}, "status": {"phase": "Pending"},
        })
    };
    let mut items = example();
    items.extend([pod("waiting-1", "node-a"), pod("waiting-2", "node-unknown")]);
    let file = dump(&items);
    let free = session(
        &["stuck", "explain shop/waiting-2"],
        &["--from", name(&file), "--now", NOW],
        None,
    );
    for object in &mut items {
        if object["kind"] == "IPPool" {
            object["spec"]["disabled"] = true.into();
        }
    }
    let file = dump(&items);
    let full = session(
        &["stuck", "stuck -o name"],
        &["--from", name(&file), "--now", NOW],
        None,
    );
    for object in &mut items {
        if object["kind"] == "ClusterInformation" {
            object["spec"]["datastoreReady"] = false.into();
        }
    }
    let file = dump(&items);
    let locked = session(
        &["stuck -n batch", "explain 10.48.7.10"],
        &["--from", name(&file), "--now", NOW],
        Some("80"),
    );
    golden("stuck.txt", free + &full + &locked);
}

/// A pool of four addresses, of which one is leaked, and a pod that needs one.
#[test]
fn explain_names_the_pods_that_wait_for_an_address() {
    let object = |kind: &str, name: &str, spec: Value| {
        json!({
            "apiVersion": "crd.projectcalico.org/v1", "kind": kind, "metadata": { "name": name },
            "spec": spec,
        })
    };
    let pod = |name: &str, status: Value| {
        json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"namespace": "shop", "name": name},
            "spec": {"nodeName": "n"}, "status": status})
    };
    let entry = |name: &str| {
        json!({"handle_id": name,
            "secondary": {"namespace": "shop", "pod": name, "node": "n"}})
    };
    let ip = |n: u8| json!({"phase": "Running", "podIP": format!("10.0.0.{n}")});
    let file = dump(&[
        object(
            "IPPool",
            "small",
            json!({"cidr": "10.0.0.0/30", "blockSize": 30}),
        ),
        object(
            "IPPool",
            "other",
            json!({"cidr": "10.1.0.0/30", "nodeSelector": "!all()"}),
        ),
        object(
            "IPAMBlock",
            "10-0-0-0-30",
            json!({
                "cidr": "10.0.0.0/30", "affinity": "host:n", "strictAffinity": false, "deleted": false,
                "allocations": [0, 1, 2, 3], "unallocated": [],
                "attributes": [entry("gone"), entry("a"), entry("b"), entry("c")],
            }),
        ),
        json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n"}}),
        pod("a", ip(1)),
        pod("b", ip(2)),
        pod("c", ip(3)),
        pod("waits", json!({"phase": "Pending"})),
    ]);
    let commands = [
        "stuck",
        "explain 10.0.0.0",
        "explain 10.1.0.0",
        "explain n",
        "explain waits",
    ];
    golden(
        "waiting.txt",
        session(&commands, &["--from", name(&file), "--now", NOW], None),
    );
}

#[test]
fn diff_names_every_kind_of_change() {
    let mut items = example();
    let block = items
        .iter_mut()
        .find(|o| o["metadata"]["name"] == "10-48-7-0-26")
        .expect("exists");
    let spec = &mut block["spec"];
    // 10.48.7.0 belongs to another pod, 10.48.7.1 to another node, and 10.48.7.10 is free.
    let index = |ordinal: usize| spec["allocations"][ordinal].as_u64().expect("allocated") as usize;
    let (renamed, moved, freed) = (index(0), index(1), index(10));
    let list = spec["attributes"].as_array_mut().expect("a list");
    list[renamed]["secondary"]["pod"] = "another".into();
    list[moved]["secondary"]["node"] = "node-b".into();
    list.remove(freed);
    for a in spec["allocations"].as_array_mut().expect("a list") {
        match a.as_u64().map(|n| n as usize) {
            Some(n) if n == freed => *a = Value::Null,
            Some(n) if n > freed => *a = (n - 1).into(),
            _ => {}
        }
    }
    spec["unallocated"]
        .as_array_mut()
        .expect("a list")
        .push(10.into());
    let file = dump(&items);
    let there = name(&file).to_owned();
    let text = session(
        &[
            &format!("diff {} {there}", GROUPS[0]),
            &format!("diff {there} {} -o name", GROUPS[0]),
            &format!("diff {there} {} -n batch", GROUPS[0]),
            &format!("diff {0} {0}", GROUPS[0]),
        ],
        &[],
        None,
    );
    golden("diff.txt", text.replace(&there, "later.json"));
}
