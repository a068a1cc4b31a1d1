//! Selects the proxy for a server by the rules of kubectl. The matcher of hyper-util differs from
//! them: it knows neither ports nor `*.` in `NO_PROXY`.

use std::net::IpAddr;

use http::Uri;
use ipnet::IpNet;
use percent_encoding::percent_decode_str;

/// Why the URL of a proxy cannot be used. It is not repeated, because it may contain a password.
#[derive(Debug, thiserror::Error)]
pub(super) enum ProxyError {
    #[error("{origin}: the scheme must be http, https or socks5")]
    UnknownScheme { origin: &'static str },
    #[error("{origin} is no URL: {cause}")]
    InvalidUrl {
        origin: &'static str,
        cause: http::uri::InvalidUri,
    },
}

/// Returns the proxy through which `server` is reached: the one that the kubeconfig names, or else
/// that of the environment.
pub(super) fn select(server: &Uri, named: Option<&str>) -> Result<Option<Uri>, ProxyError> {
    select_with(server, named, |name| std::env::var(name).ok())
}

fn select_with(
    server: &Uri,
    named: Option<&str>,
    environment: impl Fn(&str) -> Option<String>,
) -> Result<Option<Uri>, ProxyError> {
    if let Some(url) = named.filter(|url| !url.is_empty()) {
        return parse("proxy-url in the kubeconfig", url).map(Some);
    }
    let variable = |name: &str| {
        let values = [environment(name), environment(&name.to_lowercase())];
        values.into_iter().flatten().find(|value| !value.is_empty())
    };
    let (name, port) = match server.scheme_str() {
        Some("http") => ("HTTP_PROXY", 80),
        _ => ("HTTPS_PROXY", 443),
    };
    let host = server.host().unwrap_or_default().to_lowercase();
    let host = unbracketed(&host);
    let port = server.port_u16().unwrap_or(port);
    let exceptions = variable("NO_PROXY").unwrap_or_default().to_lowercase();
    let direct = host == "localhost"
        || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
        || exceptions.split(',').any(|e| matches(e.trim(), host, port));
    if direct {
        return Ok(None);
    }
    variable(name).map(|url| parse(name, &url)).transpose()
}

fn unbracketed(host: &str) -> &str {
    host.trim_matches(['[', ']'])
}

/// Returns whether an entry of `NO_PROXY` names a server.
fn matches(entry: &str, host: &str, port: u16) -> bool {
    let address = host.parse::<IpAddr>().ok();
    if let Ok(network) = entry.parse::<IpNet>() {
        return address.is_some_and(|address| network.contains(&address));
    }
    let name = match entry.rsplit_once(':') {
        Some((name, only)) if unbracketed(entry).parse::<IpAddr>().is_err() => {
            if only.parse() != Ok(port) {
                return false;
            }
            name
        }
        _ => entry,
    };
    match (name, address) {
        ("", _) => false,
        ("*", _) => true,
        (_, Some(address)) => unbracketed(name).parse() == Ok(address),
        _ => match name.strip_prefix("*.").or(name.strip_prefix('.')) {
            Some(domain) => host.ends_with(&format!(".{domain}")),
            None => host == name || host.ends_with(&format!(".{name}")),
        },
    }
}

/// Parses the URL of a proxy. `origin` names the setting that has it.
fn parse(origin: &'static str, url: &str) -> Result<Uri, ProxyError> {
    let (scheme, rest) = url.split_once("://").unwrap_or(("http", url));
    let (scheme, port) = match scheme.to_lowercase().as_str() {
        "http" => ("http", 80),
        "https" => ("https", 443),
        "socks5" | "socks5h" => ("socks5", 1080),
        _ => return Err(ProxyError::UnknownScheme { origin }),
    };
    let invalid = |cause| ProxyError::InvalidUrl { origin, cause };
    let authority = rest.split('/').next().unwrap_or_default();
    let uri: Uri = format!("{scheme}://{authority}").parse().map_err(invalid)?;
    match uri.port() {
        Some(_) => Ok(uri),
        None => (format!("{scheme}://{authority}:{port}").parse()).map_err(invalid),
    }
}

/// Returns the host and port of a proxy, without its user and password.
pub(super) fn name(proxy: &Uri) -> String {
    let authority = proxy.authority().map_or("", |all| all.as_str());
    authority.rsplit('@').next().unwrap_or_default().to_owned()
}

/// User and password of a proxy.
pub(super) struct Login {
    pub user: String,
    pub password: String,
}

/// Returns the login in the URL of a proxy.
pub(super) fn login(proxy: &Uri) -> Option<Login> {
    let (login, _) = proxy.authority()?.as_str().rsplit_once('@')?;
    let (user, password) = login.split_once(':').unwrap_or((login, ""));
    let decoded = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
    Some(Login {
        user: decoded(user),
        password: decoded(password),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn selected(server: &str, named: Option<&str>, variables: &[(&str, &str)]) -> String {
        let environment = |name: &str| {
            let found = variables.iter().find(|(key, _)| *key == name);
            found.map(|(_, value)| (*value).to_owned())
        };
        match select_with(&server.parse().expect("a URL"), named, environment) {
            Ok(proxy) => proxy.map_or("direct".into(), |proxy| proxy.to_string()),
            Err(e) => e.to_string(),
        }
    }

    #[test]
    fn no_proxy_is_matched_against_the_server() {
        let name = "api.Corp.test:6443";
        let v4 = "192.0.2.7";
        let v6 = "[2001:db8::7]:6443";
        for (server, exceptions, direct) in [
            (name, "", false),
            ("api.corp.test.:6443", "", false),
            (name, "gate.test", false),
            (name, ",, ,", false),
            (name, "other.test, API.corp.test,", true),
            (name, "corp.test", true),
            (name, "orp.test", false),
            (name, ".corp.test", true),
            (name, "*.corp.test", true),
            (name, ".api.corp.test", false),
            (name, "corp.test:6443", true),
            (name, "corp.test:443", false),
            (name, "<local>,192.0.2.0/99,*", true),
            (v4, "*", true),
            (v4, "192.0.2.7", true),
            (v4, "192.0.2.7:443", true),
            (v4, "192.0.2.70,2.7", false),
            (v4, "192.0.2.0/29", true),
            (v4, "192.0.2.0/30", false),
            (v6, "2001:db8:0::7", true),
            (v6, "[2001:db8::7]", true),
            (v6, "[2001:db8::7]:6443", true),
            (v6, "[2001:db8::7]:443", false),
            (v6, "2001:db8::/64", true),
            ("localhost:6443", "", true),
            ("127.0.0.1:6443", "", true),
            ("[::1]:6443", "", true),
        ] {
            let variables = [("HTTPS_PROXY", "gate.test:3128"), ("no_proxy", exceptions)];
            let got = selected(&format!("https://{server}"), None, &variables);
            let want = ["http://gate.test:3128/", "direct"][usize::from(direct)];
            assert_eq!(got, want, "{server} with {exceptions:?}");
        }
    }

    #[test]
    fn the_kubeconfig_comes_first_and_then_the_variable_of_the_scheme() {
        let all = [
            ("HTTPS_PROXY", ""),
            ("https_proxy", "socks5h://secure.test"),
            ("HTTP_PROXY", "me:secret@plain.test"),
            ("NO_PROXY", "near.test"),
        ];
        for (server, named, want) in [
            ("https://far.test", None, "socks5://secure.test:1080/"),
            ("http://far.test", None, "http://me:secret@plain.test:80/"),
            ("https://near.test", Some(""), "direct"),
            ("https://near.test", Some("own:1"), "http://own:1/"),
            ("https://far.test", Some("https://own"), "https://own:443/"),
            (
                "https://far.test",
                Some("ftp://me:secret@own"),
                "proxy-url in the kubeconfig: the scheme must be http, https or socks5",
            ),
        ] {
            assert_eq!(selected(server, named, &all), want);
        }
    }
}
