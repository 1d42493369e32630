//! The follower side of a fetch session: tracks the partitions fetched from one leader and builds incremental
//! requests.
//!
//! The follower keeps up to `max_outstanding` requests in flight, and the leader may hold all of them until
//! it has records. A change, such as a new partition, should not wait for that, so the follower sends it in
//! an *extra* request beyond the limit. The leader then completes two requests at once, and the follower
//! sends only one new request, which restores the limit. With a limit of one:
//!
//! ```text
//! follower   fetch 1 ─────► extra 2 ──────────────────────────► fetch 3
//! leader             holds 1        completes 1 and 2 ────────►         holds 3
//! ```
//!
//! No extra request is sent while a response arrives in parts. Such a request would acknowledge only the
//! first part, and the other partitions would wait a further round trip for their acknowledgement and their
//! next records.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use minikafka_model::{Mono, TopicPartition};

use crate::follower::{FetchState, Next};
use crate::invariant::invariant;
use crate::leader_session::SessionRequest;

/// Limits of one fetcher's requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FetchLimits {
    /// `replica.fetch.wait.max.ms`.
    pub max_wait: Duration,
    /// `replica.fetch.response.max.bytes`.
    pub max_bytes: usize,
    /// `replica.fetch.max.bytes`.
    pub max_partition_bytes: usize,
    /// `minikafka.replica.fetch.max.in.flight`: the maximum number of in-flight requests.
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

/// The state of one partition in the session.
#[derive(Debug)]
enum Entry {
    /// To be listed in the next request.
    New(FetchState),
    /// To be listed in the first request after the given time.
    NotBefore(FetchState, Mono),
    /// The leader has the current fetch state.
    Sent { generation: u64 },
    /// The partition waits for an epoch checkpoint, the leader's log bounds or newer metadata.
    Idle,
}

/// The follower side of a fetch session. Each new stream needs a new session, to which every partition is
/// added again with [`Replica::restart_fetch`](crate::Replica::restart_fetch).
#[derive(Debug)]
pub struct FollowerSession {
    limits: FetchLimits,
    entries: BTreeMap<TopicPartition, Entry>,
    /// Every partition with an unsent fetch state, and possibly others. A request is built from this set, so
    /// that idle partitions cost nothing.
    unsent: BTreeSet<TopicPartition>,
    /// Removed partitions that the leader's session still has. The next request lists them.
    forgotten: BTreeSet<TopicPartition>,
    /// Partitions already sent to the leader.
    known: BTreeSet<TopicPartition>,
    /// The sequence number of the next request.
    next_sequence: u64,
    /// Whether requests are sent even if no partition is being fetched.
    keep_alive: bool,
    /// The number of requests in flight.
    outstanding: usize,
    /// Whether the last request exceeded `max_outstanding`. The leader responds to two requests at once after
    /// such a request, which makes space for a regular one. So no second extra request is needed.
    last_request_was_extra: bool,
    /// Whether some parts of a response have arrived, and the rest has not.
    has_partial_response: bool,
}

impl FollowerSession {
    /// Creates an empty session for a newly opened stream.
    pub fn new(limits: FetchLimits) -> FollowerSession {
        FollowerSession {
            limits,
            entries: BTreeMap::new(),
            unsent: BTreeSet::new(),
            forgotten: BTreeSet::new(),
            known: BTreeSet::new(),
            next_sequence: 0,
            keep_alive: false,
            outstanding: 0,
            last_request_was_extra: false,
            has_partial_response: false,
        }
    }

    /// Adds a partition or replaces its fetch state.
    pub fn add(&mut self, partition: TopicPartition, fetch: FetchState) {
        let removal_was_unsent = self.forgotten.remove(&partition);
        if removal_was_unsent {
            // The leader's session still has the partition, so a later removal must be sent.
            self.known.insert(partition);
        }

        self.entries.insert(partition, Entry::New(fetch));
        self.unsent.insert(partition);
    }

    /// Stops fetching a partition.
    pub fn remove(&mut self, partition: TopicPartition) {
        let was_in_session = self.entries.remove(&partition).is_some();
        if !was_in_session {
            return;
        }

        let leader_has_it = self.known.remove(&partition);
        if leader_has_it {
            self.forgotten.insert(partition);
        }
    }

    /// Makes the session send requests even if it has no partitions. The fetcher sets this while throttled
    /// partitions wait outside the session.
    pub fn set_keep_alive(&mut self, keep_alive: bool) {
        self.keep_alive = keep_alive;
    }

    /// Whether the session has no partitions left.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Whether any request is in flight.
    pub fn awaits_response(&self) -> bool {
        self.outstanding > 0
    }

    /// The partitions of the session.
    pub fn partitions(&self) -> impl Iterator<Item = TopicPartition> {
        self.entries.keys().copied()
    }

