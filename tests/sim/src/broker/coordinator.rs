//! Runs the production group coordinator on the broker's replica of the offsets partition.

use std::sync::Arc;

use bytes::Bytes;
use minikafka_coordinator::{
    Append, LeaderLog, Output, PartitionLog, Shard, ShardConfig, ShardError, read_step,
};
use minikafka_group::{GroupConfig, Groups, Request};
use minikafka_log_manager::Runtime;
use minikafka_model::group::OFFSETS_TOPIC;
use minikafka_model::{BrokerId, ErrorCode, Offset};
use minikafka_replication::StreamId;
use minikafka_storage::Log;

use super::Broker;
use super::runtime::{Handle, SimRuntime};
use crate::admin;
use crate::context::{Context, Observation, Timer};
use crate::coverage::Event;
use crate::message::{Message, Node};
use crate::setup::{Bug, NODE_CONFIG, ms};

pub(super) struct Coordinator {
    pub(super) shard: Shard<Groups, (Node, StreamId)>,
    /// The log as the shard last saw it.
    seen: Option<LeaderLog>,
}

impl Coordinator {
    pub(super) fn new(cx: &Context, broker: BrokerId) -> Coordinator {
        let config = ShardConfig {
            machine: Arc::new(GroupConfig::new(broker, Arc::clone(&NODE_CONFIG))),
            write_timeout: ms(500),
            seed: cx.random() as u64,
            seeded: if let Some(Bug::Coordinator(bug)) = cx.bug { Some(bug) } else { None },
        };
        Coordinator { shard: Shard::new(config), seen: None }
    }
}

pub(super) struct SimLog<'a> {
    pub(super) rt: &'a SimRuntime,
    pub(super) handle: Option<Handle>,
}

impl PartitionLog for SimLog<'_> {
    fn leader(&self) -> Option<LeaderLog> {
        LeaderLog::of(&self.handle.as_ref()?.replica.borrow(), usize::MAX)
    }

    fn read(&mut self, from: Offset) -> Result<Bytes, ShardError> {
        let handle = self.handle.as_ref().ok_or(ShardError::NotLeader)?;
        let reader = handle.replica.borrow().log().map(Log::reader).ok_or(ShardError::NotLeader)?;
        Ok(read_step(&reader, from)
            .inspect_err(|error| self.rt.logs.replica_error(self.rt, handle, error))?)
    }

    fn append(&mut self, append: Append) -> Result<(), ShardError> {
        let handle = self.handle.as_ref().ok_or(ShardError::NotLeader)?;
        self.rt.update(handle, |replica, out| append.to(replica, self.rt.now(), out))
    }
}

impl Broker {
    pub(super) fn submit_to_coordinator(&mut self, client: Node, stream: StreamId, request: Request) {
        let Some(Coordinator { shard, .. }) = &mut self.coordinator else { return };
        let hosted = admin::partition(&self.image, OFFSETS_TOPIC, 0).and_then(|at| self.rt.get(at));
        if shard.is_inactive()
            && let Some(hosted) = hosted
            && self.image.partition(hosted.at).is_some_and(|state| state.leader == Some(self.id))
        {
            if hosted.replica.borrow().expects_writes() {
                let result = Box::new(Err(ErrorCode::CoordinatorLoadInProgress));
                return self.cx.send(client, Message::GroupResponse { stream, epoch: None, result });
            }
            self.cx.observe(Observation::NotCoordinator(hosted.at));
        }
        shard.submit(self.cx.clocks(), &self.image, (client, stream), request);
    }

    /// Sends responses and schedules the next poll. Polls are late, as they are on a busy network thread.
    pub(super) fn drive_coordinator(&mut self, poll: bool) {
        let Some(Coordinator { shard, seen }) = &mut self.coordinator else { return };
        let at = admin::partition(&self.image, OFFSETS_TOPIC, 0);
        let mut log = SimLog { rt: &self.rt, handle: at.and_then(|at| self.rt.get(at)) };
        if poll {
            shard.poll(self.cx.clocks(), &self.image, &mut log);
            *seen = log.leader();
        }
        for output in shard.outputs() {
            match output {
                Output::Respond((client, stream), result) => {
                    let epoch = seen.map(|log| log.epoch);
                    self.cx.send(client, Message::GroupResponse { stream, epoch, result: Box::new(result) });
                }
                Output::Event(event) => self.cx.log(format_args!("broker {}: {event:?}", self.id)),
                Output::Loaded(_) => self.cx.count(Event::CoordinatorLoaded),
                Output::Unloaded(ShardError::Append(_)) => self.cx.count(Event::CoordinatorRolledBack),
                Output::Unloaded(error @ (ShardError::Replay(..) | ShardError::Encode(_))) => {
                    self.cx.exit(error);
                }
                Output::Unloaded(error) => self.cx.log(format_args!("broker {}: unloaded: {error}", self.id)),
            }
        }
        let now = self.cx.now();
        if let Some(wake) = if log.leader() == *seen { shard.next_wake() } else { Some(now) } {
            self.rt.timers.set(&self.cx, wake.max(now.after(ms(3))), Timer::Coordinator);
        }
    }
}
