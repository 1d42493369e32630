//! Starts, cancels and lists partition reassignments, which move replicas between brokers.

use std::collections::BTreeMap;

use minikafka_model::{BrokerId, PartitionIndex};
use minikafka_wire::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use minikafka_wire::list_partition_reassignments::{ListPartitionReassignmentsRequest, ReassignmentsTopic};

use super::handle::{Admin, RetryPolicy, millis};
use super::partitions::indexes_by_topic;
use crate::error::{BrokerError, Error};
use crate::metadata::node_ids;

/// The first AlterPartitionReassignments version that can forbid a change of the replication factor.
const FIRST_WITH_FACTOR_CHECK: i16 = 1;

/// A partition reassignment in progress.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Reassignment {
    /// Old and new replicas.
    pub replicas: Vec<BrokerId>,
    /// The replicas being added.
    pub adding: Vec<BrokerId>,
    /// The replicas being removed.
    pub removing: Vec<BrokerId>,
}

/// Whether a reassignment may change a partition's replication factor (KIP-860).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FactorChange {
    /// The partition gets as many replicas as are named.
    Allow,
    /// Another number of replicas is an error. It requires Kafka 4.1.
    Refuse,
}

/// A topic name and partition index.
type PartitionKey = (String, PartitionIndex);

impl Admin {
    /// Starts reassigning partitions to the given replicas. `None` cancels a reassignment.
    ///
    /// # Errors
    /// The request fails or is rejected. Per-partition errors are in the returned list.
    pub async fn alter_reassignments(
        &self,
        wanted: &[(PartitionKey, Option<Vec<BrokerId>>)],
        factor: FactorChange,
    ) -> Result<Vec<(PartitionKey, Result<(), BrokerError>)>, Error> {
        let allow_replication_factor_change = factor == FactorChange::Allow;
        let mut topics: BTreeMap<&str, Vec<ReassignablePartition>> = BTreeMap::new();
        for ((topic, partition), replicas) in wanted {
            topics.entry(topic).or_default().push(ReassignablePartition {
                partition_index: partition.0,
                replicas: replicas.as_ref().map(|ids| ids.iter().map(|id| id.0).collect()),
            });
        }
        let topics: Vec<ReassignableTopic> = topics
            .into_iter()
            .map(|(name, partitions)| ReassignableTopic { name: name.to_owned(), partitions })
            .collect();
        let oldest = if allow_replication_factor_change { 0 } else { FIRST_WITH_FACTOR_CHECK };

        self.any_broker("moving partitions", RetryPolicy::Mutating, |connection, left| {
            let request = AlterPartitionReassignmentsRequest {
                timeout_ms: millis(left),
                topics: topics.clone(),
                allow_replication_factor_change,
            };
            async move {
                let version =
                    connection.version_in::<AlterPartitionReassignmentsRequest>(oldest, i16::MAX)?;
                let response = connection.exchange(version, &request, left).await?;
                BrokerError::check(response.error_code, response.error_message)
                    .map_err(|error| Error::broker("the reassignment", error))?;

                let results = response.responses.into_iter().flat_map(|topic| {
                    let name = topic.name;
                    topic.partitions.into_iter().map(move |result| {
                        let place = (name.clone(), PartitionIndex(result.partition_index));
                        (place, BrokerError::check(result.error_code, result.error_message))
                    })
                });
                Ok(results.collect())
            }
        })
        .await
    }

    /// Lists the reassignments in progress, for the given partitions or for all.
    ///
    /// # Errors
    /// No broker is reachable, or the request times out or is rejected.
    pub async fn list_reassignments(
        &self,
        partitions: Option<&[PartitionKey]>,
    ) -> Result<BTreeMap<PartitionKey, Reassignment>, Error> {
        let wanted = partitions.map(|partitions| {
            indexes_by_topic(partitions)
                .into_iter()
                .map(|(name, partition_indexes)| ReassignmentsTopic {
                    name: name.to_owned(),
                    partition_indexes,
                })
                .collect::<Vec<_>>()
        });

        self.any_broker("listing reassignments", RetryPolicy::ReadOnly, |connection, left| {
            let request =
                ListPartitionReassignmentsRequest { timeout_ms: millis(left), topics: wanted.clone() };
            async move {
                let response = connection.call(&request, left).await?;
                BrokerError::check(response.error_code, response.error_message)
                    .map_err(|error| Error::broker("the reassignments", error))?;

                let moving = response.topics.into_iter().flat_map(|topic| {
                    let name = topic.name;
                    topic.partitions.into_iter().map(move |found| {
                        let place = (name.clone(), PartitionIndex(found.partition_index));
                        let reassignment = Reassignment {
                            replicas: node_ids(&found.replicas),
                            adding: node_ids(&found.adding_replicas),
                            removing: node_ids(&found.removing_replicas),
                        };
                        (place, reassignment)
                    })
                });
                Ok(moving.collect())
            }
        })
        .await
    }
}
