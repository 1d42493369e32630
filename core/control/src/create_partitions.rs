//! CreatePartitions: adds partitions to existing topics. Error codes and messages match Kafka 4.4.

use std::collections::{BTreeMap, BTreeSet};

use minikafka_metadata::{PartitionState, Record, TRANSACTION_TOPIC};
use minikafka_model::group::OFFSETS_TOPIC;
use minikafka_model::{ErrorCode, PartitionIndex, TopicPartition};

use crate::command::{CreatePartitions, NewPartitions};
use crate::draft::Draft;
use crate::event::ControlEvent;
use crate::response::{Refusal, Response, TopicResult};
use crate::topic_create::MAX_PARTITIONS_PER_REQUEST;

fn too_many_partitions() -> Refusal {
    let text = "Excessively large number of additional partitions per request.";
    Refusal::new(ErrorCode::PolicyViolation, text)
}

impl Draft<'_> {
    /// Grows each listed topic. A topic that is listed more than once gets a single error instead.
    pub(crate) fn create_partitions(&mut self, request: &CreatePartitions) -> Response {
        let mut occurrences: BTreeMap<&str, usize> = BTreeMap::new();
        for topic in &request.topics {
            *occurrences.entry(&topic.topic).or_default() += 1;
        }

        let mut results: Vec<TopicResult> = Vec::new();
        let mut reported = BTreeSet::new();
        let mut budget = MAX_PARTITIONS_PER_REQUEST;
        for topic in &request.topics {
            if occurrences[topic.topic.as_str()] > 1 {
                let is_first_occurrence = reported.insert(&topic.topic);
                if is_first_occurrence {
                    let refusal = Refusal::new(ErrorCode::InvalidRequest, "Duplicate topic name.");
                    results.push(TopicResult { name: topic.topic.clone(), outcome: Err(refusal) });
                }
                continue;
            }
            let outcome = self.grow_topic(topic, &mut budget, request.validate_only);
            results.push(TopicResult { name: topic.topic.clone(), outcome });
        }
        Response::CreatedPartitions(results)
    }

    /// Grows a topic to the requested total, with the replication factor of its partition 0. The new
    /// partitions are subtracted from `budget`, the number that this request may still create.
    fn grow_topic(
        &mut self,
        topic: &NewPartitions,
        budget: &mut usize,
        validate_only: bool,
    ) -> Result<(), Refusal> {
        let Some(known) = self.image.topic_by_name(&topic.topic) else {
            return Err(Refusal::bare(ErrorCode::UnknownTopicOrPartition));
        };
        let id = known.id;
        let name = known.name.clone();
        let existing = known.partitions.len();
        let replicas = known.partitions.get(&PartitionIndex::ZERO).map_or(0, |first| first.replicas.len());
        let count = usize::try_from(topic.count).unwrap_or(0);

        if count == existing {
            let text = format!("Topic already has {existing} partition(s).");
            return Err(Refusal::new(ErrorCode::InvalidPartitions, text));
        }
        if count < existing {
            return Err(Refusal::new(
                ErrorCode::InvalidPartitions,
                format!(
                    "The topic {name} currently has {existing} partition(s); {} would not be an increase.",
                    topic.count
                ),
            ));
        }

        // Groups and transactional ids are hashed over the number of partitions of these two topics.
        if *name == *OFFSETS_TOPIC {
            let text = format!("Adding partitions to {name} would separate groups from their offsets.");
            return Err(Refusal::new(ErrorCode::InvalidPartitions, text));
        }
        if *name == *TRANSACTION_TOPIC {
            let text = format!("Adding partitions to {name} would separate producers from their state.");
            return Err(Refusal::new(ErrorCode::InvalidPartitions, text));
        }

        let additional = count - existing;
        *budget = budget.checked_sub(additional).ok_or_else(too_many_partitions)?;
        let states = self.additional_partitions(topic, existing, additional, replicas)?;
        self.charge_mutations(states.len())?;
        if validate_only {
            return Ok(());
        }

        self.emit(ControlEvent::PartitionsCreated { topic: name, from: existing, to: count });
        for (index, state) in (existing..).zip(states) {
            let partition = PartitionIndex(i32::try_from(index).unwrap_or(i32::MAX));
            self.put(Record::Partition { at: TopicPartition { topic: id, partition }, state });
        }
        Ok(())
    }

    /// The initial states of `more` partitions that follow the `existing` ones. Their replicas come from the
    /// request's assignments, or else are placed automatically.
    fn additional_partitions(
        &mut self,
        topic: &NewPartitions,
        existing: usize,
        more: usize,
        replicas: usize,
    ) -> Result<Vec<PartitionState>, Refusal> {
        let Some(assignments) = &topic.assignments else {
            return self.place_partitions(more, replicas);
        };
        if assignments.len() != more {
            return Err(Refusal::new(
                ErrorCode::InvalidReplicaAssignment,
                format!(
                    "Attempted to add {more} additional partition(s), but only {} assignment(s) were \
                     specified.",
                    assignments.len()
                ),
            ));
        }

        (existing..)
            .zip(assignments)
            .map(|(index, brokers)| {
                let partition = PartitionIndex(i32::try_from(index).unwrap_or(i32::MAX));
                self.assigned_partition(partition, brokers, Some(replicas))
            })
            .collect()
    }
}
