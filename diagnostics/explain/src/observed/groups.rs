//! Builds the history of a consumer group from samples of its members and its committed offsets.

use std::collections::{BTreeMap, BTreeSet};

use minikafka_model::group::{
    GroupState, GroupStatus, GroupType, MemberStatus, Rebalance, RebalanceCause, Wait, WaitKind,
};
use minikafka_model::group_progress::{Commit, CommitHistory, GroupProgress, Position, TopicPositions};
use minikafka_model::{BrokerId, Mono, WallMs};
use minikafka_report::ms_between;

/// The most membership changes that are kept for a group.
const MAX_CHANGES: usize = 32;

/// A group as its coordinator has described it.
#[derive(Debug, Clone)]
pub struct GroupSample {
    pub coordinator: BrokerId,
    pub group_type: GroupType,
    pub state: GroupState,
    /// The group epoch, or -1 for a classic group, whose generation is not described.
    pub epoch: i32,
    /// See [`GroupProgress::commits_offsets`].
    pub commits_offsets: bool,
    /// The members by their id.
    pub members: BTreeMap<String, MemberSample>,
    /// The committed offsets by topic and partition.
    pub offsets: BTreeMap<(String, i32), i64>,
}

/// A group member as its coordinator has described it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MemberSample {
    pub instance_id: Option<String>,
    pub client_id: String,
    pub client_host: String,
    /// The subscribed topics. `None` for a pattern that the broker resolves, and during a classic rebalance.
    pub subscribed: Option<BTreeSet<String>>,
    pub assigned: BTreeSet<(String, i32)>,
    /// Whether the member is still in an earlier epoch, because it has yet to revoke partitions (KIP-848).
    pub is_revoking: bool,
}

/// The latest sample of a group, and the changes since the first.
#[derive(Debug)]
pub struct ObservedGroup {
    pub latest: GroupSample,
    /// Whether the coordinator described the group in the last sample.
    pub is_current: bool,
    /// Every partition that the group has owned or committed, with the advances of its offset.
    partitions: BTreeMap<(String, i32), Option<Advances>>,
    /// The membership changes that were inferred from the samples, oldest first.
    changes: Vec<Rebalance>,
    /// The time of the last sample with a rebalance or a change of the members, or else of the first sample.
    settled_at: Mono,
    rebalancing_since: Option<Mono>,
}

/// How a committed offset has advanced. The first sample does not tell when its offset was committed, so the
/// history begins with the first advance.
#[derive(Debug, Clone, Copy)]
struct Advances {
    first_at: Mono,
    first_offset: i64,
    latest_at: Mono,
    count: u32,
    longest_interval_ms: u64,
}

/// Converts a monotonic time to the type that a group's history uses. The origin is arbitrary, because only
/// differences between these times are used.
fn wall_clock(at: Mono) -> WallMs {
    WallMs(ms_between(Mono(0), at) as i64)
}

impl GroupSample {
    pub fn is_rebalancing(&self) -> bool {
        !matches!(self.state, GroupState::Stable | GroupState::Empty)
    }

    /// Infers the joins and departures since an earlier sample, each with its member id if that is known.
    fn changes_since(&self, earlier: &GroupSample) -> Vec<(RebalanceCause, Option<String>)> {
        let mut changes = Vec::new();
        for (cause, with, without) in
            [(RebalanceCause::Left, earlier, self), (RebalanceCause::Joined, self, earlier)]
        {
            let ids = with.members.keys().filter(|id| !without.members.contains_key(*id));
            changes.extend(ids.map(|id| (cause, Some(id.clone()))));
        }
        if !changes.is_empty() {
            return changes;
        }

        // With KIP-848 a member keeps its id when it rejoins. If it left and joined between two samples, the
        // only trace is that the group epoch has risen by two or more.
        if earlier.epoch >= 0 && self.epoch >= earlier.epoch.saturating_add(2) {
            vec![(RebalanceCause::Left, None), (RebalanceCause::Joined, None)]
        } else if earlier.state == GroupState::Stable && self.state == GroupState::PreparingRebalance {
            vec![(RebalanceCause::Rejoined, None)]
        } else {
            Vec::new()
        }
    }

    /// What a rebalance waits for, as far as a sample shows it. The remaining times are unknown, and are 0.
    fn waits(&self) -> Vec<Wait> {
        let wait = |kind, member_id| Wait { kind, member_id, remaining_ms: 0 };
        if self.state == GroupState::PreparingRebalance {
            return vec![wait(WaitKind::Join, None)];
        }
        let revoking = self.members.iter().filter(|(_, member)| member.is_revoking);
        revoking.map(|(id, _)| wait(WaitKind::Revocation, Some(id.clone()))).collect()
    }
}

impl ObservedGroup {
    pub(super) fn new(now: Mono, sample: GroupSample) -> ObservedGroup {
        ObservedGroup {
            latest: sample,
            is_current: true,
            partitions: BTreeMap::new(),
            changes: Vec::new(),
            settled_at: now,
            rebalancing_since: None,
        }
    }

    pub(super) fn record(&mut self, now: Mono, sample: GroupSample) {
        self.record_members(now, &sample);
        self.record_offsets(now, &sample);
        self.latest = sample;
        self.is_current = true;
    }

