//! Refreshes the ID token of `auth-provider: oidc`. As for kubectl, the kubeconfig holds the current
//! tokens, because an issuer may accept each refresh token only once.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use chrono::DateTime;
use data_encoding::{BASE64, BASE64URL_NOPAD};
use http::{Request, StatusCode, Uri, header, request};
use http_body_util::BodyExt as _;
use ipam::error::chain;
use kube::config::{Cluster, Kubeconfig};
use serde_json::{Value, json};
use tokio::time::timeout;
use tower::BoxError;

use super::credentials::Credential;
use super::file_lock::{FileLock, Locked};
use super::kubeconfig::KubeconfigError;
use super::sources::Source;
use super::{Access, client, kubeconfig, proxy, user};

pub(super) const PROVIDER: &str = "oidc";
const ID_TOKEN: &str = "id-token";
const REFRESH_TOKEN: &str = "refresh-token";
/// Seconds before its expiry at which a token is replaced.
const MARGIN: i64 = 10;
/// Timeout of a request to the issuer.
const TIMEOUT: Duration = Duration::from_secs(15);

/// Keeps two connections of the process from using the same refresh token.
static REFRESHING: async_lock::Mutex<()> = async_lock::Mutex::new(());

/// `config` of the provider.
type Settings = HashMap<String, String>;

/// Why there is no valid ID token. Each message includes its causes.
#[derive(Debug, thiserror::Error)]
pub(super) enum OidcError {
    #[error("{}", chain(.0))]
    Kubeconfig(KubeconfigError),
    #[error("the OIDC token has expired and cannot be refreshed: {0}")]
    Refresh(RefreshError),
    #[error("failed to store the new OIDC refresh token: {0}")]
    Store(StoreTokenError),
    #[error("the OIDC token has expired, and a new one cannot be stored: {0}")]
    Locked(Locked),
    #[error("the OIDC issuer sent no ID token")]
    NoIdToken,
}

/// Why the issuer has not given new tokens.
#[derive(Debug, thiserror::Error)]
pub(super) enum RefreshError {
    #[error("the kubeconfig has no {0}")]
    MissingSetting(&'static str),
    #[error("{url} names no token endpoint (status {status})")]
    NoEndpoint { url: String, status: StatusCode },
    #[error("{url} answered {status} ({reason:?})")]
    Refused {
        url: String,
        status: StatusCode,
        reason: String,
    },
    #[error("{url}: {}", chain(cause.as_ref()))]
    Request { url: String, cause: BoxError },
    #[error("{url}: no response within {} s", TIMEOUT.as_secs())]
    Timeout { url: String },
}

/// Why new tokens are not in the kubeconfig.
#[derive(Debug, thiserror::Error)]
pub(super) enum StoreTokenError {
    #[error("the kubeconfig no longer contains the old token")]
    OldTokenGone,
    #[error(transparent)]
    Locked(#[from] Locked),
    #[error("{}: the token cannot be replaced without other changes", .0.display())]
    OtherChanges(PathBuf),
    #[error("{}: {cause}", path.display())]
    Write {
        path: PathBuf,
        cause: std::io::Error,
    },
}

/// Returns the ID token of the kubeconfig, after a refresh if it has expired.
pub(super) async fn credential(access: &Access) -> Result<Credential, OidcError> {
    let _only = REFRESHING.lock().await;
    let context = kubeconfig::load_context(access).map_err(OidcError::Kubeconfig)?;
    let provider = context.and_then(|context| context.config.auth_info.auth_provider);
    let mut settings = provider.map(|p| p.config).unwrap_or_default();
    settings.retain(|_, value| !value.is_empty());
    let stored = settings
        .get(ID_TOKEN)
        .map(|token| credential_from_token(token));
    if let Some(valid) = stored.filter(|stored| !stored.expired()) {
        return Ok(valid);
    }
    // The issuer accepts a refresh token once, so a lock that stays must be noticed first.
    for path in files_with_token(access, &settings) {
        drop(FileLock::take(&path).await.map_err(OidcError::Locked)?);
    }
    let tokens = refresh(&settings).await.map_err(OidcError::Refresh)?;
    let id_token = tokens["id_token"].as_str();
    let change = |key: &str, new| {
        let old_and_new: Option<(&str, &str)> = settings.get(key).map(String::as_str).zip(new);
        old_and_new.filter(|(old, new)| old != new && !new.is_empty())
    };
    let id_change = change(ID_TOKEN, id_token);
    let refresh_change = change(REFRESH_TOKEN, tokens["refresh_token"].as_str());
    let changes: Vec<_> = id_change.into_iter().chain(refresh_change).collect();
    // An ID token that is not stored only costs another refresh.
    if let Err(e) = store(access, &changes).await
        && refresh_change.is_some()
    {
        return Err(OidcError::Store(e));
    }
    id_token
        .map(credential_from_token)
        .ok_or(OidcError::NoIdToken)
}

/// Reads the expiry of a token. One without a readable expiry is left for the server to judge.
fn credential_from_token(token: &str) -> Credential {
    let expires = || {
        let claims = token.split('.').nth(1)?.trim_end_matches('=');
        let claims = BASE64URL_NOPAD.decode(claims.as_bytes()).ok()?;
        let end = serde_json::from_slice::<Value>(&claims).ok()?["exp"].as_f64()?;
        DateTime::from_timestamp((end as i64).saturating_sub(MARGIN), 0)
    };
    Credential {
        token: Some(token.into()),
        certificate: None,
        expires: expires(),
    }
}

/// Returns the response of the issuer's token endpoint.
async fn refresh(settings: &Settings) -> Result<Value, RefreshError> {
    let required = |key: &'static str| {
        let value = settings.get(key).map(String::as_str);
        value.ok_or(RefreshError::MissingSetting(key))
    };
    let token = required(REFRESH_TOKEN)?;
    let id = required("client-id")?;
    let issuer = required("idp-issuer-url")?.trim_end_matches('/');
    let discovery = format!("{issuer}/.well-known/openid-configuration");
    let (status, found) =
        send_to_issuer(settings, &discovery, Request::builder(), String::new()).await?;
    let endpoint = (found["token_endpoint"].as_str()).ok_or_else(|| RefreshError::NoEndpoint {
        url: discovery.clone(),
        status,
    })?;

