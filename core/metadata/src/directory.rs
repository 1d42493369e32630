//! Which log directory has the newest log of each replica.
//!
//! A replica's newest log is normally in the directory on which its broker runs. If the broker registers with
//! another one, the replica is *displaced*: its newest log has stayed behind. The rules are in
//! `minikafka_control`'s `displacement.rs`.

use minikafka_model::{BrokerId, DirectoryId, IncarnationId, LeaderEpoch, Offset};
use serde::{Deserialize, Serialize};

/// A log directory as one run of its broker has left it. A copy has the id of its original, so only the
/// incarnation tells the two apart.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct DirectoryVersion {
    pub id: DirectoryId,
    /// The last incarnation that has stored its id in the directory, if any is known.
    pub incarnation: Option<IncarnationId>,
}

/// What a directory was when its broker changed to it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum DirectoryKind {
    /// The broker had never run on it.
    Empty,
    /// The broker had left it for another directory.
    Former,
    /// It has the id of the broker's last directory, but has missed the last run.
    OlderCopy,
}

/// The log directory of a broker's latest registration.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerDirectory {
    pub version: DirectoryVersion,
    /// A restart on the same directory keeps the kind.
    pub kind: DirectoryKind,
    /// Whether an older copy would have been recognised. That needs the id of the previous incarnation, which
    /// release 0.8.0 and a broker with a full disk do not store.
    pub is_verified: bool,
}

/// What is known about where a partition's newest log is.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Displacement {
    pub replicas: Vec<DisplacedReplica>,
    /// The followers that have left the ISR when it was too small to commit anything without them. Their newest logs
    /// have every committed record. Unlike the ELR, this list outlasts crashes and a higher minimum ISR.
    pub complete_followers: Vec<BrokerId>,
    /// The last time that the partition went on without records that may have been committed.
    pub release: Option<PartitionRelease>,
    /// Where the newest log ends, if the last leader could commit alone and has said so when it shut down.
    /// It is cleared once a leader may write again.
    pub final_log_end: Option<FinalLogEnd>,
}

/// The end of a log that takes no more writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct FinalLogEnd {
    /// The leader epoch of the last record; `None` if the log is empty.
    pub last_epoch: Option<LeaderEpoch>,
    pub offset: Offset,
}

/// A replica whose broker runs on another directory than the one with its newest log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct DisplacedReplica {
    pub broker: BrokerId,
    /// The directory that has the newest log.
    pub left_in: DirectoryVersion,
}

/// A partition has gone on without records that may have been committed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionRelease {
    /// The records that were given up are from earlier epochs than this one.
    pub leader_epoch: LeaderEpoch,
    /// The replicas that have not been in the ISR since, and so may still have some of those records.
    pub not_rejoined: Vec<BrokerId>,
}

impl Displacement {
    /// Whether the replica on this broker is displaced.
    pub fn contains(&self, broker: BrokerId) -> bool {
        self.replicas.iter().any(|replica| replica.broker == broker)
    }

    /// Drops all that is noted about the replicas for which `is_settled` holds.
    pub fn forget(&mut self, is_settled: impl Fn(BrokerId) -> bool) {
        self.replicas.retain(|replica| !is_settled(replica.broker));
        self.complete_followers.retain(|broker| !is_settled(*broker));
        if let Some(release) = &mut self.release {
            release.not_rejoined.retain(|broker| !is_settled(*broker));
        }
    }
}
