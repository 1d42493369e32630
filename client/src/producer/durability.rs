//! Caches the effective `min.insync.replicas` of topics, which determines what `acks=all` guarantees.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use minikafka_model::PartitionIndex;
use tokio::time::Instant;

use crate::error::Error;
use crate::shared::Shared;

/// The durability settings of a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Durability {
    /// `min.insync.replicas` as configured.
    pub(crate) configured: u16,
    /// The number of replicas of the first partition.
    pub(crate) replicas: u16,
}

impl Durability {
    /// `min.insync.replicas`, capped at the replication factor.
    pub(crate) fn effective(self) -> u16 {
        self.configured.min(self.replicas).max(1)
    }
}

#[derive(Debug)]
struct Entry {
    durability: Durability,
    /// When the settings were fetched, or a refresh was last claimed.
    refreshed_at: Instant,
}

/// The cached settings by topic.
#[derive(Debug, Default)]
pub(crate) struct DurabilityCache {
    known: Mutex<BTreeMap<String, Entry>>,
    /// Topics whose settings a background task is fetching or has fetched.
    claimed: Mutex<BTreeSet<String>>,
}

impl DurabilityCache {
    /// Returns the cached settings.
    pub(crate) fn get(&self, topic: &str) -> Option<Durability> {
        let known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        known.get(topic).map(|entry| entry.durability)
    }

    /// Whether the entry is missing or older than `max_age`. The caller must then refresh it; other callers
    /// see an existing entry as fresh for another `max_age`.
    pub(crate) fn claim_refresh(&self, topic: &str, max_age: Duration) -> bool {
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(entry) = known.get_mut(topic) else { return true };

        let is_stale = entry.refreshed_at.elapsed() >= max_age;
        if is_stale {
            entry.refreshed_at = Instant::now();
        }
        is_stale
    }

    /// Returns `true` for the first caller only, which must then fetch the topic's settings.
    pub(crate) fn claim_check(&self, topic: &str) -> bool {
        let mut claimed = self.claimed.lock().unwrap_or_else(PoisonError::into_inner);
        // Looking first avoids copying the name for every batch.
        if claimed.contains(topic) {
            return false;
        }
        claimed.insert(topic.to_owned())
    }

    /// Releases the claim after a failed check, so that it is retried.
    pub(crate) fn release_check(&self, topic: &str) {
        self.claimed.lock().unwrap_or_else(PoisonError::into_inner).remove(topic);
    }

    /// Fetches and caches the settings. The topic must be in the metadata.
    pub(crate) async fn fetch(&self, shared: &Shared, topic: &str) -> Result<Durability, Error> {
        let configured = crate::admin::min_insync_replicas(shared, topic).await?;
        let view = shared.metadata_cache.view();
        let replicas = view.partition(topic, PartitionIndex::ZERO).map_or(1, |known| known.replicas.len());
        let durability = Durability { configured, replicas: u16::try_from(replicas).unwrap_or(u16::MAX) };

        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        known.insert(topic.to_owned(), Entry { durability, refreshed_at: Instant::now() });
        Ok(durability)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn min_isr_is_capped_at_the_replication_factor() {
        assert_eq!(Durability { configured: 2, replicas: 1 }.effective(), 1);
        assert_eq!(Durability { configured: 2, replicas: 3 }.effective(), 2);
    }
}
