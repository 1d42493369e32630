//! Computes the changes that a broker must make to its replicas after a metadata update.

use std::collections::BTreeMap;
use std::sync::Arc;

use minikafka_model::{BrokerId, TopicPartition};

use crate::delta::Delta;
use crate::image::Image;
use crate::partition::PartitionState;

/// A local replica and its current metadata.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LocalReplica {
    /// The name of its topic.
    pub topic: Arc<str>,
    pub state: Arc<PartitionState>,
    /// Whether this broker had no replica of the partition before.
    pub is_new: bool,
    /// Whether the leader epoch increased (always true for a new replica). If so, a leader starts a new epoch
    /// and a follower restarts fetching. Otherwise only fields such as the ISR or replica list changed.
    pub leader_epoch_rose: bool,
}

/// The changes to a broker's replicas. The broker applies them in the order of the fields.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LocalPlan {
    /// Replicas no longer assigned to this broker, with their topic names. Stop them and delete their files.
    pub delete: BTreeMap<TopicPartition, Arc<str>>,
    /// Partitions that changed and are led by this broker.
    pub lead: BTreeMap<TopicPartition, LocalReplica>,
    /// Partitions that changed and that this broker follows. If a partition has no leader, its log stays as
    /// it is and nothing is fetched.
    pub follow: BTreeMap<TopicPartition, LocalReplica>,
}

impl LocalPlan {
    /// Whether there is nothing to do.
    pub fn is_empty(&self) -> bool {
        self.delete.is_empty() && self.lead.is_empty() && self.follow.is_empty()
    }
}

/// Computes what broker `me` must do about the changes in `delta`. `new` is the image after those changes.
pub fn local_plan(new: &Image, delta: &Delta, me: BrokerId) -> LocalPlan {
    let mut plan = LocalPlan::default();
    for (id, topic) in &delta.topics_deleted {
        for (index, state) in &topic.partitions {
            if state.replicas.contains(&me) {
                let at = TopicPartition { topic: *id, partition: *index };
                plan.delete.insert(at, Arc::clone(&topic.name));
            }
        }
    }

    for (at, change) in &delta.partitions {
        let Some(name) = new.topic_name(at.topic) else { continue };
        let was_mine = change.before.as_ref().is_some_and(|before| before.replicas.contains(&me));
        let is_mine = change.after.replicas.contains(&me);
        if !is_mine {
            if was_mine {
                plan.delete.insert(*at, Arc::clone(name));
            }
            continue;
        }

        let replica = LocalReplica {
            topic: Arc::clone(name),
            state: Arc::clone(&change.after),
            is_new: !was_mine,
            leader_epoch_rose: !was_mine || change.leader_epoch_rose(),
        };
        let list = if change.after.leader == Some(me) { &mut plan.lead } else { &mut plan.follow };
        list.insert(*at, replica);
    }
    plan
}
