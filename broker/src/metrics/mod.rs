//! The broker's counters. Those on the request path are atomics that need no lookup. Gauges are computed at
//! scrape time, in `http::gauges`.

mod fetcher;
mod quotas;
mod requests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use minikafka_log_manager::LogEvent;
use minikafka_model::batch::BatchRefusal;
use minikafka_model::metric::broker as list;
use minikafka_model::{ErrorCode, MetadataOffset, Mono, WallMs};
use minikafka_node::{Count, Scrape, Times};
use minikafka_replication::{IsrDecision, ProduceRefusal, Produced, ReplicaEvent};
use parking_lot::Mutex;

pub(crate) use fetcher::FetcherMetrics;
pub(crate) use requests::{RequestTimes, Stopwatch};

/// The counters of one broker.
#[derive(Debug, Default)]
pub(crate) struct BrokerMetrics {
    pub(crate) requests: RequestTimes,
    pub(crate) quotas: quotas::QuotaMetrics,
    /// Open connections of all listeners.
    pub(crate) connections: Arc<AtomicUsize>,
    /// Response bytes that clients have not read yet, over all connections.
    pub(crate) unsent_response_bytes: Arc<AtomicUsize>,
    /// The fetches that got fewer records than they allowed, because of other unsent responses.
    pub(crate) shortened_fetches: Count,
    /// How long replicas' locks are held.
    pub(crate) lock_hold: Times,
    pub(crate) replication_in: Count,
    pub(crate) replication_out: Count,
    /// The delayed writes that timed out.
    pub(crate) produce_expires: Count,
    /// The consumers' fetches whose wait expired.
    pub(crate) consumer_fetch_expires: Count,
    /// The followers' fetches whose wait expired.
    pub(crate) follower_fetch_expires: Count,
    isr_shrinks: Count,
    /// How often a leader has held a slow follower out of the ISR.
    straggler_holds: Count,
    isr_expands: Count,
    damage_found: Count,
    repairs_completed: Count,
    failed_isr_updates: Count,
    /// How many offsets truncations have removed.
    truncated: Count,
    /// The failed writes, by error.
    failures: Mutex<BTreeMap<ErrorCode, u64>>,
    topics: Mutex<Topics>,
    /// The timestamp of the last applied metadata entry in milliseconds, or 0 before the first.
    pub(crate) metadata_time: AtomicI64,
    /// The offset of the last metadata that the replicas have, with all of its logs created.
    pub(crate) applied_offset: Mutex<Option<MetadataOffset>>,
    /// The [`Mono`] time of the last message on the metadata stream, or 0 before the first.
    controller_contact: AtomicU64,
    /// Whether that message is still being handled.
    is_applying_metadata: AtomicBool,
}

#[derive(Debug, Default)]
struct Topics {
    /// The counters of each topic. A topic that is recreated before the next sweep keeps the old counters.
    by_name: BTreeMap<Arc<str>, Arc<TopicMetrics>>,
    /// The size of `by_name` after the last [`Topics::sweep`].
    len_after_sweep: usize,
}

impl Topics {
    /// Drops the counters of topics that no longer have a local replica.
    fn sweep(&mut self) {
        self.by_name.retain(|_, traffic| Arc::strong_count(traffic) > 1);
        self.len_after_sweep = self.by_name.len();
    }
}

/// Client traffic of one topic on this broker.
#[derive(Debug, Default)]
pub(crate) struct TopicMetrics {
    pub(crate) messages_in: Count,
    pub(crate) bytes_in: Count,
    pub(crate) bytes_out: Count,
    pub(crate) bytes_rejected: Count,
    pub(crate) writes: Count,
    pub(crate) reads: Count,
    pub(crate) failed_writes: Count,
    pub(crate) failed_reads: Count,
}

