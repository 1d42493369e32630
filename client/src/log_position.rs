//! An offset, together with the topic id and the leader epoch that say which record it names.
//!
//! A bare offset can name two different records. A recreated topic starts again at offset 0 under a new id,
//! and after an unclean election a later leader epoch reuses the offsets of the truncated records. So every
//! offset that the client fetches from, rewinds to or commits is a [`LogPosition`].

use minikafka_model::{LeaderEpoch, Offset, TopicId};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LogPosition {
    /// The topic's id. It is `None` until a broker has confirmed the topic, and on brokers without ids.
    pub(crate) topic_id: Option<TopicId>,
    pub(crate) offset: Offset,
    /// The leader epoch of the record before `offset`, or of a later record that was read. It is `None` if no
    /// such record was read.
    pub(crate) leader_epoch: Option<LeaderEpoch>,
}

impl LogPosition {
    /// A position without a topic id or epoch. It refers to whichever topic has the name at present.
    pub(crate) const fn unconfirmed(offset: Offset) -> LogPosition {
        LogPosition { topic_id: None, offset, leader_epoch: None }
    }

    /// Another position in the same topic.
    pub(crate) const fn moved_to(self, offset: Offset, leader_epoch: Option<LeaderEpoch>) -> LogPosition {
        LogPosition { offset, leader_epoch, ..self }
    }

    /// Whether the position's topic id differs from `id`. Returns `false` if either id is unknown.
    pub(crate) fn is_of_another_topic(self, id: Option<TopicId>) -> bool {
        self.topic_id.zip(id).is_some_and(|(ours, other)| ours != other)
    }

    /// Fills in the topic id if the position has none. Returns `None` if the position has a different id.
    pub(crate) fn in_topic(self, id: Option<TopicId>) -> Option<LogPosition> {
        if self.is_of_another_topic(id) {
            return None;
        }
        Some(LogPosition { topic_id: self.topic_id.or(id), ..self })
    }
}
