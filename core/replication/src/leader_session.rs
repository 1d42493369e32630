//! The leader side of a fetch session. It keeps each partition's fetch state and knows which partitions are
//! ready, so the cost of a response depends only on those that changed. `serving_order.rs` orders them.
//!
//! The runtime builds a response one partition at a time. `next_turn` selects a partition, its replica serves
//! the fetch, and `record_served` takes the outcome. `finish` then decides whether the response is sent.
//!
//! Serving one partition once is called a *turn*. A large response is sent in parts while it is built, and
//! sending a part can block on a slow follower. So the runtime first calls `next_acknowledgement`, which
//! passes the request's fetch offsets to the replicas without reading records. Writes can then commit while
//! the send blocks.
//!
//! A follower may keep several requests in flight. Each partition then has a *window* of reads that were sent
//! and are not acknowledged yet:
//!
//! ```text
//!            acknowledged                 position          log end
//!                 v                          v                 v
//!   (appended)    | read 1 | read 2 | read 3 |    not sent     |
//! ```
//!
//! The position only says where to read next. A new stream starts again at the follower's log end. So does a
//! new *generation*, which the follower begins after a truncation, an error or an epoch change.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use minikafka_model::{BrokerEpoch, BrokerId, LeaderEpoch, Mono, Offset, TopicPartition, seeded_bug};

use crate::effect::StreamId;
use crate::follower::FetchState;
use crate::follower_fetch::FollowerFetch;
use crate::outcome::Bounds;
use crate::read::ReadLimit;
use crate::seeded::SeededBug;
use crate::served::Served;
use crate::serving_order::{Lane, Place, QueuedResponses, ServingOrder};

/// How long a new high watermark waits for records to be sent with. Under load it thus needs no response of
/// its own. On an idle partition it is sent after this delay (Kafka waits `replica.fetch.wait.max.ms`).
/// Without any delay, the number of responses would double.
const OFFSET_UPDATE_DELAY: Duration = Duration::from_millis(10);

/// The limit of a fetch that reads nothing. It still reports the follower's progress to the replica.
const NO_RECORDS: ReadLimit = ReadLimit { max_bytes: 0, at_least_one: false };

/// One request of a follower's stream. It lists only what has changed since the request before.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SessionRequest {
    /// Increments with each request.
    pub sequence: u64,
    /// Partitions with a new fetch state or newly appended records.
    pub partitions: Vec<(TopicPartition, FetchState)>,
    /// Partitions to remove from the session.
    pub forgotten: Vec<TopicPartition>,
    /// `replica.fetch.wait.max.ms`.
    pub max_wait: Duration,
    /// `replica.fetch.response.max.bytes`.
    pub max_bytes: usize,
    /// `replica.fetch.max.bytes`.
    pub max_partition_bytes: usize,
    /// How many requests the leader may hold. If more arrive, it completes the oldest immediately.
    pub max_outstanding: usize,
}

/// A request that breaks the rules of the session; the stream is closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SessionError {
    /// A sequence number was skipped or repeated.
    #[error("received fetch session request {got}, expected {wanted}")]
    OutOfOrder {
        /// The received sequence number.
        got: u64,
        /// The expected sequence number.
        wanted: u64,
    },
    /// Too many requests are outstanding.
    #[error("more than {0} requests are outstanding")]
    TooMany(usize),
    /// More partitions than a session may hold.
    #[error("more than {0} partitions in one session")]
    TooManyPartitions(usize),
}

/// The state of a partition in its session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum EntryState {
    /// In the serving order.
    Ready,
    /// Being served. `woken` records a wake-up that arrived meanwhile.
    Serving { woken: bool },
    /// Parked in the replica, which wakes it.
    Parked,
    /// Its window is full, or it has had its read in the current response.
    Sent,
    /// Waiting for the follower to send a new fetch state.
    Suspended,
}

/// One partition of the session.
#[derive(Debug)]
struct Entry {
    /// The latest fetch state from the follower. Its position is the acknowledged offset.
    fetch: FetchState,
    /// The offset of the next read: the requested offset plus the records in flight.
    position: Offset,
    /// The epoch of the batch before `position`.
    last_epoch: Option<LeaderEpoch>,
    /// End offsets of unacknowledged reads, oldest first. Bounded by the window.
    in_flight: VecDeque<Offset>,
    /// Whether the follower has acknowledged a read of this generation. Until then it may discard every read
    /// after the first, because it is throttled or is checkpointing a new epoch.
    has_acknowledged_read: bool,
    sent_offsets: Option<SentOffsets>,
    offset_update: OffsetUpdate,
    /// Whether the replica has yet to see the latest fetch state.
    has_unseen_fetch: bool,
    state: EntryState,
    place: Place,
    /// Whether the replica has shown how far behind the follower is. Until then a turn reads nothing, or the
    /// backlogs of a new session would all be served as if they were caught up.
    has_known_lane: bool,
}

