//! The controller state machine: holds the metadata image and broker sessions, and dispatches commands.
//!
//! Each command is handled on a `Draft`, a copy of the image to which the handler adds records. The finished
//! draft becomes a [`Decision`], and its records are applied to the controller's image at once. The next
//! command therefore sees them, although Raft has not committed them yet.

use std::time::Duration;

use minikafka_metadata::quota::Buckets;
use minikafka_metadata::{Image, METADATA_VERSION, Position, Record};
use minikafka_model::{BrokerEpoch, BrokerId, ControllerId, ErrorCode, Mono, seeded_bug};

use crate::command::{BrokerIdentity, Command};
use crate::config::ControlConfig;
use crate::draft::{DecisionContext, Draft};
use crate::duplicates::Duplicate;
use crate::event::ControlEvent;
use crate::invariant;
use crate::node_levels::{NodeLevels, VoterLevels};
use crate::producer_ids::first_id_by_clock;
use crate::response::{Refusal, Response};
use crate::seeded::SeededBug;
use crate::session::Sessions;
use crate::size_limits::SnapshotSize;

/// The result of a command: metadata records, a response and events.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decision {
    /// The records of one log entry. If empty, nothing is written and the response waits for earlier entries.
    pub records: Vec<Record>,
    /// The response to the caller.
    pub answer: Response,
    /// Events to record and log.
    pub events: Vec<ControlEvent>,
}

impl Decision {
    /// A decision that writes nothing and responds with an error.
    pub(crate) fn refused(refusal: Refusal) -> Decision {
        Decision { records: Vec::new(), answer: Response::Refused(refusal), events: Vec::new() }
    }
}

/// The controller state machine. It handles commands only while active.
#[derive(Debug)]
pub struct Control {
    pub(crate) config: ControlConfig,
    /// `None` while this controller is a standby.
    pub(crate) active: Option<Active>,
    /// The highest level of `minikafka.version` that each of the other controllers supports.
    pub(crate) voters: VoterLevels,
}

/// The state of an active controller.
#[derive(Debug)]
pub(crate) struct Active {
    /// The committed metadata, with this controller's uncommitted decisions applied.
    pub(crate) image: Image,
    /// What the brokers' heartbeats have reported to this controller.
    pub(crate) sessions: Sessions,
    /// Whether this controller has been active ever since the cluster was created. If so, its metadata cannot
    /// have been restored from an older copy.
    is_founder: bool,
    /// An estimate of the size of all metadata, for refusing additions beyond the limit.
    snapshot_size: SnapshotSize,
    /// The usage of `controller_mutation_rate`. A new active controller starts without any.
    mutations: Buckets,
    /// When to look for expired broker sessions.
    pub(crate) next_sweep: Mono,
    /// When to try unclean elections for the partitions without a leader.
    pub(crate) next_unclean: Mono,
    /// When to move leaderships back to the preferred leaders.
    pub(crate) next_rebalance: Mono,
}

/// The number of expiry checks per session timeout.
const SWEEPS_IN_A_SESSION: u32 = 8;

impl Control {
    /// Creates an inactive controller.
    pub fn new(config: ControlConfig) -> Control {
        Control { config, active: None, voters: VoterLevels::new() }
    }

    /// Activates the controller as quorum leader. `image` must be the committed log up to the start of its
    /// term. Every unfenced broker gets a new session.
    pub fn activate(&mut self, now: Mono, image: Image) {
        let sessions = Sessions::for_unfenced_brokers(&image, now);
        seeded_bug!(self.config.faults, NoFreshSessions => let sessions = Sessions::default());

        self.active = Some(Active {
            sessions,
            is_founder: is_new_cluster(&image),
            image,
            snapshot_size: SnapshotSize::default(),
            mutations: Buckets::new(self.config.mutation_burst),
            next_sweep: now.after(self.sweep_period()),
            next_unclean: now.after(self.config.unclean_interval),
            next_rebalance: now.after(self.config.rebalance_interval),
        });
    }

    /// Deactivates the controller and discards uncommitted state. The event queue fails the waiting requests.
    pub fn deactivate(&mut self) {
        self.active = None;
    }

    /// Whether this is the active controller.
    pub fn is_active(&self) -> bool {
        self.active.is_some()
    }

