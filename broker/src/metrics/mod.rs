//! What the broker counts as it works. Everything on the way of a request is an atomic held by handle; gauges are computed when asked for.

mod requests;
mod scrape;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use minikafka_explain::Fetching;
use minikafka_log_manager::LogEvent;
use minikafka_model::batch::BatchRefusal;
use minikafka_model::{ErrorCode, Mono, WallMs};
use minikafka_node::{Count, Times};
use minikafka_replication::{IsrDecision, ProduceRefusal, Produced, ReplicaEvent};
use parking_lot::Mutex;

pub(crate) use requests::{RequestTimes, Stopwatch};
pub(crate) use scrape::Gauges;

/// How long the duration of an append is a hint at how the next one will go.
const APPEND_COUNTS_MS: u64 = 30_000;

/// The counters of one broker.
#[derive(Debug, Default)]
pub(crate) struct BrokerMetrics {
    pub(crate) requests: RequestTimes,
    /// Open connections of all listeners.
    pub(crate) connections: Arc<AtomicUsize>,
    /// How long replicas' locks are held.
    pub(crate) lock_hold: Times,
    pub(crate) replication_in: Count,
    pub(crate) replication_out: Count,
    pub(crate) produce_expires: Count,
    pub(crate) consumer_fetch_expires: Count,
    pub(crate) follower_fetch_expires: Count,
    isr_shrinks: Count,
    isr_expands: Count,
    damage_found: Count,
    repairs_completed: Count,
    failed_isr_updates: Count,
    truncated: Count,
    failures: Mutex<BTreeMap<ErrorCode, u64>>,
    /// By name, as a topic made anew goes on with the numbers of its predecessor.
    topics: Mutex<BTreeMap<Arc<str>, Arc<TopicTraffic>>>,
    metadata_time: AtomicI64,
    controller_heard: AtomicU64,
}

/// What clients do with one topic on this broker.
#[derive(Debug, Default)]
pub(crate) struct TopicTraffic {
    pub(crate) messages_in: Count,
    pub(crate) bytes_in: Count,
    pub(crate) bytes_out: Count,
    pub(crate) bytes_rejected: Count,
    pub(crate) writes: Count,
    pub(crate) reads: Count,
    pub(crate) failed_writes: Count,
    pub(crate) failed_reads: Count,
}

impl TopicTraffic {
    /// A batch of so many records and bytes was brought to its replica.
    pub(crate) fn wrote(&self, produced: &Produced, (records, bytes): (i32, usize)) {
        self.writes.one();
        match produced {
            Produced::Done(written) | Produced::Waiting(written) if !written.duplicate => {
                self.messages_in.add(u64::try_from(records).unwrap_or(0));
                self.bytes_in.add(bytes as u64);
            }
            Produced::Refused(ProduceRefusal::Batch(BatchRefusal::TooLarge { size, .. })) => {
                self.bytes_rejected.add(*size as u64);
            }
            Produced::Done(_) | Produced::Waiting(_) | Produced::Refused(_) => {}
        }
    }
}

/// What one fetcher thread does.
#[derive(Debug, Default)]
pub(crate) struct FetcherTraffic {
    pub(crate) bytes: Count,
    pub(crate) requests: Count,
    pub(crate) busy_ns: Count,
    /// Times in microseconds of the monotonic clock; 0 for never.
    asked: AtomicU64,
    unheard_since: AtomicU64,
    appending: AtomicU64,
    append: AtomicU64,
    append_ended: AtomicU64,
    stopped: AtomicBool,
    trouble: Mutex<Option<String>>,
}

impl FetcherTraffic {
    /// There is a request to be sent.
    pub(crate) fn asks(&self, now: Mono) {
        self.asked.store(now.0, Ordering::Relaxed);
        // Only the fetcher thread writes: the first request after an answer counts.
        if self.unheard_since.load(Ordering::Relaxed) == 0 {
            self.unheard_since.store(now.0, Ordering::Relaxed);
        }
    }

