//! Describes the producers of a partition, and aborts a hanging transaction there.

use std::sync::Arc;
use std::time::Duration;

use minikafka_model::{BrokerId, ErrorCode, Offset, PartitionIndex, ProducerEpoch, ProducerId, WallMs};
use minikafka_wire::describe_producers::{self, DescribeProducersRequest};
use minikafka_wire::write_txn_markers::{self, TxnMarker, WriteTxnMarkersRequest};

use super::handle::{Admin, RetryPolicy};
use crate::connection::{Connection, Lane};
use crate::error::{BrokerError, Error};

/// The longest time for which one attempt waits to find a partition's leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(3);

/// A producer for which a partition keeps state.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ActiveProducer {
    /// The producer id.
    pub id: ProducerId,
    /// The latest epoch that the partition has seen.
    pub epoch: ProducerEpoch,
    /// The sequence of its last record in that epoch.
    pub last_sequence: Option<i32>,
    /// The timestamp of its last batch or marker.
    pub last_timestamp: WallMs,
    /// The epoch of the coordinator that wrote its last marker.
    pub coordinator_epoch: Option<i32>,
    /// The first offset of its open transaction.
    pub transaction_start: Option<Offset>,
}

impl ActiveProducer {
    fn from_wire(state: &describe_producers::ProducerState) -> ActiveProducer {
        let start = state.current_txn_start_offset;
        ActiveProducer {
            id: ProducerId(state.producer_id),
            epoch: ProducerEpoch(state.producer_epoch.try_into().unwrap_or(-1)),
            last_sequence: (state.last_sequence >= 0).then_some(state.last_sequence),
            last_timestamp: WallMs(state.last_timestamp),
            coordinator_epoch: (state.coordinator_epoch >= 0).then_some(state.coordinator_epoch),
            transaction_start: (start >= 0).then_some(Offset(start)),
        }
    }
}

impl Admin {
    /// Lists the producers of a partition, sorted by id. It asks `replica`, or the leader if that is `None`.
    ///
    /// # Errors
    /// The partition does not exist, or the request times out or is rejected.
    pub async fn describe_producers(
        &self,
        topic: &str,
        partition: i32,
        replica: Option<BrokerId>,
    ) -> Result<Vec<ActiveProducer>, Error> {
        let name = topic.to_owned();
        let topics = vec![describe_producers::RequestTopic { name, partition_indexes: vec![partition] }];
        let request = &DescribeProducersRequest { topics };
        self.any_broker("describing producers", RetryPolicy::ReadOnly, |_, wait| async move {
            let response = self
                .replica(topic, partition, replica, Lane::Control, wait)
                .await?
                .call(request, wait)
                .await?;

            let found = response.topics.into_iter().flat_map(|topic| topic.partitions).next();
            self.check_result(topic, partition, found.as_ref().map(|found| found.error_code))?;
            let states = found.iter().flat_map(|found| &found.active_producers);
            let mut producers: Vec<_> = states.map(ActiveProducer::from_wire).collect();
            producers.sort_by_key(|producer| producer.id);
            Ok(producers)
        })
        .await
    }

    /// Writes an abort marker to one partition, bypassing the coordinator. Use it only for a hanging
    /// transaction. Any other transaction could still commit in its other partitions, so abort it with
    /// [`Admin::fence_producer`].
    ///
    /// # Errors
    /// The producer or coordinator epoch is older than the one that the partition has, or the request fails.
    pub async fn abort_transaction(
        &self,
        topic: &str,
        partition: i32,
        (id, epoch): (ProducerId, ProducerEpoch),
        coordinator_epoch: i32,
    ) -> Result<(), Error> {
        let name = topic.to_owned();
        let marker = TxnMarker {
            producer_id: id.0,
            producer_epoch: epoch.0,
            transaction_result: false,
            topics: vec![write_txn_markers::RequestTopic { name, partition_indexes: vec![partition] }],
            coordinator_epoch,
            ..Default::default()
        };
        let request = &WriteTxnMarkersRequest { markers: vec![marker] };
        self.any_broker("aborting a transaction", RetryPolicy::Mutating, |_, wait| async move {
            let response =
                self.replica(topic, partition, None, Lane::Admin, wait).await?.call(request, wait).await?;
            let mut results = response.markers.iter().flat_map(|m| &m.topics).flat_map(|t| &t.partitions);
            self.check_result(topic, partition, results.next().map(|result| result.error_code))
        })
        .await
    }

    /// Connects to the given replica, or else to the leader.
    async fn replica(
        &self,
        topic: &str,
        partition: i32,
        replica: Option<BrokerId>,
        lane: Lane,
        wait: Duration,
    ) -> Result<Arc<Connection>, Error> {
        let id = match replica {
            Some(id) => id,
            None => {
                match self.shared.leader(topic, PartitionIndex(partition), wait.min(LEADER_TIMEOUT)).await {
                    Ok((leader, _)) => leader.id,
                    // The cause, such as a missing topic, decides whether the call is retried.
                    Err(Error::TimedOut { last: Some(cause), .. }) => return Err(*cause),
                    Err(error) => return Err(error),
                }
            }
        };
        self.shared.find_broker(id, lane).await.inspect_err(|_| self.shared.metadata_cache.refresh())
    }

    /// Turns a partition's error code into a result, and refreshes the metadata if the code is an error.
    /// `None` means that the response omits the partition.
    fn check_result(&self, topic: &str, partition: i32, code: Option<i16>) -> Result<(), Error> {
        let subject = format!("partition {topic}-{partition}");
        let omitted = || Error::local(&subject, ErrorCode::UnknownServerError, "the response omits it");
        BrokerError::check(code.ok_or_else(omitted)?, None).map_err(|error| {
            self.shared.metadata_cache.refresh();
            Error::broker(&subject, error)
        })
    }
}
