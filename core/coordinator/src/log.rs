//! How a shard, the coordinator of one partition, reads and writes that partition's log.
//!
//! The shard sees only the [`PartitionLog`] trait, which the broker and the simulator implement with the
//! functions here. The replica can change its role between any two calls. Each [`Append`] therefore names the
//! leadership and the log end offset that it was made for, and fails if either has changed.

use bytes::Bytes;
use minikafka_metadata::Image;
use minikafka_model::batch::{
    Batch, BatchError, BatchHeader, CheckRules, Marker, Received, RecordFormatError, TimestampType,
};
use minikafka_model::{BrokerId, ErrorCode, LeaderEpoch, Now, Offset, Ticket, TopicPartition};
use minikafka_replication::{
    Acks, Effect, EpochEndResult, Produce, ProduceRefusal, Produced, Replica, TransactionRefusal, WriteMarker,
};
use minikafka_storage::{LogError, LogReader, ReadLimit};

/// The bytes replayed in one step of a load. Other work runs between the steps.
const LOAD_STEP_BYTES: usize = 128 << 10;

/// The checks for a coordinator's batch, which are as lax as possible. The coordinator has already applied
/// the records and enforced its own limits, so no topic setting may reject them.
const RULES: CheckRules = CheckRules {
    max_message_bytes: i32::MAX as usize,
    max_decompressed_record_bytes: usize::MAX,
    compacted: true,
    timestamp_type: TimestampType::CreateTime,
    timestamp_before_max_ms: i64::MAX,
    timestamp_after_max_ms: i64::MAX,
    compression: None,
};

type Cause = Box<dyn std::error::Error + Send + Sync>;

