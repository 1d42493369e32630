//! A member of a consumer group (KIP-848). It has three parts, which change at different times and have one
//! record each in `__consumer_offsets`:
//!
//! | Part | Record | Content |
//! |---|---|---|
//! | `metadata` | `MEMBER` | What the client has sent: its subscription and settings |
//! | `target` | `TARGET` | The partitions that the assignor wants it to have |
//! | `progress` | `CURRENT` | Its epoch and the partitions that it has now: Kafka's "current assignment" |

use std::collections::BTreeMap;

use bytes::Bytes;
use minikafka_metadata::Image;
use minikafka_model::Mono;
use minikafka_model::config::GroupKey;
use minikafka_wire::consumer_group_heartbeat::TopicPartitions;
use minikafka_wire::consumer_offsets::{CurrentAssignment, HeldPartitions, MemberMetadata, TargetAssignment};
use minikafka_wire::{consumer_protocol, embedded};

use super::partitions::{Partition, Partitions, by_id, named};
use crate::config::millis;
use crate::operation::Operation;
use crate::record::{CURRENT, Key, MEMBER, TARGET};
use crate::session::{Instance, Session};

/// The member epoch with which a member joins.
pub(super) const JOIN: i32 = 0;
/// The member epoch with which a member leaves.
pub(super) const LEAVE: i32 = -1;
/// The member epoch with which a static member leaves but keeps its partitions. The member stays at this
/// epoch until it returns.
pub(super) const STATIC_LEAVE: i32 = -2;

/// The `State` in the record of a member that has reached its target.
const STABLE: i8 = 0;
/// The `State` of a member that must revoke partitions.
const UNREVOKED: i8 = 1;
/// The `State` of a member that waits for others to revoke partitions.
const UNRELEASED: i8 = 2;

/// Partitions with the member epoch at which each was assigned.
pub(super) type Held = BTreeMap<Partition, i32>;

/// A member's progress towards its target assignment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    /// The member epoch. It advances to the group's assignment epoch once the member has nothing to revoke.
    pub(super) epoch: i32,
    /// The epoch before the last step, which the client still sends if it has lost the response.
    pub(super) previous_epoch: i32,
    /// The partitions that the member may read.
    pub(super) assigned: Held,
    /// Partitions that the member must give up before its epoch advances.
    pub(super) revoking: Held,
    /// Whether other members still hold a part of the target.
    pub(super) incomplete: bool,
}

impl Progress {
    /// The progress of a member that has reached `target` at `epoch`.
    pub(crate) fn stable(epoch: i32, target: &Partitions) -> Progress {
        let assigned = target.iter().map(|partition| (*partition, epoch)).collect();
        Progress { epoch, previous_epoch: epoch, assigned, ..Progress::default() }
    }

    /// Whether the member has exactly its target of this assignment epoch.
    pub(super) fn is_stable_at(&self, epoch: i32) -> bool {
        self.epoch == epoch && self.revoking.is_empty() && !self.incomplete
    }

    /// The partitions that the member may still be reading, and that no other member can be given.
    pub(crate) fn held(&self) -> impl Iterator<Item = &Partition> {
        self.assigned.keys().chain(self.revoking.keys())
    }

    /// The member epoch at which a held partition was assigned.
    pub(super) fn held_since(&self, partition: &Partition) -> Option<i32> {
        self.assigned.get(partition).or(self.revoking.get(partition)).copied()
    }

    pub(super) fn holds(&self, partition: &Partition) -> bool {
        self.held_since(partition).is_some()
    }

    pub(crate) fn from_record(record: &CurrentAssignment) -> Progress {
        // A record from before KIP-1251 has no epoch per partition, so the member epoch is used. A static
        // member that has left has a negative epoch, and gets `JOIN` instead.
        let default_epoch = record.member_epoch.max(JOIN);
        let held = |topics: &[HeldPartitions]| {
            let mut held = Held::new();
            for topic in topics {
                let mut epochs = topic.assignment_epochs.iter().flatten().copied();
                for index in &topic.partitions {
                    held.insert((topic.topic_id, *index), epochs.next().unwrap_or(default_epoch));
                }
            }
            held
        };

        Progress {
            epoch: record.member_epoch,
            previous_epoch: record.previous_member_epoch,
            assigned: held(&record.assigned_partitions),
            revoking: held(&record.partitions_pending_revocation),
            incomplete: !matches!(record.state, STABLE | UNREVOKED),
        }
    }

