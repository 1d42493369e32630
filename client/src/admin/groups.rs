//! Lists, describes and deletes groups, and removes their members.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::future::try_join_all;
use minikafka_model::{BrokerId, ErrorCode};
use minikafka_wire::ApiKey;
use minikafka_wire::consumer_group_describe::{Assignment, ConsumerGroupDescribeRequest};
use minikafka_wire::consumer_protocol::PROTOCOL_TYPE;
use minikafka_wire::delete_groups::DeleteGroupsRequest;
use minikafka_wire::describe_groups::DescribeGroupsRequest;
use minikafka_wire::leave_group::{LeaveGroupRequest, LeavingMember};
use minikafka_wire::list_groups::ListGroupsRequest;

use super::group_description::{GroupDescription, GroupMember};
use super::handle::{Admin, RetryPolicy};
use super::share_groups::describe_share;
use crate::config::GroupProtocol;
use crate::connection::{Connection, Lane};
use crate::coordinator::{Coordinator, decode_assignment, flatten};
use crate::error::{BrokerError, Error};
use crate::metadata::ClusterView;

/// An entry in the list of groups.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupListing {
    /// The group id.
    pub id: String,
    /// `classic`, `consumer`, `share` or `streams`.
    pub group_type: String,
    /// `consumer`, the name of another embedded protocol, or empty for a group that only stores offsets.
    pub protocol_type: String,
    /// The state, such as `Stable` or `Empty`. Brokers before Kafka 2.6 give `Unknown`.
    pub state: String,
    /// The broker that coordinates the group.
    pub coordinator: BrokerId,
}

impl GroupListing {
    /// Whether this is a group of consumers, as opposed to a Kafka Connect or share group, for example.
    pub fn is_consumer_group(&self) -> bool {
        self.protocol_type.is_empty() || self.protocol_type == PROTOCOL_TYPE
    }
}

impl Admin {
    /// Lists the groups of all live brokers, sorted by id.
    ///
    /// # Errors
    /// A broker does not respond or is still loading groups when the call times out.
    pub async fn list_groups(&self) -> Result<Vec<GroupListing>, Error> {
        self.any_broker("listing groups", RetryPolicy::ReadOnly, |_, wait| async move {
            let view =
                ClusterView::from_wire(&self.shared.metadata_cache.metadata(Some(Vec::new()), false).await?);
            let calls = view.brokers.into_values().map(|broker| async move {
                let connection = self.shared.pool.broker(broker.id, &broker.address, Lane::Control).await?;
                let response = connection.call(&ListGroupsRequest::default(), wait).await?;
                BrokerError::check(response.error_code, None)
                    .map_err(|error| Error::broker(format!("the groups of broker {}", broker.id), error))?;
                Ok::<_, Error>((broker.id, response.groups))
            });
            // Two brokers may list the same group while its coordinator changes. The map keeps one entry.
            let mut groups = BTreeMap::new();
            for (coordinator, group) in flatten(try_join_all(calls).await?) {
                let or_default =
                    |text: String, default: &str| if text.is_empty() { default.to_owned() } else { text };
                let listing = GroupListing {
                    id: group.group_id.clone(),
                    group_type: or_default(group.group_type.to_lowercase(), "classic"),
                    protocol_type: group.protocol_type,
                    state: or_default(group.group_state, "Unknown"),
                    coordinator,
                };
                groups.insert(group.group_id, listing);
            }
            Ok(groups.into_values().collect())
        })
        .await
    }

    /// Describes a classic, consumer or share group.
    ///
    /// # Errors
    /// The request fails or is rejected, with `GROUP_ID_NOT_FOUND` for a missing group.
    pub async fn describe_group(&self, group: &str) -> Result<GroupDescription, Error> {
        let coordinator = &Coordinator::new(&self.shared, group);
        let describe = |connection: Arc<Connection>| async move {
            match describe_consumer(coordinator, &connection).await? {
                Some(description) => Ok(description),
                None => match describe_classic(coordinator, &connection).await {
                    Err(error) if error.kafka_code() == Some(ErrorCode::GroupIdNotFound) => {
                        describe_share(coordinator, &connection).await?.ok_or(error)
                    }
                    result => result,
                },
            }
        };
        let mut description = coordinator.retry("describing", describe).await?;
        description.members.sort_by(|one, other| one.id.cmp(&other.id));
        Ok(description)
    }

