//! Metadata: lists brokers, topics and leaders, and creates missing topics if auto-creation is enabled.

use std::collections::BTreeSet;

use minikafka_metadata::{PartitionState, TRANSACTION_TOPIC, TopicImage};
use minikafka_model::config::{Key, Resolved, keys};
use minikafka_model::group::OFFSETS_TOPIC;
use minikafka_model::topic::is_internal;
use minikafka_model::{BrokerId, ErrorCode, PartitionIndex, TopicId, Uuid};
use minikafka_proto::cluster::{CreateTopic, CreateTopics};
use minikafka_wire::NodeIds;
use minikafka_wire::metadata::{
    MetadataPartition, MetadataRequest, MetadataResponse, MetadataTopic, RequestTopic,
};

use crate::controller_link::{Forwarder, initial_topics};
use crate::coordinator::{GroupCoordinator, TransactionCoordinator};
use crate::kafka::authorization::Access;
use crate::kafka::cluster_view::{ClusterView, check_topic_name};
use crate::settings::BrokerSettings;

/// First version in which the client says whether it wants missing topics to be created.
const CHOOSES_CREATION: i16 = 4;

/// First version that can request topics by id.
const BY_ID: i16 = 12;

/// First version whose clients know LISTENER_NOT_FOUND.
const KNOWS_LISTENER_NOT_FOUND: i16 = 6;

/// The most topics that one request creates. A request with more creates none, because the controller would
/// refuse that many partitions in one request.
const MAX_CREATED_TOPICS: usize = 10_000;

/// The authorized operations without an authorizer: every operation of the resource type. Bit N stands for
/// the `AclOperation` with code N.
pub(crate) const CLUSTER_OPERATIONS: i32 = 8096;
pub(crate) const TOPIC_OPERATIONS: i32 = 3576;
/// The value of an authorized-operations field that the request did not ask for.
pub(super) const OPERATIONS_OMITTED: i32 = i32::MIN;

/// The broker id in a response if there is no leader or controller.
pub(super) const NO_NODE: i32 = -1;

/// The partition count or replication factor that lets the controller choose.
const CONTROLLER_DEFAULT: i32 = -1;

/// Responds from the metadata cache. The caller adds [`ClusterView::metadata_brokers`].
pub(crate) fn handle(
    request: &MetadataRequest,
    version: i16,
    view: &ClusterView<'_>,
    access: Option<&Access>,
    settings: &BrokerSettings,
    (groups, transactions): (&GroupCoordinator, &TransactionCoordinator),
    forwarder: &Forwarder,
) -> MetadataResponse {
    let client_allows_creation = version < CHOOSES_CREATION || request.allow_auto_topic_creation;
    let create = settings.auto_create_topics && client_allows_creation;
    let online = &Vec::from_iter(view.alive().map(|(broker, _)| broker.id));
    let describe = &|topic: &TopicImage| describe_topic(topic, version, view, online);
    let mut missing = Vec::new();
    let mut topics = match &request.topics {
        Some(wanted) if version < BY_ID && wanted.iter().any(is_requested_by_id) => {
            return topic_ids_unsupported(wanted);
        }
        // If any topic has an id, all names are ignored.
        Some(wanted) if wanted.iter().any(|topic| topic.topic_id != Uuid::ZERO) => {
            describe_by_id(wanted, describe, view)
        }
        // In version 0, an empty list means all topics.
        Some(wanted) if version > 0 || !wanted.is_empty() => {
            describe_by_name(wanted, describe, view, access, create, &mut missing)
        }
        _ => view.image.topics_by_name().map(|topic| describe(topic)).collect(),
    };
    if request.include_topic_authorized_operations {
        let named = topics.iter_mut().filter(|topic| topic.name.is_some());
        named.for_each(|topic| topic.topic_authorized_operations = TOPIC_OPERATIONS);
    }

    // The coordinators create their own topics.
    if let Some(index) = missing.iter().position(|name| name == OFFSETS_TOPIC) {
        missing.remove(index);
        groups.ensure_topic(view.image, forwarder);
    }
    if let Some(index) = missing.iter().position(|name| name == TRANSACTION_TOPIC) {
        missing.remove(index);
        transactions.ensure_topic(view.image, forwarder);
    }
    if (1..=MAX_CREATED_TOPICS).contains(&missing.len()) {
        create_topics(missing, view, settings, forwarder);
    }

    let cluster_authorized_operations =
        if request.include_cluster_authorized_operations { CLUSTER_OPERATIONS } else { OPERATIONS_OMITTED };
    MetadataResponse {
        cluster_id: Some(view.image.cluster().0.clone()),
        controller_id: view.controller().map_or(NO_NODE, |id| id.0),
        topics,
        cluster_authorized_operations,
        ..MetadataResponse::default()
    }
}

