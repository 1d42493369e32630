//! Describes share groups, and reads, resets and deletes their offsets.

use std::collections::BTreeMap;

use minikafka_model::{ErrorCode, LeaderEpoch, Offset};
use minikafka_wire::ApiKey;
use minikafka_wire::alter_share_group_offsets::{self as alter, AlterShareGroupOffsetsRequest};
use minikafka_wire::delete_share_group_offsets::{self as delete, DeleteShareGroupOffsetsRequest};
use minikafka_wire::describe_share_group_offsets::{DescribeShareGroupOffsetsRequest, RequestGroup};
use minikafka_wire::share_group_describe::ShareGroupDescribeRequest;

use super::group_description::{GroupDescription, GroupMember};
use super::handle::{Admin, owned_names};
use crate::config::GroupProtocol;
use crate::connection::Connection;
use crate::coordinator::{Coordinator, TopicPartition, by_topic, flatten};
use crate::error::{BrokerError, Error};

/// A share group's progress in one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShareGroupOffset {
    /// The offset below which every record has been accepted, rejected or archived. `None` before the first
    /// fetch.
    pub start_offset: Option<Offset>,
    /// The epoch of the leader that reported the start offset.
    pub leader_epoch: Option<LeaderEpoch>,
    /// The number of records not yet accepted, rejected or archived, if the partition's leader responds.
    pub lag: Option<i64>,
}

impl Admin {
    /// Returns the progress of a share group. The result is empty for any other kind of group, and if the
    /// broker does not support share groups.
    ///
    /// # Errors
    /// The request times out or is rejected.
    pub async fn share_group_offsets(
        &self,
        group: &str,
    ) -> Result<BTreeMap<TopicPartition, ShareGroupOffset>, Error> {
        let coordinator = &Coordinator::new(&self.shared, group);
        let groups = vec![RequestGroup { group_id: group.to_owned(), topics: None }];
        let request = &DescribeShareGroupOffsetsRequest { groups };
        coordinator
            .retry("fetching the offsets of", |connection| async move {
                let mut offsets = BTreeMap::new();
                if connection.offered().of(ApiKey::DescribeShareGroupOffsets).is_none() {
                    return Ok(offsets);
                }
                let group = coordinator
                    .single(connection.call(request, coordinator.request_timeout()).await?.groups)?;
                coordinator.check(group.error_code, group.error_message)?;

                let topics = group.topics.into_iter().map(|topic| (topic.topic_name, topic.partitions));
                for (topic, found) in flatten(topics) {
                    coordinator.check(found.error_code, found.error_message)?;
                    let start_offset = (found.start_offset >= 0).then_some(Offset(found.start_offset));
                    let leader_epoch = start_offset.map(|_| LeaderEpoch(found.leader_epoch));
                    let lag = (found.lag >= 0).then_some(found.lag);
                    let offset = ShareGroupOffset { start_offset, leader_epoch, lag };
                    offsets.insert((topic, found.partition_index), offset);
                }
                Ok(offsets)
            })
            .await
    }

    /// Resets the start offsets of a share group without members, and creates the group if it is missing.
    ///
    /// # Errors
    /// Returns `NON_EMPTY_GROUP` if the group has members, or the error of the first partition that failed.
    pub async fn alter_share_group_offsets(
        &self,
        group: &str,
        offsets: &BTreeMap<TopicPartition, Offset>,
    ) -> Result<(), Error> {
        let coordinator = &Coordinator::new(&self.shared, group);
        let partitions = offsets.iter().map(|((topic, index), offset)| {
            (topic.clone(), alter::RequestPartition { partition_index: *index, start_offset: offset.0 })
        });
        let topics = by_topic(partitions)
            .map(|(topic_name, partitions)| alter::RequestTopic { topic_name, partitions });
        let request = &AlterShareGroupOffsetsRequest { group_id: group.to_owned(), topics: topics.collect() };
        coordinator
            .retry("resetting the offsets of", |connection| async move {
                let response = connection.call(request, coordinator.request_timeout()).await?;
                coordinator.check(response.error_code, response.error_message)?;
                let topics = response.responses.into_iter().map(|topic| (topic.topic_name, topic.partitions));
                for (topic, result) in flatten(topics) {
                    let index = result.partition_index;
                    BrokerError::check(result.error_code, result.error_message)
                        .map_err(|error| Error::broker(format!("partition {topic}-{index}"), error))?;
                }
                Ok(())
            })
            .await
    }

    /// Deletes a share group's offsets in these topics. The group must have no members.
    ///
    /// # Errors
    /// The request fails or is rejected, with `GROUP_ID_NOT_FOUND` or `NON_EMPTY_GROUP`.
    pub async fn delete_share_group_offsets(
        &self,
        group: &str,
        topics: impl IntoIterator<Item = impl AsRef<str>>,
    ) -> Result<Vec<(String, Result<(), BrokerError>)>, Error> {
        let coordinator = &Coordinator::new(&self.shared, group);
        let topics =
            owned_names(topics).into_iter().map(|topic_name| delete::RequestTopic { topic_name }).collect();
        let request = &DeleteShareGroupOffsetsRequest { group_id: group.to_owned(), topics };
        coordinator
            .retry("deleting offsets of", |connection| async move {
                let response = connection.call(request, coordinator.request_timeout()).await?;
                coordinator.check(response.error_code, response.error_message)?;
                let results = response.responses.into_iter();
                Ok(results
                    .map(|it| (it.topic_name, BrokerError::check(it.error_code, it.error_message)))
                    .collect())
            })
            .await
    }
}

/// Describes a group with ShareGroupDescribe. Returns `None` unless it is a share group.
pub(super) async fn describe_share(
    coordinator: &Coordinator,
    connection: &Connection,
) -> Result<Option<GroupDescription>, Error> {
    if connection.offered().of(ApiKey::ShareGroupDescribe).is_none() {
        return Ok(None);
    }

    let request =
        ShareGroupDescribeRequest { group_ids: vec![coordinator.key.clone()], ..Default::default() };
    let group = coordinator.single(connection.call(&request, coordinator.request_timeout()).await?.groups)?;
    if let Some(ErrorCode::GroupIdNotFound | ErrorCode::UnsupportedVersion | ErrorCode::InvalidGroupId) =
        ErrorCode::from_code(group.error_code)
    {
        return Ok(None);
    }
    coordinator.check(group.error_code, group.error_message)?;

    let members = group.members.into_iter().map(|member| GroupMember {
        id: member.member_id,
        instance_id: None,
        client_id: member.client_id,
        host: member.client_host,
        protocol: GroupProtocol::Consumer,
        epoch: Some(member.member_epoch),
        assignment: flatten(
            member.assignment.topic_partitions.into_iter().map(|it| (it.topic_name, it.partitions)),
        )
        .collect(),
        target_assignment: None,
    });
    Ok(Some(GroupDescription {
        id: group.group_id,
        protocol: GroupProtocol::Consumer,
        is_share_group: true,
        state: group.group_state,
        assignor: group.assignor_name,
        coordinator: coordinator.broker().await?,
        epoch: Some(group.group_epoch),
        target_epoch: Some(group.assignment_epoch),
        members: members.collect(),
    }))
}
