//! Runs the production share partitions on the broker's replicas.

use std::collections::BTreeMap;

use minikafka_group::share::{
    Acknowledgements, FetchLimits, LogBatch, SessionKey, SessionPartition, ShareLeader, ShareOutput,
    ShareSettings, StartAt, StateCall, StateRequest,
};
use minikafka_group::{Body, Caller, Request, Response};
use minikafka_model::group::OFFSETS_TOPIC;
use minikafka_model::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicPartition};
use minikafka_replication::{ConsumerFetch, ConsumerFetchResult, ReadLimit, StreamId};
use minikafka_wire::share_fetch::AcquiredRecords;

use super::Broker;
use crate::context::{Context, Timer};
use crate::message::{Message, Node, ShareRequest, ShareResponse};
use crate::setup::{Bug, SHARE_DELIVERY_LIMIT, SHARE_GROUP, SHARE_LOCK, ms};

const SETTINGS: ShareSettings = ShareSettings {
    start_at: StartAt::Earliest,
    read_committed: false,
    lock_duration: SHARE_LOCK,
    delivery_limit: SHARE_DELIVERY_LIMIT,
    max_locks: 100,
    may_renew: true,
};

pub(super) struct Shares {
    leader: ShareLeader<(Node, StreamId, LeaderEpoch)>,
    calls: BTreeMap<StreamId, StateCall>,
}

impl Shares {
    pub(super) fn new(cx: &Context) -> Shares {
        let seeded = if let Some(Bug::Coordinator(bug)) = cx.bug { Some(bug) } else { None };
        Shares { leader: ShareLeader::new(usize::MAX, ms(700), seeded), calls: BTreeMap::new() }
    }

    pub(super) fn awaits(&self, stream: StreamId) -> bool {
        self.calls.contains_key(&stream)
    }

    pub(super) fn disconnect(&mut self, cx: &Context, stream: StreamId) {
        self.leader.disconnect(cx.now(), stream.0);
    }
}

impl Broker {
    pub(super) fn complete_share_call(&mut self, stream: StreamId, result: Result<Response, ErrorCode>) {
        let call = self.shares.calls.remove(&stream).expect("it is awaited");
        let epochs = self.rt.get(call.at).and_then(|it| it.replica.borrow().epoch_starts(call.leader_epoch));
        let result = match result.and_then(Response::try_into) {
            Ok(Some(_)) if epochs.is_none() => Err(ErrorCode::NotLeaderOrFollower),
            result => result,
        };
        self.shares.leader.complete_with(self.cx.now(), &call, result, &epochs.unwrap_or_default());
    }

    pub(super) fn serve_share(&mut self, client: Node, stream: StreamId, request: &ShareRequest) {
        let response = self.try_serve_share(client, stream, request).unwrap_or(Some(ShareResponse::Failed));
        if let Some(response) = response {
            self.cx.send(client, Message::ShareResponse { stream, response });
        }
    }

    fn try_serve_share(
        &mut self,
        client: Node,
        stream: StreamId,
        request: &ShareRequest,
    ) -> Result<Option<ShareResponse>, ErrorCode> {
        let (now, at) = (self.cx.now(), request.at);
        let key = SessionKey::new(Some(SHARE_GROUP), Some(&request.member), stream.0)?;
        self.shares.leader.enter(now, &key, request.session_epoch)?;
        let since = self.rt.get(at).and_then(|it| it.replica.borrow().leader_since());
        let epoch = since.ok_or(ErrorCode::NotLeaderOrFollower)?;
        if request.acknowledgements.is_empty() {
            self.shares.leader.change_session(now, &key, &[at], &[])?;
            return Ok(Some(ShareResponse::Acquired(epoch, self.acquire(&key, at, epoch)?)));
        }
        let acknowledgements = Acknowledgements::new(&request.acknowledgements, false)?;
        let waiter = (client, stream, epoch);
        self.shares.leader.acknowledge_records(
            now,
            SessionPartition { key: &key, at },
            Ok(epoch),
            &SETTINGS,
            &acknowledgements,
            waiter,
        );
        Ok(None)
    }

