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

const VERIFICATION_ENABLE: &str = "transaction.partition.verification.enable";

/// The coordinator epoch of a producer that has no marker in a partition.
const NO_COORDINATOR_EPOCH: i32 = -1;

/// The transactional batches of one request.
#[derive(Clone)]
pub(crate) struct TransactionalWrite {
    pub(crate) transactional_id: String,
    pub(crate) producer: Producer,
    /// The partition and the first sequence of each batch.
    pub(crate) batches: Vec<(TopicPartition, Sequence)>,
    /// Whether the request uses transaction version 2, in which verification also adds the partitions.
    pub(crate) v2: bool,
    /// Whether the client knows TRANSACTION_ABORTABLE.
    pub(crate) knows_abortable: bool,
}

impl TransactionCoordinator {
    /// Asks the coordinator whether the transaction includes the batches' partitions, and returns a guard or
    /// an error for each batch.
    ///
    /// A guard records the position in the leader's log at which the verification began. The leader checks
    /// the guard when it appends the batch, and refuses the batch if a marker has ended the transaction in
    /// between.
    ///
    /// The coordinator is not called if the transaction is already open on all the partitions. Every failure
    /// to get its response is reported as COORDINATOR_NOT_AVAILABLE.
    pub(crate) async fn verify(
        self: &Arc<Self>,
        write: TransactionalWrite,
    ) -> Vec<Result<VerificationGuard, ErrorCode>> {
        let TransactionalWrite { transactional_id, producer, batches, v2, knows_abortable } = write;
        if producer.id.0 < 0 || producer.epoch.0 < 0 {
            return vec![Err(ErrorCode::InvalidProducerIdMapping); batches.len()];
        }

        // Take the guards before the call, so that a marker that is written during the call invalidates them.
        let mut guards = Vec::new();
        // The indexes of the batches in whose partitions the transaction is not open yet.
        let mut unconfirmed = Vec::new();
        let mut min_coordinator_epoch = NO_COORDINATOR_EPOCH;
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

        // In transaction version 2, this call is what adds the partitions, so it cannot be disabled.
        if unconfirmed.is_empty() || (!v2 && !self.verification_enabled()) {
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
            if code != ErrorCode::None {
                guards[index] = Err(error_for_producer(code, v2, knows_abortable));
                self.verification_failures.one();
            }
        }
        guards
    }

    /// Returns the broker that coordinates a transactional id according to the metadata.
    fn coordinator_of(&self, id: &str) -> Result<BrokerId, ErrorCode> {
        // An oversized id would break the stream that other producers share.
        minikafka_transaction::validate_id(id)?;
        let leader = self.partition_of(id).and_then(|at| self.runtime.metadata.load().partition(at)?.leader);
        leader.ok_or(ErrorCode::CoordinatorNotAvailable)
    }

    /// Reads `transaction.partition.verification.enable` from this broker's dynamic configuration, the
    /// cluster's, or the static one, in that order. The default is true.
    fn verification_enabled(&self) -> bool {
        let image = self.runtime.metadata.load();
        let dynamic = [ConfigResource::Broker(self.runtime.broker), ConfigResource::ClusterDefault];
        let value = dynamic
            .into_iter()
            .find_map(|it| image.config(it, VERIFICATION_ENABLE))
            .or_else(|| self.config.text(VERIFICATION_ENABLE));
        value.is_none_or(|text| !text.trim().eq_ignore_ascii_case("false"))
    }
}

/// Translates the error of an AddPartitions call into one that a client expects from a write. Temporary
/// failures become COORDINATOR_NOT_AVAILABLE. TxnOffsetCommit sends that code as it is. Produce replaces it
/// with NOT_ENOUGH_REPLICAS, which every producer retries. The two flags are those of `TransactionalWrite`.
fn error_for_producer(code: ErrorCode, v2: bool, knows_abortable: bool) -> ErrorCode {
    match code {
        ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
        ErrorCode::TransactionAbortable if !knows_abortable => ErrorCode::InvalidTxnState,
        ErrorCode::ConcurrentTransactions if !v2 => ErrorCode::CoordinatorNotAvailable,
        // A coordinator that does not know the partition has older metadata than the partition's leader.
        ErrorCode::UnknownTopicOrPartition
        | ErrorCode::NetworkException
        | ErrorCode::NotCoordinator
        | ErrorCode::CoordinatorLoadInProgress => ErrorCode::CoordinatorNotAvailable,
        code => code,
    }
}
