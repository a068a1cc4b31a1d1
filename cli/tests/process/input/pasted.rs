//! Dumps as they arrive through ssh, a chat or the log of a job. Each remedy is followed.

use ipam_tests::forms::{SYNTAXES, cluster};
use serde_json::{Value, json};

use crate::support::shell::{NOW, folder, shell};

const CLOSED: &str = "Connection to bastion closed.\n";

/// Returns a cluster with five leaks, and a pod as its last object.
fn objects() -> Vec<Value> {
    let mut objects = cluster(1);
    objects.sort_by_key(|object| object["kind"] == "Pod");
    objects
}

fn dump(syntax: &str) -> String {
    let found = SYNTAXES.iter().find(|(name, _)| *name == syntax);
    found.expect("a syntax").1(&objects()).trim_end().to_owned() + "\n"
}

/// Passes a text through a filter, and returns the leaks that `check` finds and its standard error.
fn check_through(filter: &str, text: &str) -> (String, String) {
    let (_dir, folder) = folder();
    std::fs::write(folder.join("f"), text).expect("written");
    let script = format!("{filter} < f | $0 check --only leaked -o name --now {NOW} --from -");
    let (leaks, notes, _) = shell(&folder, &script);
    (leaks, notes)
}

fn check(text: &str) -> (String, String) {
    check_through("cat", text)
}

fn leaks() -> String {
    let (leaks, notes) = check(&dump("YAML list"));
    assert_eq!(leaks.lines().count(), 5, "{notes}");
    leaks
}

#[test]
fn the_end_of_a_session_after_a_whole_list_is_skipped_with_a_note() {
    let want = leaks();
    for syntax in ["YAML list", "JSON list", "JSON lists of one kind"] {
        for end in [CLOSED, "pod \"dump\" deleted from default namespace\r\n"] {
            let (leaks, notes) = check(&(dump(syntax) + end));
            assert_eq!(leaks, want, "{syntax}: {notes}");
            assert!(notes.contains("skipped 1 warning"), "{syntax}: {notes}");
        }
    }
}

#[test]
fn the_end_of_a_session_where_objects_may_be_due_makes_their_kinds_incomplete() {
    let want = leaks();
    let kind_first = dump("YAML list").replace("\nkind: List\n", "\n");
    let kind_first = kind_first.split("\nmetadata:").next().expect("items");
    let kind_first = format!("kind: List\n{}\n", kind_first.trim_end());
    let reset = format!("Read from remote host bastion: Connection reset by peer\n{CLOSED}");
    let after_marker = format!("---\n{CLOSED}");
    for text in [dump("YAML documents"), dump("JSON Lines"), kind_first] {
        for end in [CLOSED, reset.as_str(), after_marker.as_str()] {
            let (leaks, notes) = check(&format!("{text}{end}"));
            assert_eq!(leaks, "", "{end}: {notes}");
            assert!(notes.contains("replace that line with `---`"), "{notes}");
        }
        assert_eq!(check(&format!("{text}---\n")).0, want);
    }
    let before_blank_line = format!("{CLOSED}\n");
    for end in [CLOSED, before_blank_line.as_str(), "pod \"dump\" deleted\n"] {
        let (leaks, notes) = check(&(dump("YAML documents") + "note: a" + end));
        assert!(leaks.is_empty() && notes.contains("truncated"), "{notes}");
    }
}

#[test]
fn a_pod_that_is_cut_off_after_a_brace_keeps_its_address() {
    let mut all = objects();
    let pod = all.last_mut().expect("a pod");
    pod["metadata"]["resourceVersion"] = json!("1");
    let start = format!(
        "---\napiVersion: v1\nkind: Pod\nmetadata: {}\nspec:\n  containers:\n  - resources: {{}}\n",
        pod["metadata"]
    );
    all.pop();
    let others: String = all.iter().map(|object| format!("{object}\n")).collect();
    for end in ["", CLOSED] {
        let (leaks, notes) = check(&format!("{others}{start}{end}"));
        assert_eq!(leaks, "", "{notes}");
        assert!(notes.contains("may still exist"), "{notes}");
    }
}

#[test]
fn sentences_around_a_fence_are_skipped_but_a_part_of_an_object_is_not() {
    let want = leaks();
    for syntax in ["YAML list", "YAML documents", "JSON list"] {
        let fenced = format!("Here is the dump:\n\n```yaml\n{}```\n\n", dump(syntax));
        let (leaks, notes) = check(&format!("{fenced}Thanks!\nNote: it is urgent.\n"));
        assert_eq!(leaks, want, "{syntax}: {notes}");
        assert!(notes.contains("skipped 4 warnings"), "{syntax}: {notes}");
        let (leaks, notes) = check(&format!("{fenced}status:\n  podIP: 10.0.0.1\n"));
        assert!(leaks.is_empty() && notes.contains("kind or"), "{notes}");
    }
}

