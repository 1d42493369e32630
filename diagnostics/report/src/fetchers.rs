//! What a broker reports about its fetcher threads, and about the followers of the partitions that it leads.

use std::collections::BTreeMap;
use std::fmt;

use minikafka_model::BrokerId;
use serde::{Deserialize, Serialize};

use crate::catch_up::ReplicationThrottle;

/// The response to [`BrokerQuery::Fetchers`](crate::BrokerQuery::Fetchers).
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct BrokerFetchers {
    /// `num.replica.fetchers`.
    pub threads_per_leader: usize,
    /// `minikafka.replica.fetch.max.in.flight`.
    pub max_in_flight: usize,
    /// `replica.fetch.max.bytes`.
    pub max_partition_bytes: u64,
    /// `replica.fetch.response.max.bytes`.
    pub max_response_bytes: u64,
    pub threads: Vec<FetcherThread>,
    /// What the disk took before a recent change of `threads_per_leader`, if the threads waited for it, and its
    /// rate has stayed the same since that change.
    pub earlier_appends: Option<AppendRate>,
    /// The followers that may lack records of the partitions that this broker leads.
    pub followers: Vec<FollowerLag>,
    /// The throttle on each of those followers that has one.
    pub throttles: Vec<(BrokerId, ReplicationThrottle)>,
}

/// One fetcher thread.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct FetcherThread {
    pub leader: BrokerId,
    /// Its index among the threads for that leader.
    pub index: usize,
    /// By topic: the index of each partition, and its lag as of the last response.
    pub partitions: BTreeMap<String, Vec<(i32, u64)>>,
    /// Why its stream was lost or could not be opened.
    pub error: Option<String>,
    /// Whether an injected fault has stopped it.
    pub is_paused: bool,
    /// How long its last append has taken, or the present one if that is longer.
    pub append_ms: u64,
    pub figures: ThreadFigures,
}

/// What a fetcher thread has done lately.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub struct ThreadFigures {
    /// The time that the figures cover.
    pub span_ms: u64,
    /// The share of that time for each activity, in percent.
    pub shares: Activities<u8>,
    /// The thread's CPU time, in percent of one core.
    pub cpu_percent: Option<u8>,
    pub bytes_per_s: u64,
    pub fetches_per_s: f64,
    /// The time from a request to the beginning of its response, without the time in the leader. It is the median
    /// of the last five.
    pub round_trip_us: Option<u64>,
    /// The mean number of partitions with records, in the last three responses that had any.
    pub partitions_per_response: f64,
    /// Whether the leader had more records than most of those responses could take.
    pub leaves_records: bool,
    /// Whether most of them had no space at all for some partitions.
    pub leaves_partitions: bool,
    /// Whether a throttle has shortened most of them.
    pub is_throttled: bool,
}

/// A value for each activity of a fetcher thread. At any moment, a thread is in exactly one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Activities<T> {
    /// The thread has caught up, and the leader holds its request until there are records.
    pub idle: T,
    /// A request, or the beginning of its response, is on its way.
    pub round_trip: T,
    /// The leader reads the records.
    pub leader_read: T,
    /// The rest of a response is on its way.
    pub receiving: T,
    /// The thread checks and appends records, and prepares the next request.
    pub appending: T,
    /// A replication throttle holds records back.
    pub throttled: T,
    /// The thread has no working stream, or all of its partitions wait after an error.
    pub backing_off: T,
    /// The thread waits for a leader that has not said how it spent that time.
    pub unknown: T,
}

impl<T: Copy> Activities<T> {
    /// The names of the fields, in the order of [`Activities::values`].
    pub const NAMES: [&'static str; 8] = [
        "idle",
        "round_trip",
        "leader_read",
        "receiving",
        "appending",
        "throttled",
        "backing_off",
        "unknown",
    ];

    pub fn values(&self) -> [T; 8] {
        let Self { idle, round_trip, leader_read, receiving, appending, throttled, backing_off, unknown } =
            *self;
        [idle, round_trip, leader_read, receiving, appending, throttled, backing_off, unknown]
    }

    pub fn from_values(values: [T; 8]) -> Self {
        let [idle, round_trip, leader_read, receiving, appending, throttled, backing_off, unknown] = values;
        Self { idle, round_trip, leader_read, receiving, appending, throttled, backing_off, unknown }
    }
}

/// Bytes per second, which are shown as `512 B/s` or `1.5 MB/s`.
#[derive(Debug, Clone, Copy)]
pub struct ByteRate(pub u64);

impl fmt::Display for ByteRate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            bytes @ ..1000 => write!(f, "{bytes} B/s"),
            bytes @ 1000..1_000_000 => write!(f, "{:.1} kB/s", bytes as f64 / 1e3),
            bytes => write!(f, "{:.1} MB/s", bytes as f64 / 1e6),
        }
    }
}

/// How many of a broker's threads spend most of their time appending, and how much they append together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppendRate {
    pub threads: usize,
    pub bytes_per_s: u64,
}

impl AppendRate {
    /// Counts the threads that spend most of their time appending a backlog. Without one, the producers decide the
    /// rate, and not the disk.
    pub fn of(threads: impl Iterator<Item = ThreadFigures>) -> Option<AppendRate> {
        let mut rate = AppendRate { threads: 0, bytes_per_s: 0 };
        for figures in threads.filter(|it| it.shares.appending > 50 && it.leaves_records) {
            rate.threads += 1;
            rate.bytes_per_s += figures.bytes_per_s;
        }
        (rate.threads > 0).then_some(rate)
    }
}

impl ThreadFigures {
    /// Whether the figures cover enough time to conclude anything from them.
    pub fn is_measured(&self) -> bool {
        self.span_ms >= 1000
    }
}

/// A follower of one partition, as its leader sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FollowerLag {
    pub follower: BrokerId,
    pub topic: String,
    pub partition: i32,
    /// The records that it lacks. `None` until it has fetched in this leader epoch.
    pub records: Option<u64>,
    /// Whether it has lacked records for longer than healthy replication takes.
    pub is_behind: bool,
    /// Whether a replication throttle applies to it.
    pub is_throttled: bool,
}
