//! Runs the production transaction coordinator, and a leader's verification of writes and markers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use minikafka_coordinator::{LeaderLog, Output, PartitionLog, Shard, ShardConfig, ShardError};
use minikafka_group as group;
use minikafka_log_manager::Runtime;
use minikafka_metadata::TRANSACTION_TOPIC;
use minikafka_model::batch::{Batch, BatchBuilder, CompressionType};
use minikafka_model::group::OFFSETS_TOPIC;
use minikafka_model::{BrokerId, ErrorCode, Mono, Offset, ProducerId, Ticket, TopicPartition};
use minikafka_replication::{
    Acks, ClientWrite, Produce, Produced, StreamId, TransactionRefusal, VerificationGuard, WriteMarker,
};
use minikafka_transaction::{
    AddMode, Body, EndCause, MarkerWrite, Producer, Request, Response, TransactionConfig, TransactionEvent,
    Transactions,
};
use minikafka_wire::offset_commit::{CommitPartition, CommitTopic, OffsetCommitRequest};

use super::Broker;
use super::coordinator::SimLog;
use super::produce::HELD_WRITE_RETRY;
use super::requests::{Parked, refusal_code};
use super::runtime::Handle;
use crate::admin::{ARCHIVE, partition};
use crate::committed;
use crate::context::{Context, Timer};
use crate::coverage::Event;
use crate::message::{Message, Node, TransactionRequest, TransactionalWrite};
use crate::setup::{Bug, ms};

type Caller = (Node, StreamId);
/// An error is the response. Otherwise the response has been arranged.
type Handled = Result<(), ErrorCode>;

pub(crate) struct TransactionService {
    /// The result of a marker has no caller.
    shard: Shard<Transactions, Option<Caller>>,
    /// The log as the shard last saw it.
    seen: Option<LeaderLog>,
    markers: BTreeMap<StreamId, MarkerWrite>,
    verifying: BTreeMap<StreamId, (Caller, TransactionalWrite, VerificationGuard)>,
}

impl TransactionService {
    pub(super) fn new(cx: &Context) -> TransactionService {
        // Each broker process has its own block of ids.
        let block = if cx.workload.has_transactions { cx.next_id() } else { 0 };
        let next_id = AtomicI64::new(block as i64 * 1000);
        let machine = TransactionConfig {
            max_timeout_ms: 10_000,
            id_expiration: ms(8000),
            max_hold: ms(200),
            marker_timeout: ms(700),
            producer_ids: Arc::new(move || Some(ProducerId(next_id.fetch_add(1, Ordering::Relaxed)))),
        };
        let seeded = if let Some(Bug::Coordinator(bug)) = cx.bug { Some(bug) } else { None };
        let shard = Shard::new(ShardConfig { machine, write_timeout: ms(500), seed: 0, seeded });
        TransactionService { shard, seen: None, markers: BTreeMap::new(), verifying: BTreeMap::new() }
    }

    /// Whether this broker is the coordinator, and every transaction that it knows is complete.
    pub(crate) fn is_idle(&self) -> bool {
        self.shard.machine().is_ok_and(|machine| machine.list().all(|(_, it)| !it.state.is_open()))
    }
}

impl Broker {
    pub(super) fn receive_transactional(&mut self, from: Node, message: Message) {
        if let Some((call, result)) = message.transaction_result() {
            self.complete_transactional(call, result.err().unwrap_or(ErrorCode::None));
        } else if let Message::TransactionRequest { stream, expires, request } = message
            && self.cx.now() < expires
        {
            let caller = (from, stream);
            let handled = match *request {
                TransactionRequest::Coordinator(request) => {
                    return self.submit_transactional(Some(caller), request);
                }
                TransactionRequest::Write(write) => self.verify(caller, write),
                TransactionRequest::Marker(write) => self.write_marker(caller, &write),
            };
            handled.unwrap_or_else(|code| self.respond(caller, code));
        }
    }

    fn submit_transactional(&mut self, caller: Option<Caller>, request: Request) {
        self.transactions.shard.submit(self.cx.clocks(), &self.image, caller, request);
    }

    pub(super) fn respond(&self, (to, call): Caller, code: ErrorCode) {
        let result = if code == ErrorCode::None { Ok(None) } else { Err(code) };
        self.cx.send(to, Message::TransactionResponse { call, result });
    }

    fn call_broker(&self, broker: BrokerId, request: TransactionRequest) -> StreamId {
        let (stream, request) = (StreamId(self.cx.next_id()), Box::new(request));
        self.cx.send(
            Node::Broker(broker),
            Message::TransactionRequest { stream, expires: Mono(u64::MAX), request },
        );
        stream
    }

