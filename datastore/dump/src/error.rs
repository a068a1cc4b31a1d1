//! The error for unusable input.

use ipam_objects::text::one_line;

/// Error for input that cannot be used at all: one line that names the file, object and field.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{place}: {why}")]
pub struct DumpError {
    /// File, line or object where the error occurred.
    pub place: String,
    /// Cause of the error.
    pub why: String,
}

impl DumpError {
    pub(crate) fn new(place: impl Into<String>, why: impl Into<String>) -> Self {
        Self {
            place: one_line(&place.into()).into(),
            why: one_line(&why.into()).into(),
        }
    }
}
