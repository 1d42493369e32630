//! The settings of an engine.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use minikafka_control::ControlConfig;
use minikafka_model::ControllerId;
use minikafka_raft::{Limits, Timers};

/// The settings of one controller's engine.
#[derive(Debug, Clone)]
pub struct EngineConfig {
    /// `node.id`.
    pub id: ControllerId,
    /// The configured cluster id. Only a sole voter can format a directory without it.
    pub cluster_id: Option<String>,
    /// The ids in `controller.quorum.voters`. Without any, a new controller joins as an observer.
    pub voters: BTreeSet<ControllerId>,
    /// The metadata directory.
    pub directory: PathBuf,
    /// Whether a broker keeps its replicas in the same directory. If so, the directory id in
    /// `meta.properties` must not change.
    pub shared_with_broker: bool,
    /// Raft's timeouts.
    pub timers: Timers,
    /// Raft's limits on memory and messages.
    pub limits: Limits,
    /// `metadata.log.max.record.bytes.between.snapshots`.
    pub snapshot_bytes: u64,
    /// `metadata.log.max.snapshot.interval.ms`; zero disables snapshots by age.
    pub snapshot_interval: Duration,
    /// The minimum disk space to reserve, so that metadata can still change on a full disk; 0 for none.
    pub reserve_bytes: u64,
    /// The settings of the active controller.
    pub control: ControlConfig,
}

impl EngineConfig {
    /// Whether only one voter is configured. The voter set in the log may have grown since.
    pub(crate) fn is_sole_voter(&self) -> bool {
        self.voters.len() == 1
    }
}
