//! Creating, listing, describing and deleting topics.

use std::collections::BTreeMap;

use minikafka_model::{BrokerId, ErrorCode, PartitionIndex, TopicId, Uuid};
use minikafka_wire::create_topics::{
    CreatableConfig, CreatableTopic, CreateTopicsRequest, ReplicaAssignment, TopicResult,
};
use minikafka_wire::delete_topics::{DeleteTopicState, DeleteTopicsRequest};

use super::handle::{Admin, RetryPolicy, millis, owned_names};
use crate::error::{BrokerError, Error};
use crate::metadata::{ClusterView, TopicView};

/// A topic to create.
///
/// ```
/// use minikafka_client::NewTopic;
///
/// let topic = NewTopic::new("orders").partitions(3).replication_factor(3);
/// let topic = topic.config("min.insync.replicas", "2");
/// assert_eq!(topic.name, "orders");
/// ```
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[must_use]
pub struct NewTopic {
    /// The topic name.
    pub name: String,
    /// The number of partitions, or `None` for the broker's default.
    pub partitions: Option<i32>,
    /// The replication factor, or `None` for the broker's default.
    pub replication_factor: Option<i16>,
    /// A manual replica assignment, used instead of `partitions` and `replication_factor`.
    pub assignment: BTreeMap<PartitionIndex, Vec<BrokerId>>,
    /// Topic-level config overrides.
    pub configs: Vec<(String, String)>,
}

impl NewTopic {
    /// A topic with the broker's defaults.
    pub fn new(name: impl Into<String>) -> NewTopic {
        NewTopic { name: name.into(), ..NewTopic::default() }
    }

    /// Sets the number of partitions.
    pub fn partitions(mut self, count: i32) -> NewTopic {
        self.partitions = Some(count);
        self
    }

    /// Sets the replication factor.
    pub fn replication_factor(mut self, factor: i16) -> NewTopic {
        self.replication_factor = Some(factor);
        self
    }

    /// Assigns replicas to a partition. The first is the preferred leader.
    pub fn assign(mut self, partition: i32, replicas: impl IntoIterator<Item = i32>) -> NewTopic {
        let replicas = replicas.into_iter().map(BrokerId).collect();
        self.assignment.insert(PartitionIndex(partition), replicas);
        self
    }

    /// Adds a topic config.
    pub fn config(mut self, key: impl Into<String>, value: impl Into<String>) -> NewTopic {
        self.configs.push((key.into(), value.into()));
        self
    }

    fn to_wire(&self) -> CreatableTopic {
        let assignments = self.assignment.iter().map(|(partition, replicas)| ReplicaAssignment {
            partition_index: partition.0,
            broker_ids: replicas.iter().map(|id| id.0).collect(),
        });
        let configs = self
            .configs
            .iter()
            .map(|(name, value)| CreatableConfig { name: name.clone(), value: Some(value.clone()) });
        // On the wire, -1 selects the broker's default.
        CreatableTopic {
            name: self.name.clone(),
            num_partitions: self.partitions.unwrap_or(-1),
            replication_factor: self.replication_factor.unwrap_or(-1),
            assignments: assignments.collect(),
            configs: configs.collect(),
        }
    }
}

/// A topic as it was created.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct CreatedTopic {
    /// The topic id, if reported.
    pub id: Option<TopicId>,
    /// The number of partitions, if reported.
    pub partitions: Option<i32>,
    /// The replication factor, if reported.
    pub replication_factor: Option<i16>,
}

impl CreatedTopic {
    fn from_wire(result: TopicResult) -> (String, Result<CreatedTopic, BrokerError>) {
        let created = BrokerError::check(result.error_code, result.error_message).map(|()| CreatedTopic {
            id: (result.topic_id != Uuid::ZERO).then_some(TopicId(result.topic_id)),
            partitions: (result.num_partitions > 0).then_some(result.num_partitions),
            replication_factor: (result.replication_factor > 0).then_some(result.replication_factor),
        });
        (result.name, created)
    }
}

/// Turns `NOT_CONTROLLER` for an item into an error of the whole call, so that it is retried.
pub(super) fn not_controller<K, T>(results: &[(K, Result<T, BrokerError>)]) -> Result<(), Error> {
    let mut errors = results.iter().filter_map(|(_, result)| result.as_ref().err());
    match errors.find(|error| error.code == ErrorCode::NotController) {
        Some(error) => Err(Error::broker("the request", error.clone())),
        None => Ok(()),
    }
}