/// The offsets that were last sent to the follower.
#[derive(Debug, Clone, Copy)]
struct SentOffsets {
    high_watermark: Offset,
    log_start: Offset,
}

/// Whether the follower knows the high watermark and the log start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum OffsetUpdate {
    /// No change is waiting to be sent.
    Sent,
    /// One of the offsets has changed. It is sent with the next records, or after `OFFSET_UPDATE_DELAY`.
    Delayed,
    /// The offsets must be sent now, even without records.
    Due,
}

impl Entry {
    /// An entry with nothing in flight, which reads from the follower's log end.
    fn new(fetch: FetchState, place: Place) -> Entry {
        Entry {
            fetch,
            position: fetch.position,
            last_epoch: fetch.last_epoch,
            in_flight: VecDeque::new(),
            has_acknowledged_read: false,
            sent_offsets: None,
            offset_update: OffsetUpdate::Due,
            has_unseen_fetch: true,
            state: EntryState::Parked,
            place,
            has_known_lane: false,
        }
    }

    fn make_ready(&mut self, partition: TopicPartition, order: &mut ServingOrder) {
        self.state = EntryState::Ready;
        order.insert(partition, self.place);
    }

    /// Chooses the lane for the next read. The entry must not be ready.
    fn update_lane(&mut self, bounds: Bounds) {
        self.place.lane = Lane::at(self.position, bounds);
        self.has_known_lane = true;
    }

    /// Whether `fetch` acknowledges no more than this entry has sent, in the same generation.
    fn is_continued_by(&self, fetch: &FetchState) -> bool {
        self.fetch.generation == fetch.generation && fetch.position <= self.position
    }

    /// Removes the reads that the follower has appended from the window. The read position stays, because
    /// later reads may still be on their way.
    fn acknowledge(&mut self, fetch: FetchState) {
        self.fetch = fetch;
        while self.in_flight.front().is_some_and(|end| *end <= fetch.position) {
            self.in_flight.pop_front();
            self.has_acknowledged_read = true;
        }

        self.has_unseen_fetch = true;
    }

    /// Records that the current response carries this high watermark and log start offset.
    fn record_sent_offsets(&mut self, bounds: Bounds) {
        self.sent_offsets =
            Some(SentOffsets { high_watermark: bounds.high_watermark, log_start: bounds.log_start });
        self.offset_update = OffsetUpdate::Sent;
    }

    /// Whether the partition may have no more reads in flight. The limit is one read until the follower has
    /// acknowledged a read of this generation, and `window` reads after that.
    fn is_at_limit(&self, window: usize) -> bool {
        let limit = if self.has_acknowledged_read { window } else { 1 };
        self.in_flight.len() >= limit
    }
}

/// The leader side of one follower's fetch session.
#[derive(Debug)]
pub struct LeaderSession {
    stream: StreamId,
    follower: BrokerId,
    broker_epoch: BrokerEpoch,
    /// The leader's limit on unacknowledged reads per partition.
    max_window: usize,
    entries: BTreeMap<TopicPartition, Entry>,
    /// The partitions that may have something to send.
    order: ServingOrder,
    /// Partitions with a new fetch state. They are served even if the response is full.
    updated: VecDeque<TopicPartition>,
    /// Partitions with a delayed offset update.
    delayed_updates: Vec<TopicPartition>,
    /// When those updates must be sent, even without records.
    updates_due_at: Option<Mono>,
    /// The requests without a response, oldest first.
    requests: VecDeque<PendingRequest>,
    /// The sequence number that the next request must have.
    next_sequence: u64,
    /// The follower's limit on in-flight requests, from its latest request.
    max_outstanding: usize,
    /// The response that is being built for the oldest request.
    response: PartialResponse,
    /// What did not fit in the last response.
    queued: QueuedResponses,
    /// The `last_read` of each of the last two responses, oldest first.
    recent_reads: [Option<LastRead>; 2],
    seeded: Option<SeededBug>,
}