    /// An answer came.
    pub(crate) fn heard(&self) {
        self.unheard_since.store(0, Ordering::Relaxed);
        *self.trouble.lock() = None;
    }

    /// An append begins; it ends with [`FetcherTraffic::appended`].
    pub(crate) fn appends(&self, now: Mono) {
        self.appending.store(now.0, Ordering::Relaxed);
    }

    /// An append ended.
    pub(crate) fn appended(&self, now: Mono) {
        let begun = self.appending.swap(0, Ordering::Relaxed);
        self.append.store(now.0.saturating_sub(begun), Ordering::Relaxed);
        self.append_ended.store(now.0, Ordering::Relaxed);
    }

    /// It fetches nothing for a while, or goes on.
    pub(crate) fn stop(&self, stopped: bool) {
        self.stopped.store(stopped, Ordering::Relaxed);
    }

    /// The stream was lost, or none was to be had.
    pub(crate) fn trouble(&self, why: String) {
        *self.trouble.lock() = Some(why);
    }

    /// How it fares.
    pub(crate) fn facts(&self, now: Mono) -> Fetching {
        let since = |at: &AtomicU64| {
            let at = at.load(Ordering::Relaxed);
            (at > 0).then(|| now.0.saturating_sub(at) / 1000)
        };
        // What the disk did long ago says nothing about now.
        let fresh = since(&self.append_ended).is_some_and(|ms| ms < APPEND_COUNTS_MS);
        let append = if fresh { self.append.load(Ordering::Relaxed) / 1000 } else { 0 };
        Fetching {
            asked_ms_ago: since(&self.asked),
            unheard_ms: since(&self.unheard_since),
            append_ms: since(&self.appending).map_or(append, |so_far| so_far.max(append)),
            stopped: self.stopped.load(Ordering::Relaxed),
            trouble: self.trouble.lock().clone(),
        }
    }

    /// Took in an answer.
    pub(crate) fn busy(&self, span: Duration) {
        self.busy_ns.add(u64::try_from(span.as_nanos()).unwrap_or(u64::MAX));
    }
}

impl BrokerMetrics {
    pub(crate) fn count_log_event(&self, event: &LogEvent) {
        match event {
            LogEvent::ReplicaDamaged { .. } => self.damage_found.one(),
            LogEvent::RepairCompleted { .. } => self.repairs_completed.one(),
            _ => {}
        }
    }

    /// The counters of this topic, to be held by its replicas.
    pub(crate) fn topic(&self, name: &Arc<str>) -> Arc<TopicTraffic> {
        Arc::clone(self.topics.lock().entry(Arc::clone(name)).or_default())
    }

    /// A write ended with an error.
    pub(crate) fn write_failed(&self, code: ErrorCode) {
        *self.failures.lock().entry(code).or_default() += 1;
    }

    /// Counts what is told by events anyway.
    pub(crate) fn note(&self, event: &ReplicaEvent) {
        match event {
            ReplicaEvent::IsrCommitted { reason: IsrDecision::ShrinkConfirmed, .. } => self.isr_shrinks.one(),
            ReplicaEvent::IsrCommitted { reason: IsrDecision::ExpandConfirmed, .. } => self.isr_expands.one(),
            ReplicaEvent::IsrRefused { .. } => self.failed_isr_updates.one(),
            ReplicaEvent::Truncation { from, to, .. } => {
                self.truncated.add(u64::try_from(from.0 - to.0).unwrap_or(0));
            }
            _ => {}
        }
    }

    /// A metadata entry of this time was applied.
    pub(crate) fn metadata_applied(&self, committed: WallMs) {
        self.metadata_time.store(committed.0, Ordering::Relaxed);
    }

    /// A controller said something on the metadata feed.
    pub(crate) fn heard_controller(&self, now: Mono) {
        self.controller_heard.store(now.0, Ordering::Relaxed);
    }

    /// How long ago that was; none before the first word.
    pub(crate) fn controller_silence(&self, now: Mono) -> Option<Duration> {
        let heard = self.controller_heard.load(Ordering::Relaxed);
        (heard > 0).then(|| now.since(Mono(heard)))
    }
}
