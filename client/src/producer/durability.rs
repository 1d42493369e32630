//! Caches the effective `min.insync.replicas` of topics, which determines what `acks=all` guarantees.
//!
//! Each topic has a background task that looks the value up with DescribeConfigs. How often depends on
//! `require.min.insync.replicas`. If that key is set, writes wait for a recent value, so the task renews it
//! after half of `metadata.max.age.ms`, before it expires. Otherwise the value is used only in a warning and
//! in error messages, and is renewed only when a write fails because too few replicas are in sync.
//!
//! People lower the minimum when the ISR is too small. So with that key, the task also renews the value after
//! such a failure, when the metadata shows a smaller ISR, and with a backoff for as long as an ISR is below
//! the requirement.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use minikafka_model::{BrokerId, ErrorCode, TopicId};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::failure::CURRENT_FOR;
use crate::admin::{min_isr_of_response, min_isr_request};
use crate::backoff::Backoff;
use crate::connection::OwnLane;
use crate::error::Error;
use crate::metadata::{ClusterView, TopicView};
use crate::shared::Shared;
use crate::watch;

/// The longest backoff between failed lookups. A write that needs the value ends the backoff early.
const MAX_IDLE_BACKOFF: Duration = Duration::from_secs(300);
/// The longest backoff between lookups while an ISR is smaller than the producer requires.
const MAX_SMALL_ISR_BACKOFF: Duration = Duration::from_secs(10);
/// The shortest time for which a looked-up value is valid. Without this floor, `try_send` would never find a
/// valid one under `metadata.max.age.ms=0`.
pub(super) const MIN_LIFETIME: Duration = Duration::from_millis(200);
/// The timeout of a lookup at a broker that uses ZooKeeper. While ZooKeeper is down, each request for a
/// topic's settings holds one of the broker's few threads. So a producer has one such request in flight, and
/// waits this long for the response before it tries another.
const ZOOKEEPER_TIMEOUT: Duration = Duration::from_secs(300);

/// The durability settings of a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Durability {
    /// `min.insync.replicas` as configured.
    pub(crate) configured: u16,
    /// The fewest replicas that a partition has.
    pub(crate) replicas: u16,
    /// The id that the topic had at the lookup.
    topic_id: Option<TopicId>,
}

impl Durability {
    /// The fewest copies that an acknowledged record can have: `min.insync.replicas`, capped at the
    /// replication factor. It is at least 1, for the leader's own copy.
    pub(crate) fn effective(self) -> u16 {
        self.configured.min(self.replicas).max(1)
    }
}

/// The smallest replication factor among the topic's partitions.
pub(super) fn fewest_replicas(topic: &TopicView) -> u16 {
    let fewest = topic.partitions.values().map(|partition| partition.replicas.len()).min();
    u16::try_from(fewest.unwrap_or(1)).unwrap_or(u16::MAX)
}

/// The size of the smallest ISR among the topic's partitions, if the topic is known.
fn smallest_isr(view: &ClusterView, topic: &str) -> Option<usize> {
    view.topic(topic)?.partitions.values().map(|partition| partition.isr.len()).min()
}

/// The last results of a topic's lookups, each with the time at which it was requested.
#[derive(Debug, Default)]
pub(super) struct Lookups {
    value: Option<(Durability, Instant)>,
    pub(super) failure: Option<(Error, Instant)>,
}

impl Lookups {
    /// The value, if it was at most `max_age` old at `moment` and the topic has not been recreated.
    pub(super) fn value_at(
        &self,
        moment: Instant,
        max_age: Duration,
        topic: &TopicView,
    ) -> Option<Durability> {
        let (_, requested) = self.value?;
        let is_recent = requested + max_age >= moment;
        if is_recent { self.value_for(topic) } else { None }
    }

    /// The newest value, unless the topic has been recreated since.
    pub(super) fn value_for(&self, topic: &TopicView) -> Option<Durability> {
        self.value.map(|(durability, _)| durability).filter(|durability| durability.topic_id == topic.id)
    }
}

/// What a topic's lookup task shares with the writes to that topic.
#[derive(Debug, Default)]
pub(super) struct TopicEntry {
    pub(super) lookups: watch::Sender<Lookups>,
    /// Signals that a write needs a newer value.
    pub(super) wanted: Notify,
    /// Ends the lookup task.
    pub(super) forgotten: CancellationToken,
}