    fn complete_transactional(&mut self, call: StreamId, code: ErrorCode) {
        if let Some(write) = self.transactions.markers.remove(&call) {
            self.submit_transactional(None, write.result(code));
        } else if code == ErrorCode::None {
            self.cx.after(self.cx.millis(0..self.cx.pick(&[1, 1, 1, 80])), Timer::Verified(call));
        } else if let Some((caller, ..)) = self.transactions.verifying.remove(&call) {
            self.respond(caller, code);
        }
    }

    fn hosted(&self, at: TopicPartition) -> Result<Handle, ErrorCode> {
        self.rt.get(at).ok_or(ErrorCode::NotLeaderOrFollower)
    }

    fn verify(&mut self, caller: Caller, write: TransactionalWrite) -> Handled {
        let TransactionalWrite { at, stamp, v2, .. } = write;
        let guard =
            self.hosted(at)?.replica.borrow_mut().begin_verification(stamp, v2).map_err(|it| it.code())?;
        if guard.is_ongoing() {
            return self.append_write(caller, &write, guard);
        }
        let coordinator =
            partition(&self.image, TRANSACTION_TOPIC, 0).and_then(|at| self.image.partition(at)?.leader);
        let body = Body::Add {
            producer: Producer { id: stamp.id, epoch: stamp.epoch },
            partitions: vec![at],
            mode: if v2 { AddMode::Implicit } else { AddMode::Verify },
            min_coordinator_epoch: guard.coordinator_epoch(),
        };
        let request = Request { transactional_id: Arc::clone(&write.transactional_id), body };
        let call = self.call_broker(
            coordinator.ok_or(ErrorCode::CoordinatorNotAvailable)?,
            TransactionRequest::Coordinator(request),
        );
        self.transactions.verifying.insert(call, (caller, write, guard));
        Ok(())
    }

    pub(super) fn append_verified(&mut self, call: StreamId) {
        if let Some((caller, write, guard)) = self.transactions.verifying.remove(&call)
            && let Err(code) = self.append_write(caller, &write, guard)
        {
            if code == ErrorCode::InvalidTxnState {
                self.cx.count(Event::LateWriteRejected);
            }
            self.respond(caller, code);
        }
    }

    fn append_write(
        &mut self,
        caller: Caller,
        write: &TransactionalWrite,
        guard: VerificationGuard,
    ) -> Handled {
        let (handle, now) = (self.hosted(write.at)?, self.cx.clocks());
        if Some(write.at) == partition(&self.image, OFFSETS_TOPIC, 0) {
            handle.replica.borrow().check_guard(guard).map_err(|it| it.code())?;
            return self.append_to_groups(caller, handle, offset_commit(write));
        }
        let (mut builder, id) = (BatchBuilder::new(), write.record.to_bytes());
        builder.set_transactional();
        let key = if write.key.is_some() { write.key.as_slice() } else { &id };
        builder.push(now.wall.0, Some(key), Some(&id), &[]);
        let bytes = builder.finish(CompressionType::None, Some(write.stamp)).expect("nothing is compressed");
        let batch =
            Batch::from_client(bytes).and_then(|it| it.check(&handle.settings.borrow().rules, now.wall));
        let (ticket, deadline) = self.ticket_and_deadline();
        let produce = Produce { batch, acks: Acks::All, required_isr: 0, ticket, deadline };
        let mut writes = vec![ClientWrite { produce, guard: Some(guard), is_early: false }];
        let Some(produced) = self.rt.update(&handle, |it, out| it.produce(now, &mut writes, out)).pop()
        else {
            let call = StreamId(self.cx.next_id());
            self.transactions.verifying.insert(call, (caller, write.clone(), guard));
            self.cx.after(HELD_WRITE_RETRY, Timer::Verified(call));
            return Ok(());
        };
        self.respond_or_wait(caller, ticket, produced)
    }

