//! Describes partitions, adds partitions and triggers leader elections.

use std::collections::BTreeMap;

use minikafka_model::{BrokerId, ErrorCode, PartitionIndex, TopicId, Uuid};
use minikafka_wire::ApiKey;
use minikafka_wire::create_partitions::{CreatePartitionsRequest, PartitionsAssignment, PartitionsTopic};
use minikafka_wire::describe_topic_partitions::{
    DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse, PartitionResult, RequestTopic,
};
use minikafka_wire::elect_leaders::{ElectLeadersRequest, TopicPartitions};

use super::handle::{Admin, RetryPolicy, millis, owned_names};
use super::topics::not_controller;
use crate::error::{BrokerError, Error};
use crate::metadata::{PartitionView, TopicView, node, node_ids};

/// A topic with its eligible leader replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct TopicDescription {
    /// The topic's metadata.
    pub view: TopicView,
    /// The eligible leader replicas of each partition (KIP-966), if the broker reports them.
    pub eligible: Option<BTreeMap<PartitionIndex, EligibleLeaders>>,
}

/// Describes a topic without its eligible leaders, which Metadata does not report.
impl From<TopicView> for TopicDescription {
    fn from(view: TopicView) -> TopicDescription {
        TopicDescription { view, eligible: None }
    }
}

/// Replicas outside the ISR that have all committed records.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct EligibleLeaders {
    /// The replicas that can become leader without data loss.
    pub elr: Vec<BrokerId>,
    /// Formerly eligible replicas or the last leader, used as a hint in unclean elections.
    pub last_known: Vec<BrokerId>,
}

/// The type of a manual leader election.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ElectionType {
    /// Elects the first replica if it is in sync.
    Preferred,
    /// Elects any live replica of a leaderless partition. Records that it lacks are lost.
    Unclean,
}

impl ElectionType {
    const fn code(self) -> i8 {
        match self {
            ElectionType::Preferred => 0,
            ElectionType::Unclean => 1,
        }
    }
}

/// A request to add partitions to a topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MorePartitions {
    /// The topic.
    pub topic: String,
    /// The new total number of partitions.
    pub total: i32,
    /// A manual replica assignment for each new partition.
    pub assignment: Option<Vec<Vec<BrokerId>>>,
}

/// Merges a page into the earlier ones. A topic can span pages.
fn merge_page(topics: &mut BTreeMap<String, TopicDescription>, page: DescribeTopicPartitionsResponse) {
    for found in page.topics {
        let Some(name) = found.name else { continue };
        let topic = topics.entry(name.clone()).or_insert_with(|| TopicDescription {
            view: TopicView {
                name,
                id: (found.topic_id != Uuid::ZERO).then_some(TopicId(found.topic_id)),
                error: ErrorCode::from_code(found.error_code).filter(|code| *code != ErrorCode::None),
                is_internal: found.is_internal,
                partitions: BTreeMap::new(),
            },
            eligible: Some(BTreeMap::new()),
        });
        for partition in found.partitions {
            let index = PartitionIndex(partition.partition_index);
            if let Some(eligible) = &mut topic.eligible {
                let list = |ids: &Option<Vec<i32>>| node_ids(ids.as_deref().unwrap_or_default());
                let leaders = EligibleLeaders {
                    elr: list(&partition.eligible_leader_replicas),
                    last_known: list(&partition.last_known_elr),
                };
                eligible.insert(index, leaders);
            }
            topic.view.partitions.insert(index, partition_view(&partition));
        }
    }
}

fn partition_view(found: &PartitionResult) -> PartitionView {
    PartitionView {
        index: PartitionIndex(found.partition_index),
        leader: node(found.leader_id),
        leader_epoch: (found.leader_epoch >= 0).then_some(minikafka_model::LeaderEpoch(found.leader_epoch)),
        replicas: node_ids(&found.replica_nodes),
        isr: node_ids(&found.isr_nodes),
        offline: node_ids(&found.offline_replicas),
    }
}

/// Groups partitions by topic, as requests list them.
pub(super) fn indexes_by_topic(partitions: &[(String, PartitionIndex)]) -> BTreeMap<&str, Vec<i32>> {
    let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for (topic, partition) in partitions {
        topics.entry(topic).or_default().push(partition.0);
    }
    topics
}

