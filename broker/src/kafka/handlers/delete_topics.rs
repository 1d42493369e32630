//! DeleteTopics: forwarded to the active controller.

use minikafka_model::Uuid;
use minikafka_proto::cluster::{DeleteTopic, DeleteTopics, DeletedTopic};
use minikafka_wire::delete_topics::{DeleteTopicsRequest, DeleteTopicsResponse, TopicResult};

use super::outcome::{api_error, code_of};
use crate::controller_link::Forwarder;

/// Accepts topic names, and from version 6 also topic ids.
pub(crate) async fn handle(request: DeleteTopicsRequest, forwarder: Forwarder) -> DeleteTopicsResponse {
    let by_name =
        request.topic_names.into_iter().map(|name| DeleteTopic { name: Some(name), topic_id: None });
    // The controller rejects an entry that has both a name and an id.
    let either = request.topics.into_iter().map(|topic| DeleteTopic {
        topic_id: (topic.topic_id != Uuid::ZERO).then(|| topic.topic_id.to_bytes().to_vec().into()),
        name: topic.name,
    });
    let topics: Vec<DeleteTopic> = by_name.chain(either).collect();
    let responses = if topics.is_empty() {
        Vec::new()
    } else {
        match forwarder.forward(DeleteTopics { topics: topics.clone() }, request.timeout_ms).await {
            Ok(response) => response.topics.into_iter().map(deleted).collect(),
            Err(error) => {
                let (code, message) = api_error(&error);
                let failed = |topic: DeleteTopic| TopicResult {
                    name: topic.name,
                    topic_id: topic.topic_id.as_deref().map_or(Uuid::ZERO, uuid),
                    error_code: code.code(),
                    error_message: message.clone(),
                };
                topics.into_iter().map(failed).collect()
            }
        }
    };
    DeleteTopicsResponse { responses, ..DeleteTopicsResponse::default() }
}

fn uuid(bytes: &[u8]) -> Uuid {
    <[u8; 16]>::try_from(bytes).map_or(Uuid::ZERO, Uuid::from_bytes)
}

fn deleted(topic: DeletedTopic) -> TopicResult {
    TopicResult {
        name: topic.name,
        topic_id: uuid(&topic.topic_id),
        error_code: code_of(topic.error_code).code(),
        error_message: topic.message,
    }
}
