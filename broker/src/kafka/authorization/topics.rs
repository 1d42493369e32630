//! The permissions of requests about topics. A denial does not reveal whether a name exists.

use minikafka_model::acl::Operation::{Alter, Delete, Describe, DescribeConfigs};
use minikafka_model::acl::{CLUSTER_NAME, ResourceType};
use minikafka_model::{ErrorCode, TopicId, Uuid};
use minikafka_storage::KAFKA_METADATA_TOPIC;
use minikafka_wire::{create_partitions, create_topics, delete_topics, describe_topic_partitions, metadata};

use super::access::Access;
use super::verdict::{Authorize, Verdict, message};

/// The first version of Metadata that can request topics by id.
const METADATA_BY_ID: i16 = 12;

/// The handler also requires `Create` before it creates a missing topic.
impl Authorize for metadata::MetadataRequest {
    fn authorize(&mut self, access: &Access) -> Verdict<Self::Response> {
        let wants_all = self.topics.as_ref().is_none_or(Vec::is_empty);
        let by_id = access.version >= METADATA_BY_ID
            && self.topics.iter().flatten().any(|topic| topic.topic_id != Uuid::ZERO);
        Verdict::Allow.filter(access, move |response: &mut Self::Response, access| {
            access.narrow(&mut response.cluster_authorized_operations, ResourceType::Cluster, CLUSTER_NAME);
            if wants_all {
                response.topics.retain(|it| it.name.as_ref().is_some_and(|name| access.can_see_topic(name)));
            }
            for topic in &mut response.topics {
                let Some(name) = &topic.name else { continue };
                let Err(code) = access.topic(Describe, name) else {
                    access.narrow(&mut topic.topic_authorized_operations, ResourceType::Topic, name);
                    continue;
                };
                // Only the identifier that the client sent is returned.
                let (name, topic_id) =
                    if by_id { (None, topic.topic_id) } else { (topic.name.take(), Uuid::ZERO) };
                *topic =
                    metadata::MetadataTopic { error_code: code.code(), name, topic_id, ..Default::default() };
            }
        })
    }
}

/// The handler omits the topics that the client may not describe before it fills a page, so that the cursor
/// never names such a topic.
impl Authorize for describe_topic_partitions::DescribeTopicPartitionsRequest {
    fn authorize(&mut self, access: &Access) -> Verdict<Self::Response> {
        let failed = |topic: &describe_topic_partitions::RequestTopic| {
            let error_code = access.topic(Describe, &topic.name).err()?.code();
            let name = Some(topic.name.clone());
            Some(describe_topic_partitions::TopicResult { error_code, name, ..Default::default() })
        };
        let denied: Vec<_> = self.topics.iter().filter_map(failed).collect();
        Verdict::Allow.filter(access, |response: &mut Self::Response, access| {
            for topic in &mut response.topics {
                let name = topic.name.as_deref().unwrap_or_default();
                access.narrow(&mut topic.topic_authorized_operations, ResourceType::Topic, name);
            }
            response.topics.extend(denied);
        })
    }
}

impl Authorize for create_topics::CreateTopicsRequest {
    fn authorize(&mut self, access: &Access) -> Verdict<Self::Response> {
        use create_topics::TopicResult;
        let empty_result = |name| TopicResult { name, configs: Some(Vec::new()), ..Default::default() };
        Verdict::each(
            &mut self.topics,
            // The name of the metadata log needs no check: the controller refuses it for every client.
            |topic| {
                if topic.name == KAFKA_METADATA_TOPIC { Ok(()) } else { access.create_topic(&topic.name) }
            },
            move |response: &mut Self::Response, topic, error_code| {
                let error_message = Some("Authorization failed.".to_owned());
                response.topics.push(TopicResult { error_code, error_message, ..empty_result(topic.name) });
            },
        )
        .filter(access, move |response: &mut Self::Response, access| {
            for topic in &mut response.topics {
                // Without DescribeConfigs, the client learns only the id of the topic that it has created.
                let is_created = topic.error_code == ErrorCode::None.code();
                if is_created && !access.allows(DescribeConfigs, ResourceType::Topic, &topic.name) {
                    *topic = TopicResult {
                        topic_id: topic.topic_id,
                        topic_config_error_code: ErrorCode::TopicAuthorizationFailed.code(),
                        ..empty_result(topic.name.clone())
                    };
                }
            }
        })
    }
}

impl Authorize for create_partitions::CreatePartitionsRequest {
    fn authorize(&mut self, access: &Access) -> Verdict<Self::Response> {
        Verdict::each(
            &mut self.topics,
            |topic| access.topic(Alter, &topic.name),
            |response: &mut Self::Response, topic, error_code| {
                let result =
                    create_partitions::TopicResult { name: topic.name, error_code, error_message: None };
                response.results.push(result);
            },
        )
    }
}

impl Authorize for delete_topics::DeleteTopicsRequest {
    fn authorize(&mut self, access: &Access) -> Verdict<Self::Response> {
        use delete_topics::{DeleteTopicState, TopicResult};
        if access.allows_cluster(Delete) {
            return Verdict::Allow;
        }

        // Older versions use `topic_names`. Move those into `topics`, so that one check covers both.
        let by_name = |name| DeleteTopicState { name: Some(name), topic_id: Uuid::ZERO };
        self.topics.extend(self.topic_names.drain(..).map(by_name));
        let check = |topic: &DeleteTopicState| {
            let name: &str = match (&topic.name, topic.topic_id) {
                (Some(name), Uuid::ZERO) => name,
                (Some(_), _) | (None, Uuid::ZERO) => return Err(ErrorCode::InvalidRequest),
                (None, id) => access.image.topic_name(TopicId(id)).ok_or(ErrorCode::UnknownTopicId)?,
            };
            match access.topic(Delete, name).and_then(|()| access.topic(Describe, name)) {
                Err(_) if access.can_see_topic(name) && access.image.topic_id(name).is_none() => {
                    Err(ErrorCode::UnknownTopicOrPartition)
                }
                result => result,
            }
        };

        // An error reveals the name behind an id only to a client that may see the topic.
        let access = access.clone();
        Verdict::each(&mut self.topics, check, move |response: &mut Self::Response, topic, error_code| {
            let visible =
                access.image.topic_name(TopicId(topic.topic_id)).filter(|name| access.can_see_topic(name));
            response.responses.push(TopicResult {
                name: topic.name.or_else(|| visible.map(ToString::to_string)),
                topic_id: topic.topic_id,
                error_code,
                error_message: message(error_code),
            });
        })
    }
}