    /// The committed metadata, with this controller's uncommitted decisions applied. `None` on a standby.
    pub fn image(&self) -> Option<&Image> {
        self.active.as_ref().map(|active| &active.image)
    }

    /// The settings.
    pub fn config(&self) -> &ControlConfig {
        &self.config
    }

    /// The time between two checks for expired broker sessions.
    pub(crate) fn sweep_period(&self) -> Duration {
        self.config.session_timeout / SWEEPS_IN_A_SESSION
    }

    /// Records a heartbeat's arrival time. The runtime tracks arrivals outside the event queue and reports
    /// them before it runs the timers, so that a busy controller does not fence live brokers.
    pub fn contact(&mut self, arrived: Mono, broker: BrokerId, epoch: BrokerEpoch) {
        if let Some(active) = &mut self.active
            && active.image.broker(broker).is_some_and(|known| known.epoch == epoch)
        {
            active.sessions.record_contact_if_present(broker, epoch, arrived);
        }
    }

    /// Extends the brokers' sessions after this controller was paused for `pause`, so that no broker is
    /// fenced for heartbeats that the controller could not receive.
    pub fn excuse_pause(&mut self, now: Mono, pause: Duration) {
        if let Some(active) = &mut self.active {
            active.sessions.excuse_pause(now, pause);
        }
    }

    /// Records the highest level of `minikafka.version` that another voter supports, or `None` while it is
    /// not connected. Call this for every other voter before [`Control::activate`].
    pub fn set_voter_level(&mut self, voter: ControllerId, max_level: Option<u16>) {
        self.voters.insert(voter, max_level);
    }

    /// Replaces the other voters and their levels.
    pub fn set_voter_levels(&mut self, levels: VoterLevels) {
        self.voters = levels;
    }

    /// Expires the session of this broker epoch at the next tick, because the process appears to have exited.
    /// A wrong report is as safe as a session timeout, and the broker's next heartbeat unfences it.
    pub fn broker_crashed(&mut self, broker: BrokerId, epoch: BrokerEpoch) {
        if let Some(active) = &mut self.active {
            active.sessions.mark_crashed(broker, epoch);
            // Time zero has always passed, so the check is due at once.
            active.next_sweep = Mono::default();
        }
    }

    /// The time until a broker's session expires. `None` if it has no session, or the session has timed out.
    pub fn session_left(&self, broker: BrokerId, now: Mono) -> Option<Duration> {
        let active = self.active.as_ref()?;
        let epoch = active.image.broker(broker)?.epoch;
        active.sessions.time_left(broker, epoch, now, self.config.session_timeout)
    }

    /// The processes that keep trying to register with the id of another broker.
    pub fn duplicates(&self, now: Mono) -> Vec<Duplicate> {
        self.possible_duplicates(now).into_iter().filter(Duplicate::is_confirmed).collect()
    }

    /// Like [`Control::duplicates`], but includes the processes that may yet turn out to be a crashed broker
    /// that has restarted.
    pub fn possible_duplicates(&self, now: Mono) -> Vec<Duplicate> {
        let Some(active) = &self.active else { return Vec::new() };
        active.sessions.duplicates.current(now).cloned().collect()
    }

    /// Advances past a Raft entry that contains no metadata.
    pub fn advance(&mut self, to: Position) {
        if let Some(active) = &mut self.active {
            active.image.advance(to);
        }
    }

    /// Handles a command. Its changes are visible to the next command immediately.
    ///
    /// # Panics
    /// Panics if the decision violates a metadata invariant. This keeps the decision out of the log.
    pub fn handle(&mut self, at: &DecisionContext, command: Command) -> Decision {
        let Some(active) = &mut self.active else {
            return Decision::refused(Refusal::bare(ErrorCode::NotController));
        };
        if at.deadline.is_some_and(|deadline| deadline <= at.now.mono) {
            return Decision::refused(Refusal::bare(ErrorCode::RequestTimedOut));
        }

        let mut draft = active.draft(&self.config, at);
        let response = draft.decide(&self.voters, &mut active.sessions, &mut active.mutations, command);

        // A draft that exceeds a size limit is dropped, which leaves the image as it was.
        match active.snapshot_size.admit(&active.image, &draft) {
            Ok(()) => active.finish(at, draft, response),
            Err(refusal) => Decision::refused(refusal),
        }
    }
}

