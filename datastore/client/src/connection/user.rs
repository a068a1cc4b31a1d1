//! Reduces the user of a kubeconfig to the credentials that kubectl would send to its server.
//!
//! kube sends them also without TLS, and picks one of several by an order of its own.

use http::Uri;
use http::uri::Scheme;
use kube::config::AuthInfo;
use secrecy::{ExposeSecret as _, SecretString};

use super::credentials::{InvalidToken, bearer_header};
use super::oidc;

/// Why the user of a kubeconfig cannot be used.
#[derive(Debug, thiserror::Error)]
pub(super) enum UserError {
    #[error("the user in the kubeconfig has {0}: remove one of them")]
    Ambiguous(&'static str),
    #[error("the user in the kubeconfig has as-uid, as-groups or as-user-extra without as")]
    NobodyImpersonated,
    #[error("failed to read the token file {0}")]
    UnreadableTokenFile(String, #[source] std::io::Error),
    #[error("the token file {0} is empty")]
    EmptyTokenFile(String),
    #[error("{0}, such as a curly quote or a line break: copy the token again")]
    InvalidToken(InvalidToken),
}

/// Returns what identifies `user` to `server`: at most one source of the header `Authorization`,
/// a client certificate, and whom to impersonate. Without TLS, only the last remains.
pub(super) fn for_server(mut user: AuthInfo, server: &Uri) -> Result<AuthInfo, UserError> {
    user.token = user.token.map(|token| token.expose_secret().trim().into());
    remove_empty_values(&mut user);
    check(&user)?;
    if !is_encrypted(server) {
        return Ok(only_impersonation(user));
    }
    prefer_token_file(&mut user)?;
    // kube would panic on such a token.
    if let Some(token) = &user.token {
        bearer_header(token.expose_secret()).map_err(UserError::InvalidToken)?;
    }
    if user.username.is_some() {
        user.password.get_or_insert_default();
    }
    let has_header = user.token.is_some() || user.token_file.is_some() || user.username.is_some();
    if has_header {
        user.auth_provider.take_if(|p| p.name == oidc::PROVIDER);
    }
    if has_header || has_certificate(&user) {
        user.exec = None;
    }
    Ok(user)
}

/// Returns whether credentials may be sent to a URL.
pub(super) fn is_encrypted(url: &Uri) -> bool {
    url.scheme() == Some(&Scheme::HTTPS)
}

fn remove_empty_values(user: &mut AuthInfo) {
    for text in [
        &mut user.username,
        &mut user.client_certificate_data,
        &mut user.impersonate,
        &mut user.impersonate_uid,
    ] {
        text.take_if(|text| text.is_empty());
    }
    for secret in [
        &mut user.token,
        &mut user.password,
        &mut user.client_key_data,
    ] {
        secret.take_if(|secret| secret.expose_secret().is_empty());
    }
    user.impersonate_groups.take_if(|all| all.is_empty());
    user.impersonate_user_extra.take_if(|all| all.is_empty());
}

fn has_certificate(user: &AuthInfo) -> bool {
    user.client_certificate.is_some() || user.client_certificate_data.is_some()
}

/// Refuses settings that leave open who the user is.
fn check(user: &AuthInfo) -> Result<(), UserError> {
    if user.token.is_some() && (user.username.is_some() || user.password.is_some()) {
        return Err(UserError::Ambiguous("a token and a username or password"));
    }
    if user.exec.is_some() && user.auth_provider.is_some() {
        return Err(UserError::Ambiguous("exec and auth-provider"));
    }
    if user.client_certificate.is_some() && user.client_certificate_data.is_some() {
        return Err(UserError::Ambiguous(
            "client-certificate and client-certificate-data",
        ));
    }
    if has_certificate(user) && user.client_key.is_some() && user.client_key_data.is_some() {
        return Err(UserError::Ambiguous("client-key and client-key-data"));
    }
    let has_details = user.impersonate_uid.is_some()
        || user.impersonate_groups.is_some()
        || user.impersonate_user_extra.is_some();
    if has_details && user.impersonate.is_none() {
        return Err(UserError::NobodyImpersonated);
    }
    Ok(())
}

/// Names what is kept, so that a kind of credential that kube learns later is dropped as well.
fn only_impersonation(user: AuthInfo) -> AuthInfo {
    AuthInfo {
        impersonate: user.impersonate,
        impersonate_uid: user.impersonate_uid,
        impersonate_groups: user.impersonate_groups,
        impersonate_user_extra: user.impersonate_user_extra,
        ..AuthInfo::default()
    }
}

/// Leaves either `token` or `tokenFile`. The token counts only if the file has none.
fn prefer_token_file(user: &mut AuthInfo) -> Result<(), UserError> {
    let Some(path) = user.token_file.take() else {
        return Ok(());
    };
    if user.username.is_some() {
        return Err(UserError::Ambiguous("a tokenFile and a username"));
    }
    match read_token_file(&path) {
        Ok(text) if text == text.trim() => {
            user.token = None;
            user.token_file = Some(path);
        }
        // kube follows a file, but fails on a line break in it. Such a file is read again when the
        // server rejects its token.
        Ok(text) => user.token = Some(SecretString::from(text.trim())),
        Err(_) if user.token.is_some() => {}
        Err(e) => return Err(e),
    }
    Ok(())
}

fn read_token_file(path: &str) -> Result<String, UserError> {
    match std::fs::read_to_string(path) {
        Ok(text) if text.trim().is_empty() => Err(UserError::EmptyTokenFile(path.into())),
        Ok(text) => Ok(text),
        Err(e) => Err(UserError::UnreadableTokenFile(path.into(), e)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// kube reads the file again from time to time, so a rotated token causes no rejection.
    #[test]
    fn a_token_file_is_followed_and_not_copied() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(file.path(), "f").expect("written");
        let path = file.path().display().to_string();
        let user = AuthInfo {
            token_file: Some(path.clone()),
            ..AuthInfo::default()
        };
        let user = for_server(user, &Uri::from_static("https://api.test")).expect("usable");
        assert_eq!(user.token_file, Some(path));
        assert!(user.token.is_none());
    }

    #[test]
    fn a_pasted_token_is_trimmed_or_refused() {
        let sent = |token: &str| {
            let user = AuthInfo {
                token: Some(token.into()),
                ..AuthInfo::default()
            };
            for_server(user, &Uri::from_static("https://api.test")).map(|user| user.token)
        };
        for token in ["abc", "abc\u{a0}", " abc\r\n"] {
            let sent = sent(token).expect("usable").expect("a token");
            assert_eq!(sent.expose_secret(), "abc");
        }
        for token in ["\u{201c}abc\u{201d}", "a\nbc", "abc\u{200b}"] {
            assert!(
                matches!(sent(token), Err(UserError::InvalidToken(_))),
                "{token:?}"
            );
        }
    }
}
