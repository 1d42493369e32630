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

/// The name of an extra entry in a registration's listeners, which repeats the address of the inter-broker listener.
/// Release 0.8.0 stores the entry and never looks it up, because the names of real listeners are in upper case.
pub const INTER_BROKER_MARK: &str = "inter.broker";

impl Listener {
    /// Whether this is a real listener, and not the [`INTER_BROKER_MARK`].
    pub fn is_advertised(&self) -> bool {
        self.name != INTER_BROKER_MARK
    }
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
    /// Where clients and peers reach the broker. If it has several listeners, the [`INTER_BROKER_MARK`] follows.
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

    /// The listeners without the [`INTER_BROKER_MARK`].
    pub fn advertised(&self) -> impl Iterator<Item = &Listener> + Clone {
        self.listeners.iter().filter(|listener| listener.is_advertised())
    }

    /// The listener on which the broker serves other nodes. A broker of 0.8.0 with several listeners does not say
    /// which that is, and then it is the one named `assumed`.
    pub fn inter_broker_listener(&self, assumed: &str) -> Option<&Listener> {
        match (self.listener(INTER_BROKER_MARK), &self.listeners[..]) {
            (Some(mark), _) => self.advertised().find(|it| it.host == mark.host && it.port == mark.port),
            (None, [only]) => Some(only),
            (None, _) => self.listener(assumed),
        }
    }

    /// The listener of this name.
    pub fn listener(&self, name: &str) -> Option<&Listener> {
        self.listeners.iter().find(|listener| listener.name == name)
    }
}
