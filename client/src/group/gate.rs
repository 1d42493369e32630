//! Synchronizes the application with the background tasks. A record counts as processed once the application
//! polls for the next one, and partitions change only while no record is being processed.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use futures::StreamExt;
use futures::task::AtomicWaker;
use minikafka_model::Offset;
use tokio::sync::Notify;

use super::workers::Workers;
use crate::consumer::{Consumer, ConsumerRecord};
use crate::coordinator::Offsets;
use crate::error::Error;

/// How often liveness is checked within `max.poll.interval.ms`.
const CHECKS_PER_INTERVAL: u32 = 10;

#[derive(Default)]
struct State {
    closed: bool,
    /// The topic, partition and offset of the record that is being processed.
    processing: Option<(Arc<str>, i32, Offset)>,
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
    application: AtomicWaker,
    changed: Notify,
}

impl Gate {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Marks the previous record as processed and returns the next, if `may_deliver` and the gate is open.
    pub(super) fn poll(
        &self,
        consumer: &mut Consumer,
        may_deliver: bool,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<ConsumerRecord, Error>>> {
        let mut state = self.state();
        if state.closed || !state.polled {
            self.changed.notify_waiters();
        }
        state.processing = None;
        state.polled = true;

        let item =
            if state.closed || !may_deliver { Poll::Pending } else { consumer.poll_next_unpin(context) };
        match &item {
            Poll::Ready(Some(Ok(record))) => {
                state.processing = Some((record.topic.clone(), record.partition.0, record.offset));
            }
            Poll::Ready(_) => {}
            Poll::Pending => self.application.register(context.waker()),
        }
        item
    }

    pub(super) fn mark_processed(&self) {
        let mut state = self.state();
        state.processing = None;
        state.polled = true;
        self.changed.notify_waiters();
    }

    /// Keeps automatic commits from undoing the commit of the current record. A rebalance still waits.
    pub(super) fn mark_committed(&self, record: &ConsumerRecord) {
        if let Some((topic, partition, offset)) = &mut self.state().processing
            && (&*topic, *partition, *offset) == (&record.topic, record.partition.0, record.offset)
        {
            *offset = record.offset.next();
        }
    }

    pub(super) fn use_stored_offsets(&self) {
        self.state().stores_offsets = true;
    }

    pub(super) fn stores_offsets(&self) -> bool {
        self.state().stores_offsets
    }

    pub(super) fn mark_dropped(&self) {
        self.state().dropped = true;
        self.changed.notify_waiters();
    }

    /// Stops delivery and waits until the current record is processed.
    pub(super) async fn close(&self) {
        self.state().closed = true;
        self.wait_for(|state| state.processing.is_none() || state.dropped).await;
    }

    pub(super) fn open(&self) {
        self.state().closed = false;
        self.application.wake();
    }

    pub(super) fn is_dropped(&self) -> bool {
        self.state().dropped
    }

    /// Returns the positions without the records that are being processed.
    pub(super) fn processed(&self, workers: &Workers) -> Offsets {
        let state = self.state();
        let mut offsets = workers.processed();
        if let Some((topic, partition, offset)) = &state.processing
            && let Some(position) = offsets.get_mut(&(topic.to_string(), *partition))
        {
            position.offset = position.offset.min(*offset);
        }
        offsets
    }

    /// Returns when the application has not polled for `limit`.
    pub(super) async fn stalled(&self, limit: Duration) {
        let mut missed = 0;
        while missed < CHECKS_PER_INTERVAL {
            self.state().polled = false;
            // An application that is waiting for a record polls again when it is woken.
            self.application.wake();
            tokio::time::sleep(limit / CHECKS_PER_INTERVAL).await;
            missed = if self.state().polled { 0 } else { missed + 1 };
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
