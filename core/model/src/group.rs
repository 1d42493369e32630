//! Where a consumer group is stored, and the status that its coordinator reports for diagnostics.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{PartitionIndex, WallMs};

/// The topic that stores groups and their committed offsets.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// Returns the partition of a coordinator's topic that stores `key`, using Java's string hash as Kafka does.
pub fn coordinator_partition(key: &str, partitions: usize) -> PartitionIndex {
    // Like Kafka's `Utils.abs`, this maps `i32::MIN`, which has no absolute value, to 0. `max(1)` avoids a
    // division by zero.
    PartitionIndex((java_hash(key).checked_abs().unwrap_or(0) as usize % partitions.max(1)) as i32)
}

/// Returns the sort key that puts the ids of groups or members in the order in which Kafka lists them.
///
/// Kafka lists them from a hash table with Fibonacci hashing, where an id's slot is the top bits of this
/// number. The two orders can differ only for ids that share a slot.
pub fn listing_order(id: &str) -> u64 {
    const TWO_TO_THE_64_BY_GOLDEN_RATIO: u64 = 0x9E37_79B9_7F4A_7C15;
    i64::from(java_hash(id)).cast_unsigned().wrapping_mul(TWO_TO_THE_64_BY_GOLDEN_RATIO)
}

/// Java's `String.hashCode`.
fn java_hash(text: &str) -> i32 {
    text.encode_utf16().fold(0, |hash: i32, unit| hash.wrapping_mul(31).wrapping_add(unit.into()))
}

/// One broker's view of a group and of the offsets partition that stores it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CoordinatorStatus {
    /// The group's partition of the offsets topic, if that topic exists.
    pub partition: Option<PartitionIndex>,
    /// Whether this broker serves that partition.
    pub state: CoordinatorState,
    /// The group, if the coordinator is active and the group exists.
    pub group: Option<GroupStatus>,
}

/// Whether a broker serves a partition of a coordinator's topic.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CoordinatorState {
    /// The topic does not exist yet. It is created on first use, once enough brokers have registered.
    NoTopic {
        /// The replication factor that it needs.
        replication_factor: usize,
        /// The number of registered brokers.
        brokers: usize,
    },
    /// This broker does not lead the partition.
    NotCoordinator,
    /// The log is being replayed.
    Loading {
        /// The number of offsets left to read.
        remaining: i64,
    },
    /// The log could not be read or written. Loading is retried.
    Failed {
        /// The error.
        reason: String,
    },
    /// Requests are served.
    Active {
        /// Records above the high watermark.
        uncommitted_records: i64,
        /// Responses that wait for the high watermark.
        waiting_responses: usize,
        /// How long there have been uncommitted records without the high watermark advancing.
        stalled_ms: u64,
    },
}

/// The rebalance protocol of a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum GroupType {
    /// JoinGroup and SyncGroup.
    Classic,
    /// ConsumerGroupHeartbeat (KIP-848).
    Consumer,
    /// ShareGroupHeartbeat (KIP-932).
    Share,
}

impl fmt::Display for GroupType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            GroupType::Classic => "classic",
            GroupType::Consumer => "consumer",
            GroupType::Share => "share",
        })
    }
}

/// The state of a group. It displays as Kafka's name.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum GroupState {
    /// There are no members.
    #[default]
    Empty,
    /// A classic group waits for JoinGroup requests.
    PreparingRebalance,
    /// A classic group waits for its leader's assignment.
    CompletingRebalance,
    /// A consumer group needs a new target assignment.
    Assigning,
    /// Members of a consumer group have not reached the target assignment.
    Reconciling,
    /// Every member has its assignment.
    Stable,
}

