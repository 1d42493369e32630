//! The delivery state that the coordinator stores for each partition of a share group: the start offset, and
//! which records above it were delivered before or are *settled* (never to be delivered again). The
//! partition's leader loads and writes this state, and administrators can list, reset and delete it.
//!
//! A leader always sends the entire state. Three numbers keep an old write from replacing a newer one: the
//! state epoch changes when the state is created or reset, the leader epoch when another leader loads it, and
//! the sequence orders the writes of one leader.
//!
//! A topic is *known* to the group from its first subscription or reset. Each partition of a known topic is
//! of one of three kinds. An *unstarted* partition existed when the group first subscribed, or was reset to
//! -1, and no leader has resolved its start offset yet. An *added* partition was created later.
//!
//! | Kind | Listed in | The group starts at |
//! |---|---|---|
//! | With a state | `states` | The stored start offset |
//! | Unstarted | Only `unstarted` | `share.auto.offset.reset`, as the leader resolves it |
//! | Added | Neither | Offset 0 |

use std::collections::BTreeSet;

use minikafka_coordinator::{Outcome, SeededBug};
use minikafka_metadata::Image;
use minikafka_model::{ErrorCode, LeaderEpoch, Offset, TopicId, TopicPartition, Uuid, seeded_bug};
use minikafka_wire::consumer_offsets::SharePartitionState;

use super::group::ShareGroup;
use crate::consumer::partitions::Partition;
use crate::message::Response;
use crate::operation::{Operation, Reply};

/// The error for a state that the offsets topic cannot hold. Retrying the write cannot succeed.
///
/// A state has at most 400 kB, so this error occurs only with a small `internal.segment.bytes`, or a
/// coordinator of release 0.2.0 with a small `max.message.bytes`. Acknowledgements then fail at once, and the
/// leader logs a warning. Deliveries go on, and the state is stored when it has shrunk.
pub const STATE_TOO_LARGE: ErrorCode = ErrorCode::UnknownServerError;

/// What a partition leader requests from the coordinator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StateRequest {
    /// Fences earlier leaders and returns the state.
    Load {
        /// The epoch of the sender.
        leader_epoch: LeaderEpoch,
        /// The start offset to use if there is no state yet. Negative if the sender has not resolved it.
        initial_offset: Offset,
    },
    /// Replaces the state.
    Write(SharePartitionState),
}

/// A share group's progress in one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShareOffset {
    /// The start offset: every record below it has been accepted, rejected or archived.
    pub start_offset: Offset,
    /// How many offsets above the start offset have also been accepted, rejected or archived.
    pub settled: i64,
    /// The epoch of the leader that last loaded the state.
    pub leader_epoch: LeaderEpoch,
}

impl ShareOffset {
    fn of(state: &SharePartitionState) -> ShareOffset {
        let settled = state.ranges.iter().filter(|range| range.settled);
        ShareOffset {
            start_offset: Offset(state.start_offset),
            settled: settled.map(|range| range.end_offset - range.first_offset).sum(),
            // A state that no leader has loaded has epoch -1, which is reported as 0.
            leader_epoch: LeaderEpoch(state.leader_epoch.max(0)),
        }
    }
}

impl ShareGroup {
    /// Serves a request of the partition's leader.
    pub(crate) fn serve_state(
        &mut self,
        op: &mut Operation,
        at: TopicPartition,
        request: StateRequest,
    ) -> Reply {
        let key = key_of(at);
        match request {
            StateRequest::Load { leader_epoch, initial_offset } => {
                self.load_state(op, key, leader_epoch, initial_offset)
            }
            StateRequest::Write(new) => self.write_state(op, key, new),
        }
    }

    /// Returns a partition's state to its leader. An unstarted partition gets a new state at
    /// `initial_offset`. The state is first stored with the sender's epoch, so that no earlier leader can
    /// change it any more.
    fn load_state(
        &mut self,
        op: &mut Operation,
        key: Partition,
        leader_epoch: LeaderEpoch,
        initial_offset: Offset,
    ) -> Reply {
        // The partition may be newer than the group's last heartbeat.
        self.follow_topics(op);

        let state = match self.delivery_state(key) {
            Some(old) if old.leader_epoch > leader_epoch.0 => return Err(ErrorCode::FencedLeaderEpoch),
            Some(old) => old.clone(),
            None if !self.unstarted.contains(&key) => return Err(ErrorCode::UnknownTopicOrPartition),
            None if initial_offset.0 < 0 => return Err(ErrorCode::OffsetNotAvailable),
            None => new_state(op, initial_offset),
        };

        // Write the state even if it is unchanged. The response waits for that record to commit. A deposed
        // coordinator cannot commit it, so a leader never gets stale state.
        let state = SharePartitionState { leader_epoch: leader_epoch.0, ..state };
        self.store(op, key, state.clone())?;
        Ok(Outcome::AfterCommit(Response::ShareState(Some(state))))
    }