/// A request that waits for its response, with the limits from its `SessionRequest`.
#[derive(Debug, Clone, Copy)]
struct PendingRequest {
    sequence: u64,
    max_wait: Duration,
    /// When the request completes even with nothing to send. The wait starts again when the request becomes
    /// the oldest, so that the requests of an idle stream do not all expire together.
    deadline: Mono,
    max_bytes: usize,
    max_partition_bytes: usize,
}

/// What a response holds so far. The runtime has its contents.
#[derive(Debug, Default)]
struct PartialResponse {
    /// The size of its records.
    bytes: usize,
    /// No more records fit in.
    full: bool,
    /// The number of results in it: records, offset updates and errors.
    partitions: usize,
    /// Partitions that are ready again in the next response: those that have records in this one and space
    /// in their window, and those whose next batch did not fit.
    held: Vec<TopicPartition>,
    last_read: Option<LastRead>,
}

/// The last read of records in a response.
#[derive(Debug, Clone, Copy)]
struct LastRead {
    partition: TopicPartition,
    end: Offset,
}

impl LeaderSession {
    /// How many partitions one session may hold.
    pub const MAX_PARTITIONS: usize = 100_000;

    /// How many requests may wait in one session. The follower may send one more to report a change, such as
    /// a new partition, while the leader holds all the others.
    pub const MAX_REQUESTS: usize = 64;

    /// Creates the session for a follower's new stream. The window of each partition is the follower's limit
    /// on requests in flight, capped at `max_window`.
    pub fn new(
        stream: StreamId,
        follower: BrokerId,
        broker_epoch: BrokerEpoch,
        max_window: usize,
    ) -> LeaderSession {
        LeaderSession {
            stream,
            follower,
            broker_epoch,
            // With a window of zero, no further read could be sent.
            max_window: max_window.max(1),
            entries: BTreeMap::new(),
            order: ServingOrder::default(),
            updated: VecDeque::new(),
            delayed_updates: Vec::new(),
            updates_due_at: None,
            requests: VecDeque::new(),
            next_sequence: 0,
            max_outstanding: 1,
            response: PartialResponse::default(),
            queued: QueuedResponses::default(),
            recent_reads: [None; 2],
            seeded: None,
        }
    }

    /// Enables a seeded bug. It has no effect without the `seeded-bugs` feature.
    pub fn seed_bug(&mut self, bug: SeededBug) {
        self.seeded = Some(bug);
    }

    /// The stream's id, as in [`Effect::WakeStream`](crate::Effect::WakeStream).
    pub fn stream(&self) -> StreamId {
        self.stream
    }

    /// The follower at the other end.
    pub fn follower(&self) -> BrokerId {
        self.follower
    }

    /// Accepts a request. Then call [`LeaderSession::next_turn`] until it returns `None`, followed by
    /// [`LeaderSession::finish`].
    pub fn request(&mut self, now: Mono, request: SessionRequest) -> Result<(), SessionError> {
        if request.sequence != self.next_sequence {
            return Err(SessionError::OutOfOrder { got: request.sequence, wanted: self.next_sequence });
        }
        if self.requests.len() > LeaderSession::MAX_REQUESTS {
            return Err(SessionError::TooMany(LeaderSession::MAX_REQUESTS));
        }
        self.next_sequence += 1;

        for partition in request.forgotten {
            if let Some(entry) = self.entries.remove(&partition) {
                self.order.remove(partition, entry.place);
            }
        }
        for (partition, fetch) in request.partitions {
            self.set_fetch_state(partition, fetch);
        }
        if self.entries.len() > LeaderSession::MAX_PARTITIONS {
            return Err(SessionError::TooManyPartitions(LeaderSession::MAX_PARTITIONS));
        }

        self.requests.push_back(PendingRequest {
            sequence: request.sequence,
            max_wait: request.max_wait,
            deadline: now.after(request.max_wait),
            max_bytes: request.max_bytes,
            max_partition_bytes: request.max_partition_bytes,
        });
        // The leader always holds one request, so that it can send new records as soon as they arrive.
        self.max_outstanding = request.max_outstanding.max(1);
        Ok(())
    }

    /// How many unacknowledged reads a partition may have.
    fn window(&self) -> usize {
        self.max_outstanding.min(self.max_window)
    }