impl Admin {
    /// Describes topics with their eligible leader replicas, fetching at most `page` partitions per request.
    /// A missing topic is returned with its error.
    ///
    /// # Errors
    /// No broker is reachable, or the request times out.
    pub async fn describe_topic_partitions(
        &self,
        names: impl IntoIterator<Item = impl AsRef<str>>,
        page: i32,
    ) -> Result<Vec<TopicDescription>, Error> {
        let names = owned_names(names);
        let admin = self.clone();
        self.any_broker("describing topics", RetryPolicy::ReadOnly, |connection, left| {
            let admin = admin.clone();
            let names = names.clone();
            async move {
                // A broker without this API describes topics in its metadata, which has no eligible replicas.
                if connection.offered().common(ApiKey::DescribeTopicPartitions, i16::MAX).is_none() {
                    let views = admin.describe_topics(&names).await?;
                    return Ok(views
                        .into_iter()
                        .map(|view| TopicDescription { view, eligible: None })
                        .collect());
                }

                let topics = names.into_iter().map(|name| RequestTopic { name }).collect();
                let mut request =
                    DescribeTopicPartitionsRequest { topics, response_partition_limit: page, cursor: None };
                let mut found = BTreeMap::new();
                loop {
                    let mut response = connection.call(&request, left).await?;
                    request.cursor = response.next_cursor.take();
                    merge_page(&mut found, response);
                    if request.cursor.is_none() {
                        return Ok(found.into_values().collect());
                    }
                }
            }
        })
        .await
    }

    /// Adds partitions to topics. With `validate_only`, nothing is changed.
    ///
    /// # Errors
    /// As [`Admin::create_topics`].
    pub async fn create_partitions(
        &self,
        wanted: &[MorePartitions],
        validate_only: bool,
    ) -> Result<Vec<(String, Result<(), BrokerError>)>, Error> {
        let topic = |more: &MorePartitions| PartitionsTopic {
            name: more.topic.clone(),
            count: more.total,
            assignments: more.assignment.as_ref().map(|partitions| {
                let replicas = |ids: &Vec<BrokerId>| ids.iter().map(|id| id.0).collect();
                partitions.iter().map(|ids| PartitionsAssignment { broker_ids: replicas(ids) }).collect()
            }),
        };
        self.any_broker("adding partitions", RetryPolicy::Mutating, |connection, left| {
            let topics = wanted.iter().map(topic).collect();
            let request = CreatePartitionsRequest { topics, timeout_ms: millis(left), validate_only };
            async move {
                let response = connection.call(&request, left).await?;
                let results = response.results.into_iter();
                let results: Vec<_> = results
                    .map(|result| (result.name, BrokerError::check(result.error_code, result.error_message)))
                    .collect();
                not_controller(&results).map(|()| results)
            }
        })
        .await
    }

    /// Elects leaders for the given partitions, or for all if `None`. A partition that needs no election
    /// yields `ElectionNotNeeded` if it was listed and is omitted otherwise.
    ///
    /// # Errors
    /// No broker is reachable, or the request times out or is rejected.
    pub async fn elect_leaders(
        &self,
        election: ElectionType,
        partitions: Option<&[(String, PartitionIndex)]>,
    ) -> Result<Vec<((String, PartitionIndex), Result<(), BrokerError>)>, Error> {
        let wanted = partitions.map(|partitions| {
            indexes_by_topic(partitions)
                .into_iter()
                .map(|(topic, partitions)| TopicPartitions { topic: topic.to_owned(), partitions })
                .collect::<Vec<_>>()
        });

        self.any_broker("electing leaders", RetryPolicy::Mutating, |connection, left| {
            let request = ElectLeadersRequest {
                election_type: election.code(),
                topic_partitions: wanted.clone(),
                timeout_ms: millis(left),
            };
            async move {
                let response = connection.call(&request, left).await?;
                BrokerError::check(response.error_code, None)
                    .map_err(|error| Error::broker("the elections", error))?;

                let topics = response.replica_election_results.into_iter();
                let results = topics.flat_map(|topic| {
                    let name = topic.topic;
                    topic.partition_result.into_iter().map(move |result| {
                        let place = (name.clone(), PartitionIndex(result.partition_id));
                        (place, BrokerError::check(result.error_code, result.error_message))
                    })
                });
                let results: Vec<_> = results.collect();
                not_controller(&results).map(|()| results)
            }
        })
        .await
    }
}
