//! A client of the group coordinator, with one request in flight.

use minikafka_group::{Body, Caller, Request, Response};
use minikafka_metadata::Image;
use minikafka_model::{BrokerId, ErrorCode, Mono, TopicPartition};
use minikafka_replication::StreamId;
use minikafka_wire::offset_commit::{CommitPartition, CommitTopic, OffsetCommitRequest};
use minikafka_wire::offset_fetch::RequestGroup;

use super::member::Member;
use crate::admin::ARCHIVE;
use crate::context::{Context, GroupObservation, Input, Observation, Timer};
use crate::message::{Message, Node};
use crate::setup::ms;

#[derive(Clone, Copy)]
struct Call {
    stream: StreamId,
    sent: Mono,
    expires: Mono,
}

pub(crate) struct GroupClient {
    pub(crate) group: &'static str,
    /// `None` for a client that only commits and fetches an offset.
    pub(crate) member: Option<Member>,
    /// Set at the end of the run, when the groups must settle.
    pub(crate) finishing: bool,
    /// Whether the last request succeeded after `finishing` was set.
    pub(crate) settled: bool,
    coordinator: Option<BrokerId>,
    call: Option<Call>,
}

impl GroupClient {
    /// A committer, one group of each protocol, and one that keeps migrating between them.
    pub(crate) fn workload() -> impl Iterator<Item = GroupClient> {
        let groups = [("classic", [true, true]), ("consumer", [false, false]), ("mixed", [true, false])];
        let members =
            groups.into_iter().flat_map(|(group, kinds)| kinds.map(|it| (group, Some(Member::new(it)))));
        members.chain([("offsets", None)]).map(|(group, member)| GroupClient {
            group,
            member,
            finishing: false,
            settled: false,
            coordinator: None,
            call: None,
        })
    }

    pub(crate) fn step(
        &mut self,
        cx: &Context,
        at: TopicPartition,
        brokers: &[BrokerId],
        image: &Image,
        input: Input,
    ) {
        match input {
            Input::Timer(_) => {
                if self.call.take_if(|call| call.expires < cx.now()).is_some() {
                    self.coordinator = None;
                }
                match self.coordinator {
                    None => cx.send(Node::Broker(cx.pick(brokers)), Message::FindLeader(at)),
                    Some(broker) if self.call.is_none() => self.send(cx, broker, image),
                    Some(_) => {}
                }
                let stalls = !self.finishing && cx.chance(1);
                cx.after(cx.millis(30..if stalls { 3000 } else { 150 }), Timer::Tick);
            }
            Input::Message(_, Message::Leader(broker)) => self.coordinator = Some(broker),
            Input::Message(_, Message::GroupResponse { stream, epoch, result }) => {
                let Some(call) = self.call.take_if(|call| call.stream == stream) else { return };
                if let Err(ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable) = *result {
                    self.coordinator = None;
                }
                let seen = match (&mut self.member, *result) {
                    (Some(member), result) => member.receive(cx, image, call.sent, result),
                    (None, Ok(Response::Codes(_))) => Some(GroupObservation::Committed(call.sent.0 as i64)),
                    (None, Ok(Response::Offsets(topics))) => Some(GroupObservation::Fetched(
                        topics.first().map_or(-1, |it| it.partitions[0].committed_offset),
                    )),
                    (None, _) => None,
                };
                self.settled = self.finishing && seen.is_some();
                if let Some((seen, epoch)) = seen.zip(epoch) {
                    cx.observe(Observation::Group { at, group: self.group, epoch, seen });
                }
            }
            _ => {}
        }
    }

    fn send(&mut self, cx: &Context, broker: BrokerId, image: &Image) {
        let body = match &mut self.member {
            Some(member) => member.next_request(cx, image, self.finishing),
            None if self.settled || (!self.finishing && cx.chance(50)) => {
                Body::Fetch { request: RequestGroup::default(), require_stable: cx.chance(30) }
            }
            None => {
                // The time serves as an offset that always increases.
                let partitions =
                    vec![CommitPartition { committed_offset: cx.now().0 as i64, ..Default::default() }];
                let topics = vec![CommitTopic { name: ARCHIVE.into(), partitions, ..Default::default() }];
                Body::Commit(OffsetCommitRequest { topics, ..Default::default() })
            }
        };
        let caller =
            Caller { client_id: "sim".into(), address: [127, 0, 0, 1].into(), version: 4, requester: None };
        let request = Box::new(Request { group_id: self.group.into(), caller, body });
        let (stream, expires) = (StreamId(cx.next_id()), cx.now().after(ms(1200)));
        self.call = Some(Call { stream, sent: cx.now(), expires });
        cx.send(Node::Broker(broker), Message::GroupRequest { stream, expires, request });
    }
}