    fn record_members(&mut self, now: Mono, sample: &GroupSample) {
        let earlier_members = &self.latest.members;
        let members = &sample.members;
        let changes = sample.changes_since(&self.latest);
        self.changes.extend(changes.into_iter().map(|(cause, member_id)| Rebalance {
            at: wall_clock(now),
            epoch: self.latest.epoch,
            cause,
            member_id,
            client_reason: None,
            took_ms: Some(0),
        }));
        self.changes.drain(..self.changes.len().saturating_sub(MAX_CHANGES));

        if earlier_members != members || sample.is_rebalancing() {
            self.settled_at = now;
        }
        self.rebalancing_since = sample.is_rebalancing().then_some(self.rebalancing_since.unwrap_or(now));
        for partition in members.values().flat_map(|member| &member.assigned) {
            self.partitions.entry(partition.clone()).or_default();
        }
    }

    fn record_offsets(&mut self, now: Mono, sample: &GroupSample) {
        for (partition, offset) in &sample.offsets {
            let earlier = self.latest.offsets.get(partition);
            let history = self.partitions.entry(partition.clone()).or_default();
            if earlier == Some(offset) {
                continue;
            }

            let has_advanced = earlier.is_none_or(|earlier| earlier < offset);
            match history {
                Some(advances) if has_advanced => {
                    let interval_ms = ms_between(advances.latest_at, now);
                    advances.longest_interval_ms = advances.longest_interval_ms.max(interval_ms);
                    advances.latest_at = now;
                    advances.count += 1;
                }
                // This is the first advance, or a rewind, after which the earlier commits say nothing about
                // the pace.
                advances => {
                    *advances = Some(Advances {
                        first_at: now,
                        first_offset: *offset,
                        latest_at: now,
                        count: if has_advanced { 1 } else { 0 },
                        longest_interval_ms: 0,
                    });
                }
            }
        }
    }

    /// The topics that the group reads, or has read.
    pub fn topics(&self) -> BTreeSet<&String> {
        let subscribed = self.latest.members.values().flat_map(|member| member.subscribed.iter().flatten());
        self.partitions.keys().map(|(topic, _)| topic).chain(subscribed).collect()
    }

    /// Each of the group's partitions, with its committed offset.
    pub(super) fn positions(&self) -> impl Iterator<Item = (&(String, i32), Option<i64>)> {
        self.partitions.keys().map(|partition| (partition, self.latest.offsets.get(partition).copied()))
    }

    pub(super) fn rebalancing_ms(&self, now: Mono) -> Option<u64> {
        self.rebalancing_since.map(|since| ms_between(since, now))
    }

    /// Builds the report that a minikafka coordinator would give. The members' timers are not described by
    /// the protocol, and are 0.
    pub(super) fn progress(&self, id: &str, now: Mono) -> GroupProgress {
        let GroupSample { group_type, state, epoch, commits_offsets, ref members, .. } = self.latest;
        let statuses = members.iter().map(|(id, member)| MemberStatus {
            member_id: id.clone(),
            instance_id: member.instance_id.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            session_timeout_ms: 0,
            rebalance_timeout_ms: 0,
            silent_ms: 0,
        });
        let status = GroupStatus {
            group_type,
            state,
            epoch,
            leader: None,
            members: statuses.collect(),
            waits: self.latest.waits(),
            rebalances: self.changes.clone(),
        };

        let subscriptions: Option<BTreeSet<_>> = members.values().map(|it| it.subscribed.as_ref()).collect();
        let subscribed = subscriptions.as_ref().map(|all| BTreeSet::from_iter(all.iter().copied().flatten()));
        GroupProgress {
            id: id.to_owned(),
            now: wall_clock(now),
            status,
            commits_offsets,
            subscribed: subscribed.map(|topics| topics.into_iter().cloned().collect()),
            subscriptions: subscriptions.map_or(0, |all| all.len()),
            topics: self.topic_positions(now),
            max_poll_interval_ms: None,
            settled_ms: ms_between(self.settled_at, now),
            offsets_retention_ms: 0,
        }
    }

    fn topic_positions(&self, now: Mono) -> Vec<TopicPositions> {
        let mut owners = BTreeMap::new();
        for (index, member) in self.latest.members.values().enumerate() {
            owners.extend(member.assigned.iter().map(|partition| (partition, index)));
        }
        let was_always_empty = self.latest.members.is_empty() && self.changes.is_empty();

        let mut by_topic = BTreeMap::<&String, Vec<Position>>::new();
        for (key @ (topic, partition), advances) in &self.partitions {
            let history = advances.map(|advances| CommitHistory {
                moved_ms_ago: ms_between(advances.latest_at, now),
                advances: advances.count,
                interval_ms: advances.longest_interval_ms,
                earlier: Commit { offset: advances.first_offset, ms_ago: ms_between(advances.first_at, now) },
                first: None,
                without_member: was_always_empty,
            });
            by_topic.entry(topic).or_default().push(Position {
                partition: *partition,
                committed: self.latest.offsets.get(key).copied(),
                owner: owners.get(key).copied(),
                history,
            });
        }
        by_topic
            .into_iter()
            .map(|(topic, positions)| TopicPositions { topic: topic.clone(), positions })
            .collect()
    }
}
