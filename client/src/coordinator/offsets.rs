//! OffsetCommit and OffsetFetch, for the group consumer and the admin client.
//!
//! A fetch is retried here. A commit is sent once, because whether to retry it depends on the caller's
//! membership.

use std::collections::BTreeMap;
use std::sync::Arc;

use minikafka_model::{LeaderEpoch, Offset, TopicId, Uuid};
use minikafka_wire::offset_commit::{CommitPartition, CommitTopic, OffsetCommitRequest};
use minikafka_wire::offset_fetch::{
    OffsetFetchRequest, OffsetFetchResponse, RequestGroup, RequestGroupTopic, RequestTopic,
};

use super::link::Coordinator;
use super::partitions::{Partitions, TopicPartition, by_topic, flatten};
use crate::connection::Connection;
use crate::error::{BrokerError, Error};
use crate::log_position::LogPosition;

/// The last version of both APIs that identifies topics by name.
const LAST_WITH_NAMES: i16 = 9;
/// The first OffsetFetch version that can return all offsets of a group.
const FIRST_WITH_ALL: i16 = 2;
/// The generation on the wire of a client that is not a member.
pub(crate) const NO_GENERATION: i32 = -1;
/// The leader epoch on the wire of a commit that has none.
const NO_LEADER_EPOCH: i32 = -1;

/// A group's position in a partition. Build one with `Offset(7).into()`.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct CommittedOffset {
    /// The offset of the next record to process.
    pub offset: Offset,
    /// The leader epoch of the last processed record, with which the next owner detects truncation.
    pub leader_epoch: Option<LeaderEpoch>,
    /// Text that the application stores with the offset.
    pub metadata: String,
}

impl From<Offset> for CommittedOffset {
    fn from(offset: Offset) -> CommittedOffset {
        CommittedOffset { offset, leader_epoch: None, metadata: String::new() }
    }
}

pub(crate) type Offsets = BTreeMap<TopicPartition, CommittedOffset>;

/// A [`CommittedOffset`] as the client keeps it, with the topic's id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Commit {
    pub(crate) position: LogPosition,
    pub(crate) metadata: String,
}

pub(crate) type Commits = BTreeMap<TopicPartition, Commit>;

impl Commit {
    pub(crate) fn of(committed: &CommittedOffset, topic_id: Option<TopicId>) -> Commit {
        let CommittedOffset { offset, leader_epoch, metadata } = committed.clone();
        Commit { position: LogPosition { topic_id, offset, leader_epoch }, metadata }
    }

    /// Converts offsets to commits. Each gets the id of its topic, if `ids` has it.
    pub(crate) fn all_of(offsets: &Offsets, ids: &TopicIds) -> Commits {
        offsets
            .iter()
            .map(|(key, offset)| (key.clone(), Commit::of(offset, ids.get(&key.0).copied())))
            .collect()
    }

    pub(crate) fn into_offset(self) -> CommittedOffset {
        let LogPosition { offset, leader_epoch, .. } = self.position;
        CommittedOffset { offset, leader_epoch, metadata: self.metadata }
    }
}

impl From<LogPosition> for Commit {
    fn from(position: LogPosition) -> Commit {
        Commit { position, metadata: String::new() }
    }
}

/// Whether every commit knows its topic's id. The request can then name the topics by id, so that the broker
/// refuses the offsets of a topic that was recreated.
pub(super) fn has_all_ids(commits: &Commits) -> bool {
    commits.values().all(|commit| commit.position.topic_id.is_some())
}

/// Returns the name of a topic in a response. If the request named topics by id, the response's `name` is
/// empty, and the name is looked up in `commits`.
pub(super) fn topic_name<'a>(commits: &'a Commits, name: &'a str, id: Uuid) -> &'a str {
    let by_id =
        commits.iter().find(|(_, commit)| name.is_empty() && commit.position.topic_id == Some(TopicId(id)));
    by_id.map_or(name, |((name, _), _)| name)
}

