//! Computes the broker's gauges at scrape time, in one pass over the replicas.

use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use minikafka_metadata::Image;
use minikafka_model::Mono;
use minikafka_model::metric::broker as metric;
use minikafka_node::{Clock, Scrape};
use minikafka_replication::{ReplicaStatus, RoleName};
use minikafka_report::Activities;

use crate::coordinator::{GroupCoordinator, SharePartitionManager, TransactionCoordinator};
use crate::diagnostics::Diagnostics;
use crate::fetcher::ReplicaFetcherManager;
use crate::kafka::FetchSessions;
use crate::metadata_cache::MetadataCache;
use crate::partition::{Logs, Partition, Partitions};
use crate::replica_manager::Purgatory;

/// The client id under which Kafka reports metrics of all fetchers together.
const REPLICA: &str = "Replica";

/// How long after the longest possible timeout an open transaction counts as late, as in Kafka.
const LATE_MARGIN_MS: i64 = 300_000;

/// Sums over all replicas.
#[derive(Debug, Default)]
struct Sums {
    partitions: usize,
    leaders: usize,
    offline: usize,
    under_replicated: usize,
    under_min_isr: usize,
    at_min_isr: usize,
    reassigning: usize,
    producers: usize,
    late_transactions: usize,
    /// The most offsets by which a local follower is behind its leader's high watermark.
    largest_lag: u64,
    /// The followers that have a leader but do not fetch.
    failed: usize,
}

/// The components that the gauges are read from.
#[derive(Debug)]
pub(crate) struct Gauges {
    pub(crate) clock: Clock,
    /// `transaction.max.timeout.ms`.
    pub(crate) max_transaction_ms: i64,
    pub(crate) metadata: Arc<MetadataCache>,
    pub(crate) partitions: Arc<Partitions>,
    pub(crate) purgatory: Arc<Purgatory>,
    pub(crate) logs: Arc<Logs>,
    pub(crate) diagnostics: Arc<Diagnostics>,
    pub(crate) fetchers: Arc<ReplicaFetcherManager>,
    pub(crate) groups: Arc<GroupCoordinator>,
    pub(crate) transactions: Arc<TransactionCoordinator>,
    pub(crate) shares: Arc<SharePartitionManager>,
    pub(crate) sessions: Arc<FetchSessions>,
}

impl Gauges {
    /// Adds all broker metrics. `state` is the number of Kafka's `BrokerState`.
    pub(crate) fn scrape(&self, state: u8, scrape: &mut Scrape) {
        let image = self.metadata.load();
        let mut sums = Sums::default();
        for hosted in self.partitions.all() {
            put_replica(&hosted, &image, &self.fetchers, self.clock.mono(), &mut sums, scrape);
            sums.late_transactions += usize::from(self.has_late_transaction(&hosted));
        }

        scrape.put(&metric::BROKER_STATE, &[], state);
        sums.scrape(scrape);
        scrape.put(&metric::STORAGE_SHORTAGE, &[], i64::from(self.logs.shortage().is_some()));
        scrape.put(&metric::UNDER_REPAIR, &[], self.logs.repairs_in_progress());
        scrape.put(&metric::SCRUB_PASSES, &[], self.logs.scrub_passes());
        scrape.put(&metric::SCRUBBED_BYTES, &[], self.logs.scrubbed_bytes());

        self.scrape_disk(scrape);
        self.scrape_cleaner(scrape);
        self.scrape_fetchers(scrape);
        self.scrape_delayed_requests(scrape);
        self.groups.scrape(scrape);
        self.transactions.scrape(scrape);
        self.shares.scrape(scrape);
        self.scrape_metadata(&image, scrape);
        self.diagnostics.metrics.scrape(scrape);
    }

    /// Whether the replica leads and has an open transaction whose producer last wrote longer ago than the
    /// longest timeout plus [`LATE_MARGIN_MS`].
    fn has_late_transaction(&self, hosted: &Partition) -> bool {
        let Some(core) = hosted.try_lock() else { return false };
        let replica = &core.replica;
        if !replica.leads() {
            return false;
        }
        let Some(log) = replica.log() else { return false };
        let oldest = log.oldest_unstable_transaction(log.end_offset());
        let written = oldest.and_then(|it| log.producers().last_write(it.producer));
        written.is_some_and(|at| at.0 < self.clock.wall().0 - self.max_transaction_ms - LATE_MARGIN_MS)
    }

    /// Adds the backlog of background disk work, and the stray directories.
    fn scrape_disk(&self, scrape: &mut Scrape) {
        let backlog = self.diagnostics.disk_backlog(&self.logs);
        scrape.put(&metric::SYNC_BACKLOG, &[], backlog.syncs.count);
        scrape.seconds(&metric::SYNC_BACKLOG_AGE, &[], backlog.syncs.oldest);
        scrape.put(&metric::REMOVAL_BACKLOG, &[], backlog.removals.count);
        scrape.seconds(&metric::REMOVAL_BACKLOG_AGE, &[], backlog.removals.oldest);

        if let Some(strays) = self.diagnostics.strays.latest() {
            scrape.put(&metric::STRAY_DIRECTORIES, &[], strays.count);
            scrape.put(&metric::STRAY_BYTES, &[], strays.bytes);
        }
    }

