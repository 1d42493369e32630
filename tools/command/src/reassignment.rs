//! Reassignment plans and their throttles, for the commands that move partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use minikafka_client::{Admin, ConfigChange, ConfigResource, Error, Reassignment};
use minikafka_model::{BrokerId, PartitionIndex};
use serde::{Deserialize, Serialize};

use crate::connect::describe_permitted;

/// The broker configs that limit the replication rate as a leader and as a follower.
pub const RATE_KEYS: [&str; 2] = ["leader.replication.throttled.rate", "follower.replication.throttled.rate"];
/// The topic configs that list the replicas to which [`RATE_KEYS`] apply.
pub const REPLICA_KEYS: [&str; 2] =
    ["leader.replication.throttled.replicas", "follower.replication.throttled.replicas"];

/// A topic name and partition index.
pub type Partition = (String, PartitionIndex);
/// The replicas of each partition, with the preferred leader first.
pub type Assignment = BTreeMap<Partition, Vec<BrokerId>>;

/// Kafka's reassignment file.
#[derive(Debug, Serialize, Deserialize)]
pub struct Plan {
    /// The format version. Only 1 exists.
    pub version: Option<i32>,
    /// The partitions to move.
    #[serde(default)]
    pub partitions: Vec<PlanEntry>,
}

/// The target of one partition.
#[derive(Debug, Serialize, Deserialize)]
pub struct PlanEntry {
    /// The topic name.
    pub topic: String,
    pub partition: PartitionIndex,
    /// The replicas, with the preferred leader first.
    pub replicas: Vec<BrokerId>,
    /// A log directory or `any` for each replica.
    #[serde(default)]
    pub log_dirs: Vec<String>,
}

/// Why a plan is invalid, in the words of Kafka's tool.
#[derive(Debug, thiserror::Error)]
pub enum PlanError {
    #[error("Not supported version field value {0}")]
    Version(i32),
    #[error("Partition reassignment list cannot be empty")]
    Empty,
    #[error("Partition replica list cannot be empty")]
    NoReplicas,
    #[error("Partition reassignment contains duplicate topic partitions: {0}")]
    DuplicatePartition(String),
    #[error(
        "Partition replica lists may not contain duplicate entries: {0} contains multiple entries for {1}"
    )]
    DuplicateReplica(String, BrokerId),
}

impl Plan {
    /// Returns the target replicas.
    ///
    /// # Errors
    /// Returns an error if the plan or a replica list is empty or has duplicates, or the version is unknown.
    pub fn targets(&self) -> Result<Assignment, PlanError> {
        if let Some(version) = self.version.filter(|version| *version != 1) {
            return Err(PlanError::Version(version));
        }
        let mut targets = Assignment::new();
        for PlanEntry { topic, partition, replicas, .. } in &self.partitions {
            let key = (topic.clone(), *partition);
            let mut seen = BTreeSet::new();
            if replicas.is_empty() {
                return Err(PlanError::NoReplicas);
            }
            if let Some(id) = replicas.iter().find(|id| !seen.insert(**id)) {
                return Err(PlanError::DuplicateReplica(name(&key), *id));
            }
            if targets.insert(key.clone(), replicas.clone()).is_some() {
                return Err(PlanError::DuplicatePartition(name(&key)));
            }
        }
        if targets.is_empty() { Err(PlanError::Empty) } else { Ok(targets) }
    }
}

/// Formats a partition as `topic-index`.
pub fn name((topic, index): &Partition) -> String {
    format!("{topic}-{index}")
}

/// Joins items with commas.
pub fn join(items: impl IntoIterator<Item = impl Display>) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(",")
}

/// The sorted topic names of an assignment.
pub fn topics(assignment: &Assignment) -> Vec<String> {
    assignment.keys().map(|(topic, _)| topic).collect::<BTreeSet<_>>().into_iter().cloned().collect()
}

/// Returns the replicas of all partitions of these topics. Unknown topics are omitted.
///
/// # Errors
/// Returns an error if the topics cannot be described.
pub async fn current_assignment(admin: &Admin, topics: &[String]) -> Result<Assignment, Error> {
    let partitions = describe_permitted(admin, topics).await?.into_iter().flat_map(|topic| {
        topic.partitions.into_iter().map(move |(index, it)| ((topic.name.clone(), index), it.replicas))
    });
    Ok(partitions.collect())
}

