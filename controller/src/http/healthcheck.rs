//! Checks the health of a running operator, for `helm test` and for images without a shell.

use std::time::Duration;

use axum::http::Request;
use ipam_objects::text;
use kube::{Client, Config};

/// Timeout of the request.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Reason for which a health check failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HealthcheckError {
    /// The URL is invalid.
    #[error("{0} is not a valid URL, such as http://localhost:9094/readyz")]
    NoAddress(String),
    /// The request failed, or the response was not successful.
    #[error("the health check of {0} failed")]
    No(String, #[source] Box<kube::Error>),
}

/// Sends a GET request to `url` and returns the body of the response. With `insecure`, the TLS
/// certificate is not verified.
///
/// # Errors
/// Fails if the URL is invalid, the request fails, or the status is not 2xx.
pub(crate) async fn healthcheck(url: &str, insecure: bool) -> Result<String, HealthcheckError> {
    let no_address = || HealthcheckError::NoAddress(url.into());
    let not_well = |e: kube::Error| HealthcheckError::No(url.into(), Box::new(e));
    let uri = text::url(url).map_err(|_| no_address())?;
    let server = format!(
        "{}://{}",
        uri.scheme_str().unwrap_or("http"),
        uri.authority().ok_or_else(no_address)?
    );
    let mut config = Config::new(server.parse().map_err(|_| no_address())?);
    config.accept_invalid_certs = insecure;
    config.default_retry = false;
    config.connect_timeout = Some(TIMEOUT);
    config.read_timeout = Some(TIMEOUT);
    let client = Client::try_from(config).map_err(not_well)?;
    let path = uri.path_and_query().map_or("/", |p| p.as_str());
    let request = Request::get(path)
        .body(Vec::new())
        .map_err(|_| no_address())?;
    client.request_text(request).await.map_err(not_well)
}
