//! `doctor` with several contexts of a kubeconfig.

use std::net::TcpListener;

use ipam_objects::ApiGroup;
use serde_json::{Value, json};

use crate::support::lab::Lab;
use crate::support::schema::assert_described;
use crate::support::shell::{folder, run, session, words};
use crate::support::wording::wording;

/// Returns a kubeconfig with the contexts `one` and `two` for the server of another one, and
/// `closed` for a port on which nothing listens.
fn with_contexts(kubeconfig: &str) -> String {
    let text = std::fs::read_to_string(kubeconfig).expect("readable");
    let mut config: Value = yaml_serde::from_str(&text).expect("YAML");
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let server = format!("https://{}", listener.local_addr().expect("an address"));
    drop(listener);
    let mut cluster = config["clusters"][0].clone();
    cluster["name"] = json!("closed");
    cluster["cluster"]["server"] = json!(server);
    config["clusters"]
        .as_array_mut()
        .expect("a list")
        .push(cluster);
    let open = config["contexts"][0]["context"].clone();
    let closed = json!({"cluster": "closed", "user": open["user"]});
    config["contexts"] = json!([{"name": "two", "context": open},
        {"name": "closed", "context": closed}, {"name": "one", "context": open}]);
    config["current-context"] = json!("closed");
    config.to_string()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn each_context_is_a_row_even_if_it_is_unreachable() {
    let wording = wording!();
    let lab = Lab::new(ApiGroup::V1).await;
    let (_folder, path) = folder();
    let file = path.join("my config").display().to_string();
    std::fs::write(&file, with_contexts(&lab.kubeconfig)).expect("written");
    let doctor = |options: &[&str]| run(&[&["doctor", "--kubeconfig", &file], options].concat());

    let (out, err, status) = doctor(&["--all-contexts"]);
    let rows = out.lines().skip(1).take(3);
    let rows = Vec::from_iter(rows.map(|row| Vec::from_iter(row.split_whitespace().take(2))));
    let want = [
        ["closed", "unreadable"],
        ["one", "unhealthy"],
        ["two", "unhealthy"],
    ];
    assert_eq!(rows, want, "{out}{err}");
    assert_eq!(status, Some(2));
    assert!(out.contains("--context=one"), "{out}");
    let row = "one unhealthy ok ok PROBLEM PROBLEM ok ok ok";
    assert!(words(&out).contains(row), "{out}");
    assert!(
        words(&out).contains("/: the connection is refused."),
        "{out}"
    );

    // Where the columns do not fit, the same states are named below the table.
    let further = ["--kubeconfig", &file];
    let narrow = session(&["doctor --all-contexts"], &further, Some("60"));
    let states = words(&narrow).matches("PROBLEM: conflicts, leaks.").count();
    assert_eq!(states, 2, "{narrow}");

    let (out, ..) = doctor(&["--context", "two", "--context", "one", "-o", "json"]);
    let list: Value = serde_json::from_str(&out).expect("JSON");
    assert_described(&list);
    for (at, context) in ["two", "one"].into_iter().enumerate() {
        let item = &list["items"][at];
        assert_eq!(item["context"], context);
        let problems = item["problems"].as_array().expect("a list");
        let leaks = problems.iter().find(|problem| problem["kind"] == "leaks");
        let leaks = leaks.expect("found");
        let want =
            format!("ipamctl release --all-leaked --kubeconfig='{file}' --context={context}");
        assert_eq!(leaks["steps"][0]["command"], want);
        wording.add(leaks["cause"].as_str().expect("text"));
    }
    assert_eq!(doctor(&[]).2, Some(1), "a single cluster must be readable");
}
