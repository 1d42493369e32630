//! The in-memory entry of one transactional id. It writes each change of the transaction to the log, runs its
//! timers, and queues requests that arrive before the previous transaction is complete.
//!
//! `transition.rs` decides what a request does to the transaction. The entry carries that out over time:
//!
//! ```text
//! EndTxn arrives             The prepare record is written.
//! That record is committed   The outcome is final, so the markers are sent. The producer gets its response.
//! A partition is added       It belongs to the next transaction, so the request is held.
//! The last marker is in      The complete record is written, and the held requests run.
//! ```
//!
//! To *hold* a request is to let it wait in the entry. Kafka would fail it with CONCURRENT_TRANSACTIONS.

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

/// The most requests that may wait for one transaction to complete.
const MAX_HELD: usize = 128;

pub(crate) type Reply = Result<Outcome<Response>, ErrorCode>;

/// A request, and how long it may wait for the previous transaction.
pub(crate) struct Call {
    pub(crate) ticket: Ticket,
    pub(crate) body: Body,
    pub(crate) deadline: Mono,
}

/// One transactional id: its state, its timer, and the work that its prepared transaction waits for.
pub(crate) struct Entry {
    pub(crate) id: Arc<str>,
    /// The latest state, which may be uncommitted.
    pub(crate) transaction: Transaction,
    /// The log offset after this id's latest record, or the log end if the state was loaded. The state is
    /// committed once the high watermark reaches it.
    record_end: Offset,
    /// When an ongoing transaction times out, or an idle id expires.
    deadline: Mono,
    /// The markers being sent, from the commit of the prepare record until the transaction is complete.
    markers: Option<Markers>,
    /// The requests that wait for the prepared transaction to complete, in arrival order.
    held: Vec<Call>,
}

impl Entry {
    /// Wraps a state that is in the log. Its timer continues from the stored wall-clock time, so that a
    /// failover does not start a timeout again.
    pub(crate) fn new(
        cx: &TransactionContext,
        config: &TransactionConfig,
        id: Arc<str>,
        transaction: Transaction,
    ) -> Entry {
        let timer_start = match transaction.started {
            Some(started) if transaction.state.is_open() => started,
            _ => transaction.updated,
        };
        let elapsed = millis(cx.now.wall.0.saturating_sub(timer_start.0));
        let deadline = cx.now.mono.after(state_timeout(config, &transaction).saturating_sub(elapsed));

        Entry { id, transaction, record_end: cx.next_offset(), deadline, markers: None, held: Vec::new() }
    }

