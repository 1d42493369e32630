//! The parameters of a run.

use std::path::PathBuf;
use std::time::Duration;

use serde::Serialize;
use strum::{IntoStaticStr, VariantArray};

use crate::topics::BROKERS;

/// A kind of fault that a schedule can contain.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, IntoStaticStr, VariantArray)]
#[serde(rename_all = "kebab-case")]
#[strum(serialize_all = "kebab-case", const_into_str)]
pub enum FaultKind {
    /// SIGKILL, then a restart.
    Kill,
    /// SIGTERM, then a restart.
    Stop,
    /// SIGSTOP, then SIGCONT.
    Pause,
    /// Traffic between nodes is dropped or held in one direction.
    Cut,
    /// A broker's appends are delayed.
    SlowDisk,
    /// All nodes go down and start again in some order.
    RestartAll,
    /// A leader restarts cleanly while pipelined batches wait for a paused follower.
    RestartLeader,
    /// A leader is killed while it is ahead of its follower.
    KillLeader,
    /// A node restarts with an empty data directory.
    Wipe,
    /// A file of a partition is corrupted, truncated or deleted.
    DamageBroker,
    /// A controller's log, snapshot or vote file is corrupted, truncated or deleted.
    DamageController,
    /// One node's disk fills up, and the operator frees it.
    FullDisk,
    /// The disks of all brokers fill up, and the operator frees them.
    FullDiskAll,
    /// A node is killed and loses changes that it has not synced.
    PowerLoss,
    /// All nodes lose power at once.
    PowerLossAll,
    /// A replica is damaged, and something else happens during its repair.
    SecondFault,
    /// The operator deletes records.
    DeleteRecords,
    /// The operator sets a config to an extreme value.
    AlterConfig,
    /// The operator moves replicas off a broker and back.
    MoveReplica,
    /// The operator adds a partition to a topic.
    AddPartitions,
    /// The operator works on a healthy cluster, and clients must not notice.
    Maintenance,
    /// The machine sleeps and wakes, so the wall clock jumps ahead.
    Sleep,
    /// All nodes freeze while the clocks go on, as in a paused virtual machine.
    PauseAll,
    /// Each node runs for a tenth of the time.
    StarveCpu,
    /// Disk writes stall on all nodes at once, as on a shared disk.
    StallDisk,
    /// One node is stopped cleanly in a healthy cluster.
    StopOne,
    /// All nodes are stopped cleanly in a healthy cluster.
    StopAll,
}

impl FaultKind {
    /// Every kind, with its name on the command line.
    pub const ALL: [(Self, &'static str); Self::VARIANTS.len()] = {
        let mut all = [(Self::VARIANTS[0], ""); Self::VARIANTS.len()];
        let mut index = 0;
        while index < all.len() {
            all[index] = (Self::VARIANTS[index], Self::VARIANTS[index].into_str());
            index += 1;
        }
        all
    };

    /// Whether this kind is an everyday event, such as a sleep or a clean restart. Only these apply to a
    /// single node.
    pub fn is_ordinary(self) -> bool {
        use FaultKind::{PauseAll, Sleep, StallDisk, StarveCpu, StopAll, StopOne};
        matches!(self, Sleep | PauseAll | StarveCpu | StallDisk | StopOne | StopAll)
    }
}

/// What to run, and for how long.
#[derive(Debug, Clone)]
pub struct Options {
    /// The `minikafka` executable that runs the nodes.
    pub program: PathBuf,
    /// The directory in which the run creates its data directory.
    pub parent_dir: PathBuf,
    /// Determines the schedule.
    pub seed: u64,
    /// Faults continue for at least this long.
    pub min_duration: Duration,
    /// Faults continue until this many were injected.
    pub min_faults: u64,
    /// Faults continue until this many writes were acknowledged.
    pub min_writes: u64,
    /// The limit on records per second, over all producers.
    pub rate: u32,
    /// Restricts the schedule to these kinds. Empty means all.
    pub only: Vec<FaultKind>,
    /// Runs three combined nodes instead of separate brokers and controllers.
    pub combined: bool,
    /// Runs one combined node, and only the [ordinary](FaultKind::is_ordinary) kinds.
    pub single_node: bool,
    /// Secures the cluster with TLS, SASL and ACLs.
    pub secure: bool,
    /// Produces with `acks=all` and idempotence, or else with `acks=1`.
    pub acks_all: bool,
    /// Enables unclean leader elections, with `min.insync.replicas=1`.
    pub unclean_elections: bool,
    /// Runs consumer groups and a share group, and checks their assignments, commits and deliveries.
    pub groups: bool,
    /// Runs transactional producers and `read_committed` consumers.
    pub transactions: bool,
    /// The time that the cluster gets to recover once no fault is active.
    pub recovery_timeout: Duration,
    /// Keeps the recovered cluster running until a stop signal arrives.
    pub hold: bool,
    /// Keeps the directory even if the run passes.
    pub keep: bool,
    /// Additional configuration for all nodes.
    pub settings: Vec<(String, String)>,
}

impl Options {
    /// The ids of the brokers in the run.
    pub(crate) fn brokers(&self) -> &'static [i32] {
        if self.single_node { &[1] } else { &BROKERS }
    }
}
