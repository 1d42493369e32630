//! CreateTopics: validates each topic, places its replicas or takes the manual assignment, and writes the
//! records of the topic, its configs and its partitions. Error codes and messages match Kafka 4.4.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use minikafka_metadata::{BrokerRegistration, ConfigResource, PartitionState, Record};
use minikafka_model::config::check_compaction_lags;
use minikafka_model::{BrokerId, ErrorCode, PartitionIndex, TopicId, TopicPartition, Uuid};

use crate::command::{Assignment, CreateTopics, NewTopic, Overrides};
use crate::draft::Draft;
use crate::event::ControlEvent;
use crate::letter_case::LetterCase;
use crate::placement::{Candidate, place};
use crate::response::{CreatedTopic, NewTopicMetadata, Refusal, Response};
use crate::session::Sessions;
use crate::size_limits::check_config;
use crate::topic_name::{METADATA_TOPIC, check_topic_name, collision_key};

/// The maximum number of partitions that one request may create.
pub const MAX_PARTITIONS_PER_REQUEST: usize = 10_000;

/// The low bits of a topic id, which are copied from the id of the request that created the topic.
///
/// If a response is lost, the broker sends the request again, possibly to a new active controller. That
/// controller finds the request's bits in the id of the existing topic, and reports success instead of
/// TOPIC_ALREADY_EXISTS. The other bits are random, so a topic that is deleted and created again gets a new
/// id.
const REQUEST_BITS: u128 = (1 << 56) - 1;

/// Replaces the low bits of a topic id with those of the request id, if there is one.
fn with_request_bits(bits: u128, request_id: Option<u64>) -> u128 {
    let Some(request_id) = request_id else { return bits };
    (bits & !REQUEST_BITS) | (u128::from(request_id) & REQUEST_BITS)
}

/// Whether a broker is in controlled shutdown and still runs. A broker that has stopped keeps
/// `in_controlled_shutdown` until it registers again, but gets new replicas like any fenced broker.
fn is_stopping(broker: &BrokerRegistration) -> bool {
    broker.in_controlled_shutdown && !broker.fenced
}

pub(crate) fn too_many_partitions() -> Refusal {
    Refusal::new(ErrorCode::PolicyViolation, "Excessively large number of partitions per request.")
}

/// The names that occur more than once.
fn repeated_names(topics: &[NewTopic]) -> BTreeSet<String> {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for topic in topics {
        *counts.entry(&topic.name).or_default() += 1;
    }
    counts.into_iter().filter(|(_, count)| *count > 1).map(|(name, _)| name.to_owned()).collect()
}

