//! Holds delayed requests. A replica knows a waiting write or fetch only by its *ticket*, and a follower's
//! stream by its id. The purgatory maps both to the tasks that wait.

use std::hash::Hash;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll, Waker};

use foldhash::{HashMap, HashSet};
use minikafka_model::{Ticket, TopicPartition, reduced_capacity};
use minikafka_replication::{Effect, ProduceDone, StreamId, Written};
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

/// A table with space for this many requests does not shrink.
const STEADY_CAPACITY: usize = 4096;

/// Writes, consumer fetches and follower streams that wait for a replica. Their number is bounded by the
/// limits on connections and in-flight requests.
#[derive(Debug, Default)]
pub(crate) struct Purgatory {
    /// The next ticket or stream id.
    next: AtomicU64,
    writes: Mutex<HashMap<Ticket, WaitingWrite>>,
    fetches: Mutex<HashMap<Ticket, Arc<FetchWakes>>>,
    streams: Mutex<HashMap<StreamId, Arc<StreamWakes>>>,
}

#[derive(Debug)]
struct WaitingWrite {
    at: TopicPartition,
    written: Written,
    sender: oneshot::Sender<ProduceDone>,
}

/// The changes that replicas report to a consumer's fetch.
#[derive(Debug, Default)]
pub(super) struct FetchWakes {
    /// The partitions that have changed since the fetch last took them.
    pub(super) changed: Mutex<HashSet<TopicPartition>>,
    pub(super) notify: Notify,
    /// Set while a connection keeps watching its partitions between two requests.
    pub(super) is_between_requests: AtomicBool,
}

/// The changed partitions that a follower stream has not processed yet. Their number is bounded, because a
/// replica wakes a stream only once each time that the stream waits on it.
#[derive(Debug, Default)]
pub(crate) struct StreamWakes {
    pending: Mutex<PendingWakes>,
}

#[derive(Debug, Default)]
struct PendingWakes {
    partitions: Vec<TopicPartition>,
    /// Wakes the stream's task.
    waker: Option<Waker>,
}

impl StreamWakes {
    /// Passes the changed partitions to `wake`, or arranges for the task to be woken if there are none yet.
    pub(crate) fn poll_take(&self, context: &Context<'_>, wake: impl FnMut(TopicPartition)) -> Poll<()> {
        let mut pending = self.pending.lock();
        if !pending.partitions.is_empty() {
            pending.partitions.drain(..).for_each(wake);
            return Poll::Ready(());
        }

        let is_registered = pending.waker.as_ref().is_some_and(|waker| waker.will_wake(context.waker()));
        if !is_registered {
            pending.waker = Some(context.waker().clone());
        }
        Poll::Pending
    }

    /// Adds a changed partition. Only the first wakes the task, which then takes them all.
    fn push(&self, partition: TopicPartition) {
        let mut pending = self.pending.lock();
        let is_first = pending.partitions.is_empty();
        pending.partitions.push(partition);
        if is_first && let Some(waker) = &pending.waker {
            waker.wake_by_ref();
        }
    }
}

impl Purgatory {
    /// Returns a unique ticket.
    pub(crate) fn ticket(&self) -> Ticket {
        Ticket(self.next.fetch_add(1, Ordering::Relaxed))
    }

    /// Registers a write that waits, and returns the receiver of its result.
    pub(crate) fn write(
        &self,
        ticket: Ticket,
        at: TopicPartition,
        written: Written,
    ) -> oneshot::Receiver<ProduceDone> {
        let (sender, receiver) = oneshot::channel();
        let previous = self.writes.lock().insert(ticket, WaitingWrite { at, written, sender });
        debug_assert!(
            previous.is_none(),
            "a ticket belongs to one waiting write, but {ticket:?} on {at:?} replaces {previous:?}"
        );
        receiver
    }

    /// Completes a delayed write, unless [`Purgatory::fail_writes`] has done so while its replica hung.
    pub(crate) fn written(&self, ticket: Ticket, done: ProduceDone) {
        let waiting = remove(&self.writes, &ticket);
        if let Some(WaitingWrite { at, written, sender }) = waiting {
            debug_assert_eq!(done.written(), written, "a write gets its own result: {ticket:?} on {at:?}");

            // The client may have disconnected. The record stays in the log.
            let _disconnected = sender.send(done);
        }
    }

    /// Fails the writes of a replica that cannot complete them itself, because it hangs.
    pub(super) fn fail_writes(&self, at: TopicPartition) {
        let mut writes = self.writes.lock();
        for (_, write) in writes.extract_if(|_, write| write.at == at) {
            let _disconnected = write.sender.send(ProduceDone::Offline(write.written));
        }
        writes.shrink_to_fit();
    }

    /// Registers a consumer's fetch.
    pub(super) fn fetch(&self, ticket: Ticket) -> Arc<FetchWakes> {
        Arc::clone(self.fetches.lock().entry(ticket).or_default())
    }

    /// Unregisters a consumer's fetch.
    pub(crate) fn forget_fetch(&self, ticket: Ticket) {
        remove(&self.fetches, &ticket);
    }

