//! Confirms a transaction's first write to a partition with the coordinator (KIP-890). Without this, a late
//! write would open a transaction that no marker ends (KAFKA-14561).

use std::sync::Arc;

use minikafka_metadata::ConfigResource;
use minikafka_model::batch::ProducerStamp;
use minikafka_model::{BrokerId, ErrorCode, Sequence, TopicPartition};
use minikafka_replication::VerificationGuard;
use minikafka_transaction::Producer;

use super::call::Call;
use super::transaction::TransactionCoordinator;

const ENABLED: &str = "transaction.partition.verification.enable";

/// The transactional batches of one request.
#[derive(Clone)]
pub(crate) struct TransactionalWrite {
    pub(crate) transactional_id: String,
    pub(crate) producer: Producer,
    /// The partition and the first sequence of each batch.
    pub(crate) batches: Vec<(TopicPartition, Sequence)>,
    /// Whether the partitions are added to the transaction, rather than only checked.
    pub(crate) v2: bool,
    /// Whether the client knows TRANSACTION_ABORTABLE.
    pub(crate) knows_abortable: bool,
}

impl TransactionCoordinator {
    /// Returns the guard with which each batch may be appended. COORDINATOR_NOT_AVAILABLE stands for every
    /// failure to get an answer. There is no wait if the transaction is open on all the partitions.
    pub(crate) async fn verify(
        self: &Arc<Self>,
        write: TransactionalWrite,
    ) -> Vec<Result<VerificationGuard, ErrorCode>> {
        let TransactionalWrite { transactional_id, producer, batches, v2, knows_abortable } = write;
        if producer.id.0 < 0 || producer.epoch.0 < 0 {
            return vec![Err(ErrorCode::InvalidProducerIdMapping); batches.len()];
        }
        let (mut guards, mut unconfirmed, mut min_coordinator_epoch) = (Vec::new(), Vec::new(), -1);
        for (index, &(at, sequence)) in batches.iter().enumerate() {
            let stamp = ProducerStamp { id: producer.id, epoch: producer.epoch, sequence };
            let guard = self.runtime.replicas.begin_verification(at, stamp, v2).await;
            if let Ok(guard) = guard
                && !guard.is_ongoing()
            {
                unconfirmed.push(index);
                min_coordinator_epoch = guard.coordinator_epoch().max(min_coordinator_epoch);
            }
            guards.push(guard.map_err(|refusal| refusal.code()));
        }
        if unconfirmed.is_empty() || !(v2 || self.verification_enabled()) {
            return guards;
        }
        let partitions = unconfirmed.iter().map(|index| batches[*index].0).collect();
        let codes = match self.coordinator_of(&transactional_id) {
            Ok(broker) => {
                let call = Call::AddPartitions {
                    transactional_id,
                    producer,
                    partitions,
                    verify_only: !v2,
                    min_coordinator_epoch,
                };
                self.call(broker, call).await
            }
            Err(code) => vec![code; unconfirmed.len()],
        };
        for (index, code) in unconfirmed.into_iter().zip(codes) {
            guards[index] = Err(match code {
                ErrorCode::None => continue,
                ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
                ErrorCode::TransactionAbortable if !knows_abortable => ErrorCode::InvalidTxnState,
                ErrorCode::ConcurrentTransactions if !v2 => ErrorCode::CoordinatorNotAvailable,
                // A coordinator that does not know the partition has older metadata than its leader.
                ErrorCode::UnknownTopicOrPartition
                | ErrorCode::NetworkException
                | ErrorCode::NotCoordinator
                | ErrorCode::CoordinatorLoadInProgress => ErrorCode::CoordinatorNotAvailable,
                code => code,
            });
            self.verification_failures.one();
        }
        guards
    }

    fn coordinator_of(&self, id: &str) -> Result<BrokerId, ErrorCode> {
        // An oversized id would break the stream that other producers share.
        minikafka_transaction::validate_id(id)?;
        let leader = self.partition_of(id).and_then(|at| self.runtime.metadata.load().partition(at)?.leader);
        leader.ok_or(ErrorCode::CoordinatorNotAvailable)
    }

    fn verification_enabled(&self) -> bool {
        let image = self.runtime.metadata.load();
        let dynamic = [ConfigResource::Broker(self.runtime.broker), ConfigResource::ClusterDefault];
        let value = dynamic
            .into_iter()
            .find_map(|it| image.config(it, ENABLED))
            .or_else(|| self.config.text(ENABLED));
        value.is_none_or(|text| !text.trim().eq_ignore_ascii_case("false"))
    }
}
