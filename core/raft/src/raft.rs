//! One node of the quorum: it passes each input to its current role.
//!
//! This file also has the rules that end a role: a newer term, an election timeout and a lost majority.
//! Handlers write and send nothing themselves. They push effects to `out`, and the runtime performs them.

use std::collections::BTreeMap;

use minikafka_model::{ControllerId, DirectoryId, MetadataOffset, Mono, Term, seeded_bug};

use crate::config::{ConfigError, RaftConfig};
use crate::entry::HardState;
use crate::event::{RaftEvent, StepDown};
use crate::follower::Follower;
use crate::leader::{IfEmpty, Leader};
use crate::log::RaftLog;
use crate::message::{AppendRequest, Message, SnapshotRequest};
use crate::node::Node;
use crate::random::Random;
use crate::seeded::{Faults, SeededBug};
use crate::snapshot::DownloadStatus;
use crate::status::RoleName;
use crate::step::{Broken, Effect, Input, RefusedProposal};
use crate::view::View;
use crate::voter_set::Endpoints;

/// Why a voter stands for election.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ElectionCause {
    /// Its election timer has expired without contact from a leader.
    Timeout,
    /// It takes over from a live leader, so the others vote for it although they still have a leader.
    Transfer,
}

#[derive(Debug, Clone)]
pub(crate) enum Role {
    /// A follower that knows no leader (Kafka's unattached state).
    Unattached,
    Follower(Follower),
    Candidate(Candidate),
    Leader(Leader),
}

/// A node that collects pre-votes or votes.
#[derive(Debug, Clone)]
pub(crate) struct Candidate {
    /// Whether this round is a pre-vote, in which the node has not entered the new term yet.
    pub(crate) pre_vote: bool,
    /// The voters that have granted their vote or pre-vote in this round, with their directory ids.
    pub(crate) granted: BTreeMap<ControllerId, DirectoryId>,
    /// The voters whose last response said that they voted for another candidate.
    pub(crate) voted_for_others: Vec<ControllerId>,
}

/// A Raft node. See the crate documentation for how to drive it.
#[derive(Debug, Clone)]
pub struct Raft {
    /// The state that outlasts a change of role: the term, the vote, the log and the timer.
    pub(crate) node: Node,
    pub(crate) role: Role,
    reported_role: ReportedRole,
    /// Whether this node has emitted [`Effect::Halt`]. It then ignores all input.
    halted: bool,
}

/// The content of the last [`Effect::RoleChanged`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct ReportedRole {
    role: RoleName,
    term: Term,
    leader: Option<ControllerId>,
}

impl Raft {
    /// Restores a node from its stored state. The entire log must be durable.
    ///
    /// # Errors
    /// The node is not among the configured voters, the log belongs to other voters, or it cannot be read.
    pub fn new(
        config: RaftConfig,
        hard: HardState,
        log: &dyn RaftLog,
        now: Mono,
    ) -> Result<Raft, ConfigError> {
        let is_joining = config.voters.is_empty();
        if !is_joining && !config.voters.contains(&config.id) {
            let voters = config.voters.iter().map(|id| id.0).collect();
            return Err(ConfigError::NotAVoter { id: config.id, voters });
        }

        let view = View::read(log)?;
        let mut random = Random::new(config.seed);
        let election_deadline = now.after(random.draw(config.timers.backoff));
        let reported_role = ReportedRole { role: RoleName::Follower, term: hard.term, leader: None };
        let node = Node {
            // The entries before the log start are in a snapshot, so they are committed.
            committed: view.start(),
            committed_before_start: MetadataOffset::ZERO,
            durable: view.end(),
            config,
            hard,
            view,
            receiving: None,
            election_deadline,
            first_split_vote: None,
            leaderless_terms: 0,
            random,
            may_bootstrap: !is_joining,
            connected: Endpoints::new(),
            faults: Faults::default(),
        };

        if !is_joining {
            check_static_voters(&node)?;
        }
        Ok(Raft { node, role: Role::Unattached, reported_role, halted: false })
    }

    /// Handles one input. The effects are to be performed in order.
    pub fn step(&mut self, now: Mono, log: &dyn RaftLog, input: Input) -> Vec<Effect> {
        let mut out = Vec::new();
        if self.halted {
            return out;
        }

        if let Err(broken) = self.handle(now, log, input, &mut out) {
            self.halted = true;
            out.push(Effect::Halt(broken));
            return out;
        }

        self.step_down_if_removed(now, &mut out);
        self.report_role_change(&mut out);
        out
    }

    /// Emits [`Effect::RoleChanged`] if the role, the term or the leader differs from the last report.
    fn report_role_change(&mut self, out: &mut Vec<Effect>) {
        let role = self.role_name();
        let term = self.term();
        let leader = self.leader();

        let current = ReportedRole { role, term, leader };
        if current != self.reported_role {
            self.reported_role = current;
            out.push(Effect::RoleChanged { role, term, leader });
        }
    }

