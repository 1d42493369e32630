//! The configuration, connections and metadata that the producer, consumer and admin client share.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use minikafka_model::{BrokerId, ErrorCode, PartitionIndex};
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::config::{ClientConfig, Warnings};
use crate::connection::{Connection, Connector, Lane, Pool};
use crate::custom_partitioner::CustomPartitioner;
use crate::error::{BrokerError, Error};
use crate::metadata::{Broker, ClusterView, Interest, MetadataCache, PartitionView};

/// The state shared by all handles of a client.
pub(crate) struct Shared {
    pub(crate) config: Arc<ClientConfig>,
    pub(crate) warnings: Warnings,
    pub(crate) custom_partitioner: Option<CustomPartitioner>,
    pub(crate) pool: Arc<Pool>,
    pub(crate) metadata_cache: Arc<MetadataCache>,
    /// The last known coordinators: by group id at index 0, and by transactional id at index 1.
    pub(crate) coordinators: [Mutex<BTreeMap<String, Broker>>; 2],
    _stop_on_drop: DropGuard,
}

impl Shared {
    /// Spawns the metadata task, which stops when the returned value is dropped.
    pub(crate) fn start(
        config: Arc<ClientConfig>,
        warnings: Warnings,
        custom_partitioner: Option<CustomPartitioner>,
        connector: Connector,
    ) -> Shared {
        let pool = Arc::new(Pool::new(config.clone(), connector));
        let metadata_cache = MetadataCache::new(config.clone(), pool.clone());
        let stop = CancellationToken::new();
        tokio::spawn(metadata_cache.clone().run(stop.clone()));
        let guard = stop.drop_guard();
        Shared {
            config,
            warnings,
            custom_partitioner,
            pool,
            metadata_cache,
            coordinators: Default::default(),
            _stop_on_drop: guard,
        }
    }

    /// Connects to a broker at its cached address.
    pub(crate) async fn broker(&self, id: BrokerId, lane: Lane) -> Result<Arc<Connection>, Error> {
        let view = self.metadata_cache.view();
        let broker = view.brokers.get(&id).ok_or(Error::UnknownBroker { id })?;
        self.pool.broker(id, &broker.address, lane).await
    }

    /// Connects to a broker, refreshing the metadata briefly if it is unknown. Callers may retry.
    pub(crate) async fn find_broker(&self, id: BrokerId, lane: Lane) -> Result<Arc<Connection>, Error> {
        let broker = self
            .metadata_cache
            .find(
                || format!("finding broker {id}"),
                Instant::now(),
                BROKER_LOOKUP_TIMEOUT,
                |view| view.brokers.get(&id).cloned().ok_or(Some(Error::UnknownBroker { id })),
            )
            .await?;
        self.pool.broker(id, &broker.address, lane).await
    }

    /// Waits until the metadata has a leader for a partition, for at most `within`.
    pub(crate) async fn leader(
        &self,
        topic: &str,
        partition: PartitionIndex,
        within: Duration,
    ) -> Result<(Broker, PartitionView), Error> {
        self.metadata_cache.track(topic, Interest::Lookup);
        let what = || format!("finding the leader of {topic}-{partition}");
        self.metadata_cache
            .find(what, Instant::now(), within, |view| {
                known_topic(view, topic)?;
                let found = view.partition(topic, partition).ok_or_else(|| {
                    let error = BrokerError::from_wire(ErrorCode::UnknownTopicOrPartition.code(), None);
                    error.map(|error| Error::broker(format!("partition {topic}-{partition}"), error))
                })?;
                let broker = view.leader(topic, partition).ok_or_else(|| {
                    let error = BrokerError::from_wire(ErrorCode::LeaderNotAvailable.code(), None);
                    error.map(|error| Error::broker(format!("partition {topic}-{partition}"), error))
                })?;
                Ok((broker.clone(), found.clone()))
            })
            .await
    }
}

/// How long one lookup waits for a broker to appear in the metadata.
const BROKER_LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the topic's metadata or its error. `Err(None)` means that it has not been fetched yet.
pub(crate) fn known_topic<'a>(
    view: &'a ClusterView,
    topic: &str,
) -> Result<&'a crate::metadata::TopicView, Option<Error>> {
    let found = view.topics.get(topic).ok_or(None)?;
    match found.error {
        None if !found.partitions.is_empty() => Ok(found),
        None => Err(None),
        Some(code) => Err(BrokerError::from_wire(code.code(), None)
            .map(|error| Error::broker(format!("topic {topic}"), error))),
    }
}
