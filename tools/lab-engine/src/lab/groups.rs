//! Forces rebalances, expires members and moves coordinators.

use std::sync::Arc;

use minikafka_client::{Admin, BrokerId, ElectionType, ErrorCode, FactorChange, GroupMember, PartitionIndex};
use minikafka_lab::{GroupAction, GroupOutcome, View};
use minikafka_request_rules::ClientFaults;
use minikafka_watch::partition_key;

use super::recovery::wait_until;
use super::topics::all_accepted;
use crate::agent::POLL_TIMEOUT;
use crate::error::Error;
use crate::hub::Hub;

/// Performs an action on a group. Returns the coordinator afterwards, and the members that were affected.
pub(super) async fn perform(hub: &Arc<Hub>, action: GroupAction) -> Result<GroupOutcome, Error> {
    use GroupAction::{Expire, MoveCoordinator, Rebalance};
    let (Rebalance { group } | Expire { group, .. } | MoveCoordinator { group, .. }) = &action;
    let missing = || Error::NotFound(format!("group {group:?}"));

    hub.refresh(POLL_TIMEOUT).await;
    let offsets = hub.lock().view.coordinator(group).map(|(_, partition)| partition.clone());
    let admin = hub.admin()?;
    let description = admin.describe_group(group).await.map_err(|error| match error.kafka_code() {
        Some(ErrorCode::GroupIdNotFound) => missing(),
        _ => error.into(),
    })?;
    if description.is_share_group && !matches!(action, MoveCoordinator { .. }) {
        return Err(Error::Conflict(format!(
            "{group:?} is a share group; only its coordinator can be moved"
        )));
    }

    let mut coordinator = description.coordinator.id.0;
    let mut members = description.members;
    match &action {
        MoveCoordinator { to, .. } => {
            let offsets = offsets.ok_or_else(missing)?;
            coordinator = move_leader(hub, &offsets.topic, offsets.partition, *to).await?;
        }
        _ if members.is_empty() => return Err(Error::Conflict(format!("group {group:?} has no members"))),
        Rebalance { .. } => {
            let link = hub.lock().links.get(&coordinator).cloned();
            let link = link.ok_or_else(|| Error::NotFound(format!("node {coordinator}")))?;
            let reply = link.client_faults(&ClientFaults::Rebalance(group.clone())).await;
            reply.result.map_err(|reason| Error::Node(coordinator, reason))?;
        }
        Expire { member, .. } => {
            if let Some(name) = member {
                members.retain(|it| has_name(it, name));
                if members.is_empty() {
                    return Err(Error::NotFound(format!("member {name:?} of group {group:?}")));
                }
            }
            admin.remove_group_members(group, &members, "expired by the lab").await?;
        }
    }

    Ok(GroupOutcome { coordinator, members: members.into_iter().map(|it| it.id).collect() })
}

fn has_name(member: &GroupMember, name: &str) -> bool {
    member.id == name || member.client_id == name || member.instance_id.as_deref() == Some(name)
}

/// Moves the leadership to `to`, or else to the first other member of the ISR. Returns the new leader.
pub(super) async fn move_leader(
    hub: &Arc<Hub>,
    topic: &str,
    index: i32,
    to: Option<i32>,
) -> Result<i32, Error> {
    hub.refresh(POLL_TIMEOUT).await;
    let key = partition_key(topic, index);
    let state = hub.lock().view.partitions.get(&key).map(|row| row.state.clone());
    let state = state.ok_or_else(|| Error::NotFound(format!("partition {key}")))?;

    let mut candidates = state.isr.iter().copied().filter(|id| Some(*id) != state.leader);
    let to = candidates.find(|id| to.is_none_or(|to| to == *id)).ok_or_else(|| {
        let leader = state.leader.map_or_else(|| "no broker".to_owned(), |id| format!("broker {id}"));
        Error::Conflict(format!(
            "{leader} leads {key}, and it can move only to another of its ISR {:?}",
            state.isr
        ))
    })?;

    // Spawn the election, so that it restores the order of the replicas even if the caller is cancelled.
    let election = elect_as_preferred(hub.admin()?, topic.to_owned(), index, state.replicas, to);
    tokio::spawn(election).await.expect("the task is never aborted")?;

    let leader = |view: &View| view.partitions.get(&key).and_then(|row| row.state.leader);
    wait_until(hub, |view| (leader(view) != Some(to)).then(|| format!("broker {to} does not lead {key}")))
        .await?;
    Ok(to)
}

/// Elects `to` by making it the preferred replica for a moment.
async fn elect_as_preferred(
    admin: Admin,
    topic: String,
    index: i32,
    replicas: Vec<i32>,
    to: i32,
) -> Result<(), Error> {
    let partition = (topic.clone(), PartitionIndex(index));
    if !admin.list_reassignments(Some(std::slice::from_ref(&partition))).await?.is_empty() {
        return Err(Error::Conflict(format!("{topic}-{index} is being reassigned; wait until that is done")));
    }

    let original: Vec<BrokerId> = replicas.into_iter().map(BrokerId).collect();
    let mut reordered = original.clone();
    // The sort is stable, so `to` comes first and the others keep their order.
    reordered.sort_by_key(|id| id.0 != to);
    all_accepted(
        admin.alter_reassignments(&[(partition.clone(), Some(reordered))], FactorChange::Allow).await?,
    )?;

    // The order is restored even if the election fails.
    let elected = admin.elect_leaders(ElectionType::Preferred, Some(std::slice::from_ref(&partition))).await;
    all_accepted(admin.alter_reassignments(&[(partition, Some(original))], FactorChange::Allow).await?)?;
    all_accepted(elected?)
}
