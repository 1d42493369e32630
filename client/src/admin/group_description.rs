//! The result of `Admin::describe_group`, for all types of group.

use std::collections::BTreeSet;

use crate::config::GroupProtocol;
use crate::coordinator::TopicPartition;
use crate::metadata::Broker;

/// The state and members of a group.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupDescription {
    /// The group id.
    pub id: String,
    /// The rebalance protocol. A share group has `Consumer`, because its coordinator also computes the
    /// assignment.
    pub protocol: GroupProtocol,
    /// Whether it is a share group (KIP-932).
    pub is_share_group: bool,
    /// The state, such as `Stable`, `PreparingRebalance` or `Reconciling`.
    pub state: String,
    /// The assignor in use. A classic group reports it only while it is stable.
    pub assignor: String,
    /// The broker that coordinates the group.
    pub coordinator: Broker,
    /// The group epoch (KIP-848).
    pub epoch: Option<i32>,
    /// The group epoch for which the target assignment was computed (KIP-848).
    pub target_epoch: Option<i32>,
    /// The members, sorted by id.
    pub members: Vec<GroupMember>,
}

/// A member of a group.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupMember {
    /// The member id.
    pub id: String,
    /// The `group.instance.id` of a static member.
    pub instance_id: Option<String>,
    /// The member's `client.id`.
    pub client_id: String,
    /// The address that it connects from, such as `/127.0.0.1`.
    pub host: String,
    /// The member's rebalance protocol, which can differ from the group's during a migration.
    pub protocol: GroupProtocol,
    /// The member epoch (KIP-848).
    pub epoch: Option<i32>,
    /// The partitions that it owns.
    pub assignment: BTreeSet<TopicPartition>,
    /// The partitions that it will own after reconciliation (KIP-848).
    pub target_assignment: Option<BTreeSet<TopicPartition>>,
}
