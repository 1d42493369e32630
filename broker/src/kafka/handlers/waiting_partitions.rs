//! The part of an unclean ElectLeaders request that the controller cannot decide.
//!
//! A partition can have a leader and still *wait* for records that the leader may lack. That happens if its
//! replicas have come back on new data directories, while their previous directories may hold more records,
//! or if a broker is absent. Only the leader knows that the partition waits. The controller sees a leader,
//! and reports that no election is needed. So this module queries the leaders.
//!
//! If the request lists such a partition explicitly, its leader *releases* it: the partition stops waiting,
//! and continues without those records. A request for all partitions only reports the waiting ones, because
//! scripts send such requests routinely, and the missing volumes may just be unmounted.

use std::collections::BTreeMap;

use futures::future::join_all;
use minikafka_metadata::{Image, PartitionState, Recovery};
use minikafka_model::{BrokerId, ErrorCode, PartitionIndex};
use minikafka_report::release::ReleasedPartition;
use minikafka_report::{BrokerQuery, Node, encode, query_node};

use super::outcome::ApiError;
use crate::diagnostics::explain::Explainer;

/// A topic and a partition index.
pub(super) type PartitionName = (String, i32);

/// Asks the leaders to release those of the `named` partitions that are waiting, and returns their outcomes.
/// If `named` is `None`, it reports all waiting partitions and releases none.
pub(super) async fn release_or_report(
    broker: &Explainer,
    named: Option<Vec<PartitionName>>,
) -> BTreeMap<PartitionName, ApiError> {
    let image = broker.metadata.image();
    let releases = named.is_some();
    let by_leader = candidates_by_leader(&image, named);
    if by_leader.is_empty() {
        return BTreeMap::new();
    }

    let nodes = broker.connections(&image);
    let query_leader = async |(leader, partitions): (BrokerId, Vec<PartitionName>)| {
        let query = encode(&BrokerQuery::Waiting { partitions: partitions.clone(), releases });
        match query_node::<Vec<ReleasedPartition>>(&nodes, &Node::Broker(leader), &query).await.result {
            Ok(waiting) => Vec::from_iter(waiting.into_iter().map(election_result)),
            Err(query_error) => {
                // The leader has not responded, so fail the partitions whose leader may have lost its log.
                let text = format!(
                    "Its leader, broker {leader}, has not said whether it waits: {}",
                    query_error.reason
                );
                let possibly_waiting = partitions
                    .into_iter()
                    .filter(|name| state_of(&image, name).is_some_and(|state| may_lack_log(&image, state)));
                Vec::from_iter(
                    possibly_waiting
                        .map(|name| (name, (ErrorCode::EligibleLeadersNotAvailable, Some(text.clone())))),
                )
            }
        }
    };
    join_all(by_leader.into_iter().map(query_leader)).await.into_iter().flatten().collect()
}

/// Lists, by leader, the partitions that may be waiting. Only a leader that is alone in the ISR waits. A sole
/// replica always is, so it counts only if it may lack its log.
fn candidates_by_leader(
    image: &Image,
    named: Option<Vec<PartitionName>>,
) -> BTreeMap<BrokerId, Vec<PartitionName>> {
    let all_partitions = || {
        let name = |(at, _): (minikafka_model::TopicPartition, _)| {
            Some((image.topic_name(at.topic)?.to_string(), at.partition.0))
        };
        image.partitions().filter_map(name).collect()
    };

    let mut by_leader: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for name in named.unwrap_or_else(all_partitions) {
        if let Some(state) = state_of(image, &name)
            && let Some(leader) = state.leader
            && state.isr.len() == 1
            && (state.replicas.len() > 1 || may_lack_log(image, state))
        {
            by_leader.entry(leader).or_default().push(name);
        }
    }
    by_leader
}

fn state_of<'a>(image: &'a Image, (topic, partition): &PartitionName) -> Option<&'a PartitionState> {
    image.topic_by_name(topic)?.partitions.get(&PartitionIndex(*partition)).map(|state| &**state)
}

/// Whether the leader may have lost its log. With eligible leader replicas (ELR, KIP-966), a broker without
/// its log leads only after an unclean election, which marks the partition as recovering. Without ELR, the
/// broker just stays in the ISR, so the metadata cannot rule it out for any leader.
fn may_lack_log(image: &Image, state: &PartitionState) -> bool {
    state.recovery == Recovery::Recovering || !image.elr_enabled()
}

/// Converts a leader's report on one partition to its election result.
fn election_result(waiting: ReleasedPartition) -> (PartitionName, ApiError) {
    let code =
        if waiting.refusal.is_some() { ErrorCode::EligibleLeadersNotAvailable } else { ErrorCode::None };
    ((waiting.topic, waiting.partition), (code, waiting.refusal))
}
