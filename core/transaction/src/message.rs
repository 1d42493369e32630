//! The settings, requests, responses and events of the transaction coordinator.

use std::sync::Arc;
use std::time::Duration;

use minikafka_coordinator::Context;
use minikafka_model::batch::Marker;
use minikafka_model::{
    BrokerId, ErrorCode, LeaderEpoch, Mono, Offset, PartitionIndex, ProducerId, TopicPartition,
};

use crate::state::Producer;

pub(crate) type TransactionContext<'a> = Context<'a, Response, TransactionEvent>;

/// The coordinator's settings.
#[derive(Clone)]
pub struct TransactionConfig {
    /// `transaction.max.timeout.ms`.
    pub max_timeout_ms: i32,
    /// `transactional.id.expiration.ms`.
    pub id_expiration: Duration,
    /// How long a request waits for the previous transaction before it fails with CONCURRENT_TRANSACTIONS.
    pub max_hold: Duration,
    /// How long a marker may go without a result before it is sent again.
    pub marker_timeout: Duration,
    /// Returns an unused producer id, if one is available without waiting.
    pub producer_ids: Arc<dyn Fn() -> Option<ProducerId> + Send + Sync>,
}

impl TransactionConfig {
    /// Takes an unused producer id. While the broker has none, this fails with an error that clients retry.
    pub(crate) fn new_producer_id(&self) -> Result<ProducerId, ErrorCode> {
        (self.producer_ids)().ok_or(ErrorCode::CoordinatorLoadInProgress)
    }
}

/// An operation on one transactional id.
#[derive(Debug, Clone)]
pub struct Request {
    pub transactional_id: Arc<str>,
    /// The operation.
    pub body: Body,
}

impl Request {
    /// Runs the checks that come before the coordinator is looked up.
    ///
    /// # Errors
    /// The request is invalid on any broker.
    pub fn validate(&self, config: &TransactionConfig) -> Result<(), ErrorCode> {
        validate_id(&self.transactional_id)?;
        match self.body {
            Body::Init { timeout_ms, .. } if !(1..=config.max_timeout_ms).contains(&timeout_ms) => {
                Err(ErrorCode::InvalidTransactionTimeout)
            }
            _ => Ok(()),
        }
    }
}

/// Checks a transactional id.
///
/// # Errors
/// Returns INVALID_REQUEST if the id is empty, or does not fit in a record key.
pub fn validate_id(id: &str) -> Result<(), ErrorCode> {
    if (1..=i16::MAX as usize).contains(&id.len()) { Ok(()) } else { Err(ErrorCode::InvalidRequest) }
}

/// The operations on a transactional id.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum Body {
    /// InitProducerId.
    Init {
        /// The timeout of the producer's transactions.
        timeout_ms: i32,
        /// Set if a running producer asks for a new epoch (KIP-360).
        current: Option<Producer>,
    },
    /// Adds partitions to the transaction, or verifies them.
    Add {
        /// The sender of the writes.
        producer: Producer,
        partitions: Vec<TopicPartition>,
        /// Whether the producer or a leader sends this, and whether it adds or only verifies.
        mode: AddMode,
        /// The coordinator epoch of the producer's last marker on those partitions, or -1. A coordinator with
        /// a lower epoch has been replaced, and may not know that the transaction has ended.
        min_coordinator_epoch: i32,
    },
    /// EndTxn.
    End {
        /// The sender.
        producer: Producer,
        /// Whether to commit.
        commit: bool,
        /// Whether the producer expects a new epoch (KIP-890).
        v2: bool,
    },
    /// The result of a [`TransactionEvent::WriteMarker`].
    MarkerResult(MarkerWrite, ErrorCode),
}

/// The kinds of [`Body::Add`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AddMode {
    /// The producer adds partitions before it writes to them (KIP-98).
    Explicit,
    /// A leader checks that a KIP-98 producer has added the partitions that it writes to.
    Verify,
    /// A leader adds its partitions at the producer's first write (KIP-890).
    Implicit,
}

/// The result of an operation.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Response {
    /// For [`Body::Init`] and [`Body::End`]: the id and epoch of the next transaction.
    Producer(Producer),
    /// One code for each partition of the request, in order.
    Codes(Vec<ErrorCode>),
    /// An error that depends on changes which a failover could still undo. Unlike an `Err`, it is sent only
    /// after the preceding records are committed.
    Failed(ErrorCode),
}

impl Response {
    /// Returns the content of [`Response::Producer`].
    ///
    /// # Errors
    /// The operation failed.
    pub fn producer(self) -> Result<Producer, ErrorCode> {
        match self {
            Response::Producer(producer) => Ok(producer),
            Response::Failed(code) => Err(code),
            Response::Codes(_) => Err(ErrorCode::UnknownServerError),
        }
    }

    /// Returns the content of [`Response::Codes`].
    ///
    /// # Errors
    /// The operation failed.
    pub fn codes(self) -> Result<Vec<ErrorCode>, ErrorCode> {
        match self {
            Response::Codes(codes) => Ok(codes),
            Response::Failed(code) => Err(code),
            Response::Producer(_) => Err(ErrorCode::UnknownServerError),
        }
    }
}

/// One attempt to write a marker. It may be lost, but must not arrive after a later attempt at the same
/// broker: under KIP-98, a late copy would end the producer's next transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MarkerWrite {
    pub transactional_id: Arc<str>,
    /// The name of the partition's topic.
    pub topic: Arc<str>,
    /// The partition that gets the marker.
    pub at: TopicPartition,
    /// The receiver.
    pub leader: BrokerId,
    /// The only epoch in which the receiver may write the marker.
    pub leader_epoch: LeaderEpoch,
    pub marker: Marker,
    /// Whether the marker's producer epoch is above that of the transaction.
    pub v2: bool,
    /// Identifies the round of markers, so that a late result is recognised: the end offset of the prepare
    /// record, and when this load of the coordinator began to send the markers.
    pub(crate) round: (Offset, Mono),
    /// Counts the attempts at this leader and leader epoch, from 1.
    pub(crate) attempt: u32,
}

impl MarkerWrite {
    /// Returns the request that reports the result. NONE means that the marker is committed.
    pub fn result(self, code: ErrorCode) -> Request {
        Request { transactional_id: Arc::clone(&self.transactional_id), body: Body::MarkerResult(self, code) }
    }

    /// The partition as the transaction lists it: by topic name.
    pub(crate) fn partition(&self) -> (Arc<str>, PartitionIndex) {
        (Arc::clone(&self.topic), self.at.partition)
    }
}

/// Why a transaction ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EndCause {
    /// Its producer committed it.
    Committed,
    /// Its producer aborted it.
    Aborted,
    /// InitProducerId aborted it.
    Fenced,
    /// It was aborted after its timeout.
    TimedOut,
}

/// An event that the runtime acts on: it sends a marker, or updates its log and metrics.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TransactionEvent {
    /// A marker to send.
    WriteMarker(MarkerWrite),
    /// A marker has failed many times. The attempts continue.
    MarkerDelayed(MarkerWrite, ErrorCode),
    /// The transaction of this id ended.
    Ended(Arc<str>, EndCause),
}