    /// Stores a fetch state from the follower, and queues the partition so that its replica sees it.
    fn set_fetch_state(&mut self, partition: TopicPartition, fetch: FetchState) {
        match self.entries.get_mut(&partition) {
            Some(entry) if entry.is_continued_by(&fetch) => {
                entry.acknowledge(fetch);
                entry.make_ready(partition, &mut self.order);
            }
            replaced => {
                if let Some(replaced) = replaced {
                    self.order.remove(partition, replaced.place);
                }
                let mut entry = Entry::new(fetch, self.order.new_place());
                entry.make_ready(partition, &mut self.order);
                self.entries.insert(partition, entry);
            }
        }
        self.updated.push_back(partition);
    }

    /// Marks a partition ready ([`Effect::WakeStream`](crate::Effect::WakeStream)).
    pub fn wake(&mut self, partition: TopicPartition) {
        let Some(entry) = self.entries.get_mut(&partition) else { return };
        match &mut entry.state {
            EntryState::Parked => entry.make_ready(partition, &mut self.order),
            EntryState::Serving { woken } => *woken = true,
            EntryState::Ready | EntryState::Sent | EntryState::Suspended => {}
        }
    }

    /// Returns the next partition to serve, if any, and the fetch for its replica. Report the outcome with
    /// [`LeaderSession::record_served`].
    pub fn next_turn(&mut self, now: Mono) -> Option<(TopicPartition, FollowerFetch)> {
        let request = *self.requests.front()?;
        if self.updates_due_at.is_some_and(|due_at| due_at <= now) {
            self.release_delayed_updates();
        }

        let bytes_left = self.bytes_left(&request);
        if bytes_left > 0 {
            if let Some(partition) = self.next_to_read(now, &request) {
                return self.begin_turn(partition, bytes_left.min(request.max_partition_bytes));
            }
            // The order has ended the response early if partitions are still ready.
            self.response.full = !self.order.is_empty();
        }

        // Acknowledgements and offset updates need no space. The turn of a caught-up partition shows whether
        // it has only such an update, or records that have to wait.
        let partition = self.next_updated().or_else(|| self.order.pop_from(Lane::CaughtUp))?;
        self.begin_turn(partition, 0)
    }

    /// Like [`LeaderSession::next_turn`], but only for a partition whose replica has yet to see its fetch
    /// state, and without reading records. A partition that has records keeps its place in the order.
    pub fn next_acknowledgement(&mut self) -> Option<(TopicPartition, FollowerFetch)> {
        self.requests.front()?;
        let partition = self.next_updated()?;
        self.begin_turn(partition, 0)
    }

    /// Whether further records may join the response that is being built.
    pub fn may_read_more(&self) -> bool {
        self.has_space() && !self.order.is_empty()
    }

    fn has_space(&self) -> bool {
        self.requests.front().is_some_and(|request| self.bytes_left(request) > 0)
    }

    /// The sequence number of the request whose response is being built.
    pub fn current_sequence(&self) -> Option<u64> {
        self.requests.front().map(|request| request.sequence)
    }

    /// The space for records in the response to `request`.
    fn bytes_left(&self, request: &PendingRequest) -> usize {
        if self.response.full { 0 } else { request.max_bytes.saturating_sub(self.response.bytes) }
    }

    /// Marks the partition as being served, and returns its fetch, which reads at most `max_bytes`.
    fn begin_turn(
        &mut self,
        partition: TopicPartition,
        max_bytes: usize,
    ) -> Option<(TopicPartition, FollowerFetch)> {
        let window = self.window();
        let entry = self.entries.get_mut(&partition)?;

        let limit = if max_bytes == 0 || entry.is_at_limit(window) || !entry.has_known_lane {
            NO_RECORDS
        } else {
            // The first batch of a response may exceed both limits (KIP-74).
            ReadLimit { max_bytes, at_least_one: self.response.bytes == 0 }
        };

        // Only the offset that the follower has reported counts: the records in flight may never arrive.
        let acknowledged = if entry.has_unseen_fetch { Some(entry.fetch.position) } else { None };
        seeded_bug!(self.seeded, SentCountsAsAcknowledged => let acknowledged = acknowledged.and(Some(entry.position)));
        entry.has_unseen_fetch = false;
        entry.state = EntryState::Serving { woken: false };

        let fetch = FollowerFetch {
            broker: self.follower,
            broker_epoch: self.broker_epoch,
            stream: self.stream,
            leader_epoch: entry.fetch.leader_epoch,
            position: entry.position,
            last_epoch: entry.last_epoch,
            acknowledged,
            log_start: entry.fetch.log_start,
            cannot_append: entry.fetch.cannot_append,
            set_aside: entry.fetch.set_aside,
            is_displaced: entry.fetch.is_displaced,
            told: entry.sent_offsets.map(|sent| (sent.high_watermark, sent.log_start)),
            // The marks are the high watermark and the log start offset.
            marks_may_wait: entry.offset_update != OffsetUpdate::Due,
            limit,
        };
        Some((partition, fetch))
    }

