//! Tests the verdict of `status`, with the admin port of a real operator on a cluster in memory.

mod installations;

use std::collections::VecDeque;

use ipam_client::admin::read_admin_address;
use ipam_operator::clocks::{Now, RealClocks};
use ipam_operator::http::admin::admin;
use ipam_operator::http::ports::{PortLimits, serve};
use ipam_operator::leadership::Leadership;
use ipam_operator::observe::status::{PassSummary, Status};
use ipam_operator::state::policy::Mode;
use ipam_tests::script::World;
use serde_json::json;
use tokio::net::TcpListener;
use tokio::task::spawn_blocking;

use crate::support::shell::{ipamctl, result};
use crate::support::wording::wording;

/// A pool of two addresses, both of which pods have.
const FULL: &str = "node a\npool p 10.0.0.0/31\npod ns/x on a ips 10.0.0.0\n\
                    pod ns/y on a ips 10.0.0.1\nblock 10.0.0.0/31 a .0=g:ns/x@a .1=h:ns/y@a\n";

/// Returns the output and the exit status of `status` for an operator after a script.
async fn status_after(script: &str) -> (String, Option<i32>) {
    let run = |address: String| ipamctl(&["status", "--address", &address]).output();
    let output = with_admin_port(script, async |address| {
        spawn_blocking(move || run(address)).await
    })
    .await;
    let (text, _, code) = result(&output.expect("ends").expect("runs"));
    (text, code)
}

/// Passes the address of the admin port of an operator after a script to a client.
async fn with_admin_port<T>(script: &str, client: impl AsyncFnOnce(String) -> T) -> T {
    let mut world = World::default();
    let script = format!("{script}\nhandles\nstep\naudit");
    world.say(&script).unwrap_or_else(|e| panic!("{e}"));
    let clocks = RealClocks::starting_at(None);
    let (status, mut questions) = Status::new(clocks, Leadership::alone(clocks));
    status.set(PassSummary {
        mode: Some(Mode::Enforce),
        ..PassSummary::default()
    });
    let answers = async {
        let policy = world.operator.policy();
        let recent = VecDeque::new();
        let now = Now::both(world.now());
        while let Some(question) = questions.recv().await {
            question(&world.operator.snapshot(&policy, now, &recent));
        }
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("bound").to_string();
    let server = serve(listener, admin(status, false), None, PortLimits::default());
    tokio::select! {
        done = client(address) => done,
        never = server => match never {},
        () = answers => panic!("the server has stopped"),
    }
}

#[tokio::test]
async fn the_verdict_on_the_cluster_comes_first_and_leaves_the_exit_status_alone() {
    let wording = wording!();
    let roomy = FULL.replace("10.0.0.0/31", "10.0.0.0/26");
    let (text, code) = status_after(&roomy).await;
    wording.add(text.lines().next().expect("a verdict"));
    let all_clear = text.lines().last().expect("a line").to_owned();
    wording.add(&all_clear);
    assert_eq!(code, Some(0));

    let hanging = format!("{FULL}pod ns/late on a created 5m");
    let conflict = format!("{roomy}pod ns/twin on a ips 10.0.0.0");
    for (script, affected, remedy) in [
        (hanging, "ns/late", "ipamctl simulate --add-pool"),
        (conflict, "10.0.0.0", "kubectl delete pod"),
    ] {
        let (text, code) = status_after(&script).await;
        wording.add(text.lines().next().expect("a verdict"));
        for part in [affected, "ipamctl doctor"] {
            assert!(text.contains(part), "no {part}: {text}");
        }
        assert!(!text.contains(remedy), "no step comes from a port: {text}");
        assert!(!text.contains(&all_clear), "{text}");
        assert_eq!(code, Some(0), "it is about the operator");
    }
}

/// Calico's controller runs with a grace period of 15 minutes, and 10.0.0.1 is leaked.
const LEAK_BESIDE_CALICO: &str = "mode audit\ncontrollers 15m\nnode a\npool p 10.0.0.0/26\n\
    pod kube-system/calico-kube-controllers-x on a ips 10.0.0.0\n\
    block 10.0.0.0/26 a .0=g:kube-system/calico-kube-controllers-x@a .1=h:ns/job@a\nstep\n";

#[tokio::test]
async fn a_leak_is_a_problem_only_once_calico_is_late() {
    for (seconds, is_healthy) in [(8, true), (1799, true), (1800, false)] {
        let script = format!("{LEAK_BESIDE_CALICO}wait {seconds}s");
        let path = "/status?diagnosis=true&leaks=true";
        let read = async |address: String| read_admin_address(&address, path).await;
        let status = with_admin_port(&script, read).await.expect("a status");
        assert_eq!(status["leakAgeSeconds"], json!({"10.0.0.1": seconds}));
        let verdict = &status["diagnosis"]["verdict"];
        assert_eq!(verdict == "healthy", is_healthy, "{status:#}");
    }
}
