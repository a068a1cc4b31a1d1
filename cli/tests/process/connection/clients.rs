//! How the program reaches a server: proxies, credential plugins and OIDC. All servers are mocks on
//! loopback.

use std::fs::File;

use ipam_client::Connection;
use ipam_client::admin::{OperatorPod, read_admin_port};
use ipam_tests::control_plane::{ControlPlane, get};
use ipam_tests::crash::assert_no_crash;
use serde_json::{Value, json};

use crate::support::mock::{FUTURE, Mock, REFUSAL, Seen, id_token, issue, oidc_user};
use crate::support::shell::{ipamctl, result};

#[tokio::test(flavor = "multi_thread")]
async fn options_of_the_cluster_may_precede_the_command() {
    let server = Mock::refusing(true).await;
    server.configure(json!({}));
    let mut command = ipamctl(&["--context=c", "--kubeconfig"]);
    let done = command.arg(server.file("kubeconfig")).arg("check").output();
    let (_, error, _) = result(&done.expect("runs"));
    assert!(error.contains(REFUSAL), "{error}");
}

/// Runs a command with these files of a mock in `KUBECONFIG`, in a pod of the cluster `host`.
/// Returns all of its standard error.
fn in_pod(args: &[&str], server: &Mock, files: &[&str], host: &Mock) -> String {
    let list = std::env::join_paths(files.iter().map(|name| server.file(name)));
    let (ip, port) = host.address.split_once(':').expect("a port");
    let mut command = ipamctl(args);
    command.env("KUBECONFIG", list.expect("a list"));
    command.env("KUBERNETES_SERVICE_HOST", ip);
    command.env("KUBERNETES_SERVICE_PORT", port);
    let output = command.output().expect("runs");
    assert_eq!(output.status.code(), Some(1));
    String::from_utf8(output.stderr).expect("text")
}

