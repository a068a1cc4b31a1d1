//! What a newcomer tries first: the tutorial, a test leak, and the operator on a workstation.

use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use ipam_objects::ApiGroup;
use ipam_tests::control_plane::{ControlPlane, tool};
use ipam_tests::dumps::file;
use serde_json::json;

use super::chart::until;
use super::{Running, get, operator, repo};

/// A command of a `console` block, and the lines of its output that the page shows.
struct Example {
    command: String,
    shown: Vec<String>,
}

fn read(path: &str) -> String {
    std::fs::read_to_string(repo(path)).expect("found")
}

fn examples(page: &str) -> Vec<Example> {
    let mut examples = Vec::new();
    for rest in read(page).split("\n```console").skip(1) {
        let (block, _) = rest.split_once("\n```").expect("an end");
        for example in block.split("\n$ ").skip(1) {
            let mut lines = example.lines().map(String::from);
            examples.push(Example {
                command: lines.next().expect("a command"),
                shown: lines.collect(),
            });
        }
    }
    examples
}

/// A shell in a clone in which both programs have been built.
struct Reader {
    clone: tempfile::TempDir,
    /// The commands that have changed the state of the shell.
    setup: String,
}

impl Reader {
    fn new(setup: String) -> Self {
        let clone = tempfile::tempdir().expect("a folder");
        let built = Path::new(env!("CARGO_BIN_EXE_ipam-operator")).with_file_name("");
        std::fs::create_dir(clone.path().join("target")).expect("made");
        symlink(built, clone.path().join("target/debug")).expect("linked");
        symlink(repo("examples"), clone.path().join("examples")).expect("linked");
        Self { clone, setup }
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new("bash");
        command
            .args(["-euo", "pipefail", "-c", &format!("{}\n{line}", self.setup)])
            .current_dir(self.clone.path())
            .env("HOME", self.clone.path())
            .env("KUBECONFIG", "/no/such/file")
            .env("IPAM_OPERATOR_LISTEN", "127.0.0.1:0")
            .env("IPAM_OPERATOR_ADMIN_LISTEN", "127.0.0.1:0")
            .env_remove("COLUMNS")
            .env_remove("POD_NAMESPACE");
        command
    }

    fn output(&self, line: &str) -> String {
        let done = self.command(line).output().expect("runs");
        assert!(done.status.success(), "{line}: {done:?}");
        String::from_utf8(done.stdout).expect("text")
    }

    fn start(&self, line: &str) -> Running {
        Running::start(&mut self.command(&format!("exec {line}")))
    }

    fn follow(&self, example: &Example) {
        let output = self.output(&example.command);
        let mut printed = output.lines();
        for line in &example.shown {
            assert!(printed.any(|other| other == line), "{line}\n\n{output}");
        }
    }
}

#[tokio::test]
#[ignore = "needs tests/tools"]
async fn the_commands_of_the_tutorial_print_what_it_shows() {
    let mut reader = Reader::new("cargo() { [[ $* == 'build --bin ipamctl' ]]; }".into());
    let mut examples = examples("docs/tutorial.md");
    let [earlier @ .., serve, scrape] = &mut examples[..] else {
        panic!("the tutorial ends with a running operator");
    };
    for example in earlier {
        reader.follow(example);
        if example.command.starts_with("export ") || example.command.starts_with("cd ") {
            reader.setup += &format!("\n{}", example.command);
        }
    }
    let after = |ip| reader.output(&format!("ipamctl show --ip {ip} --from after.yaml"));
    assert_eq!(after("10.48.0.1"), "10.48.0.1 is not assigned\n");
    assert!(after("10.48.0.2").starts_with("IP 10.48.0.2 is in use\n"));

    let mut running = reader.start(&serve.command);
    let address = running.address();
    until("the pool is exported", async || {
        get(&address, "/metrics").is_some_and(|(_, page)| page.contains("\nipam_ippool_size{"))
    })
    .await;
    scrape.command = scrape.command.replace("127.0.0.1:9094", &address);
    reader.follow(scrape);
    running.stop("-INT");
}

/// Returns the options that the error of `ipam-operator run` suggests on a workstation.
fn suggested_options(reader: &Reader) -> String {
    let done = reader.command("ipam-operator run").output().expect("runs");
    let error = String::from_utf8(done.stderr).expect("text");
    let (_, options) = error.rsplit_once(" use ").expect("a suggestion");
    options.trim().to_owned()
}