/// Groups the commits by their topic's name and id. `partition` converts each to the request's entry type.
pub(super) fn commits_by_topic<T>(
    commits: &Commits,
    partition: fn(CommitPartition) -> T,
) -> impl Iterator<Item = ((String, Uuid), Vec<T>)> {
    by_topic(commits.iter().map(move |((topic, index), Commit { position, metadata })| {
        let entry = CommitPartition {
            partition_index: *index,
            committed_offset: position.offset.0,
            committed_leader_epoch: position.leader_epoch.map_or(NO_LEADER_EPOCH, |epoch| epoch.0),
            committed_metadata: Some(metadata.clone()),
        };
        ((topic.clone(), position.topic_id.map_or(Uuid::ZERO, |id| id.0)), partition(entry))
    }))
}

/// The ids of topics, by name.
pub(crate) type TopicIds = BTreeMap<String, TopicId>;

/// The member on whose behalf offsets are committed. The default is a client outside the group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Identity {
    /// Empty until the member has an id.
    pub(crate) member_id: String,
    /// `group.instance.id`, for a static member.
    pub(crate) instance_id: Option<String>,
    /// The classic generation or the member epoch. `None` while the client is not a member.
    pub(crate) generation: Option<i32>,
    /// Whether a classic rebalance is about to replace the generation.
    pub(crate) rejoining: bool,
}

impl Coordinator {
    /// Sends one commit and returns the first error. Other partitions may have been committed.
    pub(crate) async fn commit(
        &self,
        connection: Arc<Connection>,
        identity: &Identity,
        commits: &Commits,
    ) -> Result<(), Error> {
        let request = self.commit_request(identity, commits);
        let max_version = if has_all_ids(commits) { i16::MAX } else { LAST_WITH_NAMES };
        let version = connection.version_of::<OffsetCommitRequest>(max_version)?;
        let response = connection.exchange(version, &request, self.request_timeout()).await?;

        for topic in response.topics {
            let name = topic_name(commits, &topic.name, topic.topic_id);
            for partition in topic.partitions {
                self.check_partition(name, partition.partition_index, partition.error_code)?;
            }
        }
        Ok(())
    }

    fn commit_request(&self, identity: &Identity, commits: &Commits) -> OffsetCommitRequest {
        let topics = commits_by_topic(commits, |partition| partition)
            .map(|((name, topic_id), partitions)| CommitTopic { name, topic_id, partitions });

        OffsetCommitRequest {
            group_id: self.key.clone(),
            generation_id_or_member_epoch: identity.generation.unwrap_or(NO_GENERATION),
            member_id: identity.member_id.clone(),
            group_instance_id: identity.instance_id.clone(),
            topics: topics.collect(),
            ..Default::default()
        }
    }

    /// Fetches the committed offsets of `partitions`, or of all partitions for `None`. Partitions without a
    /// commit are left out. With `require_stable`, it waits for pending commits.
    pub(crate) async fn fetch_offsets(
        &self,
        partitions: Option<&Partitions>,
        require_stable: bool,
    ) -> Result<Offsets, Error> {
        let wants_ids = false;
        let (offsets, _) = self.fetch_offsets_with_ids(partitions, require_stable, wants_ids).await?;
        Ok(offsets)
    }

    /// Fetches the stable offsets at which a member starts to read `partitions`, together with the ids of
    /// their topics. It returns no ids at all if the cached metadata lacks one of them, or if the broker's
    /// OffsetFetch is too old to name topics by id.
    pub(crate) async fn fetch_start_offsets(
        &self,
        partitions: &Partitions,
    ) -> Result<(Commits, TopicIds), Error> {
        let require_stable = true;
        let wants_ids = true;
        let (offsets, ids) = self.fetch_offsets_with_ids(Some(partitions), require_stable, wants_ids).await?;
        Ok((Commit::all_of(&offsets, &ids), ids))
    }

