//! Commits, fetches, deletes and expires a group's offsets.
//!
//! These are the rules of OffsetCommit, TxnOffsetCommit, OffsetFetch, OffsetDelete and DeleteGroups, for
//! every kind of group. The coordinator passes in the group, which is `Absent` if it does not exist, and the
//! table of offsets. That table includes commits above the high watermark. An offset of an open transaction
//! is *pending*.
//!
//! `Outcome::AfterCommit` holds a response until the coordinator's log is replicated up to its present end.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use minikafka_coordinator::Outcome;
use minikafka_metadata::Image;
use minikafka_model::batch::ProducerStamp;
use minikafka_model::group::{GroupState, GroupType};
use minikafka_model::{ErrorCode, TopicId, Uuid, WallMs};
use minikafka_wire::consumer_offsets::OffsetCommit;
use minikafka_wire::consumer_protocol::PROTOCOL_TYPE;
use minikafka_wire::offset_commit::{CommitPartition, OffsetCommitRequest};
use minikafka_wire::offset_fetch::{
    FetchedGroupPartition, FetchedGroupTopic, RequestGroup, RequestGroupTopic,
};

use crate::classic::ClassicGroup;
use crate::commit_history::AcceptedCommit;
use crate::consumer::Pattern;
use crate::group::Group;
use crate::limits::{MAX_STALLED_OFFSETS, MAX_STRING_BYTES};
use crate::message::{Caller, GroupEvent, Response};
use crate::offsets::{BROKER_RETENTION, Offsets, View};
use crate::operation::{Operation, Reply};

/// The first version of OffsetCommit that can fail with GROUP_ID_NOT_FOUND.
const COMMIT_NOT_FOUND: i16 = 9;

/// The first version of TxnOffsetCommit that can fail with GROUP_ID_NOT_FOUND or STALE_MEMBER_EPOCH.
const TRANSACTIONAL_NOT_FOUND: i16 = 6;

/// The first version of OffsetFetch that names topics by id.
const FETCH_BY_ID: i16 = 10;

/// The approximate size of an offset's record without its strings.
const RECORD_BYTES: usize = 62;

/// Whether this is a commit without a generation, to a group without members. Administrators and consumers
/// that assign their own partitions commit in this way.
fn is_without_member(group: &Group, request: &OffsetCommitRequest) -> bool {
    request.generation_id_or_member_epoch < 0 && !group.has_members()
}

/// Checks that the sender may commit for the group, so that a former member cannot overwrite the offsets of
/// its successor.
fn check_committer(
    op: &mut Operation,
    group: &mut Group,
    caller: &Caller,
    request: &OffsetCommitRequest,
) -> Result<(), ErrorCode> {
    if is_without_member(group, request) {
        return Ok(());
    }

    match group {
        Group::Absent if caller.version >= COMMIT_NOT_FOUND => Err(ErrorCode::GroupIdNotFound),
        Group::Absent => Err(ErrorCode::IllegalGeneration),
        Group::Share(_) => Err(ErrorCode::GroupIdNotFound),
        Group::Classic(group) => group.check_commit(op, request),
        Group::Consumer(group) => group.check_commit(caller, request),
    }
}

/// Like [`check_committer`], for TxnOffsetCommit. A producer may omit the member (before KIP-447), and may
/// commit in any phase of a rebalance.
fn check_transactional_committer(
    op: &mut Operation,
    group: &mut Group,
    caller: &Caller,
    request: &OffsetCommitRequest,
) -> Result<(), ErrorCode> {
    let anonymous = request.member_id.is_empty() && request.group_instance_id.is_none();
    if anonymous && request.generation_id_or_member_epoch < 0 {
        return Ok(());
    }

    // `caller.version` is a TxnOffsetCommit version. Run the check as for a recent OffsetCommit, and
    // translate the errors that an older client does not know.
    let as_offset_commit = Caller { version: COMMIT_NOT_FOUND, ..caller.clone() };
    match check_committer(op, group, &as_offset_commit, request) {
        Err(ErrorCode::RebalanceInProgress) => Ok(()),
        Err(ErrorCode::GroupIdNotFound | ErrorCode::StaleMemberEpoch)
            if caller.version < TRANSACTIONAL_NOT_FOUND =>
        {
            Err(ErrorCode::IllegalGeneration)
        }
        other => other,
    }
}

