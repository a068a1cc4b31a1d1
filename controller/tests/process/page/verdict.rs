//! Tests the verdict at the top of the overview, and the same diagnosis at `/status`.

use ipam::Time;
use ipam_operator::observe::conditions::ConditionType;
use ipam_operator::observe::status::PassSummary;
use ipam_operator::state::policy::Mode;
use serde_json::Value;

use super::{overview_after, start_on_example};

/// A node whose only pod has its address, in a pool with room.
const HEALTHY: &str = "node a\npool p 10.0.0.0/24\npod ns/web on a ips 10.0.0.0\n\
                       block 10.0.0.0/26 a .0=g:ns/web@a\nhandles\nstep\n";

/// Returns the verdict of the overview after a script.
fn verdict_after(script: &str) -> String {
    let page = overview_after(script, &PassSummary::default());
    let (_, main) = page.split_once("<main>").expect("content");
    assert!(main.starts_with("<section class=\"verdict "), "{main}");
    let (verdict, _) = main.split_once("</section>").expect("an end");
    verdict.into()
}

#[track_caller]
fn assert_has(html: &str, parts: &[&str]) {
    for part in parts {
        assert!(html.contains(part), "no {part}: {html}");
    }
}

/// Compares verdicts with the golden file of this name, which alone checks their sentences.
fn assert_worded(name: &str, verdicts: &[String]) {
    let path = format!("controller/tests/golden/verdict-{name}.html");
    ipam_tests::golden::golden([(path, verdicts.join("\n").replace("><", ">\n<") + "\n")]);
}

#[test]
fn a_cluster_is_healthy_only_once_it_has_been_audited() {
    let before = verdict_after(HEALTHY);
    assert_has(&before, &["verdict incomplete"]);
    let after = verdict_after(&format!("{HEALTHY}audit"));
    assert_has(&after, &["verdict healthy"]);
    assert!(!after.contains("<pre>"), "nothing is to be done: {after}");
    assert_worded("healthy", &[before, after]);
}

#[test]
fn a_full_pool_names_its_waiting_pod_and_a_remedy_before_any_audit() {
    let verdict = verdict_after(
        "node a\npool p 10.0.0.0/31\npod ns/x on a ips 10.0.0.0\npod ns/y on a ips 10.0.0.1\n\
         pod ns/late on a created 5m\nblock 10.0.0.0/31 a .0=g:ns/x@a .1=h:ns/y@a\nstep",
    );
    assert_has(
        &verdict,
        &[
            "verdict unhealthy",
            "ns/late",
            "<pre>",
            "ipamctl simulate --add-pool",
        ],
    );
}

#[test]
fn errors_of_an_audit_make_the_verdict_and_their_tile_red() {
    let script = format!("{HEALTHY}pod ns/twin on a ips 10.0.0.0\nstep\naudit");
    assert_has(&verdict_after(&script), &["verdict unhealthy", "ns/twin"]);
    let page = overview_after(&script, &PassSummary::default());
    assert_has(&page, &["<div class=\"bad\"><b>1 error</b>"]);
}

#[test]
fn an_address_in_use_without_an_allocation_is_shown_without_another_audit() {
    let mut verdicts = Vec::new();
    for audit in ["", "audit\n"] {
        let lost = format!("{HEALTHY}{audit}pod ns/lost on a ips 10.0.0.5\nnotice\n");
        assert!(!verdict_after(&lost).contains("ns/lost"));
        let verdict = verdict_after(&format!("{lost}wait 20s\nnotice"));
        let adopt = "<pre>ipamctl adopt</pre>";
        assert_has(&verdict, &["verdict unhealthy", "ns/lost", adopt]);
        let adopting = verdict_after(&format!("{lost}wait 20s\nnotice\nadopt yes"));
        assert_has(&adopting, &[adopt]);
        verdicts.extend([verdict, adopting]);
    }
    assert_worded("unallocated", &verdicts);
}