#[tokio::test(flavor = "multi_thread")]
async fn the_files_of_kubeconfig_are_merged_as_by_kubectl() {
    let server = Mock::refusing(true).await;
    let other = Mock::refusing(true).await;
    server.configure(json!({ "token": "second" }));
    other.configure(json!({ "token": "third" }));
    let user = "current-context: \"\"\nclusters: null\nusers: [{name: u, user: {token: first}}]\n";
    for (name, text) in [
        ("user", user),
        ("empty", ""),
        ("other", &other.read("kubeconfig")),
    ] {
        std::fs::write(server.file(name), text).expect("written");
    }
    for (files, token) in [
        (["missing", "kubeconfig", "missing"], "Bearer second"),
        (["user", "empty", "kubeconfig"], "Bearer first"),
        (["empty", "kubeconfig", "other"], "Bearer second"),
    ] {
        let error = in_pod(&["check"], &server, &files, &other);
        assert!(error.contains(REFUSAL), "{files:?}: {error}");
        assert_eq!(server.headers("authorization"), [token], "{files:?}");
    }
    assert_eq!(other.seen().len(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broken_kubeconfig_does_not_select_the_cluster_of_the_pod() {
    let server = Mock::refusing(true).await;
    let host = Mock::refusing(true).await;
    server.configure(json!({}));
    for (name, text) in [
        ("broken", "a: ["),
        ("empty", ""),
        ("stale", "current-context: x"),
    ] {
        std::fs::write(server.file(name), text).expect("written");
    }
    for (files, cause) in [
        (&["missing"][..], "missing, which does not exist"),
        (&["kubeconfig", "broken"], "broken is invalid"),
        (&["empty"], "no current context"),
        (&["stale", "kubeconfig"], "no context \"x\""),
    ] {
        let error = in_pod(&["lock"], &server, files, &host);
        assert!(!error.contains("service account"), "{files:?}: {error}");
        assert!(error.contains(cause), "{files:?}: {error}");
    }
    assert_eq!(server.seen().len() + host.seen().len(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn each_command_that_writes_names_its_cluster_first() {
    let server = Mock::refusing(true).await;
    server.configure(json!({}));
    let want = format!(
        "note: the cluster is https://{} (context c)",
        server.address
    );
    for (line, writes) in [
        ("lock", true),
        ("unlock", true),
        ("release 10.0.0.1", true),
        ("repair", true),
        ("split p 2", true),
        ("configure --strict-affinity true", true),
        ("release 10.0.0.1 --dry-run", false),
        ("check", false),
    ] {
        let mut args: Vec<&str> = line.split(' ').collect();
        args.extend(["--api-group", "crd.projectcalico.org/v1"]);
        let error = in_pod(&args, &server, &["kubeconfig"], &server);
        assert_eq!(error.starts_with(&want), writes, "{line}: {error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_name_the_program_and_its_version() {
    let server = Mock::refusing(true).await;
    server.configure(json!({}));
    server.assert_reached(&[]);
    let (agents, want) = (server.headers("user-agent"), env!("CARGO_PKG_VERSION"));
    assert!(
        matches!(&agents[..], [one] if one.starts_with(&format!("ipamctl/{want} ("))),
        "{agents:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_in_no_proxy_is_reached_directly() {
    let (server, proxy) = (Mock::refusing(true).await, Mock::refusing(false).await);
    server.configure(json!({}));
    let url = format!("http://localhost:{}", &proxy.address["127.0.0.1:".len()..]);
    for exceptions in ["127.0.0.1", "127.0.0.1,"] {
        server.assert_reached(&[("HTTPS_PROXY", &url), ("NO_PROXY", exceptions)]);
    }
    assert_eq!(proxy.seen().len(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn another_server_is_reached_through_the_proxy_which_errors_name() {
    let (server, proxy) = (Mock::refusing(true).await, Mock::refusing(false).await);
    server.configure(json!({}));
    // Only the proxy sees this name. A server on loopback would not be reached through it.
    let renamed = (server.read("kubeconfig")).replace(&server.address, "api.invalid:6443");
    std::fs::write(server.file("kubeconfig"), renamed).expect("written");
    let without_scheme = format!("me:secret@{}", proxy.address);
    let error = server.check(&[("HTTPS_PROXY", &without_scheme), ("NO_PROXY", "other,")]);
    assert!(
        error.contains(&format!("through the proxy {}", proxy.address))
            && !error.contains("secret"),
        "{error}"
    );
    let first = &proxy.seen()[0];
    assert_eq!(
        (first.what.as_str(), first.header("proxy-authorization")),
        ("CONNECT api.invalid:6443", "Basic bWU6c2VjcmV0")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_credential_plugin_runs_once() {
    let server = Mock::refusing(true).await;
    server.configure(server.plugin(json!({ "token": "t", "expirationTimestamp": FUTURE })));
    server.assert_reached(&[]);
    assert_eq!(server.headers("authorization"), ["Bearer t"]);
    let runs = server.read("runs");
    assert_eq!(runs.lines().count(), 1);
    let info: Value = serde_json::from_str(&runs).expect("JSON");
    let url = format!("https://{}", server.address);
    assert_eq!(info["spec"]["cluster"]["server"], url.as_str());
    assert_eq!(info["spec"]["interactive"], false);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_credential_plugin_may_use_the_terminal_unless_its_mode_is_never() {
    for (mode, is_interactive) in [("IfAvailable", true), ("Never", false)] {
        let server = Mock::refusing(true).await;
        let mut user = server.plugin(json!({ "token": "t" }));
        user["exec"]["interactiveMode"] = json!(mode);
        server.configure(user);
        let mut command = ipamctl(&["check", "--kubeconfig"]);
        command.arg(server.file("kubeconfig"));
        command.stdin(File::open("/dev/ptmx").expect("a new terminal"));
        assert_no_crash(&command.output().expect("runs"));
        let info: Value = serde_json::from_str(&server.read("runs")).expect("JSON");
        assert_eq!(info["spec"]["interactive"], is_interactive, "{mode}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_credential_plugin_runs_again_only_for_an_expired_or_rejected_token() {
    let server = Mock::refusing(true).await;
    let expired = json!({ "token": "old", "expirationTimestamp": "2001-01-01T00:00:00Z" });
    server.configure(server.plugin(expired));
    let connection = server.connection().await;
    let ask = async |connection: &Connection| {
        let answer = connection.client().request_text(get("/")).await;
        assert!(answer.is_err_and(|e| e.to_string().contains(REFUSAL)));
        let tokens = server.headers("authorization").concat();
        (tokens, server.read("runs").lines().count())
    };
    assert_eq!(ask(&connection).await, ("Bearer old".into(), 1));
    server.set_status(json!({ "token": "new", "expirationTimestamp": FUTURE }));
    assert_eq!(ask(&connection).await, ("Bearer new".into(), 2));
    server.set_status(json!({ "token": "last" }));
    assert_eq!(ask(&connection).await, ("Bearer new".into(), 2));
    let other = connection.separate().await.expect("a client");
    assert_eq!(ask(&other).await, ("Bearer new".into(), 2));
    assert!(connection.renew().await);
    assert_eq!(ask(&connection).await, ("Bearer last".into(), 3));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_failure_of_a_credential_plugin_is_explained() {
    let server = Mock::refusing(true).await;
    let missing = json!({ "command": server.file("none"), "installHint": "Ask the admins." });
    let script = |text: &str| json!({ "command": "sh", "args": ["-c", text] });
    for (exec, want) in [
        (missing, "Ask the admins."),
        (script("echo no login >&2; exit 3"), "no login\n"),
        (script("exit 3"), "plugin sh failed with exit status: 3"),
        (script("echo secret"), "plugin sh printed no ExecCredential"),
        (script("echo 'status: {}'"), "neither a token nor"),
    ] {
        server.configure(json!({ "exec": exec }));
        let error = server.check(&[]);
        assert!(error.contains(want) && !error.contains("secret"), "{error}");
    }
    assert_eq!(server.seen().len(), 0);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn an_api_server_accepts_the_certificate_of_a_plugin_and_records_the_writer() {
    let files = Mock::refusing(true).await;
    let key = rcgen::KeyPair::generate().expect("a key");
    let mut params = rcgen::CertificateParams::default();
    let subject = &mut params.distinguished_name;
    subject.push(rcgen::DnType::OrganizationName, "system:masters");
    let certificate = params.self_signed(&key).expect("a certificate").pem();
    std::fs::write(files.file("users"), &certificate).expect("written");
    let trusted = format!("--client-ca-file={}", files.file("users").display());
    let plane = ControlPlane::start_with(ipam_objects::ApiGroup::V1, &[&trusted]).await;
    let text = std::fs::read_to_string(plane.file("kubeconfig")).expect("readable");
    let mut config: Value = serde_json::from_str(&text).expect("JSON");
    config["users"][0]["user"] = files.plugin(
        json!({ "clientCertificateData": certificate, "clientKeyData": key.serialize_pem() }),
    );
    std::fs::write(files.file("kubeconfig"), config.to_string()).expect("written");

    let mut command = ipamctl(&["configure", "--strictaffinity", "true", "--kubeconfig"]);
    let (_, error, status) = result(
        &command
            .arg(files.file("kubeconfig"))
            .output()
            .expect("runs"),
    );
    assert_eq!(status, Some(0), "{error}");
    assert_eq!(files.read("runs").lines().count(), 1);
    let path = "/apis/crd.projectcalico.org/v1/ipamconfigs/default";
    let stored: Value = plane
        .client()
        .await
        .request(get(path))
        .await
        .expect("found");
    assert_eq!(stored["metadata"]["managedFields"][0]["manager"], "ipamctl");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_expired_oidc_token_is_refreshed_once_and_stored() {
    let (server, issuer) = (Mock::refusing(true).await, Mock::start(true, issue).await);
    let form = "grant_type=refresh_token&refresh_token=refresh-1";
    for (secret, body, authorization) in [
        ("", format!("{form}&client_id=cli"), ""),
        ("s", form.into(), "Basic Y2xpOnM="),
    ] {
        server.configure(oidc_user(&issuer, "refresh-1", secret));
        let before = server.read("kubeconfig");
        server.assert_reached(&[]);
        server.assert_reached(&[]);
        let new = id_token(2999);
        assert_eq!(server.headers("authorization"), [format!("Bearer {new}")]);
        let seen = issuer.seen();
        assert_eq!(seen.len(), 2, "{seen:?}");
        assert_eq!(
            (&seen[1].body, seen[1].header("authorization")),
            (&body, authorization)
        );
        let want = before.replace(&id_token(2001), &new);
        let want = want.replace("refresh-1", "refresh-2");
        assert_eq!(server.read("kubeconfig"), want);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_oidc_secret_is_in_the_form_if_the_issuer_offers_nothing_else() {
    let only_forms = |request: &Seen| {
        let (status, mut answer) = issue(request);
        answer["token_endpoint_auth_methods_supported"] = json!(["client_secret_post"]);
        (status, answer)
    };
    let server = Mock::refusing(true).await;
    let issuer = Mock::start(true, only_forms).await;
    server.configure(oidc_user(&issuer, "refresh-1", "s"));
    server.assert_reached(&[]);
    let request = &issuer.seen()[1];
    let form = "grant_type=refresh_token&refresh_token=refresh-1&client_id=cli&client_secret=s";
    assert_eq!(
        (request.body.as_str(), request.header("authorization")),
        (form, "")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_refresh_token_does_not_replace_the_stored_one() {
    let without_rotation = |request: &Seen| {
        let (status, mut answer) = issue(request);
        answer["refresh_token"] = json!("");
        (status, answer)
    };
    let server = Mock::refusing(true).await;
    let issuer = Mock::start(true, without_rotation).await;
    server.configure(oidc_user(&issuer, "refresh-1", ""));
    let before = server.read("kubeconfig");
    server.assert_reached(&[]);
    let want = before.replace(&id_token(2001), &id_token(2999));
    assert_eq!(server.read("kubeconfig"), want);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_authority_of_an_oidc_issuer_may_be_a_file() {
    let (server, issuer) = (Mock::refusing(true).await, Mock::start(true, issue).await);
    let mut user = oidc_user(&issuer, "refresh-1", "");
    let settings = &mut user["auth-provider"]["config"];
    settings["idp-certificate-authority-data"] = json!("");
    settings["idp-certificate-authority"] = json!(issuer.file("cert"));
    server.configure(user);
    server.assert_reached(&[]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_oidc_refresh_is_explained_and_changes_nothing() {
    let (server, issuer) = (Mock::refusing(true).await, Mock::start(true, issue).await);
    for (token, want) in [
        ("revoked", "invalid_grant"),
        ("", "the kubeconfig has no refresh-token"),
    ] {
        server.configure(oidc_user(&issuer, token, ""));
        let before = server.read("kubeconfig");
        let error = server.check(&[]);
        assert!(error.contains(want), "{error}");
        assert_eq!(server.read("kubeconfig"), before);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_locked_kubeconfig_keeps_its_refresh_token_until_the_lock_is_deleted() {
    let (server, issuer) = (Mock::refusing(true).await, Mock::start(true, issue).await);
    server.configure(oidc_user(&issuer, "refresh-1", ""));
    let before = server.read("kubeconfig");
    let lock = server.file("kubeconfig.lock");
    std::fs::write(&lock, "").expect("written");
    let error = server.check(&[]);
    let want = format!("the lock {} exists; delete it", lock.display());
    assert!(error.contains(&want), "{error}");
    assert_eq!(server.read("kubeconfig"), before);
    assert_eq!(issuer.seen().len(), 0, "the refresh token is still unused");

    std::fs::remove_file(&lock).expect("removed");
    server.assert_reached(&[]);
    assert!(server.read("kubeconfig").contains("refresh-2") && !lock.exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn compression_is_requested_unless_the_kubeconfig_disables_it() {
    let server = Mock::refusing(true).await;
    for (is_disabled, want) in [(false, "gzip"), (true, "")] {
        let cluster = json!({ "server": format!("https://{}", server.address),
            "certificate-authority-data": server.authority, "disable-compression": is_disabled });
        server.configure_with(cluster, json!({}));
        server.assert_reached(&[]);
        assert_eq!(server.headers("accept-encoding"), [want]);
    }
}

/// The library and both programs get their clients in these three ways.
#[tokio::test(flavor = "multi_thread")]
async fn no_client_sends_credentials_without_tls_not_even_to_forward_a_port() {
    let server = Mock::refusing(false).await;
    let cluster = json!({ "server": format!("http://{}", server.address) });
    let pod = OperatorPod {
        namespace: "ops".into(),
        name: "operator".into(),
        phase: "Running".into(),
        images: Vec::new(),
    };
    let assert_anonymous = async |connection: &Connection| {
        let answer = read_admin_port(connection, &pod, 8080, "/status").await;
        assert!(answer.is_err_and(|e| e.contains(REFUSAL)));
        assert_eq!(server.headers("authorization"), [""]);
    };
    for user in [
        json!({ "token": "t" }),
        server.plugin(json!({ "token": "t" })),
    ] {
        server.configure_with(cluster.clone(), user);
        let connection = server.connection().await;
        assert_anonymous(&connection).await;
        assert_anonymous(&connection.separate().await.expect("a client")).await;
        assert!(connection.renew().await);
        assert_anonymous(&connection).await;
    }
    assert!(!server.file("runs").exists());
}

/// kubectl sends them, so this is no row of the table of kubeconfigs.
#[tokio::test(flavor = "multi_thread")]
async fn a_user_and_password_in_the_url_of_the_server_are_neither_sent_nor_shown() {
    let server = Mock::refusing(false).await;
    let url = format!("http://me:secret@{}", server.address);
    server.configure_with(json!({ "server": url }), json!({}));
    let error = server.check(&[]);
    assert!(
        error.contains(REFUSAL) && !error.contains("secret"),
        "{error}"
    );
    assert_eq!(server.headers("authorization"), [""]);
}

/// kubectl sends it, so this is no row of the table of kubeconfigs.
#[tokio::test(flavor = "multi_thread")]
async fn no_refresh_token_goes_to_an_issuer_without_tls() {
    let server = Mock::refusing(true).await;
    let issuer = Mock::start(false, issue).await;
    let mut user = oidc_user(&issuer, "refresh-1", "");
    let url = format!("http://{}/realm", issuer.address);
    user["auth-provider"]["config"]["idp-issuer-url"] = json!(url);
    server.configure(user);
    let error = server.check(&[]);
    assert!(error.contains("only sent over https"), "{error}");
    assert_eq!(issuer.seen().len(), 0);
}

/// kubectl no longer has this provider.
#[tokio::test(flavor = "multi_thread")]
async fn the_command_of_the_provider_gcp_counts_as_a_plugin() {
    let server = Mock::refusing(true).await;
    let config = json!({ "cmd-path": "printf", "cmd-args": "t" });
    server.configure(json!({ "auth-provider": { "name": "gcp", "config": config } }));
    server.assert_reached(&[]);
    assert_eq!(server.headers("authorization"), ["Bearer t"]);
    let kuberc = server.file("kuberc").display().to_string();
    let preference = json!({ "apiVersion": "kubectl.config.k8s.io/v1beta1", "kind": "Preference",
        "credentialPluginPolicy": "DenyAll" });
    std::fs::write(&kuberc, preference.to_string()).expect("written");
    let error = server.check(&[("KUBERC", &kuberc)]);
    assert!(error.contains("plugin printf may not run"), "{error}");
}

/// kubectl ignores such a `~/.kube/kuberc`, so this is no row of the table of kubeconfigs.
#[tokio::test(flavor = "multi_thread")]
async fn no_plugin_runs_if_an_entry_of_the_allowlist_names_two_programs() {
    let server = Mock::refusing(true).await;
    server.configure(server.plugin(json!({ "token": "t" })));
    let kuberc = server.file("kuberc").display().to_string();
    let preference = json!({ "apiVersion": "kubectl.config.k8s.io/v1beta1", "kind": "Preference",
        "credentialPluginPolicy": "Allowlist",
        "credentialPluginAllowlist": [{ "command": "sh", "name": "other" }] });
    std::fs::write(&kuberc, preference.to_string()).expect("written");
    let error = server.check(&[("KUBERC", &kuberc)]);
    assert!(error.contains("invalid entry 1"), "{error}");
    assert!(!server.file("runs").exists());
}