    let ask = async |method: Method| {
        let (request, body) = token_request(id, token, method);
        send_to_issuer(settings, endpoint, request, body).await
    };
    let offered = found["token_endpoint_auth_methods_supported"].as_array();
    let offers_header = offered.is_none_or(|all| all.contains(&json!("client_secret_basic")));
    let (status, tokens) = match settings.get("client-secret") {
        None => ask(Method::Public).await?,
        Some(secret) if !offers_header => ask(Method::SecretInForm(secret)).await?,
        // The client may be registered for only one of the methods that the issuer offers.
        Some(secret) => match ask(Method::SecretInHeader(secret)).await? {
            (status, answer) if refuses_client(status, &answer) => {
                ask(Method::SecretInForm(secret)).await?
            }
            answer => answer,
        },
    };
    if !status.is_success() {
        let error = tokens["error"].as_str().unwrap_or("no reason");
        return Err(RefreshError::Refused {
            url: endpoint.into(),
            status,
            reason: error.into(),
        });
    }
    Ok(tokens)
}

/// How the client identifies itself to the issuer.
#[derive(Clone, Copy)]
enum Method<'a> {
    Public,
    SecretInHeader(&'a str),
    SecretInForm(&'a str),
}

/// Returns the request for new tokens, and its body.
fn token_request(id: &str, token: &str, method: Method<'_>) -> (request::Builder, String) {
    let mut request = Request::builder()
        .method("POST")
        .header(header::CONTENT_TYPE, "application/x-www-form-urlencoded");
    let mut form = vec![("grant_type", "refresh_token"), ("refresh_token", token)];
    match method {
        Method::Public => form.push(("client_id", id)),
        Method::SecretInForm(secret) => form.extend([("client_id", id), ("client_secret", secret)]),
        Method::SecretInHeader(secret) => {
            let encoded = |text: &str| -> String {
                form_urlencoded::byte_serialize(text.as_bytes()).collect()
            };
            let pair = BASE64.encode(format!("{}:{}", encoded(id), encoded(secret)).as_bytes());
            request = request.header(header::AUTHORIZATION, format!("Basic {pair}"));
        }
    }
    let body = form_urlencoded::Serializer::new(String::new())
        .extend_pairs(form)
        .finish();
    (request, body)
}

/// Returns whether the issuer has refused the client, and not its token.
fn refuses_client(status: StatusCode, answer: &Value) -> bool {
    status.is_client_error() && answer["error"] != "invalid_grant"
}

/// Sends a request to the issuer. A response that is not JSON becomes `null`.
async fn send_to_issuer(
    settings: &Settings,
    url: &str,
    request: request::Builder,
    body: String,
) -> Result<(StatusCode, Value), RefreshError> {
    let whole = async {
        let uri = url.parse::<Uri>()?;
        let host = uri.authority().ok_or("not a URL")?;
        if !user::is_encrypted(&uri) {
            return Err("a refresh token is only sent over https".into());
        }
        let mut config = kubeconfig::config_of(&Cluster {
            server: Some(format!("https://{host}")),
            certificate_authority: settings.get("idp-certificate-authority").cloned(),
            certificate_authority_data: settings.get("idp-certificate-authority-data").cloned(),
            ..Cluster::default()
        })?;
        config.proxy_url = proxy::select(&uri, None)?;
        let path = uri.path_and_query().map_or("/", |path| path.as_str());
        let request = request.uri(path).body(body.into_bytes().into());
        let client = client::build(config, None)?;
        let request = request?;
        let response = client.send(request).await?;
        let status = response.status();
        let body = response.into_body().collect().await;
        let body = body?.to_bytes();
        Ok::<_, BoxError>((status, serde_json::from_slice(&body).unwrap_or_default()))
    };
    match timeout(TIMEOUT, whole).await {
        Ok(Ok(answer)) => Ok(answer),
        Ok(Err(cause)) => Err(RefreshError::Request {
            url: url.into(),
            cause,
        }),
        Err(_) => Err(RefreshError::Timeout { url: url.into() }),
    }
}

/// Returns the files of the kubeconfig that contain the refresh token.
fn files_with_token(access: &Access, settings: &Settings) -> Vec<PathBuf> {
    let mut files = Source::find(access).files();
    let token = settings.get(REFRESH_TOKEN);
    files.retain(|path| token.is_some_and(|token| text_of(path).contains(token)));
    files
}

fn text_of(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap_or_default()
}

/// Replaces old tokens by new ones in the kubeconfig, and keeps the rest of its text.
async fn store(access: &Access, changes: &[(&str, &str)]) -> Result<(), StoreTokenError> {
    let mut stored = Err(StoreTokenError::OldTokenGone);
    for path in Source::find(access).files() {
        let text = text_of(&path);
        if !changes.iter().any(|(old, _)| text.contains(old)) {
            continue;
        }
        let _lock = FileLock::take(&path).await?;
        // The holder of the lock may have changed the file.
        let text = std::fs::read_to_string(&path).unwrap_or(text);
        let new =
            replaced(&text, changes).ok_or_else(|| StoreTokenError::OtherChanges(path.clone()))?;
        let failed = |cause| StoreTokenError::Write {
            path: path.clone(),
            cause,
        };
        ipam_atomic_file::write(&path, failed, |out| {
            out.write_all(new.as_bytes()).map_err(failed)
        })?;
        stored = Ok(());
    }
    stored
}

/// Returns the text of a kubeconfig with other tokens; `None` if anything else would change.
fn replaced(text: &str, changes: &[(&str, &str)]) -> Option<String> {
    let new = (changes.iter()).fold(text.to_owned(), |text, (old, new)| text.replace(old, new));
    let mut want = Kubeconfig::from_yaml(text).ok()?;
    let users = want.auth_infos.iter_mut();
    for provider in users.filter_map(|user| user.auth_info.as_mut()?.auth_provider.as_mut()) {
        for key in [ID_TOKEN, REFRESH_TOKEN] {
            if let Some(value) = provider.config.get_mut(key)
                && let Some((_, new)) = changes.iter().find(|(old, _)| *old == value.as_str())
            {
                *value = (*new).to_owned();
            }
        }
    }
    (json!(want) == json!(Kubeconfig::from_yaml(&new).ok()?)).then_some(new)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_replaced_only_if_nothing_else_changes() {
        let text = "users: # mine\n- name: alice\n  user:\n    auth-provider:\n      name: oidc\n      \
                    config:\n        id-token: ali\n        refresh-token: first\n";
        let want = text.replace("first", "1//second");
        assert_eq!(replaced(text, &[("first", "1//second")]), Some(want));
        assert_eq!(replaced(text, &[("first", "x\n        more: y")]), None);
        assert_eq!(replaced(text, &[("ali", "x")]), None, "part of the name");
    }
}
