//! The requests, responses and events of the group coordinator.
//!
//! The broker's handlers turn a Kafka request into one [`Request`] per group, and submit each to the
//! partition of `__consumer_offsets` that holds its group.

use std::net::IpAddr;

use minikafka_metadata::Requester;
use minikafka_model::batch::{Marker, ProducerStamp};
use minikafka_model::group::{GroupType, Rebalance};
use minikafka_model::{ErrorCode, LeaderEpoch, Offset, TopicId, TopicPartition};
use minikafka_wire::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
};
use minikafka_wire::consumer_offsets::SharePartitionState;
use minikafka_wire::heartbeat::HeartbeatRequest;
use minikafka_wire::join_group::{JoinGroupRequest, JoinGroupResponse};
use minikafka_wire::leave_group::LeavingMember;
use minikafka_wire::offset_commit::OffsetCommitRequest;
use minikafka_wire::offset_fetch::{FetchedGroupTopic, RequestGroup};
use minikafka_wire::share_group_heartbeat::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use minikafka_wire::sync_group::{SyncGroupRequest, SyncGroupResponse};

use crate::config::GroupConfig;
use crate::limits::MAX_STRING_BYTES;
use crate::share::{ShareOffset, StateRequest};

/// The first version of SyncGroup that must name the protocol and its type (KIP-559).
const SYNC_NAMES_PROTOCOL: i16 = 5;

/// The sender of a request.
#[derive(Debug, Clone)]
pub struct Caller {
    /// The client id from the request header.
    pub client_id: String,
    /// The client's address.
    pub address: IpAddr,
    /// The API version of the request.
    pub version: i16,
    /// The identity that ACLs are checked for, if the broker has an authorizer.
    pub requester: Option<Requester>,
}

impl Caller {
    /// Returns the caller for requests that the broker makes itself.
    pub fn broker() -> Caller {
        Caller { client_id: String::new(), address: [0; 4].into(), version: 0, requester: None }
    }

    /// Formats the address as Java does, for example `/10.0.0.1`.
    pub(crate) fn host(&self) -> String {
        format!("/{}", self.address.to_canonical())
    }
}

/// An operation on one group.
#[derive(Debug, Clone)]
pub struct Request {
    /// The group. A group id inside `body` is ignored.
    pub group_id: String,
    /// The sender.
    pub caller: Caller,
    /// The operation.
    pub body: Body,
}

/// The operations on a group.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum Body {
    /// JoinGroup.
    Join(JoinGroupRequest),
    /// SyncGroup.
    Sync(SyncGroupRequest),
    /// The Heartbeat of the classic protocol.
    Heartbeat(HeartbeatRequest),
    /// LeaveGroup.
    Leave(Vec<LeavingMember>),
    /// ConsumerGroupHeartbeat.
    ConsumerHeartbeat(ConsumerGroupHeartbeatRequest),
    /// OffsetCommit for partitions that exist. Each topic has both its name and its id.
    Commit(OffsetCommitRequest),
    /// TxnOffsetCommit, converted to an OffsetCommit. The transaction coordinator has verified the producer.
    TransactionalCommit(ProducerStamp, OffsetCommitRequest),
    /// Ends a transaction for all groups of the partition. See [`Request::marker`].
    Marker {
        /// The producer and the outcome.
        marker: Marker,
        /// Whether the marker raises the producer's epoch (KIP-890).
        v2: bool,
    },
    /// OffsetFetch.
    Fetch {
        /// The member and the partitions.
        request: RequestGroup,
        /// Whether to wait for commits that are being replicated, and to return UNSTABLE_OFFSET_COMMIT for
        /// partitions in which an open transaction has written an offset.
        require_stable: bool,
    },
    /// OffsetDelete, by topic name and partitions.
    DeleteOffsets(Vec<(String, Vec<i32>)>),
    /// DeleteGroups.
    Delete,
    /// Makes all members rebalance. Kafka has no such request; the lab uses it.
    Rebalance,
    /// ShareGroupHeartbeat.
    ShareHeartbeat(ShareGroupHeartbeatRequest),
    /// A partition leader loads or writes the state of a share group.
    ShareState {
        /// The partition.
        at: TopicPartition,
        /// The leader epoch of the coordinator in the sender's metadata. A coordinator at an earlier epoch
        /// may have stale state, and refuses the request.
        coordinator_epoch: LeaderEpoch,
        /// The operation.
        request: StateRequest,
    },
    /// DescribeShareGroupOffsets, for all partitions.
    ShareOffsets,
    /// AlterShareGroupOffsets, for partitions that exist.
    ResetShareOffsets(Vec<(TopicPartition, Offset)>),
    /// DeleteShareGroupOffsets.
    DeleteShareOffsets(Vec<TopicId>),
}

impl Body {
    /// The rebalance timeout, if the request states one.
    pub(crate) fn rebalance_timeout_ms(&self) -> Option<u64> {
        match self {
            Body::Join(request) => request.rebalance_timeout_ms.try_into().ok(),
            Body::ConsumerHeartbeat(request) => request.rebalance_timeout_ms.try_into().ok(),
            _ => None,
        }
    }
}

