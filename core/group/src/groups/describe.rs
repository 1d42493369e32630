//! Read-only views of the groups, for ListGroups, the Describe requests, metrics and `explain`.
//!
//! They show the latest state, which includes changes whose records are not committed yet.

use std::collections::BTreeSet;

use minikafka_model::group::{GroupState, GroupStatus, GroupSummary, GroupType};
use minikafka_model::group_progress::{GroupProgress, GroupReports};
use minikafka_model::{Mono, Now, TopicId};
use minikafka_wire::consumer_protocol::PROTOCOL_TYPE;
use minikafka_wire::{consumer_group_describe, describe_groups, share_group_describe};

use super::{Entry, Groups};
use crate::group::{Group, not_found};
use crate::message::Rejection;
use crate::progress::{distinct_subscriptions, positions, subscriptions};

impl Groups {
    /// Lists each group's id with its type, state and protocol type.
    pub fn list(&self) -> impl Iterator<Item = (&str, (GroupType, GroupState, &str))> {
        self.entries.iter().filter_map(|(id, entry)| Some((&**id, entry.group.summary()?)))
    }

    /// Lists each group with its offsets.
    pub fn summaries(&self) -> impl Iterator<Item = GroupSummary> {
        self.entries.iter().filter_map(|(id, entry)| self.summarize(id, &entry.group))
    }

    /// A group's offsets by topic, and the assigned partitions for which it has none.
    fn summarize(&self, id: &str, group: &Group) -> Option<GroupSummary> {
        let (_, state, _) = group.summary()?;

        // Each entry has a topic, its partitions, and the offset of each of those partitions.
        let mut offsets: Vec<(String, Vec<i32>, Vec<i64>)> = Vec::new();
        for (topic, partition, offset) in self.sorted_offsets(id, group) {
            match offsets.last_mut() {
                Some((last_topic, partitions, committed)) if last_topic == topic => {
                    partitions.push(partition);
                    committed.push(offset);
                }
                _ => offsets.push((topic.to_owned(), vec![partition], vec![offset])),
            }
        }

        let is_committed = |(topic, index): &(String, i32)| {
            let Ok(found) = offsets.binary_search_by(|(name, ..)| name.cmp(topic)) else { return false };
            let (_, partitions, _) = &offsets[found];
            partitions.binary_search(index).is_ok()
        };
        let mut uncommitted = group.assigned_partitions(&self.image);
        uncommitted.retain(|partition| !is_committed(partition));

        Some(GroupSummary { id: id.to_owned(), state, members: group.member_count(), offsets, uncommitted })
    }

