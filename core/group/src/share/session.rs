//! A share session: what a broker remembers of one member between its ShareFetch and ShareAcknowledge
//! requests.
//!
//! As in a fetch session, the requests are numbered by an epoch, and name only the partitions that change. A
//! share session also bounds the member's locks: when it ends, its records are released.

use std::collections::BTreeSet;
use std::sync::Arc;

use minikafka_model::{ErrorCode, TopicPartition};

use super::partition::Shared;
use crate::limits::{MAX_SHARE_MEMBER_ID_BYTES, MAX_STRING_BYTES};

/// The session epoch of a fetch that opens a session, or replaces the member's earlier one.
pub const OPEN_SESSION: i32 = 0;
/// The session epoch of the last request.
pub const CLOSE_SESSION: i32 = -1;

/// The sender of a ShareFetch or ShareAcknowledge request.
#[derive(Debug, Clone)]
pub struct SessionKey {
    pub(super) group: Arc<str>,
    pub(super) member: Arc<str>,
    pub(super) connection: u64,
}

impl SessionKey {
    /// Validates the ids. `connection` is unique on this broker.
    ///
    /// # Errors
    /// INVALID_REQUEST if an id is null or too long, or the member id is empty.
    pub fn new(group: Option<&str>, member: Option<&str>, connection: u64) -> Result<SessionKey, ErrorCode> {
        let group = group.filter(|id| id.len() <= MAX_STRING_BYTES);
        let member = member.filter(|id| (1..=MAX_SHARE_MEMBER_ID_BYTES).contains(&id.len()));
        let (group, member) = group.zip(member).ok_or(ErrorCode::InvalidRequest)?;
        Ok(SessionKey { group: group.into(), member: member.into(), connection })
    }

    /// The share group.
    pub fn group(&self) -> &str {
        &self.group
    }
}

/// The partition of a session that a request is about.
#[derive(Debug, Clone, Copy)]
pub struct SessionPartition<'a> {
    /// The sender.
    pub key: &'a SessionKey,
    /// The partition.
    pub at: TopicPartition,
}

/// One member's share session. `W` identifies a waiting request.
#[derive(Debug)]
pub(super) struct Session<W> {
    /// The connection of the last request. The session ends when that connection closes.
    pub(super) connection: u64,
    /// The epoch that the next request must have, unless it opens or closes the session.
    pub(super) next_epoch: i32,
    /// The partitions that the member fetches.
    pub(super) partitions: BTreeSet<TopicPartition>,
    /// The partitions that the next response names even without records: they are new, or last had an error.
    pub(super) unreported: BTreeSet<TopicPartition>,
    /// The fetch to wake when records become available.
    pub(super) parked: Option<W>,
    /// The broker's total of acquired records when this member last got some. The member with the lowest
    /// value has waited longest, and has the next turn.
    pub(super) last_served: i64,
    /// Whether the member's fetch waits for records, and claims its turn.
    pub(super) is_queued: bool,
    /// Whether the member's fetch has left records to another member whose turn it was.
    pub(super) has_yielded: bool,
}

impl<W> Session<W> {
    pub(super) fn new(connection: u64) -> Session<W> {
        Session {
            connection,
            next_epoch: OPEN_SESSION,
            partitions: BTreeSet::new(),
            unreported: BTreeSet::new(),
            parked: None,
            last_served: 0,
            is_queued: false,
            has_yielded: false,
        }
    }

    /// Makes the parked fetch, if there is one, read again.
    pub(super) fn wake_fetch(&mut self, shared: &mut Shared<W>) {
        if let Some(request) = self.parked.take() {
            shared.complete(request, ErrorCode::None);
        }
    }
}