    /// Passes an input to its handler in the current role. An error halts the node.
    fn handle(
        &mut self,
        now: Mono,
        log: &dyn RaftLog,
        input: Input,
        out: &mut Vec<Effect>,
    ) -> Result<(), Broken> {
        if matches!(input, Input::Tick | Input::Propose { .. }) {
            self.check_quorum(now, out);
        }

        let not_leader = RefusedProposal::NotLeader { leader: self.leader() };
        let node = &mut self.node;
        match (input, &mut self.role) {
            (Input::Message { from, message }, _) => self.handle_message(now, log, from, message, out)?,
            (Input::Trimmed { start }, _) => node.view.trim(start),

            (Input::Tick, Role::Leader(leader)) => leader.tick(node, now, log, out)?,
            (Input::Tick, _) if now >= node.election_deadline => {
                self.handle_election_timeout(now, log, out)?;
            }

            (Input::Propose { ticket, payloads }, Role::Leader(leader)) => {
                leader.propose(node, now, log, ticket, payloads, out)?;
            }
            (Input::Propose { ticket, .. }, _) => out.push(Effect::Refused { ticket, why: not_leader }),

            (Input::ChangeVoters(change), Role::Leader(leader)) => {
                leader.change_voters(node, now, log, &change, out)?;
            }

            (Input::Persisted { end, last_term }, _) => self.handle_persisted(end, last_term, out),

            (Input::PeerClosed(peer), Role::Leader(leader)) => leader.peer_closed(peer),
            // The leader's process has probably exited, so a short backoff replaces the election timeout.
            (Input::PeerClosed(peer), Role::Follower(follower)) if follower.leader == peer => {
                out.push(Effect::Event(RaftEvent::LeaderLost {
                    leader: peer,
                    term: node.term(),
                    closed: true,
                }));
                node.reset_election_timer(now, node.config.timers.backoff);
                self.role = Role::Unattached;
            }

            (Input::PeerOpened(peer), Role::Leader(leader)) => {
                leader.replicate_to(node, now, log, peer, IfEmpty::SendHeartbeat, out)?;
            }
            // The new connection may complete a majority. A running election is left alone.
            (Input::PeerOpened(_), Role::Unattached | Role::Candidate(Candidate { pre_vote: true, .. })) => {
                node.campaign_soon(now);
            }

            (Input::TransferLeadership { to }, Role::Leader(leader)) => {
                leader.start_transfer(node, now, to, out);
            }

            (Input::TakeOver, Role::Follower(_)) if node.is_admitted() => {
                self.start_election(now, log, ElectionCause::Transfer, out)?;
            }

            (Input::SnapshotInstalled(info), role) if info.end > node.committed => {
                node.receiving = None;
                node.install_snapshot(&info, out);
                if let Role::Follower(follower) = role {
                    follower.acknowledge_snapshot(node, &info, out);
                }
            }
            (Input::SnapshotRejected(info), _) => node.discard_snapshot(&info),

            // In all other cases these inputs need no action.
            (
                Input::Tick
                | Input::PeerClosed(_)
                | Input::PeerOpened(_)
                | Input::TransferLeadership { .. }
                | Input::TakeOver
                | Input::ChangeVoters(_)
                | Input::SnapshotInstalled(_),
                _,
            ) => {}
        }
        Ok(())
    }

    /// Passes a message from another node to its handler.
    fn handle_message(
        &mut self,
        now: Mono,
        log: &dyn RaftLog,
        from: ControllerId,
        message: Message,
        out: &mut Vec<Effect>,
    ) -> Result<(), Broken> {
        if from == self.node.config.id {
            return Ok(());
        }

        match message {
            Message::VoteRequest(request) => self.handle_vote_request(now, from, &request, out),
            Message::VoteResponse(response) => self.handle_vote_response(now, log, from, &response, out)?,
            Message::AppendRequest(request) => self.handle_append_request(now, log, from, request, out)?,
            Message::SnapshotRequest(request) => self.handle_snapshot_request(now, from, &request, out)?,
            Message::AppendResponse(response) => {
                if let Some((leader, node)) = self.leader_of_term(now, response.term, from, out) {
                    leader.handle_append_response(node, now, log, from, &response, out)?;
                }
            }
            Message::SnapshotResponse(response) => {
                if let Some((leader, node)) = self.leader_of_term(now, response.term, from, out) {
                    leader.handle_snapshot_response(node, now, log, from, &response, out)?;
                }
            }
            Message::TimeoutNow { term } => {
                // The leader is transferring its leadership to this node.
                let is_from_current_leader = term == self.term() && self.leader() == Some(from);
                if is_from_current_leader && self.is_admitted() {
                    self.start_election(now, log, ElectionCause::Transfer, out)?;
                }
            }
        }
        Ok(())
    }