/// Starts an operator in the expected mode, and waits for the log line that the guide promises.
fn decide(reader: &Reader, options: &str, mode: &str) -> Running {
    let guide = read("docs/install.md");
    let (_, row) = guide.split_once(&format!("| {mode} | `")).expect("a row");
    let (message, _) = row.split_once('`').expect("a message");
    let mut running = reader.start(&format!(
        "ipam-operator run {options} --leak-grace-period 1s"
    ));
    let start = running.wait_for(" mode=");
    assert!(
        start.contains(&format!("mode={mode} server=https://127.0.0.1:")),
        "{start}"
    );
    let decision = running.wait_for(message);
    assert!(decision.contains("203.0.113.213"), "{decision}");
    running
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn the_test_leak_is_released_only_in_enforce_mode() {
    let plane = ControlPlane::start(ApiGroup::V1).await;
    let cluster = ipam_tests::lab::cluster::Cluster::new("v3.33.0")
        .change("IPAMConfig", json!({"spec": {"ipCooldownSeconds": 1}}))
        .node("a")
        .pool("pods", "10.0.0.0/24")
        .used("10.0.0.0/29", "a", 1)
        .change(
            "Pod",
            json!({"spec": {"containers": [{"name": "c", "image": "i"}]}}),
        );
    let dump = file(&json!({"kind": "List", "items": cluster.complete().0}).to_string());
    plane.fill(&dump.path().display().to_string()).await;
    let kubeconfig = plane.access().kubeconfig.expect("a file");
    let reader = Reader::new(format!(
        "export KUBECONFIG='{}' PATH=\"$PWD/target/debug:{}:$PATH\"",
        kubeconfig.display(),
        tool("kubectl").with_file_name("").display()
    ));
    let objects = || reader.output("kubectl get ipamblocks,ipamhandles -o jsonpath='{..spec}'");
    let untouched = objects();
    let [create, explain, remove] = &examples("docs/install.md")[..] else {
        panic!("the guide creates, explains and removes the leak");
    };

    reader.follow(create);
    let leaking = objects();
    decide(&reader, &suggested_options(&reader), "audit").stop("-TERM");
    assert_eq!(objects(), leaking);
    reader.follow(explain);
    reader.follow(remove);
    assert_eq!(objects(), untouched);

    reader.follow(create);
    let mut running = decide(&reader, "--leader-elect=false", "enforce");
    until("only both objects are gone", async || {
        objects() == untouched
    })
    .await;
    running.stop("-TERM");
    reader.follow(remove);
    let survivor = reader.output("ipamctl show --ip 10.0.0.0");
    assert!(
        survivor.starts_with("IP 10.0.0.0 is in use\n"),
        "{survivor}"
    );
}

#[test]
fn the_logged_server_has_no_credentials() {
    let server = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = server.local_addr().expect("bound");
    let kubeconfig = json!({
        "clusters": [{"name": "c", "cluster": {"server": format!("http://me:secret@{address}")}}],
        "contexts": [{"name": "c", "context": {"cluster": "c"}}],
        "current-context": "c",
    });
    let kubeconfig = file(&kubeconfig.to_string());
    let mut command = operator(&["run", "--listen", "127.0.0.1:0", "--kubeconfig"]);
    let line = Running::start(command.arg(kubeconfig.path())).wait_for(" mode=");
    assert!(
        line.ends_with(&format!("mode=enforce server=http://{address}/")),
        "{line}"
    );
}

#[test]
fn the_note_on_an_edited_dump_names_the_option_that_shows_the_leak() {
    let reader = Reader::new("PATH=$PWD/target/debug:$PATH".into());
    let run = r#"grep -v '"kind": "Pod".*"name": "debug"' examples/two-pools.yaml |
        ipam-operator run --load - --fast-forward 2>&1"#;
    let released = "released 192.168.0.3 ";
    let cautious = reader.output(run);
    assert!(!cautious.contains(released), "{cautious}");
    let option = cautious
        .split('`')
        .find(|part| part.starts_with("--complete"));
    let output = reader.output(&format!("{run} {}", option.expect("an option")));
    assert!(output.contains(released), "{output}");
}

#[test]
fn a_no_break_space_after_a_key_is_named() {
    let check = |body: &str| {
        let config = file(&format!(
            "apiVersion: ipam-operator/v1\nkind: OperatorConfig\n{body}\n"
        ));
        operator(&["config", "--config"])
            .arg(config.path())
            .output()
            .expect("runs")
    };
    for body in [
        "mode:\u{a0}audit",
        "mode\u{a0}: audit",
        "gc:\u{a0}\n  leakGracePeriod: 15m",
        "gc:\n  leakGracePeriod:\u{a0}15m",
        "gc: {leakGracePeriod:\u{a0}15m}",
    ] {
        let done = check(body);
        let error = String::from_utf8_lossy(&done.stderr);
        assert!(
            !done.status.success() && error.contains("no-break space"),
            "{body}: {error}"
        );
        assert!(
            check(&body.replace('\u{a0}', " ")).status.success(),
            "{body}"
        );
    }
    assert!(check("# Note:\u{a0}pasted\nmode: audit").status.success());
}