/// Handles OffsetCommit, or TxnOffsetCommit if there is a `producer`. The response has a code for each
/// partition.
pub(crate) fn commit(
    op: &mut Operation,
    group: &mut Group,
    offsets: &mut Offsets,
    caller: &Caller,
    request: OffsetCommitRequest,
    producer: Option<ProducerStamp>,
) -> Reply {
    if matches!(group, Group::Share(_)) {
        return Err(ErrorCode::GroupIdNotFound);
    }
    match producer {
        Some(_) => check_transactional_committer(op, group, caller, &request)?,
        None => check_committer(op, group, caller, &request)?,
    }

    // While the high watermark is stuck, commits time out, and every retry adds to the log and to the memory.
    // So the number of uncommitted offsets is limited. That number does not count pending offsets, so
    // transactional commits are refused outright.
    if op.cx.stalled && (producer.is_some() || offsets.uncommitted() >= MAX_STALLED_OFFSETS) {
        return Err(ErrorCode::CoordinatorNotAvailable);
    }
    // The records must fit in one batch, which makes the commit atomic.
    op.check_size(commit_bytes(op, &request))?;

    let codes = write_offsets(op, group, offsets, request, producer);
    let written = codes.iter().filter(|code| **code == ErrorCode::None).count();

    // Offsets belong to a group, so create an empty one. The group needs no record, because loading the log
    // recreates it from its offsets.
    if written > 0 && matches!(group, Group::Absent) {
        *group = Group::Classic(ClassicGroup::default());
    }
    op.cx.emit(GroupEvent::OffsetsCommitted(written));
    Ok(Outcome::AfterCommit(Response::Codes(codes)))
}

/// The size of a partition's metadata, or `None` if it is too long. As in Kafka, `offset.metadata.max.bytes`
/// limits the length of the Java string, which counts UTF-16 units.
fn metadata_bytes(op: &Operation, partition: &CommitPartition) -> Option<usize> {
    let text = partition.committed_metadata.as_deref().unwrap_or_default();
    let fits = text.len() <= MAX_STRING_BYTES && text.encode_utf16().count() <= op.config.max_offset_metadata;
    if fits { Some(text.len()) } else { None }
}

/// The approximate size of the records that a commit will write.
fn commit_bytes(op: &Operation, request: &OffsetCommitRequest) -> usize {
    let mut bytes = 0;
    for topic in &request.topics {
        for metadata in topic.partitions.iter().filter_map(|partition| metadata_bytes(op, partition)) {
            bytes += RECORD_BYTES + op.group_id.len() + topic.name.len() + metadata;
        }
    }
    bytes
}

/// Writes the offsets of an accepted commit, and notes them in the history that `explain` reads. Returns a
/// code for each partition, in the order of the request.
fn write_offsets(
    op: &mut Operation,
    group: &Group,
    offsets: &mut Offsets,
    request: OffsetCommitRequest,
    producer: Option<ProducerStamp>,
) -> Vec<ErrorCode> {
    let without_member = is_without_member(group, &request);
    let now = op.cx.now.wall.0;
    let expire_timestamp = match request.retention_time_ms {
        BROKER_RETENTION => BROKER_RETENTION,
        retention_ms => now.saturating_add(retention_ms),
    };

    let mut codes = Vec::new();
    for topic in request.topics {
        let name = Arc::from(topic.name);
        for partition in topic.partitions {
            if metadata_bytes(op, &partition).is_none() {
                codes.push(ErrorCode::OffsetMetadataTooLarge);
                continue;
            }

            // Note the group's progress in the commit history. A transaction may still abort, so a
            // transactional commit notes the previously stored offset instead of its own.
            let stored = offsets.get(op.group_id, &name, partition.partition_index).map(|value| value.offset);
            let progress = if producer.is_some() { stored } else { Some(partition.committed_offset) };
            if let Some(offset) = progress {
                let accepted = AcceptedCommit { offset, is_first: stored.is_none(), without_member };
                op.commits.record(op.cx.now.mono, (topic.topic_id, partition.partition_index), accepted);
            }

            let value = OffsetCommit {
                offset: partition.committed_offset,
                leader_epoch: partition.committed_leader_epoch,
                metadata: partition.committed_metadata.unwrap_or_default(),
                commit_timestamp: now,
                expire_timestamp,
                topic_id: topic.topic_id,
            };
            match producer {
                Some(producer) => {
                    offsets.write_pending(op, producer, &name, partition.partition_index, value);
                }
                None => offsets.write(op, &name, partition.partition_index, Some(value)),
            }
            codes.push(ErrorCode::None);
        }
    }
    codes
}

