//! Builds the layers beneath a client: TCP, proxy, TLS, compression and static credentials.
//!
//! kube builds the same layers, but has no place for other TLS settings or a SOCKS password.

use std::sync::Arc;
use std::time::Duration;

use data_encoding::BASE64;
use http::{HeaderValue, Uri};
use hyper::rt::{Read, Write};
use hyper_rustls::{FixedServerNameResolver, HttpsConnector, HttpsConnectorBuilder};
use hyper_timeout::TimeoutConnector;
use hyper_util::client::legacy::connect::proxy::{SocksV5, Tunnel};
use hyper_util::client::legacy::connect::{Connection, HttpConnector};
use hyper_util::rt::TokioExecutor;
use ipam::error::chain;
use kube::client::{Body, ConfigExt as _};
use kube::{Client, Config};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use rustls::sign::SingleCertAndKey;
use tower::{BoxError, Service, ServiceBuilder};
use tower_http::decompression::DecompressionLayer;

use super::identity::{Identity, IdentityError};
use super::proxy;
use super::trust::Authorities;

/// Timeout for a new connection, including the proxy and TLS.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Why the settings of a connection cannot be used. Each message includes its causes.
#[derive(Debug, thiserror::Error)]
pub(super) enum TransportError {
    #[error(transparent)]
    Identity(#[from] IdentityError),
    #[error("tls-server-name {0:?} is neither a host name nor an address")]
    ServerName(String),
    #[error("{}", chain(.0.as_ref()))]
    Kube(Box<kube::Error>),
}

impl From<kube::Error> for TransportError {
    fn from(e: kube::Error) -> Self {
        Self::Kube(Box::new(e))
    }
}

/// Builds a client that never repeats a request. `config` has no client certificate of its own.
pub(super) fn build(
    config: &Config,
    identity: Option<&Identity>,
) -> Result<Client, TransportError> {
    let tls = Tls::new(config, identity)?;
    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);
    let Some(url) = &config.proxy_url else {
        return over(config, tls.wrap(tcp));
    };
    match url.scheme_str() {
        Some("socks5") => over(config, tls.wrap(socks(url, tcp))),
        // The connector uses TLS only for a URL with `https`.
        _ => over(config, tls.wrap(tunnel(url, tls.wrap(tcp)))),
    }
}

struct Tls {
    settings: ClientConfig,
    server_name: Option<ServerName<'static>>,
}

impl Tls {
    fn new(config: &Config, identity: Option<&Identity>) -> Result<Self, TransportError> {
        let mut settings = config.rustls_client_config()?;
        let provider = settings.crypto_provider().clone();
        if let Some(identity) = identity {
            let key = identity.certified_key(&provider)?;
            settings.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(key));
        }
        // In a pod, the verifier of kube follows the file of the service account.
        if let Some(trusted) = &config.root_cert
            && config.root_cert_file.is_none()
        {
            let authorities = Authorities {
                certificates: trusted.iter().cloned().map(Into::into).collect(),
                algorithms: provider.signature_verification_algorithms,
            };
            let verifier = Arc::new(authorities);
            settings.dangerous().set_certificate_verifier(verifier);
        }
        let parse = |name: &String| {
            ServerName::try_from(name.clone()).map_err(|_| TransportError::ServerName(name.clone()))
        };
        Ok(Self {
            settings,
            server_name: config.tls_server_name.as_ref().map(parse).transpose()?,
        })
    }

    fn wrap<C>(&self, connector: C) -> HttpsConnector<C> {
        let mut builder = HttpsConnectorBuilder::new()
            .with_tls_config(self.settings.clone())
            .https_or_http();
        if let Some(name) = &self.server_name {
            builder = builder.with_server_name_resolver(FixedServerNameResolver::new(name.clone()));
        }
        builder.enable_http1().wrap_connector(connector)
    }
}

fn socks<C>(url: &Uri, connector: C) -> SocksV5<C> {
    let socks = SocksV5::new(url.clone(), connector);
    match proxy::login(url) {
        Some(login) => socks.with_auth(login.user, login.password),
        None => socks,
    }
}

fn tunnel<C>(url: &Uri, connector: C) -> Tunnel<C> {
    let tunnel = Tunnel::new(url.clone(), connector);
    let header = proxy::login(url).and_then(|login| {
        let pair = format!("{}:{}", login.user, login.password);
        HeaderValue::try_from(format!("Basic {}", BASE64.encode(pair.as_bytes()))).ok()
    });
    match header {
        Some(header) => tunnel.with_auth(header),
        None => tunnel,
    }
}

fn over<C>(config: &Config, connector: C) -> Result<Client, TransportError>
where
    C: Service<Uri> + Clone + Send + Sync + 'static,
    C::Response: Connection + Read + Write + Send + Unpin + 'static,
    C::Future: Send + 'static,
    C::Error: Into<BoxError>,
{
    // Reads have deadlines of their own, which a watch must not share.
    let mut connector = TimeoutConnector::new(connector);
    connector.set_connect_timeout(Some(CONNECT_TIMEOUT));
    connector.set_write_timeout(config.write_timeout);
    let http = hyper_util::client::legacy::Builder::new(TokioExecutor::new());
    let service = ServiceBuilder::new()
        .layer(config.base_uri_layer())
        .layer(DecompressionLayer::new().gzip(!config.disable_compression))
        .option_layer(config.auth_layer()?)
        .layer(config.extra_headers_layer()?)
        .map_err(BoxError::from)
        .service(http.build::<_, Body>(connector));
    Ok(Client::new(service, config.default_namespace.clone()))
}