impl Draft<'_> {
    /// Creates the topics of a request, with one result for each name. With a `request_id`, a topic that an
    /// earlier attempt of the same request created counts as a success.
    pub(crate) fn create_topics(
        &mut self,
        sessions: &Sessions,
        request: CreateTopics,
        request_id: Option<u64>,
    ) -> Response {
        self.letter_case = LetterCase::new(sessions.ignoring_case(), &self.image);

        // A name that is listed more than once gets a single error, and is not created.
        let repeated = repeated_names(&request.topics);
        let mut topics = request.topics;
        topics.retain(|topic| !repeated.contains(&topic.name));
        let mut results: Vec<CreatedTopic> = repeated
            .into_iter()
            .map(|name| CreatedTopic {
                name,
                outcome: Err(Refusal::new(ErrorCode::InvalidRequest, "Duplicate topic name.")),
            })
            .collect();

        let requested: usize = topics.iter().map(|topic| self.partitions_requested(topic)).sum();
        if requested > MAX_PARTITIONS_PER_REQUEST {
            for topic in topics {
                results.push(CreatedTopic { name: topic.name, outcome: Err(too_many_partitions()) });
            }
            return Response::CreatedTopics(results);
        }

        let name_checks = self.check_names(&topics);
        for (topic, name_check) in topics.into_iter().zip(name_checks) {
            let name = topic.name.clone();
            let created_earlier = request_id.and_then(|id| self.created_by(id, &name));
            let outcome = match (created_earlier, name_check) {
                (Some(created), _) => Ok(created),
                (None, Err(refusal)) => Err(refusal),
                (None, Ok(())) => self.create_topic(topic, request.validate_only, request_id),
            };
            results.push(CreatedTopic { name, outcome });
        }
        Response::CreatedTopics(results)
    }

    /// Checks the name of each topic. Names are compared only with existing topics, so two colliding names in
    /// one request, such as `a.b` and `a_b`, both pass.
    fn check_names(&self, topics: &[NewTopic]) -> Vec<Result<(), Refusal>> {
        // This index visits every topic, so it is built only if a new name could collide.
        let existing = LazyCell::new(|| {
            let mut names = BTreeMap::new();
            for name in self.image.topics_by_name().map(|topic| &*topic.name) {
                if let Some(key) = collision_key(name) {
                    names.entry(key).or_insert(name);
                }
            }
            names
        });
        topics.iter().map(|topic| self.check_name(&topic.name, |key| existing.get(key).copied())).collect()
    }

    /// Describes the topic of this name, if an earlier attempt of the request created it.
    fn created_by(&self, request_id: u64, name: &str) -> Option<NewTopicMetadata> {
        let topic = self.image.topic_by_name(name)?;
        let TopicId(Uuid(bits)) = topic.id;
        let is_from_this_request = with_request_bits(bits, Some(request_id)) == bits;
        if !is_from_this_request {
            return None;
        }

        let replication_factor = topic.partitions.get(&PartitionIndex::ZERO)?.replicas.len();
        let configs = self.image.configs(ConfigResource::Topic(topic.id)).cloned().unwrap_or_default();
        Some(self.describe_new_topic(topic.id, topic.partitions.len(), replication_factor, &configs))
    }

    /// Describes a topic for the response, with the effective value of every config.
    fn describe_new_topic(
        &self,
        id: TopicId,
        partitions: usize,
        replication_factor: usize,
        configs: &Overrides,
    ) -> NewTopicMetadata {
        let none = Arc::new(Overrides::new());
        let cluster = self.image.configs(ConfigResource::ClusterDefault).unwrap_or(&none);
        NewTopicMetadata {
            id,
            partitions: i32::try_from(partitions).unwrap_or(i32::MAX),
            replication_factor: i32::try_from(replication_factor).unwrap_or(i32::MAX),
            configs: self.config.rules.topic_entries(configs, cluster),
        }
    }

    /// How many partitions a topic counts towards the request's limit. A negative number counts as 0.
    fn partitions_requested(&self, topic: &NewTopic) -> usize {
        if topic.assignments.is_empty() {
            let requested = topic.partitions.unwrap_or(self.config.default_partitions);
            usize::try_from(requested).unwrap_or(0)
        } else {
            topic.assignments.len()
        }
    }

    /// Checks that a name is legal and free. Names that differ only in `.` and `_` share a collision key, by
    /// which `colliding` looks up an existing topic.
    fn check_name<'a>(&self, name: &str, colliding: impl Fn(&str) -> Option<&'a str>) -> Result<(), Refusal> {
        if name == METADATA_TOPIC {
            let text = format!("Creation of internal topic {name} is prohibited.");
            return Err(Refusal::new(ErrorCode::InvalidRequest, text));
        }
        check_topic_name(name).map_err(|text| Refusal::new(ErrorCode::InvalidTopicException, text))?;
        if self.image.topic_id(name).is_some() {
            return Err(Refusal::new(
                ErrorCode::TopicAlreadyExists,
                format!("Topic '{name}' already exists."),
            ));
        }

        match collision_key(name).and_then(|key| colliding(&key)) {
            Some(other) => Err(Refusal::new(
                ErrorCode::InvalidTopicException,
                format!("Topic '{name}' collides with existing topic: {other}"),
            )),
            None => Ok(()),
        }
    }

    /// Creates one topic whose name has been checked. With `validate_only` it writes nothing, but still
    /// charges the client's quota and returns the same description.
    fn create_topic(
        &mut self,
        topic: NewTopic,
        validate_only: bool,
        request_id: Option<u64>,
    ) -> Result<NewTopicMetadata, Refusal> {
        let configs = self.check_topic_configs(&topic.configs)?;
        let partitions = if topic.assignments.is_empty() {
            self.automatic_partitions(&topic)?
        } else {
            self.manual_partitions(&topic)?
        };
        self.letter_case.check_and_reserve(&topic.name, &partitions)?;
        self.charge_mutations(partitions.len())?;

        let replication_factor = partitions.first().map_or(0, |state| state.replicas.len());
        let id = self.new_topic_id(request_id);
        let metadata = self.describe_new_topic(id, partitions.len(), replication_factor, &configs);

        if !validate_only {
            let name: Arc<str> = topic.name.as_str().into();
            self.emit(ControlEvent::TopicCreated {
                topic: name,
                topic_id: id,
                partitions: partitions.len(),
                replication_factor,
            });
            self.put(Record::Topic { id, name: topic.name });
            for (key, value) in configs {
                self.put(Record::Config { resource: ConfigResource::Topic(id), key, value: Some(value) });
            }
            for (index, state) in (0..).map(PartitionIndex).zip(partitions) {
                self.put(Record::Partition { at: TopicPartition { topic: id, partition: index }, state });
            }
        }
        Ok(metadata)
    }

    /// Validates a new topic's configs in request order, and returns them by key.
    fn check_topic_configs(&self, configs: &[(String, Option<String>)]) -> Result<Overrides, Refusal> {
        let nulls: Vec<&str> =
            configs.iter().filter(|(_, value)| value.is_none()).map(|(key, _)| key.as_str()).collect();
        if !nulls.is_empty() {
            return Err(Refusal::new(
                ErrorCode::InvalidConfig,
                format!("Null value not supported for topic configs: {}", nulls.join(",")),
            ));
        }

        // The last value of a repeated key wins.
        let overrides: Overrides =
            configs.iter().map(|(key, value)| (key.clone(), value.clone().unwrap_or_default())).collect();
        let mut checked = BTreeSet::new();
        for (key, _) in configs {
            let is_first_occurrence = checked.insert(key);
            if !is_first_occurrence {
                continue;
            }
            check_config(key, &overrides[key])?;
            self.config
                .rules
                .check_topic(key, &overrides[key])
                .map_err(|refusal| Refusal::new(refusal.code, refusal.message))?;
        }

        check_compaction_lags(|key| overrides.get(key))
            .map_err(|text| Refusal::new(ErrorCode::InvalidConfig, text))?;
        Ok(overrides)
    }

    /// Generates an unused topic id. As in Kafka, it avoids reserved ids and ids that start with a dash.
    fn new_topic_id(&mut self, request_id: Option<u64>) -> TopicId {
        loop {
            let bits = with_request_bits(self.rng.wide(), request_id);
            if let Some(uuid) = Uuid::from_random(bits)
                && self.image.topic(TopicId(uuid)).is_none()
            {
                return TopicId(uuid);
            }
        }
    }

    /// Places the partitions of a topic without a manual assignment. The partition count and the replication
    /// factor default to the controller's settings.
    fn automatic_partitions(&mut self, topic: &NewTopic) -> Result<Vec<PartitionState>, Refusal> {
        let replication_factor = topic.replication_factor.unwrap_or(self.config.default_replication_factor);
        let Some(replicas) = usize::try_from(replication_factor).ok().filter(|replicas| *replicas > 0) else {
            return Err(Refusal::new(
                ErrorCode::InvalidReplicationFactor,
                "Replication factor must be larger than 0, or -1 to use the default value.",
            ));
        };

        let count = topic.partitions.unwrap_or(self.config.default_partitions);
        let Some(count) = usize::try_from(count).ok().filter(|count| *count > 0) else {
            return Err(Refusal::new(
                ErrorCode::InvalidPartitions,
                "Number of partitions was set to an invalid non-positive value.",
            ));
        };

        self.place_partitions(count, replicas)
    }

    /// Returns the initial states of `count` partitions, each placed on `replicas` brokers that are neither
    /// stopping nor cordoned.
    pub(crate) fn place_partitions(
        &mut self,
        count: usize,
        replicas: usize,
    ) -> Result<Vec<PartitionState>, Refusal> {
        let candidates: Vec<Candidate> = self
            .image
            .brokers()
            .values()
            .filter(|broker| !is_stopping(broker) && !self.image.is_cordoned(broker.id))
            .map(|broker| Candidate { broker: broker.id, rack: broker.rack.clone(), fenced: broker.fenced })
            .collect();

        let refused = |text: String| {
            let cordons = self.image.describe_cordons();
            Refusal::new(
                ErrorCode::InvalidReplicationFactor,
                format!("Unable to replicate the partition {replicas} time(s): {text}{cordons}"),
            )
        };
        let placed =
            place(&candidates, count, replicas, &mut self.rng).map_err(|error| refused(error.to_string()))?;
        Ok(placed.into_iter().map(|brokers| self.new_partition(brokers)).collect())
    }

    /// The initial state of a partition. Its ISR omits the brokers that are fenced or in controlled shutdown.
    fn new_partition(&self, brokers: Vec<BrokerId>) -> PartitionState {
        let directories = brokers.iter().map(|id| self.only_directory(*id)).collect();
        let isr = brokers.iter().copied().filter(|id| self.image.is_active(*id)).collect();
        PartitionState::created(brokers, directories, isr)
    }

    /// The partitions of a topic with a manual assignment. They must be numbered from 0 without gaps, and all
    /// have the same number of replicas.
    fn manual_partitions(&self, topic: &NewTopic) -> Result<Vec<PartitionState>, Refusal> {
        let invalid = |what: &str| {
            let text = format!("A manual partition assignment was specified, but {what} was not set to -1.");
            Err(Refusal::new(ErrorCode::InvalidRequest, text))
        };
        if topic.replication_factor.is_some() {
            return invalid("replication factor");
        }
        if topic.partitions.is_some() {
            return invalid("numPartitions");
        }

        let wrong = |text: String| Refusal::new(ErrorCode::InvalidReplicaAssignment, text);
        let mut partitions: BTreeMap<PartitionIndex, PartitionState> = BTreeMap::new();
        let mut replication_factor = None;
        for Assignment { partition, brokers } in &topic.assignments {
            if partitions.contains_key(partition) {
                return Err(Refusal::new(
                    ErrorCode::InvalidReplicaAssignment,
                    format!("Found multiple manual partition assignments for partition {partition}"),
                ));
            }
            let state = self.assigned_partition(*partition, brokers, replication_factor)?;
            replication_factor = Some(brokers.len());
            partitions.insert(*partition, state);
        }

        let is_consecutive = partitions.keys().zip(0..).all(|(index, expected)| index.0 == expected);
        if !is_consecutive {
            return Err(wrong("partitions should be a consecutive 0-based integer sequence".to_owned()));
        }
        Ok(partitions.into_values().collect())
    }

    /// Validates one partition's manual assignment, and returns its initial state.
    pub(crate) fn assigned_partition(
        &self,
        partition: PartitionIndex,
        brokers: &[BrokerId],
        replication_factor: Option<usize>,
    ) -> Result<PartitionState, Refusal> {
        self.check_assignment(brokers, replication_factor)?;
        self.check_not_cordoned(brokers)?;

        let state = self.new_partition(brokers.to_vec());
        if state.isr.is_empty() {
            return Err(Refusal::new(
                ErrorCode::InvalidReplicaAssignment,
                format!(
                    "All brokers specified in the manual partition assignment for partition {partition} are \
                     fenced or in controlled shutdown."
                ),
            ));
        }
        Ok(state)
    }

    /// Checks that a manual assignment lists at least one broker, all registered and distinct. If given,
    /// `replication_factor` is that of the other partitions, which this one must match.
    pub(crate) fn check_assignment(
        &self,
        brokers: &[BrokerId],
        replication_factor: Option<usize>,
    ) -> Result<(), Refusal> {
        let wrong = |text: String| {
            let text = format!("The manual partition assignment includes {text}");
            Err(Refusal::new(ErrorCode::InvalidReplicaAssignment, text))
        };
        if brokers.is_empty() {
            return wrong("an empty replica list.".to_owned());
        }

        let mut sorted = brokers.to_vec();
        sorted.sort_unstable();
        for (n, id) in sorted.iter().enumerate() {
            if self.image.broker(*id).is_none() {
                return wrong(format!("broker {id}, but no such broker is registered."));
            }
            if n > 0 && sorted[n - 1] == *id {
                return wrong(format!("the broker {id} more than once."));
            }
        }

        match replication_factor {
            Some(others) if others != brokers.len() => wrong(format!(
                "a partition with {} replica(s), but this is not consistent with previous partitions, which \
                 have {others} replica(s).",
                brokers.len()
            )),
            _ => Ok(()),
        }
    }
}
