//! Selects the server and the user of a context in a kubeconfig.
//!
//! `Config::from_custom_kubeconfig` of kube does the same, but cannot be kept from reading the
//! proxy variables, and fails on values of `NO_PROXY` that kubectl accepts.

use std::path::PathBuf;

use ipam::error::chain;
use kube::Config;
use kube::config::{Cluster, ExecAuthCluster, Kubeconfig, KubeconfigError};

use super::Access;

/// What a context of a kubeconfig selects.
pub(super) struct Selected {
    /// Name of the context.
    pub context: String,
    /// Configuration of a client, without a proxy.
    pub config: Config,
    /// `proxy-url` of the cluster.
    pub proxy: Option<String>,
}

pub(super) fn select(access: &Access) -> Result<Selected, String> {
    let file = match &access.kubeconfig {
        Some(path) => Kubeconfig::read_from(path),
        None => Kubeconfig::read(),
    };
    let file = file.map_err(|e| unreadable(access, &e))?;
    let name = (access.context.clone().or(file.current_context))
        .ok_or("the kubeconfig has no current context")?;
    let context = file.contexts.into_iter().find(|c| c.name == name);
    let context = (context.and_then(|c| c.context))
        .ok_or_else(|| format!("the kubeconfig has no context {name:?}"))?;
    let cluster = file.clusters.iter().find(|c| c.name == context.cluster);
    let cluster = (cluster.and_then(|c| c.cluster.as_ref()))
        .ok_or_else(|| format!("the kubeconfig has no cluster {:?}", context.cluster))?;
    let mut config = config_of(cluster)?;
    if let Some(namespace) = context.namespace {
        config.default_namespace = namespace;
    }
    // As for kubectl, a user that does not exist is anonymous.
    let mut users = file.auth_infos.into_iter();
    let user = users.find(|user| Some(&user.name) == context.user.as_ref());
    config.auth_info = user.and_then(|user| user.auth_info).unwrap_or_default();
    if let Some(exec) = &mut config.auth_info.exec
        && exec.provide_cluster_info
    {
        exec.cluster = Some(cluster.try_into().map_err(|e| chain(&e))?);
    }
    Ok(Selected {
        context: name,
        config,
        proxy: cluster.proxy_url.clone(),
    })
}

/// Describes an error. The parser's own message quotes lines of the file, which may hold tokens.
fn unreadable(access: &Access, error: &KubeconfigError) -> String {
    let KubeconfigError::Parse(error) = error else {
        return chain(error);
    };
    // The error does not name its file. A pipe cannot be read again.
    let mut files = files(access);
    if files.len() > 1 {
        files.retain(|path| {
            path.is_file() && matches!(Kubeconfig::read_from(path), Err(KubeconfigError::Parse(_)))
        });
    }
    let file = files.first().map(|path| format!(" {}", path.display()));
    let place =
        (error.location()).map(|at| format!(" at line {}, column {}", at.line(), at.column()));
    let (file, place) = (file.unwrap_or_default(), place.unwrap_or_default());
    format!("the kubeconfig{file} is invalid{place}")
}

/// Returns the configuration of an anonymous client of a server, without a proxy.
pub(super) fn config_of(cluster: &Cluster) -> Result<Config, String> {
    let server = (cluster.server.as_ref()).ok_or("the cluster in the kubeconfig has no server")?;
    let url = server.parse();
    let mut config = Config::new(url.map_err(|e| format!("{server:?} is no URL: {e}"))?);
    let loaded = ExecAuthCluster::try_from(cluster).map_err(|e| chain(&e))?;
    if let Some(bundle) = loaded.certificate_authority_data {
        let all = pem::parse_many(bundle)
            .map_err(|e| format!("the certificate authority of {server} is invalid: {e}"))?;
        let certificates = all.into_iter().filter(|part| part.tag() == "CERTIFICATE");
        config.root_cert = Some(certificates.map(pem::Pem::into_contents).collect());
    }
    config.accept_invalid_certs = cluster.insecure_skip_tls_verify.unwrap_or(false);
    config.disable_compression = cluster.disable_compression.unwrap_or(false);
    config.tls_server_name = loaded.tls_server_name;
    Ok(config)
}

/// Returns the files that [`select`] reads.
pub(super) fn files(access: &Access) -> Vec<PathBuf> {
    let listed = std::env::var_os("KUBECONFIG").filter(|paths| !paths.is_empty());
    match (&access.kubeconfig, listed) {
        (Some(path), _) => vec![path.clone()],
        (None, Some(paths)) => std::env::split_paths(&paths).collect(),
        (None, None) => Vec::from_iter(std::env::home_dir().map(|home| home.join(".kube/config"))),
    }
}
