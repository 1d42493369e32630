//! The groups of one partition of the offsets topic.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use minikafka_coordinator::{Outcome, StateMachine};
use minikafka_metadata::{Image, TopicImage};
use minikafka_model::batch::{BatchHeader, Marker, Record};
use minikafka_model::group::{GroupState, GroupStatus, GroupSummary, GroupType, Rebalance};
use minikafka_model::group_progress::{GroupProgress, GroupReports};
use minikafka_model::{ErrorCode, Mono, Now, Offset, SteadyClock, Ticket, TopicId, Uuid, WallMs};
use minikafka_wire::consumer_offsets::OffsetCommit;
use minikafka_wire::consumer_protocol::PROTOCOL_TYPE;
use minikafka_wire::{consumer_group_describe, describe_groups, share_group_describe};

use crate::commit_history::Commits;
use crate::config::GroupConfig;
use crate::group::{Group, not_found};
use crate::incidents::{Attempt, Incidents};
use crate::limits::EXPIRY_STEP;
use crate::loader::{Loader, ReplayError};
use crate::message::{Body, GroupEvent, Rejection, Request, Response};
use crate::offset_requests::{commit, delete_group, delete_offsets, expire, fetch};
use crate::offsets::Offsets;
use crate::operation::{GroupContext, Operation, Reply};
use crate::progress::{distinct_subscriptions, positions, subscriptions};
use crate::share::StateRequest;

#[derive(Debug, Default)]
struct Entry {
    group: Group,
    history: VecDeque<Rebalance>,
    /// When it was last seen rebalancing.
    rebalanced_at: Mono,
    commits: Commits,
    /// The rebalance timeout of the last member that tried to join.
    max_poll_interval_ms: Option<u64>,
    /// The group's entry in `Groups::timers`.
    wake: Option<Mono>,
}

impl Entry {
    fn time_completed_rebalances(&mut self, now: WallMs) {
        let is_running = |it: &Rebalance| it.took_ms.is_none();
        if self.history.back().is_some_and(is_running)
            && matches!(self.group.summary(), Some((_, GroupState::Stable | GroupState::Empty, _)))
        {
            for rebalance in self.history.iter_mut().filter(|it| is_running(it)) {
                rebalance.took_ms = Some(now.0.saturating_sub(rebalance.at.0).max(0).unsigned_abs());
            }
        }
    }
}

/// The groups and offsets of one partition of `__consumer_offsets`.
#[derive(Debug)]
pub struct Groups {
    config: Arc<GroupConfig>,
    entries: BTreeMap<Arc<str>, Entry>,
    offsets: Offsets,
    incidents: Incidents,
    activated_at: Mono,
    timers: BTreeSet<(Mono, Arc<str>)>,
    clock: SteadyClock,
    next_expiry: Mono,
    /// The groups that the running expiry pass has yet to visit.
    expiring: Vec<Arc<str>>,
    /// The metadata that was last examined for topic changes.
    image: Image,
    topics_version: u64,
    rng: fastrand::Rng,
}

impl Groups {
    /// Lists each group's id with its type, state and protocol type.
    pub fn list(&self) -> impl Iterator<Item = (&str, (GroupType, GroupState, &str))> {
        self.entries.iter().filter_map(|(id, entry)| Some((&**id, entry.group.summary()?)))
    }

    /// Lists each group with its offsets.
    pub fn summaries(&self) -> impl Iterator<Item = GroupSummary> {
        self.entries.iter().filter_map(|(id, entry)| {
            let (_, state, _) = entry.group.summary()?;
            let mut offsets: Vec<(String, Vec<i32>, Vec<i64>)> = Vec::new();
            for (topic, partition, offset) in self.positions(id, &entry.group) {
                match offsets.last_mut().filter(|(last, ..)| last == topic) {
                    Some((_, partitions, committed)) => {
                        partitions.push(partition);
                        committed.push(offset);
                    }
                    None => offsets.push((topic.to_owned(), vec![partition], vec![offset])),
                }
            }
            let is_committed = |(topic, index): &(String, i32)| {
                let found = offsets.binary_search_by(|(name, ..)| name.cmp(topic));
                found.is_ok_and(|at| offsets[at].1.binary_search(index).is_ok())
            };
            let mut uncommitted = entry.group.assigned_partitions(&self.image);
            uncommitted.retain(|it| !is_committed(it));
            let members = entry.group.member_count();
            Some(GroupSummary { id: id.to_string(), state, members, offsets, uncommitted })
        })
    }

