//! Keeps the controller of a replaced host from taking its vote back while its successor restarts.
//!
//! When a voter connects with a new directory id, the leader normally takes it for a replaced disk and
//! *admits* it: it puts that id into the voter set in place of the old one. Without the check in this file,
//! which is part of the connection handshake, that could also undo a replacement:
//!
//! 1. Controller 3 fails on host A. It is started on host B with an empty directory, which the leader admits.
//! 2. Host A boots again while B restarts. The leader admits A's directory, and B has lost its vote.
//!
//! A replaced directory can be told from a new one. The voter set stored in a replaced directory lists that
//! directory's id, and the other controller has a later voter set that does not. The connection is refused
//! whichever side opens it, so the replaced controller never learns the later set, and stays recognisable.

use minikafka_model::{ControllerId, DirectoryId};
use minikafka_raft::VotersAt;

/// What a controller says about its place in the quorum when it connects.
#[derive(Debug, Clone, Copy)]
pub struct Membership<'a> {
    pub id: ControllerId,
    pub directory: DirectoryId,
    /// `host:port` of its listener.
    pub endpoint: &'a str,
    /// The newest voter set that the controller knows to be committed.
    pub voters: &'a VotersAt,
    /// The directory ids of the successors from which the operator lets this controller take its vote back,
    /// for example with `minikafka.force.registration.over`.
    pub forced_over: &'a [DirectoryId],
}

/// The error for a voter's directory that was replaced by one on another host.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "controller {id} at {endpoint:?} was replaced by the one at {successor:?}. To keep the newer directory, \
     {newer}, stop the older and keep it from starting. To keep the older, {older}, stop the newer, and start the older \
     with minikafka.force.registration.over={newer}, or with a file force-registration in its metadata directory \
     (\"Replacing a host\" in docs/operating/deploy.md)"
)]
pub struct Superseded {
    id: ControllerId,
    endpoint: String,
    successor: String,
    older: DirectoryId,
    newer: DirectoryId,
}

impl Membership<'_> {
    /// Checks that this controller has not been replaced, according to the committed voters of another.
    /// Static voters need no check, because the leader calls only their configured endpoints.
    ///
    /// # Errors
    /// This controller has a successor on another host, so the two controllers must not connect.
    pub fn check(&self, other: &VotersAt) -> Result<(), Superseded> {
        let lists_this_directory = |set: &VotersAt| set.voters.directory(self.id) == Some(self.directory);
        let has_lost_its_vote = lists_this_directory(self.voters)
            && other.offset > self.voters.offset
            && !lists_this_directory(other);

        let Some(newer) = other.voters.directory(self.id) else { return Ok(()) };
        if self.forced_over.contains(&newer) {
            return Ok(());
        }

        // At the same endpoint there is no second host: the old disk was only mounted again.
        match other.voters.endpoints().get(&self.id) {
            Some(successor) if has_lost_its_vote && successor != self.endpoint => Err(Superseded {
                id: self.id,
                endpoint: self.endpoint.to_owned(),
                successor: successor.clone(),
                older: self.directory,
                newer,
            }),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use minikafka_model::{MetadataOffset, Uuid};
    use minikafka_raft::VoterSet;

    use super::*;

    const ID: ControllerId = ControllerId(3);

    fn set(offset: i64, directory: u128, endpoint: &str) -> VotersAt {
        let voters =
            VoterSet([(ID, DirectoryId(Uuid(directory)))].into(), [(ID, endpoint.to_owned())].into());
        VotersAt { offset: MetadataOffset(offset), voters }
    }

    #[test]
    fn only_a_former_voter_with_a_successor_elsewhere_is_refused() {
        let voter = Membership {
            id: ID,
            directory: DirectoryId(Uuid(1)),
            endpoint: "a",
            voters: &set(5, 1, "a"),
            forced_over: &[DirectoryId(Uuid(7))],
        };
        assert!(voter.check(&set(9, 7, "b")).is_ok(), "the operator has named this successor");
        assert!(voter.check(&set(9, 2, "b")).is_err());
        assert!(voter.check(&set(9, 2, "a")).is_ok(), "its disk was mounted again");
        assert!(voter.check(&set(9, 1, "b")).is_ok(), "its directory has moved");
        assert!(voter.check(&set(2, 2, "b")).is_ok(), "it is the successor, and the other lags");
        assert!(
            Membership { voters: &set(5, 2, "b"), ..voter }.check(&set(9, 2, "b")).is_ok(),
            "it is still copying"
        );
    }
}