impl fmt::Display for GroupState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// A group as its coordinator sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupStatus {
    /// The rebalance protocol.
    pub group_type: GroupType,
    pub state: GroupState,
    /// The generation or group epoch.
    pub epoch: i32,
    /// The member that computes a classic group's assignment.
    pub leader: Option<String>,
    /// The members, by id.
    pub members: Vec<MemberStatus>,
    /// What the current rebalance waits for.
    pub waits: Vec<Wait>,
    /// The latest causes of rebalances since this broker became the coordinator, oldest first.
    pub rebalances: Vec<Rebalance>,
}

/// A group in a list of all groups.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupSummary {
    pub id: String,
    pub state: GroupState,
    /// The number of members.
    pub members: usize,
    /// For each topic: its name, its partitions, and their committed offsets in the same order. A share group
    /// has its start offsets here instead.
    pub offsets: Vec<(String, Vec<i32>, Vec<i64>)>,
    /// The partitions that are assigned to a member and have no committed offset.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub uncommitted: Vec<(String, i32)>,
}

/// A member of a group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberStatus {
    pub member_id: String,
    /// The `group.instance.id` of a static member.
    pub instance_id: Option<String>,
    pub client_id: String,
    /// The client's address, such as `/127.0.0.1`.
    pub client_host: String,
    pub session_timeout_ms: u64,
    /// The rebalance timeout, which consumers take from `max.poll.interval.ms`.
    pub rebalance_timeout_ms: u64,
    /// The time since the session was last renewed.
    pub silent_ms: u64,
}

/// Something that a rebalance waits for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Wait {
    /// What is awaited.
    pub kind: WaitKind,
    /// The member that has to act, if any.
    pub member_id: Option<String>,
    /// The time until the coordinator stops waiting. The member's session may expire sooner.
    pub remaining_ms: u64,
}

/// What a rebalance waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WaitKind {
    /// The end of `group.initial.rebalance.delay.ms`.
    InitialDelay,
    /// A JoinGroup request. The client may have been given its id without being a member yet.
    Join,
    /// A SyncGroup request.
    Sync,
    /// The end of `group.consumer.assignment.interval.ms`.
    AssignmentInterval,
    /// The member's confirmation that it has given up partitions.
    Revocation,
    /// The heartbeat in which the member receives its new assignment.
    Heartbeat,
    /// The return of a static member that left temporarily.
    StaticReturn,
}

/// An event that started or extended a rebalance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rebalance {
    /// When it happened.
    pub at: WallMs,
    /// The generation or group epoch before it.
    pub epoch: i32,
    /// What happened.
    pub cause: RebalanceCause,
    /// The member concerned.
    pub member_id: Option<String>,
    /// The reason that the client gave (KIP-800), cut to 255 characters.
    pub client_reason: Option<String>,
    /// The time until the group was stable or empty again. `None` while it still rebalances.
    #[serde(default)]
    pub took_ms: Option<u64>,
}

/// Why a group rebalances.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RebalanceCause {
    /// A new member joined.
    Joined,
    /// A member joined again with the same topics, as it does after a cooperative revocation.
    Rejoined,
    /// A member changed its topics or its server-side assignor.
    SubscriptionChanged,
    /// A member left, or an administrator removed it.
    Left,
    /// A member sent no heartbeat within its session timeout.
    SessionTimeout,
    /// A member did not join, sync or revoke within the rebalance timeout.
    RebalanceTimeout,
    /// A subscribed topic was created, deleted or given more partitions.
    TopicsChanged,
    /// The group returned to the classic protocol.
    Downgraded,
    /// The group exceeds `group.max.size`, or its record exceeds the topic's `max.message.bytes`.
    TooLarge,
    /// An operator forced the rebalance as an experiment, through minikafka's fault-injection lab.
    Forced,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_map_to_the_same_partitions_as_in_kafka() {
        // The last id hashes to i32::MIN.
        for (id, partition) in
            [("wire-empty", 33), ("wire-tx", 40), ("", 0), ("😀", 49), ("polygenelubricants", 0)]
        {
            assert_eq!(coordinator_partition(id, 50).0, partition, "{id}");
        }
    }
}
