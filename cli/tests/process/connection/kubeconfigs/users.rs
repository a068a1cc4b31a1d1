//! Rows about which credentials are sent, and to which servers.

use serde_json::{Value, json};

use super::certificates::Pair;
use super::{CONTRADICTION, Outcome, Refused, Row, Sent, assert_outcomes, base64};
use crate::support::mock::{Mock, issue, oidc_user};

const ANONYMOUS: Outcome = Sent(&[("authorization", "")]);
const INLINE_TOKEN: Outcome = Sent(&[("authorization", "Bearer t")]);

/// Returns a row whose server has no TLS, and is written with a prefix. Its cluster still has a
/// certificate authority, and its user a token.
async fn plain(name: &'static str, prefix: &str, outcome: Outcome) -> Row {
    let mut row = Row::changed(name, outcome, |_| ()).await;
    row.mock = Mock::refusing(false).await;
    row.cluster["server"] = json!(format!("{prefix}{}", row.mock.address));
    row
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn only_impersonation_is_sent_without_tls() {
    let issuer = Mock::start(true, issue).await;
    let alice = Pair::user("alice", &Pair::authority(None, |_| ()));
    let certificate = json!({ "client-certificate-data": base64(&alice.certificate),
        "client-key-data": base64(&alice.key.serialize_pem()), "token": "t" });
    let impersonating = json!({ "token": "t", "as": "carol", "as-uid": "7", "as-groups": ["ops"],
        "as-user-extra": { "scope": ["view"] } });
    let as_carol = Sent(&[
        ("authorization", ""),
        ("impersonate-user", "carol"),
        ("impersonate-uid", "7"),
        ("impersonate-group", "ops"),
        ("impersonate-extra-scope", "view"),
    ]);
    let mut rows = Vec::new();
    for (name, user, outcome) in [
        ("http, token", json!({ "token": "t" }), ANONYMOUS),
        (
            "http, password",
            json!({ "username": "me", "password": "p" }),
            ANONYMOUS,
        ),
        (
            "http, missing token file",
            json!({ "tokenFile": "none" }),
            ANONYMOUS,
        ),
        ("http, certificate", certificate, ANONYMOUS),
        ("http, OIDC", oidc_user(&issuer, "refresh-1", ""), ANONYMOUS),
        ("http, impersonation", impersonating, as_carol),
        (
            "http, token and password",
            json!({ "token": "t", "password": "p" }),
            CONTRADICTION,
        ),
    ] {
        let row = plain(name, "http://", outcome).await;
        rows.push(Row { user, ..row });
    }
    let mut row = plain("http, token file", "http://", ANONYMOUS).await;
    row.user = json!({ "tokenFile": row.write("token", "f") });
    rows.push(row);
    for (name, prefix) in [
        ("http, plugin", "http://"),
        ("HTTP, plugin", "HTTP://"),
        ("no scheme, plugin", ""),
    ] {
        let mut row = plain(name, prefix, ANONYMOUS).await;
        row.user = row.mock.plugin(json!({ "token": "t" }));
        rows.push(row);
    }
    assert_outcomes(&rows);
    assert_eq!(issuer.seen().len(), 0, "no token is refreshed");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn a_server_without_a_scheme_has_no_tls() {
    let mut rows = vec![
        plain("HTTP", "HTTP://", ANONYMOUS).await,
        plain("no scheme", "", ANONYMOUS).await,
    ];
    for (name, path, outcome) in [
        ("no scheme, slash", "/", ANONYMOUS),
        ("no scheme, path", "/k8s", Refused("nor HOST:PORT")),
    ] {
        let mut row = plain(name, "", outcome).await;
        row.cluster["server"] = json!(format!("{}{path}", row.mock.address));
        rows.push(row);
    }
    let mut row = plain("no scheme, insecure", "", ANONYMOUS).await;
    row.cluster = json!({ "server": row.mock.address, "insecure-skip-tls-verify": true });
    rows.push(row);
    let in_capitals = |row: &mut Row| {
        row.cluster["server"] = json!(format!("HTTPS://{}", row.mock.address));
    };
    rows.push(Row::changed("HTTPS", INLINE_TOKEN, in_capitals).await);
    assert_outcomes(&rows);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn a_usable_token_file_replaces_the_token() {
    let of_file = Sent(&[("authorization", "Bearer f")]);
    let mut rows = Vec::new();
    for (name, token, content, outcome) in [
        ("token and file", "t", Some("f"), of_file),
        (
            "token and file with a line break",
            "t",
            Some("f\n"),
            of_file,
        ),
        ("token and empty file", "t", Some("\n"), INLINE_TOKEN),
        ("token and missing file", "t", None, INLINE_TOKEN),
        ("token file with a line break", "", Some("f\n"), of_file),
        ("empty token file", "", Some(""), Refused("is empty")),
        (
            "missing token file",
            "",
            None,
            Refused("failed to read the token file"),
        ),
    ] {
        let change = |row: &mut Row| {
            row.user = json!({ "token": token, "tokenFile": row.mock.file("token") });
            if let Some(text) = content {
                row.write("token", text);
            }
        };
        rows.push(Row::changed(name, outcome, change).await);
    }
    let beside_password = |row: &mut Row| {
        row.user =
            json!({ "tokenFile": row.write("token", "f"), "username": "me", "password": "p" });
    };
    rows.push(Row::changed("token file and password", CONTRADICTION, beside_password).await);
    assert_outcomes(&rows);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn of_several_credentials_at_most_one_is_sent() {
    let issuer = Mock::start(true, issue).await;
    let oidc = oidc_user(&issuer, "refresh-1", "");
    let mut token_and_oidc = oidc.clone();
    token_and_oidc["token"] = json!("t");
    let password = json!({ "username": "me", "password": "p" });
    let mut token_and_password = password.clone();
    token_and_password["token"] = json!("t");
    let mut rows = Vec::new();
    for (name, user, outcome) in [
        ("token and password", token_and_password, CONTRADICTION),
        (
            "token and username",
            json!({ "token": "t", "username": "me" }),
            CONTRADICTION,
        ),
        (
            "token and empty password",
            json!({ "token": "t", "username": "", "password": "" }),
            INLINE_TOKEN,
        ),
        ("token and OIDC", token_and_oidc, INLINE_TOKEN),
        (
            "groups of nobody",
            json!({ "token": "t", "as-groups": ["ops"] }),
            Refused("without as"),
        ),
    ] {
        rows.push(Row::changed(name, outcome, |row| row.user = user).await);
    }
    let with_password = Sent(&[("authorization", "Basic bWU6cA==")]);
    let with_name = Sent(&[("authorization", "Basic bWU6")]);
    let beside_plugin: [(&str, Value, Outcome); 4] = [
        ("plugin and token", json!({ "token": "t" }), INLINE_TOKEN),
        ("plugin and password", password, with_password),
        (
            "plugin and username",
            json!({ "username": "me" }),
            with_name,
        ),
        ("plugin and OIDC", oidc, CONTRADICTION),
    ];
    for (name, user, outcome) in beside_plugin {
        let change = |row: &mut Row| {
            row.user = user;
            row.user["exec"] = row.mock.plugin(json!({ "token": "p" }))["exec"].take();
        };
        rows.push(Row::changed(name, outcome, change).await);
    }
    assert_outcomes(&rows);
    assert_eq!(issuer.seen().len(), 0, "no token is refreshed");
}
