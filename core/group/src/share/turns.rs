//! Lets the waiting fetches of a share group take turns.
//!
//! Only so many records of a partition can be in flight. Without turns, one member could get all of them:
//!
//! 1. Member `a` holds every lock, and the fetch of `b` waits.
//! 2. The next fetch of `a` acknowledges those records, which wakes `b`.
//! 3. The fetch of `a` is already running, and acquires the next records first.
//!
//! So a fetch that has found nothing is *queued*, and a member that was served more recently *yields* to it
//! by not acquiring records of that partition.
//!
//! Queueing only decides the order. To be woken, every fetch is also *parked*: it leaves a request in its
//! session, which is completed when the fetch should read again.

use super::leader::ShareLeader;
use super::session::{SessionKey, SessionPartition};

impl<W> ShareLeader<W> {
    /// Parks `request` until the fetch should read again. Call it before reading, so that no change is missed
    /// in between. Returns false if the session has ended or moved to another connection.
    pub fn park(&mut self, key: &SessionKey, request: W) -> bool {
        let Some(session) = self.session(key).filter(|session| session.connection == key.connection) else {
            return false;
        };
        session.parked = Some(request);
        true
    }

    /// Makes members that were served more recently yield to this one, until [`ShareLeader::dequeue`].
    pub fn enqueue(&mut self, key: &SessionKey) {
        if let Some(session) = self.session(key) {
            session.is_queued = true;
        }
    }

    /// Ends the wait of a fetch. All fetches of the group that have yielded are woken, to try for their turn.
    pub fn dequeue(&mut self, key: &SessionKey) {
        let Some(group) = self.groups.get_mut(&key.group) else { return };
        for (member, session) in &mut group.sessions {
            if *member == key.member {
                session.is_queued = false;
            }
            if session.has_yielded {
                session.has_yielded = false;
                session.wake_fetch(&mut self.shared);
            }
        }
    }

    /// Whether the member may acquire records now. It must yield while another member is queued for the
    /// partition and was served less recently.
    ///
    /// The caller sets `overtake` when those members have not used their turn in time. They then lose their
    /// place in the queue until their next fetch, and the result is true.
    pub fn take_turn(&mut self, target: SessionPartition, overtake: bool) -> bool {
        let SessionPartition { key, at } = target;
        let Some(group) = self.groups.get_mut(&key.group) else { return true };
        let last_served = group.sessions.get(&key.member).map_or(0, |session| session.last_served);
        let mut ahead = group.sessions.values_mut().filter(|other| {
            other.is_queued && other.last_served < last_served && other.partitions.contains(&at)
        });

        if overtake {
            for session in ahead {
                session.is_queued = false;
            }
            return true;
        }

        let must_yield = ahead.next().is_some();
        if must_yield && let Some(session) = self.session(key) {
            session.has_yielded = true;
        }
        !must_yield
    }
}