impl Admin {
    /// Creates one topic.
    ///
    /// # Errors
    /// As [`Admin::create_topics`], or the broker refuses the topic. If it exists, [`Error::kafka_code`] is
    /// `TopicAlreadyExists`.
    pub async fn create_topic(&self, topic: NewTopic) -> Result<CreatedTopic, Error> {
        let what = format!("creating topic {}", topic.name);
        match self.create_topics(&[topic], /* validate_only */ false).await?.pop() {
            Some((_, created)) => created.map_err(|error| Error::broker(what, error)),
            None => Err(Error::local(what, ErrorCode::UnknownServerError, "the response omits the topic")),
        }
    }

    /// Creates topics. With `validate_only`, nothing is created.
    ///
    /// # Errors
    /// No broker is reachable, or the request fails. After a disconnect or timeout the topics may still have
    /// been created. Per-topic errors are in the returned list.
    pub async fn create_topics(
        &self,
        topics: &[NewTopic],
        validate_only: bool,
    ) -> Result<Vec<(String, Result<CreatedTopic, BrokerError>)>, Error> {
        let wanted: Vec<CreatableTopic> = topics.iter().map(NewTopic::to_wire).collect();
        self.any_broker("creating topics", RetryPolicy::Mutating, |connection, left| {
            let request =
                CreateTopicsRequest { topics: wanted.clone(), timeout_ms: millis(left), validate_only };
            async move {
                let response = connection.call(&request, left).await?;
                let results: Vec<_> = response.topics.into_iter().map(CreatedTopic::from_wire).collect();
                not_controller(&results).map(|()| results)
            }
        })
        .await
    }

    /// Deletes topics by name.
    ///
    /// # Errors
    /// As [`Admin::create_topics`].
    pub async fn delete_topics(
        &self,
        names: impl IntoIterator<Item = impl AsRef<str>>,
    ) -> Result<Vec<(String, Result<(), BrokerError>)>, Error> {
        let names = owned_names(names);
        let state = |name: &String| DeleteTopicState { name: Some(name.clone()), topic_id: Uuid::ZERO };
        self.any_broker("deleting topics", RetryPolicy::Mutating, |connection, left| {
            let request = DeleteTopicsRequest {
                topics: names.iter().map(state).collect(),
                topic_names: names.clone(),
                timeout_ms: millis(left),
            };
            async move {
                let response = connection.call(&request, left).await?;
                let results = response.responses.into_iter().map(|result| {
                    let outcome = BrokerError::check(result.error_code, result.error_message);
                    (result.name.unwrap_or_default(), outcome)
                });
                let results: Vec<_> = results.collect();
                not_controller(&results).map(|()| results)
            }
        })
        .await
        .inspect(|results| {
            let gone = results.iter().filter(|(_, outcome)| outcome.is_ok());
            self.shared.metadata_cache.forget(gone.map(|(name, _)| name.as_str()));
        })
    }

    /// Returns every topic with its partitions, and the brokers that are not fenced.
    ///
    /// # Errors
    /// No broker is reachable, or the request times out.
    pub async fn describe_all_topics(&self) -> Result<ClusterView, Error> {
        self.look(None).await
    }

    /// Describes topics without auto-creating them. A missing topic has [`TopicView::error`] set.
    ///
    /// # Errors
    /// No broker is reachable, or the request times out.
    pub async fn describe_topics(
        &self,
        names: impl IntoIterator<Item = impl AsRef<str>>,
    ) -> Result<Vec<TopicView>, Error> {
        let names = owned_names(names);
        let mut view = self.look(Some(names.clone())).await?;
        let missing = |name: &String| TopicView {
            name: name.clone(),
            id: None,
            error: Some(ErrorCode::UnknownTopicOrPartition),
            is_internal: false,
            partitions: BTreeMap::new(),
        };
        Ok(names.iter().map(|name| view.topics.remove(name).unwrap_or_else(|| missing(name))).collect())
    }

    /// Returns the names of all topics, sorted.
    ///
    /// # Errors
    /// No broker is reachable, or the request times out.
    pub async fn list_topics(&self) -> Result<Vec<String>, Error> {
        Ok(self.look(None).await?.topics.into_keys().collect())
    }

    /// Fetches the metadata of the given topics, or of all topics for `None`, without creating any.
    pub(super) async fn look(&self, names: Option<Vec<String>>) -> Result<ClusterView, Error> {
        let metadata_cache = self.shared.metadata_cache.clone();
        self.any_broker("fetching metadata", RetryPolicy::ReadOnly, |_, _| {
            let metadata_cache = metadata_cache.clone();
            let names = names.clone();
            async move { Ok(ClusterView::from_wire(&metadata_cache.metadata(names, false).await?)) }
        })
        .await
    }
}
