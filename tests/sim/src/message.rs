//! The messages between simulated nodes.

use std::sync::Arc;
use std::time::Duration;

use minikafka_control::Command;
use minikafka_history::{RecordId, TransactionalRecord};
use minikafka_metadata::Position;
use minikafka_model::batch::ProducerStamp;
use minikafka_model::{
    BrokerEpoch, BrokerId, ControllerId, ErrorCode, Founding, LeaderEpoch, MetadataOffset, Mono, Offset,
    TopicPartition, WallMs,
};
use minikafka_quorum::{FeedEntry, FeedSnapshot};
use minikafka_replication::{Acks, FetchResponse, LeaderBounds, SessionRequest, StreamId};
use minikafka_transaction::{MarkerWrite, Producer};
use minikafka_wire::share_fetch::{AcknowledgementBatch, AcquiredRecords};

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
    /// Bytes that follow the id in the value.
    pub(crate) padding: usize,
    pub(crate) timeout: Duration,
}

/// The offset of a write, or the error with the leader epoch of the broker that returned it.
pub(crate) type WriteResult = Result<Offset, (ErrorCode, Option<LeaderEpoch>)>;

#[derive(Debug, Clone)]
pub(crate) enum ReadResult {
    Records { records: Vec<Record>, end: Option<Offset> },
    OutOfRange { log_start: Offset },
    Failed,
}

/// A Produce request with one record or, on the offsets partition, a TxnOffsetCommit.
#[derive(Debug, Clone)]
pub(crate) struct TransactionalWrite {
    pub(crate) transactional_id: Arc<str>,
    pub(crate) at: TopicPartition,
    pub(crate) stamp: ProducerStamp,
    pub(crate) record: TransactionalRecord,
    /// `None` for a key that no other record has.
    pub(crate) key: Option<u8>,
    pub(crate) v2: bool,
}

#[derive(Debug, Clone)]
pub(crate) enum TransactionRequest {
    Coordinator(minikafka_transaction::Request),
    Write(TransactionalWrite),
    Marker(MarkerWrite),
}

/// InitProducerId and EndTxn return the producer of the next transaction.
pub(crate) type TransactionResult = Result<Option<Producer>, ErrorCode>;

/// A ShareAcknowledge request or, without acknowledgements, a ShareFetch request.
#[derive(Debug, Clone)]
pub(crate) struct ShareRequest {
    pub(crate) at: TopicPartition,
    pub(crate) member: String,
    pub(crate) session_epoch: i32,
    pub(crate) acknowledgements: Vec<AcknowledgementBatch>,
}

/// Only the checker uses the leader epochs.
#[derive(Debug, Clone)]
pub(crate) enum ShareResponse {
    Acquired(LeaderEpoch, Vec<AcquiredRecords>),
    Acknowledged(LeaderEpoch, ErrorCode),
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
    Raft(Option<Founding>, minikafka_raft::Message),
    ChangeVoters(minikafka_raft::VoterChange),
    PeerOpened,
    PeerClosed,

    // Between a broker and a controller.
    /// This controller did not respond to the broker.
    Unreachable(ControllerId),
    Request {
        call: u64,
        founding: Option<Founding>,
        command: Box<Command>,
    },
    Response {
        call: u64,
        /// With an error: the epoch of the caller's id in the committed metadata.
        registered: Option<BrokerEpoch>,
        result: Box<Result<minikafka_control::Response, ErrorCode>>,
    },
    FollowMetadata {
        stream: StreamId,
        founding: Option<Founding>,
        applied: Option<Position>,
    },
    Metadata {
        stream: StreamId,
        item: FeedItem,
    },

    // Between a follower and a leader.
    StopAnnounced,
    StopPrepared {
        should_wait: bool,
    },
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
    /// Requests for one partition that the broker reads together.
    Produce {
        stream: StreamId,
        writes: Vec<Write>,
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
    ShareRequest {
        stream: StreamId,
        request: ShareRequest,
    },
    ShareResponse {
        stream: StreamId,
        response: ShareResponse,
    },
    ConsumeCommitted {
        at: TopicPartition,
        position: Offset,
    },
    ConsumedCommitted {
        position: Offset,
        end: Offset,
        records: Vec<(Offset, TransactionalRecord)>,
    },

    // Between a client or a broker and a broker.
    TransactionRequest {
        stream: StreamId,
        expires: Mono,
        request: Box<TransactionRequest>,
    },
    /// Requests in the same direction use another connection, and may overtake it.
    TransactionResponse {
        call: StreamId,
        result: TransactionResult,
    },
}

impl Message {
    /// The call and the result, if this can be the response to a [`TransactionRequest`].
    pub(crate) fn transaction_result(&self) -> Option<(StreamId, TransactionResult)> {
        match self {
            Message::TransactionResponse { call, result } => Some((*call, *result)),
            Message::GroupResponse { stream, result, .. } => match **result {
                Err(code) | Ok(minikafka_group::Response::Failed(code)) => Some((*stream, Err(code))),
                Ok(_) => Some((*stream, Ok(None))),
            },
            _ => None,
        }
    }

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
            | Message::TransactionRequest { stream, .. }
            | Message::GroupRequest { stream, .. }
            | Message::GroupResponse { stream, .. }
            | Message::ShareRequest { stream, .. }
            | Message::ShareResponse { stream, .. }
            | Message::Produce { stream, .. }
            | Message::Produced { stream, .. } => Some(*stream),
            _ => None,
        }
    }
}