    fn scrape_cleaner(&self, scrape: &mut Scrape) {
        let stats = self.logs.cleaner_stats();
        let idle = self.clock.mono().since(stats.last_search);
        scrape.put(&metric::CLEANER_MAX_DIRTY, &[], stats.max_dirty_percent);
        scrape.put(&metric::CLEANER_SINCE_RUN, &[], idle.as_millis() as u64);
        scrape.put(&metric::CLEANER_UNCLEANABLE, &[], stats.uncleanable);
        scrape.put(&metric::CLEANER_SEARCHES, &[], stats.searches);
        scrape.put(&metric::CLEANER_ROUNDS, &[], stats.rounds);
        scrape.put(&metric::CLEANER_REMOVED, &[], stats.removed_records);
        scrape.put(&metric::CLEANER_BYTES, &[], stats.io_bytes);
        scrape.put(&metric::CLEANER_BUFFER, &[], stats.buffer_bytes);
    }

    fn scrape_fetchers(&self, scrape: &mut Scrape) {
        let mut dead_threads = 0;
        for thread in self.fetchers.snapshot() {
            dead_threads += usize::from(thread.ended);
            let labels: [&dyn Display; 2] = [&thread.name, &thread.source];
            scrape.put(&metric::FETCHER_BYTES, &labels, thread.traffic.bytes.get());
            scrape.put(&metric::FETCHER_REQUESTS, &labels, thread.traffic.requests.get());
            scrape.put(&metric::FETCHER_PARTITIONS, &labels, thread.partitions);

            let now = self.clock.mono();
            let figures = thread.traffic.figures(now);
            scrape.seconds(&metric::FETCHER_BUSY, &labels, thread.traffic.times.lock().appending(now));
            scrape.put(&metric::FETCHER_RATE, &labels, figures.bytes_per_s);
            for (activity, percent) in Activities::<u8>::NAMES.iter().zip(figures.shares.values()) {
                scrape.ratio(&metric::FETCHER_TIME, &[&thread.name, &thread.source, activity], percent);
            }
            if let Some(percent) = figures.cpu_percent {
                scrape.ratio(&metric::FETCHER_CPU, &labels, percent);
            }
            if let Some(us) = figures.round_trip_us {
                scrape.seconds(&metric::FETCHER_ROUND_TRIP, &labels, Duration::from_micros(us));
            }
        }
        scrape.put(&metric::DEAD_THREADS, &[&REPLICA], dead_threads);
    }

    /// Adds the delayed requests and the fetch sessions.
    fn scrape_delayed_requests(&self, scrape: &mut Scrape) {
        scrape.put(&metric::PURGATORY, &[&"Produce"], self.purgatory.writes_waiting());
        scrape.put(&metric::PURGATORY, &[&"Fetch"], self.purgatory.fetches_waiting());
        let (sessions, partitions) = self.sessions.size();
        scrape.put(&metric::FETCH_SESSIONS, &[], sessions);
        scrape.put(&metric::FETCH_SESSION_PARTITIONS, &[], partitions);
    }

    fn scrape_metadata(&self, image: &Image, scrape: &mut Scrape) {
        let metrics = &self.diagnostics.metrics;
        let now = self.clock.now();
        if let Some(offset) = image.offset() {
            scrape.put(&metric::METADATA_OFFSET, &[], offset.0);
        }
        let committed = metrics.metadata_time.load(Ordering::Relaxed);
        if committed > 0 {
            scrape.put(&metric::METADATA_TIMESTAMP, &[], committed);
            scrape.put(&metric::METADATA_LAG, &[], (now.wall.0 - committed).max(0));
        }
        if let Some(silence) = metrics.controller_silence(now.mono) {
            scrape.seconds(&metric::CONTROLLER_SILENCE, &[], silence);
        }
    }
}

impl Sums {
    fn scrape(&self, scrape: &mut Scrape) {
        scrape.put(&metric::PARTITIONS, &[], self.partitions);
        scrape.put(&metric::LEADERS, &[], self.leaders);
        scrape.put(&metric::OFFLINE_REPLICAS, &[], self.offline);
        scrape.put(&metric::UNDER_REPLICATED, &[], self.under_replicated);
        scrape.put(&metric::UNDER_MIN_ISR, &[], self.under_min_isr);
        scrape.put(&metric::AT_MIN_ISR, &[], self.at_min_isr);
        scrape.put(&metric::REASSIGNING, &[], self.reassigning);
        scrape.put(&metric::PRODUCER_IDS, &[], self.producers);
        scrape.put(&metric::LATE_TRANSACTIONS, &[], self.late_transactions);
        scrape.put(&metric::MAX_LAG, &[&REPLICA], self.largest_lag);
        scrape.put(&metric::FAILED_PARTITIONS, &[&REPLICA], self.failed);
    }
}

