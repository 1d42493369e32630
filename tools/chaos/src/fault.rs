//! The faults and admin operations that a chaos run's schedule consists of.
//!
//! These types only describe a fault, and the injector performs it. Some faults use a *scratch topic*: a
//! topic that is created for that one fault, so that it can lose data without affecting the run's other
//! clients.

use std::fmt;

use minikafka_node::{Action, Direction, FaultKind as Traffic, FaultSpec, PowerLoss};

use crate::damage::Damage;
use crate::options::FaultKind;

/// How a node's process is ended: with SIGKILL, or in a controlled shutdown with SIGTERM.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Shutdown {
    Kill,
    Stop,
}

/// One fault of the schedule, with all its parameters. [`FaultKind`] describes each kind.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Fault {
    Restart {
        node: i32,
        how: Shutdown,
        down_ms: u64,
    },
    Pause {
        node: i32,
        for_ms: u64,
    },
    /// Drops or holds some of a node's traffic, or slows its disk, through the node's `/v1/faults` endpoint.
    Inject {
        node: i32,
        spec: FaultSpec,
    },
    /// Closes and refuses the connections that one controller opens to another.
    CutQuorum {
        from: i32,
        to: i32,
        for_ms: u64,
    },
    /// Takes all nodes down and starts them again. `order` has each node with the delay in milliseconds
    /// before its start.
    RestartAll {
        how: Shutdown,
        order: Vec<(i32, u64)>,
    },
    RestartLeader,
    KillLeader,
    Wipe {
        node: i32,
        how: Shutdown,
    },
    /// Damages a file of a partition. If `how` is set, the broker is down meanwhile.
    DamageBroker {
        node: i32,
        how: Option<Shutdown>,
        damage: Damage,
    },
    DamageController {
        node: i32,
        how: Shutdown,
        damage: Damage,
    },
    FullDisk(FullDisk),
    PowerLoss {
        node: i32,
        loss: PowerLoss,
    },
    PowerLossAll(Blackout),
    SecondFault(SecondFault),
    /// Takes a broker out of some partitions and adds it again. If `how` is set, the broker is down
    /// meanwhile.
    MoveReplica {
        node: i32,
        how: Option<Shutdown>,
        away_ms: u64,
    },
    Operator(Operation),
    Maintenance(Maintenance),
    Ordinary(OrdinaryEvent),
}

/// An everyday event, such as a laptop's sleep or a clean restart. It hits a healthy cluster, and new clients
/// that start during it must be served.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OrdinaryEvent {
    Sleep {
        for_ms: u64,
    },
    PauseAll {
        for_ms: u64,
    },
    StarveCpu {
        for_ms: u64,
    },
    StallDisk {
        for_ms: u64,
    },
    /// Stops and starts one node. With `stays_down`, the new clients must be served before the node starts
    /// again.
    StopOne {
        node: i32,
        stays_down: bool,
    },
    StopAll,
}

/// The plan for routine changes to a scratch topic, none of which moves a leader. No other fault runs
/// meanwhile.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Maintenance {
    /// The leader, the follower and the spare broker.
    pub(crate) brokers: [i32; 3],
    pub(crate) steps: Vec<MaintenanceStep>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MaintenanceStep {
    ReplaceFollower,
    AddAndRemoveFollower,
    AddPartition,
    DeleteRecords,
    Configure(&'static str, &'static str),
}

/// The plan for filling the disks of some nodes and freeing them again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FullDisk {
    pub(crate) nodes: Vec<i32>,
    /// The space that is left at first.
    pub(crate) free_bytes: u64,
    /// How long the disks stay completely full before the operator acts.
    pub(crate) full_ms: u64,
    /// How to restart the first node while its disk is full, if at all.
    pub(crate) restart: Option<Shutdown>,
    pub(crate) remedy: Remedy,
}

/// How the operator frees a full disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Remedy {
    DeleteRecords,
    LowerRetention,
    DeleteTopic,
    AddSpace,
}

/// A power loss of all nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Blackout {
    /// Each node with what it loses, in the order in which the nodes start again.
    pub(crate) losses: Vec<(i32, PowerLoss)>,
    /// The replication factor of the scratch topic.
    pub(crate) replicas: usize,
    /// How many records each scratch partition gets: first with `flush.messages=1`, and then without.
    pub(crate) records: (u64, u64),
    /// The time from the last write to the power loss.
    pub(crate) idle_ms: u64,
}

/// The plan for damaging a replica and then interrupting its repair.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SecondFault {
    /// The replicas of the scratch partition. The first is damaged, and the second is the source of its
    /// repair.
    pub(crate) replicas: Vec<i32>,
    pub(crate) then: Interruption,
    /// Random numbers that select the file and the bit, for each damaged replica.
    pub(crate) choices: [(u32, u64); 2],
}

