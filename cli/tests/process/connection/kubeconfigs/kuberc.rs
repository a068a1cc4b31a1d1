//! Rows about the policy for credential plugins in `kuberc`.

use std::os::unix::fs::symlink;

use serde_json::json;

use super::{Outcome, REACHED, Refused, Row, Sent, assert_outcomes};

const HEAD: &str = "apiVersion: kubectl.config.k8s.io/v1beta1\nkind: Preference\n";
const DENY: &str = "credentialPluginPolicy: DenyAll\n";
const RUNS: Outcome = Sent(&[("authorization", "Bearer p")]);
const DENIED: Outcome = Refused("kuberc has the credentialPluginPolicy DenyAll");
const NOT_LISTED: Outcome = Refused("does not have it in its credentialPluginAllowlist");
const IN_HOME: &str = "home/.kube/kuberc";

/// Returns a row whose user has the plugin `sh`, and this `kuberc` in the home directory.
async fn with_kuberc(name: &'static str, text: &str, outcome: Outcome) -> Row {
    let change = |row: &mut Row| {
        row.user = row.mock.plugin(json!({ "token": "p" }));
        row.runs_plugin = matches!(outcome, Sent(_));
        row.write(IN_HOME, text);
    };
    Row::changed(name, outcome, change).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn the_first_valid_policy_is_obeyed() {
    let policy = |text: &str| format!("{HEAD}credentialPluginPolicy: {text}\n");
    let deny = policy("DenyAll");
    let allow = policy("AllowAll");
    let mut rows = Vec::new();
    for (name, text, outcome) in [
        ("DenyAll", deny.clone(), DENIED),
        ("AllowAll", allow.clone(), RUNS),
        ("no policy", HEAD.into(), RUNS),
        ("unknown policy", policy("denyall"), Refused("unknown")),
        ("no allowlist", policy("Allowlist"), NOT_LISTED),
        (
            "unused allowlist",
            format!("{allow}credentialPluginAllowlist: []"),
            Refused("without the"),
        ),
        ("unknown key", format!("{deny}other: 1"), DENIED),
        ("repeated key", format!("{allow}{DENY}"), DENIED),
        ("first document", format!("---\n{deny}---\n{allow}"), DENIED),
        (
            "after an invalid document",
            format!("a: [\n--- # next\n{deny}"),
            DENIED,
        ),
        (
            "after a later version",
            format!("{}---\n{deny}", allow.replace("v1beta1", "v9")),
            DENIED,
        ),
        (
            "version without a policy",
            deny.replace("beta", "alpha"),
            RUNS,
        ),
        ("invalid kuberc", "a: [".into(), RUNS),
    ] {
        rows.push(with_kuberc(name, &text, outcome).await);
    }
    let with_token = |row: &mut Row| drop(row.write(IN_HOME, &deny));
    rows.push(Row::changed("DenyAll without a plugin", REACHED, with_token).await);
    assert_outcomes(&rows);
}

/// kubectl is left out, because the one of the tests is older than the version `v1`.
#[tokio::test(flavor = "multi_thread")]
async fn the_policy_of_a_later_version_is_obeyed() {
    let allow = |version: &str| HEAD.replace("v1beta1", version);
    let deny = |version: &str| allow(version) + DENY;
    let only = |command: &str| {
        let list = format!("credentialPluginAllowlist: [{{command: {command}}}]");
        format!("{}credentialPluginPolicy: Allowlist\n{list}", allow("v1"))
    };
    let other_group = deny("v1").replace("kubectl.", "other.");
    let other_kind = deny("v1").replace("Preference", "Other");
    for (name, documents, outcome) in [
        ("v1 denies", vec![deny("v1")], DENIED),
        ("v1 has no policy", vec![allow("v1")], RUNS),
        ("v1 lists it", vec![only("sh")], RUNS),
        ("v1 lists another", vec![only("x")], NOT_LISTED),
        ("v1 is first", vec![deny("v1"), allow("v1beta1")], DENIED),
        ("only unknown", vec![deny("v2"), allow("v3")], DENIED),
        ("known is second", vec![deny("v2"), allow("v1")], RUNS),
        (
            "oldest is second",
            vec![deny("v2"), allow("v1alpha1")],
            RUNS,
        ),
        ("others", vec![other_group, other_kind, allow("v2")], RUNS),
    ] {
        let mut row = with_kuberc(name, &documents.join("---\n"), outcome).await;
        assert_eq!(row.faults_of_ipamctl(), [""; 0]);
        let path = row.mock.file(IN_HOME).display().to_string();
        row.variables.push(("KUBERC", path));
        assert_eq!(row.faults_of_ipamctl(), [""; 0]);
    }
}

/// The folders `bin` and `other` of the mock each have a link `login` to the shell, and only `bin`
/// is in `PATH`. In a command or an entry, `@` is the folder of the mock.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn only_a_listed_program_runs() {
    let invalid = Refused("invalid entry 1");
    let mut rows = Vec::new();
    for (name, command, entries, outcome) in [
        (
            "listed name",
            "login",
            "{command: x}, {command: login}",
            RUNS,
        ),
        ("listed in the old way", "login", "{name: login}", RUNS),
        (
            "name of a listed path",
            "login",
            "{command: '@bin/login'}",
            RUNS,
        ),
        (
            "path of a listed name",
            "@bin/login",
            "{command: login}",
            RUNS,
        ),
        (
            "relative path",
            "./bin/../other/login",
            "{command: '@other/login'}",
            RUNS,
        ),
        (
            "listed in both ways",
            "login",
            "{command: login, name: login}",
            RUNS,
        ),
        (
            "entry in the parent folder",
            "login",
            "{command: ../x}, {command: login}",
            RUNS,
        ),
        (
            "listed path is missing",
            "@none",
            "{command: '@none'}",
            Refused("cannot be started"),
        ),
        ("not listed", "login", "{command: x}", NOT_LISTED),
        (
            "listed name elsewhere",
            "@other/login",
            "{command: login}",
            NOT_LISTED,
        ),
        (
            "target of a link is listed",
            "login",
            "{command: /bin/sh}",
            NOT_LISTED,
        ),
        ("empty allowlist", "login", "", NOT_LISTED),
        ("empty entry", "login", "{}, {command: login}", invalid),
        (
            "entry with a detour",
            "login",
            "{command: '@bin/../bin/login'}",
            invalid,
        ),
    ] {
        let mut row = with_kuberc(name, "", outcome).await;
        allow_only(&mut row, command, entries);
        rows.push(row);
    }
    let mut row = with_kuberc("PATH of the plugin", "", RUNS).await;
    allow_only(&mut row, "login", "{command: login}");
    let unlisted = row.mock.file("other/login");
    std::fs::remove_file(&unlisted).expect("removed");
    symlink("/bin/false", unlisted).expect("linked");
    let variables = row.user["exec"]["env"].clone();
    let path = json!({ "name": "PATH", "value": path_with(&row, "other") });
    row.user["exec"]["env"] = json!([variables[0], path]);
    rows.push(row);
    for (name, file) in [
        ("file that cannot run is first in PATH", "first/login"),
        ("folder is first in PATH", "first/login/file"),
    ] {
        let mut row = with_kuberc(name, "", RUNS).await;
        allow_only(&mut row, "login", "{command: login}");
        row.write(file, "");
        let path = format!(
            "{}:{}",
            row.mock.file("first").display(),
            path_with(&row, "bin")
        );
        row.variables = vec![("PATH", path)];
        rows.push(row);
    }
    assert_outcomes(&rows);
}

