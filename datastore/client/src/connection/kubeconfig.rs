//! Selects the server and the user of a context in a kubeconfig.
//!
//! `Config::from_custom_kubeconfig` of kube does the same, but cannot be kept from reading the
//! proxy variables, and fails on values of `NO_PROXY` that kubectl accepts.

use std::ffi::OsString;
use std::path::PathBuf;

use http::Uri;
use kube::Config;
use kube::config::{Cluster, ExecAuthCluster, Kubeconfig};

use super::Access;
use super::sources::Source;
use super::user::{self, UserError};

/// Why a kubeconfig cannot be used.
#[derive(Debug, thiserror::Error)]
pub(super) enum KubeconfigError {
    #[error("the variable KUBECONFIG names {}, which does not exist", .0.display())]
    NoListedFile(OsString),
    #[error("failed to read the kubeconfig {}", .0.display())]
    Read(PathBuf, #[source] std::io::Error),
    #[error("the kubeconfig {} is invalid", .0.display())]
    Invalid(PathBuf),
    #[error("the kubeconfig {} is invalid at line {line}, column {column}", path.display())]
    InvalidAt {
        path: PathBuf,
        line: u64,
        column: u64,
    },
    #[error("failed to merge the kubeconfig {}", .0.display())]
    Merge(PathBuf, #[source] Box<kube::config::KubeconfigError>),
    #[error("the kubeconfig {} has two {list} named {name:?}: rename or remove one", path.display())]
    RepeatedName {
        path: PathBuf,
        list: &'static str,
        name: String,
    },
    #[error("the kubeconfig has no current context: name one with --context")]
    NoCurrentContext,
    #[error("the kubeconfig has no context {0:?}")]
    UnknownContext(String),
    #[error("the kubeconfig has no cluster {0:?}")]
    UnknownCluster(String),
    #[error("the cluster in the kubeconfig has no server")]
    NoServer,
    #[error("{0:?} is no URL")]
    InvalidServer(String, #[source] http::uri::InvalidUri),
    #[error("the server {0:?} is neither a URL nor HOST:PORT")]
    PathWithoutScheme(String),
    #[error(
        "the cluster in the kubeconfig has a certificate authority and insecure-skip-tls-verify: \
         remove one of them"
    )]
    AuthorityUnused,
    #[error(
        "the cluster in the kubeconfig has certificate-authority and certificate-authority-data: \
         remove one of them"
    )]
    TwoAuthorities,
    #[error("the certificate authority of {0} contains no certificate")]
    EmptyAuthority(String),
    #[error("the certificate authority of {0} is invalid")]
    InvalidAuthority(String, #[source] pem::PemError),
    #[error(transparent)]
    UnreadableAuthority(Box<kube::config::KubeconfigError>),
    #[error(transparent)]
    User(#[from] UserError),
}

/// What a context of a kubeconfig selects.
pub(super) struct ResolvedContext {
    /// Name of the context.
    pub name: String,
    /// Configuration of a client, without a proxy.
    pub config: Config,
    /// `proxy-url` of the cluster.
    pub proxy: Option<String>,
}

/// Loads the context that `access` selects. Returns `None` only if nothing is configured, so that
/// the service account of a pod may be used: after a mistake, that would be another cluster.
pub(super) fn load_context(access: &Access) -> Result<Option<ResolvedContext>, KubeconfigError> {
    load_context_from(&Source::find(access), access.context.as_deref())
}

fn load_context_from(
    source: &Source,
    wanted: Option<&str>,
) -> Result<Option<ResolvedContext>, KubeconfigError> {
    let file = source.read()?;
    if file.is_none() && wanted.is_none() {
        return Ok(None);
    }
    resolve(file.unwrap_or_default(), wanted).map(Some)
}

fn resolve(file: Kubeconfig, wanted: Option<&str>) -> Result<ResolvedContext, KubeconfigError> {
    let name = wanted.map(str::to_owned).or(file.current_context);
    let name = name.ok_or(KubeconfigError::NoCurrentContext)?;
    let context = file.contexts.into_iter().find(|c| c.name == name);
    let Some(context) = context.and_then(|c| c.context) else {
        return Err(KubeconfigError::UnknownContext(name));
    };
    let cluster = file.clusters.iter().find(|c| c.name == context.cluster);
    let Some(cluster) = cluster.and_then(|c| c.cluster.as_ref()) else {
        return Err(KubeconfigError::UnknownCluster(context.cluster));
    };
    check_trust(cluster)?;
    let mut config = config_of(cluster)?;
    if let Some(namespace) = context.namespace {
        config.default_namespace = namespace;
    }
    // As for kubectl, a user that does not exist is anonymous.
    let mut users = file.auth_infos.into_iter();
    let user = users.find(|user| Some(&user.name) == context.user.as_ref());
    let user = user.and_then(|user| user.auth_info).unwrap_or_default();
    config.auth_info = user::for_server(user, &config.cluster_url)?;
    if let Some(exec) = &mut config.auth_info.exec
        && exec.provide_cluster_info
    {
        exec.cluster = Some(load_authority(cluster)?);
    }
    Ok(ResolvedContext {
        name,
        config,
        proxy: cluster.proxy_url.clone(),
    })
}

/// Refuses, as kubectl does, settings that contradict each other about whom to trust.
fn check_trust(cluster: &Cluster) -> Result<(), KubeconfigError> {
    let has_file = cluster.certificate_authority.is_some();
    let has_data = authority_data(cluster).is_some();
    if has_file && has_data {
        return Err(KubeconfigError::TwoAuthorities);
    }
    if (has_file || has_data) && cluster.insecure_skip_tls_verify == Some(true) {
        return Err(KubeconfigError::AuthorityUnused);
    }
    Ok(())
}

/// Returns base64 without the line breaks that kubectl ignores.
pub(super) fn one_line(base64: &str) -> String {
    base64.replace(['\r', '\n'], "")
}

fn authority_data(cluster: &Cluster) -> Option<String> {
    let data = cluster.certificate_authority_data.as_deref();
    data.map(one_line).filter(|data| !data.is_empty())
}

/// Returns a cluster with the content of its certificate authority.
fn load_authority(cluster: &Cluster) -> Result<ExecAuthCluster, KubeconfigError> {
    let cluster = Cluster {
        certificate_authority_data: authority_data(cluster),
        ..cluster.clone()
    };
    ExecAuthCluster::try_from(&cluster).map_err(|e| KubeconfigError::UnreadableAuthority(e.into()))
}

/// Returns the URL of a server without a user and password, which are neither sent nor shown.
/// For kubectl, `HOST:PORT` means `http`, even beside a certificate authority.
fn url_of(server: &str) -> Result<Uri, KubeconfigError> {
    let (scheme, rest) = server.split_once("://").unwrap_or(("http", server));
    let (authority, path) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
    let host = authority.rsplit('@').next().unwrap_or_default();
    if !server.contains("://") && !matches!(path, "" | "/") {
        return Err(KubeconfigError::PathWithoutScheme(format!("{host}{path}")));
    }
    let url = format!("{scheme}://{host}{path}");
    url.parse()
        .map_err(|e| KubeconfigError::InvalidServer(url, e))
}

/// Returns the configuration of an anonymous client of a server, without a proxy.
pub(super) fn config_of(cluster: &Cluster) -> Result<Config, KubeconfigError> {
    let server = cluster.server.as_ref().filter(|server| !server.is_empty());
    let url = url_of(server.ok_or(KubeconfigError::NoServer)?)?;
    let server = url.to_string();
    let mut config = Config::new(url);
    let loaded = load_authority(cluster)?;
    if let Some(bundle) = loaded.certificate_authority_data {
        let all = pem::parse_many(bundle)
            .map_err(|e| KubeconfigError::InvalidAuthority(server.clone(), e))?;
        let certificates = all.into_iter().filter(|part| part.tag() == "CERTIFICATE");
        let certificates: Vec<_> = certificates.map(pem::Pem::into_contents).collect();
        if certificates.is_empty() {
            return Err(KubeconfigError::EmptyAuthority(server));
        }
        config.root_cert = Some(certificates);
    }
    config.accept_invalid_certs = cluster.insecure_skip_tls_verify.unwrap_or(false);
    config.disable_compression = cluster.disable_compression.unwrap_or(false);
    config.tls_server_name = loaded.tls_server_name.filter(|name| !name.is_empty());
    Ok(config)
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOOD: &str = "current-context: c\n\
        clusters: [{name: c, cluster: {server: 'http://127.0.0.1:1'}}]\n\
        contexts: [{name: c, context: {cluster: c}}]\n";

    /// Returns what is used with this `~/.kube/config`, `KUBECONFIG` and `--context`.
    fn decision(default: Option<&str>, variable: Option<&str>, context: Option<&str>) -> String {
        let home = tempfile::tempdir().expect("a folder");
        if let Some(text) = default {
            std::fs::create_dir(home.path().join(".kube")).expect("created");
            std::fs::write(home.path().join(".kube/config"), text).expect("written");
        }
        let variable = variable.map(OsString::from);
        let source = Source::choose(&Access::default(), variable, Some(home.path().into()));
        match load_context_from(&source, context) {
            Ok(Some(context)) => format!("context {}", context.name),
            Ok(None) => "service account".into(),
            Err(e) => e.to_string(),
        }
    }

    #[test]
    fn the_service_account_is_used_if_nothing_is_configured() {
        let blank = "clusters: null\ncontexts: null\ncurrent-context: \"\"\n";
        for default in [None, Some(""), Some(blank)] {
            assert_eq!(decision(default, None, None), "service account");
            assert_eq!(decision(default, Some(""), None), "service account");
        }
        assert_eq!(decision(Some(GOOD), Some(""), None), "context c");
    }

    #[test]
    fn no_mistake_selects_the_service_account() {
        let without_current = GOOD.replace("current-context: c", "current-context: ''");
        let without_cluster = GOOD.replace("cluster: c}", "cluster: d}");
        let only = |line| decision(GOOD.lines().nth(line), None, None);
        for (found, want) in [
            (only(0), "no context"),
            (only(1), "no current"),
            (only(2), "no current"),
            (decision(Some("a: ["), None, None), "is invalid"),
            (decision(Some(&without_current), None, None), "no current"),
            (decision(Some(&without_cluster), None, None), "no cluster"),
            (decision(None, None, Some("c")), "no context"),
            (decision(Some(GOOD), Some("/no/file"), None), "not exist"),
            (decision(None, Some("/"), None), "failed to read"),
            (decision(None, Some(":"), None), "not exist"),
            (decision(None, Some("/dev/null"), None), "no current"),
        ] {
            assert!(found.contains(want), "{want}: {found}");
        }
    }
}
