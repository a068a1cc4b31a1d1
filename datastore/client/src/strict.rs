//! Writes with fields that the CRDs of older Calico versions lack.
//!
//! The API server drops unknown fields silently. That is harmless for most of them, such as the
//! `type` of an affinity. But a dropped setting has no effect, and a released address without
//! `releasedAt` stays allocated for ever. The server is asked to refuse such a write as a whole.

use ipam::StoreError;
use ipam_objects::capabilities::Feature;

use crate::connection::Connection;
use crate::response::{ApiResponse, Purpose, denied_write};

/// Fields that must not be dropped, each with the feature that it belongs to.
const ESSENTIAL: [(&str, Feature); 4] = [
    ("ipCooldownSeconds", Feature::Cooldown),
    ("releasedAt", Feature::Cooldown),
    ("kubeVirtVMAddressPersistence", Feature::VmPersistence),
    ("alternateOwnerAttrs", Feature::VmPersistence),
];

/// Creates or updates an object.
///
/// # Errors
/// The server would drop an essential field. Nothing was written.
pub(crate) async fn write(
    connection: &Connection,
    purpose: Purpose,
    kind: &'static str,
    path: &str,
    body: String,
) -> Result<ApiResponse, StoreError> {
    let is_sent = |(field, _): &(&str, Feature)| body.contains(&format!("\"{field}\":"));
    if ESSENTIAL.iter().any(is_sent) {
        let path = format!("{path}?fieldValidation=Strict");
        let answer = connection
            .write(purpose, kind, &path, body.clone().into_bytes())
            .await;
        let refusal = match &answer {
            ApiResponse::Http(code, text) if code.as_u16() == 400 => String::from_utf8_lossy(text),
            _ => return Ok(answer),
        };
        if !refusal.contains("unknown field") {
            return Ok(answer);
        }
        if let Some((field, feature)) = ESSENTIAL.iter().find(|(f, _)| refusal.contains(f)) {
            let why = format!(
                "{kind} has no field {field}, which needs the CRDs of Calico {} or later",
                feature.since()
            );
            return Err(denied_write(http::StatusCode::BAD_REQUEST, &why));
        }
        // Nothing was written, and only fields that may be dropped are unknown.
    }
    Ok(connection.write(purpose, kind, path, body.into()).await)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fake::Server;

    #[tokio::test(start_paused = true)]
    async fn write_is_repeated_only_if_it_was_refused_for_a_field_that_may_be_dropped() {
        const STRICT: &str = "PUT /b?fieldValidation=Strict";
        let too_old = denied_write(
            http::StatusCode::BAD_REQUEST,
            "IPAMBlock has no field releasedAt, which needs the CRDs of Calico v3.33 or later",
        );
        for (code, text, result, sent) in [
            (200, "unknown field", Ok(200), &[STRICT][..]),
            (500, "unknown field", Ok(500), &[STRICT]),
            (400, "invalid releasedAt", Ok(400), &[STRICT]),
            (400, "unknown field releasedAt", Err(too_old), &[STRICT]),
            (400, "unknown field type", Ok(200), &[STRICT, "PUT /b"]),
        ] {
            let mut server = Server::new();
            let connection = server.connection.clone();
            let body = r#"{"releasedAt":"2026-01-01T00:00:00Z"}"#;
            let update = write(&connection, Purpose::Update, "IPAMBlock", "/b", body.into());
            let answers = vec![(code, text.into()), (200, String::new())];
            let (answer, requests) = server.answering(answers, update).await;
            let status = answer.map(|answer| answer.code().expect("a response").as_u16());
            assert_eq!(status, result, "{text}");
            assert_eq!(Vec::from_iter(requests.iter().map(|(what, _)| what)), sent);
        }
    }
}
