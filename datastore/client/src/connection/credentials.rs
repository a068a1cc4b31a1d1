//! Credentials that expire: those of a credential plugin, and OIDC tokens.
//!
//! kube supports both, but runs a plugin three times for each client, and does not store the
//! refresh token that replaces a used one, so that kubectl is logged out afterwards.

use std::sync::{Arc, Mutex, PoisonError};

use futures::future::{BoxFuture, Shared, ready};
use futures::{FutureExt as _, TryFutureExt as _};
use http::HeaderValue;
use ipam::{Clock as _, SystemClock};
use ipam_accounting::Time;
use kube::Config;
use tokio::time::timeout;

use super::identity::Identity;
use super::oidc::OidcError;
use super::plugin::{Plugin, PluginError};
use super::renewal::{RENEWAL_TIMEOUT, on_own_thread};
use super::{Access, ConnectError, kuberc, oidc};

/// Why there is no credential.
#[derive(Debug, thiserror::Error)]
pub(super) enum CredentialError {
    #[error("the credential plugin has no command")]
    NoCommand,
    #[error("the credential plugin {program} {cause}")]
    Plugin { program: String, cause: PluginError },
    #[error(transparent)]
    Oidc(#[from] OidcError),
    #[error(transparent)]
    InvalidToken(#[from] InvalidToken),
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
    pub certificate: Option<Identity>,
    pub expires: Option<Time>,
}

impl Credential {
    pub(super) fn expired(&self) -> bool {
        self.expires.is_some_and(|end| end <= SystemClock.now())
    }

    /// Returns the value of the header `Authorization`, if there is a token.
    pub(super) fn bearer(&self) -> Result<Option<HeaderValue>, CredentialError> {
        Ok(self.token.as_deref().map(bearer_header).transpose()?)
    }
}

/// A token that cannot be sent.
#[derive(Debug, thiserror::Error)]
#[error("the token contains a character that is not permitted in a header")]
pub(super) struct InvalidToken;

/// Returns the value of the header `Authorization` for a token.
pub(super) fn bearer_header(token: &str) -> Result<HeaderValue, InvalidToken> {
    let mut header = HeaderValue::from_str(&format!("Bearer {token}")).map_err(|_| InvalidToken)?;
    header.set_sensitive(true);
    Ok(header)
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

/// The credential of a client, replaced when it has expired.
pub(super) struct Credentials {
    source: Source,
    /// The last attempt to obtain one. All requests wait for the same attempt, and it continues
    /// if they are cancelled.
    attempt: Mutex<Attempt>,
}

impl Credentials {
    /// Removes the plugin or the OIDC provider from `config`, and obtains its first credential.
    /// Returns `None` if `config` has neither.
    pub(super) async fn take_from(
        config: &mut Config,
        access: Access,
        reuse: Reuse,
    ) -> Result<Option<Arc<Self>>, CredentialError> {
        let user = &mut config.auth_info;
        let oidc = user.auth_provider.take_if(|p| p.name == oidc::PROVIDER);
        // kube runs the command of the provider `gcp` itself.
        if let Some(provider) = &mut user.auth_provider
            && let Some(command) = provider.config.get_mut("cmd-path")
        {
            let program = kuberc::permitted(command).map_err(|e| CredentialError::Plugin {
                program: command.clone(),
                cause: e.into(),
            })?;
            *command = program.display().to_string();
        }
        let source = match (oidc, user.exec.take()) {
            (Some(_), _) => Source::Oidc(access),
            (None, Some(exec)) => {
                let server = config.cluster_url.to_string();
                Source::Plugin(Box::new(Plugin { exec, server }))
            }
            (None, None) => return Ok(None),
        };
        let first = source.clone().obtain(reuse).await?;
        let attempt = Mutex::new(ready(Ok(first)).boxed().shared());
        Ok(Some(Arc::new(Self { source, attempt })))
    }

    /// Returns the credential for a request.
    pub(super) async fn current(&self) -> Result<Credential, Arc<CredentialError>> {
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
        attempt.await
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