/// Sends the controller a request to create topics, and does not wait for it. A topic that is among the
/// broker's initial topics is created with that definition.
fn create_topics(
    names: Vec<String>,
    view: &ClusterView<'_>,
    settings: &BrokerSettings,
    forwarder: &Forwarder,
) {
    let listed = initial_topics(settings, view.image);
    let definition = |name: String| match listed.iter().find(|topic| topic.name == name) {
        Some(topic) => topic.clone(),
        None => auto_created_topic(name, &settings.config),
    };
    let topics = names.into_iter().map(definition).collect();
    forwarder.forward_detached(CreateTopics { topics, validate_only: false }, settings.request_timeout);
}

/// Builds the definition of an auto-created topic. It uses `num.partitions` and `default.replication.factor`
/// if they are set on this broker, and the controller's defaults otherwise.
fn auto_created_topic(name: String, config: &Resolved) -> CreateTopic {
    let explicit = |key: Key<i64>| match i32::try_from(config.get(key)) {
        Ok(value) if config.is_given(key.name()) => value,
        _ => CONTROLLER_DEFAULT,
    };
    CreateTopic {
        name,
        partitions: explicit(keys::NUM_PARTITIONS),
        replication_factor: explicit(keys::DEFAULT_REPLICATION_FACTOR),
        ..CreateTopic::default()
    }
}

fn is_requested_by_id(topic: &RequestTopic) -> bool {
    topic.name.is_none() || topic.topic_id != Uuid::ZERO
}

/// Fails a request that uses topic ids in a version without them.
fn topic_ids_unsupported(wanted: &[RequestTopic]) -> MetadataResponse {
    let topic = |topic: &RequestTopic| {
        failed(ErrorCode::InvalidRequest, Some(topic.name.as_deref().unwrap_or_default()), topic.topic_id)
    };
    MetadataResponse { topics: wanted.iter().map(topic).collect(), ..MetadataResponse::default() }
}

fn failed(code: ErrorCode, name: Option<&str>, id: Uuid) -> MetadataTopic {
    MetadataTopic {
        error_code: code.code(),
        name: name.map(str::to_owned),
        topic_id: id,
        is_internal: name.is_some_and(is_internal),
        ..MetadataTopic::default()
    }
}

/// Describes the topics that are requested by id, with the unknown ones first.
fn describe_by_id(
    wanted: &[RequestTopic],
    describe: impl Fn(&TopicImage) -> MetadataTopic,
    view: &ClusterView<'_>,
) -> Vec<MetadataTopic> {
    let ids: BTreeSet<Uuid> =
        wanted.iter().map(|topic| topic.topic_id).filter(|id| *id != Uuid::ZERO).collect();
    let (known, unknown): (Vec<_>, Vec<_>) =
        ids.into_iter().map(|id| (id, view.image.topic(TopicId(id)))).partition(|(_, topic)| topic.is_some());
    let unknown = unknown.into_iter().map(|(id, _)| failed(ErrorCode::UnknownTopicId, None, id));
    let known = known.into_iter().filter_map(|(_, topic)| Some(describe(topic?)));
    unknown.chain(known).collect()
}

