//! Interpretation of API server responses.
//!
//! A definite error of a write guarantees that nothing was written. Every other failure of a write
//! is an unknown outcome.

use std::time::Duration;

use http::{HeaderValue, StatusCode};
use ipam::StoreError;
use serde::Deserialize;

/// Response of the server, or the reason why there is none.
#[derive(Clone, Debug)]
pub enum ApiResponse {
    /// A response with its status and body.
    Http(StatusCode, Vec<u8>),
    /// The server is busy and asks for a retry after this time.
    Later(StatusCode, Duration),
    /// No response: the connection failed or the request timed out.
    Nothing(String),
}

/// The `Status` object of an error.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Status {
    kind: Option<String>,
    reason: Option<String>,
    message: Option<String>,
    details: Option<Details>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Details {
    name: Option<String>,
}

/// Purpose of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// Read an object by name.
    Get,
    /// List objects.
    List,
    /// Create an object.
    Create,
    /// Update an object.
    Update,
    /// Delete an object.
    Delete,
}

impl Purpose {
    fn writes(self) -> bool {
        matches!(self, Self::Create | Self::Update | Self::Delete)
    }
}

impl ApiResponse {
    fn status(body: &[u8]) -> Status {
        let converted = crate::protobuf::status(body);
        let body = converted
            .as_ref()
            .map_or(body, |json| json.get().as_bytes());
        serde_json::from_slice(body).unwrap_or_default()
    }

    /// Returns the body of a successful response, or the error that the response stands for.
    pub(crate) fn into_result(
        self,
        purpose: Purpose,
        kind: &'static str,
    ) -> Result<Vec<u8>, StoreError> {
        let (code, body) = match self {
            ApiResponse::Http(code, body) => (code, body),
            other => return Err(StoreError::Unavailable(other.describe())),
        };
        if code.is_success() {
            return Ok(body);
        }
        let status = Self::status(&body);
        let message = message(&status, &body);
        let error = format!("{}: {message}", code.as_u16());
        Err(match code.as_u16() {
            404 if status.reason.as_deref() == Some("NotFound")
                && status.details.is_some_and(|d| d.name.is_some()) =>
            {
                StoreError::Absent
            }
            404 => StoreError::NotServed(kind),
            409 if status.reason.as_deref() == Some("AlreadyExists") => StoreError::Exists,
            409 => StoreError::Conflict,
            403 => StoreError::Forbidden(error),
            // Credentials are renewed, so this is no missing permission.
            401 if !purpose.writes() => StoreError::Invalid(error),
            400 | 422 if purpose.writes() => denied_write(code, &message),
            400 | 405 | 413 | 415 | 422 => StoreError::Invalid(error),
            410 if !purpose.writes() => StoreError::Conflict,
            _ => StoreError::Unavailable(error),
        })
    }

    /// Returns the token with which a list can continue at the current revision, if this response
    /// refuses an expired one.
    pub(crate) fn later_token(&self) -> Option<String> {
        let ApiResponse::Http(StatusCode::GONE, body) = self else {
            return None;
        };
        let token = crate::protobuf::token_of_status(body).or_else(|| {
            let status: serde_json::Value = serde_json::from_slice(body).ok()?;
            status["metadata"]["continue"].as_str().map(Into::into)
        });
        token.filter(|token| !token.is_empty())
    }

    /// Returns whether a failed read may be retried.
    pub(crate) fn is_retryable(&self) -> bool {
        match self {
            ApiResponse::Nothing(_) | ApiResponse::Later(..) => true,
            ApiResponse::Http(code, _) => {
                *code == StatusCode::TOO_MANY_REQUESTS || code.is_server_error()
            }
        }
    }

    /// Returns the status of the response; `None` if there was no response.
    pub(crate) fn code(&self) -> Option<StatusCode> {
        match self {
            ApiResponse::Http(code, _) | ApiResponse::Later(code, _) => Some(*code),
            ApiResponse::Nothing(_) => None,
        }
    }

    /// Returns how long the server asks clients to wait before a retry.
    pub(crate) fn pause(&self) -> Option<Duration> {
        if let ApiResponse::Later(_, pause) = self {
            Some(*pause)
        } else {
            None
        }
    }

