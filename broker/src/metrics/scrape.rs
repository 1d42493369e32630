//! One look at all replicas, for the gauges of Kafka semantics 13.1 and 13.2.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use minikafka_metadata::Image;
use minikafka_model::metric::broker as list;
use minikafka_node::Scrape;
use minikafka_replication::{ReplicaStatus, RoleName};

use super::BrokerMetrics;
use crate::fetcher::FetcherPool;
use crate::kafka::FetchSessions;
use crate::service::{ReplicaCell, Service};

/// Kafka's client id of the fetcher as a whole.
const REPLICA: &str = "Replica";

/// Sums over all replicas.
#[derive(Debug, Default)]
struct Sums {
    partitions: usize,
    led: usize,
    offline: usize,
    under_replicated: usize,
    under_min_isr: usize,
    at_min_isr: usize,
    reassigning: usize,
    producers: usize,
    largest_lag: u64,
    failed: usize,
}

/// What the gauges are read from.
pub(crate) struct Gauges<'a> {
    pub(crate) service: &'a Service,
    pub(crate) fetchers: &'a FetcherPool,
    pub(crate) sessions: &'a FetchSessions,
    /// Kafka's number of the broker's state.
    pub(crate) state: u8,
}

impl Gauges<'_> {
    /// Adds everything that this broker has to say.
    pub(crate) fn scrape(&self, scrape: &mut Scrape) {
        let image = self.service.image.load();
        let mut sums = Sums::default();
        for cell in self.service.replicas.all() {
            replica(&cell, &image, &mut sums, scrape);
        }
        scrape.put(&list::BROKER_STATE, &[], self.state);
        scrape.put(&list::PARTITIONS, &[], sums.partitions);
        scrape.put(&list::LEADERS, &[], sums.led);
        scrape.put(&list::OFFLINE_REPLICAS, &[], sums.offline);
        scrape.put(&list::UNDER_REPLICATED, &[], sums.under_replicated);
        scrape.put(&list::UNDER_MIN_ISR, &[], sums.under_min_isr);
        scrape.put(&list::AT_MIN_ISR, &[], sums.at_min_isr);
        scrape.put(&list::REASSIGNING, &[], sums.reassigning);
        scrape.put(&list::PRODUCER_IDS, &[], sums.producers);
        scrape.put(&list::MAX_LAG, &[&REPLICA], sums.largest_lag);
        scrape.put(&list::FAILED_PARTITIONS, &[&REPLICA], sums.failed);
        scrape.put(&list::UNDER_REPAIR, &[], self.service.logs.repairs_in_progress());
        scrape.put(&list::SCRUB_PASSES, &[], self.service.logs.scrub_passes());
        scrape.put(&list::SCRUBBED_BYTES, &[], self.service.logs.scrubbed_bytes());
        self.fetchers(scrape);
        self.waiting(scrape);
        self.metadata(&image, scrape);
        self.service.metrics.scrape(scrape);
    }

    fn fetchers(&self, scrape: &mut Scrape) {
        let mut dead = 0;
        for thread in self.fetchers.shown() {
            dead += usize::from(thread.ended);
            let client = format!("ReplicaFetcherThread-{}-{}", thread.index, thread.source);
            scrape.put(&list::FETCHER_BYTES, &[&client, &thread.source], thread.traffic.bytes.get());
            scrape.put(&list::FETCHER_REQUESTS, &[&client, &thread.source], thread.traffic.requests.get());
            let busy = Duration::from_nanos(thread.traffic.busy_ns.get());
            scrape.seconds(&list::FETCHER_BUSY, &[&client, &thread.source], busy);
        }
        scrape.put(&list::DEAD_THREADS, &[&REPLICA], dead);
    }

    fn waiting(&self, scrape: &mut Scrape) {
        scrape.put(&list::PURGATORY, &[&"Produce"], self.service.waiting.writes_waiting());
        scrape.put(&list::PURGATORY, &[&"Fetch"], self.service.waiting.fetches_waiting());
        let (sessions, partitions) = self.sessions.size();
        scrape.put(&list::FETCH_SESSIONS, &[], sessions);
        scrape.put(&list::FETCH_SESSION_PARTITIONS, &[], partitions);
    }

    fn metadata(&self, image: &Image, scrape: &mut Scrape) {
        let (metrics, now) = (&self.service.metrics, self.service.clock.now());
        if let Some(offset) = image.offset() {
            scrape.put(&list::METADATA_OFFSET, &[], offset.0);
        }
        let committed = metrics.metadata_time.load(Ordering::Relaxed);
        if committed > 0 {
            scrape.put(&list::METADATA_TIMESTAMP, &[], committed);
            scrape.put(&list::METADATA_LAG, &[], (now.wall.0 - committed).max(0));
        }
        if let Some(silence) = metrics.controller_silence(now.mono) {
            scrape.seconds(&list::CONTROLLER_SILENCE, &[], silence);
        }
    }
}