/// The lookups of all topics of one producer.
pub(super) struct DurabilityCache {
    shared: Arc<Shared>,
    topics: Mutex<BTreeMap<String, Arc<TopicEntry>>>,
    /// The connections for lookups at brokers that use ZooKeeper. The lock allows one request at a time.
    zookeeper_lane: tokio::sync::Mutex<Arc<OwnLane>>,
}

impl DurabilityCache {
    pub(super) fn new(shared: Arc<Shared>) -> DurabilityCache {
        DurabilityCache { zookeeper_lane: shared.pool.own_lane().into(), shared, topics: Mutex::default() }
    }

    /// Returns a topic's entry, and whether it is new. For a new entry, the caller must spawn
    /// [`Self::maintain`].
    pub(super) fn entry(&self, topic: &str) -> (Arc<TopicEntry>, bool) {
        let mut topics = self.topics.lock().unwrap_or_else(PoisonError::into_inner);
        match topics.get(topic) {
            Some(entry) => (entry.clone(), false),
            None => (topics.entry(topic.to_owned()).or_default().clone(), true),
        }
    }

    /// Asks for a new lookup, because an error message shows the value only if it is younger than
    /// [`CURRENT_FOR`]. It does nothing if there is no value yet. To limit the rate of lookups, it also does
    /// nothing if the value is younger than a quarter of that time.
    pub(super) fn renew(&self, topic: &str) {
        let topics = self.topics.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(entry) = topics.get(topic) else { return };
        if entry.lookups.borrow().value.is_some_and(|(_, requested)| requested.elapsed() > CURRENT_FOR / 4) {
            entry.wanted.notify_waiters();
        }
    }

    /// Ends the lookup tasks of idle topics. `is_idle` must return false for a topic whose lookup a `send` is
    /// waiting for.
    pub(super) fn forget(&self, is_idle: impl Fn(&str) -> bool) {
        let mut topics = self.topics.lock().unwrap_or_else(PoisonError::into_inner);
        topics.extract_if(.., |topic, _| is_idle(topic)).for_each(|(_, entry)| entry.forgotten.cancel());
    }

    /// The lookup task: looks a topic's settings up for as long as they are needed.
    ///
    /// After publishing each result, it calls `on_result` with the value and the time of its request, or with
    /// `None` if the lookup has failed.
    pub(super) async fn maintain(
        &self,
        topic: &str,
        entry: &TopicEntry,
        on_result: impl Fn(Option<(Durability, Instant)>),
    ) {
        let config = &self.shared.config;
        let is_required = config.require_min_insync_replicas.is_some();
        let mut failures = 0;
        let mut lookups_with_small_isr = 0;
        loop {
            let requested = Instant::now();
            let isr_at_lookup = smallest_isr(&self.shared.metadata_cache.view(), topic);
            let connected = self.shared.metadata_cache.any().await;
            let uses_zookeeper =
                connected.as_ref().is_ok_and(|connection| connection.offered().uses_zookeeper());
            // A lookup can tie up a thread of a broker that uses ZooKeeper (see `ZOOKEEPER_TIMEOUT`). That is
            // not worth it if the value would serve only a warning.
            if uses_zookeeper && !is_required {
                return;
            }
            let result = match connected {
                Ok(_) => self.look_up(topic, uses_zookeeper).await,
                Err(error) => Err(error),
            };

            // Register for the notification before publishing the result. A write may see the result and at
            // once request a newer one.
            let wanted = entry.wanted.notified();
            let next_lookup_in = match result {
                Ok(durability) => {
                    failures = 0;
                    let value = Some((durability, requested));
                    entry.lookups.send_replace(Lookups { value, failure: None });
                    on_result(value);
                    self.renewal_interval(durability, isr_at_lookup, &mut lookups_with_small_isr)
                }
                Err(error) => {
                    tracing::debug!("min.insync.replicas of {topic} is not known: {error}");
                    let is_permanent = error.is_permanent();
                    entry.lookups.send_modify(|lookups| lookups.failure = Some((error, requested)));
                    on_result(None);
                    if is_permanent && !is_required {
                        return;
                    }

                    // Always wait for the retry backoff. Then wait for a longer one, which a write can end
                    // early.
                    sleep(Backoff::new(config.retry_backoff, config.retry_backoff_max).pause(failures)).await;
                    failures = failures.saturating_add(1);
                    let initial_backoff =
                        if is_permanent { MAX_IDLE_BACKOFF } else { config.retry_backoff_max };
                    Backoff::new(initial_backoff, MAX_IDLE_BACKOFF).pause(failures - 1)
                }
            };

            // With ZooKeeper, look the value up again only when there is a reason.
            let next_lookup_in = if uses_zookeeper { Duration::MAX } else { next_lookup_in };
            select! {
                biased;
                // Once the minimum is lowered, no write fails, so the last failure must leave a short backoff.
                () = wanted => lookups_with_small_isr = 0,
                () = self.until_isr_shrinks(topic, isr_at_lookup), if is_required => {}
                () = sleep(next_lookup_in) => {}
            }
        }
    }