#[test]
fn a_sentence_in_place_of_objects_within_a_fence_is_refused() {
    let text = format!("```\n{}and 500 more lines\n```\n", dump("JSON Lines"));
    let (leaks, error) = check(&text);
    assert!(leaks.is_empty() && error.contains("500 more"), "{error}");
}

#[test]
fn a_change_of_every_line_is_named_with_a_filter_that_undoes_it() {
    type Change = fn(&str) -> String;
    let changes: [(&str, Change); 5] = [
        ("colour codes", |line| {
            format!("\u{1b}[1;39m{line}\u{1b}[0m")
        }),
        ("time stamp", |line| {
            format!("2026-12-26T10:00:00.1234567Z {line}")
        }),
        ("time stamp", |line| format!("2026-12-26 10:00:00 {line}")),
        ("time stamp", |line| format!("[10:00:00] {line}")),
        ("no-break spaces", |line| line.replace("  ", "\u{a0} ")),
    ];
    let want = leaks();
    for syntax in ["YAML list", "YAML documents", "JSON list"] {
        for (cause, change) in changes {
            let text: String = dump(syntax).lines().map(|l| change(l) + "\n").collect();
            let (leaks, error) = check(&text);
            assert!(
                leaks.is_empty() && error.contains(cause),
                "{syntax}: {error}"
            );
            let filter = error.split('`').nth(1).expect("a command");
            let (leaks, notes) = check_through(filter, &text);
            assert_eq!(leaks, want, "{syntax} through {filter}: {notes}");
        }
    }
}

#[test]
fn bare_carriage_returns_are_named_where_they_keep_a_text_from_being_read() {
    let want = leaks();
    let with_cr = |syntax| dump(syntax).replace('\n', "\r");
    let list = with_cr("YAML list");
    for text in [
        with_cr("YAML documents"),
        format!("# A\r{list}"),
        format!("# A\n{list}"),
        list,
    ] {
        let (leaks, error) = check(&text);
        assert!(
            leaks.is_empty() && error.contains("carriage return"),
            "{error}"
        );
        assert!(!error.contains("truncated"), "{error}");
        let filter = error.split('`').nth(1).expect("a command");
        assert_eq!(check_through(filter, &text).0, want);
    }
    assert_eq!(check(&with_cr("JSON list")).0, want);
}

#[test]
fn objects_in_the_wrapping_of_another_program_are_refused_by_name() {
    let pod = objects().pop().expect("a pod");
    for (value, cause) in [
        (
            json!({ "type": "ADDED", "object": pod }),
            "event of a watch",
        ),
        (json!({ "changed": false, "resources": [pod] }), "Ansible"),
        (json!({ "api_version": "v1", "kind": "Pod" }), "Python"),
    ] {
        let (_, error) = check(&value.to_string());
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn dumps_of_two_clusters_are_refused() {
    let with_guids = |guids: [&str; 2]| {
        let information = |guid| {
            json!({ "apiVersion": "crd.projectcalico.org/v1", "kind": "ClusterInformation",
                "metadata": { "name": "default" }, "spec": { "clusterGUID": guid } })
        };
        let [first, second] = guids.map(information);
        check(&format!("{first}\n{second}\n{}", dump("JSON Lines")))
    };
    assert_eq!(with_guids(["aaa", "aaa"]).0, leaks());
    let (leaks, error) = with_guids(["aaa", "bbb"]);
    let want = "standard input:2: the files are of two clusters";
    assert!(leaks.is_empty() && error.contains(want), "{error}");
}

#[test]
fn a_tab_or_no_break_space_is_named_only_where_it_causes_the_error() {
    let head = "apiVersion: v1\nkind: Node\nnote: |\n  a:\u{a0}b\n  \tc\nmetadata:\n  uid: u\n";
    for (line, error) in [
        ("\tname: a", ":8: this line is indented with a tab"),
        ("  \tname: a", ":8: this line is indented with a tab"),
        ("  name:\u{a0}a", ":8: a no-break space follows the key"),
        (
            "spec:\u{a0}{a: b, c: d}",
            ":8: a no-break space follows the key",
        ),
        ("  name: a: b", ":8: mapping values are not allowed"),
    ] {
        let (_, notes) = check(&format!("{head}{line}\n# A comment\nstatus: {{}}\n"));
        assert!(notes.contains(error), "{line:?}: {notes}");
    }
}
