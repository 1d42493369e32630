//! Tracks *duplicates*: processes that keep trying to register with the id of another broker.
//!
//! A refused registration alone does not prove that there are two processes. A broker that restarts after a
//! crash is refused too, until the session of its previous incarnation has expired. So a duplicate is
//! *confirmed* only once the registered process has sent further heartbeats, which show that both run at the
//! same time.

use std::collections::BTreeMap;
use std::time::Duration;

use minikafka_metadata::Listener;
use minikafka_model::{BrokerId, DirectoryId, Mono};

use crate::command::RegisterBroker;

/// How long an attempt is remembered. This is longer than the pause between two attempts, even if
/// systemd restarts the process in between.
const LIFETIME: Duration = Duration::from_secs(10);
/// How many heartbeats show that the registered process still runs. One is too few, because a process that
/// has just died may have had one heartbeat in flight.
const HEARTBEATS_OF_LIVE_BROKER: u32 = 2;
/// The most refused processes that are remembered. Further ones are not recorded.
const MAX_DUPLICATES: usize = 64;

/// A process whose registration was refused, because its broker id belongs to another.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Duplicate {
    pub broker: BrokerId,
    /// The refused process's advertised listeners, as `host:port`.
    pub addresses: String,
    /// Whether another host has replaced this one. If so, the refusal lasts even after that host has stopped.
    pub is_superseded: bool,
    /// For a superseded process, the message that names both directories and says how to keep either.
    pub conflict: Option<String>,
    /// When the process last tried to register.
    last_attempt: Mono,
    /// How many heartbeats the registered process has sent since the first attempt.
    heartbeats: u32,
}

impl Duplicate {
    /// Whether the registered process has shown that it is alive since this one first tried to register.
    fn has_run_concurrently(&self) -> bool {
        self.heartbeats >= HEARTBEATS_OF_LIVE_BROKER
    }

    /// Whether this process is known not to be a restart of the registered process.
    pub fn is_confirmed(&self) -> bool {
        self.is_superseded || self.has_run_concurrently()
    }

    fn is_still_trying(&self, now: Mono) -> bool {
        now.since(self.last_attempt) < LIFETIME
    }
}

/// The refused processes, by the broker id that they claim and by their log directory.
#[derive(Debug, Default)]
pub(crate) struct Duplicates(BTreeMap<(BrokerId, DirectoryId), Duplicate>);

impl Duplicates {
    /// Records a refused registration, and forgets the processes that have stopped trying. A repeated attempt
    /// keeps its count of heartbeats.
    pub(crate) fn record_attempt(&mut self, now: Mono, attempt: &RegisterBroker, conflict: Option<&str>) {
        self.0.retain(|_, duplicate| duplicate.is_still_trying(now));

        let broker = attempt.broker;
        for directory in &attempt.log_dirs {
            let heartbeats = self.0.remove(&(broker, *directory)).map_or(0, |known| known.heartbeats);
            if self.0.len() < MAX_DUPLICATES {
                let addresses = addresses(&attempt.listeners);
                let duplicate = Duplicate {
                    broker,
                    addresses,
                    is_superseded: conflict.is_some(),
                    conflict: conflict.map(str::to_owned),
                    last_attempt: now,
                    heartbeats,
                };
                self.0.insert((broker, *directory), duplicate);
            }
        }
    }

    /// Counts a heartbeat of the process that is registered as `broker`. Returns the log directories of the
    /// duplicates that are now known to have run at the same time as that process.
    pub(crate) fn record_heartbeat(&mut self, broker: BrokerId) -> Vec<DirectoryId> {
        let mut directories = Vec::new();
        for ((_, directory), duplicate) in &mut self.0 {
            if duplicate.broker != broker {
                continue;
            }
            duplicate.heartbeats = duplicate.heartbeats.saturating_add(1);
            if duplicate.has_run_concurrently() {
                directories.push(*directory);
            }
        }
        directories
    }

    /// Records an accepted registration, and forgets the sender's own refused attempts.
    ///
    /// Other attempts for this broker id are forgotten too, unless they are already known to have run
    /// concurrently with a registered process. They date from before the sender was registered, so its
    /// heartbeats must not count as proof against them.
    pub(crate) fn record_registration(&mut self, registration: &RegisterBroker) {
        self.0.retain(|(broker, directory), duplicate| {
            let is_other_broker = *broker != registration.broker;
            let is_sender = registration.log_dirs.contains(directory);
            is_other_broker || (duplicate.has_run_concurrently() && !is_sender)
        });
    }

    /// The processes that are still trying.
    pub(crate) fn current(&self, now: Mono) -> impl Iterator<Item = &Duplicate> {
        self.0.values().filter(move |duplicate| duplicate.is_still_trying(now))
    }
}

/// Formats listeners for a message, as `host:port,host:port`.
pub(crate) fn addresses(listeners: &[Listener]) -> String {
    let address = |listener: &Listener| format!("{}:{}", listener.host.escape_debug(), listener.port);
    listeners.iter().filter(|it| it.is_advertised()).map(address).collect::<Vec<_>>().join(",")
}