    /// The time from a successful lookup to the next. `small_isr_count` counts the consecutive lookups at
    /// which an ISR was smaller than the producer requires.
    fn renewal_interval(
        &self,
        durability: Durability,
        smallest_isr: Option<usize>,
        small_isr_count: &mut u32,
    ) -> Duration {
        let config = &self.shared.config;
        let Some(required) = config.require_min_insync_replicas else { return Duration::MAX };
        let regular = config.metadata_max_age.max(MIN_LIFETIME) / 2;

        // A topic that is known to be weak is looked up again by the next write.
        let is_at_risk = durability.effective() >= required
            && smallest_isr.is_some_and(|size| size < usize::from(required));
        if !is_at_risk {
            *small_isr_count = 0;
            return regular;
        }

        // Only newer metadata shows that the ISR has recovered.
        self.shared.metadata_cache.refresh();
        let backoff = Backoff::new(config.retry_backoff_max.max(MIN_LIFETIME), MAX_SMALL_ISR_BACKOFF);
        let pause = backoff.pause(*small_isr_count);
        *small_isr_count = small_isr_count.saturating_add(1);
        pause.min(regular)
    }

    /// Waits until the topic's smallest ISR is smaller than in the metadata before, where it was `size`.
    async fn until_isr_shrinks(&self, topic: &str, mut size: Option<usize>) {
        let mut updates = self.shared.metadata_cache.subscribe();
        let shrunk = updates.wait_for(|state| {
            let before = std::mem::replace(&mut size, smallest_isr(&state.view, topic));
            size.is_some() && size < before
        });
        if shrunk.await.is_err() {
            // The client is closed.
            std::future::pending::<()>().await;
        }
    }

    /// Requests the topic's `min.insync.replicas` once, and takes the rest from the cached metadata.
    async fn look_up(&self, topic: &str, uses_zookeeper: bool) -> Result<Durability, Error> {
        let view = self.shared.metadata_cache.view();
        let Some(metadata) = view.topic(topic) else {
            return Err(Error::local(
                format!("topic {topic}"),
                ErrorCode::UnknownTopicOrPartition,
                "it has no metadata",
            ));
        };

        let request = min_isr_request(topic);
        let (connection, response) = if uses_zookeeper {
            let lane = self.zookeeper_lane.lock().await;
            // If no broker is known, the invalid id makes the next line fail as for any unknown broker.
            let broker = fastrand::choice(view.brokers.keys()).copied().unwrap_or(BrokerId(-1));
            let connection = self.shared.broker(broker, lane.lane()).await?;
            let response = connection.call(&request, ZOOKEEPER_TIMEOUT).await?;
            (connection, response)
        } else {
            self.shared.metadata_cache.first_response(&request).await?
        };

        Ok(Durability {
            configured: min_isr_of_response(&connection, topic, response)?,
            replicas: fewest_replicas(metadata),
            topic_id: metadata.id,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn min_isr_is_capped_at_the_replication_factor() {
        assert_eq!(Durability { configured: 2, replicas: 1, topic_id: None }.effective(), 1);
        assert_eq!(Durability { configured: 2, replicas: 3, topic_id: None }.effective(), 2);
    }
}
