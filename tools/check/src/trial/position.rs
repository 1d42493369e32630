//! Tracks the application's *position* in each topic that it consumes: the offsets below which it considers
//! its records done. These are usually its committed offsets, which are polled throughout the run.
//!
//! Besides the input, this covers the *inner topics*, which the application both writes and consumes.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;

use minikafka_client::Offset;
use minikafka_history::GroupOffsets;
use minikafka_request_rules::LoggedRequest;
use minikafka_wire::ApiKey;
use tokio::time::sleep;

use super::Trial;
use crate::error::Error;
use crate::profile::{Tracking, has_api};
use crate::routes::Routes;
use crate::targets::ANY;
use crate::wait::POLL_INTERVAL;

/// What the check last read about a topic whose offsets the application commits.
#[derive(Default)]
pub(super) struct TopicOffsets {
    /// The highest offsets seen for each group. The current ones can be lower after a late retry of a commit.
    committed: BTreeMap<String, GroupOffsets>,
    /// The end offsets of the topic. `None` for the input, whose ends the feeder knows.
    ends: Option<GroupOffsets>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Subscription {
    topic: String,
    group: String,
    is_share_group: bool,
}

impl Trial<'_> {
    /// Commits offset 0 for the groups that the application used in the baseline, before it starts. In
    /// production, its groups would have offsets already. Without them, `auto.offset.reset` would decide
    /// where to resume after a crash that comes before the first commit.
    pub(super) async fn store_first_offsets(&self) -> Result<(), Error> {
        let admin = &self.cluster.admin;
        for (topic, count) in self.options.topics() {
            let partitions = || (0..count).map(|index| (topic.clone(), index));
            for (name, group) in self.profile.targets.groups_of(topic).filter(|(name, _)| *name != ANY) {
                if group.is_share_group() {
                    admin
                        .alter_share_group_offsets(name, &partitions().map(|it| (it, Offset::ZERO)).collect())
                        .await?;
                } else {
                    admin
                        .alter_group_offsets(
                            name,
                            &partitions().map(|it| (it, Offset::ZERO.into())).collect(),
                        )
                        .await?;
                }
            }
        }
        Ok(())
    }

    /// Returns the groups whose offsets determine the position in each topic. An application may change its
    /// group id at a restart, and an abandoned group must not hold the position back. So these groups count:
    ///
    /// - those that have committed to the topic since the latest start of the application, or if there are
    ///   none, the last one that committed to it;
    /// - those of the baseline, once they have appeared in a request of this run.
    fn subscriptions(&self, requests: &[LoggedRequest]) -> BTreeSet<Subscription> {
        let started_ms = self.supervisor.instances.borrow().last().map_or(0, |it| it.started_ms);
        let mut seen = BTreeSet::new();
        // By topic and group: whether it is a share group.
        let mut current = BTreeMap::new();
        for request in requests.iter().rev() {
            let Some(group) = &request.group else { continue };
            seen.insert(group);
            for topic in request.commits.iter().map(|it| &it.topic) {
                let groups: &mut BTreeMap<_, _> = current.entry(topic).or_default();
                if request.time_ms >= started_ms || groups.is_empty() {
                    groups.entry(group).or_insert_with(|| {
                        has_api(request, ApiKey::ShareFetch) || has_api(request, ApiKey::ShareAcknowledge)
                    });
                }
            }
        }
        for (name, group) in self.profile.targets.groups.iter().filter(|(name, _)| seen.contains(name)) {
            for topic in &group.topics {
                current.entry(topic).or_default().insert(name, group.is_share_group());
            }
        }

        let mut subscriptions = BTreeSet::new();
        for (topic, groups) in current {
            for (group, is_share_group) in groups {
                subscriptions.insert(Subscription {
                    topic: topic.clone(),
                    group: group.clone(),
                    is_share_group,
                });
            }
        }
        subscriptions
    }

    /// Fetches the committed offsets of all subscriptions into `consumed`.
    pub(crate) async fn read_offsets(&self) -> Result<(), Error> {
        let admin = &self.cluster.admin;
        let subscriptions = self.cluster.lab.requests(|requests| self.subscriptions(requests));
        for Subscription { topic, group, is_share_group } in &subscriptions {
            let offsets: Vec<_> = if *is_share_group {
                let offsets = admin.share_group_offsets(group).await?.into_iter();
                offsets.filter_map(|(partition, it)| Some((partition, it.start_offset?))).collect()
            } else {
                let offsets = admin.group_offsets(group).await?.into_iter();
                offsets.map(|(partition, it)| (partition, it.offset)).collect()
            };

            let consumed = &mut *self.consumed.borrow_mut();
            let committed = &mut consumed.entry(topic.clone()).or_default().committed;
            committed
                .retain(|name, _| subscriptions.iter().any(|it| it.topic == *topic && it.group == *name));
            let highest = committed.entry(group.clone()).or_default();
            for ((_, index), offset) in offsets.into_iter().filter(|((name, _), _)| name == topic) {
                highest.entry(index).and_modify(|it| *it = offset.max(*it)).or_insert(offset);
            }
        }
        Ok(())
    }

