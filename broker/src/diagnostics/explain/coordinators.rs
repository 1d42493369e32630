//! This broker's report on a group, and on the transactions of a partition.

use std::collections::BTreeMap;

use minikafka_metadata::TRANSACTION_TOPIC;
use minikafka_model::config::keys;
use minikafka_model::{ErrorCode, PartitionIndex, TopicPartition};
use minikafka_report::{
    CoordinatedTransaction, CoordinatorDiagnostics, LoggedTransaction, PartitionQuery,
    StableOffsetDiagnostics, TransactionDiagnostics,
};

use super::{Explainer, ms, queried_partition};

/// Maximum number of transactions that a coordinator reports for one partition, oldest first.
const MAX_TRANSACTIONS: usize = 100;

impl Explainer {
    /// Reports this broker's view of a group and its coordinator.
    pub(crate) fn coordinator(&self, group: &str) -> CoordinatorDiagnostics {
        CoordinatorDiagnostics {
            broker: self.id,
            status: self.groups.status(group),
            now: self.clock.wall(),
            write_timeout_ms: ms(self.settings.config.get(keys::OFFSETS_COMMIT_TIMEOUT_MS)),
            throttled_consumers: self.diagnostics.clients.throttled_consumers(),
        }
    }

    /// Reports the transactions on a partition: those that this broker coordinates and, if it leads the
    /// partition, the one that holds back the last stable offset.
    pub(crate) fn transaction_diagnostics(&self, query: &PartitionQuery) -> TransactionDiagnostics {
        let image = self.metadata.load();
        let now = self.clock.wall();
        let partition = (query.topic.as_str().into(), PartitionIndex(query.partition));

        // Keep the oldest `MAX_TRANSACTIONS`. If any transaction is dropped, `listed_shards` is 0.
        let mut oldest = BTreeMap::new();
        let mut complete = true;
        let shards = self.transactions.read_all(|shard| {
            for (id, open) in shard.list().filter(|(_, it)| it.partitions.contains(&partition)) {
                let age_ms = now.0 - open.started.unwrap_or(now).0;
                let left_ms = i64::from(open.timeout_ms) - age_ms;
                let transaction = CoordinatedTransaction {
                    transactional_id: id.to_owned(),
                    producer_id: open.producer.id,
                    times_out_in_ms: (!open.state.is_prepared()).then(|| u64::try_from(left_ms).unwrap_or(0)),
                };
                oldest.insert((open.started, open.producer.id), transaction);
                if oldest.len() > MAX_TRANSACTIONS {
                    oldest.pop_last();
                    complete = false;
                }
            }
        });
        let active_shards = shards.iter().filter(|code| **code == ErrorCode::None).count();

        TransactionDiagnostics {
            broker: self.id,
            leader: queried_partition(&image, query).and_then(|at| self.stable_offset(at)),
            coordinated: oldest.into_values().collect(),
            listed_shards: if complete { active_shards } else { 0 },
            total_shards: image.topic_by_name(TRANSACTION_TOPIC).map_or(0, |it| it.partitions.len()),
        }
    }

    /// Describes the last stable offset of a partition that this broker leads, and the transaction that holds
    /// it back.
    fn stable_offset(&self, at: TopicPartition) -> Option<StableOffsetDiagnostics> {
        let hosted = self.partitions.get(at)?;
        let replica = &hosted.try_lock()?.replica;
        // A log that may lack committed records at its end would report misleading offsets.
        if replica.has_lost_tail() {
            return None;
        }
        let (_, leader_epoch) = replica.leader().filter(|(id, _)| *id == self.id)?;
        let log = replica.log()?;
        let high_watermark = replica.bounds()?.high_watermark;

        let oldest = log.oldest_unstable_transaction(high_watermark).map(|transaction| LoggedTransaction {
            producer_id: transaction.producer,
            first_offset: transaction.first_offset,
            marker_offset: transaction.marker,
            idle_ms: log
                .producers()
                .last_write(transaction.producer)
                .map_or(0, |at| self.clock.wall().0.saturating_sub(at.0).max(0)),
        });
        let last_stable_offset = replica.last_stable_offset()?;
        let oldest = if last_stable_offset < high_watermark { oldest } else { None };
        Some(StableOffsetDiagnostics { leader_epoch, high_watermark, last_stable_offset, oldest })
    }
}
