//! Reads the partitions of a replication stream within the replication throttles (KIP-73).
//!
//! The leader throttle is enforced here, and limits only a follower that is out of sync. The follower
//! throttle is enforced by the follower itself.
//!
//! Under either throttle, the leader's replica is told that the follower is being held back. The high
//! watermark normally waits for a follower that is close to joining the ISR, and waiting for a throttled one
//! would slow the producers down to the throttled rate.

use std::sync::Arc;

use minikafka_model::{Mono, TopicPartition};
use minikafka_replication::Served;

use super::partition_reader::{LeaderContext, Outcome, PartitionReader, Rest, Turn};
use crate::partition::Partition;
use crate::replica_manager::THROTTLE_INTERVAL;

/// A [`PartitionReader`] that charges the throttles, and delays partitions whose throttle is used up.
pub(super) struct ThrottledReader {
    context: Arc<LeaderContext>,
    reader: PartitionReader,
    delayed: Option<Delayed>,
    /// Whether the leader throttle has shortened a read since [`ThrottledReader::take_has_throttled`].
    has_throttled: bool,
}

/// The partitions that have records to send while the leader throttle is used up.
struct Delayed {
    retry_at: Mono,
    /// The partitions in the order in which they were delayed, and will be retried.
    partitions: Vec<TopicPartition>,
}

impl ThrottledReader {
    pub(super) fn new(context: Arc<LeaderContext>) -> ThrottledReader {
        let reader = PartitionReader::new(Arc::clone(&context));
        ThrottledReader { reader, context, delayed: None, has_throttled: false }
    }

    pub(super) fn has_postponed_reads(&self) -> bool {
        self.reader.has_postponed_reads()
    }

    /// Whether the leader throttle keeps records back, or has done so since the last call.
    pub(super) fn take_has_throttled(&mut self) -> bool {
        std::mem::take(&mut self.has_throttled) || self.delayed.is_some()
    }

    /// Discards the postponed read of a partition that has left the fetch session.
    pub(super) fn forget(&mut self, at: TopicPartition) {
        self.reader.forget(at);
    }

    /// When the delayed partitions get another turn.
    pub(super) fn retry_at(&self) -> Option<Mono> {
        self.delayed.as_ref().map(|delayed| delayed.retry_at)
    }

    /// Returns the delayed partitions once their delay is over.
    pub(super) fn take_due_retries(&mut self) -> Vec<TopicPartition> {
        let due = self.delayed.take_if(|delayed| delayed.retry_at <= self.context.clock.mono());
        due.map(|delayed| delayed.partitions).unwrap_or_default()
    }

    /// Serves one turn of a partition. Returns `None` if the read continues in the background.
    pub(super) async fn read(&mut self, now: Mono, mut turn: Turn) -> Option<Outcome> {
        let at = turn.at;
        let follower = turn.fetch.broker;
        let replicas = &self.context.replicas;

        let is_leader_throttled = replicas.leader_throttle.applies(at, self.context.id);
        let is_throttled = is_leader_throttled || replicas.follower_throttle.applies(at, follower);
        let throttled_partition = if is_throttled { replicas.get(at) } else { None };
        let Some(hosted) = throttled_partition else {
            return self.reader.read(now, turn).await;
        };

        let in_sync = self.is_in_sync(&hosted, &turn);
        let allowed_bytes = if is_leader_throttled && !in_sync {
            replicas.leader_throttle.bucket.lock().read_limit(now)
        } else {
            usize::MAX
        };
        let is_used_up = allowed_bytes == 0;

        let limit = &mut turn.fetch.limit;
        let is_shortened = allowed_bytes < limit.max_bytes;
        limit.max_bytes = limit.max_bytes.min(allowed_bytes);
        if is_used_up {
            // Otherwise the first batch would be read although it exceeds the limit.
            limit.at_least_one = false;
        }
        let outcome = self.reader.read(now, turn).await?;

        // The bytes of an in-sync follower count against the rate too, although it never waits.
        if is_leader_throttled && let Served::Records { bytes, .. } = outcome.served {
            let mut bucket = replicas.leader_throttle.bucket.lock();
            bucket.record(now, bytes, in_sync);
            if bytes > allowed_bytes {
                bucket.record_oversized_batch(bytes);
            }
        }
        if !in_sync && leaves_records_unsent(outcome.served) {
            self.has_throttled |= is_shortened;
            replicas.deliver(&hosted, move |replica, out| replica.follower_throttled(now, follower, out));
        }

        // `Served::Later` means that the partition has records but its read limit was zero. The session would
        // try it again at once, and the stream would spin until the token bucket refills. Report it as parked
        // (nothing to send) instead, and let the stream's timer wake it.
        if matches!(outcome.served, Served::Later { .. }) && is_used_up {
            let delayed = self.delayed.get_or_insert_with(|| Delayed {
                retry_at: now.after(THROTTLE_INTERVAL),
                partitions: Vec::new(),
            });
            delayed.partitions.push(at);
            // `untold: false` means that no new high watermark or log start offset waits to be sent.
            return Some(Outcome::new(Served::Parked { untold: false }, None));
        }
        Some(outcome)
    }

    /// Continues a large read and charges the leader throttle. [`ThrottledReader::read`] has set the limit.
    pub(super) async fn read_next_piece(&self, rest: Rest) -> Option<Outcome> {
        let turn = rest.turn;
        let piece = self.reader.read_next_piece(rest).await?;

        let replicas = &self.context.replicas;
        if replicas.leader_throttle.applies(turn.at, self.context.id)
            && let Served::Records { bytes, .. } = piece.served
        {
            let in_sync = replicas.get(turn.at).is_some_and(|hosted| self.is_in_sync(&hosted, &turn));
            replicas.leader_throttle.bucket.lock().record(self.context.clock.mono(), bytes, in_sync);
        }
        Some(piece)
    }

    fn is_in_sync(&self, hosted: &Partition, turn: &Turn) -> bool {
        let follower = turn.fetch.broker;
        if let Some(locked) = hosted.try_lock() {
            return locked.replica.is_in_sync(follower);
        }

        // The lock's holder waits for the disk, so fall back to the ISR in the metadata.
        let image = self.context.replicas.metadata.load();
        image.partition(turn.at).is_some_and(|state| state.isr.contains(&follower))
    }
}

/// Whether the leader's log has records beyond those that this turn has read.
fn leaves_records_unsent(served: Served) -> bool {
    match served {
        Served::Records { end, bounds, .. } => end < bounds.log_end,
        // Nothing was read: the limit was zero, the next batch did not fit, or the log changed meanwhile.
        Served::Later { .. } | Served::Nothing => true,
        // The follower has every record, or its fetch has failed or diverged (`Ended`).
        Served::News { .. } | Served::Parked { .. } | Served::Ended => false,
    }
}
