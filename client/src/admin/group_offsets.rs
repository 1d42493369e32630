//! Reads, resets and deletes the offsets of a group, and computes its lag.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::try_join_all;
use minikafka_model::{ErrorCode, Offset, PartitionIndex, WallMs};
use minikafka_wire::offset_delete::{OffsetDeleteRequest, RequestPartition, RequestTopic};

use super::group_description::GroupDescription;
use super::handle::Admin;
use super::offsets::OffsetSpec;
use super::share_groups::ShareGroupOffset;
use crate::coordinator::{
    Commit, CommittedOffset, Coordinator, Identity, Partitions, TopicIds, TopicPartition, by_topic, flatten,
};
use crate::deadline::one_call;
use crate::error::{BrokerError, Error};
use crate::metadata::ClusterView;

/// A group's progress.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct GroupLag {
    /// The partitions, in sorted order.
    pub partitions: Vec<PartitionLag>,
    /// The error of a leader that did not respond in time, whose partitions have no end offset. A caller with
    /// many groups can then avoid waiting for that leader once per group.
    pub timeout: Option<Error>,
}

/// A group's progress in one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct PartitionLag {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The group's offset, if it has committed one. For a share group it is the start offset.
    pub committed: Option<CommittedOffset>,
    /// The end offset, or `None` if the partition is unavailable.
    pub end_offset: Option<Offset>,
    /// The id of the member that owns the partition. It is `None` in a share group, whose members have no
    /// partitions of their own.
    pub member_id: Option<String>,
    /// The lag that the coordinator of a share group has computed.
    share_lag: Option<i64>,
}

impl PartitionLag {
    /// The end offset minus the committed offset. It is negative for a commit beyond the end. For a share
    /// group it is the coordinator's figure, which leaves out the records that are already accepted, rejected
    /// or archived.
    pub fn lag(&self) -> Option<i64> {
        self.share_lag.or_else(|| Some(self.end_offset?.since(self.committed.as_ref()?.offset)))
    }
}

/// The target of an offset reset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ResetTo {
    /// The log start offset.
    Earliest,
    /// This many offsets before the end.
    BeforeEnd(i64),
    /// The committed offset, or the end if there is none.
    Current,
    /// This offset.
    Offset(Offset),
    /// The committed offset plus this number.
    Shift(i64),
    /// The first record at or after this time, or the end if there is none.
    Time(WallMs),
}

impl Admin {
    /// Returns the committed offsets of a group. A missing group has none.
    ///
    /// # Errors
    /// The request times out or is rejected.
    pub async fn group_offsets(
        &self,
        group: &str,
    ) -> Result<BTreeMap<TopicPartition, CommittedOffset>, Error> {
        Coordinator::new(&self.shared, group).fetch_offsets(None, false).await
    }

    /// Like [`Admin::group_offsets`], but waits until no transaction has pending offsets (KIP-447).
    ///
    /// # Errors
    /// The request times out or is rejected.
    pub async fn stable_group_offsets(
        &self,
        group: &str,
    ) -> Result<BTreeMap<TopicPartition, CommittedOffset>, Error> {
        Coordinator::new(&self.shared, group).fetch_offsets(None, true).await
    }

    /// Returns the committed offsets of a group or, if it is a share group, its start offsets.
    ///
    /// # Errors
    /// A request times out or is rejected.
    pub async fn group_positions(
        &self,
        group: &str,
    ) -> Result<BTreeMap<TopicPartition, CommittedOffset>, Error> {
        one_call(async {
            let committed = self.group_offsets(group).await?;
            if committed.is_empty() {
                Ok(start_offsets(&self.share_group_offsets(group).await?))
            } else {
                Ok(committed)
            }
        })
        .await
    }

    /// Returns the lag of every partition that is assigned or has a committed offset, in sorted order.
    /// In a share group, a partition that was added to one of its topics counts from offset 0.
    ///
    /// # Errors
    /// The group's offsets or the metadata cannot be fetched.
    pub async fn group_lag(&self, group: &GroupDescription) -> Result<GroupLag, Error> {
        one_call(self.look_up_lag(group)).await
    }