#[test]
fn leaks_need_a_person_only_if_the_operator_keeps_them() {
    let leak = format!("{HEALTHY}block 10.0.0.0/26 a .0=g:ns/web@a .1=h:ns/gone@a\nhandles\nstep");
    let enforcing = verdict_after(&format!("{leak}\naudit"));
    assert_has(&enforcing, &["verdict healthy"]);
    let release = "<pre>ipamctl release --all-leaked</pre>";
    let mut verdicts = vec![enforcing];
    for (setting, command) in [("mode audit", release), ("brake 0.1 1 1h", "<pre>allow: ")] {
        let kept = verdict_after(&format!("{setting}\n{leak}\naudit"));
        assert_has(&kept, &["verdict unhealthy", command]);
        verdicts.push(kept);
    }
    assert_worded("leaks", &verdicts);
}

#[test]
fn the_number_of_releases_counts_in_the_mode_and_the_circuit_breaker() {
    let leaks = "node a\npool p 10.0.0.0/24\nblock 10.0.0.0/29 a .0=g:ns/x@a .1=h:ns/y@a\nstep";
    let tile = |n: u32, when: &str| format!("<b>{n}</b><span>to be released{when}</span>");
    let page = |before: &str, after: &str| {
        overview_after(&format!("{before}\n{leaks}\n{after}"), &Default::default())
    };
    assert_has(&page("", ""), &[&tile(2, ""), "<th>Action</th>"]);
    assert_has(
        &page("", "wait 15m"),
        &[&tile(0, ""), "has released 2 addresses"],
    );
    assert_has(&page("mode audit", ""), &[&tile(2, " in enforce mode")]);
    assert_has(
        &page("mode audit\nbrake 0.5 2 1h", ""),
        &[
            &tile(0, " in enforce mode"),
            "the circuit breaker would hold back 2 releases",
        ],
    );
}

#[test]
fn leaks_that_are_long_due_in_audit_mode_are_explained() {
    let script = "mode audit\nbrake 0.5 2 1h\nnode a\npool p 10.0.0.0/24\n\
                  block 10.0.0.0/29 a .0=g:ns/x@a .1=h:ns/y@a\nstep\nwait 20m";
    let page = overview_after(script, &PassSummary::default());
    let tile = "2</b><span>held back by the circuit breaker in enforce mode";
    assert_has(&page, &[tile, "would hold back 2 releases"]);
    assert!(!page.contains("No action is due"), "{page}");
}

#[test]
fn calicos_controller_is_expected_only_in_audit_mode() {
    for (mode, is_shown) in [(Mode::Audit, false), (Mode::Enforce, true)] {
        let mut report = PassSummary {
            mode: Some(mode),
            ..PassSummary::default()
        };
        let kind = ConditionType::OtherCollectorActive;
        report.conditions.set(kind, true, "", Time::UNIX_EPOCH);
        let page = overview_after(&format!("mode {}\n{HEALTHY}audit", mode.as_str()), &report);
        assert_eq!(page.contains(kind.as_str()), is_shown, "{page}");
    }
}

#[test]
fn addresses_count_as_in_use_also_without_their_pool() {
    let page = overview_after(&format!("{HEALTHY}pool p gone\nstep"), &Default::default());
    assert_has(&page, &["verdict unhealthy", "<b>1</b><span>in use"]);
}

#[test]
fn a_cache_that_lacks_objects_gives_no_verdict() {
    let verdict = verdict_after(&format!("{HEALTHY}audit\nwatch lost\nstep"));
    assert_has(
        &verdict,
        &["IPAM health is unknown", "<code>ipamctl doctor</code>"],
    );
}

#[test]
fn the_status_has_the_diagnosis_on_request() {
    let (mut running, _, admin) = start_on_example();
    let status = |path: &str| {
        let (_, body) = crate::get(&admin, path).expect("answers");
        serde_json::from_str::<Value>(&body).expect("JSON")
    };
    assert_eq!(status("/status").get("diagnosis"), None);
    let asked = status("/status?diagnosis=true");
    assert_eq!(asked["leader"], true);
    let problems = asked["diagnosis"]["problems"].as_array().expect("a list");
    assert!(problems.iter().any(|p| p["area"] == "leaks"), "{asked}");
    running.stop("-TERM");
}