impl TopicMetrics {
    /// Counts an attempt to append a batch with this many records and bytes.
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
            Produced::Done(_) | Produced::Waiting(_) | Produced::TooFewCopies(_) | Produced::Refused(_) => {}
        }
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

    /// Returns the topic's counters, which its replicas keep.
    pub(crate) fn topic(&self, name: &Arc<str>) -> Arc<TopicMetrics> {
        let mut topics = self.topics.lock();
        let traffic = Arc::clone(topics.by_name.entry(Arc::clone(name)).or_default());
        // Scrapes sweep the table, but a broker may never be scraped. Sweeping here only when the table has
        // doubled keeps the cost per topic constant.
        if topics.by_name.len() > 2 * topics.len_after_sweep {
            topics.sweep();
        }
        traffic
    }

    /// Counts a failed write.
    pub(crate) fn write_failed(&self, code: ErrorCode) {
        *self.failures.lock().entry(code).or_default() += 1;
    }

    /// Updates the counters that derive from replica events.
    pub(crate) fn count_replica_event(&self, event: &ReplicaEvent) {
        match event {
            ReplicaEvent::IsrCommitted { reason: IsrDecision::ShrinkConfirmed, .. } => self.isr_shrinks.one(),
            ReplicaEvent::IsrCommitted { reason: IsrDecision::ExpandConfirmed, .. } => self.isr_expands.one(),
            ReplicaEvent::StragglerHeld { .. } => self.straggler_holds.one(),
            ReplicaEvent::IsrRefused { .. } => self.failed_isr_updates.one(),
            ReplicaEvent::Truncation { from, to, .. } => {
                self.truncated.add(u64::try_from(from.0 - to.0).unwrap_or(0));
            }
            _ => {}
        }
    }

    /// Records the timestamp of the last applied metadata entry.
    pub(crate) fn metadata_applied(&self, committed: WallMs) {
        self.metadata_time.store(committed.0, Ordering::Relaxed);
    }

    /// Records a message on the metadata stream.
    pub(crate) fn record_controller_contact(&self, now: Mono) {
        self.controller_contact.store(now.0, Ordering::Relaxed);
    }

    pub(crate) fn set_applying_metadata(&self, is_applying: bool) {
        self.is_applying_metadata.store(is_applying, Ordering::Relaxed);
    }

    pub(crate) fn is_applying_metadata(&self) -> bool {
        self.is_applying_metadata.load(Ordering::Relaxed)
    }

    /// Returns the time since the last message on the metadata stream, or `None` before the first.
    pub(crate) fn controller_silence(&self, now: Mono) -> Option<Duration> {
        let last = self.controller_contact.load(Ordering::Relaxed);
        (last > 0).then(|| now.since(Mono(last)))
    }

    /// Adds the counters to a scrape.
    pub(crate) fn scrape(&self, scrape: &mut Scrape) {
        self.requests.scrape(scrape);
        self.quotas.scrape(scrape);
        scrape.times(&list::LOCK_HOLD, &[], &self.lock_hold);
        scrape.put(&list::CONNECTIONS, &[], self.connections.load(Ordering::Relaxed));
        scrape.put(&list::UNSENT_RESPONSE_BYTES, &[], self.unsent_response_bytes.load(Ordering::Relaxed));

        for (metric, count) in [
            (&list::SHORTENED_FETCHES, &self.shortened_fetches),
            (&list::STRAGGLER_HOLDS, &self.straggler_holds),
            (&list::ISR_SHRINKS, &self.isr_shrinks),
            (&list::ISR_EXPANDS, &self.isr_expands),
            (&list::FAILED_ISR_UPDATES, &self.failed_isr_updates),
            (&list::REPLICATION_IN, &self.replication_in),
            (&list::REPLICATION_OUT, &self.replication_out),
            (&list::DAMAGE_FOUND, &self.damage_found),
            (&list::REPAIRS, &self.repairs_completed),
            (&list::TRUNCATED, &self.truncated),
            (&list::PRODUCE_EXPIRES, &self.produce_expires),
        ] {
            scrape.put(metric, &[], count.get());
        }
        scrape.put(&list::FETCH_EXPIRES, &[&"consumer"], self.consumer_fetch_expires.get());
        scrape.put(&list::FETCH_EXPIRES, &[&"follower"], self.follower_fetch_expires.get());
        for (code, count) in &*self.failures.lock() {
            scrape.put(&list::PRODUCE_FAILURES, &[&code.name()], *count);
        }

        self.scrape_topics(scrape);
    }

    /// Adds the traffic of each topic.
    fn scrape_topics(&self, scrape: &mut Scrape) {
        let mut topics = self.topics.lock();
        topics.sweep();
        for (topic, traffic) in &topics.by_name {
            for (metric, count) in [
                (&list::MESSAGES_IN, &traffic.messages_in),
                (&list::BYTES_IN, &traffic.bytes_in),
                (&list::BYTES_OUT, &traffic.bytes_out),
                (&list::BYTES_REJECTED, &traffic.bytes_rejected),
                (&list::PRODUCE_REQUESTS, &traffic.writes),
                (&list::FETCH_REQUESTS, &traffic.reads),
                (&list::FAILED_PRODUCE, &traffic.failed_writes),
                (&list::FAILED_FETCH, &traffic.failed_reads),
            ] {
                scrape.put(metric, &[topic], count.get());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_counters_of_deleted_topics_are_freed_without_a_scrape() {
        let metrics = BrokerMetrics::default();
        let hosted = metrics.topic(&"hosted".into());
        let deleted: Vec<_> =
            (0..1000).map(|number| Arc::downgrade(&metrics.topic(&format!("t{number}").into()))).collect();
        let kept = deleted.iter().filter(|it| it.strong_count() > 0).count();
        assert!(kept < 5, "{kept} are kept");
        assert!(Arc::ptr_eq(&hosted, &metrics.topic(&"hosted".into())));
    }
}