fn replica(cell: &ReplicaCell, image: &Image, sums: &mut Sums, scrape: &mut Scrape) {
    let (status, log) = {
        let core = cell.lock();
        let log = core.replica.log();
        let facts = log.map(|log| (log.size(), log.segment_count(), log.producers().entries().len()));
        (core.replica.status(), facts)
    };
    let labels: [&dyn std::fmt::Display; 2] = [&cell.topic, &cell.at.partition];
    sums.partitions += 1;
    match status.role {
        RoleName::Leader => led(cell, &status, image, sums, scrape),
        RoleName::Follower | RoleName::Offline => {
            for metric in [
                &list::PARTITION_UNDER_REPLICATED,
                &list::PARTITION_UNDER_MIN_ISR,
                &list::PARTITION_AT_MIN_ISR,
                &list::PARTITION_IN_SYNC,
                &list::PARTITION_REPLICAS,
            ] {
                scrape.put(metric, &labels, 0);
            }
        }
    }
    sums.offline += usize::from(status.offline_reason.is_some());
    sums.failed += usize::from(status.leader.is_some() && status.not_fetching.is_some());
    if let Some(lag) = status.lag {
        sums.largest_lag = sums.largest_lag.max(lag);
        scrape.put(&list::FOLLOWER_LAG, &[&REPLICA, &cell.topic, &cell.at.partition], lag);
    }
    if let Some(bounds) = status.bounds {
        scrape.put(&list::LOG_START, &labels, bounds.log_start.0);
        scrape.put(&list::LOG_END, &labels, bounds.log_end.0);
        scrape.put(&list::HIGH_WATERMARK, &labels, bounds.high_watermark.0);
    }
    if let Some(epoch) = status.leader_epoch {
        scrape.put(&list::LEADER_EPOCH, &labels, epoch.0);
    }
    if let Some((size, segments, producers)) = log {
        sums.producers += producers;
        scrape.put(&list::LOG_SIZE, &labels, size);
        scrape.put(&list::LOG_SEGMENTS, &labels, segments);
    }
}

fn led(cell: &ReplicaCell, status: &ReplicaStatus, image: &Image, sums: &mut Sums, scrape: &mut Scrape) {
    let labels: [&dyn std::fmt::Display; 2] = [&cell.topic, &cell.at.partition];
    let state = image.partition(cell.at);
    let assigned = state.map_or(0, |state| state.replicas.len());
    // A reassignment under way does not make a partition under-replicated.
    let wanted = state.map_or(0, |state| state.replicas.len() - state.adding.len());
    let (in_sync, min_isr) = (status.isr.len(), status.min_isr.unwrap_or(0));
    let (lacks, below, at) = (wanted > in_sync, in_sync < min_isr, in_sync == min_isr);
    sums.led += 1;
    sums.under_replicated += usize::from(lacks);
    sums.under_min_isr += usize::from(below);
    sums.at_min_isr += usize::from(at);
    sums.reassigning += usize::from(state.is_some_and(|state| state.is_reassigning()));
    scrape.put(&list::PARTITION_UNDER_REPLICATED, &labels, i64::from(lacks));
    scrape.put(&list::PARTITION_UNDER_MIN_ISR, &labels, i64::from(below));
    scrape.put(&list::PARTITION_AT_MIN_ISR, &labels, i64::from(at));
    scrape.put(&list::PARTITION_IN_SYNC, &labels, in_sync);
    scrape.put(&list::PARTITION_REPLICAS, &labels, assigned);
}

impl BrokerMetrics {
    /// Adds what was counted.
    fn scrape(&self, scrape: &mut Scrape) {
        self.requests.scrape(scrape);
        scrape.times(&list::LOCK_HOLD, &[], &self.lock_hold);
        scrape.put(&list::CONNECTIONS, &[], self.connections.load(Ordering::Relaxed));
        for (metric, count) in [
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
        let mut topics = self.topics.lock();
        // Nobody here holds a deleted topic's counters any more.
        topics.retain(|_, traffic| Arc::strong_count(traffic) > 1);
        for (topic, traffic) in &*topics {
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
