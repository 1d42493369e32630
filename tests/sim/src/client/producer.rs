//! Producers. An idempotent one pipelines its writes and retries each until it is acknowledged. A plain one
//! never retries and mostly uses acks=1, which leaves uncommitted tails on deposed leaders.

use std::collections::VecDeque;
use std::time::Duration;

use minikafka_history::RecordId;
use minikafka_model::batch::ProducerStamp;
use minikafka_model::{
    BrokerId, ErrorCode, Mono, ProducerEpoch, ProducerId, Sequence, TopicPartition, WallMs,
};
use minikafka_replication::{Acks, StreamId};

use crate::context::{ClientEvent, Context, Input, Observation, Timer};
use crate::coverage::Event;
use crate::message::{Message, Node, Write, WriteResult};
use crate::setup::ms;

const MAX_IN_FLIGHT: usize = 5;
const REQUEST_TIMEOUT: Duration = ms(1500);
/// How long a broker may wait for its followers.
const WRITE_TIMEOUT: Duration = ms(1000);
/// Shorter than a fetch over a delayed link, so that each fetch finds new records.
const BUSY_PAUSE_MS: u64 = 20;

/// What a producer writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Load {
    /// A few small batches per second.
    Light,
    /// The same, but some are larger than a follower's limit for one partition or for a response.
    MixedSizes,
    /// A hundred small batches per second.
    Busy,
}

pub(crate) struct Producer {
    next_id: RecordId,
    /// The stamp of the next write; `None` unless the producer is idempotent.
    next_stamp: Option<ProducerStamp>,
    /// How far the timestamps lie in the past.
    age_ms: i64,
    max_pause_ms: u64,
    connection: Option<(Node, StreamId)>,
    /// Oldest first. Responses are handled in this order, as on a Kafka connection.
    in_flight: VecDeque<(Write, Option<WriteResult>)>,
    last_progress: Mono,
    pub(crate) idle_until: Mono,
    /// How many more records to write.
    pub(crate) remaining: u32,
    pub(crate) load: Load,
    /// The last write that failed or got no response. A new partition's first writes do not count if they
    /// reach its leader before the metadata does.
    pub(crate) failure: Option<(RecordId, ErrorCode)>,
    has_reached_leader: bool,
}

impl Producer {
    pub(crate) fn new(cx: &Context, id: u16, idempotent: bool, age_ms: i64) -> Producer {
        let stamp =
            ProducerStamp { id: ProducerId(id.into()), epoch: ProducerEpoch(0), sequence: Sequence(0) };
        Producer {
            next_id: RecordId { producer: id, sequence: 0 },
            next_stamp: idempotent.then_some(stamp),
            age_ms,
            max_pause_ms: cx.pick(&[300, 600]),
            connection: None,
            in_flight: VecDeque::new(),
            last_progress: cx.now(),
            idle_until: cx.now(),
            remaining: if cx.workload.writes_continuously { u32::MAX } else { 0 },
            load: Load::Light,
            failure: None,
            has_reached_leader: false,
        }
    }

    pub(crate) fn is_idempotent(&self) -> bool {
        self.next_stamp.is_some()
    }

    pub(crate) fn is_finished(&self) -> bool {
        self.remaining == 0 && self.in_flight.is_empty()
    }

    /// Bumps the producer epoch and renumbers the writes in flight, after the cluster has lost its state.
    pub(crate) fn reset_sequence(&mut self) {
        let Some(next) = &mut self.next_stamp else { return };
        (next.epoch, next.sequence) = (ProducerEpoch(next.epoch.0 + 1), Sequence(0));
        for (write, _) in &mut self.in_flight {
            write.stamp = Some(*next);
            next.sequence.0 += 1;
        }
    }

    pub(crate) fn step(&mut self, cx: &Context, at: TopicPartition, brokers: &[BrokerId], input: &Input) {
        let current = self.connection.map(|(_, stream)| stream);
        match *input {
            Input::Timer(_) if !self.is_finished() => {
                if self.in_flight.is_empty() {
                    self.last_progress = cx.now();
                } else if cx.now().since(self.last_progress) > REQUEST_TIMEOUT {
                    self.failure = Some((self.in_flight[0].0.id, ErrorCode::RequestTimedOut));
                    self.disconnect();
                }
                match self.connection {
                    Some((leader, stream)) => self.write(cx, at, leader, stream),
                    None => cx.send(Node::Broker(cx.pick(brokers)), Message::FindLeader(at)),
                }
                let max_pause_ms = if self.load == Load::Busy { BUSY_PAUSE_MS } else { self.max_pause_ms };
                cx.after(cx.millis(1..max_pause_ms), Timer::Tick);
            }
            Input::Message(_, Message::Leader(leader)) if current.is_none() => {
                let (leader, stream) =
                    *self.connection.insert((Node::Broker(leader), StreamId(cx.next_id())));
                self.last_progress = cx.now();
                self.in_flight.iter_mut().for_each(|(_, result)| *result = None);
                self.send_from(0, cx, leader, stream);
                self.write(cx, at, leader, stream);
            }
            Input::Message(_, Message::Produced { stream, id, result }) if Some(stream) == current => {
                if let Some((_, slot)) = self.in_flight.iter_mut().find(|(write, _)| write.id == id) {
                    *slot = Some(result);
                }
                self.handle_responses(cx);
            }
            Input::Message(_, Message::StreamClosed { stream }) if Some(stream) == current => {
                self.disconnect();
            }
            _ => {}
        }
    }

