//! Holds delayed requests, mapping the tickets and stream ids that replicas use to the tasks that wait.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use minikafka_model::{Ticket, TopicPartition};
use minikafka_replication::{ProduceDone, StreamId};
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

/// Writes, consumer fetches and follower streams that wait for a replica. Their number is bounded by the
/// limits on connections and in-flight requests.
#[derive(Debug, Default)]
pub(crate) struct Purgatory {
    next: AtomicU64,
    writes: Mutex<HashMap<Ticket, oneshot::Sender<ProduceDone>>>,
    fetches: Mutex<HashMap<Ticket, Arc<Notify>>>,
    streams: Mutex<HashMap<StreamId, Arc<StreamWakes>>>,
}

/// The changed partitions that a follower stream has not processed yet.
#[derive(Debug, Default)]
pub(crate) struct StreamWakes {
    partitions: Mutex<BTreeSet<TopicPartition>>,
    changed: Notify,
}

impl StreamWakes {
    /// Completes when a partition has changed.
    pub(crate) async fn changed(&self) {
        self.changed.notified().await;
    }

    /// Takes the changed partitions.
    pub(crate) fn take(&self) -> BTreeSet<TopicPartition> {
        std::mem::take(&mut *self.partitions.lock())
    }
}

impl Purgatory {
    /// Returns a unique ticket.
    pub(crate) fn ticket(&self) -> Ticket {
        Ticket(self.next.fetch_add(1, Ordering::Relaxed))
    }

    /// Registers a write. Call this before the append, because the write may complete immediately.
    pub(crate) fn write(&self, ticket: Ticket) -> oneshot::Receiver<ProduceDone> {
        let (sender, receiver) = oneshot::channel();
        self.writes.lock().insert(ticket, sender);
        receiver
    }

    /// Unregisters a write that did not have to wait.
    pub(crate) fn forget_write(&self, ticket: Ticket) {
        self.writes.lock().remove(&ticket);
    }

    /// Completes a delayed write.
    pub(crate) fn written(&self, ticket: Ticket, done: ProduceDone) {
        let waiting = self.writes.lock().remove(&ticket);
        if let Some(sender) = waiting {
            // The client may have disconnected. The record stays in the log.
            let _disconnected = sender.send(done);
        }
    }

    /// Registers a consumer's fetch.
    pub(crate) fn fetch(&self, ticket: Ticket) -> Arc<Notify> {
        let notify = Arc::new(Notify::new());
        self.fetches.lock().insert(ticket, Arc::clone(&notify));
        notify
    }

    /// Unregisters a consumer's fetch.
    pub(crate) fn forget_fetch(&self, ticket: Ticket) {
        self.fetches.lock().remove(&ticket);
    }

    /// Wakes a consumer's fetch so that it reads again.
    pub(crate) fn wake_fetch(&self, ticket: Ticket) {
        if let Some(notify) = self.fetches.lock().get(&ticket) {
            notify.notify_one();
        }
    }

    /// Registers a follower's stream.
    pub(crate) fn open_stream(&self) -> (StreamId, Arc<StreamWakes>) {
        let stream = StreamId(self.next.fetch_add(1, Ordering::Relaxed));
        let wakes = Arc::new(StreamWakes::default());
        self.streams.lock().insert(stream, Arc::clone(&wakes));
        (stream, wakes)
    }

    /// Unregisters a follower's stream.
    pub(crate) fn close_stream(&self, stream: StreamId) {
        self.streams.lock().remove(&stream);
    }

    /// Notifies a stream that a partition has changed.
    pub(crate) fn wake_stream(&self, stream: StreamId, partition: TopicPartition) {
        let wakes = self.streams.lock().get(&stream).cloned();
        if let Some(wakes) = wakes {
            wakes.partitions.lock().insert(partition);
            wakes.changed.notify_one();
        }
    }

    pub(crate) fn writes_waiting(&self) -> usize {
        self.writes.lock().len()
    }

    pub(crate) fn fetches_waiting(&self) -> usize {
        self.fetches.lock().len()
    }
}