    /// Wakes a consumer's fetch so that it reads again.
    pub(crate) fn wake_fetch(&self, ticket: Ticket) {
        if let Some(wakes) = self.fetches.lock().get(&ticket) {
            wakes.notify.notify_one();
        }
    }

    /// Marks a partition as changed for the fetches that these effects will wake. Call it under the replica's
    /// lock: a fetch that follows an acknowledged write must see the partition as changed.
    pub(super) fn mark_changed(&self, at: TopicPartition, effects: &[Effect]) {
        for effect in effects {
            if let Effect::WakeFetch { ticket } = effect
                && let Some(wakes) = self.fetches.lock().get(ticket)
            {
                wakes.changed.lock().insert(at);
            }
        }
    }

    /// Wakes all fetches for a replica that cannot wake its own, because it hangs.
    pub(super) fn wake_all_fetches(&self, at: TopicPartition) {
        for wakes in self.fetches.lock().values() {
            wakes.changed.lock().insert(at);
            wakes.notify.notify_one();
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
        remove(&self.streams, &stream);
    }

    /// Notifies a stream that a partition has changed.
    pub(crate) fn wake_stream(&self, stream: StreamId, partition: TopicPartition) {
        if let Some(wakes) = self.streams.lock().get(&stream) {
            wakes.push(partition);
        }
    }

    pub(crate) fn writes_waiting(&self) -> usize {
        self.writes.lock().len()
    }

    /// Counts the delayed fetches, without the connections that only watch between two requests.
    pub(crate) fn fetches_waiting(&self) -> usize {
        self.fetches
            .lock()
            .values()
            .filter(|wakes| !wakes.is_between_requests.load(Ordering::Relaxed))
            .count()
    }
}

/// Removes an entry. The table shrinks as a burst of requests drains.
fn remove<K: Eq + Hash, V>(table: &Mutex<HashMap<K, V>>, key: &K) -> Option<V> {
    let mut table = table.lock();
    let removed = table.remove(key);

    // All partitions share the table, so a few thousand entries are normal traffic and not a burst.
    if table.capacity() > STEADY_CAPACITY
        && let Some(capacity) = reduced_capacity(table.len(), table.capacity())
    {
        table.shrink_to(capacity);
    }
    removed
}

#[cfg(test)]
mod tests {
    use minikafka_model::{Offset, PartitionIndex, TopicId, Uuid};

    use super::*;

    const AT: TopicPartition = TopicPartition { topic: TopicId(Uuid(1)), partition: PartitionIndex(0) };
    const WRITTEN: Written = Written {
        base_offset: Offset(0),
        last_offset: Offset(0),
        log_append_time: None,
        log_start_offset: Offset(0),
        duplicate: false,
    };

    #[test]
    fn the_late_result_of_a_hung_replica_is_dropped() {
        let purgatory = Purgatory::default();
        let mut done = purgatory.write(Ticket(1), AT, WRITTEN);
        purgatory.fail_writes(AT);
        purgatory.written(Ticket(1), ProduceDone::Committed(WRITTEN));
        assert_eq!(done.try_recv(), Ok(ProduceDone::Offline(WRITTEN)));
    }

    #[test]
    fn a_resumed_write_completes_after_its_client_has_left() {
        let purgatory = Purgatory::default();
        let _expired = purgatory.write(Ticket(1), AT, WRITTEN);
        purgatory.written(Ticket(1), ProduceDone::ExpiredEarly(WRITTEN));
        drop(purgatory.write(Ticket(1), AT, WRITTEN));
        purgatory.written(Ticket(1), ProduceDone::Committed(WRITTEN));
        assert_eq!(purgatory.writes_waiting(), 0);
    }

    #[test]
    #[cfg(debug_assertions)]
    #[should_panic(expected = "a ticket belongs to one waiting write")]
    fn a_shared_ticket_panics() {
        let purgatory = Purgatory::default();
        let _first = purgatory.write(Ticket(1), AT, WRITTEN);
        let _second = purgatory.write(Ticket(1), AT, WRITTEN);
    }

    #[test]
    #[cfg(debug_assertions)]
    #[should_panic(expected = "a write gets its own result")]
    fn the_result_of_another_write_panics() {
        let purgatory = Purgatory::default();
        let _done = purgatory.write(Ticket(1), AT, WRITTEN);
        purgatory.written(Ticket(1), ProduceDone::Committed(Written { last_offset: Offset(7), ..WRITTEN }));
    }

    #[test]
    fn the_tables_shrink_after_a_burst() {
        let purgatory = Purgatory::default();
        let tickets = || (0..50_000).map(Ticket);
        for ticket in tickets() {
            drop(purgatory.write(ticket, AT, WRITTEN));
            purgatory.fetch(ticket);
        }
        for ticket in tickets() {
            purgatory.written(ticket, ProduceDone::Committed(WRITTEN));
            purgatory.forget_fetch(ticket);
        }

        assert!(purgatory.writes.lock().capacity() <= STEADY_CAPACITY);
        assert!(purgatory.fetches.lock().capacity() <= STEADY_CAPACITY);
    }
}
