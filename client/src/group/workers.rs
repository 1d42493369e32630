//! Tracks which partitions have their own stream, and the record that each stream's worker is processing.
//!
//! A *worker* is the application's task that reads one `PartitionStream`. A commit does not include the
//! record that a worker is processing, and a revocation waits until that record is finished.
//!
//! An assigned partition without a stream is *offered*: it is queued until `PartitionStreams` takes it and
//! yields a new stream for it. A consumer with a single stream never takes an offer.
//!
//! ```text
//! assigned ──► offered ──► reading ──► ending ──► removed
//!                 ▲           │      (revoked; waits for the current record)
//!                 └─ dropped ─┘
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use futures::task::AtomicWaker;
use minikafka_model::Offset;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::consumer::{NextRecord, PartitionKey, Positions, key_of};
use crate::coordinator::{Commit, Commits, Partitions};

/// Identifies one stream of a partition. A partition gets a new stream if its previous one is dropped.
#[derive(Debug)]
pub(super) struct StreamId {
    /// The topic and the partition.
    pub(super) key: PartitionKey,
    number: u64,
}

/// The state of one assigned partition's stream.
#[derive(Default)]
struct Worker {
    /// The number of the partition's stream, while it has one.
    stream: Option<u64>,
    /// The offset of the record that is being processed.
    processing: Option<Offset>,
    /// Whether the partition is being revoked or is lost. Its stream ends at the next poll.
    is_ending: bool,
    /// Wakes a stream that waits for a record, so that it can end.
    waker: Option<Waker>,
}

impl Worker {
    fn end(&mut self) {
        self.is_ending = true;
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }
}

#[derive(Default)]
struct State {
    workers: BTreeMap<PartitionKey, Worker>,
    /// The partitions without a stream, and when each may get one.
    offers: BTreeSet<(Instant, PartitionKey)>,
    /// The number of the newest stream.
    last_number: u64,
}

impl State {
    /// The worker of this stream, unless the stream has been abandoned or its partition removed.
    fn worker(&mut self, id: &StreamId) -> Option<&mut Worker> {
        self.workers.get_mut(&id.key).filter(|worker| worker.stream == Some(id.number))
    }
}

/// The result of [`Workers::next_offer`].
pub(super) enum Offer {
    /// A partition gets this new stream.
    Now(StreamId),
    /// The next offer is due at this time, when the backoff for a dropped stream ends.
    At(Instant),
    /// No partition needs a stream.
    None,
}

/// The workers of all assigned partitions.
pub(super) struct Workers {
    /// Lock order: this lock is taken before that of `positions`.
    state: Mutex<State>,
    positions: Positions,
    /// Wakes `PartitionStreams` when a partition is offered.
    application: AtomicWaker,
    /// Signals that a worker may have finished.
    pub(super) finished: Notify,
}