/// The second fault, which happens during the repair. The *source* is the replica that the repair copies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Interruption {
    KillSource,
    WipeSource,
    DamageSource,
    /// The damaged replica was the only one. The operator enables unclean elections and adds the others.
    UncleanElections,
}

/// A change by the operator that counts as a fault.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Operation {
    /// Deletes this percentage of a partition's remaining acknowledged records.
    DeleteRecords { topic: &'static str, percent: u8 },
    /// Sets a config of `topic`, or of all brokers with `None`. The previous change is undone first.
    AlterConfig { topic: Option<&'static str>, key: &'static str, value: &'static str },
    /// Sets a value that no metadata record can hold.
    OversizedConfig,
    /// Adds a partition with these replicas to the temporary topic.
    AddPartition(Vec<i32>),
}

impl Fault {
    /// Whether both faults disturb the same link or disk, so that the second would add nothing.
    pub(crate) fn same_link(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::CutQuorum { from, to, .. }, Self::CutQuorum { from: a, to: b, .. }) => {
                (from, to) == (a, b)
            }
            (Self::Inject { node, spec }, Self::Inject { node: id, spec: theirs }) => {
                (node, spec.kind, &spec.peer) == (id, theirs.kind, &theirs.peer)
            }
            _ => false,
        }
    }

    pub(crate) fn kind(&self) -> FaultKind {
        match self {
            Self::Restart { how: Shutdown::Kill, .. } => FaultKind::Kill,
            Self::Restart { how: Shutdown::Stop, .. } => FaultKind::Stop,
            Self::Pause { .. } => FaultKind::Pause,
            Self::Inject { spec, .. } if spec.kind == Traffic::Disk => FaultKind::SlowDisk,
            Self::Inject { .. } | Self::CutQuorum { .. } => FaultKind::Cut,
            Self::RestartAll { .. } => FaultKind::RestartAll,
            Self::RestartLeader => FaultKind::RestartLeader,
            Self::KillLeader => FaultKind::KillLeader,
            Self::Wipe { .. } => FaultKind::Wipe,
            Self::DamageBroker { .. } => FaultKind::DamageBroker,
            Self::DamageController { .. } => FaultKind::DamageController,
            Self::FullDisk(FullDisk { nodes, .. }) if nodes.len() == 1 => FaultKind::FullDisk,
            Self::FullDisk(_) => FaultKind::FullDiskAll,
            Self::PowerLoss { .. } => FaultKind::PowerLoss,
            Self::PowerLossAll(_) => FaultKind::PowerLossAll,
            Self::SecondFault(_) => FaultKind::SecondFault,
            Self::MoveReplica { .. } => FaultKind::MoveReplica,
            Self::Operator(Operation::DeleteRecords { .. }) => FaultKind::DeleteRecords,
            Self::Operator(Operation::AlterConfig { .. } | Operation::OversizedConfig) => {
                FaultKind::AlterConfig
            }
            Self::Operator(Operation::AddPartition(_)) => FaultKind::AddPartitions,
            Self::Maintenance(_) => FaultKind::Maintenance,
            Self::Ordinary(OrdinaryEvent::Sleep { .. }) => FaultKind::Sleep,
            Self::Ordinary(OrdinaryEvent::PauseAll { .. }) => FaultKind::PauseAll,
            Self::Ordinary(OrdinaryEvent::StarveCpu { .. }) => FaultKind::StarveCpu,
            Self::Ordinary(OrdinaryEvent::StallDisk { .. }) => FaultKind::StallDisk,
            Self::Ordinary(OrdinaryEvent::StopOne { .. }) => FaultKind::StopOne,
            Self::Ordinary(OrdinaryEvent::StopAll) => FaultKind::StopAll,
        }
    }
}

