//! What `explain` and `show` say about the future of a leak, the past of an address, addresses in
//! use without an allocation, and handles with many addresses.

use std::collections::VecDeque;
use std::net::Ipv4Addr;

use ipam_operator::clocks::Now;
use ipam_operator::config::OperatorConfig;
use ipam_operator::http::explain::explain;
use ipam_operator::operator::session::Session;
use ipam_tests::lab::cluster::Cluster;
use serde_json::{Value, json};

use crate::support::cluster::text;
use crate::support::fixtures::{config, of_pod, two_pools};
use crate::support::lab::{Lab, lab};
use crate::support::printed::Printed;
use crate::support::schema::assert_described;
use crate::support::shell::{NOW, dump, ipamctl, name, result, run, words};
use crate::support::wording::wording;

/// Runs a command on the dump of a cluster, and returns its standard output and error.
fn on_dump(cluster: &Cluster, command: &str) -> (String, String) {
    let file = dump(&cluster.0);
    let mut args: Vec<&str> = command.split_whitespace().collect();
    args.extend(["--from", name(&file), "--complete", "Pod,Node"]);
    if !command.contains("--now") {
        args.extend(["--now", NOW]);
    }
    let (out, err, code) = run(&args);
    assert_eq!(code, Some(0), "{command}: {err}");
    (out, err)
}

fn first_item(cluster: &Cluster, command: &str) -> Value {
    let (out, _) = on_dump(cluster, &format!("{command} -o json"));
    let list: Value = serde_json::from_str(&out).expect("JSON");
    assert_described(&list);
    list["items"][0].clone()
}

/// Runs the command in the last line of a text, and confirms it.
fn follow(advice: &str) {
    let command = advice.lines().last().expect("a line");
    let words = shlex::split(command).expect("words");
    let args: Vec<&str> = words[1..].iter().map(String::as_str).collect();
    let mut call = ipamctl(&args);
    call.arg("--yes").env("IPAMCTL_SECOND_READ_AFTER", "0s");
    let (out, err, code) = result(&call.output().expect("runs"));
    assert_eq!(code, Some(0), "{command}: {out}{err}");
}

fn live(lab: &Lab, command: &str) -> (String, String) {
    let args = command
        .split_whitespace()
        .chain(["--kubeconfig", &lab.kubeconfig]);
    let (out, err, code) = run(&Vec::from_iter(args));
    assert_eq!(code, Some(0), "{command}: {err}");
    (out, err)
}

/// Returns the CIDR of a block of eight addresses, from 10.1.0.0 on.
fn block_cidr(number: u32) -> String {
    format!("{}/29", Ipv4Addr::from(0x0a01_0000 + number * 8))
}

/// Returns a cluster with one running pod, and eight leaks in each of so many blocks.
fn with_leaks(blocks: u32) -> Cluster {
    (0..blocks).fold(two_pools(), |cluster, block| {
        let owners = (0..8).map(|n| of_pod(&format!("gone-{block}-{n}"), "a"));
        cluster.block(&block_cidr(block), "a", &Vec::from_iter(owners))
    })
}

