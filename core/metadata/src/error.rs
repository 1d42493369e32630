//! Violations of the metadata invariants. Each is fatal, because it means a corrupt log or a bug.

use minikafka_model::{
    BrokerEpoch, BrokerId, LeaderEpoch, MetadataOffset, PartitionEpoch, PartitionIndex, Term, TopicId,
    TopicPartition,
};

/// A rule about one partition that a record breaks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Violation {
    /// The replica list is empty.
    #[error("no replicas")]
    NoReplicas,
    /// A broker holds two replicas.
    #[error("a broker appears twice in the replica list")]
    ReplicaTwice,
    /// The number of directories differs from the number of replicas.
    #[error("directories and replicas differ in number")]
    DirectoriesDoNotMatchReplicas,
    /// A broker appears twice in the ISR.
    #[error("a broker appears twice in the ISR")]
    IsrMemberTwice,
    /// A broker appears twice in the ELR.
    #[error("a broker appears twice in the ELR")]
    ElrMemberTwice,
    /// An ISR member is not a replica.
    #[error("the ISR has a member that is not a replica")]
    IsrOutsideReplicas,
    /// An ELR member is not a replica.
    #[error("the ELR has a member that is not a replica")]
    ElrOutsideReplicas,
    /// A broker is in both the ISR and the ELR.
    #[error("a broker is in the ISR and in the ELR")]
    ElrInsideIsr,
    /// The leader is not in the ISR.
    #[error("the leader is not in the ISR")]
    LeaderOutsideIsr,
    /// A leader that recovers from an unclean election is not alone in the ISR.
    #[error("the leader is recovering, but the ISR has more than one member")]
    RecoveringWithFollowersInIsr,
    /// The adding and removing replicas are not disjoint subsets of the replica list.
    #[error("the reassignment names brokers outside the replica list, or one twice")]
    ReassignmentOutsideReplicas,
    /// The leader is fenced or not registered.
    #[error("the leader {0} is not registered or is fenced")]
    LeaderNotAlive(BrokerId),
    /// An ISR member is fenced or not registered.
    #[error("the ISR has the member {0}, which is fenced or not registered")]
    FencedInIsr(BrokerId),
    /// The partition epoch neither rises by one nor skips together with the leader epoch.
    #[error("partition epoch {after} does not follow {before}")]
    PartitionEpochNotNext {
        /// The epoch before the change.
        before: PartitionEpoch,
        /// The epoch in the record.
        after: PartitionEpoch,
    },
    /// The leader epoch falls, jumps, or stays the same although the leader changes.
    #[error("leader epoch {after} does not follow {before}")]
    LeaderEpochDoesNotFollow {
        /// The epoch before the change.
        before: LeaderEpoch,
        /// The epoch in the record.
        after: LeaderEpoch,
    },
}

/// Why a log entry cannot be applied to an image.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ApplyError {
    /// The entry's offset is not above that of the last applied entry.
    #[error("metadata entry {offset} is out of order: {applied} was already applied")]
    OutOfOrder {
        /// The offset of the entry.
        offset: MetadataOffset,
        /// The offset of the last applied entry.
        applied: MetadataOffset,
    },
    /// The entry's term is below that of the last applied entry.
    #[error("metadata entry {offset} has term {term}, after an entry of term {applied}")]
    TermFell {
        /// The offset of the entry.
        offset: MetadataOffset,
        /// The term of the entry.
        term: Term,
        /// The term of the last applied entry.
        applied: Term,
    },
    /// A record about a broker that is not registered.
    #[error("metadata entry {offset}: {record} names broker {broker}, which is not registered")]
    UnknownBroker {
        /// The offset of the entry.
        offset: MetadataOffset,
        /// The record's type.
        record: &'static str,
        broker: BrokerId,
    },
    /// A record's broker epoch differs from the registered one, or a new registration does not raise it.
    #[error(
        "metadata entry {offset}: {record} for broker {broker} has epoch {epoch}, the registration has \
         {known}"
    )]
    BrokerEpoch {
        /// The offset of the entry.
        offset: MetadataOffset,
        /// The record's type.
        record: &'static str,
        broker: BrokerId,
        /// The broker epoch in the record.
        epoch: BrokerEpoch,
        /// The broker epoch in the image.
        known: BrokerEpoch,
    },
    /// A topic's id or name is taken.
    #[error("metadata entry {offset}: topic {id} '{name}' exists already, by id or by name")]
    TopicExists {
        /// The offset of the entry.
        offset: MetadataOffset,
        id: TopicId,
        name: String,
    },
    /// A record about a topic that does not exist.
    #[error("metadata entry {offset}: {record} names topic {id}, which does not exist")]
    UnknownTopic {
        /// The offset of the entry.
        offset: MetadataOffset,
        /// The record's type.
        record: &'static str,
        id: TopicId,
    },
    /// A change of a partition that does not exist.
    #[error("metadata entry {offset}: partition {at} does not exist")]
    UnknownPartition {
        /// The offset of the entry.
        offset: MetadataOffset,
        at: TopicPartition,
    },
    /// A new partition does not have the next index of its topic.
    #[error("metadata entry {offset}: partition {at} is out of order, expected {expected}")]
    PartitionOutOfTurn {
        /// The offset of the entry.
        offset: MetadataOffset,
        at: TopicPartition,
        /// The next index of this topic.
        expected: PartitionIndex,
    },
    /// A rule about one partition is broken.
    #[error("metadata entry {offset}: partition {at}: {violation}")]
    Partition {
        /// The offset of the entry.
        offset: MetadataOffset,
        at: TopicPartition,
        /// The rule.
        violation: Violation,
    },
    /// The next producer id falls, so ids would be allocated twice.
    #[error("metadata entry {offset}: the next producer id decreases from {from} to {to}")]
    ProducerIdsFell {
        /// The offset of the entry.
        offset: MetadataOffset,
        /// The next producer id in the image.
        from: i64,
        /// The next producer id in the record.
        to: i64,
    },
}