impl fmt::Display for Shutdown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Kill => "kill",
            Self::Stop => "stop",
        })
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Restart { node, how, down_ms } => write!(f, "{how} node {node} for {down_ms} ms"),
            Self::Pause { node, for_ms } => write!(f, "pause node {node} for {for_ms} ms"),
            Self::Inject { node, spec: FaultSpec { kind: Traffic::Disk, delay_ms, for_ms, .. } } => {
                write!(f, "delay each append on node {node} by {delay_ms} ms for {for_ms} ms")
            }
            Self::Inject { node, spec: FaultSpec { kind, peer, direction, action, for_ms, .. } } => {
                let verb = if *action == Action::Hold { "hold" } else { "drop" };
                let node = &node.to_string();
                let (from, to) = if *direction == Direction::In { (peer, node) } else { (node, peer) };
                write!(f, "{verb} {} traffic {from} -> {to} for {for_ms} ms", kind.word())
            }
            Self::CutQuorum { from, to, for_ms } => {
                write!(f, "drop quorum traffic {from} -> {to} for {for_ms} ms")
            }
            Self::RestartAll { how, order } => {
                write!(f, "{how} all nodes, then start")?;
                order.iter().try_for_each(|(node, delay)| match delay {
                    0 => write!(f, " {node}"),
                    _ => write!(f, " (+{delay} ms) {node}"),
                })
            }
            Self::RestartLeader => f.write_str("pause a follower and restart its leader"),
            Self::KillLeader => f.write_str("kill a leader that is ahead of its follower"),
            Self::Wipe { node, how } => write!(f, "{how} and wipe node {node}"),
            Self::DamageBroker { node, how: None, damage } => write!(f, "{damage} of running node {node}"),
            Self::DamageBroker { node, how: Some(how), damage }
            | Self::DamageController { node, how, damage } => {
                write!(f, "{how} node {node} and {damage}")
            }
            Self::FullDisk(fault) => fault.fmt(f),
            Self::PowerLoss { node, loss } => write!(f, "cut the power of node {node}, {}", describe(*loss)),
            Self::PowerLossAll(Blackout { losses, .. }) => {
                f.write_str("cut the power of all nodes")?;
                losses.iter().try_for_each(|(node, loss)| write!(f, "; {node} {}", describe(*loss)))
            }
            Self::SecondFault(fault) => fault.fmt(f),
            Self::MoveReplica { node, how, away_ms } => {
                if let Some(how) = how {
                    write!(f, "{how} node {node} and ")?;
                }
                write!(f, "move replicas off broker {node} for {away_ms} ms")
            }
            Self::Operator(operation) => operation.fmt(f),
            Self::Maintenance(Maintenance { brokers: [leader, ..], .. }) => {
                write!(f, "move followers and change a topic that broker {leader} keeps leading")
            }
            Self::Ordinary(event) => event.fmt(f),
        }
    }
}

impl fmt::Display for OrdinaryEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Sleep { for_ms } => write!(f, "wake all nodes from a sleep of {} s", for_ms / 1000),
            Self::PauseAll { for_ms } => write!(f, "pause all nodes for {for_ms} ms"),
            Self::StarveCpu { for_ms } => write!(f, "starve all nodes of CPU for {for_ms} ms"),
            Self::StallDisk { for_ms } => write!(f, "stall the disks of all nodes for {for_ms} ms"),
            Self::StopOne { node, stays_down: true } => {
                write!(f, "stop node {node} until new clients are served")
            }
            Self::StopOne { node, stays_down: false } => write!(f, "stop and start node {node}"),
            Self::StopAll => f.write_str("stop and start all nodes"),
        }
    }
}

fn describe(loss: PowerLoss) -> &'static str {
    match loss {
        PowerLoss::All => "losing all",
        PowerLoss::ZeroedPage => "zeroing pages",
        PowerLoss::Random { .. } => "losing some",
    }
}

impl fmt::Display for FullDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { nodes, free_bytes, restart, remedy, .. } = self;
        write!(f, "fill the disk of {nodes:?} from {free_bytes} free bytes, ")?;
        if let Some(how) = restart {
            write!(f, "{how} and start node {}, ", nodes[0])?;
        }
        f.write_str(match remedy {
            Remedy::DeleteRecords => "then delete records",
            Remedy::LowerRetention => "then lower the retention",
            Remedy::DeleteTopic => "then delete a topic",
            Remedy::AddSpace => "then add space",
        })
    }
}

impl fmt::Display for SecondFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { replicas, then, .. } = self;
        write!(f, "damage the first of the replicas {replicas:?}, then ")?;
        f.write_str(match then {
            Interruption::KillSource => "kill the second",
            Interruption::WipeSource => "wipe the second",
            Interruption::DamageSource => "damage the second",
            Interruption::UncleanElections => "enable unclean elections and add the others",
        })
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::DeleteRecords { topic, percent } => {
                write!(f, "delete {percent} % of the records of {topic}")
            }
            Self::AlterConfig { topic, key, value } => {
                write!(f, "set {key}={value} for {}", topic.unwrap_or("all brokers"))
            }
            Self::OversizedConfig => f.write_str("set an oversized config for all brokers"),
            Self::AddPartition(replicas) => {
                write!(f, "add a partition on {replicas:?} to the temporary topic")
            }
        }
    }
}

/// A task for the workload's admin client, which performs such tasks one after another.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum AdminOperation {
    /// Creates the initial topics.
    CreateTopics,
    /// Moves the partition of the `moving` topic to these replicas.
    Reassign(Vec<i32>),
    /// Deletes the temporary topic and creates the next one.
    ReplaceTopic,
    Operator(Operation),
}
