//! The partitions that this broker hosts, each with its replica behind its own lock.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use foldhash::HashMap;
use minikafka_log_manager::{LogManager, TopicSettings};
use minikafka_model::{Mono, TopicPartition};
use minikafka_replication::Replica;
use parking_lot::{Mutex, MutexGuard};

use crate::metrics::TopicMetrics;

/// A hosted partition.
#[derive(Debug)]
pub(crate) struct Partition {
    pub(crate) at: TopicPartition,
    pub(crate) topic: Arc<str>,
    /// The counters of the partition's topic.
    pub(crate) traffic: Arc<TopicMetrics>,
    core: Mutex<LockedReplica>,
    settings: ArcSwap<TopicSettings>,
}

/// The state behind a partition's lock.
#[derive(Debug)]
pub(crate) struct LockedReplica {
    pub(crate) replica: Replica,
    /// The deadline currently scheduled for the replica's timer.
    pub(crate) armed: Option<Mono>,
}

impl Partition {
    pub(crate) fn new(
        topic: Arc<str>,
        replica: Replica,
        settings: Arc<TopicSettings>,
        traffic: Arc<TopicMetrics>,
    ) -> Partition {
        Partition {
            at: replica.partition(),
            topic,
            traffic,
            core: Mutex::new(LockedReplica { replica, armed: None }),
            settings: ArcSwap::new(settings),
        }
    }

    /// Locks the replica. Never hold the lock across an await or an fsync, and never hold two at once.
    pub(crate) fn lock(&self) -> MutexGuard<'_, LockedReplica> {
        self.core.lock()
    }

    /// Like [`Partition::lock`], but gives up after `timeout`.
    pub(crate) fn try_lock_for(&self, timeout: Duration) -> Option<MutexGuard<'_, LockedReplica>> {
        self.core.try_lock_for(timeout)
    }

    /// Returns the topic's current settings.
    pub(crate) fn settings(&self) -> Arc<TopicSettings> {
        self.settings.load_full()
    }

    pub(crate) fn set_settings(&self, settings: Arc<TopicSettings>) {
        self.settings.store(settings);
    }
}

/// The log manager, with partitions as its replica handles.
pub(crate) type Logs = LogManager<Arc<Partition>>;

type Map = HashMap<TopicPartition, Arc<Partition>>;

/// All hosted partitions. Reads are lock-free, and only the log manager changes the set.
#[derive(Debug, Default)]
pub(crate) struct Partitions {
    map: ArcSwap<Map>,
    changing: Mutex<()>,
}

impl Partitions {
    pub(crate) fn get(&self, at: TopicPartition) -> Option<Arc<Partition>> {
        self.map.load().get(&at).cloned()
    }

    /// Returns all partitions, ordered by topic id and index.
    pub(crate) fn all(&self) -> Vec<Arc<Partition>> {
        let mut partitions: Vec<_> = self.map.load().values().cloned().collect();
        partitions.sort_by_key(|hosted| hosted.at);
        partitions
    }

    pub(crate) fn add(&self, partitions: impl IntoIterator<Item = Arc<Partition>>) {
        let _one_at_a_time = self.changing.lock();
        let mut map = Map::clone(&self.map.load());
        map.extend(partitions.into_iter().map(|hosted| (hosted.at, hosted)));
        self.map.store(Arc::new(map));
    }

    pub(crate) fn remove(&self, gone: &[TopicPartition]) {
        let _one_at_a_time = self.changing.lock();
        let mut map = Map::clone(&self.map.load());
        for at in gone {
            map.remove(at);
        }
        self.map.store(Arc::new(map));
    }
}
