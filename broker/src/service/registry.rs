//! The replicas of this broker, each behind its own lock.

use std::collections::HashMap;
use std::sync::Arc;

use arc_swap::ArcSwap;
use minikafka_log_manager::TopicSettings;
use minikafka_model::{Mono, TopicPartition};
use minikafka_replication::Replica;
use parking_lot::{Mutex, MutexGuard};

use crate::metrics::TopicTraffic;

/// One replica with its lock.
#[derive(Debug)]
pub(crate) struct ReplicaCell {
    /// The partition.
    pub(crate) at: TopicPartition,
    /// The topic's name, for the doors and for people.
    pub(crate) topic: Arc<str>,
    /// What clients do with its topic.
    pub(crate) traffic: Arc<TopicTraffic>,
    core: Mutex<Core>,
    settings: ArcSwap<TopicSettings>,
}

/// What the lock guards.
#[derive(Debug)]
pub(crate) struct Core {
    /// The replica.
    pub(crate) replica: Replica,
    /// Its alarm as set in the alarm clock.
    pub(crate) armed: Option<Mono>,
}

impl ReplicaCell {
    /// A cell around a replica.
    pub(crate) fn new(
        topic: Arc<str>,
        replica: Replica,
        settings: Arc<TopicSettings>,
        traffic: Arc<TopicTraffic>,
    ) -> ReplicaCell {
        ReplicaCell {
            at: replica.partition(),
            topic,
            traffic,
            core: Mutex::new(Core { replica, armed: None }),
            settings: ArcSwap::new(settings),
        }
    }

    /// Takes the lock. Not across an await, never two at once, no fsync under it.
    pub(crate) fn lock(&self) -> MutexGuard<'_, Core> {
        self.core.lock()
    }

    /// The topic's settings at this moment.
    pub(crate) fn settings(&self) -> Arc<TopicSettings> {
        self.settings.load_full()
    }

    /// The topic has other settings now.
    pub(crate) fn set_settings(&self, settings: Arc<TopicSettings>) {
        self.settings.store(settings);
    }
}

type Map = HashMap<TopicPartition, Arc<ReplicaCell>>;

/// All replicas. Reading costs no lock; only the log manager changes the set.
#[derive(Debug, Default)]
pub(crate) struct Registry {
    map: ArcSwap<Map>,
    changing: Mutex<()>,
}

impl Registry {
    /// The replica of this partition.
    pub(crate) fn get(&self, at: TopicPartition) -> Option<Arc<ReplicaCell>> {
        self.map.load().get(&at).cloned()
    }

    /// All replicas, in the order of topic id and partition.
    pub(crate) fn all(&self) -> Vec<Arc<ReplicaCell>> {
        let mut cells: Vec<_> = self.map.load().values().cloned().collect();
        cells.sort_by_key(|cell| cell.at);
        cells
    }

    /// Adds replicas.
    pub(crate) fn add(&self, cells: impl IntoIterator<Item = Arc<ReplicaCell>>) {
        let _one_at_a_time = self.changing.lock();
        let mut map = Map::clone(&self.map.load());
        map.extend(cells.into_iter().map(|cell| (cell.at, cell)));
        self.map.store(Arc::new(map));
    }

    /// Takes replicas out.
    pub(crate) fn remove(&self, gone: &[TopicPartition]) {
        let _one_at_a_time = self.changing.lock();
        let mut map = Map::clone(&self.map.load());
        for at in gone {
            map.remove(at);
        }
        self.map.store(Arc::new(map));
    }
}
