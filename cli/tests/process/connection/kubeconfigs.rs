//! Tables of kubeconfigs, each of which kubectl and `ipamctl` must both refuse, or both use as
//! the same user. All servers are on loopback.

mod certificates;
mod kuberc;
mod socks;
mod users;

use std::process::Command;

use Outcome::{Answer, Refused, Sent};
use data_encoding::BASE64;
use ipam_objects::ApiGroup;
use ipam_tests::control_plane::{ControlPlane, get, tool};
use rcgen::{
    BasicConstraints, CertificateParams, CustomExtension, ExtendedKeyUsagePurpose, IsCa,
    KeyUsagePurpose,
};
use serde_json::{Value, json};

use self::certificates::{Pair, as_authority, expired};
use self::socks::SocksProxy;
use crate::support::mock::{FORM_ONLY, FUTURE, Mock, REFUSAL, Seen, issue, oidc_user, refuse};
use crate::support::shell::{ipamctl, result};

/// What both programs do with a kubeconfig.
#[derive(Clone, Copy)]
enum Outcome {
    /// They reach the server, whose answer has this text.
    Answer(&'static str),
    /// They reach the mock, and each request has these headers; an empty one is absent.
    Sent(&'static [(&'static str, &'static str)]),
    /// They get no answer, and `ipamctl` names this cause.
    Refused(&'static str),
}

const REACHED: Outcome = Answer(REFUSAL);
/// The API server knows the user, who has no permissions.
const ALICE: Outcome = Answer("alice");
const CONTRADICTION: Outcome = Refused("remove one of them");

struct Row {
    name: &'static str,
    /// The server, unless `cluster` names another one. Its folder has the kubeconfig.
    mock: Mock,
    cluster: Value,
    user: Value,
    /// A list of the kubeconfig that has its entry twice.
    repeated: Option<&'static str>,
    /// The environment of both programs, whose `HOME` is the folder `home` of the mock.
    variables: Vec<(&'static str, String)>,
    outcome: Outcome,
    /// Whether both programs run the plugin of the mock.
    runs_plugin: bool,
}

impl Row {
    /// Returns a row in which the server presents a chain, and the kubeconfig trusts a certificate.
    async fn of_trust(
        name: &'static str,
        chain: &[&Pair],
        trusted: &Pair,
        outcome: Outcome,
    ) -> Self {
        let presented: String = chain.iter().map(|pair| pair.certificate.as_str()).collect();
        let mock = Mock::presenting(&presented, &chain[0].key, true, refuse).await;
        let cluster = json!({ "server": format!("https://{}", mock.address),
            "certificate-authority-data": base64(&trusted.certificate) });
        Self {
            name,
            mock,
            cluster,
            user: json!({ "token": "t" }),
            repeated: None,
            variables: Vec::new(),
            outcome,
            runs_plugin: false,
        }
    }

    /// Returns a row with a trusted server, after a change.
    async fn changed(name: &'static str, outcome: Outcome, change: impl FnOnce(&mut Self)) -> Self {
        let own = Pair::server(None, |_| ());
        let mut row = Self::of_trust(name, &[&own], &own, outcome).await;
        change(&mut row);
        row
    }

    fn write_kubeconfig(&self) {
        (self.mock).configure_with(self.cluster.clone(), self.user.clone());
        if let Some(list) = self.repeated {
            let text = self.mock.read("kubeconfig");
            let mut config: Value = yaml_serde::from_str(&text).expect("YAML");
            config[list] = json!([config[list][0], config[list][0]]);
            self.write("kubeconfig", &config.to_string());
        }
    }

    /// Writes a file into the folder of the mock, and returns its path.
    fn write(&self, name: &str, text: &str) -> String {
        let path = self.mock.file(name);
        std::fs::create_dir_all(path.parent().expect("a folder")).expect("created");
        std::fs::write(&path, text).expect("written");
        path.display().to_string()
    }

    /// Returns what is wrong with the behaviour of each program.
    fn faults(&self) -> Vec<String> {
        let mut kubectl = Command::new(tool("kubectl"));
        kubectl.args(["get", "--raw", "/api/v1/pods"]);
        kubectl.env_remove("KUBERC").env_remove("KUBECTL_KUBERC");
        [self.faults_of("kubectl", kubectl), self.faults_of_ipamctl()].concat()
    }

    fn faults_of_ipamctl(&self) -> Vec<String> {
        let command = ipamctl(&["show", "--api-group", "crd.projectcalico.org/v1"]);
        self.faults_of("ipamctl", command)
    }

    fn faults_of(&self, program: &str, mut command: Command) -> Vec<String> {
        let mut faults = Vec::new();
        self.write_kubeconfig();
        command
            .env("HOME", self.mock.file("home"))
            .envs(self.variables.clone())
            .arg("--kubeconfig")
            .arg(self.mock.file("kubeconfig"));
        let (_, error, _) = result(&command.output().expect("runs"));
        let seen = self.mock.seen();
        let is_right = match self.outcome {
            Answer(text) => {
                let has_token = |header: &str| header.starts_with("Bearer ");
                error.contains(text) && seen.iter().all(|r| has_token(r.header("authorization")))
            }
            Sent(headers) => {
                let has_all = |request: &Seen| {
                    (headers.iter()).all(|(name, value)| request.header(name) == *value)
                };
                error.contains(REFUSAL) && !seen.is_empty() && seen.iter().all(has_all)
            }
            Refused(cause) => {
                seen.is_empty()
                    && !error.is_empty()
                    && !error.contains("alice")
                    && (program == "kubectl" || error.contains(cause))
            }
        };
        if !is_right {
            let first = seen.first().map(|request| &request.headers);
            faults.push(format!("{}: {program}: {error} {first:?}", self.name));
        }
        let has_run = std::fs::remove_file(self.mock.file("runs")).is_ok();
        if has_run != self.runs_plugin {
            faults.push(format!("{}: {program}: plugin ran: {has_run}", self.name));
        }
        faults
    }
}

#[track_caller]
fn assert_outcomes(rows: &[Row]) {
    let faults: Vec<_> = rows.iter().flat_map(Row::faults).collect();
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

fn base64(text: &str) -> String {
    BASE64.encode(text.as_bytes())
}

fn with_line_breaks(text: &str) -> String {
    let lines = text.as_bytes().chunks(64).map(String::from_utf8_lossy);
    lines.map(|line| format!("{line}\n")).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn a_server_is_trusted_as_by_kubectl() {
    let authority = Pair::authority(None, |_| ());
    let signed = Pair::server(Some(&authority), |_| ());
    let sibling = Pair::server(Some(&authority), |_| ());
    let own = Pair::server(None, as_authority);
    let stranger = Pair::server(None, as_authority);
    let old = Pair::server(Some(&authority), expired);
    let elsewhere = Pair::server(Some(&authority), |p| p.subject_alt_names.clear());
    let for_clients = Pair::server(Some(&authority), |p| {
        p.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    });
    let intermediate = Pair::authority(Some(&authority), |_| ());
    let below = Pair::server(Some(&intermediate), |_| ());
    let of_leaf = Pair::server(Some(&signed), |_| ());
    let old_authority = Pair::authority(None, expired);
    let of_old = Pair::server(Some(&old_authority), |_| ());
    let no_signer = Pair::authority(None, |p| p.key_usages = vec![KeyUsagePurpose::CrlSign]);
    let of_no_signer = Pair::server(Some(&no_signer), |_| ());
    let idle = Pair::authority(Some(&authority), |p| {
        p.key_usages = vec![KeyUsagePurpose::CrlSign];
    });
    let of_idle = Pair::server(Some(&idle), |_| ());
    let flat = Pair::authority(None, |p| {
        p.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    });
    let too_deep = Pair::authority(Some(&flat), |_| ());
    let of_too_deep = Pair::server(Some(&too_deep), |_| ());

    let untrusted = Refused("invalid peer certificate");
    let table: [(&str, &[&Pair], &Pair, Outcome); 15] = [
        ("signed", &[&signed], &authority, REACHED),
        (
            "intermediate",
            &[&below, &intermediate],
            &authority,
            REACHED,
        ),
        ("own authority", &[&own], &own, REACHED),
        ("pinned", &[&signed], &signed, REACHED),
        ("self-signed stranger", &[&stranger], &own, untrusted),
        (
            "another is pinned",
            &[&sibling, &signed],
            &signed,
            untrusted,
        ),
        ("expired", &[&old], &authority, untrusted),
        ("pinned, expired", &[&old], &old, Refused("Expired")),
        ("pinned, other name", &[&elsewhere], &elsewhere, untrusted),
        (
            "pinned, for clients",
            &[&for_clients],
            &for_clients,
            untrusted,
        ),
        ("signed by the pinned one", &[&of_leaf], &signed, untrusted),
        ("expired authority", &[&of_old], &old_authority, untrusted),
        ("may not sign", &[&of_no_signer], &no_signer, untrusted),
        (
            "intermediate may not sign",
            &[&of_idle, &idle],
            &authority,
            untrusted,
        ),
        (
            "chain too long",
            &[&of_too_deep, &too_deep],
            &flat,
            untrusted,
        ),
    ];
    let mut rows = Vec::new();
    for (name, chain, trusted, outcome) in table {
        rows.push(Row::of_trust(name, chain, trusted, outcome).await);
    }
    assert_outcomes(&rows);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn extensions_of_certificates_count_as_for_kubectl() {
    use ExtendedKeyUsagePurpose::{Any, ClientAuth};

    let only_for = |purpose| move |p: &mut CertificateParams| p.extended_key_usages = vec![purpose];
    let unknown = |is_critical| {
        move |p: &mut CertificateParams| {
            let mut extension = CustomExtension::from_oid_content(&[2, 25, 1], vec![5, 0]);
            extension.set_criticality(is_critical);
            p.custom_extensions.push(extension);
        }
    };
    let plain = Pair::authority(None, |_| ());
    let untrusted = Refused("invalid peer certificate");
    let mut rows = Vec::new();
    for (name, server, outcome) in [
        (
            "for any purpose",
            Pair::server(Some(&plain), only_for(Any)),
            REACHED,
        ),
        (
            "stranger for any purpose",
            Pair::server(None, only_for(Any)),
            untrusted,
        ),
        (
            "for clients",
            Pair::server(Some(&plain), only_for(ClientAuth)),
            untrusted,
        ),
    ] {
        rows.push(Row::of_trust(name, &[&server], &plain, outcome).await);
    }
    for (name, authority, outcome) in [
        (
            "authority with an extension",
            Pair::authority(None, unknown(false)),
            REACHED,
        ),
        (
            "authority with a critical extension",
            Pair::authority(None, unknown(true)),
            Refused("CriticalExtension"),
        ),
    ] {
        let server = Pair::server(Some(&authority), |_| ());
        rows.push(Row::of_trust(name, &[&server], &authority, outcome).await);
    }
    for (name, intermediate, outcome) in [
        (
            "intermediate for any purpose",
            Pair::authority(Some(&plain), only_for(Any)),
            REACHED,
        ),
        (
            "intermediate for clients",
            Pair::authority(Some(&plain), only_for(ClientAuth)),
            untrusted,
        ),
        (
            "intermediate with a critical extension",
            Pair::authority(Some(&plain), unknown(true)),
            untrusted,
        ),
    ] {
        let server = Pair::server(Some(&intermediate), |_| ());
        rows.push(Row::of_trust(name, &[&server, &intermediate], &plain, outcome).await);
    }
    assert_outcomes(&rows);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn a_repeated_name_is_refused_as_by_kubectl() {
    let mut rows = Vec::new();
    for (list, cause) in [
        ("clusters", "two clusters named \"c\""),
        ("contexts", "two contexts named \"c\""),
        ("users", "two users named \"u\""),
    ] {
        rows.push(Row::changed(cause, Refused(cause), |row| row.repeated = Some(list)).await);
    }
    assert_outcomes(&rows);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn settings_mean_what_they_do_for_kubectl() {
    const DATA: &str = "certificate-authority-data";
    let issuer = Mock::start(true, issue).await;
    let proxy = SocksProxy::start("me", "p@ss").await;
    let through = |row: &mut Row, login: &str| {
        row.cluster["proxy-url"] = json!(format!("socks5://{login}{}", proxy.address));
    };
    let rows = [
        Row::changed("authority in lines", REACHED, |row| {
            row.cluster[DATA] = json!(with_line_breaks(&row.mock.authority));
        })
        .await,
        Row::changed("authority without PEM", Refused("no certificate"), |row| {
            row.cluster[DATA] = json!(base64("text"));
        })
        .await,
        Row::changed("two authorities", CONTRADICTION, |row| {
            row.cluster["certificate-authority"] = json!(row.mock.file("cert"));
        })
        .await,
        Row::changed("empty paths", REACHED, |row| {
            row.cluster["certificate-authority"] = json!("");
            row.user["client-certificate"] = json!("");
            row.user["client-key"] = json!("");
            row.user["tokenFile"] = json!("");
        })
        .await,
        Row::changed("authority and insecure", CONTRADICTION, |row| {
            row.cluster["insecure-skip-tls-verify"] = json!(true);
        })
        .await,
        Row::changed("insecure", REACHED, |row| {
            row.cluster[DATA] = json!("");
            row.cluster["insecure-skip-tls-verify"] = json!(true);
        })
        .await,
        Row::changed("other server name", Refused("not valid for name"), |row| {
            row.cluster["tls-server-name"] = json!("other.test");
        })
        .await,
        Row::changed("empty token beside a plugin", REACHED, |row| {
            row.user = row.mock.plugin(json!({ "token": "t" }));
            row.user["token"] = json!("");
            row.runs_plugin = true;
        })
        .await,
        Row::changed("OIDC secret in the form", REACHED, |row| {
            row.user = oidc_user(&issuer, "refresh-1", FORM_ONLY);
        })
        .await,
        Row::changed("SOCKS login", REACHED, |row| through(row, "me:p%40ss@")).await,
        Row::changed("wrong SOCKS login", Refused("through the proxy"), |row| {
            through(row, "me:wrong@");
        })
        .await,
    ];
    assert_outcomes(&rows);
}

/// Starts an API server that accepts the client certificates of an authority. Returns it with the
/// cluster of its kubeconfig.
async fn accepting(authority: &Pair) -> (ControlPlane, Value) {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let (_, path) = file.keep().expect("kept");
    std::fs::write(&path, &authority.certificate).expect("written");
    let trusted = format!("--client-ca-file={}", path.display());
    let plane = ControlPlane::start_with(ApiGroup::V1, &[&trusted]).await;
    std::fs::remove_file(path).expect("removed");
    let text = std::fs::read_to_string(plane.file("kubeconfig")).expect("readable");
    let mut config: Value = serde_json::from_str(&text).expect("JSON");
    (plane, config["clusters"][0]["cluster"].take())
}

fn plugin_status(pair: &Pair, expiry: &str) -> Value {
    json!({ "clientCertificateData": pair.certificate, "clientKeyData": pair.key.serialize_pem(),
        "expirationTimestamp": expiry })
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn a_client_certificate_is_presented_as_by_kubectl() {
    let authority = Pair::authority(None, |_| ());
    let (_plane, cluster) = accepting(&authority).await;
    let alice = Pair::user("alice", &authority);
    let first_version = Pair::user("alice", &authority).in_version_1(&authority);
    let user = |certificate: &Pair, key: &Pair| {
        json!({ "client-certificate-data": base64(&certificate.certificate),
            "client-key-data": base64(&key.key.serialize_pem()) })
    };
    let in_lines = json!({
        "client-certificate-data": with_line_breaks(&base64(&alice.certificate)),
        "client-key-data": with_line_breaks(&base64(&alice.key.serialize_pem())) });
    let without_key = json!({ "client-certificate-data": base64(&alice.certificate) });
    let mut rows = Vec::new();
    for (name, user, outcome) in [
        ("client", user(&alice, &alice), ALICE),
        ("version 1", user(&first_version, &first_version), ALICE),
        ("client in lines", in_lines, ALICE),
        ("no key", without_key, Refused("without its key")),
        ("other key", user(&alice, &authority), Refused("not belong")),
    ] {
        let change = |row: &mut Row| {
            row.cluster = cluster.clone();
            row.user = user;
        };
        rows.push(Row::changed(name, outcome, change).await);
    }
    let of_plugin = |row: &mut Row| {
        row.cluster = cluster.clone();
        row.user = row.mock.plugin(plugin_status(&first_version, FUTURE));
        row.runs_plugin = true;
    };
    rows.push(Row::changed("version 1 of a plugin", ALICE, of_plugin).await);
    let bob = Pair::user("bob", &authority);
    let beside_plugin = |row: &mut Row| {
        row.cluster = cluster.clone();
        row.user = user(&alice, &alice);
        row.user["exec"] = row.mock.plugin(plugin_status(&bob, FUTURE))["exec"].take();
    };
    rows.push(Row::changed("client beside a plugin", ALICE, beside_plugin).await);
    for (setting, text) in [
        ("client-certificate", bob.certificate.clone()),
        ("client-key", bob.key.serialize_pem()),
    ] {
        let also_as_file = |row: &mut Row| {
            row.cluster = cluster.clone();
            row.user = user(&alice, &alice);
            row.user[setting] = json!(row.write(setting, &text));
        };
        rows.push(Row::changed(setting, CONTRADICTION, also_as_file).await);
    }
    assert_outcomes(&rows);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs tests/tools"]
async fn the_certificate_of_a_plugin_is_replaced_when_it_expires() {
    let authority = Pair::authority(None, |_| ());
    let (_plane, cluster) = accepting(&authority).await;
    let status = |name, expiry| plugin_status(&Pair::user(name, &authority), expiry);
    let files = Mock::refusing(true).await;
    let user = files.plugin(status("alice", "2001-01-01T00:00:00Z"));
    files.configure_with(cluster, user);
    let client = files.connection().await.client();
    let assert_user = async |name: &str| {
        let answer = client.request_text(get("/api/v1/pods")).await;
        let error = answer.expect_err("no permissions").to_string();
        assert!(error.contains(name), "{name}: {error}");
    };
    assert_user("alice").await;
    files.set_status(status("bob", FUTURE));
    assert_user("bob").await;
    files.set_status(status("carol", FUTURE));
    assert_user("bob").await;
}
