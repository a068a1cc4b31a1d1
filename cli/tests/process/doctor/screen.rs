//! The screen of `doctor` adds up, and each of its lines can be understood.

use ipam_tests::lab::cluster::Cluster;
use serde_json::json;

use crate::support::diagnosed::Diagnosed;
use crate::support::fixtures::roomy;
use crate::support::shell::{GROUPS, NOW, dump, name, run};
use crate::support::wording::wording;

fn screen_of(file: &str, options: &[&str]) -> String {
    let (out, ..) = run(&[&["doctor", "--from", file, "--now", NOW], options].concat());
    out
}

fn screen(cluster: &Cluster) -> String {
    let file = dump(&cluster.complete().0);
    screen_of(name(&file), &["--complete", "Pod,Node"])
}

#[test]
fn problems_have_one_count_and_notes_another() {
    let wording = wording!();
    let out = screen_of(GROUPS[0], &[]);
    wording.add(&out);
}

#[test]
fn a_line_with_a_problem_says_what_is_wrong() {
    let wording = wording!();
    let disabled = roomy()
        .pool("old", "10.1.0.0/24")
        .with(json!({"spec": {"disabled": true}}))
        .used("10.1.0.0/29", "a", 2);
    Diagnosed::of(&disabled, &[]).needs(&["disabled-pool"]);
    wording.add(&screen(&disabled));

    let selector = json!({"spec": {"nodeSelector": "zone == 'a'"}});
    let unselected = roomy().change("IPPool", selector).waiting("w", "a");
    Diagnosed::of(&unselected, &[]).needs(&["no-pool-selects"]);
    wording.add(&screen(&unselected));
}

#[test]
fn only_the_wide_format_has_whole_handles() {
    let handle = format!("k8s-pod-network.{}", "0123456789abcdef".repeat(4));
    let spec = json!({"handleID": handle, "block": {"10.0.0.0/29": 1}, "deleted": false});
    let file = dump(&roomy().complete().calico("IPAMHandle", &handle, spec).0);
    let out = screen_of(name(&file), &[]);
    let short = " k8s-pod-network.0123456789ab…\n";
    assert!(out.contains(short) && !out.contains(&handle), "{out}");
    assert!(screen_of(name(&file), &["-o", "wide"]).contains(&handle));
}

#[test]
fn a_cause_that_is_only_named_is_not_cut_off() {
    let wording = wording!();
    let pool = "a-pool-whose-name-makes-every-sentence-about-it-longer-than-a-line";
    let cluster = Cluster::new("v3.32.0")
        .pool(pool, "10.0.0.0/29")
        .node("a")
        .used("10.0.0.0/29", "a", 8)
        .pod("twin", "a", "10.0.0.1");
    let out = screen(&cluster);
    assert!(!out.contains('…'), "{out}");
    wording.add(&out);
}