    async fn look_up_lag(&self, group: &GroupDescription) -> Result<GroupLag, Error> {
        let (mut offsets, share_offsets) = if group.is_share_group {
            let share_offsets = self.share_group_offsets(&group.id).await?;
            (start_offsets(&share_offsets), share_offsets)
        } else {
            (self.group_offsets(&group.id).await?, BTreeMap::new())
        };

        // Every partition to report, with the id of the member that owns it.
        let mut owners: BTreeMap<_, _> = offsets.keys().map(|key| (key.clone(), None)).collect();
        for member in &group.members {
            // The members of a share group read a partition together, so it has no owner.
            let owner = if group.is_share_group { None } else { Some(&member.id) };
            owners.extend(member.assignment.iter().map(|key| (key.clone(), owner.cloned())));
        }
        let view = self.view_of(&owners.keys().chain(share_offsets.keys()).cloned().collect()).await?;
        for key in added_partitions(&share_offsets, &view) {
            owners.insert(key.clone(), None);
            offsets.insert(key, Offset::ZERO.into());
        }

        // Look up the end offsets of the partitions that have a leader.
        let mut available: Partitions = owners.keys().cloned().collect();
        available.retain(|(topic, index)| view.leader(topic, PartitionIndex(*index)).is_some());
        let lookups: Vec<_> =
            available.into_iter().map(|(topic, index)| (topic, index, OffsetSpec::Latest)).collect();
        let mut ends: BTreeMap<_, _> = self.list_offsets(&lookups).await.into_iter().collect();
        let timeout = ends
            .values()
            .filter_map(|end| end.as_ref().err())
            .find(|error| matches!(error, Error::TimedOut { .. }))
            .cloned();

        let lags = owners.into_iter().map(|(key, member_id)| PartitionLag {
            committed: offsets.remove(&key),
            share_lag: share_offsets.get(&key).and_then(|it| it.lag),
            end_offset: ends.remove(&key).and_then(|found| found.ok()?.offset),
            topic: key.0,
            partition: key.1,
            member_id,
        });
        Ok(GroupLag { partitions: lags.collect(), timeout })
    }

    /// Computes the offsets of a reset without committing them. Each is clamped to the range of its log.
    ///
    /// # Errors
    /// A partition is missing or unavailable, or has no committed offset to shift.
    pub async fn plan_offset_reset(
        &self,
        group: &str,
        targets: &BTreeMap<TopicPartition, ResetTo>,
    ) -> Result<BTreeMap<TopicPartition, CommittedOffset>, Error> {
        one_call(self.resolve_targets(group, targets)).await
    }

    async fn resolve_targets(
        &self,
        group: &str,
        targets: &BTreeMap<TopicPartition, ResetTo>,
    ) -> Result<BTreeMap<TopicPartition, CommittedOffset>, Error> {
        let view = self.view_of(&targets.keys().cloned().collect()).await?;
        let current = self.group_positions(group).await?;

        // The futures of all partitions borrow these.
        let view = &view;
        let current = &current;
        let plan = targets.iter().map(|(key @ (topic, index), target)| async move {
            let invalid = |code, text| Error::local(format!("partition {topic}-{index}"), code, text);
            if view.partition(topic, PartitionIndex(*index)).is_none() {
                return Err(match view.topics.get(topic).and_then(|it| it.error) {
                    Some(code @ ErrorCode::TopicAuthorizationFailed) => {
                        invalid(code, "it may not be described")
                    }
                    _ => invalid(ErrorCode::UnknownTopicOrPartition, "it does not exist"),
                });
            }

            let start = self.offset_of(key, OffsetSpec::Earliest).await?.unwrap_or(Offset::ZERO);
            let end = self.offset_of(key, OffsetSpec::Latest).await?.unwrap_or(start);
            let offset = match (*target, current.get(key).map(|committed| committed.offset)) {
                (ResetTo::Earliest, _) => start,
                (ResetTo::BeforeEnd(count), _) => Offset(end.0.saturating_sub(count)),
                (ResetTo::Current, current) => current.unwrap_or(end),
                (ResetTo::Offset(offset), _) => offset,
                (ResetTo::Shift(by), Some(current)) => Offset(current.0.saturating_add(by)),
                (ResetTo::Shift(_), None) => {
                    return Err(invalid(ErrorCode::InvalidRequest, "there is no committed offset to shift"));
                }
                // Negative timestamps have special meanings on the wire.
                (ResetTo::Time(time), _) => {
                    self.offset_of(key, OffsetSpec::Time(WallMs(time.0.max(0)))).await?.unwrap_or(end)
                }
            };
            Ok((key.clone(), offset.min(end).max(start).into()))
        });
        Ok(try_join_all(plan).await?.into_iter().collect())
    }

