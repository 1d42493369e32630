//! The groups of one partition of `__consumer_offsets`: the state machine that the coordinator's shard runs.
//!
//! The shard calls `replay` for each stored record and then `activate`. From then on it calls `handle` for
//! each request, and `tick` for timers and new metadata. Every change to a group passes through `with_group`,
//! as an *operation*. This file also drives the two jobs that span all groups: expiring old offsets, and
//! deleting those of deleted topics.

mod describe;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use minikafka_coordinator::{Outcome, StateMachine};
use minikafka_metadata::{Image, TopicImage};
use minikafka_model::batch::{BatchHeader, Marker, Record};
use minikafka_model::group::{GroupState, Rebalance};
use minikafka_model::{ErrorCode, Mono, Now, Offset, SteadyClock, Ticket, TopicId, Uuid, WallMs};
use minikafka_wire::consumer_offsets::OffsetCommit;

use crate::commit_history::Commits;
use crate::config::GroupConfig;
use crate::group::Group;
use crate::incidents::{Attempt, Incidents};
use crate::limits::EXPIRY_STEP;
use crate::loader::{Loader, ReplayError};
use crate::message::{Body, Caller, GroupEvent, Request, Response};
use crate::offset_requests::{commit, delete_group, delete_offsets, expire, fetch};
use crate::offsets::Offsets;
use crate::operation::{GroupContext, Operation, Reply};
use crate::share::StateRequest;

/// A group with its timer and diagnostics. The diagnostics are not stored, and survive a change of kind.
#[derive(Debug, Default)]
struct Entry {
    group: Group,
    /// The group's latest rebalances, oldest first.
    history: VecDeque<Rebalance>,
    /// When the group was last seen rebalancing.
    rebalanced_at: Mono,
    /// How the group's offsets have moved lately.
    commits: Commits,
    /// The rebalance timeout of the last member that tried to join.
    max_poll_interval_ms: Option<u64>,
    /// When the group's timer fires. The same time is queued in `Groups::timers`.
    wake: Option<Mono>,
}

impl Entry {
    /// Records how long the running rebalances took, once the group is Stable or Empty. Several causes can
    /// overlap, and they all end at that moment.
    fn record_rebalance_durations(&mut self, now: Now) {
        let is_running = |rebalance: &Rebalance| rebalance.took_ms.is_none();
        if !self.history.back().is_some_and(is_running) {
            return;
        }
        self.rebalanced_at = now.mono;

        let has_settled =
            matches!(self.group.summary(), Some((_, GroupState::Stable | GroupState::Empty, _)));
        if has_settled {
            for rebalance in self.history.iter_mut().filter(|rebalance| is_running(rebalance)) {
                // The wall clock may have been set back.
                rebalance.took_ms = Some(now.wall.0.saturating_sub(rebalance.at.0).max(0).unsigned_abs());
            }
        }
    }
}

/// The groups and offsets of one partition of `__consumer_offsets`.
#[derive(Debug)]
pub struct Groups {
    config: Arc<GroupConfig>,
    /// By group id. Between operations, no group here is `Absent`.
    entries: BTreeMap<Arc<str>, Entry>,
    /// The offsets of all groups.
    offsets: Offsets,
    /// Recent refusals and expiries, for `explain`.
    incidents: Incidents,
    /// When the load ended.
    activated_at: Mono,
    /// When to tick which group, earliest first. A group has at most one timer.
    timers: BTreeSet<(Mono, Arc<str>)>,
    /// Detects jumps of the wall clock. A jump forward could otherwise expire every offset at once.
    clock: SteadyClock,
    /// When the next pass over all groups looks for expired offsets. It stays in the past during a pass.
    next_expiry: Mono,
    /// The groups that the running expiry pass has yet to visit.
    expiring: Vec<Arc<str>>,
    /// The metadata that was last examined for topic changes.
    image: Image,
    /// Rises when the topics or the ACLs change. A group compares it to see whether it must check its topics.
    topics_version: u64,
    /// Generates member ids.
    rng: fastrand::Rng,
}

