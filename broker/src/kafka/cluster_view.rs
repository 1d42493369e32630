//! Looks up brokers, topics and leaders for a client of one listener.

use std::sync::Arc;

use minikafka_metadata::{BrokerRegistration, Image, Listener, TopicImage};
use minikafka_model::{BrokerId, ErrorCode, LeaderEpoch, PartitionIndex, TopicId, TopicPartition, Uuid};
use minikafka_wire::metadata::MetadataBroker;
use rand::seq::IteratorRandom;

use super::reply::CloseReason;

/// Identifies a topic in a request. Fetch uses names up to version 12 and ids from version 13.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum TopicKey {
    Name(Arc<str>),
    Id(Uuid),
}

/// The metadata as seen by one client.
pub(crate) struct ClusterView<'a> {
    pub(crate) image: &'a Image,
    /// The listener that the client connected to. It determines which broker addresses the client gets.
    pub(crate) listener: &'a str,
}

impl<'a> ClusterView<'a> {
    /// Returns the unfenced brokers in id order, with their addresses on the client's listener.
    pub(crate) fn alive(&self) -> impl Iterator<Item = (&'a BrokerRegistration, &'a Listener)> {
        let listener = self.listener;
        self.image
            .brokers()
            .values()
            .filter(|broker| !broker.fenced)
            .filter_map(move |broker| Some((&**broker, broker.listener(listener)?)))
    }

    /// The brokers for a Metadata response.
    ///
    /// # Errors
    /// No unfenced broker has this listener. The connection then closes, because after an empty list
    /// librdkafka drops every broker that it knows, and never returns to its bootstrap servers.
    pub(crate) fn metadata_brokers(&self) -> Result<Vec<MetadataBroker>, CloseReason> {
        let describe = |(broker, listener): (&BrokerRegistration, &Listener)| MetadataBroker {
            node_id: broker.id.0,
            host: listener.host.clone(),
            port: i32::from(listener.port),
            rack: broker.rack.clone(),
        };
        let brokers: Vec<_> = self.alive().map(describe).collect();
        if brokers.is_empty() { Err(CloseReason::NoBrokers) } else { Ok(brokers) }
    }

    /// The address of a broker on the client's listener, fenced or not.
    pub(crate) fn endpoint(&self, id: BrokerId) -> Option<(&'a BrokerRegistration, &'a Listener)> {
        let broker = self.image.broker(id)?;
        Some((broker, broker.listener(self.listener)?))
    }

    /// Returns the broker to report as the controller: a random one, as in Kafka. Clients send their admin
    /// requests there, so a fixed choice would fail them all while that broker is unreachable.
    pub(crate) fn controller(&self) -> Option<BrokerId> {
        self.alive().map(|(broker, _)| broker.id).choose(&mut rand::rng())
    }

    /// Whether a replica on this broker cannot serve this client.
    pub(crate) fn offline(&self, id: BrokerId) -> bool {
        self.endpoint(id).is_none_or(|(broker, _)| broker.fenced)
    }

    /// Resolves a topic name or id.
    pub(crate) fn topic(&self, key: &TopicKey) -> Result<&'a Arc<TopicImage>, ErrorCode> {
        match key {
            TopicKey::Name(name) => self.image.topic_by_name(name).ok_or(ErrorCode::UnknownTopicOrPartition),
            TopicKey::Id(id) => self.image.topic(TopicId(*id)).ok_or(ErrorCode::UnknownTopicId),
        }
    }

    /// The name of a topic that a request identifies by name or, if that is empty, by id.
    pub(crate) fn topic_name<'n>(&self, name: &'n str, id: Uuid) -> &'n str
    where
        'a: 'n,
    {
        if name.is_empty() { self.image.topic(TopicId(id)).map_or("", |topic| &topic.name) } else { name }
    }

    /// Resolves a partition of a topic name or id.
    pub(crate) fn partition(&self, key: &TopicKey, index: i32) -> Result<TopicPartition, ErrorCode> {
        let topic = self.topic(key)?;
        let partition = PartitionIndex(index);
        if !topic.partitions.contains_key(&partition) {
            return Err(ErrorCode::UnknownTopicOrPartition);
        }
        Ok(TopicPartition { topic: topic.id, partition })
    }

    /// Returns the partition's leader, for responses that redirect the client (KIP-951).
    pub(crate) fn leader(&self, partition: TopicPartition) -> Option<(BrokerId, LeaderEpoch)> {
        let state = self.image.partition(partition)?;
        Some((state.leader?, state.leader_epoch))
    }
}

/// Identifies a topic by id if the request version has ids, otherwise by name.
pub(crate) fn topic_key(by_id: bool, name: &str, id: Uuid) -> TopicKey {
    if by_id { TopicKey::Id(id) } else { TopicKey::Name(name.into()) }
}

/// Validates a topic name. The error is Kafka's message.
pub(crate) fn check_topic_name(name: &str) -> Result<(), String> {
    const MAX_LENGTH: usize = 249;
    let legal = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    let problem = match name {
        "" => "the empty string is not allowed".to_owned(),
        "." | ".." => format!("'{name}' is not allowed"),
        _ if name.len() > MAX_LENGTH => {
            format!("the length of '{name}' is longer than the max allowed length {MAX_LENGTH}")
        }
        _ if !name.chars().all(legal) => {
            format!(
                "'{name}' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'"
            )
        }
        _ => return Ok(()),
    };
    Err(format!("Topic name is invalid: {problem}"))
}
