//! Moving partitions between brokers.

use std::collections::BTreeMap;

use minikafka_model::{BrokerId, PartitionIndex};
use minikafka_wire::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use minikafka_wire::list_partition_reassignments::{ListPartitionReassignmentsRequest, ReassignmentsTopic};

use super::handle::{Admin, Repeat, millis};
use crate::error::{BrokerError, Error};
use crate::metadata::node_ids;

/// A partition on the move.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Reassignment {
    /// Old and new replicas.
    pub replicas: Vec<BrokerId>,
    /// Those that come.
    pub adding: Vec<BrokerId>,
    /// Those that go.
    pub removing: Vec<BrokerId>,
}

/// A partition by name.
type Place = (String, PartitionIndex);

impl Admin {
    /// Begins to move partitions to these replicas; without replicas a move is called off.
    ///
    /// # Errors
    /// The call as a whole: nobody to ask, no answer, or the broker's refusal. What became of each partition is in the list.
    pub async fn alter_reassignments(
        &self,
        wanted: &[(Place, Option<Vec<BrokerId>>)],
    ) -> Result<Vec<(Place, Result<(), BrokerError>)>, Error> {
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
        self.any_broker("moving partitions", Repeat::Command, |connection, left| {
            let request = AlterPartitionReassignmentsRequest {
                timeout_ms: millis(left),
                topics: topics.clone(),
                ..AlterPartitionReassignmentsRequest::default()
            };
            async move {
                let answer = connection.call(&request, left).await?;
                BrokerError::check(answer.error_code, answer.error_message)
                    .map_err(|error| Error::broker("the reassignment", error))?;
                let results = answer.responses.into_iter().flat_map(|topic| {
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

    /// The partitions on the move, among the given ones or all.
    ///
    /// # Errors
    /// Nobody to ask, no answer, or the broker's refusal.
    pub async fn list_reassignments(
        &self,
        partitions: Option<&[Place]>,
    ) -> Result<BTreeMap<Place, Reassignment>, Error> {
        let wanted = partitions.map(|partitions| {
            let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
            for (topic, partition) in partitions {
                topics.entry(topic).or_default().push(partition.0);
            }
            let topics = topics.into_iter();
            topics
                .map(|(name, partition_indexes)| ReassignmentsTopic {
                    name: name.to_owned(),
                    partition_indexes,
                })
                .collect::<Vec<_>>()
        });
        self.any_broker("listing moving partitions", Repeat::Question, |connection, left| {
            let request =
                ListPartitionReassignmentsRequest { timeout_ms: millis(left), topics: wanted.clone() };
            async move {
                let answer = connection.call(&request, left).await?;
                BrokerError::check(answer.error_code, answer.error_message)
                    .map_err(|error| Error::broker("the reassignments", error))?;
                let moving = answer.topics.into_iter().flat_map(|topic| {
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