/// Handles OffsetFetch for one group. It never returns an offset that a failover could still lose: it either
/// responds at once with the values at the high watermark, or reads the latest ones and waits for their
/// commit.
///
/// With `require_stable`, a partition that has a pending offset fails with UNSTABLE_OFFSET_COMMIT (KIP-447).
pub(crate) fn fetch(
    op: &Operation,
    group: &Group,
    offsets: &Offsets,
    caller: &Caller,
    request: RequestGroup,
    require_stable: bool,
) -> Reply {
    // Administrators fetch without a member id and epoch.
    let member_id = request.member_id.as_deref().unwrap_or_default();
    let is_from_member = !member_id.is_empty() || request.member_epoch >= 0;
    if is_from_member && let Group::Consumer(group) = group {
        group.check_epoch(member_id, request.member_epoch)?;
    }

    // Until everything that this coordinator has loaded is committed, its high watermark may be below commits
    // that its predecessor acknowledged. The values at the high watermark would then be too old.
    let must_wait = require_stable || !op.cx.load_committed;
    let older = if must_wait { View::new() } else { offsets.at_high_watermark(op.group_id) };
    let unstable = if require_stable {
        offsets.pending.of_group(op.group_id).map(|(topic, index, _)| ((topic, index), None)).collect()
    } else {
        View::new()
    };
    let visible = VisibleOffsets { latest: offsets, older, unstable };

    let response = Response::Offsets(match request.topics {
        None => fetch_all(op, visible),
        Some(topics) => fetch_listed(op, &visible, caller, topics),
    });
    Ok(if must_wait { Outcome::AfterCommit(response) } else { Outcome::Now(response) })
}

/// The offsets that one OffsetFetch may see. For each partition, an entry in `unstable` takes precedence over
/// one in `older`, which takes precedence over the `latest` value.
struct VisibleOffsets<'a> {
    latest: &'a Offsets,
    /// The values at the high watermark of the offsets that have changed since.
    older: View<'a>,
    /// The partitions that fail because they have a pending offset. Their values are `None`.
    unstable: View<'a>,
}

/// Fetches the partitions that a request lists, by topic name or by topic id.
fn fetch_listed(
    op: &Operation,
    visible: &VisibleOffsets,
    caller: &Caller,
    mut topics: Vec<RequestGroupTopic>,
) -> Vec<FetchedGroupTopic> {
    let name_of = |topic_id: Uuid| op.cx.image.topic_name(TopicId(topic_id)).map(|name| &**name);
    let is_by_id = caller.version >= FETCH_BY_ID;

    remove_duplicates(&mut topics);
    if is_by_id {
        // As in Kafka, the topics that fail come last.
        topics.sort_by_key(|topic| name_of(topic.topic_id).is_none());
    }

    let fetch_topic = |topic: RequestGroupTopic| {
        let name = if is_by_id { name_of(topic.topic_id) } else { Some(topic.name.as_str()) };
        let partitions = topic.partition_indexes.iter().map(|&index| match name {
            Some(name) => fetch_partition(op, visible, name, index),
            None => partition_error(index, ErrorCode::UnknownTopicId),
        });
        let partitions = partitions.collect();
        FetchedGroupTopic { name: topic.name, topic_id: topic.topic_id, partitions }
    };
    topics.into_iter().map(fetch_topic).collect()
}

