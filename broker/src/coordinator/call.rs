//! The calls between transaction coordinators and partition leaders, and their gRPC form.

use minikafka_model::batch::Marker;
use minikafka_model::{LeaderEpoch, TopicPartition};
use minikafka_proto::replica::transaction_call::Operation;
use minikafka_proto::replica::{AddPartitions, TransactionCall, WriteMarker};
use minikafka_transaction::Producer;

/// A call between a transaction coordinator and a partition leader. Its result is one error code for each
/// partition.
#[derive(Debug)]
pub(crate) enum Call {
    /// The coordinator ends a transaction in one partition. The call completes when the marker is committed.
    WriteMarker {
        at: TopicPartition,
        /// The only epoch in which the receiver may write the marker.
        leader_epoch: LeaderEpoch,
        marker: Marker,
        /// Whether the marker's producer epoch is above that of the transaction (KIP-890).
        v2: bool,
    },
    /// A leader confirms a transaction's first write to its partitions with the coordinator (KIP-890).
    AddPartitions {
        transactional_id: String,
        producer: Producer,
        partitions: Vec<TopicPartition>,
        /// Whether the coordinator only checks that the producer has added the partitions itself.
        verify_only: bool,
        /// The highest coordinator epoch among the producer's last markers in these partitions, or -1. An
        /// older coordinator must not confirm the write, because its successor may have ended the
        /// transaction.
        min_coordinator_epoch: i32,
    },
}

impl Call {
    /// The number of error codes in the result.
    pub(super) fn partition_count(&self) -> usize {
        match self {
            Call::WriteMarker { .. } => 1,
            Call::AddPartitions { partitions, .. } => partitions.len(),
        }
    }

    /// Returns the gRPC message. `Peers` sets the message's id when it queues the call.
    pub(super) fn encode(self) -> TransactionCall {
        match self {
            Call::WriteMarker { at, leader_epoch, marker, v2 } => TransactionCall {
                id: 0,
                producer_id: marker.producer.0,
                producer_epoch: marker.epoch.0.into(),
                coordinator_epoch: marker.coordinator_epoch,
                operation: Some(Operation::WriteMarker(WriteMarker {
                    partition: Some(at.into()),
                    leader_epoch: leader_epoch.0,
                    commit: marker.commit,
                    bumps_epoch: v2,
                })),
            },

            Call::AddPartitions {
                transactional_id,
                producer,
                partitions,
                verify_only,
                min_coordinator_epoch,
            } => TransactionCall {
                id: 0,
                producer_id: producer.id.0,
                producer_epoch: producer.epoch.0.into(),
                coordinator_epoch: min_coordinator_epoch,
                operation: Some(Operation::AddPartitions(AddPartitions {
                    transactional_id,
                    partitions: partitions.into_iter().map(Into::into).collect(),
                    verify_only,
                })),
            },
        }
    }

    /// Returns `None` if the message is malformed, or is a call for a share group.
    pub(crate) fn decode(call: TransactionCall) -> Option<Call> {
        let producer = Producer::new(call.producer_id, call.producer_epoch.try_into().ok()?);
        let coordinator_epoch = call.coordinator_epoch;

        Some(match call.operation? {
            Operation::WriteMarker(write) => Call::WriteMarker {
                at: write.partition.as_ref()?.try_into().ok()?,
                leader_epoch: LeaderEpoch(write.leader_epoch),
                marker: Marker {
                    producer: producer.id,
                    epoch: producer.epoch,
                    commit: write.commit,
                    coordinator_epoch,
                },
                v2: write.bumps_epoch,
            },
            Operation::AddPartitions(add) => Call::AddPartitions {
                transactional_id: add.transactional_id,
                producer,
                partitions: add.partitions.iter().map(|key| key.try_into().ok()).collect::<Option<_>>()?,
                verify_only: add.verify_only,
                min_coordinator_epoch: coordinator_epoch,
            },
            Operation::ShareState(_) | Operation::HighWatermarks(_) => return None,
        })
    }
}