    /// Creates a response from the status, the `Retry-After` header and the body of a response.
    pub(crate) fn from_http(code: StatusCode, after: Option<&HeaderValue>, body: Vec<u8>) -> Self {
        match retry_after(code, after) {
            Some(pause) => Self::Later(code, pause),
            None => Self::Http(code, body),
        }
    }

    /// Describes an error response, or the lack of a response.
    pub(crate) fn describe(&self) -> String {
        match self {
            Self::Http(code, body) => {
                format!("{}: {}", code.as_u16(), message(&Self::status(body), body))
            }
            Self::Later(code, pause) => {
                format!(
                    "status {}, retry after {} s",
                    code.as_u16(),
                    pause.as_secs()
                )
            }
            Self::Nothing(why) => why.clone(),
        }
    }

    /// Returns whether the server rejected the credentials.
    pub(crate) fn unauthorized(&self) -> bool {
        matches!(self, ApiResponse::Http(code, _) if *code == StatusCode::UNAUTHORIZED)
    }
}

/// Marks the errors of [`denied_write`], because the published [`StoreError`] cannot carry a status.
/// The server's text always follows a status, and so cannot imitate this.
const DENIED_WRITE: &str = "write denied with status ";

/// Returns the error for a write that got the status 400 or 422, as from a webhook or an admission
/// policy.
pub fn denied_write(code: StatusCode, message: &str) -> StoreError {
    StoreError::Invalid(format!("{DENIED_WRITE}{}: {message}", code.as_u16()))
}

