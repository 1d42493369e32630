//! Joins a group's assignment, offsets and commit history into its positions, for `explain`.
//!
//! A *position* is what the coordinator knows of a group in one partition: the committed offset, how that has
//! moved, and which member owns the partition. This file only reports. `diagnostics/explain` draws the conclusions.

use std::collections::{BTreeMap, BTreeSet};

use minikafka_metadata::Image;
use minikafka_model::Mono;
use minikafka_model::group::GroupState;
use minikafka_model::group_progress::{Position, TopicPositions};
use minikafka_wire::consumer_offsets::OffsetCommit;
use minikafka_wire::consumer_protocol::PROTOCOL_TYPE;

use crate::classic::subscription_topics;
use crate::commit_history::Commits;
use crate::group::Group;

/// A group's position in each partition of an existing topic that has a committed offset or an owner.
pub(crate) fn positions<'a>(
    now: Mono,
    image: &'a Image,
    group: &Group,
    offsets: impl Iterator<Item = (&'a str, i32, &'a OffsetCommit)>,
    commits: &Commits,
) -> Vec<TopicPositions> {
    let mut topics = BTreeMap::<&str, BTreeMap<i32, Position>>::new();
    for (topic, partition, commit) in offsets.filter(|(topic, ..)| image.topic_id(topic).is_some()) {
        let position = Position {
            partition,
            // Clients commit -1 for "no offset".
            committed: (commit.offset >= 0).then_some(commit.offset),
            owner: None,
            history: commits.history(now, (commit.topic_id, partition)),
        };
        topics.entry(topic).or_default().insert(partition, position);
    }

    for (member, (topic, partition)) in group.owned_partitions(image) {
        if let Some(name) = image.topic_name(topic) {
            let position = topics.entry(name).or_default().entry(partition);
            position.or_insert(Position { partition, ..Position::default() }).owner = Some(member);
        }
    }

    let of_topic = |(topic, positions): (&str, BTreeMap<i32, Position>)| TopicPositions {
        topic: topic.to_owned(),
        positions: positions.into_values().collect(),
    };
    topics.into_iter().map(of_topic).collect()
}

/// The topics that the members subscribe to, or `None` if they are unknown. For example, the subscriptions
/// are incomplete while a classic group rebalances.
pub(crate) fn subscriptions(group: &Group) -> Option<Vec<String>> {
    match group {
        Group::Classic(classic) if !matches!(classic.state, GroupState::Stable | GroupState::Empty) => None,
        _ => group.subscribed_topics().map(Vec::from_iter),
    }
}

/// How many different subscriptions the members have: 1 if all agree, and 0 if there are no consumers or this
/// is a share group. A classic member counts with the subscription of its preferred protocol.
pub(crate) fn distinct_subscriptions(group: &Group) -> usize {
    match group {
        Group::Classic(group) if group.protocol_type == PROTOCOL_TYPE => {
            let offers = group.members.values().filter_map(|member| member.protocols.first());
            let topics = offers.filter_map(|protocol| subscription_topics(&protocol.metadata));
            BTreeSet::from_iter(topics).len()
        }
        Group::Consumer(group) => {
            let subscriptions = group.members.values().map(|member| {
                (
                    BTreeSet::from_iter(&member.metadata.subscribed_topic_names),
                    &member.metadata.subscribed_topic_regex,
                )
            });
            BTreeSet::from_iter(subscriptions).len()
        }
        Group::Absent | Group::Classic(_) | Group::Share(_) => 0,
    }
}
