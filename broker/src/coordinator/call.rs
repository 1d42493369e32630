//! The calls between transaction coordinators and partition leaders, and their gRPC form.

use minikafka_model::batch::Marker;
use minikafka_model::{LeaderEpoch, TopicPartition};
use minikafka_proto::replica::transaction_call::Operation;
use minikafka_proto::replica::{AddPartitions, TransactionCall, WriteMarker};
use minikafka_transaction::Producer;

/// A call. Its result is one error code for each partition.
#[derive(Debug)]
pub(crate) enum Call {
    WriteMarker {
        at: TopicPartition,
        leader_epoch: LeaderEpoch,
        marker: Marker,
        v2: bool,
    },
    AddPartitions {
        transactional_id: String,
        producer: Producer,
        partitions: Vec<TopicPartition>,
        verify_only: bool,
        min_coordinator_epoch: i32,
    },
}

impl Call {
    pub(super) fn partition_count(&self) -> usize {
        match self {
            Call::WriteMarker { .. } => 1,
            Call::AddPartitions { partitions, .. } => partitions.len(),
        }
    }

    pub(super) fn encode(self) -> TransactionCall {
        let (producer, epoch, coordinator_epoch, operation) = match self {
            Call::WriteMarker { at, leader_epoch, marker, v2 } => {
                let write = WriteMarker {
                    partition: Some(at.into()),
                    leader_epoch: leader_epoch.0,
                    commit: marker.commit,
                    bumps_epoch: v2,
                };
                (marker.producer, marker.epoch, marker.coordinator_epoch, Operation::WriteMarker(write))
            }
            Call::AddPartitions {
                transactional_id,
                producer,
                partitions,
                verify_only,
                min_coordinator_epoch,
            } => {
                let partitions = partitions.into_iter().map(Into::into).collect();
                let add = AddPartitions { transactional_id, partitions, verify_only };
                (producer.id, producer.epoch, min_coordinator_epoch, Operation::AddPartitions(add))
            }
        };
        TransactionCall {
            id: 0,
            producer_id: producer.0,
            producer_epoch: epoch.0.into(),
            coordinator_epoch,
            operation: Some(operation),
        }
    }

    /// Returns `None` if the message is malformed.
    pub(crate) fn decode(call: TransactionCall) -> Option<Call> {
        let producer = Producer::new(call.producer_id, call.producer_epoch.try_into().ok()?);
        let coordinator_epoch = call.coordinator_epoch;
        Some(match call.operation? {
            Operation::WriteMarker(it) => Call::WriteMarker {
                at: it.partition.as_ref()?.try_into().ok()?,
                leader_epoch: LeaderEpoch(it.leader_epoch),
                marker: Marker {
                    producer: producer.id,
                    epoch: producer.epoch,
                    commit: it.commit,
                    coordinator_epoch,
                },
                v2: it.bumps_epoch,
            },
            Operation::AddPartitions(it) => Call::AddPartitions {
                transactional_id: it.transactional_id,
                producer,
                partitions: it.partitions.iter().map(|key| key.try_into().ok()).collect::<Option<_>>()?,
                verify_only: it.verify_only,
                min_coordinator_epoch: coordinator_epoch,
            },
            Operation::ShareState(_) | Operation::HighWatermarks(_) => return None,
        })
    }
}
