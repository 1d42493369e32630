//! The inputs and outputs of one operation: a request, a tick or the activation of a state machine.
//!
//! The shard, which coordinates one partition, creates a [`Context`] for each operation. The context only
//! collects records, responses and events. The shard appends or sends them after the operation has returned.

use bytes::Bytes;
use minikafka_metadata::Image;
use minikafka_model::batch::{BatchBuilder, Marker, ProducerStamp};
use minikafka_model::{ErrorCode, LeaderEpoch, Now, Offset, Ticket};

use crate::batches::{KeyValue, Unwritten};
use crate::log::ShardError;
use crate::seeded::SeededBug;

/// When a response is sent.
#[derive(Debug)]
pub enum Outcome<R> {
    /// Immediately. The response must not promise anything that a leader change could undo.
    Now(R),
    /// Once every record written so far, including those of this operation, is committed.
    AfterCommit(R),
    /// When a later operation or timer completes it.
    Parked,
}

/// What an operation may read, and the records, responses and events that it produces.
#[derive(Debug)]
pub struct Context<'a, R, E> {
    /// The current time.
    pub now: Now,
    /// The cluster metadata.
    pub image: &'a Image,
    /// The coordinator epoch: the leader epoch since which this broker has led the partition without a gap.
    pub epoch: LeaderEpoch,
    /// The latest epoch of that leadership that the shard has seen.
    pub leader_epoch: LeaderEpoch,
    /// The high watermark that the shard last saw.
    pub high_watermark: Offset,
    /// The records of an operation are appended atomically if they fit in a batch of this size.
    pub max_batch_bytes: usize,
    /// The size limit of a batch with a single record. A record above `max_batch_bytes` gets a batch of its
    /// own, and the shard fails if that batch exceeds this limit.
    pub segment_bytes: usize,
    /// Whether everything that was loaded is known to be committed.
    pub load_committed: bool,
    /// Whether the high watermark has been stuck for longer than the write timeout.
    pub stalled: bool,
    /// The enabled bug, in tests.
    pub seeded: Option<SeededBug>,
    /// The offset that the first of `records` will get.
    pub(crate) first_offset: Offset,
    /// The records outside any transaction.
    pub(crate) records: Vec<KeyValue>,
    /// One producer's transactional records, or one marker. It follows `records` in the log.
    pub(crate) transactional: Option<Unwritten>,
    /// The results of this operation's request, and of the parked requests that it has completed.
    pub(crate) responses: Vec<(Ticket, Result<Outcome<R>, ErrorCode>)>,
    /// The events for the runtime to log or count.
    pub(crate) events: Vec<E>,
    /// The error that aborted the operation. The shard then discards the other outputs and its state.
    pub(crate) failure: Option<ShardError>,
}

impl<R, E> Context<'_, R, E> {
    /// The offset that the next record will get. It does not count this operation's transactional records or
    /// marker, which come last.
    pub fn next_offset(&self) -> Offset {
        self.first_offset.plus(self.records.len() as i64)
    }

    /// Writes a record, or a tombstone if there is no value.
    pub fn write(&mut self, key: Bytes, value: Option<Bytes>) {
        self.records.push((key, value));
    }

    /// Writes a record in a producer's transaction. These records follow the operation's other records, in a
    /// batch of their own.
    pub fn write_transactional(&mut self, producer: ProducerStamp, key: &[u8], value: &[u8]) {
        let open = || Unwritten::Records(BatchBuilder::new(), Some(producer));
        let unwritten = self.transactional.get_or_insert_with(open);
        debug_assert!(
            matches!(unwritten, Unwritten::Records(_, Some(owner)) if owner.id == producer.id),
            "an operation writes in one producer's transaction, and not after a marker"
        );

        if let Unwritten::Records(batch, _) = unwritten {
            batch.push(self.now.wall.0, Some(key), Some(value), &[]);
        }
    }

    /// Writes a transaction marker after the operation's other records, which must not be transactional.
    /// `v2` says whether the marker raises the producer's epoch (KIP-890).
    pub fn write_marker(&mut self, marker: Marker, v2: bool) {
        debug_assert!(self.transactional.is_none(), "a marker is its operation's only transactional write");
        self.transactional = Some(Unwritten::Marker(marker, v2));
    }

    /// Completes a parked operation.
    pub fn complete(&mut self, ticket: Ticket, result: Result<Outcome<R>, ErrorCode>) {
        self.responses.push((ticket, result));
    }

    /// Emits an event.
    pub fn emit(&mut self, event: E) {
        self.events.push(event);
    }

    /// Rolls the shard back, because a change to the state cannot be encoded.
    pub fn abort(&mut self, error: impl std::error::Error + Send + Sync + 'static) {
        self.failure = Some(ShardError::Encode(error.into()));
    }
}
