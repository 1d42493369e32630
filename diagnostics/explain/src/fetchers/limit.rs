//! The rule for what limits a fetcher thread, and what would help.
//!
//! The limit is the activity that takes most of the thread's time. A remedy is named only if it shortens that
//! activity, or lets several threads spend it at once.

use minikafka_model::BrokerId;
use minikafka_report::{Activities, AppendRate, BrokerFetchers, FetcherThread, ReplicationThrottle};

use super::ListedThread;
use crate::view::SLOW_APPEND_MS;

/// The highest `minikafka.replica.fetch.max.in.flight`.
const MAX_IN_FLIGHT: usize = 64;
/// The most threads for each leader that a remedy proposes.
const MAX_THREADS: usize = 16;
/// More threads are proposed only if the partitions are served in at least this many turns.
const MIN_TURNS: f64 = 1.5;
/// A link is full if a follower receives for this share of the time.
const FULL_LINK_PERCENT: u32 = 75;
/// A round trip of this length makes a follower lag even if its thread is mostly idle.
const LONG_ROUND_TRIP_US: u64 = 100_000;

/// Why a follower is behind.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Limit {
    /// The follower has not reported its threads.
    Unreported,
    /// No thread fetches the partitions that are behind.
    NoThread,
    /// An injected fault has stopped the threads.
    Paused,
    NoStream {
        leader: BrokerId,
        error: String,
    },
    /// The thread or its settings are too new.
    Unmeasured,
    Throttle(Option<ReplicationThrottle>),
    /// The thread is mostly idle, but a single append has taken this long.
    SlowAppend {
        leader: BrokerId,
        ms: u64,
    },
    /// The follower has to wait this long for any record, however few there are.
    Distance {
        leader: BrokerId,
        round_trip_us: u64,
    },
    /// The thread for `leader` copies `bytes_per_s`, and spends `percent` of its time on `activity`.
    Time {
        leader: BrokerId,
        activity: Activity,
        percent: u8,
        bytes_per_s: u64,
    },
}

/// What takes most of a thread's time. See [`Activities`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Activity {
    Idle,
    RoundTrip {
        us: u64,
    },
    LeaderRead,
    Receiving,
    Appending,
    /// Receiving and appending, if the thread computes instead of waiting.
    Computing,
    BackingOff,
    Unknown,
}

/// What would help a follower.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Remedy {
    /// This many threads for each leader, because the partitions wait for each other.
    Threads(usize),
    /// The same, if the disk or the cores have capacity left. Only a change of the count can show that.
    ThreadsIfSpare(usize),
    /// This many fetches in flight, or else a higher limit on the size.
    InFlight {
        fetches: usize,
        size: SizeLimit,
        /// The present threads for each leader, if each response has all partitions, so that more would add nothing.
        enough_threads: Option<usize>,
    },
    /// This many fetches in flight, so that a record need not wait for the previous fetch.
    Pipelining(usize),
    LargerResponses(SizeLimit),
    HigherThrottle,
    Bandwidth,
    /// With two measurements, more threads have not raised the rate. Without, each partition has its own thread.
    FasterDisk(Option<[AppendRate; 2]>),
    Heal,
    /// No setting helps.
    Nothing,
    /// The threads do not show the cause.
    Unknown,
}

/// The limit that a thread's responses reach.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SizeLimit {
    /// `replica.fetch.max.bytes`.
    Partition,
    /// `replica.fetch.response.max.bytes`.
    Response,
}

/// Judges `thread`, which is behind and is one of the `threads` of the `follower`. `reported` is the follower's own
/// description of that thread.
pub(super) fn find(
    follower: &BrokerFetchers,
    threads: &[ListedThread],
    thread: &ListedThread,
    reported: &FetcherThread,
    leader_report: Option<&BrokerFetchers>,
) -> (Limit, Remedy) {
    let ListedThread { leader, figures, .. } = *thread;
    if reported.is_paused {
        return (Limit::Paused, Remedy::Heal);
    }
    if let Some(error) = &thread.error {
        return (Limit::NoStream { leader, error: error.clone() }, Remedy::Unknown);
    }
    if !figures.is_measured() {
        return (Limit::Unmeasured, Remedy::Unknown);
    }

    // Over a long link, a throttle refills during each round trip. It then shortens responses and delays none.
    let throttled_lag: u64 = thread.partitions.iter().filter(|it| it.is_throttled).map(|it| it.lag).sum();
    let shortens_responses = figures.is_throttled && throttled_lag > thread.lag / 2;
    if shortens_responses || figures.shares.values().into_iter().max() == Some(figures.shares.throttled) {
        let mut throttles = leader_report.into_iter().flat_map(|it| &it.throttles);
        let throttle = throttles.find(|(id, _)| *id == thread.follower).map(|(_, throttle)| throttle.clone());
        return (Limit::Throttle(throttle), Remedy::HigherThrottle);
    }

    let (activity, percent) = main_activity(threads, thread);
    let round_trip_us = figures.round_trip_us.unwrap_or(0);
    let remedy = match activity {
        // A leader that has stopped responding looks like a slow link, until the stream times out.
        Activity::RoundTrip { .. } | Activity::Receiving if leader_report.is_none() => Remedy::Unknown,
        Activity::Idle if reported.append_ms >= SLOW_APPEND_MS => {
            return (Limit::SlowAppend { leader, ms: reported.append_ms }, Remedy::FasterDisk(None));
        }
        Activity::Idle if round_trip_us >= LONG_ROUND_TRIP_US => {
            return (Limit::Distance { leader, round_trip_us }, Remedy::Nothing);
        }
        Activity::RoundTrip { .. } => for_round_trip(follower, threads, thread),
        Activity::Receiving => Remedy::Bandwidth,
        Activity::Appending => for_disk(follower, threads, thread),
        Activity::LeaderRead | Activity::Computing => {
            more_threads(follower, thread).map_or(Remedy::Nothing, Remedy::ThreadsIfSpare)
        }
        Activity::Idle | Activity::BackingOff | Activity::Unknown => Remedy::Unknown,
    };
    (Limit::Time { leader, activity, percent, bytes_per_s: figures.bytes_per_s }, remedy)
}