    /// Commits offsets for a group without members, and creates the group if it is missing.
    ///
    /// # Errors
    /// Returns the error of the first partition that failed: `UNKNOWN_MEMBER_ID` if the group has members.
    pub async fn alter_group_offsets(
        &self,
        group: &str,
        offsets: &BTreeMap<TopicPartition, CommittedOffset>,
    ) -> Result<(), Error> {
        let coordinator = Coordinator::new(&self.shared, group);
        let identity = Identity::default();
        let by_name = Commit::all_of(offsets, &TopicIds::new());
        coordinator
            .retry("committing the offsets of", |connection| {
                coordinator.commit(connection, &identity, &by_name)
            })
            .await
    }

    /// Applies the result of `plan_offset_reset` to a group without members, with
    /// [`Admin::alter_group_offsets`] or, if it is a share group, with [`Admin::alter_share_group_offsets`].
    ///
    /// # Errors
    /// As for those calls.
    pub async fn reset_group(
        &self,
        group: &str,
        plan: &BTreeMap<TopicPartition, CommittedOffset>,
    ) -> Result<(), Error> {
        one_call(async {
            match self.alter_group_offsets(group, plan).await {
                // OffsetCommit creates a group that is missing. So this error means that the group exists but
                // is not a consumer group, and may be a share group.
                Err(error) if error.kafka_code() == Some(ErrorCode::GroupIdNotFound) => {
                    let offsets = plan.iter().map(|(key, new)| (key.clone(), new.offset)).collect();
                    self.alter_share_group_offsets(group, &offsets).await
                }
                result => result,
            }
        })
        .await
    }

    /// Deletes committed offsets. A partition fails with `GROUP_SUBSCRIBED_TO_TOPIC` if its topic is in use.
    ///
    /// # Errors
    /// The request fails or is rejected, with `GROUP_ID_NOT_FOUND` for a missing group.
    pub async fn delete_group_offsets(
        &self,
        group: &str,
        partitions: &BTreeSet<TopicPartition>,
    ) -> Result<Vec<(TopicPartition, Result<(), BrokerError>)>, Error> {
        let coordinator = &Coordinator::new(&self.shared, group);
        let topics = by_topic(
            partitions
                .iter()
                .map(|(topic, index)| (topic.clone(), RequestPartition { partition_index: *index })),
        )
        .map(|(name, partitions)| RequestTopic { name, partitions })
        .collect();
        let request = &OffsetDeleteRequest { group_id: group.to_owned(), topics };
        coordinator
            .retry("deleting offsets of", |connection| async move {
                let response = connection.call(request, coordinator.request_timeout()).await?;
                coordinator.check(response.error_code, None)?;
                let results =
                    flatten(response.topics.into_iter().map(|topic| (topic.name, topic.partitions)));
                Ok(results
                    .map(|(topic, result)| {
                        ((topic, result.partition_index), BrokerError::check(result.error_code, None))
                    })
                    .collect())
            })
            .await
    }

    /// Fetches the metadata of the topics of these partitions.
    async fn view_of(&self, partitions: &Partitions) -> Result<ClusterView, Error> {
        let topics = by_topic(partitions.iter().cloned()).map(|(topic, _)| topic).collect();
        self.look(Some(topics)).await
    }

    async fn offset_of(
        &self,
        (topic, index): &TopicPartition,
        spec: OffsetSpec,
    ) -> Result<Option<Offset>, Error> {
        let found = self.list_offsets(&[(topic.clone(), *index, spec)]).await.pop();
        found.map_or(Ok(None), |(_, found)| Ok(found?.offset))
    }
}

/// The partitions that were added to a share group's topics: the metadata has them, but the group has no
/// offset for them yet. The group will read them from offset 0.
fn added_partitions(
    listed: &BTreeMap<TopicPartition, ShareGroupOffset>,
    view: &ClusterView,
) -> impl Iterator<Item = TopicPartition> {
    let known = BTreeSet::from_iter(listed.keys().map(|(topic, _)| topic));
    let topics = view.topics.iter().filter(move |(name, _)| known.contains(name));
    topics
        .flat_map(|(name, topic)| topic.partitions.keys().map(move |index| (name.clone(), index.0)))
        .filter(|key| !listed.contains_key(key))
}

/// A share group's start offsets in the form of commits. Partitions without a start offset are left out.
fn start_offsets(
    offsets: &BTreeMap<TopicPartition, ShareGroupOffset>,
) -> BTreeMap<TopicPartition, CommittedOffset> {
    offsets.iter().filter_map(|(key, it)| Some((key.clone(), it.start_offset?.into()))).collect()
}
