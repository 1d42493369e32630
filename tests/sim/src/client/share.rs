//! A member of a share group on one partition. It alternates between a fetch and its acknowledgements.

use minikafka_group::{Body, Caller, Request, Response};
use minikafka_metadata::Image;
use minikafka_model::group::OFFSETS_TOPIC;
use minikafka_model::{BrokerId, ErrorCode, LeaderEpoch, Mono, Offset, PartitionIndex, TopicPartition};
use minikafka_replication::StreamId;
use minikafka_wire::share_fetch::AcknowledgementBatch;
use minikafka_wire::share_group_heartbeat::ShareGroupHeartbeatRequest;

use crate::admin::ARCHIVE;
use crate::context::{Context, Input, Timer};
use crate::coverage::Event;
use crate::message::{Message, Node, ShareRequest, ShareResponse};
use crate::setup::{SHARE_GROUP, SHARE_LOCK, ms};

const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;

struct Connection {
    broker: BrokerId,
    stream: StreamId,
    session_epoch: i32,
    /// When the request in flight was sent.
    sent: Option<Mono>,
}

/// The records of the last fetch, each with its acknowledge type.
struct Held {
    records: Vec<(i64, i8)>,
    leader_epoch: LeaderEpoch,
    received: Mono,
    expires: Mono,
}

pub(crate) struct ShareClient {
    id: String,
    member_epoch: i32,
    next_heartbeat: Mono,
    connection: Option<Connection>,
    held: Option<Held>,
    /// Set at the end of the run, when every record must be settled.
    pub(crate) finishing: bool,
}

impl ShareClient {
    pub(crate) fn new(number: u16) -> ShareClient {
        let id = format!("member-{number}");
        ShareClient {
            id,
            member_epoch: 0,
            next_heartbeat: Mono(0),
            connection: None,
            held: None,
            finishing: false,
        }
    }

    pub(crate) fn step(&mut self, cx: &Context, at: TopicPartition, image: &Image, input: Input) {
        match input {
            Input::Timer(_) => {
                self.heartbeat(cx, image);
                let timed_out = |it: &Connection| it.sent.is_some_and(|sent| sent.after(ms(1500)) < cx.now());
                if self.connection.as_ref().is_some_and(timed_out) || (!self.finishing && cx.chance(1)) {
                    self.disconnect(cx);
                }
                self.send(cx, at, image);
                let stalls = !self.finishing && cx.chance(1);
                cx.after(cx.millis(5..if stalls { 2500 } else { 30 }), Timer::Tick);
            }
            Input::Message(_, Message::GroupResponse { result, .. }) => {
                if let Ok(Response::ShareHeartbeat(response)) = *result {
                    self.member_epoch = response.member_epoch;
                }
            }
            Input::Message(_, Message::ShareResponse { stream, response }) => {
                let Some(connection) = self.connection.as_mut().filter(|it| it.stream == stream) else {
                    return;
                };
                let Some(sent) = connection.sent.take() else { return };
                connection.session_epoch += 1;
                self.receive(cx, sent, response);
            }
            _ => {}
        }
    }

    fn heartbeat(&mut self, cx: &Context, image: &Image) {
        let offsets =
            image.topic_id(OFFSETS_TOPIC).map(|topic| TopicPartition { topic, partition: PartitionIndex(0) });
        let coordinator = offsets.and_then(|at| image.partition(at)?.leader);
        let Some(coordinator) = coordinator.filter(|_| self.next_heartbeat <= cx.now()) else { return };
        self.next_heartbeat = cx.now().after(ms(300));
        let body = Body::ShareHeartbeat(ShareGroupHeartbeatRequest {
            member_id: self.id.clone(),
            member_epoch: self.member_epoch,
            subscribed_topic_names: Some(vec![ARCHIVE.into()]),
            ..Default::default()
        });
        let request = Box::new(Request { group_id: SHARE_GROUP.into(), caller: Caller::broker(), body });
        let (stream, expires) = (StreamId(cx.next_id()), cx.now().after(ms(1000)));
        cx.send(Node::Broker(coordinator), Message::GroupRequest { stream, expires, request });
    }

    fn disconnect(&mut self, cx: &Context) {
        self.held = None;
        if let Some(Connection { broker, stream, .. }) = self.connection.take() {
            // A new connection has a new member, so a late request cannot take over its session.
            (self.id, self.member_epoch) = (format!("member-{}", cx.next_id()), 0);
            cx.send(Node::Broker(broker), Message::StreamClosed { stream });
        }
    }

    /// A member stays with a deposed leader until that fails.
    fn send(&mut self, cx: &Context, at: TopicPartition, image: &Image) {
        if self.connection.is_none() {
            let connect =
                |broker| Connection { broker, stream: StreamId(cx.next_id()), session_epoch: 0, sent: None };
            self.connection = image.partition(at).and_then(|state| state.leader).map(connect);
        }
        let Some(connection) = self.connection.as_mut().filter(|it| it.sent.is_none()) else { return };
        connection.sent = Some(cx.now());
        let mut acknowledgements = Vec::new();
        for &(offset, kind) in self.held.iter().flat_map(|held| &held.records) {
            if kind != RELEASE {
                cx.shares.borrow_mut().settling((0, Offset(offset)));
            }
            let batch = AcknowledgementBatch {
                first_offset: offset,
                last_offset: offset,
                acknowledge_types: vec![kind],
            };
            acknowledgements.push(batch);
        }
        let request = ShareRequest {
            at,
            member: self.id.clone(),
            session_epoch: connection.session_epoch,
            acknowledgements,
        };
        cx.send(
            Node::Broker(connection.broker),
            Message::ShareRequest { stream: connection.stream, request },
        );
    }

    fn receive(&mut self, cx: &Context, sent: Mono, response: ShareResponse) {
        match (response, self.held.take()) {
            (ShareResponse::Acquired(leader_epoch, ranges), _) => {
                // Some records are always released, and so reach the delivery limit.
                let decide = |offset| {
                    if offset % 50 == 0 {
                        RELEASE
                    } else {
                        cx.pick(&[ACCEPT, ACCEPT, ACCEPT, ACCEPT, RELEASE, REJECT])
                    }
                };
                let offsets = ranges.iter().flat_map(|it| it.first_offset..=it.last_offset);
                let records: Vec<_> = offsets.map(|offset| (offset, decide(offset))).collect();
                let (received, expires) = (cx.now(), sent.after(SHARE_LOCK));
                self.held =
                    (!records.is_empty()).then_some(Held { records, leader_epoch, received, expires });
            }
            (ShareResponse::Acknowledged(epoch, code), Some(held)) => {
                let mut history = cx.shares.borrow_mut();
                for (offset, kind) in held.records {
                    history.locked(
                        (0, Offset(offset)),
                        held.leader_epoch,
                        held.received..held.expires.min(sent),
                    );
                    if code == ErrorCode::None && kind != RELEASE {
                        history.settled((0, Offset(offset)), epoch, cx.now());
                        cx.count(Event::ShareRecordSettled);
                    }
                }
                if code == ErrorCode::InvalidRecordState {
                    cx.count(Event::ShareLockLost);
                }
            }
            _ => self.disconnect(cx),
        }
    }
}