    /// Replaces the state, unless it was reset or a later leader has loaded it. Without the latter check:
    ///
    /// 1. Leader 2 takes over, and loads a state in which record `x` is available.
    /// 2. Leader 1 does not know that yet. It stores `x` as accepted, and confirms that to a member.
    /// 3. Leader 2 delivers `x` again.
    fn write_state(&mut self, op: &mut Operation, key: Partition, new: SharePartitionState) -> Reply {
        let old = self.delivery_state(key).filter(|old| old.state_epoch == new.state_epoch);
        let old = old.ok_or(ErrorCode::FencedStateEpoch)?;
        let is_fenced = new.leader_epoch < old.leader_epoch;
        seeded_bug!(op.cx.seeded, ShareWriteNotFenced => let is_fenced = false);
        if is_fenced {
            return Err(ErrorCode::FencedLeaderEpoch);
        }

        // Each write has the entire state, so a write with an old sequence is already included in the stored
        // one. It succeeds without a new record.
        if new.sequence > old.sequence {
            self.store(op, key, new)?;
        }
        Ok(Outcome::AfterCommit(Response::ShareState(None)))
    }

    fn delivery_state(&self, key: Partition) -> Option<&SharePartitionState> {
        self.states.get(&key).map(|stored| &stored.state)
    }

    /// The topics that the group has subscribed to or was reset in, unless their offsets were deleted since.
    fn known_topics(&self) -> BTreeSet<Uuid> {
        self.states.keys().chain(&self.unstarted).map(|(id, _)| *id).collect()
    }

    /// All partitions that the known topics have in the metadata.
    fn known_partitions(&self, image: &Image) -> impl Iterator<Item = TopicPartition> {
        self.known_topics().into_iter().filter_map(|id| image.topic(TopicId(id))).flat_map(|topic| {
            topic.partitions.keys().map(|index| TopicPartition { topic: topic.id, partition: *index })
        })
    }

    /// Whether a partition of a known topic is new to the group.
    fn is_added(&self, key: Partition) -> bool {
        !self.states.contains_key(&key) && !self.unstarted.contains(&key)
    }

    /// Decides where the group starts in subscribed partitions that are new to it. Returns whether
    /// `unstarted` has changed.
    ///
    /// The partitions of a new topic become unstarted, so that `share.auto.offset.reset` applies. A partition
    /// that was added to a known topic starts at offset 0 instead, because `latest` would skip whatever is
    /// written before the first fetch (KAFKA-20742).
    pub(super) fn initialize_partitions(&mut self, op: &mut Operation) -> bool {
        let image = op.cx.image;
        let known = self.known_topics();
        let subscribed = self.subscribed_topics().into_iter();
        let topics = Vec::from_iter(subscribed.filter_map(|name| image.topic_by_name(name)));

        let mut has_changed = false;
        for topic in topics {
            for key in topic.partitions.keys().map(|index| (topic.id.0, index.0)) {
                if !known.contains(&topic.id.0) {
                    has_changed |= self.unstarted.insert(key);
                } else if self.is_added(key) {
                    self.start_at(op, key, Offset(0));
                }
            }
        }
        has_changed
    }

    /// Stores a state without deliveries. Its new state epoch fences writes based on an earlier state.
    fn start_at(&mut self, op: &mut Operation, key: Partition, offset: Offset) {
        let state = new_state(op, offset);
        self.states.entry(key).or_default().replace(op, key, state);
    }

    /// Stores a leader's state, unless the log is stalled or cannot hold it.
    fn store(
        &mut self,
        op: &mut Operation,
        key: Partition,
        new: SharePartitionState,
    ) -> Result<(), ErrorCode> {
        refuse_if_stalled(op)?;
        // Only the segment size limits this record, and not `max.message.bytes`. The limit on records in
        // flight already bounds the state, and members cannot tell how large their acknowledgements will make
        // it.
        if !op.fits_segment(&new) {
            return Err(STATE_TOO_LARGE);
        }

        self.states.entry(key).or_default().update(op, key, new);
        Ok(())
    }