/// Why a shard dropped its state.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ShardError {
    /// The leadership in which the shard was loaded has ended.
    #[error("the leader epoch ended")]
    NotLeader,
    /// The replica is checkpointing its next epoch. The shard keeps its state, and repeats this append.
    #[error("the leader epoch checkpoint is being written")]
    AwaitsCheckpoint(Box<Append>),
    /// The log does not end where the shard expects.
    #[error("the log was changed outside the coordinator")]
    LogChanged,
    /// The replica rejected a batch.
    #[error("cannot append: {0}")]
    Append(Box<ProduceRefusal>),
    /// The replica rejected a transaction marker.
    #[error("cannot append a marker: {0}")]
    Marker(#[from] TransactionRefusal),
    /// The log cannot be read.
    #[error("cannot read the log: {0}")]
    Read(#[from] LogError),
    /// A batch header is malformed.
    #[error("cannot read a batch: {0}")]
    Batch(#[from] BatchError),
    /// A batch's records are malformed.
    #[error("cannot read a record: {0}")]
    Record(#[from] RecordFormatError),
    /// The state machine rejected a record.
    #[error("cannot replay the record at offset {0}: {1}")]
    Replay(Offset, Cause),
    /// A record cannot be encoded.
    #[error("cannot encode a record: {0}")]
    Encode(Cause),
}

/// The partition under a shard. Implementations add locking and effects to [`LeaderLog::of`], [`read_step`]
/// and [`Append::to`].
pub trait PartitionLog {
    /// Returns the log's positions if the local replica leads.
    fn leader(&self) -> Option<LeaderLog>;

    /// Reads some batches at or after `from`, including uncommitted ones. Returns nothing at the log end.
    ///
    /// # Errors
    /// The log is offline or damaged.
    fn read(&mut self, from: Offset) -> Result<Bytes, ShardError>;

    /// Appends a batch without waiting for followers.
    ///
    /// # Errors
    /// Returns an error if the batch was not appended.
    fn append(&mut self, append: Append) -> Result<(), ShardError>;
}

/// The state of a leader's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaderLog {
    /// The partition of the internal topic.
    pub at: TopicPartition,
    /// The epoch since which the replica has led without a gap.
    pub epoch: LeaderEpoch,
    /// This broker's id and the current leader epoch.
    pub current_leader: (BrokerId, LeaderEpoch),
    /// The records below this offset are committed.
    pub high_watermark: Offset,
    /// The log end offset.
    pub end: Offset,
    /// The size limit of a batch.
    pub max_batch_bytes: usize,
    /// The size limit of a batch with a single record.
    pub segment_bytes: usize,
}

impl LeaderLog {
    /// Returns the state of a replica that leads. `max_message_bytes` is the topic's setting.
    pub fn of(replica: &Replica, max_message_bytes: usize) -> Option<LeaderLog> {
        if !replica.leads() {
            return None;
        }
        let (broker, epoch) = replica.leader()?;

        // A leader that lost the end of its log refuses this query. Loading such a log would undo commits.
        if let EpochEndResult::Refused(_) = replica.end_of_epoch(None, epoch) {
            return None;
        }

        let bounds = replica.bounds()?;
        let segment_bytes = replica.log()?.config().segment_bytes as usize;
        Some(LeaderLog {
            at: replica.partition(),
            epoch: replica.leader_since()?,
            current_leader: (broker, epoch),
            high_watermark: bounds.high_watermark,
            end: bounds.log_end,
            max_batch_bytes: max_message_bytes.min(segment_bytes),
            segment_bytes,
        })
    }

    /// Checks that `image` has not ended this leadership. A broker has an image before its replicas do, and a
    /// stalled replica gets it much later. A shard that served with both could write about topics that its
    /// successor does not know yet:
    ///
    /// 1. The metadata moves the coordinator from broker 1 to broker 2, and then creates topic `t`.
    /// 2. Broker 1 has seen both changes, and still adds `t` to a transaction, or stores an offset for it.
    /// 3. Broker 2 has seen only the first, and takes `t` for deleted. It sends `t` no marker, and reports no
    ///    offset.
    ///
    /// The error is the response for a client.
    pub(crate) fn check_not_replaced(&self, image: &Image) -> Result<(), ErrorCode> {
        let (broker, epoch) = self.current_leader;
        let Some(state) = image.partition(self.at).filter(|state| state.leader_epoch > epoch) else {
            return Ok(());
        };

        if state.leader != Some(broker) {
            return Err(ErrorCode::NotCoordinator);
        }
        // Only the very next epoch continues a leadership. After a gap, another broker may have led.
        if state.leader_epoch == epoch.next() { Ok(()) } else { Err(ErrorCode::CoordinatorLoadInProgress) }
    }
}

/// Reads the batches for one step of a load.
///
/// # Errors
/// The log is damaged or was truncated.
pub fn read_step(reader: &LogReader, from: Offset) -> Result<Bytes, LogError> {
    let limit = ReadLimit { max_bytes: LOAD_STEP_BYTES, upto: reader.end_offset(), at_least_one: true };
    Ok(reader.read(from.max(reader.start_offset()), limit)?.records)
}

/// A batch that is valid only at one position of one leader's log.
#[derive(Debug)]
pub struct Append {
    /// The [`LeaderLog::epoch`] in which the shard was loaded.
    pub epoch: LeaderEpoch,
    /// The offset of the first record.
    pub offset: Offset,
    /// The batch.
    pub content: Content,
}

/// What a shard appends.
#[derive(Debug)]
pub enum Content {
    /// An encoded batch of records.
    Records(Bytes),
    /// A transaction marker, and whether it raises the producer's epoch (KIP-890).
    Marker(Marker, bool),
}

impl Content {
    pub(crate) fn is_transactional(&self) -> bool {
        match self {
            Content::Records(batch) => {
                BatchHeader::parse(batch).is_ok_and(|header| header.is_transactional())
            }
            Content::Marker(..) => true,
        }
    }
}

impl Append {
    /// Appends the batch. As in Kafka, this succeeds below the minimum ISR, where the high watermark stops.
    ///
    /// # Errors
    /// The epoch or the log end has changed, or the replica rejects the batch.
    pub fn to(self, replica: &mut Replica, now: Now, out: &mut Vec<Effect>) -> Result<(), ShardError> {
        let log = LeaderLog::of(replica, usize::MAX).ok_or(ShardError::NotLeader)?;
        if log.epoch != self.epoch {
            return Err(ShardError::NotLeader);
        }
        if log.end != self.offset {
            return Err(ShardError::LogChanged);
        }
        if replica.awaits_epoch_checkpoint() {
            return Err(ShardError::AwaitsCheckpoint(Box::new(self)));
        }

        // The shard watches the high watermark itself. The write does not wait in the replica, which leaves
        // the ticket and the deadline unused.
        let acks = Acks::None;
        let ticket = Ticket(0);
        let deadline = now.mono;
        let produced = match self.content {
            Content::Records(batch) => {
                let received = Batch::<Received>::from_client(batch);
                let batch = received.and_then(|batch| batch.check(&RULES, now.wall));
                replica.produce_as_coordinator(
                    now,
                    Produce { batch, acks, required_isr: 0, ticket, deadline },
                    out,
                )
            }
            Content::Marker(marker, v2) => {
                replica.write_marker(now, WriteMarker { marker, v2, acks, ticket, deadline }, out)?
            }
        };

        match produced {
            Produced::Done(_) | Produced::Waiting(_) | Produced::TooFewCopies(_) => Ok(()),
            Produced::Refused(refusal) => Err(ShardError::Append(Box::new(refusal))),
        }
    }
}
