//! The leader side of a fetch session. It keeps each partition's fetch state and a ready list, so the cost of
//! a response depends only on the partitions that changed.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use minikafka_model::{BrokerEpoch, BrokerId, LeaderEpoch, Mono, Offset, TopicPartition};

use crate::{Bounds, FetchState, FollowerFetch, FollowerFetchResult, ReadBatches, ReadLimit, StreamId};

/// How long a high watermark update waits to be sent along with records. Under load it needs no response of
/// its own. On an idle partition it is sent after this delay (Kafka takes `replica.fetch.wait.max.ms`).
const OFFSET_UPDATE_DELAY: Duration = Duration::from_millis(10);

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
    /// The follower's limit on in-flight requests. An extra request only updates the fetch state, and makes
    /// the leader complete the oldest one immediately.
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
enum Standing {
    /// In the ready list.
    Ready,
    /// Being served. `woken` records a wake-up that arrived meanwhile.
    Serving { woken: bool },
    /// Parked in the replica, which wakes it.
    Parked,
    /// The limit on in-flight reads is reached.
    Sent,
    /// Waiting for the follower to send a new fetch state.
    Answered,
}

#[derive(Debug)]
struct Entry {
    ask: FetchState,
    /// The offset of the next read: the requested offset plus the records in flight.
    position: Offset,
    last_epoch: Option<LeaderEpoch>,
    /// End offsets of unacknowledged reads, oldest first. Bounded by the credit.
    in_flight: VecDeque<Offset>,
    /// Whether a read in this generation returned records, which allows pipelining up to the credit.
    verified: bool,
    told: Option<(Offset, Offset)>,
    marks: Marks,
    /// Whether the replica has yet to see the latest fetch state.
    fresh: bool,
    standing: Standing,
}

/// Whether the follower knows the high watermark and the log start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Marks {
    Told,
    /// They changed, and will be sent with the next records.
    Untold,
    /// They must be sent now.
    Due,
}

impl Entry {
    /// Whether the in-flight limit is reached: one read until the follower has appended it, then `credit`.
    fn full(&self, credit: usize) -> bool {
        self.in_flight.len() >= if self.verified { credit } else { 1 }
    }
}

/// The outcome of serving one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Served {
    /// Records were read.
    Records {
        /// Their size in bytes.
        bytes: usize,
        /// Where they end, exclusive.
        end: Offset,
        /// Epoch of the last batch.
        last_epoch: LeaderEpoch,
        /// The log bounds to send.
        bounds: Bounds,
    },
    /// Nothing was read: the next batch does not fit in the response, or the log changed during the read.
    Nothing,
    /// As [`FollowerFetchResult::Later`].
    Later,
    /// As [`FollowerFetchResult::News`].
    News {
        /// The log bounds to send.
        bounds: Bounds,
    },
    /// As [`FollowerFetchResult::Parked`].
    Parked {
        /// Whether the high watermark or log start offset changed since it was last sent.
        untold: bool,
    },
    /// Diverging, out of range or rejected: the follower must send a new fetch state.
    Ended,
}

impl Served {
    /// Converts the result of a read.
    pub fn read(read: &ReadBatches, bounds: Bounds) -> Served {
        match read.end.zip(read.last_epoch) {
            Some((end, last_epoch)) => Served::Records { bytes: read.size(), end, last_epoch, bounds },
            None => Served::Nothing,
        }
    }

    /// Converts a result without records. For [`FollowerFetchResult::Read`], run the plan and use
    /// [`Served::read`].
    pub fn other(answer: &FollowerFetchResult) -> Served {
        match answer {
            FollowerFetchResult::Read { .. } => Served::Nothing,
            FollowerFetchResult::Later => Served::Later,
            FollowerFetchResult::News { bounds } => Served::News { bounds: *bounds },
            FollowerFetchResult::Parked { untold } => Served::Parked { untold: *untold },
            FollowerFetchResult::Diverging(_)
            | FollowerFetchResult::OutOfRange
            | FollowerFetchResult::Refused(_) => Served::Ended,
        }
    }
}

/// The leader side of one follower's fetch session.
#[derive(Debug)]
pub struct LeaderSession {
    stream: StreamId,
    follower: BrokerId,
    broker_epoch: BrokerEpoch,
    credit: usize,
    entries: BTreeMap<TopicPartition, Entry>,
    ready: VecDeque<TopicPartition>,
    /// Partitions with a new fetch state. They are served even if the response is full.
    fresh: VecDeque<TopicPartition>,
    /// Partitions with a delayed offset update, and the deadline for sending it.
    untold: Vec<TopicPartition>,
    tell_marks_at: Option<Mono>,
    requests: VecDeque<Waiting>,
    next_sequence: u64,
    max_outstanding: usize,
    round: Round,
}

