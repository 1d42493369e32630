//! The error of `Producer::send_and_wait`, which hands the undelivered record back to the caller.

use minikafka_model::ErrorCode;

use super::enqueue_error::EnqueueError;
use super::failure::{Persisted, ProduceError};
use crate::record::Record;

/// A record that was not delivered, and why. Neither `Display` nor `Debug` shows the record's contents.
#[derive(Clone, thiserror::Error)]
#[error("{cause}")]
pub struct SendError {
    pub(super) record: Box<Record>,
    pub(super) cause: SendFailure,
}

/// The step at which a send has failed.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum SendFailure {
    /// The record was never queued.
    #[error(transparent)]
    Enqueue(#[from] EnqueueError),
    /// The record was queued, and its delivery failed.
    #[error(transparent)]
    Delivery(#[from] ProduceError),
}

impl SendError {
    /// The record, as it was passed in.
    pub fn record(&self) -> &Record {
        &self.record
    }

    /// Takes the record, to send it again or elsewhere.
    pub fn into_record(self) -> Record {
        *self.record
    }

    /// Why the record was not delivered.
    pub fn failure(&self) -> &SendFailure {
        &self.cause
    }

    /// Whether the record may have been stored despite the error.
    pub fn persisted(&self) -> Persisted {
        match &self.cause {
            SendFailure::Enqueue(_) => Persisted::No,
            SendFailure::Delivery(error) => error.persisted(),
        }
    }

    /// The code of the last broker error, even if the delivery timed out afterwards.
    pub fn kafka_code(&self) -> Option<ErrorCode> {
        match &self.cause {
            SendFailure::Enqueue(error) => error.kafka_code(),
            SendFailure::Delivery(error) => error.kafka_code(),
        }
    }

    /// Whether the record itself is the problem: it is too large, its key or its own timestamp is invalid, or
    /// its topic's name is illegal. Set such a record aside, and go on with the next.
    ///
    /// Otherwise keep it, even if the error is not retriable. A weak topic, a missing partition or a missing
    /// permission fails every record until someone fixes it.
    pub fn is_record_at_fault(&self) -> bool {
        match &self.cause {
            SendFailure::Enqueue(error) => error.is_record_at_fault(),
            SendFailure::Delivery(error) if self.record.timestamp.is_some() => error.is_record_invalid(),
            SendFailure::Delivery(error) => error.is_record_at_fault(),
        }
    }

    /// Whether sending the record again may succeed.
    pub fn is_retriable(&self) -> bool {
        match &self.cause {
            SendFailure::Enqueue(error) => error.is_retriable(),
            SendFailure::Delivery(error) => error.is_retriable(),
        }
    }
}

impl std::fmt::Debug for SendError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SendError").field("topic", &self.record.topic).field("cause", &self.cause).finish()
    }
}
