//! A fetch session from which throttled partitions are kept out until it is their turn.

use std::sync::Arc;

use minikafka_model::{BrokerId, Mono, Offset, TopicPartition};
use minikafka_proto::replica::PartitionData;
use minikafka_replication::{FetchLimits, FetchState, FollowerSession, Next, SessionRequest};

use super::state::{Fetcher, FetcherContext};
use super::throttle::ThrottleQueue;

pub(super) struct FetchSession {
    context: Arc<FetcherContext>,
    leader: BrokerId,
    session: FollowerSession,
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
                max_outstanding: settings.replica_fetch_outstanding,
            }),
            throttled: ThrottleQueue::new(Arc::clone(&fetcher.context)),
        }
    }

    /// Starts fetching a partition from its log end, in a new generation.
    pub(super) fn add(&mut self, partition: TopicPartition) {
        self.throttled.remove(partition);
        let fetch = if self.throttled.delay(partition) { None } else { self.restart_fetch(partition) };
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

    pub(super) fn next_request(&mut self, now: Mono) -> Option<SessionRequest> {
        self.session.set_keep_alive(self.throttled.next_wake().is_some());
        self.session.next_request(now)
    }

    /// When a backoff ends or the throttle must be checked.
    pub(super) fn next_wake(&self, now: Mono) -> Option<Mono> {
        self.session.next_wake(now).into_iter().chain(self.throttled.next_wake()).min()
    }

    pub(super) fn response_complete(&mut self) {
        self.session.handle_response();
    }

    /// Whether the data belongs to the partition's current fetch. The throttle is charged either way.
    pub(super) fn accepts(&mut self, partition: TopicPartition, data: &PartitionData) -> bool {
        self.throttled.record(partition, data.batches.iter().map(bytes::Bytes::len).sum());
        let is_current = self.session.expects(partition, data.generation);
        if is_current {
            self.throttled.responded(partition);
        }
        is_current
    }

    /// A throttled follower that has reached `leader_end` reports that without delay, in order to join the ISR.
    pub(super) fn advance(&mut self, partition: TopicPartition, next: Next, leader_end: Option<Offset>) {
        let is_behind = matches!(next, Next::Ask(fetch) if Some(fetch.position) < leader_end);
        if matches!(next, Next::Ignore) {
            // The replica has started another generation, perhaps for a thread that no longer has the partition. The
            // leader sends nothing more in this one, so the thread that has it must start again.
            self.context.replicas.fetcher_updates.put(partition);
        } else if is_behind && self.throttled.delay(partition) {
            self.session.remove(partition);
        } else {
            self.session.next(partition, next);
        }
    }

    /// `None` if the replica no longer follows this session's leader.
    fn restart_fetch(&self, partition: TopicPartition) -> Option<FetchState> {
        let hosted = self.context.replicas.get(partition)?;
        hosted.lock().replica.restart_fetch_from(self.leader)
    }
}
