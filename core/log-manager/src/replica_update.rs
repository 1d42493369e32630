//! The changes that metadata causes in one replica.
//!
//! They are values instead of calls, so that the runtime can queue them for a replica whose disk is slow, and
//! go on with the other partitions.

use std::sync::Arc;

use minikafka_model::Now;
use minikafka_replication::{Brokers, Effect, PartitionMetadata, Replica, ReplicaConfig};
use minikafka_storage::{Log, LogConfig};

/// One change to a replica. Each variant carries the complete new state, so it supersedes earlier updates of
/// the same variant.
#[derive(Debug)]
pub enum ReplicaUpdate {
    /// The partition's leader, ISR and assignment.
    Role(PartitionMetadata, Arc<Brokers>),
    /// The registrations of the brokers.
    Brokers(Arc<Brokers>),
    /// The topic's settings.
    Config(LogConfig, ReplicaConfig),
    /// The partition was deleted or reassigned.
    Removal,
}

impl ReplicaUpdate {
    /// Applies the change. Call it under the replica's lock.
    pub fn apply(self, now: Now, replica: &mut Replica, out: &mut Vec<Effect>) {
        match self {
            ReplicaUpdate::Role(metadata, brokers) => replica.metadata(now, &metadata, &brokers, out),
            ReplicaUpdate::Brokers(brokers) => replica.brokers_changed(now.mono, &brokers, out),
            ReplicaUpdate::Config(log, config) => {
                replica.set_log_config(log);
                replica.reconfigure(now.mono, config, out);
            }
            ReplicaUpdate::Removal => drop(take_log(replica, out)),
        }
    }
}

/// Shuts the replica down and fails the requests that wait on it. Returns its log if the log is writable.
pub(crate) fn take_log(replica: &mut Replica, out: &mut Vec<Effect>) -> Option<Log> {
    let writable = replica.writable_log().is_some();
    out.push(Effect::AskChanged);

    // Handles of the replica may outlive it, and then find this placeholder.
    let ended = std::mem::replace(replica, Replica::removed(replica.partition()));
    let log = ended.remove(out);
    if writable { log } else { None }
}