    /// Ends the delay of the offset updates that are still unsent, and wakes their partitions.
    fn release_delayed_updates(&mut self) {
        self.updates_due_at = None;
        for partition in std::mem::take(&mut self.delayed_updates) {
            let Some(entry) = self.entries.get_mut(&partition) else { continue };
            if entry.offset_update != OffsetUpdate::Delayed {
                continue;
            }

            entry.offset_update = OffsetUpdate::Due;
            if entry.state == EntryState::Parked {
                entry.make_ready(partition, &mut self.order);
            }
        }
    }

    /// Takes the next partition for a response that has space.
    fn next_to_read(&mut self, now: Mono, request: &PendingRequest) -> Option<TopicPartition> {
        seeded_bug!(self.seeded, OversizedBatchWaits => return self.next_updated().or_else(|| self.order.pop(now, request.max_bytes)));
        self.order.pop(now, request.max_bytes)
    }

    /// Takes the next ready partition whose replica has yet to see its fetch state. Partitions that were
    /// removed or served since they were queued are dropped.
    fn next_updated(&mut self) -> Option<TopicPartition> {
        while let Some(partition) = self.updated.pop_front() {
            if let Some(entry) = self.entries.get(&partition)
                && entry.has_unseen_fetch
                && entry.state == EntryState::Ready
            {
                self.order.remove(partition, entry.place);
                return Some(partition);
            }
        }
        None
    }

    /// Ends a partition's turn without a result, because its replica waits for the disk. After
    /// [`LeaderSession::wake`] it gets the same fetch again, including the acknowledgement.
    pub fn postpone(&mut self, partition: TopicPartition, fetch: &FollowerFetch) {
        if let Some(entry) = self.entries.get_mut(&partition) {
            if fetch.acknowledged.is_some() {
                entry.has_unseen_fetch = true;
            }
            entry.state = EntryState::Parked;
        }
    }

    /// Records the outcome of serving a partition. Returns whether it belongs in the response, tagged with
    /// [`LeaderSession::generation`].
    pub fn record_served(&mut self, partition: TopicPartition, served: Served) -> bool {
        let window = self.window();
        let has_space = self.has_space();
        let Some(entry) = self.entries.get_mut(&partition) else { return false };
        let EntryState::Serving { woken } = entry.state else { return false };

        match served {
            Served::Records { bytes, end, last_epoch, bounds } => {
                self.response.bytes += bytes;
                self.response.last_read = Some(LastRead { partition, end });

                entry.position = end;
                entry.last_epoch = Some(last_epoch);
                entry.in_flight.push_back(end);
                entry.record_sent_offsets(bounds);
                self.order.record_read(&mut entry.place, bytes);
                entry.update_lane(bounds);
                entry.state = EntryState::Sent;
                if !entry.is_at_limit(window) {
                    self.response.held.push(partition);
                }
            }
            Served::Later { bounds, was_caught_up } => {
                // If the response has space, these records are not left behind yet.
                if !has_space || !entry.has_known_lane {
                    entry.update_lane(bounds);
                    if was_caught_up {
                        entry.place.lane = entry.place.lane.min(Lane::InSync);
                    }
                }
                // If its window is full, the partition waits for an acknowledgement.
                entry.state = if entry.is_at_limit(window) { EntryState::Sent } else { EntryState::Ready };
            }
            // The next batch did not fit.
            Served::Nothing if self.response.bytes > 0 => {
                self.order.record_oversized(&mut entry.place);
                entry.state = EntryState::Sent;
                self.response.held.push(partition);

                // If the batch exceeded only the limit per partition, other partitions can still be read.
                self.response.full |= self.requests.front().is_some_and(|request| {
                    let bytes_left = request.max_bytes.saturating_sub(self.response.bytes);
                    bytes_left < request.max_partition_bytes
                });
                return false;
            }
            // The response is empty, so the read would have returned a batch of any size. It returned none
            // because the log changed during the read. Retry.
            Served::Nothing => entry.state = EntryState::Ready,
            Served::News { bounds } => {
                entry.record_sent_offsets(bounds);
                entry.update_lane(bounds);
                // The replica has not parked the stream and would not wake it, so it needs another turn.
                entry.state = EntryState::Ready;
            }
            Served::Parked { untold: offsets_changed } => {
                if !offsets_changed {
                    entry.offset_update = OffsetUpdate::Sent;
                } else if entry.offset_update == OffsetUpdate::Sent {
                    entry.offset_update = OffsetUpdate::Delayed;
                    self.delayed_updates.push(partition);
                }
                entry.state = if woken { EntryState::Ready } else { EntryState::Parked };
            }
            Served::Ended => entry.state = EntryState::Suspended,
        }
        if entry.state == EntryState::Ready {
            self.order.insert(partition, entry.place);
        }

        let is_in_response = match served {
            Served::Records { .. } | Served::News { .. } | Served::Ended => true,
            Served::Nothing | Served::Later { .. } | Served::Parked { .. } => false,
        };
        if is_in_response {
            self.response.partitions += 1;
        }
        is_in_response
    }

