//! Classes of errors, and the text of an error with its sources.

/// What a caller can do about an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum ErrorClass {
    /// The request, the configuration or a stored object breaks a rule, or a limit is reached. The
    /// same call fails again until one of them is changed.
    Invalid,
    /// The object or address that the call names does not exist.
    NotFound,
    /// Another client changed or took the object first. Read it again and decide again.
    Conflict,
    /// The store denies permission.
    Forbidden,
    /// The store could not be read, and nothing was written. The call can be repeated.
    Unavailable,
    /// A write was sent and its result is not known: it may have taken effect, and may still do so.
    /// Read the object before anything is decided, and undo nothing.
    UnknownOutcome,
    /// The caller cancelled the call before this step.
    Cancelled,
}

impl ErrorClass {
    /// All classes.
    pub const ALL: [Self; 7] = [
        Self::Invalid,
        Self::NotFound,
        Self::Conflict,
        Self::Forbidden,
        Self::Unavailable,
        Self::UnknownOutcome,
        Self::Cancelled,
    ];

    /// Returns the name of the class in logs and metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Invalid => "invalid",
            Self::NotFound => "not-found",
            Self::Conflict => "conflict",
            Self::Forbidden => "forbidden",
            Self::Unavailable => "unavailable",
            Self::UnknownOutcome => "unknown-outcome",
            Self::Cancelled => "cancelled",
        }
    }
}

/// Formats an error and all its sources in one line. A source that the text already contains is
/// left out.
pub fn chain(e: &dyn std::error::Error) -> String {
    let mut text = e.to_string();
    let mut source = e.source();
    while let Some(s) = source {
        let part = s.to_string();
        if !text.contains(&part) {
            text.push_str(": ");
            text.push_str(&part);
        }
        source = s.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, thiserror::Error)]
    #[error("{0}")]
    struct Step(&'static str, #[source] Option<Box<Step>>);

    #[test]
    fn no_source_is_repeated() {
        let refused = Step("refused", None);
        let again = Step("connect: refused", Some(refused.into()));
        let e = Step("failed to read a pod", Some(again.into()));
        assert_eq!(chain(&e), "failed to read a pod: connect: refused");
    }
}
