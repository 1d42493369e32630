//! Passes voter changes to Raft, and keeps the endpoints in the voter set current.

use std::collections::BTreeMap;

use minikafka_control::Response;
use minikafka_model::{ControllerId, ErrorCode, Mono, Now};
use minikafka_raft::{self as raft, Endpoints, VoterChange, VoterChangeError};

use super::Engine;
use crate::error::QuorumError;
use crate::event_queue::CommandError;

/// What the runtime has reported about the controllers.
#[derive(Debug, Default)]
pub(super) struct Peers {
    levels: BTreeMap<ControllerId, Option<u16>>,
    configured: Endpoints,
    connected: Endpoints,
}

impl<R> Engine<R> {
    /// Records the highest level of `minikafka.version` that another controller supports, or `None` while it is
    /// not connected.
    pub fn set_voter_level(&mut self, voter: ControllerId, max_level: Option<u16>) {
        self.peers.levels.insert(voter, max_level);
    }

    /// Sets the endpoints of `controller.quorum.voters`, for voters that are down when the set becomes dynamic.
    pub fn set_configured_endpoints(&mut self, endpoints: Endpoints) {
        self.peers.configured = endpoints;
    }

    /// Sets the endpoints at which the transport reaches other controllers, and this one's own.
    pub fn set_connected(&mut self, endpoints: Endpoints) {
        self.peers.connected = endpoints;
    }

    pub(super) fn is_sole_voter(&self) -> bool {
        self.raft().voters() == [self.directory.config.id].into()
    }

    pub(super) fn poll_voters(&mut self, now: Now) -> Result<(), QuorumError> {
        self.voter.raft.set_connected(now.mono, &self.peers.connected);
        let others = self.raft().voters().into_iter().filter(|id| *id != self.directory.config.id);
        let levels = others.map(|id| (id, self.peers.levels.get(&id).copied().flatten()));
        self.queue.control.set_voter_levels(levels.collect());

        let may_store = self.is_active() && self.is_running() && self.image().voter_changes_enabled();
        if may_store && let Some(endpoints) = self.changed_endpoints() {
            self.step(now, raft::Input::ChangeVoters(VoterChange::SetEndpoints(endpoints)));
            self.run_tasks(now)?;
        }
        Ok(())
    }

    /// The endpoints of the voters, if the set is still static or one of them has moved.
    fn changed_endpoints(&self) -> Option<Endpoints> {
        let voters = &self.raft().latest_voters()?.voters;
        let sources = [&self.peers.connected, voters.endpoints(), &self.peers.configured];
        let endpoint = |id| Some((id, sources.iter().find_map(|source| source.get(&id))?.clone()));
        voters.ids().map(endpoint).collect::<Option<Endpoints>>().filter(|it| it != voters.endpoints())
    }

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

    fn check_voter_change(&self, now: Mono, change: &VoterChange) -> Result<(), CommandError> {
        use VoterChangeError as Error;
        if let Some(stall) = &self.stall {
            let code =
                if self.is_detached() { ErrorCode::NotController } else { ErrorCode::KafkaStorageError };
            return Err(CommandError::not_done(code, &stall.cause));
        }
        let Err(error) = self.raft().check_voter_change(now, change) else { return Ok(()) };
        let is_addition = matches!(change, VoterChange::Add { .. });
        let code = match error {
            // The broker retries these.
            Error::NotLeader | Error::NewLeader => {
                return Err(CommandError::not_done(ErrorCode::NotController, &error.to_string()));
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
        Err(CommandError { code, message: error.to_string() })
    }
}
