//! Broker sessions. A heartbeat renews its broker's session, and the broker is fenced when the session
//! expires. The session also holds what the heartbeats report, such as a full disk.
//!
//! Sessions exist only in the active controller's memory, so a newly active controller starts a new session
//! for every unfenced broker.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use minikafka_metadata::Image;
use minikafka_model::{BrokerEpoch, BrokerId, MetadataOffset, Mono, WallMs};

use crate::duplicates::Duplicates;
use crate::hang_reports::HungReplicas;

/// Whether a broker can append, and for how long its heartbeats have been saying so. It summarises the latest
/// series of consecutive heartbeats with the same `cannot_append`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SpaceReport {
    /// Whether the broker lacks the disk space or the file descriptors to append.
    pub(crate) cannot_append: bool,
    /// The time of the first heartbeat in the series.
    pub(crate) first: Mono,
    /// The time of the latest one.
    pub(crate) last: Mono,
}

impl SpaceReport {
    /// Adds a heartbeat to the previous series, or starts a new series if it reports the opposite.
    pub(crate) fn updated(previous: Option<SpaceReport>, cannot_append: bool, now: Mono) -> SpaceReport {
        let first = match previous {
            Some(series) if series.cannot_append == cannot_append => series.first,
            _ => now,
        };
        SpaceReport { cannot_append, first, last: now }
    }
}

/// The heartbeat state of one broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Session {
    /// The broker epoch of the registration that the session belongs to.
    pub(crate) epoch: BrokerEpoch,
    /// The time of the last heartbeat. The controller's activation and `excuse_pause` also set it.
    pub(crate) contact: Mono,
    /// Whether a pause of the controller has restarted the session since that heartbeat. See
    /// [`Sessions::excuse_pause`].
    was_renewed: bool,
    /// The highest metadata offset that the broker has reported as applied.
    pub(crate) metadata_offset: Option<MetadataOffset>,
    /// The offset of the entry that started its controlled shutdown.
    pub(crate) shutdown_offset: Option<MetadataOffset>,
    /// Whether the broker's process appears to have exited, which expires the session early.
    pub(crate) crashed: bool,
    /// Whether the broker can append, and since when. `None` until the first heartbeat.
    pub(crate) space: Option<SpaceReport>,
    /// The highest level of `minikafka.version` that it supports; `None` until the first heartbeat.
    pub(crate) max_level: Option<u16>,
    /// Whether its disk ignores letter case; false until the first heartbeat.
    pub(crate) ignores_case: bool,
}

impl Session {
    fn new(epoch: BrokerEpoch, contact: Mono) -> Session {
        Session {
            epoch,
            contact,
            was_renewed: false,
            metadata_offset: None,
            shutdown_offset: None,
            crashed: false,
            space: None,
            max_level: None,
            ignores_case: false,
        }
    }
}

/// Everything that the active controller knows about brokers besides the metadata.
#[derive(Debug, Default)]
pub(crate) struct Sessions {
    /// The session of each broker. An expired session stays here until the periodic check ends it.
    by_broker: BTreeMap<BrokerId, Session>,
    /// The broker epoch and time of each registered broker's last heartbeat. An entry outlasts the session.
    pub(crate) last_heartbeats: BTreeMap<BrokerId, (BrokerEpoch, WallMs)>,
    /// The replicas whose disk does not respond.
    pub(crate) hung_replicas: HungReplicas,
    /// The processes that were refused because their broker id belongs to another.
    pub(crate) duplicates: Duplicates,
}

impl Sessions {
    /// Starts a session for every unfenced broker.
    pub(crate) fn for_unfenced_brokers(image: &Image, now: Mono) -> Sessions {
        let by_broker = image
            .brokers()
            .values()
            .filter(|broker| !broker.fenced)
            .map(|broker| (broker.id, Session::new(broker.epoch, now)))
            .collect();
        Sessions { by_broker, ..Sessions::default() }
    }

    /// Returns the broker's session, if it has one for this broker epoch.
    pub(crate) fn get(&self, broker: BrokerId, epoch: BrokerEpoch) -> Option<&Session> {
        self.by_broker.get(&broker).filter(|session| session.epoch == epoch)
    }

    /// The broker and the broker epoch of each session.
    pub(crate) fn registrations(&self) -> impl Iterator<Item = (BrokerId, BrokerEpoch)> {
        self.by_broker.iter().map(|(broker, session)| (*broker, session.epoch))
    }

    /// Whether the broker can append, and since when. `None` until its session has had a heartbeat.
    pub(crate) fn space(&self, broker: BrokerId) -> Option<SpaceReport> {
        self.by_broker.get(&broker)?.space
    }

