//! Forgets the topics that were not written for `metadata.max.idle.ms`.
//!
//! The metadata cache records when each topic last got a batch. After each metadata refresh, the sender task
//! drops the producer's state for the idle topics: their queues, their metrics and the lookups of their
//! `min.insync.replicas`.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::accumulator::{Accumulator, Identity};
use super::state::ProducerState;
use crate::metadata::Interest;

impl ProducerState {
    /// Marks the topics that have incomplete batches as in use, so that the cache keeps their metadata.
    pub(super) fn keep_busy_topics(&self) {
        let busy = self.accumulator().busy_topics();
        busy.iter().for_each(|topic| self.shared.metadata_cache.track(topic, Interest::KeepWriting));
    }

    /// Drops the state of every topic that has no recent write, no incomplete batch and no waiting send.
    pub(super) fn forget_idle_topics(&self) {
        self.keep_busy_topics();
        let is_idle = |topic: &str| {
            !self.shared.metadata_cache.is_written(topic) && self.send_queue.is_empty_for(topic)
        };
        self.durability_cache.forget(is_idle);
        self.accumulator().forget(is_idle);
    }
}

impl Accumulator {
    /// The topics that have a batch queued or in flight.
    pub(super) fn busy_topics(&self) -> BTreeSet<Arc<str>> {
        self.queues.iter().filter(|(_, queue)| !queue.is_empty()).map(|(key, _)| key.topic.clone()).collect()
    }

    /// Drops the metrics, the sticky partition, the min ISR and the empty queues of idle topics.
    fn forget(&mut self, is_idle: impl Fn(&str) -> bool) {
        self.meters.forget(&is_idle);
        self.sticky.forget(&is_idle);
        self.min_isr.retain(|topic, _| !is_idle(topic));

        // A queue holds its partition's next sequence. A new queue would begin at 0, which the leader could
        // mistake for a duplicate, so dropping a queue bumps the epoch. A transactional producer keeps its
        // queues, because only the coordinator can bump its epoch.
        if self.rules.transactions.is_none() {
            let forgotten = self.queues.extract_if(.., |key, queue| queue.is_empty() && is_idle(&key.topic));
            if forgotten.count() > 0 {
                self.identity = self.identity.and_then(Identity::with_next_epoch);
            }
        }
    }
}