impl Request {
    /// Creates the request that writes a transaction marker.
    pub fn marker(marker: Marker, v2: bool) -> Request {
        Request { group_id: String::new(), caller: Caller::broker(), body: Body::Marker { marker, v2 } }
    }

    /// Runs the checks that come before the coordinator is looked up.
    ///
    /// # Errors
    /// Returns the error code if the request is invalid, whichever broker coordinates its group.
    pub fn validate(&self, config: &GroupConfig) -> Result<(), ErrorCode> {
        if self.group_id.len() > MAX_STRING_BYTES {
            return Err(ErrorCode::InvalidGroupId);
        }

        // The order of the arms decides which error a request with several faults gets.
        match &self.body {
            // Old clients store offsets under the empty group id, and a marker belongs to no group.
            Body::Commit(_) | Body::Fetch { .. } | Body::Delete | Body::Marker { .. } => Ok(()),
            Body::ConsumerHeartbeat(_) if !config.consumer_enabled() => Err(ErrorCode::UnsupportedVersion),
            Body::ConsumerHeartbeat(_) if self.group_id.trim().is_empty() => Err(ErrorCode::InvalidRequest),
            Body::ShareHeartbeat(heartbeat)
                if self.group_id.trim().is_empty() || heartbeat.member_id.trim().is_empty() =>
            {
                Err(ErrorCode::InvalidRequest)
            }
            Body::Sync(sync)
                if self.caller.version >= SYNC_NAMES_PROTOCOL
                    && (sync.protocol_type.is_none() || sync.protocol_name.is_none()) =>
            {
                Err(ErrorCode::InconsistentGroupProtocol)
            }
            _ if self.group_id.is_empty() => Err(ErrorCode::InvalidGroupId),
            Body::Join(join)
                if !config.classic_session_timeouts.contains(&join.session_timeout_ms.into()) =>
            {
                Err(ErrorCode::InvalidSessionTimeout)
            }
            _ => Ok(()),
        }
    }
}

/// The result of an operation. Each variant converts to its content with `try_into`.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Response {
    /// For [`Body::Join`].
    Join(JoinGroupResponse),
    /// For [`Body::Sync`].
    Sync(SyncGroupResponse),
    /// For [`Body::ConsumerHeartbeat`].
    ConsumerHeartbeat(ConsumerGroupHeartbeatResponse),
    /// For [`Body::ShareHeartbeat`].
    ShareHeartbeat(ShareGroupHeartbeatResponse),
    /// For [`Body::ShareState`]. A load returns the state.
    ShareState(Option<SharePartitionState>),
    /// For [`Body::ShareOffsets`].
    ShareOffsets(Vec<(TopicPartition, Option<ShareOffset>)>),
    /// For [`Body::Fetch`].
    Offsets(Vec<FetchedGroupTopic>),
    /// One code for each member, topic or partition of the request, in order.
    Codes(Vec<ErrorCode>),
    /// For the other operations.
    Done(()),
    /// An error that depends on changes which a failover could still undo. Unlike an `Err`, it is sent only
    /// after the preceding records are committed.
    Failed(ErrorCode),
}

/// Lets a handler take the content that it expects out of a [`Response`]. Any other variant is an error.
macro_rules! contents {
    ($($variant:ident($content:ty)),*) => {$(
        impl TryFrom<Response> for $content {
            type Error = ErrorCode;

            fn try_from(response: Response) -> Result<Self, ErrorCode> {
                match response {
                    Response::$variant(content) => Ok(content),
                    Response::Failed(code) => Err(code),
                    _ => Err(ErrorCode::UnknownServerError),
                }
            }
        }
    )*};
}

contents! {
    Join(JoinGroupResponse), Sync(SyncGroupResponse), ConsumerHeartbeat(ConsumerGroupHeartbeatResponse),
    Offsets(Vec<FetchedGroupTopic>), Codes(Vec<ErrorCode>), Done(()),
    ShareHeartbeat(ShareGroupHeartbeatResponse), ShareState(Option<SharePartitionState>),
    ShareOffsets(Vec<(TopicPartition, Option<ShareOffset>)>)
}

/// An event for the broker's log or metrics.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GroupEvent {
    /// The named group has a reason to rebalance.
    Rebalancing(String, Rebalance),
    /// A group has a new assignment.
    Assigned {
        /// The group id.
        group: String,
        /// The rebalance protocol.
        group_type: GroupType,
        /// The generation or assignment epoch.
        epoch: i32,
        /// The number of members.
        members: usize,
    },
    /// This many offsets were written.
    OffsetsCommitted(usize),
    /// This many offsets expired.
    OffsetsExpired(usize),
    /// The named group has lost this many offsets to `offsets.retention.minutes`. They count in
    /// `OffsetsExpired` too.
    GroupOffsetsExpired(String, usize),
    /// This many offsets were deleted.
    OffsetsDeleted(usize),
}

/// An error with a message, for the APIs that can carry one.
pub(crate) type Rejection = (ErrorCode, String);
