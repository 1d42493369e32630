//! The stored state of a transactional id. `transition.rs` changes it, and `record.rs` encodes it.

use std::collections::BTreeSet;
use std::sync::Arc;

use minikafka_model::{PartitionIndex, ProducerEpoch, ProducerId, WallMs};
use minikafka_wire::describe_transactions::TransactionTopic;
use strum::VariantArray;

/// A producer id and epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Producer {
    pub id: ProducerId,
    /// The epoch. The highest value is reserved for markers, and is never given to a client.
    pub epoch: ProducerEpoch,
}

impl Producer {
    /// Creates a producer from the numbers in a message.
    pub const fn new(id: i64, epoch: i16) -> Producer {
        Producer { id: ProducerId(id), epoch: ProducerEpoch(epoch) }
    }
}

/// The phase of the latest transaction. The discriminants are stored in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, VariantArray)]
pub enum TransactionState {
    /// The producer has not started a transaction.
    Empty = 0,
    /// The producer may write to the transaction's partitions.
    Ongoing = 1,
    /// Commit markers are being written.
    PrepareCommit = 2,
    /// Abort markers are being written.
    PrepareAbort = 3,
    /// Every partition has a commit marker.
    CompleteCommit = 4,
    /// Every partition has an abort marker.
    CompleteAbort = 5,
}

impl TransactionState {
    /// All states, in the order of their discriminants.
    pub const ALL: [Self; Self::VARIANTS.len()] = *Self::VARIANTS.as_array().unwrap();

    /// Kafka's name of the state.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Ongoing => "Ongoing",
            Self::PrepareCommit => "PrepareCommit",
            Self::PrepareAbort => "PrepareAbort",
            Self::CompleteCommit => "CompleteCommit",
            Self::CompleteAbort => "CompleteAbort",
        }
    }

    /// Whether the transaction can hold back a last stable offset.
    pub fn is_open(self) -> bool {
        self == Self::Ongoing || self.is_prepared()
    }

    /// Whether markers are being written.
    pub fn is_prepared(self) -> bool {
        matches!(self, Self::PrepareCommit | Self::PrepareAbort)
    }

    /// The outcome: `Some(true)` for a commit, `Some(false)` for an abort, and `None` while it is undecided.
    pub(crate) fn commits(self) -> Option<bool> {
        match self {
            Self::Empty | Self::Ongoing => None,
            Self::PrepareCommit | Self::CompleteCommit => Some(true),
            Self::PrepareAbort | Self::CompleteAbort => Some(false),
        }
    }
}

/// A topic name and a partition. As in Kafka, the transaction log has no topic ids.
pub(crate) type NamedPartition = (Arc<str>, PartitionIndex);

/// A transactional id's producer and latest transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Transaction {
    /// The producer id and epoch. In a prepare state, these are the values that the markers carry.
    pub producer: Producer,
    /// The phase.
    pub state: TransactionState,
    /// How long a transaction may stay ongoing.
    pub timeout_ms: i32,
    /// When the first partition was added.
    pub started: Option<WallMs>,
    /// The partitions that have no marker yet, by topic name.
    pub partitions: BTreeSet<NamedPartition>,
    /// When the state was last stored. The expiry of an idle id counts from this time.
    pub(crate) updated: WallMs,
    /// The id and epoch that the same client had before the last epoch change. A request with them is a
    /// retry.
    pub(crate) previous: Option<Producer>,
    /// The new producer id, if the current one has no epochs left. It takes over once the markers are
    /// written.
    pub(crate) next_id: Option<ProducerId>,
    /// Whether the transaction ends with an epoch change: under KIP-890, or because the coordinator aborts
    /// it.
    pub(crate) v2: bool,
}

impl Transaction {
    /// Returns the partitions grouped by topic.
    pub fn topics(&self) -> Vec<TransactionTopic> {
        let mut topics: Vec<TransactionTopic> = Vec::new();
        for (name, index) in &self.partitions {
            match topics.last_mut() {
                Some(last) if *last.topic == **name => last.partitions.push(index.0),
                _ => topics.push(TransactionTopic { topic: name.to_string(), partitions: vec![index.0] }),
            }
        }
        topics
    }
}