    /// Records a later piece of a large read, whose first piece went to [`LeaderSession::record_served`]. The
    /// runtime splits such reads to bound their memory. Together the pieces count as one read of the
    /// partition's window.
    pub fn record_piece(&mut self, partition: TopicPartition, piece: Served) {
        let Served::Records { bytes, end, last_epoch, bounds } = piece else { return };
        self.response.bytes += bytes;
        self.response.last_read = Some(LastRead { partition, end });

        let entry = self.entries.get_mut(&partition).expect("no request arrives while a response is built");
        entry.position = end;
        entry.last_epoch = Some(last_epoch);
        *entry.in_flight.back_mut().expect("the first piece is in flight") = end;
        self.order.record_bytes(entry.place.lane, bytes);
        entry.update_lane(bounds);
    }

    /// The generation in which this partition was last served.
    pub fn generation(&self, partition: TopicPartition) -> Option<u64> {
        self.entries.get(&partition).map(|entry| entry.fetch.generation)
    }

    /// Completes the oldest request and returns its sequence number, if there is something to send, its wait
    /// has expired, or an extra request has arrived. `None` means that no response is to be sent yet.
    pub fn finish(&mut self, now: Mono) -> Option<u64> {
        let request = self.requests.front()?;
        if !self.delayed_updates.is_empty() {
            self.updates_due_at.get_or_insert(now.after(OFFSET_UPDATE_DELAY));
        }

        let has_results = self.response.partitions > 0;
        let has_expired = now >= request.deadline;
        let has_extra_request = self.requests.len() > self.max_outstanding;
        let is_due = has_results || has_expired || has_extra_request;
        if !is_due {
            return None;
        }

        let sequence = request.sequence;
        self.requests.pop_front();
        if let Some(next) = self.requests.front_mut() {
            next.deadline = now.after(next.max_wait);
        }
        self.start_next_response();
        Some(sequence)
    }

    fn start_next_response(&mut self) {
        let PartialResponse { held, last_read, .. } = std::mem::take(&mut self.response);
        let [_, previous_read] = self.recent_reads;
        self.recent_reads = [previous_read, last_read];

        self.queued = self.order.finish_response();
        for partition in held {
            if let Some(entry) = self.entries.get_mut(&partition) {
                entry.make_ready(partition, &mut self.order);
            }
        }
    }

    /// How long the partitions that did not fit in the last response have to wait.
    pub fn queued_responses(&self) -> QueuedResponses {
        self.queued
    }

    /// Whether the response before the latest one still waits for its acknowledgement. Call it after a
    /// response.
    pub fn responses_overlap(&self) -> bool {
        let [previous_read, _] = self.recent_reads;
        self.is_unacknowledged(previous_read)
    }

    /// Whether one of the last two responses still waits for its acknowledgement. Call it after a request.
    pub fn awaits_acknowledgement(&self) -> bool {
        self.recent_reads.into_iter().any(|read| self.is_unacknowledged(read))
    }

    fn is_unacknowledged(&self, read: Option<LastRead>) -> bool {
        let Some(LastRead { partition, end }) = read else { return false };
        self.entries.get(&partition).is_some_and(|entry| entry.in_flight.contains(&end))
    }

    /// When the waiting request expires or a delayed high watermark is due, whichever is first.
    pub fn deadline(&self) -> Option<Mono> {
        let request = self.requests.front()?;
        Some(self.updates_due_at.map_or(request.deadline, |due_at| due_at.min(request.deadline)))
    }
}

#[cfg(test)]
#[path = "leader_session_tests.rs"]
mod tests;
