//! Keeps a late write from opening a transaction that nobody ends (KIP-890, KAFKA-14561).
//!
//! Before a transaction's first write to a partition, the leader asks the coordinator whether the transaction
//! is ongoing. The transaction may end while the response is in flight. So the leader first notes its log end
//! in a *guard*, and accepts the write only if no marker has ended the transaction since.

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
    /// The leader epoch when the guard was taken.
    pub(crate) leader_epoch: LeaderEpoch,
    /// The log end offset at that time. A marker at or above it was written afterwards.
    pub(crate) log_end: Offset,
    /// The coordinator epoch of the producer's last marker in the partition, or -1 if it has none.
    pub(crate) coordinator_epoch: i32,
    /// Whether the producer uses transaction version 2, in which every marker raises its epoch.
    pub(crate) v2: bool,
    /// Whether the transaction was already open in the partition when the guard was taken.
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

/// What the markers that were written after a guard was taken mean for its write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum GuardStatus {
    /// No marker has ended the transaction.
    Valid,
    TransactionEnded,
    /// Some of those markers were forgotten, so the transaction may have ended.
    Expired,
}

/// The markers that a leader has written since it began to lead.
#[derive(Debug, Default)]
pub(crate) struct RecentMarkers {
    by_producer: BTreeMap<ProducerId, ProducerMarkers>,
    /// The offset of the newest marker that was forgotten.
    forgotten: Option<Offset>,
}

/// What is remembered of one producer's markers.
#[derive(Debug)]
struct ProducerMarkers {
    last_offset: Offset,
    /// The highest epoch in which a transaction has ended.
    ended_epoch: ProducerEpoch,
}

impl RecentMarkers {
    /// Remembers a marker that was appended at `offset`.
    pub(crate) fn record(&mut self, marker: &Marker, v2: bool, offset: Offset) {
        // With version 2, a marker carries the epoch of the producer's next transaction.
        let ended_epoch = if v2 { ProducerEpoch(marker.epoch.0.saturating_sub(1)) } else { marker.epoch };

        let markers = self
            .by_producer
            .entry(marker.producer)
            .or_insert(ProducerMarkers { last_offset: offset, ended_epoch });
        markers.last_offset = offset;
        markers.ended_epoch = ended_epoch.max(markers.ended_epoch);

        if self.by_producer.len() > MAX_PRODUCERS {
            self.forget_older_half();
        }
    }

    /// Bounds the memory by forgetting the half of the producers whose last marker is oldest. A guard that
    /// was taken before a forgotten marker expires.
    fn forget_older_half(&mut self) {
        let mut offsets: Vec<Offset> = self.by_producer.values().map(|markers| markers.last_offset).collect();
        let (_, median, _) = offsets.select_nth_unstable(MAX_PRODUCERS / 2);

        self.by_producer.retain(|_, markers| markers.last_offset > *median);
        self.forgotten = Some(*median);
    }

    /// Finds out whether a marker has ended the guard's transaction since the guard was taken.
    pub(crate) fn status_of(&self, guard: &VerificationGuard) -> GuardStatus {
        let is_after_guard = |marker_offset: Offset| marker_offset >= guard.log_end;
        if self.forgotten.is_some_and(is_after_guard) {
            return GuardStatus::Expired;
        }

        match self.by_producer.get(&guard.producer) {
            Some(markers) if is_after_guard(markers.last_offset) && markers.ended_epoch >= guard.epoch => {
                GuardStatus::TransactionEnded
            }
            _ => GuardStatus::Valid,
        }
    }
}