    /// The committed offsets of a group or the start offsets of a share group, sorted by topic name.
    fn positions<'a>(&'a self, id: &'a str, group: &Group) -> Vec<(&'a str, i32, i64)> {
        let Group::Share(group) = group else {
            return self.offsets.of_group(id).map(|(topic, index, it)| (topic, index, it.offset)).collect();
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
    /// There is no classic group with this id.
    pub fn describe_classic(&self, id: &str) -> Result<describe_groups::DescribedGroup, Rejection> {
        match self.group(id) {
            Group::Classic(group) => Ok(group.describe()),
            other => Err(not_found(id, other, GroupType::Classic)),
        }
    }

    /// Describes a consumer group, leaving the group id empty.
    ///
    /// # Errors
    /// There is no consumer group with this id.
    pub fn describe_consumer(&self, id: &str) -> Result<consumer_group_describe::DescribedGroup, Rejection> {
        match self.group(id) {
            Group::Consumer(group) => Ok(group.describe(&self.config, &self.image)),
            other => Err(not_found(id, other, GroupType::Consumer)),
        }
    }

    /// Describes a share group, leaving the group id empty.
    ///
    /// # Errors
    /// There is no share group with this id.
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

    /// Adds the progress and the incidents of one group, or of all, to `reports`. With a `topic`, it leaves out the
    /// groups that do not read it.
    pub fn report(&self, now: Now, group: Option<&str>, topic: Option<&str>, reports: &mut GroupReports) {
        let is_wanted = |id: &str| group.is_none_or(|wanted| wanted == id);
        let reads_topic = |progress: &GroupProgress| {
            let mut topics =
                progress.topics.iter().map(|it| &it.topic).chain(progress.subscribed.iter().flatten());
            topic.is_none_or(|wanted| topics.any(|name| name == wanted))
        };

        let may_read_topic = |id: &str, entry: &Entry| {
            entry.group.has_members()
                || topic.is_none_or(|wanted| self.offsets.topics_of(id).any(|name| name == wanted))
        };
        let wanted = self.entries.iter().filter(|(id, entry)| is_wanted(id) && may_read_topic(id, entry));
        reports
            .groups
            .extend(wanted.filter_map(|(id, entry)| self.progress(now, id, entry)).filter(reads_topic));
        reports.refusals.extend(self.incidents.refusals(now.mono).filter(|it| is_wanted(&it.group)));
        reports.expiries.extend(self.incidents.expiries(now.mono).filter(|it| is_wanted(&it.group)));
    }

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

    fn group(&self, id: &str) -> &Group {
        self.entries.get(id).map_or(&Group::Absent, |entry| &entry.group)
    }

    /// Runs an operation on one group, then updates its timer and drops it if it no longer exists.
    fn with_group<T>(
        &mut self,
        cx: &mut GroupContext,
        id: &Arc<str>,
        run: impl FnOnce(&mut Operation, &mut Group, &mut Offsets) -> T,
    ) -> T {
        let entry = self.entries.entry(Arc::clone(id)).or_default();
        let mut op = Operation {
            cx,
            group_id: id,
            config: &self.config,
            rng: &mut self.rng,
            history: &mut entry.history,
            commits: &mut entry.commits,
            topics_version: self.topics_version,
            wake: entry.wake,
        };
        let result = run(&mut op, &mut entry.group, &mut self.offsets);
        entry.group.downgrade_if_due(&mut op);
        let exists = !matches!(entry.group, Group::Absent);
        let wake = op.wake.filter(|_| exists);
        if entry.history.back().is_some_and(|last| last.took_ms.is_none()) {
            entry.rebalanced_at = cx.now.mono;
        }
        entry.time_completed_rebalances(cx.now.wall);
        if wake != entry.wake {
            if let Some(old) = std::mem::replace(&mut entry.wake, wake) {
                self.timers.remove(&(old, Arc::clone(id)));
            }
            self.timers.extend(wake.map(|wake| (wake, Arc::clone(id))));
        }
        if !exists {
            self.entries.remove(id);
        }
        result
    }

    /// Runs an operation on every group, and adds up the results.
    fn sum_over_groups(
        &mut self,
        cx: &mut GroupContext,
        run: impl Fn(&mut Operation, &mut Group, &mut Offsets) -> usize,
    ) -> usize {
        let ids: Vec<_> = self.entries.keys().cloned().collect();
        ids.iter().map(|id| self.with_group(cx, id, &run)).sum()
    }

    /// Continues the expiry pass until it has deleted about [`EXPIRY_STEP`] offsets.
    fn expire_some(&mut self, cx: &mut GroupContext, now: WallMs) {
        if self.expiring.is_empty() {
            self.expiring = self.entries.keys().cloned().collect();
        }
        let mut count = 0;
        while count < EXPIRY_STEP
            && let Some(id) = self.expiring.pop()
        {
            count += self.expire_group(cx, &id, now);
        }
        cx.emit(GroupEvent::OffsetsExpired(count));
        if self.expiring.is_empty() {
            self.expiring.shrink_to_fit();
            self.next_expiry = self.clock.next_expiry(cx.now.mono, self.config.retention_check_interval);
        }
    }

    /// Deletes a group's expired offsets, and returns their number.
    fn expire_group(&mut self, cx: &mut GroupContext, id: &Arc<str>, now: WallMs) -> usize {
        let mut topics = Vec::from_iter(self.offsets.topics_of(id).map(str::to_owned));
        let count = self.with_group(cx, id, |op, group, offsets| expire(op, group, offsets, now));
        if count > 0 {
            let kept = BTreeSet::from_iter(self.offsets.topics_of(id));
            topics.retain(|topic| !kept.contains(&**topic));
            self.incidents.record_expiry(cx.now.mono, id, topics, count);
            cx.emit(GroupEvent::GroupOffsetsExpired(id.to_string(), count));
        }

        // This also drops the history of offsets that were deleted in other ways since the last pass.
        if let Some(entry) = self.entries.get_mut(id) {
            entry.commits.retain(|topic, partition| {
                let name = cx.image.topic_name(TopicId(topic));
                name.is_some_and(|name| self.offsets.get(id, name, partition).is_some())
            });
        }
        count
    }

    /// Notices changed topics, and deletes the offsets of deleted ones.
    fn follow_metadata(&mut self, cx: &mut GroupContext) {
        let new = cx.image;
        if new.offset() <= self.image.offset() {
            return;
        }
        let old = std::mem::replace(&mut self.image, new.clone());
        let shape = |topic: &Arc<TopicImage>| (topic.id, topic.partitions.len());
        let unchanged = self.entries.is_empty()
            || std::ptr::eq(old.topics(), new.topics())
            || old.topics().values().map(shape).eq(new.topics().values().map(shape));
        if unchanged && Arc::ptr_eq(old.acls(), new.acls()) {
            return;
        }
        self.topics_version += 1;
        let deleted = old.topics().values().filter(|topic| new.topic(topic.id).is_none());
        let deleted: BTreeMap<&str, Uuid> = deleted.map(|topic| (&*topic.name, topic.id.0)).collect();
        if !deleted.is_empty() {
            let orphaned = |topic: &str, _, value: &OffsetCommit| {
                deleted.get(topic).is_some_and(|id| [*id, Uuid::ZERO].contains(&value.topic_id))
            };
            let ids: BTreeSet<&Uuid> = deleted.values().collect();
            let count = self.sum_over_groups(cx, |op, group, offsets| {
                if let Group::Share(group) = group {
                    group.delete_states(op, |topic| ids.contains(topic));
                }
                offsets.delete_where(op, orphaned)
            });
            cx.emit(GroupEvent::OffsetsDeleted(count));
        }
    }
}

impl StateMachine for Groups {
    type Config = Arc<GroupConfig>;
    type Loader = Loader;
    type ReplayError = ReplayError;
    type Request = Request;
    type Response = Response;
    type Event = GroupEvent;

    fn replay(loader: &mut Loader, batch: &BatchHeader, record: Record) -> Result<(), ReplayError> {
        if let Some(marker) = Marker::from_record(batch, &record) {
            loader.replay_marker(marker);
        }
        let producer = batch.producer_id.filter(|_| batch.is_transactional());
        match record.key {
            Some(key) if !batch.is_control() => loader.replay(&key, record.value, producer),
            _ => Ok(()),
        }
    }

    fn activate(loader: Loader, config: &Arc<GroupConfig>, seed: u64, cx: &mut GroupContext) -> Groups {
        let (offsets, loaded) = loader.finish();
        let mut groups = Groups {
            config: Arc::clone(config),
            entries: BTreeMap::new(),
            offsets,
            incidents: Incidents::default(),
            activated_at: cx.now.mono,
            timers: BTreeSet::new(),
            clock: SteadyClock::new(cx.now),
            next_expiry: cx.now.mono.after(config.retention_check_interval),
            image: cx.image.clone(),
            topics_version: 0,
            expiring: Vec::new(),
            rng: fastrand::Rng::with_seed(seed),
        };
        for (id, loaded) in loaded {
            groups.with_group(cx, &id.into(), |op, group, _| {
                *group = loaded;
                group.activate(op);
            });
        }
        groups
    }

    fn handle(&mut self, ticket: Ticket, request: Request, cx: &mut GroupContext) -> Reply {
        request.validate(&self.config)?;
        (_, cx.now.wall) = self.clock.observe(cx.now);
        self.follow_metadata(cx);
        let Request { group_id, caller, body } = request;
        let id = Arc::from(group_id);
        let attempt =
            Attempt::of(&body, self.entries.get(&id).map_or(&VecDeque::new(), |entry| &entry.history));
        let rebalance_timeout_ms = body.rebalance_timeout_ms();

        let reply = self.with_group(cx, &id, |op, group, offsets| match body {
            Body::Join(request) => group.join(op, ticket, &caller, request),
            Body::Sync(request) => group.sync(op, ticket, request),
            Body::Heartbeat(request) => group.heartbeat(op, &request),
            Body::Leave(members) => Ok(group.leave(op, &members)),
            Body::ConsumerHeartbeat(request) => Ok(group.consumer_heartbeat(op, &caller, request)),
            Body::Commit(request) => commit(op, group, offsets, &caller, request, None),
            Body::TransactionalCommit(producer, request) => {
                commit(op, group, offsets, &caller, request, Some(producer))
            }
            // The offsets are applied in the step that writes the marker (KAFKA-17507).
            Body::Marker { marker, v2 } => {
                offsets.end_transaction(marker, Some(op.cx.next_offset()));
                op.cx.write_marker(marker, v2);
                Ok(Outcome::AfterCommit(Response::Done(())))
            }
            Body::Fetch { request, require_stable } => {
                fetch(op, group, offsets, &caller, request, require_stable)
            }
            Body::DeleteOffsets(topics) => delete_offsets(op, group, offsets, &topics),
            Body::Rebalance => group.force_rebalance(op),
            Body::Delete => delete_group(op, group, offsets),
            Body::ShareHeartbeat(request) => Ok(group.share_heartbeat(op, &caller, request)),
            Body::ShareState { at, coordinator_epoch, request } => match (group, request) {
                _ if op.cx.leader_epoch < coordinator_epoch => Err(ErrorCode::NotCoordinator),
                (Group::Share(group), request) => group.serve_state(op, at, request),
                (_, StateRequest::Write(_)) => Err(ErrorCode::FencedStateEpoch),
                (_, StateRequest::Load { .. }) => Err(ErrorCode::GroupIdNotFound),
            },
            Body::ShareOffsets => {
                let offsets = group.share_group(op, false).map(|it| it.offsets(op.cx.image));
                Ok(Outcome::AfterCommit(Response::ShareOffsets(offsets.unwrap_or_default())))
            }
            Body::ResetShareOffsets(new) => group.share_group(op, true).map_err(|it| it.0)?.reset(op, new),
            Body::DeleteShareOffsets(topics) => {
                group.share_group(op, false).map_err(|it| it.0)?.delete_offsets(op, &topics)
            }
        });

        if let Some(timeout) = rebalance_timeout_ms
            && let Some(entry) = self.entries.get_mut(&id)
        {
            entry.max_poll_interval_ms = Some(timeout);
        }
        if let Some(attempt) = attempt {
            let group = self.entries.get(&id).map_or(&Group::Absent, |entry| &entry.group);
            self.incidents.record_reply(cx.now.mono, (&id, group), &caller, &attempt, &reply);
        }
        reply
    }

    fn tick(&mut self, cx: &mut GroupContext) {
        let (earliest, latest) = self.clock.observe(cx.now);
        cx.now.wall = latest;
        self.follow_metadata(cx);
        let now = cx.now.mono;
        // One group at a time keeps each group's records in one batch, and lets requests run in between.
        if let Some((_, id)) = self.timers.first().filter(|(wake, _)| *wake <= now).cloned() {
            self.with_group(cx, &id, |op, group, _| {
                op.wake = None;
                group.tick(op);
            });
        } else if self.next_expiry <= now {
            self.expire_some(cx, earliest);
        }
    }

    fn response_bytes(response: &Response) -> usize {
        let topics = match response {
            Response::Offsets(topics) => topics,
            Response::ShareOffsets(offsets) => return size_of_val(&offsets[..]),
            _ => return 0,
        };
        let partitions = topics.iter().flat_map(|topic| &topic.partitions);
        partitions.map(|it| size_of_val(it) + it.metadata.as_ref().map_or(0, String::len)).sum()
    }

    fn next_wake(&self) -> Mono {
        self.timers.first().map_or(self.next_expiry, |(wake, _)| self.next_expiry.min(*wake))
    }

    fn committed(&mut self, high_watermark: Offset) {
        self.offsets.committed(high_watermark);
    }
}
