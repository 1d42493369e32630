//! The follower side of a fetch session: tracks the partitions fetched from one leader and builds incremental
//! requests.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use minikafka_model::{Mono, TopicPartition};

use crate::{FetchState, Next, SessionRequest};

/// Limits of one fetcher's requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FetchLimits {
    /// `replica.fetch.wait.max.ms`.
    pub max_wait: Duration,
    /// `replica.fetch.response.max.bytes`.
    pub max_bytes: usize,
    /// `replica.fetch.max.bytes`.
    pub max_partition_bytes: usize,
    /// `minikafka.replica.fetch.max.outstanding`: the maximum number of in-flight requests.
    pub max_outstanding: usize,
}

impl Default for FetchLimits {
    /// Kafka's defaults, and Kafka's loop of one request at a time.
    fn default() -> FetchLimits {
        FetchLimits {
            max_wait: Duration::from_millis(500),
            max_bytes: 10_485_760,
            max_partition_bytes: 1_048_576,
            max_outstanding: 1,
        }
    }
}

#[derive(Debug)]
enum Wanted {
    /// To be listed in the next request.
    New(FetchState),
    /// To be listed in the first request after the given time.
    NotBefore(FetchState, Mono),
    /// The leader has the current fetch state.
    Asked { generation: u64 },
    /// Waits for something else: an epoch checkpoint, the leader's bounds, newer metadata.
    Idle,
}

/// The follower side of a fetch session. Each new stream needs a new session, to which every partition is
/// added again with [`Replica::ask`](crate::Replica::ask).
#[derive(Debug)]
pub struct FollowerSession {
    limits: FetchLimits,
    wanted: BTreeMap<TopicPartition, Wanted>,
    /// Includes every partition with an unsent fetch state, so that idle partitions cost nothing per request.
    unsent: BTreeSet<TopicPartition>,
    forgotten: BTreeSet<TopicPartition>,
    /// Partitions already sent to the leader.
    known: BTreeSet<TopicPartition>,
    next_sequence: u64,
    keep_alive: bool,
    outstanding: usize,
}

impl FollowerSession {
    /// A session for a stream just opened.
    pub fn new(limits: FetchLimits) -> FollowerSession {
        FollowerSession {
            limits,
            wanted: BTreeMap::new(),
            unsent: BTreeSet::new(),
            forgotten: BTreeSet::new(),
            known: BTreeSet::new(),
            next_sequence: 0,
            keep_alive: false,
            outstanding: 0,
        }
    }

    /// Adds a partition or replaces its fetch state.
    pub fn add(&mut self, partition: TopicPartition, ask: FetchState) {
        self.forgotten.remove(&partition);
        self.wanted.insert(partition, Wanted::New(ask));
        self.unsent.insert(partition);
    }

    /// Stops fetching a partition.
    pub fn remove(&mut self, partition: TopicPartition) {
        if self.wanted.remove(&partition).is_some() && self.known.remove(&partition) {
            self.forgotten.insert(partition);
        }
    }

    /// Keeps requests flowing even without partitions, while some wait outside the session for a throttle.
    pub fn set_keep_alive(&mut self, keep_alive: bool) {
        self.keep_alive = keep_alive;
    }

    /// Whether the session has no partitions left.
    pub fn is_empty(&self) -> bool {
        self.wanted.is_empty()
    }

    /// The partitions of the session.
    pub fn partitions(&self) -> impl Iterator<Item = TopicPartition> {
        self.wanted.keys().copied()
    }

    /// Returns the next request, if one may be sent. While there are partitions a request is always in
    /// flight, so that the leader can send new data immediately. One extra request may update the fetch
    /// state; the leader then completes the oldest.
    pub fn next_request(&mut self, now: Mono) -> Option<SessionRequest> {
        let most = self.limits.max_outstanding.max(1);
        if self.outstanding > most || (self.outstanding == most && !self.amends(now)) {
            return None;
        }
        let mut partitions = Vec::new();
        self.unsent.retain(|partition| {
            let Some(wanted) = self.wanted.get_mut(partition) else { return false };
            let ask = match wanted {
                Wanted::New(ask) => *ask,
                Wanted::NotBefore(ask, at) if *at <= now => *ask,
                Wanted::NotBefore(..) => return true,
                Wanted::Asked { .. } | Wanted::Idle => return false,
            };
            *wanted = Wanted::Asked { generation: ask.generation };
            self.known.insert(*partition);
            partitions.push((*partition, ask));
            false
        });
        let forgotten: Vec<TopicPartition> = std::mem::take(&mut self.forgotten).into_iter().collect();
        let asked = self.wanted.values().any(|wanted| matches!(wanted, Wanted::Asked { .. }));
        if !asked && !self.keep_alive && forgotten.is_empty() {
            return None;
        }
        let sequence = self.next_sequence;
        self.next_sequence += 1;
        self.outstanding += 1;
        Some(SessionRequest {
            sequence,
            partitions,
            forgotten,
            max_wait: self.limits.max_wait,
            max_bytes: self.limits.max_bytes,
            max_partition_bytes: self.limits.max_partition_bytes,
            max_outstanding: most,
        })
    }

    /// Records that a response is complete.
    pub fn answered(&mut self) {
        self.outstanding = self.outstanding.saturating_sub(1);
    }

    /// Whether a response matches the partition's fetch state. A preliminary check that needs no replica
    /// lock.
    pub fn expects(&self, partition: TopicPartition, generation: u64) -> bool {
        match self.wanted.get(&partition) {
            Some(Wanted::Asked { generation: asked }) => *asked == generation,
            // The leader may pipeline responses beyond the last requested offset.
            Some(Wanted::New(ask)) => ask.generation == generation && self.known.contains(&partition),
            Some(Wanted::NotBefore(..) | Wanted::Idle) | None => false,
        }
    }

    fn amends(&self, now: Mono) -> bool {
        let due = |wanted: &Wanted| match wanted {
            Wanted::New(_) => true,
            Wanted::NotBefore(_, at) => *at <= now,
            Wanted::Asked { .. } | Wanted::Idle => false,
        };
        !self.forgotten.is_empty() || self.unsent().any(due)
    }

    fn unsent(&self) -> impl Iterator<Item = &Wanted> {
        self.unsent.iter().filter_map(|partition| self.wanted.get(partition))
    }

    /// Applies the step that the replica returned. The runtime must perform [`Next::AskBounds`] itself.
    pub fn next(&mut self, partition: TopicPartition, next: Next) {
        let Some(wanted) = self.wanted.get_mut(&partition) else { return };
        self.unsent.insert(partition);
        match next {
            Next::Ask(ask) => *wanted = Wanted::New(ask),
            Next::AskAt(ask, at) => *wanted = Wanted::NotBefore(ask, at),
            Next::Held | Next::AskBounds { .. } | Next::Stop => *wanted = Wanted::Idle,
            Next::Ignore => {}
        }
    }

    /// The earliest time at which a partition's backoff ends.
    pub fn next_wake(&self, now: Mono) -> Option<Mono> {
        self.unsent()
            .filter_map(|wanted| match wanted {
                Wanted::NotBefore(_, at) if *at > now => Some(*at),
                Wanted::NotBefore(..) | Wanted::New(_) | Wanted::Asked { .. } | Wanted::Idle => None,
            })
            .min()
    }
}