    /// A group's committed offsets, or a share group's start offsets, as sorted `(topic, partition, offset)`.
    fn sorted_offsets<'a>(&'a self, id: &'a str, group: &Group) -> Vec<(&'a str, i32, i64)> {
        let Group::Share(group) = group else {
            let commits = self.offsets.of_group(id);
            return commits.map(|(topic, index, commit)| (topic, index, commit.offset)).collect();
        };

        let named = group.start_offsets(&self.image).filter_map(|((topic, index), offset)| {
            Some((&**self.image.topic_name(TopicId(topic))?, index, offset))
        });
        Vec::from_iter(BTreeSet::from_iter(named))
    }

    /// The number of stored offsets.
    pub fn offset_count(&self) -> usize {
        self.offsets.count()
    }

    /// Describes a classic group, leaving the group id empty.
    ///
    /// # Errors
    /// Returns GROUP_ID_NOT_FOUND if there is no classic group with this id.
    pub fn describe_classic(&self, id: &str) -> Result<describe_groups::DescribedGroup, Rejection> {
        match self.group(id) {
            Group::Classic(group) => Ok(group.describe()),
            other => Err(not_found(id, other, GroupType::Classic)),
        }
    }

    /// Describes a consumer group, leaving the group id empty.
    ///
    /// # Errors
    /// Returns GROUP_ID_NOT_FOUND if there is no consumer group with this id.
    pub fn describe_consumer(&self, id: &str) -> Result<consumer_group_describe::DescribedGroup, Rejection> {
        match self.group(id) {
            Group::Consumer(group) => Ok(group.describe(&self.config, &self.image)),
            other => Err(not_found(id, other, GroupType::Consumer)),
        }
    }

    /// Describes a share group, leaving the group id empty.
    ///
    /// # Errors
    /// Returns GROUP_ID_NOT_FOUND if there is no share group with this id.
    pub fn describe_share(&self, id: &str) -> Result<share_group_describe::DescribedGroup, Rejection> {
        match self.group(id) {
            Group::Share(group) => Ok(group.describe(&self.image)),
            other => Err(not_found(id, other, GroupType::Share)),
        }
    }

    /// Returns a group's diagnostic state.
    pub fn status(&self, id: &str, now: Mono) -> Option<GroupStatus> {
        let rebalances = self.entries.get(id)?.history.iter().cloned().collect();
        match self.group(id) {
            Group::Absent => None,
            Group::Classic(group) => Some(group.status(now, rebalances)),
            Group::Consumer(group) => Some(group.status(now, rebalances)),
            Group::Share(group) => Some(group.status(now, rebalances)),
        }
    }

    /// Adds the progress and the incidents of one group, or of all, to `reports`. With a `topic`, it leaves
    /// out the progress of the groups that do not read it.
    pub fn report(&self, now: Now, group: Option<&str>, topic: Option<&str>, reports: &mut GroupReports) {
        let is_wanted = |id: &str| group.is_none_or(|wanted| wanted == id);
        let reads_topic = |progress: &GroupProgress| {
            let with_positions = progress.topics.iter().map(|positions| &positions.topic);
            let mut topics = with_positions.chain(progress.subscribed.iter().flatten());
            topic.is_none_or(|wanted| topics.any(|name| name == wanted))
        };

        // This cheaper test saves building the progress of empty groups that have no offset in the topic.
        let may_read_topic = |id: &str, entry: &Entry| {
            entry.group.has_members()
                || topic.is_none_or(|wanted| self.offsets.topics_of(id).any(|name| name == wanted))
        };
        let wanted = self.entries.iter().filter(|(id, entry)| is_wanted(id) && may_read_topic(id, entry));
        let progress = wanted.filter_map(|(id, entry)| self.progress(now, id, entry));
        reports.groups.extend(progress.filter(reads_topic));

        reports
            .refusals
            .extend(self.incidents.refusals(now.mono).filter(|refusal| is_wanted(&refusal.group)));
        reports.expiries.extend(self.incidents.expiries(now.mono).filter(|expiry| is_wanted(&expiry.group)));
    }

    /// What `explain` needs to tell why a group is behind: its members, subscriptions and commits.
    fn progress(&self, now: Now, id: &str, entry: &Entry) -> Option<GroupProgress> {
        let (_, _, protocol_type) = entry.group.summary()?;
        Some(GroupProgress {
            id: id.to_owned(),
            now: now.wall,
            status: self.status(id, now.mono)?,
            // A group that only stores offsets has no protocol type.
            commits_offsets: [PROTOCOL_TYPE, ""].contains(&protocol_type),
            subscribed: subscriptions(&entry.group),
            subscriptions: distinct_subscriptions(&entry.group),
            topics: positions(now.mono, &self.image, &entry.group, self.offsets.of_group(id), &entry.commits),
            max_poll_interval_ms: entry.max_poll_interval_ms,
            settled_ms: now.mono.since(self.activated_at.max(entry.rebalanced_at)).as_millis() as u64,
            offsets_retention_ms: self.config.retention_ms.unsigned_abs(),
        })
    }

    /// The group with this id, which is `Absent` if the id is unknown.
    fn group(&self, id: &str) -> &Group {
        self.entries.get(id).map_or(&Group::Absent, |entry| &entry.group)
    }
}