    /// Fetches the end offsets of the consumed and inner topics, other than the input, into `consumed`.
    pub(crate) async fn read_ends(&self) -> Result<(), Error> {
        let mut topics: BTreeSet<String> = self.consumed.borrow().keys().cloned().collect();
        topics.extend(self.profile.targets.inner_topics().cloned());
        topics.remove(&self.options.input);
        for topic in topics {
            let ends = self.cluster.end_offsets(&topic).await?;
            self.consumed.borrow_mut().entry(topic).or_default().ends = Some(ends);
        }
        Ok(())
    }

    /// Polls the committed offsets for as long as the trial lasts.
    pub(super) async fn follow_position(&self) -> Infallible {
        loop {
            sleep(2 * POLL_INTERVAL).await;
            // The coordinator may be down as part of the scenario.
            let _ = self.read_offsets().await;
            let position = self.position();
            self.context.records_mut().skip_filtered(&position);
        }
    }

    /// Polls the end offsets. This can block while a leader is down, so it has its own loop and does not
    /// delay [`Trial::follow_position`].
    pub(super) async fn follow_ends(&self) -> Infallible {
        loop {
            sleep(2 * POLL_INTERVAL).await;
            let _ = self.read_ends().await;
        }
    }

    /// The offsets below which the application is done with its input.
    pub(crate) fn position(&self) -> GroupOffsets {
        self.position_in(&self.options.input)
    }

    /// The offsets below which the application is done with `topic`. With several groups, the slowest counts.
    pub(crate) fn position_in(&self, topic: &str) -> GroupOffsets {
        let lower = |one: GroupOffsets, other: GroupOffsets| {
            one.into_iter()
                .filter_map(|(index, offset)| Some((index, offset.min(*other.get(&index)?))))
                .collect()
        };
        let is_input = topic == self.options.input;
        match self.tracking.get() {
            Tracking::Output if is_input => self.context.records().output_position(),
            Tracking::Acknowledgements if is_input => self.context.records().ends(),
            _ => {
                let consumed = self.consumed.borrow();
                consumed
                    .get(topic)
                    .and_then(|it| it.committed.values().cloned().reduce(lower))
                    .unwrap_or_default()
            }
        }
    }

    pub(crate) fn ends_of(&self, topic: &str) -> GroupOffsets {
        if topic == self.options.input {
            return self.context.records().ends();
        }
        self.consumed.borrow().get(topic).and_then(|it| it.ends.clone()).unwrap_or_default()
    }

    /// The position of each partition that has not reached its end.
    pub(crate) fn behind(&self, topic: &str, ends: &GroupOffsets) -> GroupOffsets {
        // A transactional topic ends with a control record. Not every consumer commits past that, so a lag of
        // one offset counts as caught up.
        let ends_with_marker = self.profile.targets.written.get(topic).is_some_and(|it| it.is_transactional);
        let allowed_lag = if ends_with_marker { 1 } else { 0 };

        let position = self.position_in(topic);
        let reached = ends.keys().map(|index| (*index, position.get(index).copied().unwrap_or(Offset::ZERO)));
        reached.filter(|(index, offset)| ends[index].0 - offset.0 > allowed_lag).collect()
    }

    /// How many records lie between the application's position and `ends`.
    pub(crate) fn lag(&self, topic: &str, ends: &GroupOffsets) -> u32 {
        self.behind(topic, ends).iter().map(|(index, offset)| (ends[index].0 - offset.0) as u32).sum()
    }

    /// Whether any partition's position is beyond these offsets.
    pub(crate) fn has_passed(&self, topic: &str, offsets: &GroupOffsets) -> bool {
        self.position_in(topic).iter().any(|(index, offset)| offsets.get(index) < Some(offset))
    }

    /// Describes the topics through which the application passes its records, as of now.
    pub(crate) fn routes(&self) -> Routes {
        let usual: BTreeSet<_> = self.profile.targets.written.keys().cloned().collect();
        let mut consumed = BTreeMap::new();
        for (topic, TopicOffsets { committed, ends }) in &*self.consumed.borrow() {
            let is_read_to_end = ends.as_ref().is_some_and(|ends| self.behind(topic, ends).is_empty());
            if usual.contains(topic) || is_read_to_end {
                consumed.insert(topic.clone(), committed.keys().cloned().collect());
            }
        }
        Routes { usual, consumed }
    }
}