    /// Follows the sender and appends its entries, unless its term is stale.
    fn handle_append_request(
        &mut self,
        now: Mono,
        log: &dyn RaftLog,
        from: ControllerId,
        request: AppendRequest,
        out: &mut Vec<Effect>,
    ) -> Result<(), Broken> {
        if self.leads() && request.term == self.term() {
            return Err(Broken::TwoLeaders { other: from, term: request.term });
        }

        match self.follow(now, from, request.term, out) {
            Some((follower, node)) => follower.append_entries(node, log, request, out)?,
            // The response carries this node's term, which deposes the sender.
            None => {
                let message =
                    self.node.append_response(MetadataOffset::ZERO, None, request.sequence, request.sent_at);
                out.push(Effect::Send { to: from, message });
            }
        }
        Ok(())
    }

    /// Follows the sender and stores its snapshot chunk, unless its term is stale.
    fn handle_snapshot_request(
        &mut self,
        now: Mono,
        from: ControllerId,
        request: &SnapshotRequest,
        out: &mut Vec<Effect>,
    ) -> Result<(), Broken> {
        if self.leads() && request.term <= self.term() {
            return Ok(());
        }
        if self.node.is_contradicted_by(&request.info) {
            return Err(Broken::Diverged { leader: from, end: request.info.end });
        }

        let download = match self.follow(now, from, request.term, out) {
            Some((follower, node)) => follower.receive_snapshot(node, request, out),
            // The response carries this node's term, which deposes the sender.
            None => DownloadStatus { next_position: 0, done: false },
        };
        let message = self.node.snapshot_response(&request.info, download, request.sequence, request.sent_at);
        out.push(Effect::Send { to: from, message });
        Ok(())
    }

    /// Records that the log is durable up to `end`. A leader may then commit, and a follower acknowledges.
    fn handle_persisted(&mut self, end: MetadataOffset, last_term: Term, out: &mut Vec<Effect>) {
        let node = &mut self.node;
        // The synced entries may have been truncated since, and replaced by unsynced ones of another term.
        let was_truncated = end > node.view.end() || node.view.term_before(end) != Some(last_term);
        if was_truncated || end <= node.durable {
            return;
        }

        node.durable = end;
        node.view.forget_tail_below(node.committed.min(end));

        match &mut self.role {
            Role::Leader(leader) => leader.advance_commit(node, out),
            Role::Follower(follower) => follower.acknowledge(node, out),
            Role::Unattached | Role::Candidate(_) => {}
        }
    }

    /// Gives up on the current leader or election, and starts a pre-vote.
    fn handle_election_timeout(
        &mut self,
        now: Mono,
        log: &dyn RaftLog,
        out: &mut Vec<Effect>,
    ) -> Result<(), Broken> {
        if let Some(leader) = self.leader() {
            out.push(Effect::Event(RaftEvent::LeaderLost { leader, term: self.term(), closed: false }));
        }

        // An observer, or a voter whose directory was wiped, may not campaign. It waits for a leader.
        if !self.is_admitted() {
            self.role = Role::Unattached;
            self.node.reset_election_timer(now, self.node.config.timers.retry);
            return Ok(());
        }

        seeded_bug!(self.node.faults, SkipsPreVote => return self.start_election(now, log, ElectionCause::Timeout, out));
        self.start_pre_vote(now, log, out)
    }

    /// Enters the term of `peer` if it is newer than this node's.
    ///
    /// A newer term ends every role: this node has missed an election, or one is under way.
    pub(crate) fn adopt_term(&mut self, now: Mono, term: Term, peer: ControllerId, out: &mut Vec<Effect>) {
        if term <= self.term() {
            return;
        }
        if self.leads() {
            let why = StepDown::NewerTerm { peer, term };
            out.push(Effect::Event(RaftEvent::SteppedDown { term: self.term(), why }));
        }

        self.node.enter_term(term, None, out);
        self.become_unattached(now);
    }

    /// Gives up the current role, and waits one election timeout for a leader.
    pub(crate) fn become_unattached(&mut self, now: Mono) {
        self.role = Role::Unattached;
        let timeout = self.node.with_election_backoff(self.node.config.timers.election_timeout);
        self.node.reset_election_timer(now, timeout);
    }

