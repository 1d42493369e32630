//! Read-only views of a consumer group.

use std::collections::BTreeSet;

use minikafka_metadata::Image;
use minikafka_model::Mono;
use minikafka_model::group::{GroupStatus, GroupType, MemberStatus, Rebalance, WaitKind, listing_order};
use minikafka_wire::consumer_group_describe::{Assignment, DescribedGroup, DescribedMember, TopicPartitions};

use super::member::{Member, STATIC_LEAVE};
use super::partitions::{by_id, named};
use super::state::ConsumerGroup;
use crate::config::GroupConfig;
use crate::session::wait;

impl ConsumerGroup {
    pub(crate) fn describe(&self, config: &GroupConfig, image: &Image) -> DescribedGroup {
        let assignment = |topics| Assignment {
            topic_partitions: named(topics, image)
                .map(|(topic_name, it)| TopicPartitions {
                    topic_id: it.topic_id,
                    topic_name,
                    partitions: it.partitions,
                })
                .collect(),
        };
        let member = |(id, it): (&String, &Member)| DescribedMember {
            member_id: id.clone(),
            instance_id: it.metadata.instance_id.clone(),
            rack_id: it.metadata.rack_id.clone(),
            member_epoch: it.progress.epoch,
            client_id: it.metadata.client_id.clone(),
            client_host: it.metadata.client_host.clone(),
            subscribed_topic_names: it.metadata.subscribed_topic_names.clone(),
            subscribed_topic_regex: it.metadata.subscribed_topic_regex.clone(),
            assignment: assignment(by_id(it.progress.held().collect::<BTreeSet<_>>())),
            target_assignment: assignment(by_id(&it.target)),
            member_type: i8::from(!it.is_classic()),
        };
        let mut members: Vec<_> = self.members.iter().map(member).collect();
        members.sort_by_cached_key(|it| listing_order(&it.member_id));

        DescribedGroup {
            group_state: self.state().to_string(),
            group_epoch: self.epoch,
            assignment_epoch: self.assignment_epoch,
            assignor_name: self.assignor(config).name().to_owned(),
            members,
            ..DescribedGroup::default()
        }
    }

    pub(crate) fn status(&self, now: Mono, rebalances: Vec<Rebalance>) -> GroupStatus {
        let member = |(id, it): (&String, &Member)| MemberStatus {
            member_id: id.clone(),
            instance_id: it.metadata.instance_id.clone(),
            client_id: it.metadata.client_id.clone(),
            client_host: it.metadata.client_host.clone(),
            session_timeout_ms: it.session.timeout_ms(),
            rebalance_timeout_ms: it.metadata.rebalance_timeout_ms.try_into().unwrap_or(0),
            silent_ms: it.session.silent_ms(now),
        };
        let delayed = self.epoch > self.assignment_epoch && now < self.next_assignment;
        let interval = delayed.then(|| wait(WaitKind::AssignmentInterval, None, self.next_assignment, now));
        let awaited = self.members.iter().filter_map(|(id, it)| {
            Some(wait(self.awaited_from(it)?, Some(id), it.deadline.unwrap_or(it.session.expires), now))
        });
        GroupStatus {
            group_type: GroupType::Consumer,
            state: self.state(),
            epoch: self.epoch,
            leader: None,
            members: self.members.iter().map(member).collect(),
            waits: interval.into_iter().chain(awaited).collect(),
            rebalances,
        }
    }

    fn awaited_from(&self, member: &Member) -> Option<WaitKind> {
        if member.progress.epoch == STATIC_LEAVE {
            Some(WaitKind::StaticReturn)
        } else if !member.progress.revoking.is_empty() {
            Some(WaitKind::Revocation)
        } else if member.progress.epoch < self.epoch || !member.target.is_subset(&self.held) {
            Some(if member.is_classic() { WaitKind::Join } else { WaitKind::Heartbeat })
        } else {
            None
        }
    }
}
