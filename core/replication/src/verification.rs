//! Keeps a late write from opening a transaction that nobody ends (KIP-890, KAFKA-14561).
//!
//! Before a transaction's first write to a partition, the leader asks the coordinator whether the transaction
//! is ongoing. It may end while the response travels. The leader therefore takes a guard before it asks, and
//! accepts the write only if no marker has ended the transaction since.

use std::collections::BTreeMap;

use minikafka_model::batch::Marker;
use minikafka_model::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};

/// The number of producers whose last marker a leader remembers.
const MAX_PRODUCERS: usize = 4096;

/// The position in a leader's log at which a verification began. It holds no resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct VerificationGuard {
    pub(crate) producer: ProducerId,
    pub(crate) epoch: ProducerEpoch,
    pub(crate) leader_epoch: LeaderEpoch,
    pub(crate) log_end: Offset,
    pub(crate) coordinator_epoch: i32,
    pub(crate) v2: bool,
    pub(crate) ongoing: bool,
}

impl VerificationGuard {
    /// The coordinator epoch of the producer's last marker in the partition, or -1.
    pub fn coordinator_epoch(&self) -> i32 {
        self.coordinator_epoch
    }

    /// Whether the transaction is already open in the partition, so that the coordinator need not be asked.
    pub fn is_ongoing(&self) -> bool {
        self.ongoing
    }
}

/// The markers that a leader has written since it began to lead.
#[derive(Debug, Default)]
pub(crate) struct RecentMarkers {
    /// The offset of each producer's last marker, and the highest epoch in which a transaction has ended.
    last: BTreeMap<ProducerId, (Offset, ProducerEpoch)>,
    /// The offset of the newest marker that was forgotten.
    forgotten: Option<Offset>,
}

impl RecentMarkers {
    pub(crate) fn written(&mut self, marker: &Marker, v2: bool, offset: Offset) {
        // With version 2, a marker carries the epoch of the producer's next transaction.
        let ended = ProducerEpoch(marker.epoch.0.saturating_sub(i16::from(v2)));
        let last = self.last.entry(marker.producer).or_insert((offset, ended));
        *last = (offset, ended.max(last.1));
        if self.last.len() > MAX_PRODUCERS {
            let mut offsets: Vec<Offset> = self.last.values().map(|(offset, _)| *offset).collect();
            let median = *offsets.select_nth_unstable(MAX_PRODUCERS / 2).1;
            self.last.retain(|_, (offset, _)| *offset > median);
            self.forgotten = Some(median);
        }
    }

    /// Whether a marker has ended the guard's transaction, or `None` if the guard is too old to know.
    pub(crate) fn ended(&self, guard: &VerificationGuard) -> Option<bool> {
        let last = self.last.get(&guard.producer);
        (self.forgotten < Some(guard.log_end))
            .then(|| last.is_some_and(|(offset, ended)| *offset >= guard.log_end && *ended >= guard.epoch))
    }
}
