//! The consumer's background task. It keeps one fetch in flight per broker, looks up start offsets and
//! validates positions after leader changes.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use minikafka_model::{BrokerId, TopicId, Uuid};
use minikafka_wire::fetch::{FetchPartition, FetchRequest, FetchTopic};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

use super::decode::PartitionKey;
use super::fetch_size;
use super::handler::ResponseHandler;
use super::lag;
use super::position::{FetchEvent, Position};
use super::positions::Positions;
use super::response::{FetchResult, FetchTarget};
use super::table::Table;
use super::validate::{self, Checked};
use crate::backoff::Backoff;
use crate::connection::OwnLane;
use crate::error::Error;
use crate::metadata::{ClusterView, Interest, METADATA_PROPAGATION};
use crate::shared::{Shared, known_topic};

/// First version of Fetch that names topics by id.
const FIRST_WITH_IDS: i16 = 13;
/// A response this long after `fetch.max.wait.ms` suggests that the broker is stalled.
const STALL_MARGIN: Duration = Duration::from_secs(2);
/// The shortest wait that a fetch gets in place of `fetch.max.wait.ms`.
const MIN_WAIT: Duration = Duration::from_millis(5);
/// The capacity of the queue of completed requests.
const MAX_ENDED: usize = 256;

/// A completed request.
pub(super) enum Ended {
    Fetch(BrokerId, Vec<FetchTarget>, Result<FetchResult, Error>),
    Check(Checked),
}

pub(super) struct Fetcher {
    shared: Arc<Shared>,
    ended: mpsc::Receiver<Ended>,
    ended_to: mpsc::Sender<Ended>,
    /// Brokers with a fetch in flight.
    requested: BTreeSet<BrokerId>,
    lane: Arc<OwnLane>,
    handler: ResponseHandler,
}

impl Fetcher {
    pub(super) fn new(shared: Arc<Shared>, positions: Positions) -> Fetcher {
        let (ended_to, ended) = mpsc::channel(MAX_ENDED);
        let backoff = Backoff::new(shared.config.retry_backoff, shared.config.retry_backoff_max);
        let lane = shared.pool.own_lane();
        let handler = ResponseHandler { shared: shared.clone(), positions, backoff, responses: 0 };
        Fetcher { shared, ended, ended_to, requested: BTreeSet::new(), lane, handler }
    }

    pub(super) async fn run(mut self, stop: CancellationToken) {
        let shared = self.shared.clone();
        let positions = self.handler.positions.clone();
        tokio::select! {
            () = stop.cancelled() => {}
            _ = self.fetch_loop(&positions) => {}
            _ = lag::refresh_periodically(&shared, &positions) => {}
        }
    }

