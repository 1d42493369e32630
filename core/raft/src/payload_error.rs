//! The error for an entry whose payload cannot be decoded.

/// Why the bytes of an entry cannot be decoded as a payload.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PayloadError {
    /// A kind this version does not know.
    #[error("a metadata log entry of the unknown kind {0}: it was written by a newer version")]
    UnknownKind(u8),
    /// A voter set is malformed or empty. The value is its size in bytes.
    #[error("a voter set of {0} bytes does not decode")]
    BadVoterSet(usize),
    /// A no-op has content, although it must be empty. The value is the content's size in bytes.
    #[error("a no-op entry with {0} bytes of content")]
    BadNoOp(usize),
}