/// Returns the unfenced brokers and their racks.
///
/// # Errors
/// Returns an error if the cluster cannot be described.
pub async fn live_brokers(admin: &Admin) -> Result<BTreeMap<BrokerId, Option<String>>, Error> {
    let nodes = admin.describe_cluster().await?.nodes.into_iter();
    Ok(nodes.filter(|(_, node)| node.fenced != Some(true)).map(|(id, node)| (id, node.broker.rack)).collect())
}

/// The replicas that a throttle applies to.
#[derive(Debug)]
pub struct ThrottledReplicas {
    /// Each topic's `partition:broker` entries for the two [`REPLICA_KEYS`].
    pub lists: BTreeMap<String, [Vec<String>; 2]>,
    /// The brokers in those entries.
    pub brokers: BTreeSet<BrokerId>,
}

/// Returns the replicas to throttle for the planned `targets` and for the `moves` already in progress.
///
/// Any existing replica may have to send the data, so those go in the leader list. The replicas that are
/// being added fetch it, and go in the follower list.
///
/// # Errors
/// Returns an error if the topics cannot be described.
pub async fn throttled_replicas(
    admin: &Admin,
    targets: &Assignment,
    mut moves: BTreeMap<Partition, Reassignment>,
) -> Result<ThrottledReplicas, Error> {
    for (key, replicas) in current_assignment(admin, &topics(targets)).await? {
        if targets.contains_key(&key) {
            let mut unmoved = Reassignment::default();
            unmoved.replicas = replicas;
            moves.entry(key).or_insert(unmoved);
        }
    }

    let mut lists = BTreeMap::<_, [Vec<String>; 2]>::new();
    let mut brokers = BTreeSet::new();
    for (key, Reassignment { replicas, adding, .. }) in &moves {
        let old: Vec<_> = replicas.iter().filter(|id| !adding.contains(id)).collect();
        let new: Vec<_> = targets.get(key).unwrap_or(adding).iter().filter(|id| !old.contains(id)).collect();
        let (topic, index) = key;
        for (list, ids) in lists.entry(topic.clone()).or_default().iter_mut().zip([old, new]) {
            list.extend(ids.iter().map(|id| format!("{index}:{id}")));
            brokers.extend(ids.into_iter().copied());
        }
    }
    Ok(ThrottledReplicas { lists, brokers })
}

/// Throttles the moves to `targets` and those in progress. Brokers that are down are skipped.
///
/// # Errors
/// Returns an error if a request fails. Some throttles may have been set by then.
pub async fn set_throttles(admin: &Admin, targets: &Assignment, bytes_per_second: u64) -> Result<(), Error> {
    let moves = admin.list_reassignments(None).await?;
    let ThrottledReplicas { lists, brokers } = throttled_replicas(admin, targets, moves).await?;
    for (topic, lists) in lists {
        let values = lists.map(|list| ConfigChange::Set(join(list)));
        let changes: Vec<_> = REPLICA_KEYS.map(String::from).into_iter().zip(values).collect();
        admin.alter_configs(&ConfigResource::Topic(topic), &changes, false).await?;
    }
    let rates = RATE_KEYS.map(|key| (key.to_owned(), ConfigChange::Set(bytes_per_second.to_string())));
    for id in live_brokers(admin).await?.into_keys().filter(|id| brokers.contains(id)) {
        admin.alter_configs(&ConfigResource::Broker(id), &rates, false).await?;
    }
    Ok(())
}

/// Removes the throttles from all live brokers, and from the named topics that exist. Returns the brokers.
///
/// # Errors
/// Returns an error if a request fails. Some throttles may then remain.
pub async fn clear_throttles(admin: &Admin, names: &[String]) -> Result<Vec<BrokerId>, Error> {
    let unset = |key: &str| (key.to_owned(), ConfigChange::Unset);
    for topic in topics(&current_assignment(admin, names).await?) {
        admin.alter_configs(&ConfigResource::Topic(topic), &REPLICA_KEYS.map(unset), false).await?;
    }
    let brokers: Vec<_> = live_brokers(admin).await?.into_keys().collect();
    for id in &brokers {
        admin.alter_configs(&ConfigResource::Broker(*id), &RATE_KEYS.map(unset), false).await?;
    }
    Ok(brokers)
}
