//! The processes that keep trying to register with the id of another broker.
//!
//! A broker that restarts after a crash is refused too, until the session of its predecessor has expired. So a
//! refusal counts only once the registered process has shown that it still runs.

use std::collections::BTreeMap;
use std::time::Duration;

use minikafka_model::{BrokerId, DirectoryId, Mono};

use crate::command::RegisterBroker;
use crate::former_directories::addresses;

/// Longer than the pause between two attempts, also if systemd restarts the process in between.
const LIFETIME: Duration = Duration::from_secs(10);
/// A process that has just died may have had one heartbeat under way.
const HEARTBEATS_OF_LIVE_BROKER: u32 = 2;
const MAX_DUPLICATES: usize = 64;

/// A process whose registration was refused, because its broker id belongs to another.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Duplicate {
    pub broker: BrokerId,
    /// Its advertised listeners, as `host:port`.
    pub addresses: String,
    /// Whether it stays refused after the other has stopped.
    pub is_superseded: bool,
    last_attempt: Mono,
    /// Those of the registered process since the first attempt.
    heartbeats: u32,
}

impl Duplicate {
    fn runs_beside_other(&self) -> bool {
        self.heartbeats >= HEARTBEATS_OF_LIVE_BROKER
    }

    fn keeps_trying(&self, now: Mono) -> bool {
        now.since(self.last_attempt) < LIFETIME
    }
}

#[derive(Debug, Default)]
pub(crate) struct Duplicates(BTreeMap<(BrokerId, DirectoryId), Duplicate>);

impl Duplicates {
    pub(crate) fn record_attempt(&mut self, now: Mono, attempt: &RegisterBroker, is_superseded: bool) {
        self.0.retain(|_, duplicate| duplicate.keeps_trying(now));
        let broker = attempt.broker;
        for directory in &attempt.log_dirs {
            let heartbeats = self.0.remove(&(broker, *directory)).map_or(0, |known| known.heartbeats);
            if self.0.len() < MAX_DUPLICATES {
                let addresses = addresses(&attempt.listeners);
                let duplicate = Duplicate { broker, addresses, is_superseded, last_attempt: now, heartbeats };
                self.0.insert((broker, *directory), duplicate);
            }
        }
    }

    /// Counts a heartbeat of the registered process, and returns the directories that have run beside it.
    pub(crate) fn record_heartbeat(&mut self, broker: BrokerId) -> Vec<DirectoryId> {
        let mut directories = Vec::new();
        for ((_, directory), duplicate) in self.0.iter_mut().filter(|(_, it)| it.broker == broker) {
            duplicate.heartbeats = duplicate.heartbeats.saturating_add(1);
            directories.extend(duplicate.runs_beside_other().then_some(*directory));
        }
        directories
    }

    /// Another process has registered. Its heartbeats say nothing about the attempts before it started.
    pub(crate) fn record_registration(&mut self, registration: &RegisterBroker) {
        self.0.retain(|(broker, directory), duplicate| {
            *broker != registration.broker
                || (duplicate.runs_beside_other() && !registration.log_dirs.contains(directory))
        });
    }

    pub(crate) fn confirmed(&self, now: Mono) -> impl Iterator<Item = &Duplicate> {
        self.0.values().filter(move |it| it.keeps_trying(now) && (it.is_superseded || it.runs_beside_other()))
    }
}
