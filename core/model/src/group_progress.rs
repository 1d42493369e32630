//! A coordinator's diagnostic report on how its groups consume. Fields that end in `ms_ago` are ages in
//! milliseconds.
//!
//! The history starts when a broker becomes the coordinator, and is not stored.

use serde::{Deserialize, Serialize};

use crate::WallMs;
use crate::group::GroupStatus;

/// The groups of one or several coordinators.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupReports {
    pub groups: Vec<GroupProgress>,
    /// The requests that the coordinators have refused. They are not part of `groups`, because a refusal is
    /// still reported after its group is deleted, and a request may name a group that never existed.
    pub refusals: Vec<GroupRefusal>,
    /// The offsets that have expired. These too are still reported after their group is deleted.
    pub expiries: Vec<OffsetExpiry>,
}

/// A group with its assignment and its offsets.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupProgress {
    pub id: String,
    /// The time of the report on the coordinator's wall clock, which also supplied the times of the
    /// rebalances in `status`.
    pub now: WallMs,
    pub status: GroupStatus,
    /// Whether the members are consumers that commit offsets. Kafka Connect and share groups do not.
    pub commits_offsets: bool,
    /// The topics that the members subscribe to, or `None` if that is unknown, as during a rebalance.
    pub subscribed: Option<Vec<String>>,
    /// How many different sets of topics its members subscribe to.
    pub subscriptions: usize,
    /// The partitions that have a committed offset or an owner, by topic in the order of the names.
    pub topics: Vec<TopicPositions>,
    /// The rebalance timeout of the last member that joined. For a consumer, this is `max.poll.interval.ms`.
    pub max_poll_interval_ms: Option<u64>,
    /// The time since the group's last rebalance, or since this coordinator became active if that was later.
    /// It is measured on the monotonic clock, so a change of the system time does not affect it.
    pub settled_ms: u64,
    /// `offsets.retention.minutes`, in milliseconds.
    pub offsets_retention_ms: u64,
}

/// Where a group stands in the partitions of one topic.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicPositions {
    pub topic: String,
    /// The positions, sorted by partition.
    pub positions: Vec<Position>,
}

/// Where a group stands in one partition.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    pub partition: i32,
    pub committed: Option<i64>,
    /// The index of the owner in [`GroupStatus::members`].
    pub owner: Option<usize>,
    /// How the committed offset has moved, or `None` if this coordinator has received no commit.
    pub history: Option<CommitHistory>,
}

/// How a committed offset has moved.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommitHistory {
    /// The time since the committed offset last changed. Committing the same offset again does not count.
    pub moved_ms_ago: u64,
    /// The number of commits that raised the offset, since the history began or the offset last moved back.
    pub advances: u32,
    /// The longest recent time between two commits that raised the offset.
    pub interval_ms: u64,
    /// An earlier commit. Comparing it with the latest one gives the rate at which the group consumes.
    pub earlier: Commit,
    /// The group's very first commit in this partition. It is `None` if the group already had an offset when
    /// the history began, or if the offset has since moved back.
    pub first: Option<Commit>,
    /// Whether the last commit came from outside the group, as from a consumer that uses `assign()`.
    pub without_member: bool,
}

/// A committed offset, and how long ago it was committed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Commit {
    pub offset: i64,
    pub ms_ago: u64,
}

/// Requests of one client that a group has refused for one reason.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupRefusal {
    pub group: String,
    pub client_id: String,
    /// The client's IP address.
    pub host: String,
    pub kind: GroupRefusalKind,
    /// Kafka's name of the error.
    pub error: String,
    /// Details of the refusal, such as the assignors of the client and those of the group. It may be empty.
    pub detail: String,
    pub count: u64,
    pub ms_ago: u64,
}

/// What a group has refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum GroupRefusalKind {
    Join,
    /// Another process has the same `group.instance.id`.
    InstanceInUse,
    /// A commit from a client that is not a member, while the group has members.
    CommitWithoutMember,
    /// A commit from a member that the group has removed.
    CommitOfFormerMember,
    /// A kind that a later release has added, and that this release does not know.
    #[serde(other)]
    Other,
}

/// Offsets that `offsets.retention.minutes` has deleted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OffsetExpiry {
    pub group: String,
    /// Some of the topics of the deleted offsets.
    pub topics: Vec<String>,
    /// The number of deleted offsets.
    pub offsets: usize,
    pub ms_ago: u64,
}
