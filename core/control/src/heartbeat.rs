//! Broker heartbeats: fencing, unfencing and controlled shutdown (KIP-631).
//!
//! A broker whose heartbeats stop for `broker.session.timeout.ms` is *fenced*: it leaves every ISR, and other
//! replicas take over its leaderships. The controller cannot know whether it is dead or only cut off. Fencing
//! is safe either way, because a deposed leader cannot commit: its followers fetch from the new leader, and
//! it cannot shrink its ISR.

use minikafka_metadata::{BrokerChange, BrokerRegistration, Record};
use minikafka_model::{BrokerId, DirectoryId, ErrorCode, MetadataOffset, seeded_bug};

use crate::command::Heartbeat;
use crate::draft::Draft;
use crate::event::ControlEvent;
use crate::reason::Reason;
use crate::registration::not_registered;
use crate::response::{HeartbeatReply, Refusal, Response};
use crate::seeded::SeededBug;
use crate::session::{Session, Sessions, SpaceReport};

/// A broker's state as the controller sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    /// May neither lead nor join an ISR.
    Fenced,
    /// In normal service.
    Unfenced,
    /// Has given up its leaderships, and keeps running until the other brokers know the new leaders.
    ControlledShutdown,
    /// Fenced and allowed to shut down.
    ShutdownNow,
}

impl State {
    fn of(broker: &BrokerRegistration) -> State {
        match (broker.fenced, broker.in_controlled_shutdown) {
            (true, _) => State::Fenced,
            (false, true) => State::ControlledShutdown,
            (false, false) => State::Unfenced,
        }
    }
}

/// New values for the flags of a broker's registration. `None` leaves a flag as it is.
#[derive(Clone, Copy)]
struct Flags {
    fenced: Option<bool>,
    in_controlled_shutdown: Option<bool>,
}