    fn write_marker(&mut self, caller: Caller, write: &MarkerWrite) -> Handled {
        let MarkerWrite { at, leader_epoch, marker, v2, .. } = *write;
        let (handle, now) = (self.hosted(at)?, self.cx.clocks());
        if handle.replica.borrow().leader() != Some((self.id, leader_epoch)) {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        if Some(at) == partition(&self.image, OFFSETS_TOPIC, 0) {
            handle.replica.borrow().check_marker(&marker, v2).map_err(|it| it.code())?;
            return self.append_to_groups(caller, handle, group::Request::marker(marker, v2));
        }
        let (ticket, deadline) = self.ticket_and_deadline();
        let write = WriteMarker { marker, v2, acks: Acks::All, ticket, deadline };
        let produced = self.rt.update(&handle, |replica, out| replica.write_marker(now, write, out));
        self.respond_or_wait(caller, ticket, produced)
    }

    fn append_to_groups(&mut self, caller: Caller, handle: Handle, request: group::Request) -> Handled {
        let groups = self.coordinator.as_mut().ok_or(ErrorCode::NotCoordinator)?;
        let mut log = SimLog { rt: &self.rt, handle: Some(handle) };
        groups.shard.submit_and_append(self.cx.clocks(), &self.image, &mut log, caller, request);
        Ok(())
    }

    fn ticket_and_deadline(&self) -> (Ticket, Mono) {
        (Ticket(self.cx.next_id()), self.cx.now().after(ms(500)))
    }

    fn respond_or_wait(
        &mut self,
        (caller, call): Caller,
        ticket: Ticket,
        produced: Result<Produced, TransactionRefusal>,
    ) -> Handled {
        match produced.map_err(|it| it.code())? {
            Produced::Done(_) => self.respond((caller, call), ErrorCode::None),
            Produced::TooFewCopies(_) => {
                self.respond((caller, call), ErrorCode::NotEnoughReplicasAfterAppend);
            }
            Produced::Waiting(_) => drop(self.parked.insert(ticket, Parked::Transactional { caller, call })),
            Produced::Refused(refusal) => return Err(refusal_code(refusal)),
        }
        Ok(())
    }

    pub(super) fn consume_committed(&self, client: Node, at: TopicPartition, position: Offset) {
        let Some(handle) = self.rt.get(at) else { return };
        let mut records = Vec::new();
        let fetched = committed::fetch(&handle.replica.borrow(), position, &mut records);
        match fetched {
            Ok(Some(end)) => self.cx.send(client, Message::ConsumedCommitted { position, end, records }),
            Ok(None) => {}
            Err(error) => self.rt.logs.replica_error(&self.rt, &handle, &error),
        }
    }

    /// Performs the coordinator's outputs and schedules its next poll.
    pub(super) fn drive_transactions(&mut self, poll: bool) {
        if !self.cx.workload.has_transactions {
            return;
        }
        let TransactionService { shard, seen, .. } = &mut self.transactions;
        let handle = partition(&self.image, TRANSACTION_TOPIC, 0).and_then(|at| self.rt.get(at));
        let (mut log, now) = (SimLog { rt: &self.rt, handle }, self.cx.now());
        if poll {
            shard.poll(self.cx.clocks(), &self.image, &mut log);
            *seen = log.leader();
        }
        if let Some(wake) = if log.leader() == *seen { shard.next_wake() } else { Some(now) } {
            self.rt.timers.set(&self.cx, wake.max(now.after(ms(3))), Timer::TransactionCoordinator);
        }
        for output in shard.outputs().collect::<Vec<_>>() {
            self.perform_transactional(output);
        }
    }

    fn perform_transactional(&mut self, output: Output<Transactions, Option<Caller>>) {
        match output {
            Output::Respond(Some((to, call)), Ok(Response::Producer(producer))) => {
                self.cx.send(to, Message::TransactionResponse { call, result: Ok(Some(producer)) });
            }
            Output::Respond(Some(caller), result) => {
                self.respond(
                    caller,
                    result.and_then(Response::codes).map_or_else(|code| code, |codes| codes[0]),
                );
            }
            Output::Event(TransactionEvent::WriteMarker(write)) => {
                let call = self.call_broker(write.leader, TransactionRequest::Marker(write.clone()));
                self.transactions.markers.insert(call, write);
            }
            Output::Event(TransactionEvent::Ended(_, cause)) => self.cx.count(match cause {
                EndCause::Committed => Event::TransactionCommitted,
                EndCause::Aborted => Event::TransactionAborted,
                EndCause::Fenced => Event::TransactionFenced,
                EndCause::TimedOut => Event::TransactionTimedOut,
            }),
            Output::Unloaded(error @ (ShardError::Replay(..) | ShardError::Encode(_))) => self.cx.exit(error),
            _ => {}
        }
    }
}

fn offset_commit(write: &TransactionalWrite) -> group::Request {
    let transaction = write.record.transaction;
    let partitions =
        vec![CommitPartition { committed_offset: transaction.number.into(), ..Default::default() }];
    let topics = vec![CommitTopic { name: ARCHIVE.into(), partitions, ..Default::default() }];
    group::Request {
        group_id: committed::group_of(transaction.producer),
        caller: group::Caller {
            client_id: "sim".into(),
            address: [127, 0, 0, 1].into(),
            version: 4,
            requester: None,
        },
        body: group::Body::TransactionalCommit(
            write.stamp,
            OffsetCommitRequest { topics, ..Default::default() },
        ),
    }
}
