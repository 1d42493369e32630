//! Keeps rebalances and automatic commits in step with the application.
//!
//! The Java client does both inside `poll()`, when no record is being processed. Here they run on other
//! tasks, so every poll of the group consumer passes this gate. A record counts as processed once the
//! application polls for the next one, and partitions change only while the gate is closed:
//!
//! ```text
//! application  ── processes offset 7 ──┤ polls, and waits         ├── next record ──
//! rebalancer        ▲ closes, and waits├ commits 8, revokes, opens┤
//! ```
//!
//! The gate also shows the membership task whether the application polls within `max.poll.interval.ms`.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use futures::StreamExt;
use futures::task::AtomicWaker;
use minikafka_model::Offset;
use tokio::sync::Notify;

use super::workers::Workers;
use crate::consumer::{Consumer, ConsumerRecord};
use crate::coordinator::{Commit, Commits};
use crate::error::Error;

/// How often liveness is checked within `max.poll.interval.ms`.
const CHECKS_PER_INTERVAL: u32 = 10;

/// The record that the application is processing.
struct Processing {
    topic: Arc<str>,
    partition: i32,
    /// The highest offset that an automatic commit may use for this partition. It is the record's offset, or
    /// the next one if the application has committed the record itself. It only caps the offset of an
    /// existing position, so it needs no topic id or leader epoch.
    offset: Offset,
}

#[derive(Default)]
struct State {
    /// Whether the rebalancer is changing the partitions, or waiting to. No record is delivered meanwhile.
    closed: bool,
    processing: Option<Processing>,
    /// Whether the stream was polled since the last liveness check.
    polled: bool,
    /// Whether the stream was dropped.
    dropped: bool,
    /// Whether a record counts as processed only when the application stores its offset.
    stores_offsets: bool,
}

#[derive(Default)]
pub(super) struct Gate {
    state: Mutex<State>,
    /// Wakes the task that waits for a record.
    application: AtomicWaker,
    /// Wakes [`Gate::close`] and [`Gate::resumed`].
    changed: Notify,
}

impl Gate {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Marks the previous record as processed. Then polls the next if the gate is open and `may_deliver`.
    pub(super) fn poll(
        &self,
        consumer: &mut Consumer,
        may_deliver: bool,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<ConsumerRecord, Error>>> {
        let mut state = self.state();
        // `close` waits only while the gate is closed, and `resumed` only while `polled` is false. In any
        // other state nobody is waiting, so most records need no notification.
        if state.closed || !state.polled {
            self.changed.notify_waiters();
        }
        state.processing = None;
        state.polled = true;

        let item =
            if state.closed || !may_deliver { Poll::Pending } else { consumer.poll_next_unpin(context) };
        match &item {
            Poll::Ready(Some(Ok(record))) => {
                state.processing = Some(Processing {
                    topic: record.topic.clone(),
                    partition: record.partition.0,
                    offset: record.offset,
                });
            }
            Poll::Ready(_) => {}
            Poll::Pending => self.application.register(context.waker()),
        }
        item
    }

    /// Marks the current record as processed without taking another. It is called when the stream returns an
    /// error of the group instead of a record, and when the consumer is closed.
    pub(super) fn mark_processed(&self) {
        let mut state = self.state();
        state.processing = None;
        state.polled = true;
        self.changed.notify_waiters();
    }

    /// Records that the application has committed the current record itself, so that automatic commits do not
    /// go back before it. A rebalance still waits for the next poll.
    pub(super) fn mark_committed(&self, record: &ConsumerRecord) {
        if let Some(current) = &mut self.state().processing
            && current.topic == record.topic
            && current.partition == record.partition.0
            && current.offset == record.offset
        {
            current.offset = record.offset.next();
        }
    }

    /// From now on, a record counts as processed only when the application stores its offset.
    pub(super) fn use_stored_offsets(&self) {
        self.state().stores_offsets = true;
    }

    pub(super) fn stores_offsets(&self) -> bool {
        self.state().stores_offsets
    }

    /// Records that the stream was dropped. No poll will follow, so a rebalance stops waiting. The current
    /// record stays unprocessed.
    pub(super) fn mark_dropped(&self) {
        self.state().dropped = true;
        self.changed.notify_waiters();
    }

    /// Stops delivery and waits until the current record is processed.
    pub(super) async fn close(&self) {
        debug_assert!(!self.state().closed, "one change of the partitions ends before the next begins");
        self.state().closed = true;
        self.wait_for(|state| state.processing.is_none() || state.dropped).await;
    }

    /// Resumes delivery after [`Gate::close`].
    pub(super) fn open(&self) {
        debug_assert!(self.state().closed, "the gate stays closed while the partitions change");
        self.state().closed = false;
        self.application.wake();
    }

    pub(super) fn is_dropped(&self) -> bool {
        self.state().dropped
    }

    /// Returns the offsets that are safe to commit: the consumer's positions, moved back to any record that
    /// is still being processed.
    pub(super) fn processed(&self, workers: &Workers) -> Commits {
        // Locked first, so that the stream cannot take another record while the positions are read.
        let state = self.state();
        let mut offsets = workers.processed();
        if let Some(Processing { topic, partition, offset }) = &state.processing
            && let Some(Commit { position, .. }) = offsets.get_mut(&(topic.to_string(), *partition))
        {
            position.offset = position.offset.min(*offset);
        }
        offsets
    }

    /// Waits until the application has not polled for `limit`. It checks a flag [`CHECKS_PER_INTERVAL`]
    /// times per `limit`, so that a poll need not read the clock.
    pub(super) async fn stalled(&self, limit: Duration) {
        let mut checks_without_poll = 0;
        while checks_without_poll < CHECKS_PER_INTERVAL {
            self.state().polled = false;
            // An application that is waiting for a record polls again when it is woken.
            self.application.wake();
            tokio::time::sleep(limit / CHECKS_PER_INTERVAL).await;
            checks_without_poll = if self.state().polled { 0 } else { checks_without_poll + 1 };
        }
    }

    /// Waits for the first poll after [`Gate::stalled`].
    pub(super) async fn resumed(&self) {
        self.wait_for(|state| state.polled).await;
    }

    async fn wait_for(&self, condition: fn(&State) -> bool) {
        loop {
            let changed = self.changed.notified();
            if condition(&self.state()) {
                return;
            }
            changed.await;
        }
    }
}

#[cfg(test)]
#[cfg(debug_assertions)]
mod tests {
    use super::*;

    #[tokio::test]
    #[should_panic(expected = "ends before the next begins")]
    async fn overlapping_changes_are_caught() {
        let gate = Gate::default();
        gate.close().await;
        gate.close().await;
    }
}
