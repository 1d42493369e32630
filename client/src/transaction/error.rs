//! Transaction errors, classified by what the application must do next.

use minikafka_model::ErrorCode;

use crate::error::Error;
use crate::producer::{EnqueueError, ProduceError};

/// Why a call of a [`TransactionalProducer`](crate::TransactionalProducer) failed.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum TransactionError {
    /// The transaction has not committed and cannot commit. Abort it, then begin another.
    #[error("the transaction must be aborted: {0}")]
    Abortable(#[from] AbortCause),
    /// The call timed out and may have taken effect. Repeat the same call.
    #[error("the outcome is unknown: {0}")]
    Retriable(Error),
    /// The producer is unusable, because another one has taken its transactional id or a transaction timed
    /// out. A commit that was in progress may have succeeded.
    #[error("fenced by a newer producer or by transaction.timeout.ms: {0}")]
    Fenced(Error),
    /// The producer is unusable for another reason. A commit that was in progress may have succeeded.
    #[error(transparent)]
    Fatal(Error),
    /// The call is not allowed now, and had no effect.
    #[error("{0}")]
    IllegalState(&'static str),
}

/// Why a transaction cannot commit.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum AbortCause {
    /// A record could not be queued.
    #[error(transparent)]
    Enqueue(#[from] EnqueueError),
    /// A record was not delivered.
    #[error(transparent)]
    Delivery(#[from] ProduceError),
    /// A request to a coordinator failed.
    #[error(transparent)]
    Request(#[from] Error),
    /// A future of `send` or `send_offsets` was dropped before it completed.
    #[error("a call was cancelled, so the transaction may be incomplete")]
    Cancelled,
}

impl TransactionError {
    /// Classifies a failed InitProducerId or EndTxn.
    pub(super) fn of_coordinator(error: Error) -> TransactionError {
        match error.kafka_code() {
            Some(ErrorCode::ProducerFenced | ErrorCode::InvalidProducerEpoch) => Self::Fenced(error),
            _ if error.is_retriable() => Self::Retriable(error),
            _ => Self::Fatal(error),
        }
    }

    /// Returns the broker's error code, if any.
    pub fn kafka_code(&self) -> Option<ErrorCode> {
        match self {
            Self::Abortable(AbortCause::Enqueue(error)) => error.kafka_code(),
            Self::Abortable(AbortCause::Delivery(error)) => error.kafka_code(),
            Self::Abortable(AbortCause::Request(error))
            | Self::Retriable(error)
            | Self::Fenced(error)
            | Self::Fatal(error) => error.kafka_code(),
            Self::Abortable(AbortCause::Cancelled) | Self::IllegalState(_) => None,
        }
    }
}
