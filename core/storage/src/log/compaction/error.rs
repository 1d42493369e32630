//! Why a compaction round ends early.

use minikafka_model::Offset;
use minikafka_model::batch::FilterError;

use crate::error::LogError;

/// A round cannot continue. The segments that it has already replaced stay compacted.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CompactionError {
    /// A disk operation failed, or the log is damaged.
    #[error(transparent)]
    Log(LogError),
    /// Truncation, deletion or a change of settings interfered. A new round can start.
    #[error("the log or its settings changed during compaction")]
    Interrupted,
    /// A batch with a valid checksum cannot be processed. Every replica has the same batch.
    #[error("cannot compact the batch at offset {0}: {1}")]
    Batch(Offset, FilterError),
    /// Delete horizons or weaker compression make a segment too large for its index.
    #[error("the segment at offset {0} would exceed 2 GiB after compaction; lower segment.bytes")]
    TooLarge(Offset),
}

impl From<LogError> for CompactionError {
    fn from(error: LogError) -> CompactionError {
        match error {
            LogError::Truncated | LogError::Deleted { .. } => CompactionError::Interrupted,
            error => CompactionError::Log(error),
        }
    }
}