impl Groups {
    /// Runs an operation on one group, then updates its timer and drops it if it no longer exists.
    ///
    /// For an unknown id, `run` gets [`Group::Absent`], and creates the group by replacing that.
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
        // Both a request and a timer can remove the last member that uses the consumer protocol.
        entry.group.downgrade_if_due(&mut op);

        let exists = !matches!(entry.group, Group::Absent);
        let wake = if exists { op.wake } else { None };
        if wake != entry.wake {
            if let Some(old) = entry.wake {
                let was_queued = self.timers.remove(&(old, Arc::clone(id)));
                debug_assert!(was_queued, "a group's timer is in the queue");
            }
            if let Some(new) = wake {
                self.timers.insert((new, Arc::clone(id)));
            }
            entry.wake = wake;
        }

        entry.record_rebalance_durations(cx.now);
        if !exists {
            self.entries.remove(id);
        }
        debug_assert!(self.timers.len() <= self.entries.len(), "there are no more timers than groups");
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

    /// Starts or continues the expiry pass. It pauses after about [`EXPIRY_STEP`] deleted offsets, so that
    /// requests can run before the next tick goes on.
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
            // The incident names only the topics that have lost all their offsets.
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

        // Without groups, the topics need not be compared. A change of the ACLs counts too, because they
        // limit the topics that a subscription's regular expression matches.
        let topics_changed = !self.entries.is_empty() && !have_same_topics(&old, new);
        let acls_changed = !Arc::ptr_eq(old.acls(), new.acls());
        if topics_changed || acls_changed {
            self.topics_version += 1;
            self.forget_deleted_topics(cx, &old);
        }
    }

    /// Deletes every group's offsets and share state for the topics that have been deleted since `old`.
    fn forget_deleted_topics(&mut self, cx: &mut GroupContext, old: &Image) {
        let deleted = old.topics().values().filter(|topic| cx.image.topic(topic.id).is_none());
        let deleted: BTreeMap<&str, Uuid> = deleted.map(|topic| (&*topic.name, topic.id.0)).collect();
        if deleted.is_empty() {
            return;
        }

        // Offsets are keyed by the topic's name, which a new topic may have taken. An offset that was stored
        // without a topic id is taken to belong to the deleted topic.
        let is_orphaned = |topic: &str, _, value: &OffsetCommit| {
            deleted.get(topic).is_some_and(|id| value.topic_id == *id || value.topic_id == Uuid::ZERO)
        };
        let deleted_ids: BTreeSet<&Uuid> = deleted.values().collect();
        let count = self.sum_over_groups(cx, |op, group, offsets| {
            if let Group::Share(group) = group {
                group.delete_states(op, |topic| deleted_ids.contains(topic));
            }
            offsets.delete_where(op, is_orphaned)
        });
        cx.emit(GroupEvent::OffsetsDeleted(count));
    }
}

/// Whether both images have the same topic ids and partition counts. Leaders and ISRs are ignored, because
/// they do not affect an assignment.
fn have_same_topics(old: &Image, new: &Image) -> bool {
    let shape = |topic: &Arc<TopicImage>| (topic.id, topic.partitions.len());
    std::ptr::eq(old.topics(), new.topics())
        || old.topics().values().map(shape).eq(new.topics().values().map(shape))
}