    /// Removes members from a group of either protocol, which then rebalances. A member that has left already
    /// is ignored, and one that is still running joins again.
    ///
    /// # Errors
    /// The request fails or is rejected.
    pub async fn remove_group_members(
        &self,
        group: &str,
        members: &[GroupMember],
        reason: &str,
    ) -> Result<(), Error> {
        let coordinator = &Coordinator::new(&self.shared, group);
        let members = members.iter().map(|member| LeavingMember {
            member_id: member.id.clone(),
            group_instance_id: member.instance_id.clone(),
            reason: Some(reason.to_owned()),
        });
        let request = &LeaveGroupRequest {
            group_id: group.to_owned(),
            members: members.collect(),
            ..Default::default()
        };
        coordinator
            .retry("removing members of", |connection| async move {
                let response = connection.call(request, coordinator.request_timeout()).await?;
                let codes = response.members.iter().map(|member| member.error_code);
                let mut codes = codes.filter(|code| *code != ErrorCode::UnknownMemberId.code());
                coordinator.check(response.error_code, None)?;
                codes.try_for_each(|code| coordinator.check(code, None))
            })
            .await
    }

    /// Deletes a group and its offsets.
    ///
    /// # Errors
    /// The request fails or is rejected, with `GROUP_ID_NOT_FOUND` or `NON_EMPTY_GROUP`.
    pub async fn delete_group(&self, group: &str) -> Result<(), Error> {
        let coordinator = &Coordinator::new(&self.shared, group);
        let request = &DeleteGroupsRequest { groups_names: vec![group.to_owned()] };
        coordinator
            .retry("deleting", |connection| async move {
                let result = coordinator
                    .single(connection.call(request, coordinator.request_timeout()).await?.results)?;
                coordinator.check(result.error_code, result.error_message)
            })
            .await
    }
}

/// The `member_type` of a member that uses the classic protocol in a KIP-848 group.
const CLASSIC_MEMBER: i8 = 0;

/// Describes a group with ConsumerGroupDescribe. Returns `None` unless the group uses the KIP-848 protocol.
async fn describe_consumer(
    coordinator: &Coordinator,
    connection: &Connection,
) -> Result<Option<GroupDescription>, Error> {
    if connection.offered().of(ApiKey::ConsumerGroupDescribe).is_none() {
        return Ok(None);
    }

    let request =
        ConsumerGroupDescribeRequest { group_ids: vec![coordinator.key.clone()], ..Default::default() };
    let group = coordinator.single(connection.call(&request, coordinator.request_timeout()).await?.groups)?;
    if let Some(ErrorCode::GroupIdNotFound | ErrorCode::UnsupportedVersion) =
        ErrorCode::from_code(group.error_code)
    {
        return Ok(None);
    }
    coordinator.check(group.error_code, group.error_message)?;

    let coordinator = coordinator.broker().await?;
    let partitions = |assignment: Assignment| {
        flatten(assignment.topic_partitions.into_iter().map(|topic| (topic.topic_name, topic.partitions)))
            .collect()
    };
    let members = group.members.into_iter().map(|member| GroupMember {
        id: member.member_id,
        instance_id: member.instance_id,
        client_id: member.client_id,
        host: member.client_host,
        protocol: if member.member_type == CLASSIC_MEMBER {
            GroupProtocol::Classic
        } else {
            GroupProtocol::Consumer
        },
        epoch: Some(member.member_epoch),
        assignment: partitions(member.assignment),
        target_assignment: Some(partitions(member.target_assignment)),
    });
    Ok(Some(GroupDescription {
        id: group.group_id,
        protocol: GroupProtocol::Consumer,
        is_share_group: false,
        state: group.group_state,
        assignor: group.assignor_name,
        coordinator,
        epoch: Some(group.group_epoch),
        target_epoch: Some(group.assignment_epoch),
        members: members.collect(),
    }))
}

/// Describes a group with DescribeGroups.
async fn describe_classic(
    coordinator: &Coordinator,
    connection: &Connection,
) -> Result<GroupDescription, Error> {
    let request = DescribeGroupsRequest { groups: vec![coordinator.key.clone()], ..Default::default() };
    let group = coordinator.single(connection.call(&request, coordinator.request_timeout()).await?.groups)?;
    coordinator.check(group.error_code, group.error_message)?;
    // Versions before 6 describe a missing group as dead.
    if group.group_state == "Dead" {
        coordinator.check(ErrorCode::GroupIdNotFound.code(), None)?;
    }

    let coordinator = coordinator.broker().await?;
    // Other kinds of groups, such as Kafka Connect's, have assignments in their own format.
    let has_consumers = group.protocol_type == PROTOCOL_TYPE;
    let members = group.members.into_iter().map(|member| GroupMember {
        id: member.member_id,
        instance_id: member.group_instance_id,
        client_id: member.client_id,
        host: member.client_host,
        protocol: GroupProtocol::Classic,
        epoch: None,
        assignment: match decode_assignment(&member.member_assignment) {
            Ok(partitions) if has_consumers => partitions,
            _ => BTreeSet::new(),
        },
        target_assignment: None,
    });
    Ok(GroupDescription {
        id: group.group_id,
        protocol: GroupProtocol::Classic,
        is_share_group: false,
        state: group.group_state,
        assignor: group.protocol_data,
        coordinator,
        epoch: None,
        target_epoch: None,
        members: members.collect(),
    })
}