    fn acquire(
        &mut self,
        key: &SessionKey,
        at: TopicPartition,
        epoch: LeaderEpoch,
    ) -> Result<Vec<AcquiredRecords>, ErrorCode> {
        let (now, leader) = (self.cx.now(), &mut self.shares.leader);
        let Some((position, _)) =
            leader.read_position(now, SessionPartition { key, at }, epoch, &SETTINGS)?
        else {
            return Ok(Vec::new());
        };
        let handle = self.rt.get(at).expect("this broker leads it");
        let limit = ReadLimit { max_bytes: 4000, at_least_one: true };
        let fetch = ConsumerFetch {
            leader_epoch: None,
            position,
            last_epoch: None,
            follower_may_serve: false,
            limit,
        };
        let result =
            handle.replica.borrow().consumer_fetch(&fetch, minikafka_replication::Isolation::ReadUncommitted);
        let batches = match result {
            ConsumerFetchResult::Read { plan, .. } => {
                let read = plan
                    .run(minikafka_replication::Isolation::ReadUncommitted, None)
                    .inspect_err(|error| self.rt.logs.replica_error(&self.rt, &handle, error));
                LogBatch::split(read.or(Err(ErrorCode::KafkaStorageError))?.0.batches, &[])
            }
            ConsumerFetchResult::OutOfRange(bounds) => {
                leader.fit_to_log(now, SessionPartition { key, at }, epoch, bounds.log_start..bounds.log_end);
                Vec::new()
            }
            ConsumerFetchResult::Empty { .. } => Vec::new(),
            _ => return Err(ErrorCode::NotLeaderOrFollower),
        };
        let limits = FetchLimits {
            max_records: self.cx.pick(&[5, 40]),
            is_exact: false,
            batch_size: 10,
            has_records: false,
        };
        let ranges = leader
            .acquire_records(now, SessionPartition { key, at }, epoch, position, &batches, limits)
            .ranges;
        // The checker sees every delivery, even if the response is lost.
        for range in &ranges {
            for offset in range.first_offset..=range.last_offset {
                self.cx.shares.borrow_mut().delivered((0, Offset(offset)), range.delivery_count, epoch, now);
            }
        }
        Ok(ranges)
    }

    pub(super) fn drive_shares(&mut self) {
        self.shares.leader.tick(self.cx.now());
        for output in self.shares.leader.outputs().collect::<Vec<_>>() {
            match output {
                ShareOutput::Call(call) => self.call_share_coordinator(call),
                ShareOutput::Complete((client, stream, epoch), code) => {
                    let response = ShareResponse::Acknowledged(epoch, code);
                    self.cx.send(client, Message::ShareResponse { stream, response });
                }
            }
        }
        if let Some(wake) = self.shares.leader.next_wake() {
            self.rt.timers.set(&self.cx, wake, Timer::Shares);
        }
    }

    /// A call has no deadline, so that an old write can arrive after any later one.
    fn call_share_coordinator(&mut self, call: StateCall) {
        let offsets = self
            .image
            .topic_id(OFFSETS_TOPIC)
            .map(|topic| TopicPartition { topic, partition: PartitionIndex(0) });
        let state = offsets.and_then(|at| self.image.partition(at));
        let Some((coordinator, coordinator_epoch)) = state.and_then(|it| Some((it.leader?, it.leader_epoch)))
        else {
            return;
        };
        let load = StateRequest::Load { leader_epoch: call.leader_epoch, initial_offset: Offset(0) };
        let request = call.write.clone().map_or(load, StateRequest::Write);
        let body = Body::ShareState { at: call.at, coordinator_epoch, request };
        let request = Box::new(Request { group_id: SHARE_GROUP.into(), caller: Caller::broker(), body });
        let (stream, expires) = (StreamId(self.cx.next_id()), minikafka_model::Mono(u64::MAX));
        self.shares.calls.insert(stream, call);
        self.cx.send(Node::Broker(coordinator), Message::GroupRequest { stream, expires, request });
    }

    /// The share group's start offset in its only partition, if this broker is its coordinator.
    pub(crate) fn share_start_offset(&self) -> Option<Offset> {
        let groups = self.coordinator.as_ref()?.shard.machine().ok()?;
        let group = groups.summaries().find(|group| group.id == SHARE_GROUP)?;
        group.offsets.first().map(|(_, _, offsets)| Offset(offsets[0]))
    }
}