impl Active {
    /// Starts a decision on a copy of the image. It changes no metadata until [`Active::finish`].
    pub(crate) fn draft<'a>(&self, config: &'a ControlConfig, at: &DecisionContext) -> Draft<'a> {
        let mut draft = Draft::new(config, at, self.image.clone(), self.sessions.unable_to_append());
        if !self.is_founder {
            // The metadata may come from a backup that lacks the latest producer id blocks. To avoid
            // allocating those ids again, new blocks start no lower than an id derived from the clock.
            draft.min_producer_id = first_id_by_clock(at.now.wall);
        }
        draft
    }

    /// Finishes a decision: applies the draft's records to the image, although they are not committed yet.
    pub(crate) fn finish(&mut self, at: &DecisionContext, draft: Draft<'_>, response: Response) -> Decision {
        debug_assert_eq!(draft.at.next, at.next, "a draft becomes the entry for which it was decided");

        let Draft { records, events, .. } = draft;
        if !records.is_empty()
            && let Err(error) = self.image.apply(at.next, &records)
        {
            panic!("the controller generated an entry that cannot be applied: {error}");
        }

        invariant::assert_brokers_left(&self.image, &records);
        invariant::assert_sessions_are_current(&self.image, &self.sessions);
        Decision { records, answer: response, events }
    }
}

impl Draft<'_> {
    /// Passes a command to its handler, which adds records and events to this draft.
    fn decide(
        &mut self,
        voters: &VoterLevels,
        sessions: &mut Sessions,
        mutations: &mut Buckets,
        command: Command,
    ) -> Response {
        match command {
            Command::RegisterBroker(request) => self.register_broker(sessions, request),
            Command::Heartbeat(request) => self.heartbeat(sessions, &request),
            Command::AlterPartition(request) => self.alter_partition(&request),
            Command::AllocateProducerIds(from) => self.allocate_producer_ids(from),
            Command::CreateTopics(request) => self.create_topics(sessions, request, None),
            Command::CreateTopicsOnce { request_id, command } => {
                self.create_topics(sessions, command, Some(request_id))
            }
            Command::DeleteTopics(request) => self.delete_topics(&request),
            Command::CreatePartitions(request) => self.create_partitions(&request),
            Command::ElectLeaders(request) => self.elect_leaders(request),
            Command::ReassignPartitions(request) => self.reassign_partitions(request),
            Command::ListReassignments(partitions) => self.list_reassignments(partitions.as_deref()),
            Command::IncrementalAlterConfigs(request) => self.incremental_alter_configs(request),
            Command::AlterConfigs(request) => self.alter_configs(request),
            Command::UnregisterBroker(broker) => self.unregister_broker(sessions, broker),
            Command::UpdateFeatures(request) => {
                self.update_features(request, NodeLevels { voters, sessions })
            }
            Command::CreateAcls(acls) => self.create_acls(acls),
            Command::DeleteAcls(filters) => self.delete_acls(filters),
            Command::AlterScramCredentials(changes) => self.alter_scram_credentials(changes),
            Command::AlterClientQuotas(request) => self.alter_client_quotas(&request),
            Command::OnBehalfOf { client, command } => {
                self.within_quota(&client, mutations, |draft, mutations| {
                    draft.decide(voters, sessions, mutations, *command)
                })
            }
        }
    }

    /// Checks that the sender's broker epoch matches its registration.
    pub(crate) fn check_identity(&self, from: BrokerIdentity) -> Result<(), Refusal> {
        match self.image.broker(from.broker) {
            Some(known) if known.epoch == from.epoch => Ok(()),
            Some(known) => Err(Refusal::new(
                ErrorCode::StaleBrokerEpoch,
                format!("broker {} has broker epoch {}, not {}", from.broker, known.epoch, from.epoch),
            )),
            None => Err(Refusal::new(
                ErrorCode::StaleBrokerEpoch,
                format!("broker {} is not registered", from.broker),
            )),
        }
    }
}

/// Whether the cluster has no metadata yet.
pub(crate) fn is_new_cluster(image: &Image) -> bool {
    image.feature(METADATA_VERSION) == 0
}
