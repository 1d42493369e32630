//! Broker registration and unregistration (KIP-631).

use std::collections::BTreeSet;

use minikafka_metadata::{
    BrokerRegistration, PartitionState, Record, RegisterBroker as RegisterBrokerRecord,
};
use minikafka_model::{BrokerEpoch, BrokerId, ErrorCode, seeded_bug};

use crate::command::RegisterBroker;
use crate::draft::{Draft, Exclusion};
use crate::election::PartitionUpdate;
use crate::event::ControlEvent;
use crate::reason::Reason;
use crate::response::{Refusal, Response};
use crate::seeded::SeededBug;
use crate::session::Sessions;

/// Directory ids below this are reserved for "unassigned", "lost" and the like (KIP-858).
const RESERVED_DIRECTORY_IDS: u128 = 100;

impl Draft<'_> {
    pub(crate) fn register_broker(&mut self, sessions: &mut Sessions, it: RegisterBroker) -> Response {
        // A broker that was killed and rolled back must wait for the session of its newer predecessor to
        // expire. It counts as old from its first attempt.
        sessions.cap_level(it.broker, it.max_level);
        if let Err(refusal) = self.check_registration(sessions, &it).and_then(|()| self.check_history(&it)) {
            if refusal.code == ErrorCode::DuplicateBrokerRegistration {
                let is_superseded = self.check_not_superseded(&it).is_err();
                sessions.duplicates.record_attempt(self.at.now.mono, &it, is_superseded);
            }
            self.emit(ControlEvent::RegistrationRefused {
                broker: it.broker,
                code: refusal.code.code(),
                reason: refusal.code.name(),
                why: refusal.message.clone().unwrap_or_default(),
            });
            return Response::Refused(refusal);
        }

        sessions.duplicates.record_registration(&it);
        let known = self.image.broker(it.broker).cloned();
        match known {
            Some(known) if known.incarnation == it.incarnation => self.amend(&known, it),
            Some(known) => {
                self.clean_up_after(&known, it.previous_epoch);
                sessions.end(it.broker);
                self.register_again(it)
            }
            None => {
                // A removed broker that boots again must not be given replicas, because it will be switched off.
                if self.former_directory(&it).is_some() {
                    self.cordon(it.broker);
                }
                self.register_again(it)
            }
        }
    }

    fn check_registration(&self, sessions: &Sessions, it: &RegisterBroker) -> Result<(), Refusal> {
        if it.cluster != *self.image.cluster() {
            return Err(Refusal::new(
                ErrorCode::InconsistentClusterId,
                format!(
                    "broker {} has cluster id {}, this cluster has {}",
                    it.broker,
                    it.cluster,
                    self.image.cluster()
                ),
            ));
        }
        self.image.check_node_level(it.max_level).map_err(|why| {
            Refusal::new(ErrorCode::UnsupportedVersion, format!("broker {} is too old: {why}", it.broker))
        })?;
        self.check_not_superseded(it)?;
        let other = self.image.broker(it.broker).filter(|known| known.incarnation != it.incarnation);
        // A broker in controlled shutdown is about to exit, so its successor need not wait.
        if let Some(known) = other.filter(|known| !known.in_controlled_shutdown) {
            let now = self.at.now.mono;
            let timeout = self.config.session_timeout;
            let left = sessions.left(it.broker, known.epoch, now, timeout);
            seeded_bug!(self.config.faults, LiveBrokerReplaced => let left = None);
            if let Some(left) = left {
                return Err(Refusal::new(
                    ErrorCode::DuplicateBrokerRegistration,
                    format!(
                        "another process is registered as broker {}; its session expires in {} ms unless it \
                         sends a heartbeat",
                        it.broker,
                        left.as_millis()
                    ),
                ));
            }
        }
        self.check_log_dirs(it).map_err(|text| Refusal::new(ErrorCode::InvalidRegistration, text))
    }

    fn check_log_dirs(&self, it: &RegisterBroker) -> Result<(), String> {
        if it.log_dirs.is_empty() {
            return Err("the registration lists no log directory".into());
        }
        let distinct: BTreeSet<_> = it.log_dirs.iter().collect();
        if distinct.len() < it.log_dirs.len() {
            return Err("the registration lists a log directory twice".into());
        }
        for dir in &it.log_dirs {
            if dir.0.0 < RESERVED_DIRECTORY_IDS {
                return Err(format!("the directory id {dir} is reserved"));
            }
            let owner = self
                .image
                .brokers()
                .values()
                .find(|other| other.id != it.broker && other.log_dirs.contains(dir));
            if let Some(owner) = owner {
                return Err(format!("the log directory {dir} belongs to broker {}", owner.id));
            }
        }
        Ok(())
    }

    /// Re-registers the same incarnation. Its listeners may change, but not its epoch or state.
    fn amend(&mut self, known: &BrokerRegistration, it: RegisterBroker) -> Response {
        let same = known.listeners == it.listeners && known.rack == it.rack && known.log_dirs == it.log_dirs;
        if !same {
            self.put(Record::RegisterBroker(RegisterBrokerRecord {
                fenced: known.fenced,
                in_controlled_shutdown: known.in_controlled_shutdown,
                ..fenced_registration(it, known.epoch)
            }));
        }
        self.emit(ControlEvent::Registration {
            broker: known.id,
            broker_epoch: known.epoch,
            reason: Reason::SameIncarnation,
        });
        Response::Registered(known.epoch)
    }

    /// Cleans up after the previous incarnation. These records precede the new registration.
    fn clean_up_after(&mut self, known: &BrokerRegistration, previous_epoch: Option<BrokerEpoch>) {
        seeded_bug!(self.config.faults, NewLifeKeepsIsr => return);
        if self.image.elr_enabled() && previous_epoch != Some(known.epoch) {
            self.remove_unclean(known.id, Reason::UncleanShutdown);
        } else {
            self.remove_from_isrs(known.id, Reason::Reregistered);
        }
    }

    fn register_again(&mut self, it: RegisterBroker) -> Response {
        let broker = it.broker;
        let epoch = BrokerEpoch(self.at.next.offset.0);
        self.supersede_directories(broker, &it.log_dirs);
        self.put(Record::RegisterBroker(fenced_registration(it, epoch)));
        self.move_to_known_dirs(broker);
        self.emit(ControlEvent::Registration { broker, broker_epoch: epoch, reason: Reason::NewIncarnation });
        Response::Registered(epoch)
    }

    /// Reassigns replicas whose directory is gone, as after a disk replacement, to the broker's only
    /// directory. With several directories they become unassigned.
    fn move_to_known_dirs(&mut self, broker: BrokerId) {
        let Some(known) = self.image.broker(broker).cloned() else { return };
        let gone = |state: &PartitionState| {
            state.directory(broker).is_some_and(|dir| !known.log_dirs.contains(&dir))
        };
        let now = self.only_directory(broker);
        for (at, state) in self.partitions_where(gone) {
            let place = |id: BrokerId| if id == broker { now } else { state.directory(id) };
            let replicas = state.replicas.iter().map(|id| (*id, place(*id))).collect();
            let update = PartitionUpdate { replicas: Some(replicas), ..PartitionUpdate::default() };
            let kind = self.default_election_kind(at.topic);
            self.edit(at, update, kind, Exclusion::default(), Reason::LogDirReplaced);
        }
    }

    /// Removes a broker from every ISR and ELR and deletes its registration. Its replicas stay assigned.
    /// As in Kafka, this is never refused: it is the only way to give up a broker that took records with it.
    pub(crate) fn unregister_broker(&mut self, sessions: &mut Sessions, broker: BrokerId) -> Response {
        let Some(known) = self.image.broker(broker).cloned() else {
            return Response::Refused(not_registered(broker));
        };
        self.remove_unclean(broker, Reason::Unregistered);
        self.remove_cordon(broker);
        self.supersede_directories(broker, &[]);
        self.put(Record::UnregisterBroker { broker, epoch: known.epoch });
        self.emit(ControlEvent::Unregistration { broker, broker_epoch: known.epoch });
        sessions.end(broker);
        Response::Unregistered
    }
}

pub(crate) fn not_registered(broker: BrokerId) -> Refusal {
    Refusal::new(ErrorCode::BrokerIdNotRegistered, format!("Broker ID {broker} is not currently registered"))
}

/// The record of a broker that has just started.
fn fenced_registration(request: RegisterBroker, epoch: BrokerEpoch) -> RegisterBrokerRecord {
    RegisterBrokerRecord {
        broker: request.broker,
        epoch,
        incarnation: request.incarnation,
        listeners: request.listeners,
        rack: request.rack,
        log_dirs: request.log_dirs,
        fenced: true,
        in_controlled_shutdown: false,
    }
}