fn allow_only(row: &mut Row, command: &str, entries: &str) {
    for name in ["bin", "other"] {
        std::fs::create_dir(row.mock.file(name)).expect("created");
        symlink("/bin/sh", row.mock.file(name).join("login")).expect("linked");
    }
    row.variables.push(("PATH", path_with(row, "bin")));
    let folder = row.mock.file("").display().to_string();
    row.user["exec"]["command"] = json!(command.replace('@', &folder));
    let entries = entries.replace('@', &folder);
    let policy = "credentialPluginPolicy: Allowlist";
    row.write(
        IN_HOME,
        &format!("{HEAD}{policy}\ncredentialPluginAllowlist: [{entries}]"),
    );
}

fn path_with(row: &Row, folder: &str) -> String {
    format!("{}:/usr/bin:/bin", row.mock.file(folder).display())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn variables_select_the_file_or_turn_it_off() {
    let deny = format!("{HEAD}{DENY}");
    let earlier = HEAD.replace("beta", "alpha");
    let mut rows = Vec::new();
    for (name, variable, value, outcome) in [
        ("KUBERC off", "KUBERC", "off", RUNS),
        ("KUBERC empty", "KUBERC", "", DENIED),
        (
            "KUBERC missing",
            "KUBERC",
            "/nonexistent",
            Refused("cannot be read"),
        ),
        ("KUBECTL_KUBERC false", "KUBECTL_KUBERC", "False", RUNS),
        ("KUBECTL_KUBERC 0", "KUBECTL_KUBERC", "0", DENIED),
    ] {
        let mut row = with_kuberc(name, &deny, outcome).await;
        row.variables.push((variable, value.into()));
        rows.push(row);
    }
    for (name, in_home, named, outcome) in [
        ("KUBERC denies", HEAD, deny.as_str(), DENIED),
        ("KUBERC replaces the default", deny.as_str(), "", RUNS),
        (
            "KUBERC of an earlier version",
            deny.as_str(),
            earlier.as_str(),
            RUNS,
        ),
        (
            "KUBERC invalid",
            HEAD,
            "a: [",
            Refused("no valid Preference"),
        ),
    ] {
        let mut row = with_kuberc(name, in_home, outcome).await;
        row.variables.push(("KUBERC", row.write("kuberc", named)));
        rows.push(row);
    }
    assert_outcomes(&rows);
}
