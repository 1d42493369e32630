//! DeleteTopics.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use minikafka_metadata::Record;
use minikafka_model::{ErrorCode, TopicId};

use crate::command::{DeleteTopics, TopicSelector};
use crate::draft::Draft;
use crate::event::ControlEvent;
use crate::response::{DeletedTopic, Refusal, Response};

impl Draft<'_> {
    pub(crate) fn delete_topics(&mut self, it: &DeleteTopics) -> Response {
        if !self.config.delete_topic_enable {
            return Response::Refused(Refusal::new(
                ErrorCode::TopicDeletionDisabled,
                "Topic deletion is disabled.",
            ));
        }
        let mut by_name: BTreeMap<&str, usize> = BTreeMap::new();
        let mut by_id: BTreeMap<TopicId, usize> = BTreeMap::new();
        // Count only entries that give either a name or an id.
        for topic in &it.topics {
            match (&topic.name, topic.id) {
                (Some(name), None) => *by_name.entry(name).or_default() += 1,
                (None, Some(id)) => *by_id.entry(id).or_default() += 1,
                (Some(_), Some(_)) | (None, None) => {}
            }
        }
        let mut results: Vec<DeletedTopic> = Vec::new();
        let mut repeated = BTreeSet::new();
        for topic in &it.topics {
            let twice = match (&topic.name, topic.id) {
                (Some(name), None) => by_name[&**name] > 1,
                (None, Some(id)) => by_id[&id] > 1,
                (Some(_), Some(_)) | (None, None) => false,
            };
            // A duplicate gets a single result.
            if twice && !repeated.insert((&topic.name, topic.id)) {
                continue;
            }
            let outcome = if twice { Err(duplicate(topic)) } else { self.find(topic) };
            let outcome = outcome.and_then(|(id, name)| {
                self.charge_mutations(self.image.partitions_of(Some(id)).count())?;
                Ok((id, name))
            });
            results.push(match outcome {
                Ok((id, name)) => {
                    self.put(Record::RemoveTopic { id });
                    self.emit(ControlEvent::TopicDeleted { topic: Arc::clone(&name), topic_id: id });
                    DeletedTopic { name: Some(name.to_string()), id: Some(id), outcome: Ok(()) }
                }
                Err(refusal) => {
                    DeletedTopic { name: topic.name.clone(), id: topic.id, outcome: Err(refusal) }
                }
            });
        }
        Response::DeletedTopics(results)
    }

    fn find(&self, topic: &TopicSelector) -> Result<(TopicId, Arc<str>), Refusal> {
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

fn duplicate(topic: &TopicSelector) -> Refusal {
    let text = if topic.name.is_some() { "Duplicate topic name." } else { "Duplicate topic id." };
    Refusal::new(ErrorCode::InvalidRequest, text)
}
