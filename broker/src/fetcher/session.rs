//! The follower's fetch session with one leader, combined with the follower throttle.
//!
//! A leader sends records for every partition in the session. A throttled partition therefore waits in a
//! [`ThrottleQueue`] outside the session, and joins it only when the throttle allows another response.
//!
//! Each fetch carries its replica's *generation*. Restarting a fetch raises it, and responses of an earlier
//! generation are ignored.

use std::sync::Arc;

use minikafka_explain::ThreadState;
use minikafka_model::{BrokerId, Mono, Offset, TopicPartition};
use minikafka_proto::replica::PartitionData;
use minikafka_replication::{FetchLimits, FetchState, FollowerSession, Next, SessionRequest};

use super::state::{Fetcher, FetcherContext};
use super::throttle::ThrottleQueue;

/// The partitions of one stream to `leader`.
pub(super) struct FetchSession {
    context: Arc<FetcherContext>,
    leader: BrokerId,
    /// The partitions that are being fetched.
    session: FollowerSession,
    /// The partitions that wait for the follower throttle.
    throttled: ThrottleQueue,
}

impl FetchSession {
    pub(super) fn new(fetcher: &Fetcher) -> FetchSession {
        let settings = &fetcher.context.settings;
        FetchSession {
            context: Arc::clone(&fetcher.context),
            leader: fetcher.source,
            session: FollowerSession::new(FetchLimits {
                max_wait: settings.replica_fetch_wait,
                max_bytes: settings.replica_fetch_response_max_bytes,
                max_partition_bytes: settings.replica_fetch_max_bytes,
                max_outstanding: fetcher.max_in_flight,
            }),
            throttled: ThrottleQueue::new(Arc::clone(&fetcher.context)),
        }
    }

    /// Starts fetching a partition from its log end, in a new generation. A throttled one is queued instead.
    pub(super) fn add(&mut self, partition: TopicPartition) {
        self.throttled.remove(partition);
        let is_delayed = self.throttled.delay(partition);

        let fetch = if is_delayed { None } else { self.restart_fetch(partition) };
        match fetch {
            Some(fetch) => self.session.add(partition, fetch),
            None => self.session.remove(partition),
        }
    }

    pub(super) fn remove(&mut self, partition: TopicPartition) {
        self.throttled.remove(partition);
        self.session.remove(partition);
    }

    /// Admits the throttled partitions whose turn has come.
    pub(super) fn poll(&mut self, now: Mono) {
        for partition in self.throttled.release(now) {
            match self.restart_fetch(partition) {
                Some(fetch) => self.session.add(partition, fetch),
                None => self.throttled.remove(partition),
            }
        }
    }

    /// Returns the next request, if one may be sent. Requests continue even while all partitions wait for the
    /// throttle.
    pub(super) fn next_request(&mut self, now: Mono) -> Option<SessionRequest> {
        let has_throttled = self.throttled.next_wake().is_some();
        self.session.set_keep_alive(has_throttled);
        self.session.next_request(now)
    }

    /// Returns the next time at which a backoff ends or the throttle must be checked.
    pub(super) fn next_wake(&self, now: Mono) -> Option<Mono> {
        self.session.next_wake(now).into_iter().chain(self.throttled.next_wake()).min()
    }

    /// What the thread does until the next event.
    pub(super) fn state(&self) -> ThreadState {
        if self.session.awaits_response() {
            ThreadState::Waiting { is_throttled: self.throttled.next_wake().is_some() }
        } else {
            ThreadState::BackingOff
        }
    }

    /// Whether partitions had to stay out of the last request because the follower throttle was used up.
    pub(super) fn is_throttle_used_up(&self) -> bool {
        self.throttled.is_used_up()
    }

    /// Holds the next request back until the response is complete.
    pub(super) fn response_continues(&mut self) {
        self.session.handle_response_part();
    }

    /// Counts one request as no longer in flight.
    pub(super) fn response_complete(&mut self) {
        self.session.handle_response();
    }

    /// Charges the throttle for received data. Returns whether the data is of the current generation.
    pub(super) fn receive(&mut self, partition: TopicPartition, data: &PartitionData) -> bool {
        self.throttled.record(partition, data.batches.iter().map(bytes::Bytes::len).sum());

        let is_current = self.session.expects(partition, data.generation);
        if is_current {
            self.throttled.responded(partition);
        }
        is_current
    }

    /// Applies the step that the replica has chosen. `leader_end` is the leader's log end offset, if known.
    pub(super) fn advance(&mut self, partition: TopicPartition, next: Next, leader_end: Option<Offset>) {
        if matches!(next, Next::Ignore) {
            // The replica ignored the response, because it has started another generation, perhaps for a
            // thread that used to own the partition. The leader sends nothing more for the old generation, so
            // ask the manager to make the current owner restart its fetch.
            self.context.replicas.fetcher_updates.put(partition);
            return;
        }

        // Only a follower that is still behind goes back into the throttle queue. One that has caught up must
        // fetch again at once, because that fetch tells the leader to add it to the ISR.
        let is_behind = match (next, leader_end) {
            (Next::Fetch(fetch), Some(leader_end)) => fetch.position < leader_end,
            _ => false,
        };
        if is_behind {
            let is_delayed = self.throttled.delay(partition);
            if is_delayed {
                self.session.remove(partition);
                return;
            }
        }

        self.session.next(partition, next);
    }

    /// Starts a new generation. `None` if the replica is gone, cannot fetch, follows another leader or is
    /// being truncated.
    fn restart_fetch(&self, partition: TopicPartition) -> Option<FetchState> {
        if self.context.truncations.is_pending(partition) {
            return None;
        }
        let hosted = self.context.replicas.get(partition)?;
        hosted.lock().replica.restart_fetch_from(self.leader)
    }
}