impl Workers {
    pub(super) fn new(positions: Positions) -> Workers {
        Workers {
            state: Mutex::default(),
            positions,
            application: AtomicWaker::new(),
            finished: Notify::new(),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Offers newly assigned partitions.
    pub(super) fn add(&self, partitions: &Partitions) {
        let now = Instant::now();
        let mut state = self.state();
        for key in keys(partitions) {
            state.workers.insert(key.clone(), Worker::default());
            state.offers.insert((now, key));
        }
        self.application.wake();
    }

    /// Takes the next partition that needs a stream.
    pub(super) fn next_offer(&self, context: &Context<'_>) -> Offer {
        self.application.register(context.waker());
        let state = &mut *self.state();
        if let Some((due, _)) = state.offers.first()
            && *due > Instant::now()
        {
            return Offer::At(*due);
        }

        let Some((_, key)) = state.offers.pop_first() else { return Offer::None };
        state.last_number += 1;
        state.workers.insert(key.clone(), Worker { stream: Some(state.last_number), ..Worker::default() });
        Offer::Now(StreamId { key, number: state.last_number })
    }

    /// Marks a stream's previous record as processed and, if `may_deliver`, returns the next.
    pub(super) fn poll(&self, id: &StreamId, may_deliver: bool, context: &mut Context<'_>) -> NextRecord {
        let mut state = self.state();
        let Some(worker) = state.worker(id) else { return Poll::Ready(None) };
        worker.processing = None;
        if worker.is_ending {
            self.finished.notify_waiters();
            return Poll::Ready(None);
        }

        let item = if may_deliver { self.positions.poll_partition(&id.key, context) } else { Poll::Pending };
        match &item {
            Poll::Ready(Some(Ok(record))) => worker.processing = Some(record.offset),
            Poll::Ready(_) => {}
            Poll::Pending => worker.waker = Some(context.waker().clone()),
        }
        item
    }

    /// Handles a dropped stream. Its partition is offered again, starting at the first unfinished record.
    pub(super) fn release(&self, id: &StreamId, stores_offsets: bool, backoff: Duration) {
        let mut state = self.state();
        let Some(worker) = state.worker(id) else { return };
        worker.stream = None;
        if worker.is_ending {
            // The partition is being revoked, and the revocation need not wait for this stream any longer.
            // `processing` stays set, so that the final commit leaves the unfinished record out.
            self.finished.notify_waiters();
            return;
        }

        let processing = worker.processing.take();
        let unfinished = if stores_offsets { self.positions.first_unstored(&id.key) } else { processing };
        if let Some(unfinished) = unfinished {
            let (topic, partition) = &id.key;
            tracing::warn!("{topic}-{partition}: its stream was dropped, so offset {unfinished} is repeated");
            self.positions.repeat_from(&id.key, unfinished);
        }

        // The backoff keeps a record on which every worker fails from causing a busy loop.
        state.offers.insert((Instant::now() + backoff, id.key.clone()));
        self.application.wake();
    }

    /// Ends the streams of these partitions, and waits until their records are processed.
    pub(super) async fn finish(&self, partitions: &Partitions, stores_offsets: bool) {
        let ending = BTreeSet::from_iter(keys(partitions));
        self.end(|key| ending.contains(key));

        for key in &ending {
            loop {
                let finished = self.finished.notified();
                if !self.is_busy(key, stores_offsets) {
                    break;
                }
                finished.await;
            }
        }
    }

    /// Whether the partition has an unfinished record, and a stream whose worker may still finish it.
    fn is_busy(&self, key: &PartitionKey, stores_offsets: bool) -> bool {
        let state = self.state();
        let Some(Worker { stream: Some(_), processing, .. }) = state.workers.get(key) else {
            return false;
        };
        if stores_offsets { self.positions.first_unstored(key).is_some() } else { processing.is_some() }
    }

    /// Withdraws the offers of the selected partitions, and makes their streams end.
    fn end(&self, is_selected: impl Fn(&PartitionKey) -> bool) {
        let mut state = self.state();
        state.offers.retain(|(_, key)| !is_selected(key));
        for (key, worker) in &mut state.workers {
            if is_selected(key) {
                worker.end();
            }
        }
    }

    /// Ends all streams, and stops waiting for them. Their current records stay unfinished.
    pub(super) fn abandon(&self) {
        self.end(|_| true);
        self.state().workers.values_mut().for_each(|worker| worker.stream = None);
        self.finished.notify_waiters();
    }

    /// Unassigns partitions whose streams have ended.
    pub(super) fn remove(&self, partitions: &Partitions) {
        let mut state = self.state();
        for (topic, partition) in partitions {
            self.positions.unassign(topic, *partition);
            state.workers.remove(&key_of(topic, *partition));
        }
    }

    /// Records that the application has committed a worker's current record itself, so that automatic commits
    /// do not go back before it. A rebalance still waits for the next poll.
    pub(super) fn mark_committed(&self, key: &PartitionKey, offset: Offset) {
        if let Some(worker) = self.state().workers.get_mut(key)
            && worker.processing == Some(offset)
        {
            worker.processing = Some(offset.next());
        }
    }

    /// Returns the consumer's positions, each moved back to the record that the partition's worker is still
    /// processing, if there is one.
    pub(super) fn processed(&self) -> Commits {
        let state = self.state();
        let mut offsets = self.positions.to_commits();
        for ((topic, partition), worker) in &state.workers {
            if let Some(unfinished) = worker.processing
                && let Some(Commit { position, .. }) = offsets.get_mut(&(topic.to_string(), partition.0))
            {
                position.offset = position.offset.min(unfinished);
            }
        }
        offsets
    }
}

fn keys(partitions: &Partitions) -> impl Iterator<Item = PartitionKey> {
    partitions.iter().map(|(topic, partition)| key_of(topic, *partition))
}