    /// The start offsets of all but the unstarted partitions.
    pub(crate) fn start_offsets(&self, image: &Image) -> impl Iterator<Item = (Partition, i64)> {
        self.known_partitions(image).filter_map(|at| {
            let key = key_of(at);
            match self.delivery_state(key) {
                Some(state) => Some((key, state.start_offset)),
                None if self.is_added(key) => Some((key, 0)),
                None => None,
            }
        })
    }

    /// Lists the progress in each partition of the known topics, with `None` for an unstarted partition.
    ///
    /// As in Kafka, an added partition is left out until a member subscribes. minikafka's own commands and
    /// the web UI count its records at once.
    pub(crate) fn offsets(&self, image: &Image) -> Vec<(TopicPartition, Option<ShareOffset>)> {
        let partitions = self.known_partitions(image).filter(|at| !self.is_added(key_of(*at)));
        partitions.map(|at| (at, self.delivery_state(key_of(at)).map(ShareOffset::of))).collect()
    }

    /// Handles AlterShareGroupOffsets: forgets the deliveries in these partitions, and starts again at the
    /// given offsets. An offset of -1 stands for `share.auto.offset.reset`.
    pub(crate) fn reset(&mut self, op: &mut Operation, offsets: Vec<(TopicPartition, Offset)>) -> Reply {
        self.require_empty()?;
        refuse_if_stalled(op)?;

        let is_any_unstarted = offsets.iter().any(|(_, offset)| offset.0 < 0);
        for (at, offset) in offsets {
            let key = key_of(at);
            if offset.0 >= 0 {
                self.start_at(op, key, offset);
                continue;
            }
            self.unstarted.insert(key);
            if let Some(stored) = self.states.remove(&key) {
                stored.delete(op, key);
            }
        }

        // The group's own record lists the unstarted partitions.
        if is_any_unstarted {
            self.store_metadata(op);
        }
        Ok(Outcome::AfterCommit(Response::Done(())))
    }

    /// DeleteShareGroupOffsets: makes an empty group forget topics. The response has a code for each.
    pub(crate) fn delete_offsets(&mut self, op: &mut Operation, topics: &[TopicId]) -> Reply {
        self.require_empty()?;

        let known = self.known_topics();
        let code = |id: &TopicId| {
            if known.contains(&id.0) { ErrorCode::None } else { ErrorCode::UnknownTopicOrPartition }
        };

        let selected: BTreeSet<Uuid> = topics.iter().map(|id| id.0).collect();
        self.delete_states(op, |id| selected.contains(id));
        Ok(Outcome::AfterCommit(Response::Codes(topics.iter().map(code).collect())))
    }

    /// Deletes the states and the unstarted partitions of the selected topics, which are then no longer
    /// known.
    pub(crate) fn delete_states(&mut self, op: &mut Operation, of_topic: impl Fn(&Uuid) -> bool) {
        for (key, stored) in self.states.extract_if(.., |(id, _), _| of_topic(id)) {
            stored.delete(op, key);
        }

        let removed = self.unstarted.extract_if(.., |(id, _)| of_topic(id)).count();
        if removed > 0 {
            self.store_metadata(op);
        }
    }

    fn require_empty(&self) -> Result<(), ErrorCode> {
        if self.members.is_empty() { Ok(()) } else { Err(ErrorCode::NonEmptyGroup) }
    }
}

fn key_of(at: TopicPartition) -> Partition {
    (at.topic.0, at.partition.0)
}

/// Refuses a write while the high watermark is stuck. Senders retry, so the log would grow without end.
fn refuse_if_stalled(op: &Operation) -> Result<(), ErrorCode> {
    if op.cx.stalled { Err(ErrorCode::CoordinatorNotAvailable) } else { Ok(()) }
}

/// Creates a state that no leader has loaded. Its state epoch is the offset that its first record will get in
/// the coordinator's log. No earlier state has had that epoch, not even a deleted one.
fn new_state(op: &Operation, start: Offset) -> SharePartitionState {
    SharePartitionState {
        state_epoch: op.cx.next_offset().0,
        leader_epoch: -1,
        start_offset: start.0,
        ..SharePartitionState::default()
    }
}
