//! Sends the markers of one transaction until every partition has one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use minikafka_coordinator::SeededBug;
use minikafka_model::batch::Marker;
use minikafka_model::{BrokerId, ErrorCode, LeaderEpoch, Mono, Offset, TopicPartition, seeded_bug};

use crate::message::{MarkerWrite, TransactionContext, TransactionEvent};
use crate::state::{NamedPartition, Transaction, TransactionState};

/// The delay after a failure. It doubles with each attempt.
const MIN_BACKOFF: Duration = Duration::from_millis(5);
const MAX_BACKOFF: Duration = Duration::from_millis(500);

/// The attempt whose failure is reported.
const REPORTED_ATTEMPT: u32 = 10;

#[derive(Debug, Default)]
struct Delivery {
    target: Option<(TopicPartition, BrokerId, LeaderEpoch)>,
    attempts: u32,
    retry: Mono,
}

#[derive(Debug)]
pub(crate) struct Markers {
    /// Identifies this transaction in results (KAFKA-16352).
    round: (Offset, Mono),
    deliveries: BTreeMap<NamedPartition, Delivery>,
    /// No retry is due before this time.
    pub(crate) wake: Mono,
}

impl Markers {
    pub(crate) fn new(prepared: Offset, now: Mono) -> Markers {
        Markers { round: (prepared, now), deliveries: BTreeMap::new(), wake: Mono(0) }
    }

    /// Sends the markers that are due or whose partition has a new leader, and drops deleted partitions.
    pub(crate) fn send(
        &mut self,
        cx: &mut TransactionContext,
        id: &Arc<str>,
        transaction: &mut Transaction,
        timeout: Duration,
    ) {
        let now = cx.now.mono;
        let image = cx.image;
        let v2 = transaction.v2;
        let mut marker = Marker {
            producer: transaction.producer.id,
            epoch: transaction.producer.epoch,
            commit: transaction.state == TransactionState::PrepareCommit,
            coordinator_epoch: cx.epoch.0,
        };
        self.wake = now.after(timeout);
        transaction.partitions.retain(|named @ (topic, partition)| {
            let at = image.topic_id(topic).map(|topic| TopicPartition { topic, partition: *partition });
            let Some((at, state)) = at.and_then(|at| Some((at, image.partition(at)?))) else { return false };
            let Some(leader) = state.leader else { return true };
            let delivery = self.deliveries.entry(named.clone()).or_default();
            let target = Some((at, leader, state.leader_epoch));
            if delivery.target != target || delivery.retry <= now {
                let attempt = if delivery.target == target { delivery.attempts.saturating_add(1) } else { 1 };
                *delivery = Delivery { target, attempts: attempt, retry: now.after(timeout) };
                cx.emit(TransactionEvent::WriteMarker(MarkerWrite {
                    transactional_id: Arc::clone(id),
                    topic: Arc::clone(topic),
                    at,
                    leader,
                    leader_epoch: state.leader_epoch,
                    marker,
                    v2,
                    round: self.round,
                    attempt,
                }));
                seeded_bug!(cx.seeded, AbortRemainingPartitions => marker.commit = false);
            }
            self.wake = self.wake.min(delivery.retry);
            true
        });
    }

    /// Handles a result. Only that of the latest attempt counts: if an earlier one completed the transaction,
    /// the copy that is still in flight could end the next one.
    pub(crate) fn receive(
        &mut self,
        cx: &mut TransactionContext,
        transaction: &mut Transaction,
        write: &MarkerWrite,
        code: ErrorCode,
    ) {
        let partition = write.partition();
        let Some(delivery) = self.deliveries.get_mut(&partition) else { return };
        if (write.marker.coordinator_epoch, write.round, write.attempt)
            != (cx.epoch.0, self.round, delivery.attempts)
            || delivery.target != Some((write.at, write.leader, write.leader_epoch))
        {
            return;
        }
        // A partition that has seen a later producer epoch will never accept this marker (KAFKA-19999).
        if matches!(code, ErrorCode::None | ErrorCode::InvalidProducerEpoch) {
            self.deliveries.remove(&partition);
            transaction.partitions.remove(&partition);
            return;
        }
        let backoff = MIN_BACKOFF.saturating_mul(2_u32.saturating_pow(write.attempt - 1));
        delivery.retry = cx.now.mono.after(backoff.min(MAX_BACKOFF));
        self.wake = self.wake.min(delivery.retry);
        if write.attempt == REPORTED_ATTEMPT {
            cx.emit(TransactionEvent::MarkerDelayed(write.clone(), code));
        }
    }
}