#[derive(Debug, Clone, Copy)]
struct Waiting {
    sequence: u64,
    deadline: Mono,
    max_bytes: usize,
    max_partition_bytes: usize,
}

#[derive(Debug, Clone, Copy, Default)]
struct Round {
    bytes: usize,
    /// No more records fit in.
    full: bool,
    answers: usize,
}

impl LeaderSession {
    /// How many partitions one session may hold.
    pub const MAX_PARTITIONS: usize = 100_000;

    /// How many requests may wait in one session.
    pub const MAX_REQUESTS: usize = 64;

    /// A new stream of a follower. `credit` is `minikafka.replica.fetch.max.outstanding`.
    pub fn new(
        stream: StreamId,
        follower: BrokerId,
        broker_epoch: BrokerEpoch,
        credit: usize,
    ) -> LeaderSession {
        LeaderSession {
            stream,
            follower,
            broker_epoch,
            credit: credit.max(1),
            entries: BTreeMap::new(),
            ready: VecDeque::new(),
            fresh: VecDeque::new(),
            untold: Vec::new(),
            tell_marks_at: None,
            requests: VecDeque::new(),
            next_sequence: 0,
            max_outstanding: 1,
            round: Round::default(),
        }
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
        if self.requests.len() >= LeaderSession::MAX_REQUESTS {
            return Err(SessionError::TooMany(LeaderSession::MAX_REQUESTS));
        }
        self.next_sequence += 1;
        for partition in request.forgotten {
            self.entries.remove(&partition);
        }
        for (partition, ask) in request.partitions {
            self.take_ask(partition, ask);
        }
        if self.entries.len() > LeaderSession::MAX_PARTITIONS {
            return Err(SessionError::TooManyPartitions(LeaderSession::MAX_PARTITIONS));
        }
        self.requests.push_back(Waiting {
            sequence: request.sequence,
            deadline: now.after(request.max_wait),
            max_bytes: request.max_bytes,
            max_partition_bytes: request.max_partition_bytes,
        });
        self.max_outstanding = request.max_outstanding.max(1);
        Ok(())
    }

    fn take_ask(&mut self, partition: TopicPartition, ask: FetchState) {
        let continues =
            |entry: &Entry| entry.ask.generation == ask.generation && ask.position <= entry.position;
        match self.entries.get_mut(&partition) {
            Some(entry) if continues(entry) => {
                // The same generation only acknowledges appended records, so keep the read position.
                entry.ask = ask;
                while entry.in_flight.front().is_some_and(|end| *end <= ask.position) {
                    entry.in_flight.pop_front();
                }
                entry.fresh = true;
                if matches!(entry.standing, Standing::Sent | Standing::Answered) {
                    entry.standing = Standing::Parked;
                }
            }
            _ => {
                let entry = Entry {
                    ask,
                    position: ask.position,
                    last_epoch: ask.last_epoch,
                    in_flight: VecDeque::new(),
                    verified: false,
                    told: None,
                    marks: Marks::Due,
                    fresh: true,
                    standing: Standing::Parked,
                };
                // An older entry in the ready list is skipped when it is reached.
                self.entries.insert(partition, entry);
            }
        }
        self.fresh.push_back(partition);
    }

    /// Marks a partition ready ([`Effect::WakeStream`](crate::Effect::WakeStream)).
    pub fn wake(&mut self, partition: TopicPartition) {
        let Some(entry) = self.entries.get_mut(&partition) else { return };
        match &mut entry.standing {
            Standing::Parked => {
                entry.standing = Standing::Ready;
                self.ready.push_back(partition);
            }
            Standing::Serving { woken } => *woken = true,
            Standing::Ready | Standing::Sent | Standing::Answered => {}
        }
    }