    pub(super) fn to_record(&self) -> CurrentAssignment {
        let topics = |held: &Held| {
            let topic = |TopicPartitions { topic_id, partitions }| {
                let epochs = partitions.iter().map(|index| held[&(topic_id, *index)]).collect();
                HeldPartitions { topic_id, partitions, assignment_epochs: Some(epochs) }
            };
            by_id(held.keys()).into_iter().map(topic).collect()
        };
        let state = if !self.revoking.is_empty() {
            UNREVOKED
        } else if self.incomplete {
            UNRELEASED
        } else {
            STABLE
        };

        CurrentAssignment {
            member_epoch: self.epoch,
            previous_member_epoch: self.previous_epoch,
            state,
            assigned_partitions: topics(&self.assigned),
            partitions_pending_revocation: topics(&self.revoking),
        }
    }
}

/// A member of a consumer group: the three stored parts, and what is only in memory.
#[derive(Debug, Default)]
pub(crate) struct Member {
    pub(crate) metadata: MemberMetadata,
    /// The member's part of the target assignment, as of the group's assignment epoch.
    pub(crate) target: Partitions,
    pub(crate) progress: Progress,
    pub(crate) session: Session,
    /// When the member must have revoked its partitions, or a classic member must have joined or synced.
    pub(crate) deadline: Option<Mono>,
    /// Whether the member has reported that it owns exactly its assigned partitions, since they last changed.
    pub(crate) has_acknowledged: bool,
}

impl Instance for Member {
    fn instance_id(&self) -> Option<&str> {
        self.metadata.instance_id.as_deref()
    }
}

impl Member {
    /// Whether the member still uses JoinGroup and SyncGroup, in a group that is migrating.
    pub(crate) fn is_classic(&self) -> bool {
        self.metadata.classic.is_some()
    }

    /// The regular expression that the member subscribes with, if any. The record stores none as `""`.
    pub(super) fn regex(&self) -> Option<&String> {
        self.metadata.subscribed_topic_regex.as_ref().filter(|regex| !regex.is_empty())
    }

    /// Restarts the session timeout. A classic member chooses its own timeout; others use the group's.
    pub(super) fn renew(&mut self, op: &mut Operation) {
        let timeout = match &self.metadata.classic {
            Some(classic) => millis(classic.session_timeout_ms),
            None => op.setting(&GroupKey::SESSION_TIMEOUT),
        };
        self.session = Session::start(op, timeout);
    }

    /// Starts the rebalance timeout unless it is running.
    pub(super) fn start_deadline(&mut self, op: &mut Operation) {
        self.deadline.get_or_insert_with(|| op.deadline(millis(self.metadata.rebalance_timeout_ms)));
    }

    /// Writes all three of the member's records.
    pub(super) fn store(&self, op: &mut Operation, id: &str) {
        op.write(Key::Item(MEMBER, id), &self.metadata);
        self.store_target(op, id);
        op.write(Key::Item(CURRENT, id), &self.progress.to_record());
    }

    /// An upper bound on the size of the values that [`Member::store`] writes for a stable member.
    pub(crate) fn stored_bytes(&self) -> Option<usize> {
        let metadata = embedded::encode(&self.metadata, 0, true).ok()?;
        let progress = embedded::encode(&self.progress.to_record(), 0, true).ok()?;
        // The target lists the same partitions as the progress, without their epochs.
        Some(metadata.len() + 2 * progress.len())
    }

    pub(super) fn store_target(&self, op: &mut Operation, id: &str) {
        op.write(Key::Item(TARGET, id), &TargetAssignment { topic_partitions: by_id(&self.target) });
    }

    /// Writes tombstones for all three of a member's records.
    pub(super) fn erase(op: &mut Operation, id: &str) {
        for kind in [CURRENT, TARGET, MEMBER] {
            op.tombstone(Key::Item(kind, id));
        }
    }

    /// Encodes partitions as the leader of a classic group would. It uses the version of the member's
    /// subscription, which the client is sure to read. Returns `None` without such a subscription.
    pub(crate) fn classic_assignment<'a>(
        &self,
        partitions: impl Iterator<Item = &'a Partition>,
        image: &Image,
    ) -> Option<Bytes> {
        let subscription = &self.metadata.classic.as_ref()?.supported_protocols.first()?.metadata;
        let version = embedded::version(subscription).ok()?.clamp(0, consumer_protocol::LATEST_VERSION);

        let sorted: Partitions = partitions.copied().collect();
        let assigned_partitions = named(by_id(&sorted), image)
            .map(|(name, topic)| consumer_protocol::TopicPartitions {
                topic: name,
                partitions: topic.partitions,
            })
            .collect();
        let assignment = consumer_protocol::Assignment { assigned_partitions, user_data: None };
        embedded::encode(&assignment, version, false).ok()
    }
}