/// Passes a request to its handler. A handler that responds later keeps the `ticket` for that.
fn dispatch(
    op: &mut Operation,
    group: &mut Group,
    offsets: &mut Offsets,
    ticket: Ticket,
    caller: &Caller,
    body: Body,
) -> Reply {
    match body {
        Body::Join(request) => group.join(op, ticket, caller, request),
        Body::Sync(request) => group.sync(op, ticket, request),
        Body::Heartbeat(request) => group.heartbeat(op, &request),
        Body::Leave(members) => Ok(group.leave(op, &members)),
        Body::ConsumerHeartbeat(request) => Ok(group.consumer_heartbeat(op, caller, request)),
        Body::Rebalance => group.force_rebalance(op),

        Body::Commit(request) => commit(op, group, offsets, caller, request, None),
        Body::TransactionalCommit(producer, request) => {
            commit(op, group, offsets, caller, request, Some(producer))
        }
        // The offsets are applied in the step that writes the marker (KAFKA-17507).
        Body::Marker { marker, v2 } => {
            offsets.end_transaction(marker, Some(op.cx.next_offset()));
            op.cx.write_marker(marker, v2);
            Ok(Outcome::AfterCommit(Response::Done(())))
        }
        Body::Fetch { request, require_stable } => fetch(op, group, offsets, caller, request, require_stable),
        Body::DeleteOffsets(topics) => delete_offsets(op, group, offsets, &topics),
        Body::Delete => delete_group(op, group, offsets),

        Body::ShareHeartbeat(request) => Ok(group.share_heartbeat(op, caller, request)),
        Body::ShareState { at, coordinator_epoch, request } => match (group, request) {
            // The sender knows of a later coordinator epoch, so the state here may be stale.
            _ if op.cx.leader_epoch < coordinator_epoch => Err(ErrorCode::NotCoordinator),
            (Group::Share(group), request) => group.serve_state(op, at, request),
            (_, StateRequest::Write(_)) => Err(ErrorCode::FencedStateEpoch),
            (_, StateRequest::Load { .. }) => Err(ErrorCode::GroupIdNotFound),
        },
        Body::ShareOffsets => {
            let offsets = group.share_group(op).map(|group| group.offsets(op.cx.image));
            Ok(Outcome::AfterCommit(Response::ShareOffsets(offsets.unwrap_or_default())))
        }
        Body::ResetShareOffsets(new) => {
            group.create_share_group_if_absent(op);
            group.share_group(op).map_err(|(code, _)| code)?.reset(op, new)
        }
        Body::DeleteShareOffsets(topics) => {
            group.share_group(op).map_err(|(code, _)| code)?.delete_offsets(op, &topics)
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

        let producer = if batch.is_transactional() { batch.producer_id } else { None };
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

        // After a jump of the wall clock, it is unknown for a while whether the time before or after the jump
        // is right. Records are stamped with the later of the two, so that they cannot expire early.
        let (_, latest) = self.clock.observe(cx.now);
        cx.now.wall = latest;
        self.follow_metadata(cx);

        // The handler consumes the body, so what the diagnostics need of it is noted first.
        let Request { group_id, caller, body } = request;
        let id = Arc::from(group_id);
        let attempt =
            Attempt::of(&body, self.entries.get(&id).map_or(&VecDeque::new(), |entry| &entry.history));
        let rebalance_timeout_ms = body.rebalance_timeout_ms();

        let reply = self
            .with_group(cx, &id, |op, group, offsets| dispatch(op, group, offsets, ticket, &caller, body));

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
        // After a jump of the wall clock, it is unknown for a while whether the time before or after the jump
        // is right. Records are stamped with the later of the two, and expiry uses the earlier one, so that
        // no offset expires early in either case.
        let (earliest, latest) = self.clock.observe(cx.now);
        cx.now.wall = latest;
        self.follow_metadata(cx);

        let now = cx.now.mono;
        // Tick only one group per call. That keeps the group's records in one batch, and lets requests run
        // between two groups.
        if let Some((_, id)) = self.timers.first().filter(|(wake, _)| *wake <= now).cloned() {
            self.with_group(cx, &id, |op, group, _| {
                // The group sets its timer again for the deadlines that remain.
                op.wake = None;
                group.tick(op);
            });
        } else if self.next_expiry <= now {
            self.expire_some(cx, earliest);
        }
    }

    /// Estimates the size of a list of offsets, which can be huge even for a small request. The shard limits
    /// the total size of such responses while they wait for a commit. Other responses count as zero.
    fn response_bytes(response: &Response) -> usize {
        let topics = match response {
            Response::Offsets(topics) => topics,
            Response::ShareOffsets(offsets) => return size_of_val(&offsets[..]),
            _ => return 0,
        };

        let partitions = topics.iter().flat_map(|topic| &topic.partitions);
        partitions.map(|offset| size_of_val(offset) + offset.metadata.as_ref().map_or(0, String::len)).sum()
    }

    fn next_wake(&self) -> Mono {
        self.timers.first().map_or(self.next_expiry, |(wake, _)| self.next_expiry.min(*wake))
    }

    fn committed(&mut self, high_watermark: Offset) {
        self.offsets.committed(high_watermark);
    }
}
