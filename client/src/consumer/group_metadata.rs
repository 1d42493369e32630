//! Connects a consumer with the transaction that commits its offsets.

use std::fmt;

use minikafka_model::ErrorCode;

use super::positions::Positions;
use crate::coordinator::{Commit, Commits, Identity, Offsets, TopicIds};
use crate::error::Error;

/// Identifies the consumer whose offsets a transaction commits. A member of a group gets it from
/// [`Group::metadata`](crate::Group::metadata).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupMetadata {
    pub(crate) group: String,
    member: Option<Member>,
}

/// A consumer's membership in its group, at the time when the metadata was taken.
#[derive(Clone)]
struct Member {
    identity: Identity,
    positions: Positions,
    /// The consumer's count of revocations at that time. The transaction cannot commit an offset for a
    /// partition that is revoked later.
    revocations: u64,
}

impl GroupMetadata {
    /// Identifies a consumer with manually assigned partitions that stores its offsets in `group`.
    pub fn new(group: impl Into<String>) -> GroupMetadata {
        GroupMetadata { group: group.into(), member: None }
    }

    pub(crate) fn of_member(group: String, identity: Identity, positions: Positions) -> GroupMetadata {
        let revocations = positions.table().revocations.count();
        GroupMetadata { group, member: Some(Member { identity, positions, revocations }) }
    }

    pub(crate) fn identity(&self) -> Option<&Identity> {
        self.member.as_ref().map(|member| &member.identity)
    }

    /// Turns the application's offsets into commits. For a member, it adds the topic ids and leader epochs
    /// that the consumer knows.
    pub(crate) fn commits_of(&self, offsets: &Offsets) -> Commits {
        match &self.member {
            Some(member) => member.positions.commits_of(offsets),
            None => Commit::all_of(offsets, &TopicIds::new()),
        }
    }

    /// Fails if a partition in `offsets` was revoked, truncated or recreated since this metadata was taken.
    pub(crate) fn check_not_revoked(&self, offsets: &Offsets) -> Result<(), Error> {
        let Some(Member { positions, revocations, .. }) = &self.member else { return Ok(()) };
        let table = positions.table();
        let revoked = offsets.keys().find(|key| table.revocations.is_revoked_since(*revocations, key));
        let Some((topic, partition)) = revoked else { return Ok(()) };

        let message =
            format!("{topic}-{partition} was revoked during the transaction, truncated or recreated");
        Err(Error::local(format!("group {}", self.group), ErrorCode::IllegalGeneration, message))
    }
}

impl PartialEq for Member {
    fn eq(&self, other: &Member) -> bool {
        self.identity == other.identity
            && self.revocations == other.revocations
            && std::sync::Arc::ptr_eq(&self.positions.signals, &other.positions.signals)
    }
}

impl Eq for Member {}

impl fmt::Debug for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.identity.fmt(f)
    }
}