    /// Returns the next request, if one may be sent. While there are partitions a request is always in
    /// flight, so that the leader can send new data immediately. One extra request may update the fetch
    /// state.
    pub fn next_request(&mut self, now: Mono) -> Option<SessionRequest> {
        // A limit of zero would allow no regular request at all.
        let limit = self.limits.max_outstanding.max(1);
        let is_extra = self.outstanding >= limit;
        let regular_request_is_near = self.last_request_was_extra || self.has_partial_response;
        // Exceed the limit only for a change that no regular request is about to carry.
        if is_extra && (regular_request_is_near || !self.has_changes(now)) {
            return None;
        }

        let partitions = self.take_due_fetches(now);
        let forgotten: Vec<TopicPartition> = std::mem::take(&mut self.forgotten).into_iter().collect();
        let is_fetching = self.entries.values().any(|entry| matches!(entry, Entry::Sent { .. }));
        let is_needed = is_fetching || self.keep_alive || !forgotten.is_empty();
        if !is_needed {
            return None;
        }

        let sequence = self.next_sequence;
        self.next_sequence += 1;
        self.outstanding += 1;
        self.last_request_was_extra = is_extra;
        invariant!("I10", self.outstanding <= limit + 1, "{} fetch requests are in flight", self.outstanding);

        // The leader holds at most `max_outstanding` requests, and completes any older ones at once. An extra
        // request announces a limit that is lower by one, so that the leader completes two. A limit of one
        // cannot be lowered, because the leader always holds one request until its wait ends. The extra
        // request then has a wait of zero instead, with the same result.
        let (max_outstanding, max_wait) = match (is_extra, limit) {
            (false, _) => (limit, self.limits.max_wait),
            (true, 1) => (1, Duration::ZERO),
            (true, _) => (limit - 1, self.limits.max_wait),
        };
        Some(SessionRequest {
            sequence,
            partitions,
            forgotten,
            max_wait,
            max_bytes: self.limits.max_bytes,
            max_partition_bytes: self.limits.max_partition_bytes,
            max_outstanding,
        })
    }

    /// Returns the unsent fetch states that are due, and marks them as sent. Only the partitions that are
    /// still backing off remain in `unsent`.
    fn take_due_fetches(&mut self, now: Mono) -> Vec<(TopicPartition, FetchState)> {
        let mut due = Vec::new();
        self.unsent.retain(|partition| {
            let Some(entry) = self.entries.get_mut(partition) else { return false };
            let fetch = match entry {
                Entry::New(fetch) => *fetch,
                Entry::NotBefore(fetch, due_at) if *due_at <= now => *fetch,
                Entry::NotBefore(..) => return true,
                Entry::Sent { .. } | Entry::Idle => return false,
            };

            *entry = Entry::Sent { generation: fetch.generation };
            self.known.insert(*partition);
            due.push((*partition, fetch));
            false
        });
        due
    }

    /// Records that a part of a response has arrived, and that more will follow.
    pub fn handle_response_part(&mut self) {
        self.has_partial_response = true;
    }

    /// Records that a response is complete.
    pub fn handle_response(&mut self) {
        self.has_partial_response = false;
        self.outstanding = self.outstanding.saturating_sub(1);
    }

    /// Whether a response matches the partition's fetch state. This preliminary check needs no replica lock.
    pub fn expects(&self, partition: TopicPartition, generation: u64) -> bool {
        match self.entries.get(&partition) {
            Some(Entry::Sent { generation: sent }) => *sent == generation,
            // The leader may pipeline responses beyond the last requested offset.
            Some(Entry::New(fetch)) => fetch.generation == generation && self.known.contains(&partition),
            Some(Entry::NotBefore(..) | Entry::Idle) | None => false,
        }
    }

    /// Whether a request sent at `now` would report a removed partition or a new fetch state.
    fn has_changes(&self, now: Mono) -> bool {
        let due = |entry: &Entry| match entry {
            Entry::New(_) => true,
            Entry::NotBefore(_, due_at) => *due_at <= now,
            Entry::Sent { .. } | Entry::Idle => false,
        };
        !self.forgotten.is_empty() || self.unsent().any(due)
    }

    fn unsent(&self) -> impl Iterator<Item = &Entry> {
        self.unsent.iter().filter_map(|partition| self.entries.get(partition))
    }

    /// Applies the step that the replica returned. The runtime must perform [`Next::RequestBounds`] itself.
    pub fn next(&mut self, partition: TopicPartition, next: Next) {
        let Some(entry) = self.entries.get_mut(&partition) else { return };
        self.unsent.insert(partition);

        match next {
            Next::Fetch(fetch) => *entry = Entry::New(fetch),
            Next::FetchAt(fetch, due_at) => *entry = Entry::NotBefore(fetch, due_at),
            Next::Held | Next::RequestBounds { .. } | Next::Stop => *entry = Entry::Idle,
            Next::Ignore => {}
        }
    }

    /// The earliest time at which a partition's backoff ends.
    pub fn next_wake(&self, now: Mono) -> Option<Mono> {
        self.unsent()
            .filter_map(|entry| match entry {
                Entry::NotBefore(_, due_at) if *due_at > now => Some(*due_at),
                Entry::NotBefore(..) | Entry::New(_) | Entry::Sent { .. } | Entry::Idle => None,
            })
            .min()
    }
}