/// The activity with the largest share, and that share.
fn main_activity(threads: &[ListedThread], thread: &ListedThread) -> (Activity, u8) {
    let figures = thread.figures;
    let Activities { idle, round_trip, leader_read, receiving, appending, backing_off, unknown, .. } =
        figures.shares;
    let mut shares = vec![
        (Activity::Idle, idle),
        (Activity::RoundTrip { us: figures.round_trip_us.unwrap_or(0) }, round_trip),
        (Activity::LeaderRead, leader_read),
        (Activity::BackingOff, backing_off),
        (Activity::Unknown, unknown),
    ];

    // A thread that waits for a link or a disk uses hardly any CPU time. One that computes may get only a part of
    // a core, if the machine is busy.
    let copying = receiving.saturating_add(appending).min(100);
    if figures.cpu_percent.is_some_and(|cpu| cpu > copying / 4) {
        shares.push((Activity::Computing, copying));
    } else {
        shares.push((Activity::Appending, appending));

        // A link is not the limit while it carries nothing during the round trips.
        let link_percent: u32 = threads.iter().map(|it| u32::from(it.figures.shares.receiving)).sum();
        if link_percent >= FULL_LINK_PERCENT || u32::from(round_trip) < 100 - FULL_LINK_PERCENT {
            shares.push((Activity::Receiving, receiving));
        }
    }
    shares.into_iter().max_by_key(|(_, percent)| *percent).unwrap_or((Activity::Idle, idle))
}

/// A thread gets one response per round trip and fetch in flight.
///
/// More threads help only if its partitions take turns. With four partitions and the default limits, each response
/// has 1 MiB of each of them, and four threads would copy exactly as much as one.
fn for_round_trip(follower: &BrokerFetchers, threads: &[ListedThread], thread: &ListedThread) -> Remedy {
    let figures = thread.figures;
    let per_response = figures.partitions_per_response.max(1.0);
    if figures.leaves_partitions && thread.partitions_behind() as f64 >= MIN_TURNS * per_response {
        let of_leader = threads.iter().filter(|it| it.leader == thread.leader);
        let partitions: usize = of_leader.map(ListedThread::partitions_behind).sum();
        let needed = (partitions as f64 / per_response).round() as usize;
        if follower.threads_per_leader < MAX_THREADS {
            return Remedy::Threads(needed.clamp(follower.threads_per_leader + 1, MAX_THREADS));
        }
    }

    let fetches = (4 * follower.max_in_flight).min(MAX_IN_FLIGHT);
    let partition_limits = follower.max_partition_bytes.saturating_mul(thread.partitions_behind() as u64);
    let size = if partition_limits < follower.max_response_bytes {
        SizeLimit::Partition
    } else {
        SizeLimit::Response
    };
    match (figures.leaves_records, fetches > follower.max_in_flight) {
        (true, true) => {
            let enough_threads =
                if figures.leaves_partitions { None } else { Some(follower.threads_per_leader) };
            Remedy::InFlight { fetches, size, enough_threads }
        }
        (true, false) => Remedy::LargerResponses(size),
        (false, true) => Remedy::Pipelining(fetches),
        (false, false) => Remedy::Nothing,
    }
}

/// Threads overlap the waits of a disk that is slow to respond, but share the limit of one that is saturated. A
/// thread sees the same in both cases, so only the rates at two thread counts tell them apart.
fn for_disk(follower: &BrokerFetchers, threads: &[ListedThread], thread: &ListedThread) -> Remedy {
    let present = AppendRate::of(threads.iter().map(|it| it.figures));
    let compared =
        follower.earlier_appends.zip(present).filter(|(earlier, now)| earlier.threads != now.threads);
    let compared = compared.map(|(a, b)| if a.threads < b.threads { [a, b] } else { [b, a] });
    match (compared, more_threads(follower, thread)) {
        (Some([few, many]), _) if !has_gained(few, many) => Remedy::FasterDisk(compared),
        (_, None) => Remedy::FasterDisk(None),
        (Some(_), Some(count)) => Remedy::Threads(count),
        (None, Some(count)) => Remedy::ThreadsIfSpare(count),
    }
}

/// Whether `many` threads append at least a quarter more than `few`.
fn has_gained(few: AppendRate, many: AppendRate) -> bool {
    many.bytes_per_s >= few.bytes_per_s + few.bytes_per_s / 4
}

/// Twice the threads, unless the thread has only one partition that is behind.
fn more_threads(follower: &BrokerFetchers, thread: &ListedThread) -> Option<usize> {
    let can_split = thread.partitions_behind() > 1 && follower.threads_per_leader < MAX_THREADS;
    can_split.then(|| (2 * follower.threads_per_leader).min(MAX_THREADS))
}