/// Returns whether an error, or one of its sources, comes from [`denied_write`].
pub fn is_denied_write(error: &(dyn std::error::Error + 'static)) -> bool {
    match error.downcast_ref() {
        Some(StoreError::Invalid(text)) => text.starts_with(DENIED_WRITE),
        _ => error.source().is_some_and(is_denied_write),
    }
}

/// Returns how long a busy server asks clients to wait, from the status and the `Retry-After`
/// header of its response.
fn retry_after(code: StatusCode, after: Option<&HeaderValue>) -> Option<Duration> {
    let busy = code == StatusCode::TOO_MANY_REQUESTS || code == StatusCode::SERVICE_UNAVAILABLE;
    let seconds = after?.to_str().ok()?.parse().ok()?;
    busy.then(|| Duration::from_secs(seconds))
}

fn message(status: &Status, body: &[u8]) -> String {
    status
        .message
        .clone()
        .unwrap_or_else(|| String::from_utf8_lossy(body).chars().take(200).collect())
}

/// Checks that a DELETE removed the object. A server that responds with the object itself has only
/// marked it for deletion, because a finalizer holds it. The object disappears at an unknown time,
/// so the outcome is unknown.
pub(crate) fn deleted(body: &[u8]) -> Result<(), StoreError> {
    match ApiResponse::status(body).kind.as_deref() {
        Some("Status") => Ok(()),
        _ => Err(StoreError::Unavailable(
            "the object is marked for deletion, but a finalizer delays its removal".into(),
        )),
    }
}

/// Returns the error for a response that cannot be decoded.
pub fn unreadable(kind: &str, e: &dyn std::fmt::Display) -> StoreError {
    StoreError::Invalid(format!("{kind} cannot be decoded: {e}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn meaning(
        code: u16,
        reason: &str,
        message: &str,
        named: bool,
        purpose: Purpose,
    ) -> StoreError {
        let details = if named {
            json!({"name": "n", "kind": "ipamblocks"})
        } else {
            json!({})
        };
        let body =
            json!({"kind": "Status", "reason": reason, "message": message, "details": details});
        let code = StatusCode::from_u16(code).expect("a code");
        ApiResponse::Http(code, body.to_string().into_bytes())
            .into_result(purpose, "IPAMBlock")
            .expect_err("an error")
    }

    #[test]
    fn only_an_expired_list_has_a_later_token() {
        let token = |code, body: &[u8]| ApiResponse::Http(code, body.to_vec()).later_token();
        // An envelope, whose `Status` has metadata with the field `continue`, and the code 410.
        let protobuf = b"k8s\0\x12\x08\x0a\x03\x1a\x01t\x30\x9a\x03";
        for body in [&protobuf[..], br#"{"metadata":{"continue":"t"}}"#] {
            assert_eq!(token(StatusCode::GONE, body).as_deref(), Some("t"));
            assert_eq!(token(StatusCode::OK, body), None);
        }
        for body in ["", "[]", r#"{"metadata":{"continue":""}}"#] {
            assert_eq!(token(StatusCode::GONE, body.as_bytes()), None);
        }
    }

    #[test]
    fn definite_errors_promise_that_nothing_was_written() {
        use Purpose::{Create, Delete, Get, Update};
        assert_eq!(
            meaning(
                409,
                "Conflict",
                "the object has been modified",
                true,
                Update
            ),
            StoreError::Conflict
        );
        assert_eq!(
            meaning(
                409,
                "Conflict",
                "the ResourceVersion in the precondition (1) does not match",
                true,
                Delete
            ),
            StoreError::Conflict
        );
        assert_eq!(
            meaning(409, "AlreadyExists", "exists", true, Create),
            StoreError::Exists
        );
        assert_eq!(
            meaning(404, "NotFound", "not found", true, Get),
            StoreError::Absent
        );
        assert_eq!(
            meaning(
                404,
                "NotFound",
                "the server could not find the requested resource",
                false,
                Get
            ),
            StoreError::NotServed("IPAMBlock")
        );
        for code in [400, 405, 413, 415, 422] {
            assert!(
                matches!(
                    meaning(code, "", "no", true, Update),
                    StoreError::Invalid(_)
                ),
                "{code}"
            );
        }
        assert!(matches!(
            meaning(403, "Forbidden", "no", true, Update),
            StoreError::Forbidden(_)
        ));
        assert!(matches!(
            meaning(401, "Unauthorized", "no", true, Get),
            StoreError::Invalid(_)
        ));
    }

    #[test]
    fn retry_after_header_delays_the_next_attempt() {
        let of = |code: u16, after: Option<&'static str>| {
            let after = after.map(HeaderValue::from_static);
            ApiResponse::from_http(
                StatusCode::from_u16(code).expect("a code"),
                after.as_ref(),
                Vec::new(),
            )
        };
        assert_eq!(
            (of(429, Some("7")).pause(), of(503, Some("2")).pause()),
            (Some(Duration::from_secs(7)), Some(Duration::from_secs(2)))
        );
        for (code, after) in [
            (429, None),
            (429, Some("soon")),
            (200, Some("7")),
            (403, Some("7")),
        ] {
            assert_eq!(of(code, after).pause(), None, "{code} {after:?}");
        }
        assert!(
            of(429, Some("7")).is_retryable()
                && of(500, None).is_retryable()
                && !of(403, None).is_retryable()
        );
        let unknown = of(429, Some("7")).into_result(Purpose::Update, "IPAMBlock");
        assert!(
            matches!(unknown, Err(StoreError::Unavailable(_))),
            "a busy server leaves the outcome of a write unknown"
        );
    }

    #[test]
    fn other_write_errors_have_an_unknown_outcome() {
        for code in [401, 410, 429, 500, 502, 503, 504] {
            assert!(
                matches!(
                    meaning(code, "", "later", true, Purpose::Update),
                    StoreError::Unavailable(_)
                ),
                "{code}"
            );
        }
        assert!(matches!(
            ApiResponse::Nothing("cut".into()).into_result(Purpose::Create, "IPAMBlock"),
            Err(StoreError::Unavailable(_))
        ));
        assert!(deleted(br#"{"kind":"Status","status":"Success"}"#).is_ok());
        assert!(
            matches!(
                deleted(br#"{"kind":"IPAMBlock"}"#),
                Err(StoreError::Unavailable(_))
            ),
            "a finalizer delays the removal"
        );
    }

    #[test]
    fn only_the_status_of_a_write_makes_it_denied() {
        for (code, purpose, is_denied) in [
            (400, Purpose::Update, true),
            (422, Purpose::Update, true),
            (422, Purpose::Delete, true),
            (400, Purpose::Get, false),
            (413, Purpose::Update, false),
            (500, Purpose::Update, false),
        ] {
            let cause = meaning(code, "", DENIED_WRITE, true, purpose);
            let block = "10.0.0.0/26".parse().expect("a CIDR");
            let error = ipam::Error::InBlock(block, Box::new(cause.into()));
            assert_eq!(is_denied_write(&error), is_denied, "{code} {purpose:?}");
        }
    }
}