    fn write(&mut self, cx: &Context, at: TopicPartition, leader: Node, stream: StreamId) {
        let (idempotent, sent) = (self.next_stamp.is_some(), self.in_flight.len());
        for _ in 0..if idempotent { cx.pick(&[1, 2, MAX_IN_FLIGHT]) } else { 1 } {
            // Like Kafka, a broker accepts any sequence from an unknown producer, so the first write goes alone.
            let first = self.in_flight.front().is_some_and(|(write, _)| write.id.sequence == 0);
            if first
                || self.in_flight.len() == MAX_IN_FLIGHT
                || self.remaining == 0
                || cx.now() < self.idle_until
            {
                break;
            }
            let write = Write {
                at,
                id: self.next_id,
                timestamp: WallMs(cx.clocks().wall.0 - self.age_ms),
                stamp: self.next_stamp,
                acks: if idempotent || (self.load != Load::Busy && cx.chance(25)) {
                    Acks::All
                } else {
                    Acks::Leader
                },
                padding: self.padding(cx),
                timeout: WRITE_TIMEOUT,
            };
            self.remaining -= 1;
            self.next_id.sequence += 1;
            self.in_flight.push_back((write, None));
            if let Some(stamp) = &mut self.next_stamp {
                stamp.sequence.0 += 1;
                if self.in_flight.len() == MAX_IN_FLIGHT {
                    cx.count(Event::FiveWritesInFlight);
                }
            }
            cx.observe(Observation::Client(at, ClientEvent::Sent { id: write.id, idempotent }));
        }
        self.send_from(sent, cx, leader, stream);
    }

    fn padding(&self, cx: &Context) -> usize {
        match cx.workload.fetch_max_bytes {
            Some(limit) if self.load == Load::MixedSizes && cx.chance(15) => {
                cx.count(Event::OversizedBatchSent);
                cx.pick(&[limit, 2 * limit])
            }
            _ => 0,
        }
    }

    /// Sends the writes from this position on. They arrive alone, in pairs or together.
    fn send_from(&self, first: usize, cx: &Context, leader: Node, stream: StreamId) {
        let writes: Vec<Write> = self.in_flight.range(first..).map(|(write, _)| *write).collect();
        let together =
            if writes.len() > 1 && cx.workload.gathers_writes { cx.pick(&[1, 2, MAX_IN_FLIGHT]) } else { 1 };
        for writes in writes.chunks(together) {
            cx.send(leader, Message::Produce { stream, writes: writes.to_vec() });
        }
    }

    fn handle_responses(&mut self, cx: &Context) {
        while let Some(&(write, Some(result))) = self.in_flight.front() {
            let report = |event| cx.observe(Observation::Client(write.at, event));
            match result {
                Ok(offset) if write.acks == Acks::All => report(ClientEvent::Acknowledged(offset, write.id)),
                Err((ErrorCode::NotEnoughReplicas, _)) if write.stamp.is_none() => {
                    report(ClientEvent::Rejected(write.id));
                }
                Err((ErrorCode::OutOfOrderSequenceNumber | ErrorCode::InvalidProducerEpoch, epoch)) => {
                    report(ClientEvent::OutOfSequence(write.id, epoch));
                }
                _ => {}
            }
            self.has_reached_leader |= !matches!(result, Err((ErrorCode::NotLeaderOrFollower, _)));
            if let Err((code, _)) = result {
                if self.has_reached_leader {
                    self.failure = Some((write.id, code));
                }
                return self.disconnect();
            }
            self.last_progress = cx.now();
            self.in_flight.pop_front();
        }
    }

    fn disconnect(&mut self) {
        self.connection = None;
        self.in_flight.retain(|(write, _)| write.stamp.is_some());
    }
}
