//! Says in one clause why a request got no response.

use std::error::Error;
use std::io::{self, ErrorKind};

use ipam::error::chain;

/// Describes the failure of a request, without the layers through which it has passed.
pub(crate) fn in_one_clause(error: &(dyn Error + 'static)) -> String {
    let mut causes = std::iter::successors(Some(error), |e| (*e).source());
    let mut error = error;
    while is_layer(error)
        && let Some(source) = error.source()
    {
        error = source;
    }
    // Other errors, such as those of a credential plugin, say what was tried.
    if is_of_socket(error)
        && let Some(clause) = causes.find_map(of_network)
    {
        return clause.into();
    }
    chain(error)
}

/// Returns whether an error names only the library that has passed its source on.
fn is_layer(error: &(dyn Error + 'static)) -> bool {
    let of_kube = matches!(
        error.downcast_ref(),
        Some(kube::Error::Service(_) | kube::Error::HyperError(_))
    );
    of_kube || error.is::<hyper_util::client::legacy::Error>()
}

fn is_of_socket(error: &(dyn Error + 'static)) -> bool {
    // hyper-util does not export the type of its errors.
    let is_of_connector = ["tcp connect error", "dns error"].contains(&&*error.to_string());
    is_of_connector || error.is::<io::Error>() || error.is::<hyper::Error>()
}

fn of_network(error: &(dyn Error + 'static)) -> Option<&'static str> {
    if error.to_string() == "dns error" {
        return Some("the name of the host cannot be resolved");
    }
    match error.downcast_ref::<io::Error>()?.kind() {
        ErrorKind::ConnectionRefused => Some("the connection is refused"),
        ErrorKind::ConnectionReset | ErrorKind::ConnectionAborted | ErrorKind::BrokenPipe => {
            Some("the connection was closed without a response")
        }
        ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable => {
            Some("there is no route to the host")
        }
        ErrorKind::TimedOut => Some("the connection timed out"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, thiserror::Error)]
    #[error("{0}")]
    struct Attempt(&'static str, #[source] io::Error);

    #[test]
    fn only_the_cause_is_named() {
        let refused = ErrorKind::ConnectionRefused;
        for (attempt, kind, want) in [
            ("tcp connect error", refused, "the connection is refused"),
            (
                "dns error",
                ErrorKind::Other,
                "the name of the host cannot be resolved",
            ),
            ("asking the issuer", refused, "asking the issuer: why"),
        ] {
            let inner = Attempt(attempt, io::Error::new(kind, "why"));
            let outer = kube::Error::Service(Box::new(kube::Error::Service(inner.into())));
            assert_eq!(in_one_clause(&outer), want);
        }
    }

    #[test]
    fn failures_of_a_socket_are_named_in_plain_words() {
        let closed = "the connection was closed without a response";
        let no_route = "there is no route to the host";
        for (kind, want) in [
            (ErrorKind::ConnectionReset, closed),
            (ErrorKind::ConnectionAborted, closed),
            (ErrorKind::BrokenPipe, closed),
            (ErrorKind::HostUnreachable, no_route),
            (ErrorKind::NetworkUnreachable, no_route),
            (ErrorKind::TimedOut, "the connection timed out"),
            (ErrorKind::Other, "why"),
        ] {
            let error = kube::Error::Service(io::Error::new(kind, "why").into());
            assert_eq!(in_one_clause(&error), want, "{kind:?}");
        }
    }
}
