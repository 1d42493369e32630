//! The conditions of `wait isr` and `wait leader`.
//!
//! A broker's metadata can be behind, or frozen. So every broker is asked, and the highest leader epoch counts. A
//! partition's leader must be among those that respond, because the next write depends on what *it* knows.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use minikafka_client::Client;
use minikafka_command::{Connection, Outcome};
use minikafka_model::ErrorCode;
use minikafka_wire::metadata::MetadataPartition;
use tokio::time::timeout;

use super::ConditionState;
use crate::args::{Partitions, WantedLeader};

/// How long one attempt waits for a broker, which may be paused.
const BROKER_TIMEOUT: Duration = Duration::from_secs(2);
/// The most partitions that the result lists.
const MAX_LISTED: usize = 10;
const NO_LEADER: i32 = -1;

pub(super) fn has_isr(state: &MetadataPartition, members: &[i32], size: Option<usize>) -> bool {
    let wanted = if members.is_empty() { &state.replica_nodes[..] } else { members };
    match size {
        Some(size) => state.isr_nodes.len() == size,
        None => BTreeSet::from_iter(wanted) == BTreeSet::from_iter(&state.isr_nodes),
    }
}

pub(super) fn has_leader(state: &MetadataPartition, wanted: Option<WantedLeader>, not: Option<i32>) -> bool {
    match wanted {
        Some(WantedLeader::Broker(id)) => state.leader_id == id,
        Some(WantedLeader::Preferred) => state.replica_nodes.first() == Some(&state.leader_id),
        Some(WantedLeader::None) => state.leader_id == NO_LEADER,
        None => state.leader_id != NO_LEADER && Some(state.leader_id) != not,
    }
}

/// Checks that each of the partitions is in a state that `is_wanted` accepts.
pub(super) async fn check(
    client: &Client,
    flags: &Connection,
    Partitions { topic, index }: &Partitions,
    is_wanted: impl Fn(&MetadataPartition) -> bool,
) -> Outcome<ConditionState> {
    let brokers = &flags.brokers()?;
    let nodes = client.admin().describe_cluster().await?.nodes;
    let is_selected = |state: &MetadataPartition| index.is_none_or(|index| index == state.partition_index);
    let requests = nodes.iter().filter(|(_, node)| node.fenced != Some(true)).map(|(id, node)| async move {
        let address = &node.broker.address;
        let described =
            timeout(BROKER_TIMEOUT, brokers.describe_topic_at(address, topic)).await.ok()?.ok()?;
        let led = described.partitions.iter().filter(|it| is_selected(it) && it.leader_id == id.0);
        let led = Vec::from_iter(led.map(|it| it.partition_index));
        // Only a refusal counts, because a leader with a slow disk is still the leader.
        let refused = timeout(BROKER_TIMEOUT, brokers.refused_at(address, topic, &led)).await;
        Some((id.0, described, BTreeSet::from_iter(refused.ok().and_then(Result::ok).unwrap_or_default())))
    });
    let responses = Vec::from_iter(join_all(requests).await.into_iter().flatten());

    let mut views = Vec::new();
    for (broker, described, refused) in &responses {
        let leads = |state: &MetadataPartition| {
            state.leader_id == *broker && !refused.contains(&state.partition_index)
        };
        views.extend(
            described.partitions.iter().filter(|it| is_selected(it)).map(|state| (state, leads(state))),
        );
    }
    // The last view of a partition replaces the others in the map.
    views.sort_by_key(|(state, is_of_leader)| (state.leader_epoch, *is_of_leader));
    let newest = BTreeMap::from_iter(views.into_iter().map(|view| (view.0.partition_index, view)));

    if newest.is_empty() {
        let code = responses.first().map(|(_, described, _)| ErrorCode::from_code(described.error_code));
        return Ok(Err(match (code, index) {
            (None, _) => "no broker responds at its advertised address".to_owned(),
            (Some(Some(ErrorCode::None)), Some(index)) => format!("topic {topic} has no partition {index}"),
            (Some(Some(ErrorCode::UnknownTopicOrPartition)), _) => {
                format!("topic {topic} does not exist (a partition is written TOPIC:PARTITION)")
            }
            (Some(code), _) => format!("topic {topic}: {}", code.unwrap_or(ErrorCode::UnknownServerError)),
        }));
    }
    for (state, is_of_leader) in newest.values() {
        if state.leader_id != NO_LEADER && !is_of_leader {
            return Ok(Err(format!("{}, but that broker does not confirm it", describe(topic, state))));
        }
        if !is_wanted(state) {
            return Ok(Err(format!(
                "{}; its replicas are {}",
                describe(topic, state),
                ids(&state.replica_nodes)
            )));
        }
    }

    let mut listed =
        Vec::from_iter(newest.values().take(MAX_LISTED).map(|(state, _)| describe(topic, state)));
    if newest.len() > MAX_LISTED {
        listed.push(format!("and {} more", newest.len() - MAX_LISTED));
    }
    Ok(Ok(listed.join("; ")))
}

fn ids(brokers: &[i32]) -> String {
    Vec::from_iter(brokers.iter().map(i32::to_string)).join(",")
}

fn describe(topic: &str, state: &MetadataPartition) -> String {
    let leader = match state.leader_id {
        NO_LEADER => "no leader".to_owned(),
        id => format!("leader {id}"),
    };
    let isr = match ids(&state.isr_nodes) {
        members if members.is_empty() => "an empty ISR".to_owned(),
        members => format!("ISR {members}"),
    };
    format!("{topic}-{} has {isr} and {leader}", state.partition_index)
}