/// Describes the topics that are requested by name: the existing ones first, then the errors. If `create` is
/// set, the names of the topics to be created are added to `missing`.
fn describe_by_name(
    wanted: &[RequestTopic],
    describe: impl Fn(&TopicImage) -> MetadataTopic,
    view: &ClusterView<'_>,
    access: Option<&Access>,
    create: bool,
    missing: &mut Vec<String>,
) -> Vec<MetadataTopic> {
    let mut seen = BTreeSet::new();
    let (mut topics, mut errors) = (Vec::new(), Vec::new());
    for name in wanted.iter().filter_map(|topic| topic.name.as_deref()).filter(|name| seen.insert(*name)) {
        if let Some(topic) = view.image.topic_by_name(name) {
            topics.push(describe(topic));
        } else if create && access.is_some_and(|it| !it.can_see_topic(name) || it.create_topic(name).is_err())
        {
            errors.push(failed(ErrorCode::TopicAuthorizationFailed, Some(name), Uuid::ZERO));
        } else if check_topic_name(name).is_err() {
            errors.push(failed(ErrorCode::InvalidTopicException, Some(name), Uuid::ZERO));
        } else {
            errors.push(failed(ErrorCode::UnknownTopicOrPartition, Some(name), Uuid::ZERO));
            if create {
                missing.push(name.to_owned());
            }
        }
    }
    topics.append(&mut errors);
    topics
}

/// `online` has the brokers of [`ClusterView::alive`], in order.
fn describe_topic(
    topic: &TopicImage,
    version: i16,
    view: &ClusterView<'_>,
    online: &[BrokerId],
) -> MetadataTopic {
    MetadataTopic {
        error_code: ErrorCode::None.code(),
        name: Some(topic.name.to_string()),
        topic_id: topic.id.0,
        is_internal: is_internal(&topic.name),
        partitions: topic
            .partitions
            .iter()
            .map(|(index, state)| partition(*index, state, version, view, online))
            .collect(),
        ..MetadataTopic::default()
    }
}

/// Describes a partition. It has a leader only if that broker is unfenced and has the client's listener.
fn partition(
    index: PartitionIndex,
    state: &PartitionState,
    version: i16,
    view: &ClusterView<'_>,
    online: &[BrokerId],
) -> MetadataPartition {
    let is_online = |id: &BrokerId| online.binary_search(id).is_ok();
    // A client of version 0 looks up each replica among the brokers of the response, so it is not told about
    // offline replicas. It gets REPLICA_NOT_AVAILABLE instead.
    let ids = |brokers: &[BrokerId]| node_ids(brokers, |id| version > 0 || is_online(id));
    let replica_nodes = ids(&state.replicas);

    let leader = state.leader.filter(is_online);
    let is_unfenced = |id| view.image.broker(id).is_some_and(|broker| !broker.fenced);
    let code = match leader {
        Some(_) => ErrorCode::None,
        None if version >= KNOWS_LISTENER_NOT_FOUND && state.leader.is_some_and(is_unfenced) => {
            ErrorCode::ListenerNotFound
        }
        None => ErrorCode::LeaderNotAvailable,
    };
    let lacks_replicas = leader.is_some() && replica_nodes.len() < state.replicas.len();
    let code = if lacks_replicas { ErrorCode::ReplicaNotAvailable } else { code };

    MetadataPartition {
        error_code: code.code(),
        partition_index: index.0,
        leader_id: leader.map_or(NO_NODE, |id| id.0),
        leader_epoch: state.leader_epoch.0,
        replica_nodes,
        isr_nodes: ids(&state.isr),
        offline_replicas: node_ids(&state.replicas, |id| !is_online(id)),
    }
}

fn node_ids(brokers: &[BrokerId], is_listed: impl Fn(&BrokerId) -> bool) -> NodeIds {
    let mut ids = NodeIds::new();
    for broker in brokers {
        if is_listed(broker) {
            ids.push(broker.0);
        }
    }
    ids
}
