//! DeleteTopics: removes topics, given by name or by id, from the metadata.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use minikafka_metadata::Record;
use minikafka_model::{ErrorCode, TopicId};

use crate::command::{DeleteTopics, TopicSelector};
use crate::draft::Draft;
use crate::event::ControlEvent;
use crate::response::{DeletedTopic, Refusal, Response};

impl Draft<'_> {
    /// Deletes each listed topic. A name or an id that is listed more than once gets a single error instead.
    pub(crate) fn delete_topics(&mut self, request: &DeleteTopics) -> Response {
        if !self.config.delete_topic_enable {
            return Response::Refused(Refusal::new(
                ErrorCode::TopicDeletionDisabled,
                "Topic deletion is disabled.",
            ));
        }

        let mut by_name: BTreeMap<&str, usize> = BTreeMap::new();
        let mut by_id: BTreeMap<TopicId, usize> = BTreeMap::new();
        // Count only entries that give either a name or an id.
        for topic in &request.topics {
            match (&topic.name, topic.id) {
                (Some(name), None) => *by_name.entry(name).or_default() += 1,
                (None, Some(id)) => *by_id.entry(id).or_default() += 1,
                (Some(_), Some(_)) | (None, None) => {}
            }
        }

        let mut results: Vec<DeletedTopic> = Vec::new();
        let mut reported = BTreeSet::new();
        for topic in &request.topics {
            let is_repeated = match (&topic.name, topic.id) {
                (Some(name), None) => by_name[&**name] > 1,
                (None, Some(id)) => by_id[&id] > 1,
                (Some(_), Some(_)) | (None, None) => false,
            };
            if is_repeated {
                let is_first_occurrence = reported.insert((&topic.name, topic.id));
                if is_first_occurrence {
                    results.push(failed(topic, duplicate(topic)));
                }
                continue;
            }
            let result = self.delete_topic(topic);
            results.push(result.unwrap_or_else(|refusal| failed(topic, refusal)));
        }
        Response::DeletedTopics(results)
    }

    /// Deletes one topic, and charges its partitions to the client's quota.
    fn delete_topic(&mut self, topic: &TopicSelector) -> Result<DeletedTopic, Refusal> {
        let (id, name) = self.find_topic(topic)?;
        let partitions = self.image.partitions_of(Some(id)).count();
        self.charge_mutations(partitions)?;

        self.put(Record::RemoveTopic { id });
        self.emit(ControlEvent::TopicDeleted { topic: Arc::clone(&name), topic_id: id });
        Ok(DeletedTopic { name: Some(name.to_string()), id: Some(id), outcome: Ok(()) })
    }

    /// Returns the id and the name of an existing topic. The selector must give exactly one of the two.
    fn find_topic(&self, topic: &TopicSelector) -> Result<(TopicId, Arc<str>), Refusal> {
        match (&topic.name, topic.id) {
            (Some(_), Some(_)) => Err(Refusal::new(
                ErrorCode::InvalidRequest,
                "You may not specify both topic name and topic id.",
            )),
            (None, None) => {
                Err(Refusal::new(ErrorCode::InvalidRequest, "Neither topic name nor id were specified."))
            }
            (Some(name), None) => {
                let topic = self.image.topic_by_name(name).ok_or_else(|| {
                    let text = "This server does not host this topic-partition.";
                    Refusal::new(ErrorCode::UnknownTopicOrPartition, text)
                })?;
                Ok((topic.id, Arc::clone(&topic.name)))
            }
            (None, Some(id)) => {
                let topic = self.image.topic(id).ok_or_else(|| {
                    Refusal::new(ErrorCode::UnknownTopicId, "This server does not host this topic ID.")
                })?;
                Ok((id, Arc::clone(&topic.name)))
            }
        }
    }
}

/// The result for a topic that was not deleted. It names the topic as the request did.
fn failed(topic: &TopicSelector, refusal: Refusal) -> DeletedTopic {
    DeletedTopic { name: topic.name.clone(), id: topic.id, outcome: Err(refusal) }
}

/// The error for a name or an id that the request lists more than once.
fn duplicate(topic: &TopicSelector) -> Refusal {
    let text = if topic.name.is_some() { "Duplicate topic name." } else { "Duplicate topic id." };
    Refusal::new(ErrorCode::InvalidRequest, text)
}
