//! Credentials that expire: those of a credential plugin, and OIDC tokens.
//!
//! kube supports both, but runs a plugin three times for each client, and does not store the
//! refresh token that replaces a used one, so that kubectl is logged out afterwards.

use std::sync::{Arc, Mutex, PoisonError};

use data_encoding::BASE64;
use futures::future::{BoxFuture, Shared, ready};
use futures::{FutureExt as _, TryFutureExt as _};
use http::HeaderValue;
use ipam::{Clock as _, SystemClock};
use ipam_accounting::Time;
use kube::Config;
use tokio::time::timeout;

use super::oidc::OidcError;
use super::plugin::{Plugin, PluginError};
use super::{Access, ConnectError, RENEWAL_TIMEOUT, oidc, on_own_thread};

/// Why there is no credential.
#[derive(Debug, thiserror::Error)]
pub(super) enum CredentialError {
    #[error("the credential plugin has no command")]
    NoCommand,
    #[error("the credential plugin {program} {cause}")]
    Plugin { program: String, cause: PluginError },
    #[error(transparent)]
    Oidc(#[from] OidcError),
    #[error("the new credentials contain no token")]
    NoToken,
    #[error("the token contains a character that is not permitted in a header")]
    InvalidToken,
    #[error("{}", cause.0)]
    NoThread { cause: ConnectError },
    #[error("no credentials received within {} s", RENEWAL_TIMEOUT.as_secs())]
    Timeout,
}

/// An attempt to obtain a credential, whose result several requests share.
type Attempt = Shared<BoxFuture<'static, Result<Credential, Arc<CredentialError>>>>;

/// Whether a credential that this process has obtained before may be used again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reuse {
    UntilExpiry,
    /// The server has rejected it.
    Never,
}

/// What identifies a user.
#[derive(Clone, Default)]
pub(super) struct Credential {
    pub token: Option<String>,
    /// Client certificate and its key, as PEM.
    pub certificate: Option<(String, String)>,
    pub expires: Option<Time>,
}

impl Credential {
    pub(super) fn expired(&self) -> bool {
        self.expires.is_some_and(|end| end <= SystemClock.now())
    }
}

#[derive(Clone)]
enum Source {
    Plugin(Box<Plugin>),
    Oidc(Access),
}

impl Source {
    async fn obtain(self, reuse: Reuse) -> Result<Credential, CredentialError> {
        match self {
            Self::Plugin(plugin) => plugin.credential(reuse),
            Self::Oidc(access) => Ok(oidc::credential(&access).await?),
        }
    }
}

/// The bearer token of a client, replaced when it has expired.
pub(super) struct Tokens {
    source: Source,
    /// The last attempt to obtain a token. All requests wait for the same attempt, and it continues
    /// if they are cancelled.
    attempt: Mutex<Attempt>,
}

impl Tokens {
    /// Removes the plugin or the OIDC provider from `config`, and obtains its first credential. A
    /// client certificate goes into `config`. Returns `None` if there is no token to replace.
    pub(super) async fn take_from(
        config: &mut Config,
        access: Access,
        reuse: Reuse,
    ) -> Result<Option<Arc<Self>>, CredentialError> {
        let user = &mut config.auth_info;
        let has_other_credential = user.auth_provider.is_some()
            || user.token.is_some()
            || user.token_file.is_some()
            || user.username.is_some() && user.password.is_some();
        let oidc = user.auth_provider.take_if(|p| p.name == oidc::PROVIDER);
        let source = match (oidc, user.exec.take()) {
            (Some(_), _) => Source::Oidc(access),
            (None, Some(exec)) if !has_other_credential => {
                let server = config.cluster_url.to_string();
                Source::Plugin(Box::new(Plugin { exec, server }))
            }
            _ => return Ok(None),
        };
        user.token = None;
        user.token_file = None;
        user.password = None;
        let first = source.clone().obtain(reuse).await?;
        if let Some((certificate, key)) = &first.certificate {
            user.client_certificate_data = Some(BASE64.encode(certificate.as_bytes()));
            user.client_key_data = Some(BASE64.encode(key.as_bytes()).into());
        }
        if first.token.is_none() {
            return Ok(None);
        }
        let attempt = Mutex::new(ready(Ok(first)).boxed().shared());
        Ok(Some(Arc::new(Self { source, attempt })))
    }

    /// Returns the value of the header `Authorization`.
    pub(super) async fn header(&self) -> Result<HeaderValue, Arc<CredentialError>> {
        let attempt = {
            let mut last = self.attempt.lock().unwrap_or_else(PoisonError::into_inner);
            let ended = last.peek();
            if ended.is_some_and(|got| !got.as_ref().is_ok_and(|got| !got.expired())) {
                *last = replacement(self.source.clone())
                    .map_err(Arc::new)
                    .boxed()
                    .shared();
            }
            last.clone()
        };
        let token = (attempt.await?.token).ok_or(CredentialError::NoToken)?;
        let mut header = HeaderValue::try_from(format!("Bearer {token}"))
            .map_err(|_| CredentialError::InvalidToken)?;
        header.set_sensitive(true);
        Ok(header)
    }
}

async fn replacement(source: Source) -> Result<Credential, CredentialError> {
    let pending = on_own_thread(source.obtain(Reuse::UntilExpiry))
        .map_err(|cause| CredentialError::NoThread { cause })?;
    match timeout(RENEWAL_TIMEOUT, pending).await {
        Ok(Ok(obtained)) => obtained,
        _ => Err(CredentialError::Timeout),
    }
}
