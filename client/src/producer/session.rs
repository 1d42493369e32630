//! The operations with which a transactional producer controls its plain producer.

use std::sync::Arc;

use minikafka_model::PartitionIndex;

use super::rules::Rules;
use super::{EnqueueError, ProduceError, Producer, Record};
use crate::coordinator::Session;
use crate::shared::Shared;

impl Producer {
    /// Starts a producer that writes transactional batches.
    pub(crate) fn for_session(shared: Arc<Shared>, session: Session) -> Producer {
        let rules = Rules { transactions: Some(session.protocol), ..Rules::of(&shared.config) };
        let producer = Producer::with_rules(shared, rules);
        producer.continue_in(session);
        producer
    }

    /// Restarts the sequences if the producer id or epoch has changed. Every record must have been delivered.
    pub(crate) fn continue_in(&self, Session { id, epoch, .. }: Session) {
        let mut accumulator = self.core.accumulator();
        if accumulator.identity.replace((id, epoch)) != Some((id, epoch)) {
            accumulator.queues.clear();
        }
    }

    pub(crate) fn first_failure(&self) -> Option<ProduceError> {
        self.core.accumulator().first_failure.clone()
    }

    /// Runs the partitioner without queueing the record.
    pub(crate) async fn choose_partition(&self, record: &Record) -> Result<PartitionIndex, EnqueueError> {
        loop {
            if let Some(topic) = self.core.shared.metadata_cache.view().topic(&record.topic) {
                let fixed = record
                    .partition
                    .map_or_else(|| self.fixed_partition(record, topic), |it| Ok(Some(it)))?;
                let sticky = || self.core.accumulator().sticky_partition(record, topic, record.size());
                return Ok(fixed.unwrap_or_else(sticky));
            }
            self.await_metadata(&record.topic).await?;
        }
    }
}