#[test]
fn the_forecast_of_a_release_counts_in_mode_pause_and_circuit_breaker() {
    let wording = wording!();
    let enforce = "mode: enforce\ngc: {leakGracePeriod: 7m}";
    for (blocks, settings, needs_user) in [
        (1, enforce, false),
        (1, "mode: audit", true),
        (1, "mode: enforce\npaused: true", true),
        (1, "mode: enforce\ngc: {leakGracePeriod: 0s}", true),
        (1, "", true),
        (12, enforce, false),
        (13, enforce, true),
        (13, "", true),
    ] {
        let file = config(settings);
        let command = match settings {
            "" => "explain 10.1.0.1".into(),
            _ => format!("explain 10.1.0.1 --config {}", name(&file)),
        };
        let item = first_item(&with_leaks(blocks), &command);
        wording.add(text(&item["release"]));
        let is_advised = text(&item["remedy"]).contains("`ipamctl release 10.1.0.1");
        assert_eq!(is_advised, needs_user, "{item:#}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn without_an_operator_the_remedy_releases_the_leak() {
    let wording = wording!();
    let lab = lab(two_pools().block("10.1.0.0/29", "a", &[of_pod("gone", "a")])).await;
    let (out, _) = live(&lab, "explain 10.1.0.0");
    wording.add(&out);
    follow(&out);
    let kept = Vec::from_iter(lab.allocated().await.iter().map(ToString::to_string));
    assert_eq!(kept, ["10.2.0.0"]);
}

#[test]
fn an_owner_has_its_address_since_a_time_and_an_earlier_time_is_warned_of() {
    let wording = wording!();
    let mut owner = of_pod("web", "a");
    owner["timestamp"] = "2026-11-20 09:30:00.5 +0100 CET".into();
    let cluster = two_pools()
        .pod("web", "a", "10.1.0.0")
        .block("10.1.0.0/29", "a", &[owner]);
    for command in ["explain", "show --ip"] {
        let item = first_item(&cluster, &format!("{command} 10.1.0.0"));
        assert_eq!(item["since"], "2026-11-20T08:30:00Z");
        let (out, _) = on_dump(&cluster, &format!("{command} 10.2.0.0"));
        wording.add(&out);

        let at = |ip, time| {
            on_dump(
                &cluster,
                &format!("{command} {ip} --now 2026-11-20T{time}Z"),
            )
        };
        let (out, err) = at("10.1.0.0", "08:30:00");
        assert!(words(&out).contains("2026-11-20T08:30:00Z"), "{out}");
        assert!(!err.contains("warning"), "{err}");
        // An address that is free today may have had an owner then.
        for ip in ["10.1.0.0", "10.1.0.5"] {
            let (_, err) = at(ip, "08:29:59");
            let history = format!("`ipamctl history {ip} --at 2026-11-20T08:29:59Z");
            assert!(err.contains(&history), "{err}");
        }
    }
}

/// Returns a cluster in which the pod `late` runs on 10.2.0.1, which its block calls free.
fn restored() -> Cluster {
    let running = json!({"name": "c", "image": "i", "imageID": "", "ready": true,
        "restartCount": 0, "state": {"running": {"startedAt": NOW}}});
    two_pools()
        .pod("late", "a", "10.2.0.1")
        .with(json!({"status": {"containerStatuses": [running]}}))
}

/// Commands that show 10.2.0.1.
const OF_THE_UNALLOCATED: [&str; 7] = [
    "show --ip 10.2.0.1",
    "explain 10.2.0.1",
    "explain ns/late",
    "explain node/a",
    "show",
    "show --blocks",
    "show --node a",
];

#[test]
fn no_view_denies_an_address_that_is_in_use_without_an_allocation() {
    let wording = wording!();
    for command in OF_THE_UNALLOCATED {
        Printed(on_dump(&restored(), command).0)
            .suggests(&["ipamctl adopt"])
            .worded(&wording);
        if !command.contains("late") {
            let (out, _) = on_dump(&two_pools(), command);
            Printed(out)
                .never_suggests(&["ipamctl adopt"])
                .worded(&wording);
        }
    }
    for command in ["show --ip 10.2.0.1", "explain 10.2.0.1"] {
        let item = first_item(&restored(), command);
        assert_eq!(item["usedBy"], json!(["pod ns/late"]));
    }
    assert_eq!(
        first_item(&restored(), "show --node a")["usedUnallocated"],
        1
    );
    let (out, _) = on_dump(&restored(), "show -o json");
    let list: Value = serde_json::from_str(&out).expect("JSON");
    let counts = [0, 1].map(|pool| list["items"][pool]["usedUnallocated"].clone());
    assert_eq!(counts, [Value::Null, json!(1)], "legacy and new");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs tests/tools"]
async fn no_narrow_read_denies_it_and_the_remedy_allocates_it() {
    let lab = lab(restored()).await;
    for command in OF_THE_UNALLOCATED {
        let (out, err) = live(&lab, command);
        Printed(out).suggests(&["ipamctl adopt"]);
        assert!(!err.contains("--full"), "{command}: {err}");
    }
    follow(&live(&lab, "show --ip 10.2.0.1").0);
    let (out, err) = live(&lab, "show --ip 10.2.0.1");
    assert!(out.starts_with("IP 10.2.0.1 is in use\n"), "{out}");
    assert!(!err.contains("history"), "{err}");
    let (_, err) = live(&lab, "explain 10.2.0.5 --now 2020-01-01T00:00:00Z");
    assert!(
        err.contains("`ipamctl history 10.2.0.5 --at 2020-"),
        "{err}"
    );
}

/// Returns a cluster in which the handle `shared` has eight addresses in each of so many blocks. All
/// but the last address are leaked.
fn with_shared_handle(blocks: u32) -> Cluster {
    let last = Ipv4Addr::from(0x0a01_0000 + blocks * 8 - 1).to_string();
    let cluster = Cluster::new("v3.32.0").pool("p", "10.1.0.0/16").node("a");
    (0..blocks).fold(cluster.pod("web", "a", &last), |cluster, block| {
        let entry = json!({"handle_id": "shared", "secondary": of_pod("gone", "a")});
        cluster
            .block(&block_cidr(block), "a", &vec![Value::Null; 8])
            .with(json!({"spec": {"attributes": vec![entry; 8]}}))
    })
}

#[test]
fn the_explanation_of_a_shared_handle_grows_with_its_addresses_and_no_faster() {
    let clusters = [10, 100].map(with_shared_handle);
    let sizes = |command| clusters.each_ref().map(|c| on_dump(c, command).0.len());
    for command in [
        "explain shared",
        "explain shared -o json",
        "explain node/a -o json",
    ] {
        let [small, large] = sizes(command);
        assert!(
            large > 5 * small && large < 11 * small,
            "{command}: {small} {large}"
        );
    }
    for command in ["explain 10.1.0.0", "explain 10.1.0.0 -o json"] {
        let [small, large] = sizes(command);
        assert!(large < small + 20, "{command}: {small} {large}");
    }
    let item = first_item(&clusters[1], "explain 10.1.0.0");
    assert_eq!(item["othersOmitted"], 799 - 16);
    assert_eq!(item["othersOfHandle"][15]["ip"], "10.1.3.31", "in use");
    let item = first_item(&clusters[1], "explain shared");
    assert_eq!(item["othersOmitted"], 799);
}

#[test]
fn the_operator_lists_few_addresses_of_a_shared_handle() {
    for blocks in [10, 100] {
        let file = dump(&with_shared_handle(blocks).0);
        let files = [file.path().into()];
        let session = Session::load(&files, &[], &OperatorConfig::default(), &mut |_| {});
        let mut session = session.expect("loaded");
        session.fast_forward(NOW.parse().expect("a time"));
        let operator = session.operator;
        let policy = operator.policy();
        let recent = VecDeque::new();
        let state = operator.snapshot(&policy, Now::both(NOW.parse().expect("a time")), &recent);
        let answer = explain(&state, "10.1.0.0".parse().expect("an address"));
        assert_eq!(answer["othersOfHandle"].as_array().map(Vec::len), Some(16));
        assert_eq!(answer["othersOmitted"], blocks * 8 - 1 - 16);
    }
}

#[test]
fn the_suggested_release_lists_only_the_explained_addresses() {
    let owners = [of_pod("db", "a"), of_pod("web", "a"), of_pod("web", "a")];
    let cluster = two_pools().block("10.1.0.0/29", "a", &owners).complete();
    for (target, addresses) in [
        ("10.1.0.1", "10.1.0.1"),
        ("ns/web", "10.1.0.1 10.1.0.2"),
        ("node/a", "--all-leaked --node a"),
    ] {
        let (out, _) = on_dump(&cluster, &format!("explain {target}"));
        let commands: Vec<&str> = out
            .lines()
            .filter_map(|line| line.trim().strip_prefix("ipamctl release "))
            .collect();
        assert_eq!(commands, [addresses], "{out}");
    }
}

fn with_one_pool() -> Cluster {
    Cluster::new("v3.32.1")
        .node("a")
        .used("10.0.0.0/29", "a", 1)
        .pool("p", "10.0.0.0/24")
}

#[test]
fn an_invalid_selector_keeps_an_address_from_being_assigned() {
    let obstacles =
        |cluster: Cluster| first_item(&cluster, "explain 10.0.0.5")["obstacles"].clone();
    let other = || with_one_pool().pool("q", "10.1.0.0/24");
    for (field, kind) in [("nodeSelector", "node"), ("namespaceSelector", "namespace")] {
        let invalid = json!({field: "zone =="});
        for (cluster, pool) in [(with_one_pool(), "p"), (other(), "q")] {
            let found = obstacles(cluster.spec(invalid.clone()));
            let want = format!("the {kind} selector of pool {pool} is invalid");
            assert!(text(&found[0]).starts_with(&want), "{found}");
        }
        let only_on_request = other()
            .spec(invalid)
            .spec(json!({"assignmentMode": "Manual"}));
        assert_eq!(obstacles(only_on_request)[0], Value::Null);
    }
}

#[test]
fn doctor_is_recommended_only_for_a_load_balancer_that_it_reports() {
    for (uses, is_reported) in [(["Workload"], true), (["LoadBalancer"], false)] {
        let cluster = with_one_pool()
            .pool("other", "10.1.0.0/24")
            .spec(json!({"allowedUses": uses}))
            .service("mail", "10.96.0.9")
            .with(
                json!({"spec": {"type": "LoadBalancer", "loadBalancerClass": "metallb"},
                "status": {"loadBalancer": {"ingress": [{"ip": "10.1.0.1"}]}}}),
            );
        let (out, _) = on_dump(&cluster, "explain 10.1.0.1");
        assert!(out.contains("ns/mail"), "{out}");
        assert_eq!(out.contains("ipamctl doctor"), is_reported, "{out}");
    }
}