    /// Follows the sender of a request, and restarts the election timer. Returns `None`, and changes
    /// nothing, if the sender's term is stale.
    fn follow(
        &mut self,
        now: Mono,
        leader: ControllerId,
        term: Term,
        out: &mut Vec<Effect>,
    ) -> Option<(&mut Follower, &mut Node)> {
        if term < self.term() {
            return None;
        }

        self.adopt_term(now, term, leader, out);
        if self.leader() != Some(leader) {
            self.role = Role::Follower(Follower::new(leader, now));
            self.node.reset_election_backoff();
            out.push(Effect::Event(RaftEvent::Following { leader, term }));
        }

        self.node.reset_election_timer(now, self.node.config.timers.election_timeout);
        let Role::Follower(follower) = &mut self.role else { unreachable!("another node leads") };
        follower.last_contact = now;
        Some((follower, &mut self.node))
    }

    /// Returns the leader state if this node leads `term`, the term of a response from `peer`. A newer term
    /// is adopted first, which deposes this node.
    fn leader_of_term(
        &mut self,
        now: Mono,
        term: Term,
        peer: ControllerId,
        out: &mut Vec<Effect>,
    ) -> Option<(&mut Leader, &mut Node)> {
        self.adopt_term(now, term, peer, out);
        match &mut self.role {
            Role::Leader(leader) if term == self.node.term() => Some((leader, &mut self.node)),
            _ => None,
        }
    }

    /// Steps down if a majority is unreachable (KAFKA-15489). Such a leader can commit
    /// nothing, but brokers would keep sending it their heartbeats while another is elected.
    ///
    /// This runs on each tick, and also before each proposal: after a pause of the process, the last tick may
    /// be long ago.
    fn check_quorum(&mut self, now: Mono, out: &mut Vec<Effect>) {
        seeded_bug!(self.node.faults, StaysLeaderAlone => return);
        let Some(leader) = self.as_leader() else { return };

        let needed = self.node.majority();
        let reachable = leader.reachable_voters(&self.node, now);
        if reachable < needed {
            let why = StepDown::NoMajority { reachable, needed };
            out.push(Effect::Event(RaftEvent::SteppedDown { term: self.term(), why }));
            self.become_unattached(now);
        }
    }

    /// Steps down once this leader's removal from the voters is committed. It first tries to transfer its
    /// leadership, so that the others need not wait for an election timeout.
    fn step_down_if_removed(&mut self, now: Mono, out: &mut Vec<Effect>) {
        let Role::Leader(leader) = &mut self.role else { return };
        let is_removed = !self.node.is_admitted();
        if !is_removed {
            return;
        }

        let may_step_down = leader.leave(&self.node, now, out);
        if may_step_down {
            out.push(Effect::Event(RaftEvent::SteppedDown { term: self.term(), why: StepDown::Removed }));
            self.become_unattached(now);
        }
    }

    /// Sets the controllers that the transport reaches. A leader also replicates to those that are not
    /// voters.
    pub fn set_connected(&mut self, now: Mono, connected: &Endpoints) {
        if self.node.connected != *connected {
            self.node.connected.clone_from(connected);
            if let Role::Leader(leader) = &mut self.role {
                leader.update_followers(&self.node, now);
            }
        }
    }

    /// Protects the entries below `end`, which this node knew to be committed before its restart. The node
    /// halts if a leader contradicts them.
    ///
    /// Raft itself does not need to remember the commit offset. But a leader whose quorum was restored or
    /// wiped would overwrite what may be the last copy.
    pub fn protect_committed(&mut self, end: MetadataOffset) {
        let node = &mut self.node;
        // The voter set that is stored with the vote is committed too, and so is everything before it.
        let committed = match &node.hard.voters {
            Some(set) => end.max(set.offset.next()),
            None => end,
        };
        node.committed_before_start = committed.min(node.view.end());
    }

    /// Keeps this node out of the first election of a cluster. Call it if the log is empty because it was
    /// damaged: if every voter is in that state, they must not replace the cluster by an empty one.
    pub fn forbid_bootstrap(&mut self) {
        self.node.may_bootstrap = false;
    }

    /// Enables a seeded bug, to check that the tests catch it.
    #[cfg(feature = "seeded-bugs")]
    pub fn plant(&mut self, bug: SeededBug) {
        self.node.faults.planted = Some(bug);
    }
}

/// Checks that a static voter set in the log has the configured ids. A dynamic set may differ from the
/// configuration, because voters are added and removed while the quorum runs.
fn check_static_voters(node: &Node) -> Result<(), ConfigError> {
    let Some(latest) = node.latest_voters() else { return Ok(()) };

    // A node that is not admitted may still be copying the log, and have only the sets from before it joined.
    let must_match = !latest.voters.is_dynamic() && node.is_admitted();
    if must_match && node.voters() != node.config.voters {
        return Err(ConfigError::OtherVoters {
            configured: node.config.voters.iter().map(|id| id.0).collect(),
            founded: latest.voters.ids().map(|id| id.0).collect(),
        });
    }
    Ok(())
}