    /// The brokers whose last heartbeat said that they cannot append.
    pub(crate) fn unable_to_append(&self) -> BTreeSet<BrokerId> {
        let unable = |id: &BrokerId| self.space(*id).is_some_and(|report| report.cannot_append);
        self.by_broker.keys().copied().filter(unable).collect()
    }

    /// The brokers whose disk ignores letter case.
    pub(crate) fn ignoring_case(&self) -> BTreeSet<BrokerId> {
        self.by_broker.iter().filter(|(_, session)| session.ignores_case).map(|(id, _)| *id).collect()
    }

    /// The time of a broker's last heartbeat, if it has a session.
    pub(crate) fn last_contact(&self, broker: BrokerId) -> Option<Mono> {
        Some(self.by_broker.get(&broker)?.contact)
    }

    /// When this registration last sent a heartbeat to this controller, by the wall clock.
    pub(crate) fn last_heartbeat(&self, broker: BrokerId, epoch: BrokerEpoch) -> Option<WallMs> {
        self.last_heartbeats
            .get(&broker)
            .filter(|(sender_epoch, _)| *sender_epoch == epoch)
            .map(|(_, time)| *time)
    }

    /// Records a heartbeat and returns its session, which is new if the broker had none or has registered
    /// again. Neither the contact time nor the broker epoch can decrease.
    pub(crate) fn record_contact(&mut self, broker: BrokerId, epoch: BrokerEpoch, at: Mono) -> &mut Session {
        let fresh = Session::new(epoch, at);
        let session = self.by_broker.entry(broker).or_insert(fresh);
        if session.epoch < epoch {
            *session = fresh;
        }
        debug_assert_eq!(
            session.epoch, epoch,
            "an earlier incarnation never renews the session of a later one"
        );

        // The runtime repeats the arrival time of each broker's last heartbeat in every iteration of its
        // loop. Only a later time is a new heartbeat.
        if at > session.contact {
            session.contact = at;
            session.was_renewed = false;
        }
        session
    }

    /// Like [`Sessions::record_contact`], but never creates a session. Otherwise a late report of a heartbeat
    /// would revive the session of a broker that has shut down.
    pub(crate) fn record_contact_if_present(&mut self, broker: BrokerId, epoch: BrokerEpoch, at: Mono) {
        if self.get(broker, epoch).is_some() {
            self.record_contact(broker, epoch, at);
        }
    }

    /// Extends all sessions after a pause of the controller, which has just ended.
    ///
    /// The first pause since a broker's last heartbeat restarts its session. Each further pause only extends
    /// the session by its own length. Otherwise a controller that is paused every few seconds would never
    /// fence a dead broker.
    pub(crate) fn excuse_pause(&mut self, now: Mono, pause: Duration) {
        for session in self.by_broker.values_mut() {
            session.contact = if session.was_renewed { session.contact.after(pause).min(now) } else { now };
            session.was_renewed = true;
        }
    }

    /// Makes [`Sessions::expired`] return the session of this registration without waiting for its timeout.
    pub(crate) fn mark_crashed(&mut self, broker: BrokerId, epoch: BrokerEpoch) {
        if let Some(session) = self.by_broker.get_mut(&broker)
            && session.epoch == epoch
        {
            session.crashed = true;
        }
    }

    /// Lowers the level of `minikafka.version` that a broker has reported, until its next heartbeat.
    pub(crate) fn cap_level(&mut self, broker: BrokerId, max_level: u16) {
        if let Some(session) = self.by_broker.get_mut(&broker) {
            session.max_level = session.max_level.map(|reported| reported.min(max_level));
        }
    }

    /// Forgets a broker's session and its hung replicas. This does not fence the broker.
    pub(crate) fn end(&mut self, broker: BrokerId) {
        self.by_broker.remove(&broker);
        self.hung_replicas.forget(broker);
    }

    /// The time until a session expires. `None` if there is no such session, or it has timed out.
    pub(crate) fn time_left(
        &self,
        broker: BrokerId,
        epoch: BrokerEpoch,
        now: Mono,
        timeout: Duration,
    ) -> Option<Duration> {
        let contact = self.get(broker, epoch)?.contact;
        let silence = now.since(contact);
        if silence < timeout { Some(timeout - silence) } else { None }
    }

    /// Returns a session that has timed out or whose broker has crashed, starting with the longest silent.
    pub(crate) fn expired(&self, now: Mono, timeout: Duration) -> Option<(BrokerId, Session)> {
        self.by_broker
            .iter()
            .filter(|(_, session)| session.crashed || now.since(session.contact) >= timeout)
            .min_by_key(|(id, session)| (session.contact, **id))
            .map(|(id, session)| (*id, *session))
    }
}
