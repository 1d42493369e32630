//! Passes voter changes to Raft, and keeps the endpoints in the voter set current (KIP-853).
//!
//! A *static* voter set has no endpoints, and must match `controller.quorum.voters`. Once the feature level
//! allows it, the active controller stores the endpoints in the log. The set is then *dynamic*, and voters
//! can be added and removed. `core/raft/src/voter_change.rs` decides which changes are safe.

use minikafka_control::Response;
use minikafka_model::{ControllerId, ErrorCode, Mono, Now};
use minikafka_raft::{self as raft, Endpoints, VoterChange, VoterChangeError};

use super::state::Engine;
use crate::error::QuorumError;
use crate::event_queue::CommandError;

impl<R> Engine<R> {
    /// Records the highest level of `minikafka.version` that another controller supports, or `None` while it
    /// is not connected.
    pub fn set_voter_level(&mut self, voter: ControllerId, max_level: Option<u16>) {
        self.peers.levels.insert(voter, max_level);
    }

    /// Sets the endpoints of `controller.quorum.voters`, for voters that are down when the set becomes
    /// dynamic.
    pub fn set_configured_endpoints(&mut self, endpoints: Endpoints) {
        self.peers.configured = endpoints;
    }

    /// Sets the endpoints at which the transport reaches other controllers, and this controller's own.
    pub fn set_connected(&mut self, endpoints: Endpoints) {
        self.peers.connected = endpoints;
    }

    /// Passes on what the runtime has reported: the connections to Raft, and the other voters' feature levels
    /// to the state machine. An active controller also stores endpoints that have changed.
    pub(super) fn poll_voters(&mut self, now: Now) -> Result<(), QuorumError> {
        self.voter.raft.set_connected(now.mono, &self.peers.connected);
        let others = self.raft().voters().into_iter().filter(|id| *id != self.directory.config.id);
        let levels = others.map(|id| (id, self.peers.levels.get(&id).copied().flatten()));
        self.queue.control.set_voter_levels(levels.collect());

        let may_store = self.is_active() && self.is_running() && self.image().voter_changes_enabled();
        if may_store && let Some(endpoints) = self.changed_endpoints() {
            // Raft ignores this while another change is uncommitted. A later poll then tries again.
            self.step(now, raft::Input::ChangeVoters(VoterChange::SetEndpoints(endpoints)));
            self.run_tasks(now)?;
        }
        Ok(())
    }

    /// Returns the endpoints to store, if the voter set is still static or a voter has moved. Returns `None`
    /// if they are all stored already, or if the endpoint of any voter is unknown.
    fn changed_endpoints(&self) -> Option<Endpoints> {
        let voters = &self.raft().latest_voters()?.voters;

        // The first source that knows a voter counts: a live connection, then the log, then the settings.
        let sources = [&self.peers.connected, voters.endpoints(), &self.peers.configured];
        let endpoint = |id| Some((id, sources.iter().find_map(|source| source.get(&id))?.clone()));
        let current = voters.ids().map(endpoint).collect::<Option<Endpoints>>()?;

        if current == *voters.endpoints() { None } else { Some(current) }
    }

    /// Has Raft append the new voter set, and holds the response until that entry is committed. A change that
    /// is not possible now fails at once.
    pub(super) fn change_voters(
        &mut self,
        now: Now,
        change: VoterChange,
        deadline: Mono,
        reply: R,
    ) -> Result<(), QuorumError> {
        if let Err(error) = self.check_voter_change(now.mono, &change) {
            self.queue.replies.push((reply, Err(error)));
            return Ok(());
        }

        self.step(now, raft::Input::ChangeVoters(change));
        self.queue.hold(self.raft().log_end(), deadline, Response::ChangedVoters, reply);
        self.run_tasks(now)
    }

    /// Checks that Raft would append the change, and translates a refusal to Kafka's error code.
    fn check_voter_change(&self, now: Mono, change: &VoterChange) -> Result<(), CommandError> {
        use VoterChangeError as Error;

        // A stalled engine cannot write. If there are other voters, one of them may lead by now.
        if let Some(stall) = &self.stall {
            let code =
                if self.is_detached() { ErrorCode::NotController } else { ErrorCode::KafkaStorageError };
            return Err(CommandError::not_executed(code, &stall.cause));
        }

        let Err(error) = self.raft().check_voter_change(now, change) else { return Ok(()) };
        let is_addition = matches!(change, VoterChange::Add { .. });
        let code = match error {
            // The broker retries these.
            Error::NotLeader | Error::NewLeader => {
                return Err(CommandError::not_executed(ErrorCode::NotController, &error.to_string()));
            }
            Error::Static | Error::ChangePending | Error::NotConnected(_) | Error::Lagging(_) => {
                ErrorCode::RequestTimedOut
            }
            Error::Duplicate(_) => ErrorCode::DuplicateVoter,
            Error::OtherDirectory { .. } if is_addition => ErrorCode::RequestTimedOut,
            Error::NotFound(_) | Error::OtherDirectory { .. } | Error::LastVoter(_) => {
                ErrorCode::VoterNotFound
            }
            Error::NoMajority { .. } => ErrorCode::InvalidRequest,
        };
        Err(CommandError { code, message: error.to_string(), not_executed: false })
    }
}