    /// Returns the next partition to serve, if any, and the fetch for its replica. Report the outcome with
    /// [`LeaderSession::answered`].
    pub fn next_turn(&mut self, now: Mono) -> Option<(TopicPartition, FollowerFetch)> {
        let request = *self.requests.front()?;
        if self.tell_marks_at.is_some_and(|at| at <= now) {
            self.marks_are_due();
        }
        let left = if self.round.full { 0 } else { request.max_bytes.saturating_sub(self.round.bytes) };
        // The first batch of a response may exceed both limits (KIP-74).
        let at_least_one = self.round.bytes == 0;
        let max_bytes = if left == 0 { 0 } else { left.min(request.max_partition_bytes) };
        let limit = ReadLimit { max_bytes, at_least_one: at_least_one && max_bytes > 0 };
        let partition = self.next_partition(left > 0)?;
        let (stream, broker, broker_epoch) = (self.stream, self.follower, self.broker_epoch);
        let entry = self.entries.get_mut(&partition)?;
        let acknowledged = entry.fresh.then_some(entry.ask.position);
        entry.fresh = false;
        let full = entry.full(self.credit);
        entry.standing = Standing::Serving { woken: false };
        let ask = FollowerFetch {
            broker,
            broker_epoch,
            stream,
            leader_epoch: entry.ask.leader_epoch,
            position: entry.position,
            last_epoch: entry.last_epoch,
            acknowledged,
            log_start: entry.ask.log_start,
            cannot_append: entry.ask.cannot_append,
            set_aside: entry.ask.set_aside,
            told: entry.told,
            marks_may_wait: entry.marks != Marks::Due,
            limit: if full { ReadLimit { max_bytes: 0, at_least_one: false } } else { limit },
        };
        Some((partition, ask))
    }

    fn marks_are_due(&mut self) {
        self.tell_marks_at = None;
        for partition in std::mem::take(&mut self.untold) {
            let Some(entry) = self.entries.get_mut(&partition) else { continue };
            if entry.marks != Marks::Untold {
                continue;
            }
            entry.marks = Marks::Due;
            if entry.standing == Standing::Parked {
                entry.standing = Standing::Ready;
                self.ready.push_back(partition);
            }
        }
    }

    fn next_partition(&mut self, bytes_left: bool) -> Option<TopicPartition> {
        while let Some(partition) = self.fresh.pop_front() {
            if let Some(entry) = self.entries.get_mut(&partition)
                && entry.fresh
            {
                if entry.standing == Standing::Ready {
                    // It is served now, so remove it from the ready list.
                    self.ready.retain(|ready| *ready != partition);
                }
                return Some(partition);
            }
        }
        while bytes_left && let Some(partition) = self.ready.pop_front() {
            if self.entries.get(&partition).is_some_and(|entry| entry.standing == Standing::Ready) {
                return Some(partition);
            }
        }
        None
    }

    /// Records the outcome of serving a partition. Returns whether it belongs in the response, tagged with
    /// [`LeaderSession::generation`].
    pub fn answered(&mut self, partition: TopicPartition, served: Served) -> bool {
        let credit = self.credit;
        let Some(entry) = self.entries.get_mut(&partition) else { return false };
        let Standing::Serving { woken } = entry.standing else { return false };
        let mut tells = true;
        match served {
            Served::Records { bytes, end, last_epoch, bounds } => {
                self.round.bytes += bytes;
                entry.position = end;
                entry.last_epoch = Some(last_epoch);
                entry.in_flight.push_back(end);
                (entry.told, entry.marks) = (Some((bounds.high_watermark, bounds.log_start)), Marks::Told);
                let full = entry.full(credit);
                entry.verified = true;
                entry.standing = if full { Standing::Sent } else { Standing::Ready };
            }
            Served::Later => {
                tells = false;
                entry.standing = if entry.full(credit) { Standing::Sent } else { Standing::Ready };
            }
            Served::Nothing => {
                tells = false;
                // Limits do not apply to an empty response, so in that case the log changed. Retry.
                self.round.full = self.round.bytes > 0;
                entry.standing = Standing::Ready;
            }
            Served::News { bounds } => {
                (entry.told, entry.marks) = (Some((bounds.high_watermark, bounds.log_start)), Marks::Told);
                entry.standing = Standing::Ready;
            }
            Served::Parked { untold } => {
                tells = false;
                if !untold {
                    entry.marks = Marks::Told;
                } else if entry.marks == Marks::Told {
                    entry.marks = Marks::Untold;
                    self.untold.push(partition);
                }
                entry.standing = if woken { Standing::Ready } else { Standing::Parked };
            }
            Served::Ended => entry.standing = Standing::Answered,
        }
        if entry.standing == Standing::Ready {
            self.ready.push_back(partition);
        }
        self.round.answers += usize::from(tells);
        tells
    }

    /// The generation in which this partition was last served.
    pub fn generation(&self, partition: TopicPartition) -> Option<u64> {
        self.entries.get(&partition).map(|entry| entry.ask.generation)
    }

    /// Returns the sequence number of the oldest request if it should complete now: there is something to
    /// send, its wait has expired, or an extra request has arrived.
    pub fn finish(&mut self, now: Mono) -> Option<u64> {
        let request = self.requests.front()?;
        if !self.untold.is_empty() {
            self.tell_marks_at.get_or_insert(now.after(OFFSET_UPDATE_DELAY));
        }
        if self.round.answers == 0 && now < request.deadline && self.requests.len() <= self.max_outstanding {
            return None;
        }
        let sequence = request.sequence;
        self.requests.pop_front();
        self.round = Round::default();
        Some(sequence)
    }

