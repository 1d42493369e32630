//! Dispatches the requests of clients, and serves consumers.

use minikafka_history::RecordId;
use minikafka_model::{ErrorCode, Offset, Ticket, TopicPartition};
use minikafka_replication::{
    ConsumerFetch, ConsumerFetchResult, Isolation, ProduceDone, ProduceRefusal, ReadLimit, StreamId,
};

use super::Broker;
use crate::context::Observation;
use crate::message::{Message, Node, ReadResult};
use crate::records;

/// A request that waits for the high watermark.
pub(super) enum Parked {
    Write { stream: StreamId, id: RecordId },
    Transactional { caller: Node, call: StreamId },
    Read { client: Node, at: TopicPartition, position: Offset },
}

pub(super) fn refusal_code(refusal: ProduceRefusal) -> ErrorCode {
    match refusal {
        ProduceRefusal::NotServed(reason) => reason.code(),
        ProduceRefusal::NotEnoughReplicas(_) => ErrorCode::NotEnoughReplicas,
        ProduceRefusal::NotWritten { .. } => ErrorCode::KafkaStorageError,
        ProduceRefusal::Producer { refusal, .. } => refusal.code(),
        other => unreachable!("a valid batch was rejected: {other:?}"),
    }
}

impl Broker {
    pub(super) fn receive_from_client(&mut self, client: Node, message: &Message) {
        match *message {
            Message::FindLeader(at) => {
                if let Some(leader) = self.image.partition(at).and_then(|state| state.leader) {
                    self.cx.send(client, Message::Leader(leader));
                }
            }
            Message::Produce { stream, ref writes } => self.receive_writes(client, stream, writes),
            Message::ConsumeCommitted { at, position } => self.consume_committed(client, at, position),
            Message::Consume { at, position } => self.consume(client, at, position),
            Message::ShareRequest { stream, ref request } => self.serve_share(client, stream, request),
            Message::StreamClosed { stream } => self.shares.disconnect(&self.cx, stream),
            Message::GroupRequest { stream, expires, ref request } if self.cx.now() < expires => {
                self.submit_to_coordinator(client, stream, (**request).clone());
            }
            _ => {}
        }
    }

    pub(super) fn complete_write(&mut self, ticket: Ticket, done: &ProduceDone) {
        match self.parked.remove(&ticket) {
            Some(Parked::Write { stream, id }) => self.complete_started_write(stream, id, done),
            Some(Parked::Transactional { caller, call }) => self.respond((caller, call), done.code()),
            _ => {}
        }
    }

    fn consume(&mut self, client: Node, at: TopicPartition, position: Offset) {
        let respond = |result| self.cx.send(client, Message::Consumed { position, result });
        let Some(handle) = self.rt.get(at) else { return respond(ReadResult::Failed) };
        let limit = ReadLimit { max_bytes: 4000, at_least_one: true };
        let request =
            ConsumerFetch { leader_epoch: None, position, last_epoch: None, follower_may_serve: true, limit };
        let response = handle.replica.borrow().consumer_fetch(&request, Isolation::ReadUncommitted);
        match response {
            ConsumerFetchResult::Read { plan, .. } => {
                respond(match plan.run(Isolation::ReadUncommitted, Some(&self.tail_cache)) {
                    Ok((read, _)) => ReadResult::Records {
                        records: read.batches.into_iter().flat_map(records::decode).collect(),
                        end: read.end,
                    },
                    Err(error) => {
                        self.rt.logs.replica_error(&self.rt, &handle, &error);
                        ReadResult::Failed
                    }
                });
            }
            ConsumerFetchResult::Empty { .. } => {
                let ticket = Ticket(self.cx.next_id());
                if handle.replica.borrow_mut().park(ticket, position) {
                    self.parked.insert(ticket, Parked::Read { client, at, position });
                }
            }
            ConsumerFetchResult::OutOfRange(bounds) => {
                if position > bounds.log_end {
                    self.cx.observe(Observation::BeyondLogEnd(at, position));
                }
                let leads = handle.replica.borrow().leads();
                respond(if leads {
                    ReadResult::OutOfRange { log_start: bounds.log_start }
                } else {
                    ReadResult::Failed
                });
            }
            _ => respond(ReadResult::Failed),
        }
    }

    pub(super) fn complete_read(&mut self, ticket: Ticket) {
        if let Some(Parked::Read { client, at, position }) = self.parked.remove(&ticket) {
            self.consume(client, at, position);
        }
    }
}
