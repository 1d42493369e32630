//! The messages between simulated nodes.

use std::sync::Arc;

use minikafka_control::Command;
use minikafka_history::RecordId;
use minikafka_metadata::Position;
use minikafka_model::batch::ProducerStamp;
use minikafka_model::{
    BrokerEpoch, BrokerId, ControllerId, ErrorCode, LeaderEpoch, MetadataOffset, Mono, Offset,
    TopicPartition, WallMs,
};
use minikafka_quorum::{FeedEntry, FeedSnapshot};
use minikafka_replication::{Acks, FetchResponse, LeaderBounds, SessionRequest, StreamId};

use crate::records::Record;

/// A network address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Node {
    Broker(BrokerId),
    Controller(ControllerId),
    Client(u16),
}

/// A Produce request with one record.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Write {
    pub(crate) at: TopicPartition,
    pub(crate) id: RecordId,
    pub(crate) timestamp: WallMs,
    pub(crate) stamp: Option<ProducerStamp>,
    pub(crate) acks: Acks,
}

/// The offset of a write, or the error with the leader epoch of the broker that returned it.
pub(crate) type WriteResult = Result<Offset, (ErrorCode, Option<LeaderEpoch>)>;

#[derive(Debug, Clone)]
pub(crate) enum ReadResult {
    Records { records: Vec<Record>, end: Option<Offset> },
    OutOfRange { log_start: Offset },
    Failed,
}

/// One partition of a response to a follower.
#[derive(Debug, Clone)]
pub(crate) struct FetchedPartition {
    pub(crate) at: TopicPartition,
    pub(crate) generation: u64,
    /// The epoch of the request. Only the checker uses it.
    pub(crate) leader_epoch: LeaderEpoch,
    pub(crate) response: FetchResponse,
}

#[derive(Debug, Clone)]
pub(crate) enum FeedItem {
    Entry(Arc<FeedEntry>),
    Snapshot(FeedSnapshot),
    /// The offset after the last committed entry.
    Progress(MetadataOffset),
}

#[derive(Debug, Clone)]
pub(crate) enum Message {
    /// Tells either end that a stream is gone.
    StreamClosed {
        stream: StreamId,
    },

    // Between controllers.
    Raft(minikafka_raft::Message),
    PeerOpened,
    PeerClosed,

    // Between a broker and a controller.
    Request {
        call: u64,
        command: Box<Command>,
    },
    Response {
        call: u64,
        result: Box<Result<minikafka_control::Response, ErrorCode>>,
    },
    FollowMetadata {
        stream: StreamId,
        applied: Option<Position>,
    },
    Metadata {
        stream: StreamId,
        item: FeedItem,
    },

    // Between a follower and a leader.
    OpenStream {
        stream: StreamId,
        broker_epoch: BrokerEpoch,
    },
    Fetch {
        stream: StreamId,
        request: SessionRequest,
    },
    Fetched {
        stream: StreamId,
        partitions: Vec<FetchedPartition>,
    },
    GetBounds {
        stream: StreamId,
        at: TopicPartition,
        leader_epoch: LeaderEpoch,
        generation: u64,
    },
    Bounds {
        stream: StreamId,
        at: TopicPartition,
        generation: u64,
        bounds: Result<LeaderBounds, ErrorCode>,
    },

    // Between a client and a broker.
    FindLeader(TopicPartition),
    Leader(BrokerId),
    Produce {
        stream: StreamId,
        write: Write,
    },
    Produced {
        stream: StreamId,
        id: RecordId,
        result: WriteResult,
    },
    Consume {
        at: TopicPartition,
        position: Offset,
    },
    Consumed {
        position: Offset,
        result: ReadResult,
    },
    GroupRequest {
        stream: StreamId,
        /// When the client closes the connection, after which the request is not read.
        expires: Mono,
        request: Box<minikafka_group::Request>,
    },
    GroupResponse {
        stream: StreamId,
        /// The coordinator's leader epoch. Only the checker uses it.
        epoch: Option<LeaderEpoch>,
        result: Box<Result<minikafka_group::Response, ErrorCode>>,
    },
}

impl Message {
    /// The stream that carries the message. A stream delivers in order, and fails when it loses a message.
    pub(crate) fn stream(&self) -> Option<StreamId> {
        match self {
            Message::StreamClosed { stream }
            | Message::FollowMetadata { stream, .. }
            | Message::Metadata { stream, .. }
            | Message::OpenStream { stream, .. }
            | Message::Fetch { stream, .. }
            | Message::Fetched { stream, .. }
            | Message::GetBounds { stream, .. }
            | Message::Bounds { stream, .. }
            | Message::GroupRequest { stream, .. }
            | Message::GroupResponse { stream, .. }
            | Message::Produce { stream, .. }
            | Message::Produced { stream, .. } => Some(*stream),
            _ => None,
        }
    }
}