    /// Whether [`LeaderSession::next_turn`] has a partition to serve.
    pub fn has_turns(&self) -> bool {
        let nothing = self.fresh.is_empty() && self.ready.is_empty();
        !(self.requests.is_empty() || nothing)
    }

    /// When the waiting request expires or a delayed high watermark is due, whichever is first.
    pub fn deadline(&self) -> Option<Mono> {
        let request = self.requests.front()?;
        Some(self.tell_marks_at.map_or(request.deadline, |at| at.min(request.deadline)))
    }
}

#[cfg(test)]
mod tests {
    use minikafka_model::{PartitionIndex, TopicId, Uuid};

    use super::*;

    const AT: TopicPartition = TopicPartition { topic: TopicId(Uuid(1)), partition: PartitionIndex(0) };

    fn bounds(high_watermark: i64, log_end: i64) -> Bounds {
        Bounds { high_watermark: Offset(high_watermark), log_start: Offset(0), log_end: Offset(log_end) }
    }

    fn request(sequence: u64, partitions: Vec<(TopicPartition, FetchState)>) -> SessionRequest {
        SessionRequest {
            sequence,
            partitions,
            forgotten: Vec::new(),
            max_wait: Duration::from_millis(500),
            max_bytes: 1 << 20,
            max_partition_bytes: 1 << 20,
            max_outstanding: 1,
        }
    }

    fn ask(position: i64) -> FetchState {
        FetchState {
            cannot_append: false,
            leader: BrokerId(1),
            leader_epoch: LeaderEpoch(0),
            position: Offset(position),
            last_epoch: None,
            set_aside: None,
            log_start: Offset(0),
            generation: 1,
        }
    }

    /// Serves the partition once with the given outcome.
    fn turn(session: &mut LeaderSession, now: Mono, served: Served) -> FollowerFetch {
        let (at, ask) = session.next_turn(now).expect("a turn");
        session.answered(at, served);
        ask
    }

    #[test]
    fn a_high_watermark_waits_for_records_but_not_for_long() {
        let mut session = LeaderSession::new(StreamId(1), BrokerId(2), BrokerEpoch(1), 1);
        let start = Mono(0);
        session.request(start, request(0, vec![(AT, ask(0))])).expect("in order");
        let records =
            Served::Records { bytes: 9, end: Offset(5), last_epoch: LeaderEpoch(0), bounds: bounds(0, 5) };
        assert!(
            !turn(&mut session, start, records).marks_may_wait,
            "a new fetch gets the offsets immediately"
        );
        assert_eq!(session.finish(start), Some(0));
        // The follower has written them; the high watermark moves, and there is nothing to read.
        session.request(start, request(1, vec![(AT, ask(5))])).expect("in order");
        assert!(turn(&mut session, start, Served::Parked { untold: true }).marks_may_wait);
        assert_eq!(session.finish(start), None);
        let due = start.after(OFFSET_UPDATE_DELAY);
        assert_eq!(session.deadline(), Some(due));
        assert!(session.next_turn(start).is_none());
        let asked = turn(&mut session, due, Served::News { bounds: bounds(5, 5) });
        assert!(!asked.marks_may_wait);
        assert!(
            session.next_turn(due).is_some_and(|(_, ask)| ask.marks_may_wait),
            "the next move may wait again"
        );
        session.answered(AT, Served::Parked { untold: false });
        assert_eq!(session.finish(due), Some(1));
    }

    #[test]
    fn offsets_sent_with_records_are_not_repeated() {
        let mut session = LeaderSession::new(StreamId(1), BrokerId(2), BrokerEpoch(1), 1);
        let start = Mono(0);
        session.request(start, request(0, vec![(AT, ask(5))])).expect("in order");
        turn(&mut session, start, Served::News { bounds: bounds(4, 5) });
        turn(&mut session, start, Served::Parked { untold: true });
        assert_eq!(session.finish(start), Some(0));
        session.request(start, request(1, Vec::new())).expect("in order");
        session.wake(AT);
        let records =
            Served::Records { bytes: 9, end: Offset(6), last_epoch: LeaderEpoch(0), bounds: bounds(5, 6) };
        turn(&mut session, start, records);
        assert_eq!(session.finish(start), Some(1));
        session.request(start, request(2, vec![(AT, ask(6))])).expect("in order");
        turn(&mut session, start, Served::Parked { untold: false });
        assert!(session.next_turn(start.after(OFFSET_UPDATE_DELAY)).is_none());
    }
}
