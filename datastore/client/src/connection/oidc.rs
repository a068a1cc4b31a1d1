//! Refreshes the ID token of `auth-provider: oidc`. As for kubectl, the kubeconfig holds the current
//! tokens, because an issuer may accept each refresh token only once.

use std::collections::HashMap;
use std::time::Duration;

use chrono::DateTime;
use data_encoding::{BASE64, BASE64URL_NOPAD};
use http::{Request, StatusCode, Uri, header, request};
use http_body_util::BodyExt as _;
use ipam::error::chain;
use kube::config::{Cluster, Kubeconfig};
use serde_json::{Value, json};
use tokio::time::timeout;

use super::credentials::Credential;
use super::sources::Source;
use super::{Access, client, kubeconfig, proxy};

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

/// Returns the ID token of the kubeconfig, after a refresh if it has expired.
pub(super) async fn credential(access: &Access) -> Result<Credential, String> {
    let _only = REFRESHING.lock().await;
    let context = kubeconfig::load_context(access).map_err(|e| chain(&e))?;
    let provider = context.and_then(|context| context.config.auth_info.auth_provider);
    let mut settings = provider.map(|p| p.config).unwrap_or_default();
    settings.retain(|_, value| !value.is_empty());
    let stored = settings.get(ID_TOKEN).map(|token| of_token(token));
    if let Some(valid) = stored.filter(|stored| !stored.expired()) {
        return Ok(valid);
    }
    let tokens = refresh(&settings)
        .await
        .map_err(|why| format!("the OIDC token has expired and cannot be refreshed: {why}"))?;
    let id_token = tokens["id_token"].as_str();
    let changes = [
        (ID_TOKEN, id_token),
        (REFRESH_TOKEN, tokens["refresh_token"].as_str()),
    ];
    let changes = changes.map(|(key, new)| {
        let pair = settings.get(key).map(String::as_str).zip(new);
        pair.filter(|(old, new)| old != new && !new.is_empty())
    });
    // An ID token that is not stored only costs another refresh.
    if let Err(why) = store(access, &Vec::from_iter(changes.into_iter().flatten()))
        && changes[1].is_some()
    {
        return Err(format!("failed to store the new OIDC refresh token: {why}"));
    }
    Ok(of_token(
        id_token.ok_or("the OIDC issuer sent no ID token")?,
    ))
}

/// Reads the expiry of a token. One without a readable expiry is left for the server to judge.
fn of_token(token: &str) -> Credential {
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
async fn refresh(settings: &Settings) -> Result<Value, String> {
    let required = |key: &str| {
        let value = settings.get(key).map(String::as_str);
        value.ok_or_else(|| format!("the kubeconfig has no {key}"))
    };
    let token = required(REFRESH_TOKEN)?;
    let id = required("client-id")?;
    let issuer = required("idp-issuer-url")?.trim_end_matches('/');
    let discovery = format!("{issuer}/.well-known/openid-configuration");
    let (status, found) = ask(settings, &discovery, Request::builder(), String::new()).await?;
    let endpoint = (found["token_endpoint"].as_str())
        .ok_or_else(|| format!("{discovery} names no token endpoint (status {status})"))?;

    let mut request = Request::builder()
        .method("POST")
        .header(header::CONTENT_TYPE, "application/x-www-form-urlencoded");
    let mut form = vec![("grant_type", "refresh_token"), ("refresh_token", token)];
    let methods = found["token_endpoint_auth_methods_supported"].as_array();
    let basic = methods.is_none_or(|all| all.contains(&json!("client_secret_basic")));
    match settings.get("client-secret") {
        Some(secret) if basic => {
            let encoded = |text: &str| -> String {
                form_urlencoded::byte_serialize(text.as_bytes()).collect()
            };
            let pair = BASE64.encode(format!("{}:{}", encoded(id), encoded(secret)).as_bytes());
            request = request.header(header::AUTHORIZATION, format!("Basic {pair}"));
        }
        Some(secret) => form.extend([("client_id", id), ("client_secret", secret.as_str())]),
        None => form.push(("client_id", id)),
    }
    let body = form_urlencoded::Serializer::new(String::new())
        .extend_pairs(form)
        .finish();
    let (status, tokens) = ask(settings, endpoint, request, body).await?;
    if !status.is_success() {
        let error = tokens["error"].as_str().unwrap_or("no reason");
        return Err(format!("{endpoint} answered {status} ({error:?})"));
    }
    Ok(tokens)
}

/// Sends a request to the issuer. A response that is not JSON becomes `null`.
async fn ask(
    settings: &Settings,
    url: &str,
    request: request::Builder,
    body: String,
) -> Result<(StatusCode, Value), String> {
    let whole = async {
        let uri = url.parse::<Uri>().map_err(|e| chain(&e))?;
        let (scheme, host) = (uri.scheme().zip(uri.authority())).ok_or("not a URL")?;
        let mut config = kubeconfig::config_of(&Cluster {
            server: Some(format!("{scheme}://{host}")),
            certificate_authority: settings.get("idp-certificate-authority").cloned(),
            certificate_authority_data: settings.get("idp-certificate-authority-data").cloned(),
            ..Cluster::default()
        })
        .map_err(|e| chain(&e))?;
        config.proxy_url = proxy::select(&uri, None)?;
        let path = uri.path_and_query().map_or("/", |path| path.as_str());
        let request = request.uri(path).body(body.into_bytes().into());
        let client = client::build(config, None)?;
        let request = request.map_err(|e| chain(&e))?;
        let response = client.send(request).await.map_err(|e| chain(&e))?;
        let status = response.status();
        let body = response.into_body().collect().await;
        let body = body.map_err(|e| chain(&e))?.to_bytes();
        Ok::<_, String>((status, serde_json::from_slice(&body).unwrap_or_default()))
    };
    let late = |_| Err(format!("no response within {} s", TIMEOUT.as_secs()));
    let answer = timeout(TIMEOUT, whole).await.unwrap_or_else(late);
    answer.map_err(|why| format!("{url}: {why}"))
}

/// Replaces old tokens by new ones in the kubeconfig, and keeps the rest of its text.
fn store(access: &Access, changes: &[(&str, &str)]) -> Result<(), String> {
    let mut stored = Err("the kubeconfig no longer contains the old token".into());
    for path in Source::find(access).files() {
        let text = std::fs::read_to_string(&path).unwrap_or_default();
        if !changes.iter().any(|(old, _)| text.contains(old)) {
            continue;
        }
        let failed = |why: String| format!("{}: {why}", path.display());
        let new = replaced(&text, changes)
            .ok_or_else(|| failed("the token cannot be replaced without other changes".into()))?;
        let failed = |e: std::io::Error| failed(e.to_string());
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
