//! A producer's connection, by the rules of `broker/src/kafka/connection.rs`: writes overlap as far as the
//! window allows, and responses leave in order. The replica decides which writes must wait for their turn.

use std::collections::VecDeque;
use std::time::Duration;

use minikafka_history::RecordId;
use minikafka_log_manager::Runtime;
use minikafka_model::batch::Batch;
use minikafka_model::{ErrorCode, LeaderEpoch, Mono, Ticket};
use minikafka_replication::{
    Acks, ClientWrite, Produce, ProduceDone, Produced, StreamId, WriteWindow, Written,
};

use super::Broker;
use super::requests::{Parked, refusal_code};
use crate::context::Timer;
use crate::coverage::Event;
use crate::message::{Message, Node, Write, WriteResult};
use crate::records;
use crate::setup::ms;

/// How soon a write that waits for an epoch checkpoint is tried again.
pub(super) const HELD_WRITE_RETRY: Duration = ms(10);

pub(super) struct Connection {
    client: Node,
    window: WriteWindow,
    /// The writes that wait for the window.
    unread: VecDeque<Write>,
    /// Those that count in the window, but that the replica has not taken yet.
    admitted: Vec<Write>,
    /// Those that it has taken.
    started: VecDeque<Started>,
    /// When the last response left, which began the turn of the next write.
    responded_at: Mono,
}

struct Started {
    write: Write,
    /// [`minikafka_replication::Replica::leader_since`] at the append.
    leader_since: Option<LeaderEpoch>,
    state: State,
}

#[derive(Clone, Copy)]
enum State {
    Waiting,
    /// The provisional deadline of an early write has passed. It waits again in its turn.
    ExpiredEarly(Written),
    Done(WriteResult),
}

impl Broker {
    pub(super) fn receive_writes(&mut self, client: Node, stream: StreamId, writes: &[Write]) {
        let connection = self.connections.entry(stream).or_insert_with(|| Connection {
            client,
            window: WriteWindow::new(self.cx.now()),
            unread: VecDeque::new(),
            admitted: Vec::new(),
            started: VecDeque::new(),
            responded_at: self.cx.now(),
        });
        connection.unread.extend(writes);
        self.drive_connection(stream);
    }

    pub(super) fn complete_started_write(&mut self, stream: StreamId, id: RecordId, done: &ProduceDone) {
        let connection = self.connections.get_mut(&stream).expect("connections are never removed");
        let waiting =
            connection.started.iter_mut().find(|it| it.write.id == id && matches!(it.state, State::Waiting));
        waiting.expect("a write completes once").state = match (done, done.code()) {
            (ProduceDone::ExpiredEarly(written), _) => State::ExpiredEarly(*written),
            (_, ErrorCode::None) => State::Done(Ok(done.written().base_offset)),
            (_, code) => State::Done(Err((code, None))),
        };
        self.drive_connection(stream);
    }

    /// Sends responses and starts writes until neither is possible.
    pub(super) fn drive_connection(&mut self, stream: StreamId) {
        let mut connection = self.connections.remove(&stream).expect("connections are never removed");
        let now = self.cx.now();
        loop {
            self.send_responses(stream, &mut connection);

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

    fn send_responses(&mut self, stream: StreamId, connection: &mut Connection) {
        while self.is_gate_open()
            && let Some(first) = connection.started.front_mut()
        {
            match first.state {
                State::Waiting => return,
                State::ExpiredEarly(written) => {
                    let deadline = connection.responded_at.after(first.write.timeout);
                    first.state = self.resume_write(stream, first, written, deadline);
                }
                State::Done(result) => {
                    self.cx.send(connection.client, Message::Produced { stream, id: first.write.id, result });
                    connection.started.pop_front();
                    connection.window.finish(self.cx.now(), result.is_ok());
                    connection.responded_at = self.cx.now();
                }
            }
        }
    }

    fn resume_write(
        &mut self,
        stream: StreamId,
        started: &Started,
        written: Written,
        deadline: Mono,
    ) -> State {
        self.cx.count(Event::EarlyWriteResumed);
        let ticket = Ticket(self.cx.next_id());
        let since = started.leader_since.expect("writes wait only on a leader");
        let resumed = self.rt.get(started.write.at).and_then(|handle| {
            self.rt.update(&handle, |replica, _| {
                replica.resume_write(self.cx.now(), since, written, 0, ticket, deadline)
            })
        });
        match resumed {
            Some(Produced::Waiting(_)) => {
                self.parked.insert(ticket, Parked::Write { stream, id: started.write.id });
                State::Waiting
            }
            Some(Produced::Done(written)) => State::Done(Ok(written.base_offset)),
            Some(Produced::TooFewCopies(_)) => {
                State::Done(Err((ErrorCode::NotEnoughReplicasAfterAppend, None)))
            }
            Some(Produced::Refused(_)) | None => State::Done(Err((ErrorCode::NotLeaderOrFollower, None))),
        }
    }

    /// Returns whether the replica took any of the admitted writes.
    fn start_writes(&mut self, stream: StreamId, connection: &mut Connection) -> bool {
        let Some(first) = connection.admitted.first().copied() else { return false };
        let is_its_turn = connection.started.is_empty();
        let Some(handle) = self.rt.get(first.at) else {
            if is_its_turn {
                let state = State::Done(Err((ErrorCode::NotLeaderOrFollower, None)));
                let write = connection.admitted.remove(0);
                connection.started.push_back(Started { write, leader_since: None, state });
            }
            return is_its_turn;
        };

        let now = self.cx.clocks();
        let client_write = |(index, write): (usize, &Write)| {
            let batch =
                Batch::from_client(records::encode(write.id, write.timestamp, write.stamp, write.padding))
                    .and_then(|batch| batch.check(&handle.settings.borrow().rules, now.wall));
            let ticket = Ticket(self.cx.next_id());
            let produce = Produce {
                batch,
                acks: write.acks,
                required_isr: 0,
                ticket,
                deadline: now.mono.after(write.timeout),
            };
            (ticket, ClientWrite { produce, guard: None, is_early: index > 0 || !is_its_turn })
        };
        let (tickets, mut writes): (Vec<_>, Vec<_>) =
            connection.admitted.iter().enumerate().map(client_write).unzip();
        let leader_since = handle.replica.borrow().leader_since();
        let results = self.rt.update(&handle, |replica, out| replica.produce(now, &mut writes, out));

        let taken = results.len();
        if taken == 0 && is_its_turn {
            self.cx.count(Event::WriteHeldForCheckpoint);
            self.rt.timers.set(&self.cx, now.mono.after(HELD_WRITE_RETRY), Timer::HeldWrite(stream));
        }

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
            let state = match produced {
                Produced::Done(written) => State::Done(Ok(written.base_offset)),
                Produced::TooFewCopies(_) => {
                    State::Done(Err((ErrorCode::NotEnoughReplicasAfterAppend, None)))
                }
                Produced::Waiting(_) => {
                    self.parked.insert(ticket, Parked::Write { stream, id: write.id });
                    State::Waiting
                }
                Produced::Refused(refusal) => {
                    let epoch = handle.replica.borrow().leader().map(|(_, epoch)| epoch);
                    State::Done(Err((refusal_code(refusal), epoch)))
                }
            };
            connection.started.push_back(Started { write, leader_since, state });
            connection.window.risks_duplicates = write.acks == Acks::All && write.stamp.is_none();
        }
        taken > 0
    }
}
