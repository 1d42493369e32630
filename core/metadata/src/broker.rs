//! Broker registrations.

use minikafka_model::{BrokerEpoch, BrokerId, DirectoryId, IncarnationId, MetadataOffset};
use serde::{Deserialize, Serialize};

/// An address under which a broker can be reached.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Listener {
    /// The listener's name, for example `PLAINTEXT`.
    pub name: String,
    /// Host name or address as advertised.
    pub host: String,
    /// Port as advertised.
    pub port: u16,
    /// Kafka's name of the protocol, for example `PLAINTEXT`.
    pub security_protocol: String,
}

/// A log directory that a broker used until it was unregistered, or until its id registered with another
/// directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerDirectory {
    pub id: DirectoryId,
    /// Whether a broker with this directory has tried to register while its successor was running. The two
    /// directories are then on different hosts.
    pub was_duplicate: bool,
}

/// A broker's current registration.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerRegistration {
    pub id: BrokerId,
    /// The broker epoch, which increases with each incarnation.
    pub epoch: BrokerEpoch,
    /// A random id that the broker process chooses when it starts.
    pub incarnation: IncarnationId,
    /// Where clients and peers reach the broker.
    pub listeners: Vec<Listener>,
    /// `broker.rack`, if it is set.
    pub rack: Option<String>,
    /// The log directories that are online.
    pub log_dirs: Vec<DirectoryId>,
    /// Whether the controller has fenced the broker, so that it may not lead or join an ISR.
    pub fenced: bool,
    /// Whether the broker is shutting down. It still runs, but may not become leader or join an ISR.
    pub in_controlled_shutdown: bool,
}

impl BrokerRegistration {
    /// Whether the broker is unfenced and not in controlled shutdown, so that it may lead and join an ISR
    /// (KIP-841).
    pub fn is_active(&self) -> bool {
        !self.fenced && !self.in_controlled_shutdown
    }

    /// The offset of the entry that registered this incarnation, which is also its broker epoch. A broker
    /// that has applied this offset knows its own registration.
    pub fn registered_at(&self) -> MetadataOffset {
        MetadataOffset(self.epoch.0)
    }

    /// The listener of this name.
    pub fn listener(&self, name: &str) -> Option<&Listener> {
        self.listeners.iter().find(|listener| listener.name == name)
    }
}