/// Fetches the offset of one partition, as far as this request may see it.
fn fetch_partition(
    op: &Operation,
    visible: &VisibleOffsets,
    topic: &str,
    index: i32,
) -> FetchedGroupPartition {
    if visible.unstable.contains_key(&(topic, index)) {
        return partition_error(index, ErrorCode::UnstableOffsetCommit);
    }

    let value = match visible.older.get(&(topic, index)) {
        Some(older) => *older,
        None => visible.latest.get(op.group_id, topic, index),
    };
    partition_response(index, value.filter(|value| topic_exists(value, op.cx.image)))
}

/// Keeps the first mention of each partition. Otherwise a small request could repeat an offset's metadata
/// until memory runs out.
fn remove_duplicates(topics: &mut [RequestGroupTopic]) {
    let mut seen = BTreeMap::<_, BTreeSet<i32>>::new();
    for RequestGroupTopic { name, topic_id, partition_indexes } in topics {
        let indexes = seen.entry((&*name, *topic_id)).or_default();
        partition_indexes.retain(|index| indexes.insert(*index));
    }
}

/// Fetches every offset that the group has in an existing topic.
fn fetch_all(op: &Operation, visible: VisibleOffsets) -> Vec<FetchedGroupTopic> {
    let latest = visible.latest.of_group(op.group_id);
    let mut view: View = latest.map(|(topic, index, value)| ((topic, index), Some(value))).collect();
    view.extend(visible.older);
    view.retain(|_, value| value.is_some_and(|value| topic_exists(value, op.cx.image)));
    // The partitions without an offset are gone, so from here on `None` stands for an unstable one.
    view.extend(visible.unstable);

    let entries = Vec::from_iter(view);
    let by_topic = entries.chunk_by(|((topic, _), _), ((next_topic, _), _)| topic == next_topic);
    let topics = by_topic.filter_map(|entries| {
        let ((name, _), _) = entries[0];
        let partitions = entries.iter().map(|((_, index), value)| match value {
            Some(_) => partition_response(*index, *value),
            None => partition_error(*index, ErrorCode::UnstableOffsetCommit),
        });
        let partitions = partitions.collect();
        Some(FetchedGroupTopic { name: name.to_owned(), topic_id: op.cx.image.topic_id(name)?.0, partitions })
    });
    topics.collect()
}

/// Whether the topic that an offset was committed for still exists.
///
/// An offset outlives its topic if no coordinator was active at the deletion. It must not apply to a new
/// topic of the same name. An offset that was stored without a topic id cannot be checked, and passes.
fn topic_exists(value: &OffsetCommit, image: &Image) -> bool {
    value.topic_id == Uuid::ZERO || image.topic(TopicId(value.topic_id)).is_some()
}

/// One partition of an OffsetFetch response. A missing offset is no error: the response has -1 for it.
fn partition_response(partition_index: i32, value: Option<&OffsetCommit>) -> FetchedGroupPartition {
    FetchedGroupPartition {
        partition_index,
        committed_offset: value.map_or(-1, |value| value.offset),
        committed_leader_epoch: value.map_or(-1, |value| value.leader_epoch),
        metadata: Some(value.map(|value| value.metadata.clone()).unwrap_or_default()),
        error_code: ErrorCode::None.code(),
    }
}

fn partition_error(partition_index: i32, code: ErrorCode) -> FetchedGroupPartition {
    FetchedGroupPartition { error_code: code.code(), ..partition_response(partition_index, None) }
}