impl Draft<'_> {
    /// Renews the sender's session, moves it to its next state, and acts on what it reports about its disks.
    pub(crate) fn heartbeat(&mut self, sessions: &mut Sessions, request: &Heartbeat) -> Response {
        let broker = request.from.broker;
        let Some(current) = self.image.broker(broker).cloned() else {
            return Response::Refused(not_registered(broker));
        };
        if current.epoch != request.from.epoch {
            return Response::Refused(Refusal::new(
                ErrorCode::StaleBrokerEpoch,
                format!("broker {broker} has broker epoch {}, not {}", current.epoch, request.from.epoch),
            ));
        }

        sessions.last_heartbeats.insert(broker, (current.epoch, self.at.now.wall));
        let session = sessions.record_contact(broker, current.epoch, self.at.now.mono);
        session.metadata_offset = session.metadata_offset.max(request.metadata_offset);
        let space = SpaceReport::updated(session.space, request.cannot_append, self.at.now.mono);
        session.space = Some(space);
        session.max_level = Some(request.max_level);
        session.ignores_case = request.ignores_case;
        let session = *session;
        self.avoided_leaders = sessions.unable_to_append();

        // Until it has applied its own registration, the broker would act on the roles of its previous
        // incarnation.
        let caught_up = session.metadata_offset >= Some(current.registered_at());
        seeded_bug!(self.config.faults, UnfencedTooEarly => let caught_up = true);
        if current.in_controlled_shutdown {
            self.record_final_log_ends(broker, &request.final_log_ends);
        }
        let next = self.next_state(sessions, &session, &current, request, caught_up);
        self.enter_state(&current, next, &session);
        if next == State::ControlledShutdown && session.shutdown_offset.is_none() {
            // `session` is a copy, so the offset is written to the stored session.
            let stored = sessions.record_contact(broker, current.epoch, self.at.now.mono);
            stored.shutdown_offset = Some(self.shutdown_offset());
        }
        if next == State::Unfenced {
            // A directory with which the broker has returned stops being a former directory at this point.
            self.unlist_current_directories(&current);
        }
        if next == State::ShutdownNow {
            // End the session now, so that the next incarnation need not wait for it to expire.
            sessions.end(broker);
        }

        // This heartbeat shows that the registered process is alive. Any other process that is trying to
        // register with its id is therefore a duplicate, and not this broker restarting after a crash.
        let duplicate_directories = sessions.duplicates.record_heartbeat(broker);
        self.mark_duplicates(broker, &duplicate_directories);

        self.set_static_cordon(broker, request.statically_cordoned);
        self.take_dirs_offline(broker, &request.offline_log_dirs);
        let probe_request = self.handle_hung_replicas(sessions, request);
        if request.cannot_append && next == State::Unfenced {
            self.hand_over_leaderships(sessions, broker, space);
        }

        let fenced = matches!(next, State::Fenced | State::ShutdownNow);
        debug_assert_eq!(
            self.image.broker(broker).map(|registered| registered.fenced),
            Some(fenced),
            "the response and the metadata agree on whether a broker is fenced"
        );
        debug_assert!(
            fenced || sessions.get(broker, current.epoch).is_some(),
            "a heartbeat leaves an unfenced broker with a session that can expire"
        );
        Response::Heartbeat(HeartbeatReply {
            caught_up,
            fenced,
            should_shut_down: next == State::ShutdownNow,
            probe_request,
        })
    }

    /// The metadata offset that the other brokers must apply before a broker in controlled shutdown may exit,
    /// so that they know the new leaders. It is the offset of this decision's entry. If the decision writes
    /// no records, it is that of the last existing entry.
    fn shutdown_offset(&self) -> MetadataOffset {
        if self.records.is_empty() {
            self.image.offset().unwrap_or(self.at.next.offset)
        } else {
            self.at.next.offset
        }
    }

    /// The state that a broker enters with this heartbeat. `current` is its registration, and `caught_up`
    /// says whether it has applied that registration.
    ///
    /// A broker that wants to shut down while it leads partitions goes through controlled shutdown, unless it
    /// also asks to be fenced.
    fn next_state(
        &self,
        sessions: &Sessions,
        session: &Session,
        current: &BrokerRegistration,
        request: &Heartbeat,
        caught_up: bool,
    ) -> State {
        let Heartbeat { want_fence, want_shut_down, .. } = *request;
        match State::of(current) {
            State::Fenced | State::ShutdownNow if want_shut_down => State::ShutdownNow,
            State::Fenced | State::ShutdownNow if !want_fence && caught_up => State::Unfenced,
            State::Fenced | State::ShutdownNow => State::Fenced,

            State::Unfenced if want_fence && want_shut_down => State::ShutdownNow,
            State::Unfenced if want_fence => State::Fenced,
            State::Unfenced if want_shut_down && self.leaderships(current.id) > 0 => {
                State::ControlledShutdown
            }
            State::Unfenced if want_shut_down => State::ShutdownNow,
            State::Unfenced => State::Unfenced,

            State::ControlledShutdown if self.leaderships(current.id) > 0 => State::ControlledShutdown,
            State::ControlledShutdown => {
                let applied_by_all =
                    session.shutdown_offset.is_some_and(|at| self.all_active_applied(sessions, at));
                seeded_bug!(self.config.faults, EndsTooEarly => let applied_by_all = true);
                // The broker knows its final log ends once it has applied the loss of its leaderships.
                let has_stepped_down = request.metadata_offset >= session.shutdown_offset;
                let has_reported = has_stepped_down || !self.awaits_final_log_ends(current.id);
                if applied_by_all && has_reported { State::ShutdownNow } else { State::ControlledShutdown }
            }
        }
    }

    /// Whether all active brokers have applied this offset, so that none directs clients to the old leader.
    fn all_active_applied(&self, sessions: &Sessions, at: MetadataOffset) -> bool {
        self.image.brokers().values().filter(|broker| broker.is_active()).all(|broker| {
            sessions.get(broker.id, broker.epoch).is_some_and(|session| session.metadata_offset >= Some(at))
        })
    }

    /// Writes the records and events that take a broker from its registered state to `next`.
    fn enter_state(&mut self, current: &BrokerRegistration, next: State, session: &Session) {
        let broker = current.id;
        let broker_epoch = current.epoch;
        match (State::of(current), next) {
            (State::Fenced | State::ShutdownNow, State::ShutdownNow) => {
                self.emit(ControlEvent::Shutdown { broker, broker_epoch });
            }
            (from, next) if from == next => {}
            (_, State::Fenced) => self.fence(current, Reason::AskedForIt, None),
            (_, State::ShutdownNow) => {
                self.fence(current, Reason::ShutsDown, None);
                self.emit(ControlEvent::Shutdown { broker, broker_epoch });
            }
            (_, State::Unfenced) => {
                let metadata_offset = session.metadata_offset;
                debug_assert!(
                    metadata_offset >= Some(current.registered_at()),
                    "a broker is unfenced only after it has applied its own registration"
                );
                self.emit(ControlEvent::Unfencing { broker, broker_epoch, metadata_offset });
                self.set_flags(current, Flags { fenced: Some(false), in_controlled_shutdown: Some(false) });
                self.elect_where_leaderless(Reason::BrokerUnfenced);
            }
            (_, State::ControlledShutdown) => {
                let led = self.leaderships(broker);
                self.emit(ControlEvent::ControlledShutdown { broker, broker_epoch, led });
                self.set_flags(current, Flags { fenced: None, in_controlled_shutdown: Some(true) });
                self.remove_from_isrs(broker, Reason::ControlledShutdown);
            }
        }
    }

    /// Takes the broker out of every ISR, and then fences it. If it stayed in the ISRs, writes would wait for
    /// a dead follower until its leader notices the lag, and a dead leader would never be replaced.
    pub(crate) fn fence(&mut self, current: &BrokerRegistration, reason: Reason, silent_ms: Option<u64>) {
        debug_assert!(!current.fenced, "only an unfenced broker is fenced");

        let broker = current.id;
        let broker_epoch = current.epoch;
        self.emit(ControlEvent::Fencing { broker, broker_epoch, reason, silent_ms });
        self.remove_from_isrs(broker, Reason::BrokerFenced);

        // A broker that leads nothing skips controlled shutdown and is fenced at once. The flag is still set,
        // to tell the other brokers that it has not failed.
        let in_controlled_shutdown = if reason == Reason::ShutsDown { Some(true) } else { None };
        self.set_flags(current, Flags { fenced: Some(true), in_controlled_shutdown });
    }

    /// Writes a change of the registration. The record omits a shutdown flag that already has its value.
    fn set_flags(&mut self, current: &BrokerRegistration, flags: Flags) {
        let Flags { fenced, in_controlled_shutdown } = flags;
        let shutdown_change = in_controlled_shutdown.filter(|new| *new != current.in_controlled_shutdown);
        self.put(Record::BrokerChange(BrokerChange {
            broker: current.id,
            epoch: current.epoch,
            fenced,
            in_controlled_shutdown: shutdown_change,
            log_dirs: None,
        }));
    }

    /// Removes newly failed log directories from the registration, and their replicas from the ISRs.
    fn take_dirs_offline(&mut self, broker: BrokerId, offline: &[DirectoryId]) {
        let Some(current) = self.image.broker(broker) else { return };
        let (failed, left): (Vec<DirectoryId>, Vec<DirectoryId>) =
            current.log_dirs.iter().copied().partition(|dir| offline.contains(dir));
        if failed.is_empty() {
            return;
        }

        let epoch = current.epoch;
        self.emit(ControlEvent::LogDirsOffline { broker, failed: failed.len(), left: left.len() });
        self.put(Record::BrokerChange(BrokerChange {
            broker,
            epoch,
            fenced: None,
            in_controlled_shutdown: None,
            log_dirs: Some(left),
        }));
        self.remove_from_failed_dirs(broker, &failed, Reason::LogDirFailed);
    }
}
