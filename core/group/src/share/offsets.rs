//! The delivery state that the coordinator stores for each partition of a share group.
//!
//! Every write replaces the entire state. Three numbers keep an old write from replacing a newer one: the
//! state epoch changes when the state is created or reset, the leader epoch when another leader loads it, and
//! the sequence orders the writes of one leader.

use std::collections::BTreeSet;

use minikafka_coordinator::{Outcome, SeededBug};
use minikafka_metadata::Image;
use minikafka_model::{ErrorCode, LeaderEpoch, Offset, TopicId, TopicPartition, Uuid, seeded_bug};
use minikafka_wire::consumer_offsets::SharePartitionState;
use minikafka_wire::embedded;

use super::group::ShareGroup;
use crate::consumer::partitions::Partition;
use crate::message::Response;
use crate::operation::{Operation, Reply};
use crate::record::Key;

/// What a partition leader requests from the coordinator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StateRequest {
    /// Fences earlier leaders and returns the state.
    Load {
        /// The epoch of the sender.
        leader_epoch: LeaderEpoch,
        /// The start offset if there is no state yet. It is negative while the sender cannot tell.
        initial_offset: Offset,
    },
    /// Replaces the state.
    Write(SharePartitionState),
}

/// A share group's progress in one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShareOffset {
    /// Every record below it has been accepted, rejected or archived.
    pub start_offset: Offset,
    /// How many offsets above it are too.
    pub settled: i64,
    /// The epoch of the leader that last loaded the state.
    pub leader_epoch: LeaderEpoch,
}

impl ShareGroup {
    pub(crate) fn serve_state(
        &mut self,
        op: &mut Operation,
        at: TopicPartition,
        request: StateRequest,
    ) -> Reply {
        let key = (at.topic.0, at.partition.0);
        match request {
            StateRequest::Load { leader_epoch, initial_offset } => {
                let state = match self.states.get(&key) {
                    Some(old) if old.leader_epoch > leader_epoch.0 => {
                        return Err(ErrorCode::FencedLeaderEpoch);
                    }
                    Some(old) => old.clone(),
                    None if initial_offset.0 < 0 => return Err(ErrorCode::OffsetNotAvailable),
                    None if self.subscribes_to(at.topic, op.cx.image) => new_state(op, initial_offset),
                    None => return Err(ErrorCode::UnknownTopicOrPartition),
                };
                // The write also proves that this coordinator has not been deposed.
                let state = SharePartitionState { leader_epoch: leader_epoch.0, ..state };
                self.store(op, key, state.clone())?;
                Ok(Outcome::AfterCommit(Response::ShareState(Some(state))))
            }
            StateRequest::Write(new) => {
                let old = self.states.get(&key).filter(|old| old.state_epoch == new.state_epoch);
                let old = old.ok_or(ErrorCode::FencedStateEpoch)?;
                let is_fenced = new.leader_epoch < old.leader_epoch;
                seeded_bug!(op.cx.seeded, ShareWriteNotFenced => let is_fenced = false);
                if is_fenced {
                    return Err(ErrorCode::FencedLeaderEpoch);
                }
                if new.sequence > old.sequence {
                    self.store(op, key, new)?;
                }
                Ok(Outcome::AfterCommit(Response::ShareState(None)))
            }
        }
    }

    fn subscribes_to(&self, topic: TopicId, image: &Image) -> bool {
        image.topic_name(topic).is_some_and(|name| self.subscribed_topics().contains(&name.to_string()))
    }

    fn store(
        &mut self,
        op: &mut Operation,
        key: Partition,
        new: SharePartitionState,
    ) -> Result<(), ErrorCode> {
        // Leaders retry, so a log that cannot commit would grow without end.
        if op.cx.stalled {
            return Err(ErrorCode::CoordinatorNotAvailable);
        }
        let value = embedded::encode(&new, 0, true).map_err(|_| ErrorCode::InvalidRequest)?;
        op.check_size(value.len())?;
        op.write_encoded(Key::SharePartition(key), Ok(Some(value)));
        self.states.insert(key, new);
        Ok(())
    }

    /// Lists every partition of the existing topics that the group has read or subscribes to.
    pub(crate) fn offsets(&self, image: &Image) -> Vec<(TopicPartition, Option<ShareOffset>)> {
        let mut topics: BTreeSet<TopicId> = self.states.keys().map(|(id, _)| TopicId(*id)).collect();
        topics.extend(self.subscribed_topics().into_iter().filter_map(|name| image.topic_id(name)));
        let offset = |state: &SharePartitionState| ShareOffset {
            start_offset: Offset(state.start_offset),
            settled: state
                .ranges
                .iter()
                .filter(|it| it.settled)
                .map(|it| it.end_offset - it.first_offset)
                .sum(),
            leader_epoch: LeaderEpoch(state.leader_epoch.max(0)),
        };
        let partitions = topics.into_iter().filter_map(|id| image.topic(id)).flat_map(|topic| {
            topic.partitions.keys().map(|index| TopicPartition { topic: topic.id, partition: *index })
        });
        partitions.map(|at| (at, self.states.get(&(at.topic.0, at.partition.0)).map(offset))).collect()
    }

    /// Forgets all deliveries, and starts again at the given offsets.
    pub(crate) fn reset(&mut self, op: &mut Operation, offsets: Vec<(TopicPartition, Offset)>) -> Reply {
        self.require_empty()?;
        for (at, offset) in offsets {
            let state = new_state(op, offset);
            self.store(op, (at.topic.0, at.partition.0), state)?;
        }
        Ok(Outcome::AfterCommit(Response::Done(())))
    }

    pub(crate) fn delete_offsets(&mut self, op: &mut Operation, topics: &[TopicId]) -> Reply {
        self.require_empty()?;
        let stored: BTreeSet<Uuid> = self.states.keys().map(|(id, _)| *id).collect();
        let code = |id: &TopicId| match stored.contains(&id.0) {
            true => ErrorCode::None,
            false => ErrorCode::UnknownTopicOrPartition,
        };
        let selected: BTreeSet<Uuid> = topics.iter().map(|id| id.0).collect();
        self.delete_states(op, |id| selected.contains(id));
        Ok(Outcome::AfterCommit(Response::Codes(topics.iter().map(code).collect())))
    }

    pub(crate) fn delete_states(&mut self, op: &mut Operation, of_topic: impl Fn(&Uuid) -> bool) {
        for (key, _) in self.states.extract_if(.., |(id, _), _| of_topic(id)) {
            op.tombstone(Key::SharePartition(key));
        }
    }

    fn require_empty(&self) -> Result<(), ErrorCode> {
        if self.members.is_empty() { Ok(()) } else { Err(ErrorCode::NonEmptyGroup) }
    }
}

/// The offset of its first record is a state epoch that no earlier state has had, even a deleted one.
fn new_state(op: &Operation, start: Offset) -> SharePartitionState {
    SharePartitionState {
        state_epoch: op.cx.next_offset().0,
        leader_epoch: -1,
        start_offset: start.0,
        ..SharePartitionState::default()
    }
}