/// Handles OffsetDelete (KIP-496). A topic's offsets cannot be deleted while a member subscribes to it, or
/// while the members' subscriptions are unknown.
pub(crate) fn delete_offsets(
    op: &mut Operation,
    group: &Group,
    offsets: &mut Offsets,
    topics: &[(String, Vec<i32>)],
) -> Reply {
    let summary = group.summary().filter(|(kind, ..)| *kind != GroupType::Share);
    let (_, _, protocol_type) = summary.ok_or(ErrorCode::GroupIdNotFound)?;
    if group.has_members() && protocol_type != PROTOCOL_TYPE {
        return Err(ErrorCode::NonEmptyGroup);
    }

    let subscribed = group.subscribed_topics();
    let mut codes = Vec::new();
    let mut selected = BTreeSet::new();
    for (name, indexes) in topics {
        let partition_count =
            op.cx.image.topic_by_name(name).map_or(0, |topic| topic.partitions.len() as i32);
        let may_be_subscribed = subscribed.as_ref().is_none_or(|topics| topics.contains(name));
        for index in indexes {
            codes.push(if !(0..partition_count).contains(index) {
                ErrorCode::UnknownTopicOrPartition
            } else if may_be_subscribed {
                ErrorCode::GroupSubscribedToTopic
            } else {
                selected.insert((name.as_str(), *index));
                ErrorCode::None
            });
        }
    }

    let deleted = offsets.delete_where(op, |topic, index, _| selected.contains(&(topic, index)));
    op.cx.emit(GroupEvent::OffsetsDeleted(deleted));
    Ok(Outcome::AfterCommit(Response::Codes(codes)))
}

/// Deletes a group without members, and all of its offsets.
pub(crate) fn delete_group(op: &mut Operation, group: &mut Group, offsets: &mut Offsets) -> Reply {
    if matches!(group, Group::Absent) {
        // The tombstones of an earlier attempt may not be committed yet.
        return Ok(Outcome::AfterCommit(Response::Failed(ErrorCode::GroupIdNotFound)));
    }
    if group.has_members() {
        return Err(ErrorCode::NonEmptyGroup);
    }

    let deleted = offsets.delete_where(op, |_, _, _| true);
    op.cx.emit(GroupEvent::OffsetsDeleted(deleted));
    debug_assert!(offsets.of_group(op.group_id).next().is_none(), "no offset outlives its group");
    group.erase(op);
    Ok(Outcome::AfterCommit(Response::Done(())))
}

/// Deletes old offsets of topics that no member subscribes to, and then the group if nothing is left
/// (KIP-211). Returns the number of deleted offsets.
///
/// An offset from OffsetCommit 2 to 4 can have its own expiry time. Nothing expires in a classic group whose
/// members are not consumers, because their subscriptions are unknown.
pub(crate) fn expire(op: &mut Operation, group: &mut Group, offsets: &mut Offsets, now: WallMs) -> usize {
    // The retention counts from the commit, or from when a classic group became empty if that is later.
    let empty_since = match &*group {
        Group::Classic(classic) if classic.state == GroupState::Empty && classic.pending.is_empty() => {
            classic.state_since
        }
        // Subscriptions are incomplete during a rebalance (KAFKA-13636), and while a pattern is being
        // matched.
        Group::Classic(classic) if classic.state != GroupState::Stable => return 0,
        Group::Consumer(consumer) if consumer.patterns.values().any(Pattern::is_matching) => return 0,
        // For any other group, only the time of the commit counts.
        _ => 0,
    };
    let Some(subscribed) = group.subscribed_topics() else { return 0 };

    let now = now.0;
    let retention = op.config.retention_ms;
    let expiry = |value: &OffsetCommit| match value.expire_timestamp {
        BROKER_RETENTION => value.commit_timestamp.max(empty_since).saturating_add(retention),
        explicit => explicit,
    };

    // An open transaction keeps its partitions' offsets and the group (KAFKA-19163).
    let pending: BTreeSet<_> =
        offsets.pending.of_group(op.group_id).map(|(topic, index, _)| (topic.to_owned(), index)).collect();
    let expired = offsets.delete_where(op, |topic, index, value| {
        expiry(value) <= now && !subscribed.contains(topic) && !pending.contains(&(topic.to_owned(), index))
    });

    if !group.has_members() && pending.is_empty() && offsets.of_group(op.group_id).next().is_none() {
        group.erase(op);
    }
    expired
}
