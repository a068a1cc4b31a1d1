//! Creates a client from a kubeconfig or from the service account of the pod.

use std::env::consts::{ARCH, OS};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use http::{HeaderValue, Request, header};
use ipam::error::chain;
use kube::client::Body;
use kube::{Client, Config};
use tower::{BoxError, service_fn};

use super::credentials::{CredentialError, Reuse, Tokens};
use super::kubeconfig::KubeconfigError;
use super::proxy::ProxyError;
use super::{Access, ConnectError, Endpoint, kubeconfig, proxy};

/// Why a client cannot be created. Each message includes its causes.
#[derive(Debug, thiserror::Error)]
enum ClientError {
    #[error("{}", chain(.0))]
    Kubeconfig(KubeconfigError),
    #[error("no kubeconfig, and no service account: {}", chain(.0))]
    NotConfigured(kube::config::InClusterError),
    #[error(transparent)]
    Proxy(#[from] ProxyError),
    #[error(transparent)]
    Credential(#[from] CredentialError),
    #[error("{}", chain(cause.as_ref()))]
    Build { cause: Box<kube::Error> },
}

/// A client with the names of its server, or the reason why there is none.
pub(super) type NewClient = Result<(Client, Endpoint), ConnectError>;

/// Creates a client. Blocks the thread while a credential plugin runs.
pub(super) async fn client(access: Access, reuse: Reuse) -> NewClient {
    create(access, reuse)
        .await
        .map_err(|e| ConnectError::new(e.to_string()))
}

async fn create(mut access: Access, reuse: Reuse) -> Result<(Client, Endpoint), ClientError> {
    let mut config = match kubeconfig::load_context(&access).map_err(ClientError::Kubeconfig)? {
        Some(mut context) => {
            let server = &context.config.cluster_url;
            context.config.proxy_url = proxy::select(server, context.proxy.as_deref())?;
            access.context = Some(context.name);
            context.config
        }
        None => Config::incluster().map_err(ClientError::NotConfigured)?,
    };
    let endpoint = Endpoint {
        context: access.context.clone().unwrap_or_default(),
        url: config.cluster_url.to_string(),
    };
    let tokens = Tokens::take_from(&mut config, access, reuse).await?;
    let client = build(config, tokens).map_err(|cause| ClientError::Build { cause })?;
    Ok((client, endpoint))
}

/// Builds a client that never repeats a request, and whose errors name the proxy.
pub(super) fn build(
    mut config: Config,
    tokens: Option<Arc<Tokens>>,
) -> Result<Client, Box<kube::Error>> {
    config.default_retry = false;
    config.read_timeout = None;
    config.connect_timeout = Some(Duration::from_secs(5));
    config.headers.push((header::USER_AGENT, user_agent()));
    let proxy = config.proxy_url.as_ref().map(proxy::name);
    let namespace = config.default_namespace.clone();
    let plain = Client::try_from(config)?;
    if tokens.is_none() && proxy.is_none() {
        return Ok(plain);
    }
    let send = move |mut request: Request<Body>| {
        let plain = plain.clone();
        let tokens = tokens.clone();
        let proxy = proxy.clone();
        async move {
            if let Some(tokens) = tokens {
                let bearer = tokens.header().await?;
                request.headers_mut().insert(header::AUTHORIZATION, bearer);
            }
            plain.send(request).await.map_err(|e| match proxy {
                Some(proxy) => BoxError::from(format!("through the proxy {proxy}: {}", chain(&e))),
                None => BoxError::from(e),
            })
        }
    };
    Ok(Client::new(service_fn(send), namespace))
}

/// Returns the name and version of the program. The API server records the name as the field
/// manager of each write.
fn user_agent() -> HeaderValue {
    let program = std::env::args_os().next().unwrap_or_default();
    let name = Path::new(&program).file_stem().unwrap_or_default();
    let version = env!("CARGO_PKG_VERSION");
    HeaderValue::try_from(format!("{}/{version} ({OS}/{ARCH})", name.display()))
        .unwrap_or(HeaderValue::from_static(env!("CARGO_PKG_NAME")))
}
