//! One transactional id in memory: stores its transitions, holds early requests and runs its timers.

use std::mem;
use std::sync::Arc;
use std::time::Duration;

use minikafka_coordinator::Outcome;
use minikafka_model::{ErrorCode, Mono, Offset, Ticket};

use crate::markers::Markers;
use crate::message::{Body, EndCause, Response, TransactionConfig, TransactionContext, TransactionEvent};
use crate::record;
use crate::state::{Transaction, TransactionState};
use crate::transition::Step;

/// The requests that may wait for one transaction to complete.
const MAX_HELD: usize = 128;

pub(crate) type Reply = Result<Outcome<Response>, ErrorCode>;

/// A request, and how long it may wait for the previous transaction.
pub(crate) struct Call {
    pub(crate) ticket: Ticket,
    pub(crate) body: Body,
    pub(crate) deadline: Mono,
}

pub(crate) struct Entry {
    pub(crate) id: Arc<str>,
    pub(crate) transaction: Transaction,
    /// The high watermark at which this state is committed.
    written: Offset,
    /// When an ongoing transaction times out, or an idle id expires.
    deadline: Mono,
    /// Present from the commit of the prepare record until the transaction is complete.
    markers: Option<Markers>,
    /// In arrival order.
    held: Vec<Call>,
}

impl Entry {
    /// Wraps a state that is in the log. Its timer continues from the stored wall-clock time.
    pub(crate) fn new(
        cx: &TransactionContext,
        config: &TransactionConfig,
        id: Arc<str>,
        transaction: Transaction,
    ) -> Entry {
        let since =
            transaction.started.filter(|_| transaction.state.is_open()).unwrap_or(transaction.updated);
        let remaining =
            lifetime(config, &transaction).saturating_sub(millis(cx.now.wall.0.saturating_sub(since.0)));
        let deadline = cx.now.mono.after(remaining);
        Entry { id, transaction, written: cx.next_offset(), deadline, markers: None, held: Vec::new() }
    }

    pub(crate) fn handle(
        &mut self,
        cx: &mut TransactionContext,
        config: &TransactionConfig,
        call: Call,
    ) -> Reply {
        let before = self.transaction.state;
        let step = match call.body {
            Body::Init { timeout_ms, current } => self.transaction.init(config, timeout_ms, current),
            Body::Add { producer, ref partitions, mode, .. } => {
                self.transaction.add(cx, producer, partitions, mode)
            }
            Body::End { producer, commit, v2 } => self.transaction.end(config, producer, commit, v2),
            Body::MarkerResult(write, code) => {
                if let Some(markers) = &mut self.markers {
                    markers.receive(cx, &mut self.transaction, &write, code);
                    self.complete_if_marked(cx, config);
                }
                return Ok(Outcome::Now(Response::Codes(Vec::new())));
            }
        };
        let response = match step.unwrap_or_else(|code| Step::Read(Response::Failed(code))) {
            Step::Read(response) => Some(response),
            Step::Changed(response) => {
                self.store(cx);
                if before != TransactionState::Ongoing {
                    self.deadline = cx.now.mono.after(lifetime(config, &self.transaction));
                }
                Some(response)
            }
            Step::Ended(cause, response) => {
                self.store_outcome(cx, cause);
                response
            }
            Step::Wait => None,
        };
        match response {
            Some(response) if self.written <= cx.high_watermark => Ok(Outcome::Now(response)),
            Some(response) => Ok(Outcome::AfterCommit(response)),
            None if self.held.len() == MAX_HELD => Err(ErrorCode::ConcurrentTransactions),
            None => {
                self.held.push(call);
                Ok(Outcome::Parked)
            }
        }
    }

    /// Reacts to the time, the high watermark and the metadata.
    pub(crate) fn tick(&mut self, cx: &mut TransactionContext, config: &TransactionConfig) {
        let now = cx.now.mono;
        if self.transaction.state == TransactionState::Ongoing && self.deadline <= now {
            self.transaction.time_out(config);
            self.store_outcome(cx, EndCause::TimedOut);
        }
        if self.transaction.state.is_prepared() && self.written <= cx.high_watermark {
            let markers = self.markers.get_or_insert_with(|| Markers::new(self.written, now));
            markers.send(cx, &self.id, &mut self.transaction, config.marker_timeout);
            self.complete_if_marked(cx, config);
        }
        for call in self.held.extract_if(.., |call| call.deadline <= now) {
            cx.complete(call.ticket, Err(ErrorCode::ConcurrentTransactions));
        }
    }

    pub(crate) fn is_expired(&self, now: Mono) -> bool {
        !self.transaction.state.is_open() && self.deadline <= now
    }

    /// When the entry needs a tick.
    pub(crate) fn wake(&self) -> Option<Mono> {
        if !self.transaction.state.is_prepared() {
            return Some(self.deadline);
        }
        self.markers.iter().map(|it| it.wake).chain(self.held.first().map(|it| it.deadline)).min()
    }

    /// The high watermark at which the entry needs a tick.
    pub(crate) fn awaited(&self) -> Option<Offset> {
        (self.transaction.state.is_prepared() && self.markers.is_none()).then_some(self.written)
    }

    pub(crate) fn is_marking(&self) -> bool {
        self.markers.is_some()
    }

    fn complete_if_marked(&mut self, cx: &mut TransactionContext, config: &TransactionConfig) {
        if !self.transaction.partitions.is_empty() {
            return;
        }
        self.markers = None;
        self.transaction.complete();
        self.store(cx);
        self.deadline = cx.now.mono.after(config.id_expiration);
        for call in mem::take(&mut self.held) {
            let ticket = call.ticket;
            let reply = self.handle(cx, config, call);
            cx.complete(ticket, reply);
        }
    }

    fn store_outcome(&mut self, cx: &mut TransactionContext, cause: EndCause) {
        self.store(cx);
        cx.emit(TransactionEvent::Ended(Arc::clone(&self.id), cause));
    }

    fn store(&mut self, cx: &mut TransactionContext) {
        self.transaction.updated = cx.now.wall;
        record::write(cx, &self.id, Some(&self.transaction));
        self.written = cx.next_offset();
    }
}

/// How long an id may stay in its state.
fn lifetime(config: &TransactionConfig, transaction: &Transaction) -> Duration {
    if transaction.state.is_open() { millis(transaction.timeout_ms.into()) } else { config.id_expiration }
}

fn millis(count: i64) -> Duration {
    Duration::from_millis(count.try_into().unwrap_or(0))
}
