//! A producer's connection, by the rules of `broker/src/kafka/connection.rs`: writes overlap as far as the
//! window allows, one is refused only in its turn, and responses leave in order.

use std::collections::VecDeque;

use minikafka_history::RecordId;
use minikafka_log_manager::Runtime;
use minikafka_model::batch::Batch;
use minikafka_model::{ErrorCode, Ticket};
use minikafka_replication::{Acks, Produce, Produced, StreamId, WriteWindow};

use super::Broker;
use super::requests::{Parked, refusal_code};
use crate::coverage::Event;
use crate::message::{Message, Node, Write, WriteResult};
use crate::records;

pub(super) struct Connection {
    client: Node,
    window: WriteWindow,
    /// The writes that wait for the window.
    unread: VecDeque<Write>,
    /// Those that count in the window, but that the replica has not taken yet.
    admitted: Vec<Write>,
    /// Those that it has taken, each with its result once it has one.
    started: VecDeque<(RecordId, Option<WriteResult>)>,
}

impl Broker {
    pub(super) fn receive_writes(&mut self, client: Node, stream: StreamId, writes: &[Write]) {
        let connection = self.connections.entry(stream).or_insert_with(|| Connection {
            client,
            window: WriteWindow::new(self.cx.now()),
            unread: VecDeque::new(),
            admitted: Vec::new(),
            started: VecDeque::new(),
        });
        connection.unread.extend(writes);
        self.drive_connection(stream);
    }

    pub(super) fn complete_started_write(&mut self, stream: StreamId, id: RecordId, result: WriteResult) {
        let connection = self.connections.get_mut(&stream).expect("connections are never removed");
        let waiting =
            connection.started.iter_mut().find(|(started, result)| *started == id && result.is_none());
        waiting.expect("a write completes once").1 = Some(result);
        self.drive_connection(stream);
    }

    /// Sends responses and starts writes until neither is possible.
    pub(super) fn drive_connection(&mut self, stream: StreamId) {
        let mut connection = self.connections.remove(&stream).expect("connections are never removed");
        let now = self.cx.now();
        loop {
            while self.is_gate_open()
                && let Some(&(id, Some(result))) = connection.started.front()
            {
                connection.started.pop_front();
                connection.window.finish(now, result.is_ok());
                self.cx.send(connection.client, Message::Produced { stream, id, result });
            }

            // A write that waits for its turn keeps the connection from reading on.
            if connection.admitted.is_empty() {
                while !connection.unread.is_empty() && connection.window.try_start(now) {
                    connection.admitted.extend(connection.unread.pop_front());
                }
            }
            if !self.start_writes(stream, &mut connection) {
                break;
            }
        }
        self.connections.insert(stream, connection);
    }

    /// Returns whether the replica took any of the admitted writes.
    fn start_writes(&mut self, stream: StreamId, connection: &mut Connection) -> bool {
        let Some(first) = connection.admitted.first().copied() else { return false };
        let is_its_turn = connection.started.is_empty();
        let Some(handle) = self.rt.get(first.at) else {
            if is_its_turn {
                connection.admitted.remove(0);
                connection.started.push_back((first.id, Some(Err((ErrorCode::NotLeaderOrFollower, None)))));
            }
            return is_its_turn;
        };

        let now = self.cx.clocks();
        let produce = |write: &Write| {
            let batch =
                Batch::from_client(records::encode(write.id, write.timestamp, write.stamp, write.padding))
                    .and_then(|batch| batch.check(&handle.settings.borrow().rules, now.wall));
            let ticket = Ticket(self.cx.next_id());
            (ticket, Produce { batch, acks: write.acks, ticket, deadline: now.mono.after(write.timeout) })
        };
        let (tickets, mut produces): (Vec<_>, Vec<_>) = connection.admitted.iter().map(produce).unzip();
        let results = self.rt.update(&handle, |replica, out| {
            let early = replica.produce_early(now, &mut produces, out);
            if early.is_empty() && is_its_turn {
                return vec![replica.produce_verified(now, produces.remove(0), None, out)];
            }
            early
        });

        let taken = results.len();
        for ((write, ticket), produced) in connection.admitted.drain(..taken).zip(tickets).zip(results) {
            let produced = produced.expect("these producers use no transactions");
            if let Produced::Done(written) | Produced::Waiting(written) = &produced
                && written.duplicate
            {
                self.cx.count(Event::RetryDeduplicated);
            }
            if !connection.started.is_empty() {
                self.cx.count(Event::WriteAppendedEarly);
            }
            let result = match produced {
                Produced::Done(written) => Some(Ok(written.base_offset)),
                Produced::Waiting(_) => {
                    self.parked.insert(ticket, Parked::Write { stream, id: write.id });
                    None
                }
                Produced::Refused(refusal) => {
                    let epoch = handle.replica.borrow().leader().map(|(_, epoch)| epoch);
                    Some(Err((refusal_code(refusal), epoch)))
                }
            };
            connection.started.push_back((write.id, result));
            connection.window.risks_duplicates = write.acks == Acks::All && write.stamp.is_none();
        }
        taken > 0
    }
}
