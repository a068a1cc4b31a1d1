//! Why the response to a list or a watch cannot be read.

/// Maximum length of an item or an event in bytes. The API server stores objects of at most a few
/// MiB.
pub(crate) const LONGEST: usize = 64 << 20;

/// A response, or an object in it, that no API server sends.
#[derive(Debug, thiserror::Error)]
pub enum Malformed {
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error("{0}")]
    Protobuf(prost::DecodeError),
    #[error("an object is not encoded as protobuf")]
    NoEnvelope,
    #[error("unexpected protobuf field {0}")]
    UnexpectedField(usize),
    #[error("an item is longer than its list")]
    ItemExceedsList,
    #[error("an item follows the end of its list")]
    ItemAfterList,
    #[error("no valid item within {LONGEST} bytes")]
    ItemTooLong,
    #[error("the response is not a complete list of objects")]
    IncompleteList,
    #[error("missing field `metadata.resourceVersion`")]
    NoRevision,
    #[error("an object has no name")]
    NoName,
}