    /// Fetches offsets, with retries. With `wants_ids`, it names the topics by id if it can, and returns the
    /// ids that it has used.
    async fn fetch_offsets_with_ids(
        &self,
        partitions: Option<&Partitions>,
        require_stable: bool,
        wants_ids: bool,
    ) -> Result<(Offsets, TopicIds), Error> {
        self.retry("fetching the offsets of", |connection| async move {
            // Each attempt rereads the metadata, because the coordinator refuses the id of a deleted topic.
            let view = self.shared.metadata_cache.view();
            let id_of = |(name, _): &TopicPartition| Some((name.clone(), view.topic(name)?.id?));
            let ids: Option<TopicIds> =
                partitions.and_then(|partitions| partitions.iter().map(id_of).collect());

            let max_version = if wants_ids && ids.is_some() { i16::MAX } else { LAST_WITH_NAMES };
            let version = connection.version_in::<OffsetFetchRequest>(FIRST_WITH_ALL, max_version)?;
            let ids = if version > LAST_WITH_NAMES { ids.unwrap_or_default() } else { TopicIds::new() };

            let request = self.fetch_request(partitions, &ids, require_stable);
            let mut response = connection.exchange(version, &request, self.request_timeout()).await?;
            // A response to a request by id has no topic names, so fill them in.
            for topic in response.groups.iter_mut().flat_map(|group| &mut group.topics) {
                if let Some((name, _)) = ids.iter().find(|(_, id)| id.0 == topic.topic_id) {
                    topic.name.clone_from(name);
                }
            }
            Ok((self.fetched_offsets(response)?, ids))
        })
        .await
    }

    fn fetch_request(
        &self,
        partitions: Option<&Partitions>,
        ids: &TopicIds,
        require_stable: bool,
    ) -> OffsetFetchRequest {
        let topics = || partitions.map(|partitions| by_topic(partitions.iter().cloned()));
        // The request has one form up to version 7 and another from version 8. Both are filled in.
        let up_to_v7 = |(name, partition_indexes)| RequestTopic { name, partition_indexes };
        let from_v8 = |(name, partition_indexes)| {
            let topic_id = ids.get(&name).map_or(Uuid::ZERO, |id| id.0);
            RequestGroupTopic { name, topic_id, partition_indexes }
        };
        OffsetFetchRequest {
            group_id: self.key.clone(),
            topics: topics().map(|topics| topics.map(up_to_v7).collect()),
            groups: vec![RequestGroup {
                group_id: self.key.clone(),
                topics: topics().map(|topics| topics.map(from_v8).collect()),
                ..Default::default()
            }],
            require_stable,
        }
    }

    /// Collects the offsets of a response, or returns its first error.
    fn fetched_offsets(&self, response: OffsetFetchResponse) -> Result<Offsets, Error> {
        let mut offsets = Offsets::new();

        // A macro, because the two forms of the response have the same fields in different types.
        macro_rules! collect {
            ($group:expr) => {
                self.check($group.error_code, None)?;
                let topics = $group.topics.into_iter().map(|topic| (topic.name, topic.partitions));
                for (topic, found) in flatten(topics) {
                    self.check_partition(&topic, found.partition_index, found.error_code)?;

                    let epoch = found.committed_leader_epoch;
                    let committed = CommittedOffset {
                        offset: Offset(found.committed_offset),
                        leader_epoch: (epoch >= 0).then_some(LeaderEpoch(epoch)),
                        metadata: found.metadata.unwrap_or_default(),
                    };
                    // The offset is -1 if the group has no commit for the partition.
                    if found.committed_offset >= 0 {
                        offsets.insert((topic, found.partition_index), committed);
                    }
                }
            };
        }

        // Up to version 7, the group's fields are at the top level. The unused form is empty.
        collect!(response);
        for group in response.groups {
            collect!(group);
        }
        Ok(offsets)
    }

    /// Converts the error code of one partition in a response.
    pub(super) fn check_partition(&self, topic: &str, partition: i32, code: i16) -> Result<(), Error> {
        BrokerError::check(code, None).map_err(|error| {
            Error::broker(format!("{}, partition {topic}-{partition}", self.subject()), error)
        })
    }
}