    /// Runs a request and stores what it has changed, or holds it until the prepared transaction completes.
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
                    self.complete_if_markers_written(cx, config);
                }
                return Ok(Outcome::Now(Response::Codes(Vec::new())));
            }
        };
        debug_assert!(
            !before.is_prepared() || self.transaction.state == before,
            "only its markers take a transaction out of a prepare state"
        );

        // An error is derived from the latest state, which a failover could still undo. So it becomes a
        // response that waits for that state to commit, like any other.
        let step = step.unwrap_or_else(|code| Step::Unchanged(Response::Failed(code)));
        let reply = match self.store_step(cx, config, before, step) {
            // Only this id's record matters. The uncommitted records of other ids need not delay the
            // response.
            Some(response) if self.is_committed(cx) => Ok(Outcome::Now(response)),
            Some(response) => Ok(Outcome::AfterCommit(response)),
            None => self.hold(call),
        };
        self.assert_invariants();
        reply
    }

    /// Writes a record if `step` has changed the transaction, whose state was `before`. Returns the response,
    /// or `None` if the request must wait for the markers.
    fn store_step(
        &mut self,
        cx: &mut TransactionContext,
        config: &TransactionConfig,
        before: TransactionState,
        step: Step,
    ) -> Option<Response> {
        debug_assert!(
            self.transaction.state == before || matches!(step, Step::Changed(_) | Step::Ended(..)),
            "every change of state is stored"
        );

        match step {
            Step::Unchanged(response) => Some(response),
            Step::Changed(response) => {
                self.store(cx);
                // The timeout counts from the first partition. Adding another does not extend it.
                if before != TransactionState::Ongoing {
                    self.deadline = cx.now.mono.after(state_timeout(config, &self.transaction));
                }
                Some(response)
            }
            Step::Ended(cause, response) => {
                self.store_outcome(cx, cause);
                response
            }
            Step::Wait => None,
        }
    }

    /// Parks a request until the prepared transaction completes, or refuses it if too many are waiting.
    fn hold(&mut self, call: Call) -> Reply {
        if self.held.len() == MAX_HELD {
            return Err(ErrorCode::ConcurrentTransactions);
        }
        self.held.push(call);
        Ok(Outcome::Parked)
    }

    /// Aborts a transaction that has timed out, sends the markers that are due, and fails the requests that
    /// have been held for too long.
    pub(crate) fn tick(&mut self, cx: &mut TransactionContext, config: &TransactionConfig) {
        let now = cx.now.mono;
        if self.transaction.state == TransactionState::Ongoing && self.deadline <= now {
            self.transaction.time_out(config);
            self.store_outcome(cx, EndCause::TimedOut);
        }

        // Until the prepare record is committed, a failover can lose it. The next coordinator could then
        // abort a transaction for which some partitions already have a commit marker.
        if self.transaction.state.is_prepared() && self.is_committed(cx) {
            let markers = self.markers.get_or_insert_with(|| Markers::new(self.record_end, now));
            markers.send(cx, &self.id, &mut self.transaction, config.marker_timeout);
            self.complete_if_markers_written(cx, config);
        }

        for call in self.held.extract_if(.., |call| call.deadline <= now) {
            cx.complete(call.ticket, Err(ErrorCode::ConcurrentTransactions));
        }
        self.assert_invariants();
    }

    /// Whether the id has been idle for `transactional.id.expiration.ms`, and may be deleted.
    pub(crate) fn is_expired(&self, now: Mono) -> bool {
        !self.transaction.state.is_open() && self.deadline <= now
    }

    /// When the entry needs a tick, or `None` if it waits only for the high watermark.
    pub(crate) fn next_wake(&self) -> Option<Mono> {
        if !self.transaction.state.is_prepared() {
            return Some(self.deadline);
        }

        // A prepared transaction neither times out nor expires.
        let marker_retry = self.markers.as_ref().map(|markers| markers.wake);
        let hold_timeout = self.held.first().map(|call| call.deadline);
        marker_retry.into_iter().chain(hold_timeout).min()
    }

    /// The high watermark that will commit the prepare record, if the transaction is prepared and has not
    /// started to send its markers.
    pub(crate) fn awaited_high_watermark(&self) -> Option<Offset> {
        if self.transaction.state.is_prepared() && !self.is_marking() { Some(self.record_end) } else { None }
    }

    /// Whether markers are being sent.
    pub(crate) fn is_marking(&self) -> bool {
        self.markers.is_some()
    }

    /// Whether the latest record of this id is below the high watermark.
    fn is_committed(&self, cx: &TransactionContext) -> bool {
        self.record_end <= cx.high_watermark
    }

    /// Completes the transaction if no partition still lacks its marker, and runs the held requests.
    fn complete_if_markers_written(&mut self, cx: &mut TransactionContext, config: &TransactionConfig) {
        if !self.transaction.partitions.is_empty() {
            return;
        }

        self.markers = None;
        self.transaction.complete();
        self.store(cx);
        self.deadline = cx.now.mono.after(config.id_expiration);

        // A held request may end the next transaction, in which case a later one can be held again.
        for call in mem::take(&mut self.held) {
            let ticket = call.ticket;
            let reply = self.handle(cx, config, call);
            cx.complete(ticket, reply);
        }
    }

    /// Writes the prepare record, and reports why the transaction ended.
    fn store_outcome(&mut self, cx: &mut TransactionContext, cause: EndCause) {
        debug_assert!(self.transaction.state.is_prepared(), "a transaction ends through a prepare state");
        self.store(cx);
        cx.emit(TransactionEvent::Ended(Arc::clone(&self.id), cause));
    }

    /// Writes the latest state, and notes the high watermark that will commit it.
    fn store(&mut self, cx: &mut TransactionContext) {
        debug_assert!(!self.is_marking(), "the prepare record stays the id's last while markers are sent");

        self.transaction.updated = cx.now.wall;
        record::write(cx, &self.id, Some(&self.transaction));
        self.record_end = cx.next_offset();
    }

    /// Checks that only a prepared transaction has markers or held requests. Nothing but its completion stops
    /// the markers and runs those requests, so in any other state they would be left behind.
    fn assert_invariants(&self) {
        let is_prepared = self.transaction.state.is_prepared();
        debug_assert!(is_prepared || !self.is_marking(), "only a prepared transaction sends markers");
        debug_assert!(is_prepared || self.held.is_empty(), "requests wait only for a prepared transaction");
    }
}

/// How long an id may stay in its state: the transaction timeout while one is open, and otherwise the time
/// until an idle id expires.
fn state_timeout(config: &TransactionConfig, transaction: &Transaction) -> Duration {
    if transaction.state.is_open() { millis(transaction.timeout_ms.into()) } else { config.id_expiration }
}

/// Converts milliseconds. A negative count, as after the wall clock was set back, gives zero.
fn millis(count: i64) -> Duration {
    Duration::from_millis(count.try_into().unwrap_or(0))
}

#[cfg(test)]
#[cfg(debug_assertions)]
mod tests {
    use super::*;
    use crate::state::Producer;

    #[test]
    #[should_panic(expected = "only a prepared transaction sends markers")]
    fn markers_without_an_outcome_are_noticed() {
        let entry = Entry {
            id: "id".into(),
            transaction: Transaction::new(Producer::new(1, 0), 1000, None),
            record_end: Offset(1),
            deadline: Mono(0),
            markers: Some(Markers::new(Offset(1), Mono(0))),
            held: Vec::new(),
        };
        entry.assert_invariants();
    }
}
