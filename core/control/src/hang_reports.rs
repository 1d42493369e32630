//! Tracks the replicas whose disk hangs, and which brokers have shown since then that their own disk works.
//!
//! A broker tests its disk with a write called a *probe*. `hung_replicas.rs` changes ISRs on this evidence.

use std::collections::{BTreeMap, BTreeSet};

use minikafka_model::{BrokerId, Mono, TopicPartition};

/// A hang of one ISR member. It lasts for as long as every heartbeat of the member's broker reports it.
#[derive(Debug)]
pub(crate) struct Hang {
    /// When the first report arrived.
    reported: Mono,
    /// The brokers that have since begun and completed a probe write, and when each first reported it.
    pub(crate) probes: BTreeMap<BrokerId, Mono>,
}

/// The current hangs, by broker and partition.
#[derive(Debug, Default)]
pub(crate) struct HungReplicas {
    /// Only brokers with a hang have an entry.
    by_broker: BTreeMap<BrokerId, BTreeMap<TopicPartition, Hang>>,
}

impl HungReplicas {
    pub(crate) fn is_empty(&self) -> bool {
        self.by_broker.is_empty()
    }

    pub(crate) fn get(&self, broker: BrokerId, at: TopicPartition) -> Option<&Hang> {
        self.by_broker.get(&broker)?.get(&at)
    }

    /// Replaces a broker's hangs with those in its latest heartbeat. A hang that continues keeps the time of
    /// its first report, and its probes.
    pub(crate) fn report(&mut self, broker: BrokerId, partitions: &BTreeSet<TopicPartition>, now: Mono) {
        let mut known = self.by_broker.remove(&broker).unwrap_or_default();
        let mut hangs = BTreeMap::new();
        for at in partitions {
            let hang = known.remove(at).unwrap_or(Hang { reported: now, probes: BTreeMap::new() });
            hangs.insert(*at, hang);
        }

        if !hangs.is_empty() {
            self.by_broker.insert(broker, hangs);
        }
    }

    /// Records that a broker has completed a probe write that it began after `begun_after`.
    ///
    /// The probe counts only for hangs that were reported by `begun_after`, because it may have finished
    /// before a later hang began.
    pub(crate) fn probe_completed(&mut self, broker: BrokerId, begun_after: Mono, now: Mono) {
        let hangs = self.by_broker.values_mut().flat_map(BTreeMap::values_mut);
        for hang in hangs.filter(|hang| hang.reported <= begun_after) {
            hang.probes.entry(broker).or_insert(now);
        }
    }

    /// Forgets the probes of a broker whose latest heartbeat reports no valid one, for example because its
    /// own disk has become slow.
    pub(crate) fn withdraw_probes(&mut self, broker: BrokerId) {
        for hang in self.by_broker.values_mut().flat_map(BTreeMap::values_mut) {
            hang.probes.remove(&broker);
        }
    }

    pub(crate) fn forget(&mut self, broker: BrokerId) {
        self.by_broker.remove(&broker);
    }
}

#[cfg(test)]
mod tests {
    use minikafka_model::{PartitionIndex, TopicId, Uuid};

    use super::*;

    #[test]
    fn a_probe_that_began_before_the_report_proves_nothing() {
        let at = TopicPartition { topic: TopicId(Uuid(7)), partition: PartitionIndex::ZERO };
        let mut hung = HungReplicas::default();
        hung.report(BrokerId(1), &BTreeSet::from([at]), Mono(10));

        hung.probe_completed(BrokerId(2), Mono(9), Mono(20));
        hung.probe_completed(BrokerId(3), Mono(10), Mono(20));

        let hang = hung.get(BrokerId(1), at).expect("it was reported");
        assert_eq!(hang.probes, BTreeMap::from([(BrokerId(3), Mono(20))]));
    }
}