/// Adds one replica's metrics to `scrape`, and counts it in `sums`. While the replica waits for its disk, the
/// size of its log and its numbers of segments and producers are left out.
fn put_replica(
    hosted: &Partition,
    image: &Image,
    fetchers: &ReplicaFetcherManager,
    now: Mono,
    sums: &mut Sums,
    scrape: &mut Scrape,
) {
    let (status, stable) = hosted.status(image);
    let log = hosted.try_lock().and_then(|core| {
        core.replica.log().map(|log| (log.size(), log.segment_count(), log.producers().entries().len()))
    });
    let labels: [&dyn Display; 2] = [&hosted.topic, &hosted.at.partition];

    sums.partitions += 1;
    match status.role {
        RoleName::Leader => put_leader(hosted, &status, image, sums, scrape),
        RoleName::Follower | RoleName::Offline => {
            // Only the leader knows these values. Other replicas report 0.
            for gauge in [
                &metric::PARTITION_UNDER_REPLICATED,
                &metric::PARTITION_UNDER_MIN_ISR,
                &metric::PARTITION_AT_MIN_ISR,
                &metric::PARTITION_IN_SYNC,
                &metric::PARTITION_REPLICAS,
            ] {
                scrape.put(gauge, &labels, 0);
            }
        }
    }
    // The slow followers that the leader is holding out of the ISR, and how long each hold still lasts.
    for (follower, until) in &status.held {
        scrape.seconds(
            &metric::STRAGGLER_HOLD_LEFT,
            &[&hosted.topic, &hosted.at.partition, follower],
            until.since(now),
        );
    }

    sums.offline += usize::from(status.offline_reason.is_some());
    sums.failed += usize::from(status.leader.is_some() && status.not_fetching.is_some());
    if let Some(lag) = status.lag {
        sums.largest_lag = sums.largest_lag.max(lag);
        if let Some(thread) = fetchers.thread_name(hosted.at) {
            scrape.put(&metric::FOLLOWER_LAG, &[&thread, &hosted.topic, &hosted.at.partition], lag);
        }
    }

    if let Some((bounds, stable)) = status.bounds.zip(stable) {
        scrape.put(&metric::LAST_STABLE_LAG, &labels, bounds.high_watermark.since(stable));
        scrape.put(&metric::LOG_START, &labels, bounds.log_start.0);
        scrape.put(&metric::LOG_END, &labels, bounds.log_end.0);
        scrape.put(&metric::HIGH_WATERMARK, &labels, bounds.high_watermark.0);
    }
    if let Some(epoch) = status.leader_epoch {
        scrape.put(&metric::LEADER_EPOCH, &labels, epoch.0);
    }
    if let Some((size, segments, producers)) = log {
        sums.producers += producers;
        scrape.put(&metric::LOG_SIZE, &labels, size);
        scrape.put(&metric::LOG_SEGMENTS, &labels, segments);
    }
}

/// Adds the ISR metrics of a partition that this broker leads, and counts it in `sums`.
fn put_leader(
    hosted: &Partition,
    status: &ReplicaStatus,
    image: &Image,
    sums: &mut Sums,
    scrape: &mut Scrape,
) {
    let labels: [&dyn Display; 2] = [&hosted.topic, &hosted.at.partition];
    let state = image.partition(hosted.at);
    let assigned = state.map_or(0, |state| state.replicas.len());
    // Replicas that a reassignment is adding do not make a partition under-replicated.
    let wanted = state.map_or(0, |state| state.replicas.len() - state.adding.len());
    let in_sync = status.isr.len();
    let min_isr = status.min_isr.unwrap_or(0);
    let is_under_replicated = wanted > in_sync;
    let is_under_min_isr = in_sync < min_isr;
    let is_at_min_isr = in_sync == min_isr;

    sums.leaders += 1;
    sums.under_replicated += usize::from(is_under_replicated);
    sums.under_min_isr += usize::from(is_under_min_isr);
    sums.at_min_isr += usize::from(is_at_min_isr);
    sums.reassigning += usize::from(state.is_some_and(|state| state.is_reassigning()));

    scrape.put(&metric::PARTITION_UNDER_REPLICATED, &labels, i64::from(is_under_replicated));
    scrape.put(&metric::PARTITION_UNDER_MIN_ISR, &labels, i64::from(is_under_min_isr));
    scrape.put(&metric::PARTITION_AT_MIN_ISR, &labels, i64::from(is_at_min_isr));
    scrape.put(&metric::PARTITION_IN_SYNC, &labels, in_sync);
    scrape.put(&metric::PARTITION_REPLICAS, &labels, assigned);
}