    async fn fetch_loop(&mut self, positions: &Positions) -> Infallible {
        let mut metadata = self.shared.metadata_cache.subscribe();
        loop {
            let wake_at = self.send_requests(&mut positions.table());
            let timer = async {
                match wake_at {
                    Some(moment) => sleep_until(moment).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                Some(ended) = self.ended.recv() => self.take(ended),
                () = positions.signals.wake.notified() => {}
                _ = metadata.changed() => {}
                () = timer => {}
            }

            // Each round scans all partitions, so it handles every request that has completed.
            while let Ok(ended) = self.ended.try_recv() {
                self.take(ended);
            }
            positions.signals.progress.notify_waiters();
        }
    }

    /// Sends all requests that are ready and returns the next wake-up time.
    fn send_requests(&mut self, table: &mut Table) -> Option<Instant> {
        let view = self.shared.metadata_cache.view();
        let now = Instant::now();
        let draining = draining_brokers(table, &view, now);
        // With a jitter each, an idle partition could be fetched first and alone, and hold up the others.
        let retry_at = now + self.handler.backoff.pause(0);

        let mut wake_at: Option<Instant> = None;
        let mut fetches: BTreeMap<BrokerId, Vec<FetchTarget>> = BTreeMap::new();
        let mut errors = Vec::new();
        let mut tracked = None;
        for (place, position) in &mut table.partitions {
            if tracked.replace(&place.0) != Some(&place.0) {
                self.shared.metadata_cache.track(&place.0, Interest::Read);
            }
            let topic_id = view.topic(&place.0).and_then(|topic| topic.id);
            let leader = view.leader(&place.0, place.1);
            let leader_epoch = view.partition(&place.0, place.1).and_then(|known| known.leader_epoch);
            if position.is_request_stale(leader.map(|leader| leader.id)) {
                position.requested = None;
            }

            // Validate even when fetching is paused, because buffered records may have been truncated.
            let needs_validation =
                validate::is_due(position, leader_epoch) && !position.is_of_another_topic(topic_id);
            let needs_lookup = position.start.is_some() || needs_validation;
            if position.requested.is_some() || !(needs_lookup || position.is_fetchable()) {
                continue;
            }
            if position.not_before > Some(now) {
                wake_at = wake_at.into_iter().chain(position.not_before).min();
                continue;
            }
            let Some(leader) = leader else {
                position.not_before = Some(retry_at);
                errors.extend(
                    self.without_leader(place, position, &view, now).map(|error| (place.clone(), error)),
                );
                wake_at = wake_at.into_iter().chain(position.not_before).min();
                continue;
            };
            position.missing_since = None;

            if needs_lookup {
                position.send_request(leader.id);
                self.spawn_lookup(validate::Job::new(place.clone(), position, leader.id, leader_epoch));
                continue;
            }

            // A single stream reads the full buffer before anything newer, so nothing is lost by waiting for it.
            let broker = source(position, leader.id, &view, now);
            let waits_for_stream = !table.is_partitioned && draining.contains_key(&broker);
            if self.requested.contains(&broker) || waits_for_stream {
                continue;
            }
            fetches.entry(broker).or_default().push(FetchTarget {
                place: place.clone(),
                generation: position.generation,
                request: position.send_request(broker),
                at: position.fetch_at,
                leader_epoch,
                topic_id,
                near: broker != leader.id,
                last_served: position.last_served,
            });
        }

        for (place, error) in errors {
            table.push(&place, error);
        }
        for (broker, wanted) in fetches {
            // A buffer that has just become full may be read soon, and one that has been full for long will not.
            let full_for = draining.get(&broker).map_or(Duration::MAX, |since| now - *since);
            self.spawn_fetch(broker, wanted, full_for.max(MIN_WAIT).min(self.shared.config.fetch_max_wait));
        }
        wake_at
    }

    fn spawn_lookup(&self, job: validate::Job) {
        let shared = self.shared.clone();
        let ended = self.ended_to.clone();
        tokio::spawn(async move {
            // Fails only if the consumer was dropped.
            let _ = ended.send(Ended::Check(job.run(&shared).await)).await;
        });
    }

    fn spawn_fetch(&mut self, broker: BrokerId, mut wanted: Vec<FetchTarget>, max_wait: Duration) {
        // The broker fills a response in request order, so the longest wait goes first (KIP-74).
        wanted.sort_by_key(|target| target.last_served);
        self.requested.insert(broker);

        let shared = self.shared.clone();
        let ended = self.ended_to.clone();
        let lane = self.lane.clone();
        tokio::spawn(async move {
            let response = watched(&shared, fetch(&shared, broker, &lane, &wanted, max_wait)).await;
            // Fails only if the consumer was dropped.
            let _ = ended.send(Ended::Fetch(broker, wanted, response)).await;
        });
    }

    /// Reports a missing topic or partition. A missing leader is retried silently.
    fn without_leader(
        &self,
        place: &PartitionKey,
        position: &mut Position,
        view: &ClusterView,
        now: Instant,
    ) -> Option<FetchEvent> {
        self.shared.metadata_cache.refresh();
        let missing = match known_topic(view, &place.0) {
            Ok(topic) if topic.partitions.contains_key(&place.1) => None,
            Ok(_) => crate::error::BrokerError::from_wire(
                minikafka_model::ErrorCode::UnknownTopicOrPartition.code(),
                None,
            )
            .map(|error| Error::broker(format!("partition {}-{}", place.0, place.1), error)),
            Err(why) => self.shared.metadata_cache.lasting_failure().or(why),
        };
        // The cache may be older than the partition.
        if let Some(error) = missing
            && (!error.is_retriable()
                || now >= *position.missing_since.get_or_insert(now) + METADATA_PROPAGATION)
        {
            position.not_before = Some(now + self.handler.backoff.pause(u32::MAX));
            return position.recurring(error);
        }
        None
    }

    fn take(&mut self, ended: Ended) {
        match ended {
            Ended::Fetch(broker, wanted, response) => {
                self.requested.remove(&broker);
                self.handler.fetched(broker, wanted, response);
            }
            Ended::Check(checked) => self.handler.checked(checked),
        }
    }
}

impl Drop for Fetcher {
    /// Ends the stream, also when the task is dropped with its runtime.
    fn drop(&mut self) {
        self.handler.positions.table().close();
    }
}

/// The brokers of partitions with a full buffer, and when the latest became full. A fetch without such a
/// partition could wait for `fetch.max.wait.ms`, and hold up that partition's next fetch.
fn draining_brokers(table: &Table, view: &ClusterView, now: Instant) -> BTreeMap<BrokerId, Instant> {
    let mut brokers = BTreeMap::new();
    for ((topic, partition), position) in &table.partitions {
        if let Some(since) = position.draining_since()
            && let Some(leader) = view.leader(topic, *partition)
        {
            let latest = brokers.entry(source(position, leader.id, view, now)).or_insert(since);
            *latest = since.max(*latest);
        }
    }
    brokers
}

/// The broker to fetch from: the preferred read replica, or else the leader.
fn source(position: &Position, leader: BrokerId, view: &ClusterView, now: Instant) -> BrokerId {
    match position.near {
        Some((near, until)) if until > now && view.brokers.contains_key(&near) => near,
        _ => leader,
    }
}

/// Refreshes metadata while a response is overdue, because the leader may have changed.
async fn watched<T>(shared: &Shared, requesting: impl Future<Output = T>) -> T {
    tokio::pin!(requesting);
    loop {
        tokio::select! {
            response = &mut requesting => return response,
            () = sleep(shared.config.fetch_max_wait + STALL_MARGIN) => shared.metadata_cache.refresh(),
        }
    }
}

async fn fetch(
    shared: &Shared,
    broker: BrokerId,
    lane: &OwnLane,
    wanted: &[FetchTarget],
    max_wait: Duration,
) -> Result<FetchResult, Error> {
    let config = &shared.config;
    let connection = shared.broker(broker, lane.lane()).await?;
    let by_id = wanted.iter().all(|wanted| wanted.topic_id.is_some());
    let version = connection.version_of::<FetchRequest>(if by_id { i16::MAX } else { FIRST_WITH_IDS - 1 })?;
    let partition = |target: &FetchTarget| FetchPartition {
        partition: target.place.1.0,
        current_leader_epoch: target.leader_epoch.map_or(-1, |epoch| epoch.0),
        fetch_offset: target.at.0,
        partition_max_bytes: limited(config.max_partition_fetch_bytes),
        ..FetchPartition::default()
    };
    // To keep the order, a topic can appear more than once, as in the Java client's requests.
    let topics = wanted.chunk_by(|a, b| a.place.0 == b.place.0).map(|run| FetchTopic {
        topic: run[0].place.0.to_string(),
        topic_id: run[0].topic_id.map_or(Uuid::ZERO, |TopicId(id)| id),
        partitions: run.iter().map(partition).collect(),
    });
    let max_bytes = fetch_size::max_bytes(config, connection.round_trip());
    let request = FetchRequest {
        max_wait_ms: i32::try_from(max_wait.as_millis()).unwrap_or(i32::MAX),
        min_bytes: limited(config.fetch_min_bytes),
        max_bytes: limited(max_bytes),
        isolation_level: config.isolation_level.code(),
        topics: topics.collect(),
        rack_id: config.client_rack.clone(),
        ..FetchRequest::default()
    };
    let wait = config.request_timeout + max_wait;
    let response = connection.exchange(version, &request, wait).await?;
    let mut result = FetchResult::from_wire(response, wanted);
    result.mark_leftovers(wanted, max_bytes.saturating_sub(config.max_partition_fetch_bytes));
    Ok(result)
}

fn limited(bytes: usize) -> i32 {
    i32::try_from(bytes).unwrap_or(i32::MAX)
}
