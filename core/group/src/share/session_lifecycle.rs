//! Opens, changes and closes the share sessions of a broker.
//!
//! Each ShareFetch and ShareAcknowledge request begins with [`ShareLeader::enter`]. A session has no timeout.
//! It ends when the member closes it or disconnects, and other members can then acquire its records without
//! waiting for the locks to expire.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use minikafka_model::{ErrorCode, Mono, TopicPartition};

use super::leader::{Group, ShareLeader};
use super::session::{CLOSE_SESSION, OPEN_SESSION, Session, SessionKey};
use crate::limits::MAX_SHARE_SESSION_PARTITIONS;

impl<W> ShareLeader<W> {
    /// Checks and advances the epoch of a session, or opens one. A member that opens its session again keeps
    /// its locks. After [`CLOSE_SESSION`], apply the acknowledgements and call [`ShareLeader::close`].
    ///
    /// # Errors
    /// Returns an error if the session is missing, expects another epoch or would exceed `max_sessions`.
    pub fn enter(&mut self, now: Mono, key: &SessionKey, epoch: i32) -> Result<(), ErrorCode> {
        if epoch == OPEN_SESSION && self.session(key).is_none() {
            self.create_session(key)?;
        }

        let session = self.session(key).ok_or(ErrorCode::ShareSessionNotFound)?;
        if ![OPEN_SESSION, CLOSE_SESSION, session.next_epoch].contains(&epoch) {
            return Err(ErrorCode::InvalidShareSessionEpoch);
        }
        session.connection = key.connection;
        // The epoch wraps around to 1, because 0 opens a session.
        session.next_epoch = epoch.checked_add(1).unwrap_or(1);

        // An opening fetch names all of its partitions, so those of the earlier session are forgotten.
        if epoch == OPEN_SESSION {
            let forgotten = Vec::from_iter(session.partitions.iter().copied());
            self.change_session(now, key, &[], &forgotten)?;
        }
        Ok(())
    }

    fn create_session(&mut self, key: &SessionKey) -> Result<(), ErrorCode> {
        if self.sessions >= self.max_sessions {
            return Err(ErrorCode::ShareSessionLimitReached);
        }

        let new_group = || Group { sessions: BTreeMap::new(), partitions: BTreeMap::new() };
        let group = self.groups.entry(Arc::clone(&key.group)).or_insert_with(new_group);
        let replaced = group.sessions.insert(Arc::clone(&key.member), Session::new(key.connection));
        debug_assert!(replaced.is_none(), "a member has one session on a broker");
        self.sessions += 1;
        Ok(())
    }

    /// Adds partitions to a session and removes others, and returns all that it now has. A partition need not
    /// exist or be led here, because the client's metadata may be newer.
    ///
    /// # Errors
    /// Returns an error if the session is missing, or if the broker's sessions would have too many
    /// partitions. In the latter case this session is closed.
    pub fn change_session(
        &mut self,
        now: Mono,
        key: &SessionKey,
        added: &[TopicPartition],
        forgotten: &[TopicPartition],
    ) -> Result<Vec<TopicPartition>, ErrorCode> {
        let group = self.groups.get_mut(&key.group).ok_or(ErrorCode::ShareSessionNotFound)?;
        let session = group.sessions.get_mut(&key.member).ok_or(ErrorCode::ShareSessionNotFound)?;
        let before = session.partitions.len();

        for at in added {
            let is_new = session.partitions.insert(*at);
            if is_new {
                session.unreported.insert(*at);
                // Before this member joined, the group may have been empty and its offsets reset.
                if let Some(partition) = group.partitions.get_mut(at) {
                    partition.revalidate();
                }
            }
        }
        for at in forgotten {
            session.partitions.remove(at);
            session.unreported.remove(at);
        }
        self.session_partitions = self.session_partitions + session.partitions.len() - before;
        let partitions = Vec::from_iter(session.partitions.iter().copied());

        // This drops the state of a forgotten partition if it is idle and no other session fetches it.
        for at in forgotten {
            self.refresh(now, &key.group, *at);
        }

        if self.session_partitions > MAX_SHARE_SESSION_PARTITIONS {
            self.close(now, key);
            return Err(ErrorCode::ShareSessionLimitReached);
        }
        Ok(partitions)
    }

    /// Returns the partitions that a fetch's response names even if they have neither records nor an error:
    /// those that are new in the session, and those that failed last time. `failed` are the ones that fail
    /// now.
    pub fn take_unreported(
        &mut self,
        key: &SessionKey,
        failed: impl Iterator<Item = TopicPartition>,
    ) -> BTreeSet<TopicPartition> {
        let Some(session) = self.session(key) else { return BTreeSet::new() };
        let failed = failed.filter(|at| session.partitions.contains(at)).collect();
        std::mem::replace(&mut session.unreported, failed)
    }

    /// Ends a session, and releases the member's records.
    pub fn close(&mut self, now: Mono, key: &SessionKey) {
        let Some(group) = self.groups.get_mut(&key.group) else { return };
        let Some(mut session) = group.sessions.remove(&key.member) else { return };
        self.sessions -= 1;
        self.session_partitions -= session.partitions.len();
        session.wake_fetch(&mut self.shared);

        // The member may also hold locks in partitions that its session has forgotten.
        for at in Vec::from_iter(group.partitions.keys().copied()) {
            self.update(now, &key.group, at, |partition, shared| {
                partition.release_locks_of(&key.member, &mut shared.counts);
            });
        }
        self.drop_if_unused(&key.group);

        debug_assert!(
            self.sessions > 0 || self.session_partitions == 0,
            "only the partitions of open sessions count towards the limit"
        );
    }

    /// Closes the sessions of a connection that has ended.
    pub fn disconnect(&mut self, now: Mono, connection: u64) {
        let mut keys = Vec::new();
        for (id, group) in &self.groups {
            for (member, session) in &group.sessions {
                if session.connection == connection {
                    keys.push(SessionKey { group: Arc::clone(id), member: Arc::clone(member), connection });
                }
            }
        }

        for key in &keys {
            self.close(now, key);
        }
    }
}
