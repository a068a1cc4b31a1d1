//! Creates a client from a kubeconfig or from the service account of the pod.

use std::env::consts::{ARCH, OS};
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use http::{HeaderValue, Request, header};
use ipam::error::chain;
use kube::client::Body;
use kube::{Client, Config};
use tower::{BoxError, service_fn};

use super::credentials::{Credential, CredentialError, Credentials, Reuse};
use super::failure::in_one_clause;
use super::identity::Identity;
use super::kubeconfig::KubeconfigError;
use super::proxy::ProxyError;
use super::transport::{self, TransportError};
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
    #[error(transparent)]
    Transport(#[from] TransportError),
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
        None => {
            let mut config = Config::incluster().map_err(ClientError::NotConfigured)?;
            // Within a cluster, compression only costs the API server CPU time.
            config.disable_compression = true;
            config
        }
    };
    let endpoint = Endpoint {
        context: access.context.clone().unwrap_or_default(),
        url: config.cluster_url.to_string(),
    };
    let credentials = Credentials::take_from(&mut config, access, reuse).await?;
    Ok((build(config, credentials)?, endpoint))
}

/// Builds a client that never repeats a request, and whose errors name the proxy.
pub(super) fn build(
    mut config: Config,
    credentials: Option<Arc<Credentials>>,
) -> Result<Client, TransportError> {
    config.headers.push((header::USER_AGENT, user_agent()));
    let proxy = config.proxy_url.as_ref().map(proxy::name);
    let namespace = config.default_namespace.clone();
    let transports = Arc::new(Transports::new(config)?);
    if credentials.is_none() && proxy.is_none() {
        return transports.with_certificate(None);
    }
    let send = move |mut request: Request<Body>| {
        let transports = transports.clone();
        let credentials = credentials.clone();
        let proxy = proxy.clone();
        async move {
            let credential = match credentials {
                Some(credentials) => credentials.current().await?,
                None => Credential::default(),
            };
            if let Some(bearer) = credential.bearer()? {
                request.headers_mut().insert(header::AUTHORIZATION, bearer);
            }
            let transport = transports.with_certificate(credential.certificate)?;
            transport.send(request).await.map_err(|e| match proxy {
                Some(proxy) => {
                    BoxError::from(format!("through the proxy {proxy}: {}", in_one_clause(&e)))
                }
                None => BoxError::from(e),
            })
        }
    };
    Ok(Client::new(service_fn(send), namespace))
}

/// The connections to a server. A certificate is presented once for each connection, so a new
/// certificate needs new ones.
struct Transports {
    config: Config,
    /// The transport with the client certificate of the kubeconfig, if it has one.
    configured: Client,
    /// The transport with the latest certificate of a credential plugin.
    of_plugin: Mutex<Option<(Identity, Client)>>,
}

impl Transports {
    fn new(mut config: Config) -> Result<Self, TransportError> {
        let identity = Identity::take_from(&mut config.auth_info)?;
        Ok(Self {
            configured: transport::build(&config, identity.as_ref())?,
            config,
            of_plugin: Mutex::default(),
        })
    }

    /// Returns the transport for the certificate of a credential.
    fn with_certificate(&self, wanted: Option<Identity>) -> Result<Client, TransportError> {
        let Some(wanted) = wanted else {
            return Ok(self.configured.clone());
        };
        let mut latest = self
            .of_plugin
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if let Some((identity, client)) = &*latest
            && *identity == wanted
        {
            return Ok(client.clone());
        }
        let client = transport::build(&self.config, Some(&wanted))?;
        *latest = Some((wanted, client.clone()));
        Ok(client)
    }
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
