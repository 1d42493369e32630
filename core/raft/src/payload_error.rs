//! The error of decoding an entry.

/// Stored bytes that are not a payload.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PayloadError {
    /// A kind this version does not know.
    #[error("a metadata log entry of the unknown kind {0}: it was written by a newer version")]
    UnknownKind(u8),
    /// A voter set that does not decode.
    #[error("a voter set of {0} bytes does not decode")]
    BadVoterSet(usize),
    /// A no-op with content.
    #[error("a no-op entry with {0} bytes of content")]
    BadNoOp(usize),
}
