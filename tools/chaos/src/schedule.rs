//! Generates the schedule. It depends on the seed and the layout, never on the state of the cluster.
//!
//! The schedule is an endless series of cycles. A cycle contains every kind of round in a random order, so
//! that even a short run covers them all.

use std::fmt;

use minikafka_node::{Action, Direction, FaultKind as Traffic, FaultSpec};
use rand::rngs::Xoshiro256PlusPlus;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

use crate::damage::{Damage, Method};
use crate::options::FaultKind;
use crate::topics::{ARCHIVE, TRANSACTIONAL};

const BROKERS: [i32; 3] = [1, 2, 3];
const METADATA_DIRECTORY: &str = "__cluster_metadata-0";
const OVERLAPPING_ROUNDS_PER_CYCLE: usize = 8;
/// Longer than several retention checks, which must not run before a broker has its metadata.
const LATE_START_MS: u64 = 1500;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Shutdown {
    Kill,
    Stop,
}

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
    /// A cut or a slow disk, through the node's `/v1/faults`.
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
    /// `order` has each node with the delay in milliseconds before its start.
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
    /// Without `how`, the broker keeps running.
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
}

impl Fault {
    /// Whether both disturb the same link or disk, so that the second would add nothing.
    fn same_link(&self, other: &Self) -> bool {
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
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum AdminOperation {
    /// Creates the initial topics.
    CreateTopics,
    /// Moves the partition of the `moving` topic to these replicas.
    Reassign(Vec<i32>),
    /// Deletes the temporary topic and creates the next one.
    ReplaceTopic,
}

/// Faults that run concurrently. When a round ends, every node runs again, but may not have recovered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Round {
    /// Each fault with its delay in milliseconds from the start of the round.
    pub(crate) faults: Vec<(u64, Fault)>,
    pub(crate) admin: Option<AdminOperation>,
}

pub(crate) struct Schedule {
    /// A generator whose output is the same on every platform and in every version of `rand`.
    rng: Xoshiro256PlusPlus,
    controllers: Vec<i32>,
    only: Vec<FaultKind>,
    cycle: Vec<Round>,
    cycles: u64,
    /// Whether the transactional topic exists and can be damaged.
    pub(crate) transactions: bool,
}

impl Schedule {
    pub(crate) fn new(seed: u64, controllers: Vec<i32>, only: Vec<FaultKind>) -> Self {
        Self {
            rng: Xoshiro256PlusPlus::seed_from_u64(seed),
            controllers,
            only,
            cycle: Vec::new(),
            cycles: 0,
            transactions: false,
        }
    }

    pub(crate) fn next_round(&mut self) -> Round {
        loop {
            let Some(mut round) = self.cycle.pop() else {
                self.generate_cycle();
                continue;
            };
            round.faults.retain(|(_, fault)| self.only.is_empty() || self.only.contains(&fault.kind()));
            if !round.faults.is_empty() {
                return round;
            }
        }
    }

    fn generate_cycle(&mut self) {
        let wipe = Fault::Wipe { node: self.shuffled_nodes()[0], how: self.shutdown() };
        let solitary = [
            self.restart_all(),
            Fault::RestartLeader,
            Fault::KillLeader,
            wipe,
            self.damage_broker(),
            self.damage_controller(),
        ];
        self.cycle = (0..OVERLAPPING_ROUNDS_PER_CYCLE).map(|index| self.overlapping(index)).collect();
        self.cycle.extend(solitary.map(|fault| Round { faults: vec![(0, fault)], admin: None }));
        self.cycle.shuffle(&mut self.rng);
        self.cycles += 1;
    }

    /// Takes down some nodes, and disturbs the links and disks of the others.
    fn overlapping(&mut self, index: usize) -> Round {
        let nodes = self.shuffled_nodes();
        let count =
            if self.controllers == BROKERS { self.pick(&[1, 1, 2]) } else { self.pick(&[2, 3, 3, 4]) };
        let (down, up) = nodes.split_at(count);
        let mut faults = Vec::new();
        for &node in down {
            // Some outages are shorter than the session timeout, and some are longer.
            let time = self.rng.random_range(50..1800);
            faults.push(match self.rng.random_ratio(1, 3) {
                true => Fault::Pause { node, for_ms: time + 200 },
                false => Fault::Restart { node, how: self.shutdown(), down_ms: time },
            });
        }
        for _ in 0..self.rng.random_range(4..=7u32) {
            let node = self.pick(up);
            let fault = self.disturb(node);
            if !faults.iter().any(|other| fault.same_link(other)) {
                faults.push(fault);
            }
        }
        let admin = match index % 4 {
            0 => Some(AdminOperation::ReplaceTopic),
            1 | 2 => {
                let mut replicas = self.shuffled(BROKERS.to_vec());
                replicas.truncate(self.pick(&[2, 2, 3]));
                Some(AdminOperation::Reassign(replicas))
            }
            _ => None,
        };
        Round {
            faults: faults.into_iter().map(|fault| (self.rng.random_range(0..600), fault)).collect(),
            admin,
        }
    }

    fn disturb(&mut self, node: i32) -> Fault {
        use Traffic::{Disk, Heartbeats, Isr, Metadata, Replication};
        let for_ms = self.rng.random_range(300..2000);
        let others = |ids: &[i32]| ids.iter().copied().filter(|id| *id != node).collect::<Vec<_>>();
        if !BROKERS.contains(&node) || (self.controllers.contains(&node) && self.rng.random_ratio(1, 4)) {
            return Fault::CutQuorum { from: node, to: self.pick(&others(&self.controllers)), for_ms };
        }
        let mut spec = FaultSpec {
            kind: self.pick(&[Replication, Replication, Replication, Heartbeats, Isr, Metadata, Disk, Disk]),
            peer: "*".to_owned(),
            direction: self.pick(&[Direction::In, Direction::Out]),
            action: self.pick(&[Action::Drop, Action::Hold]),
            delay_ms: 0,
            for_ms,
        };
        match spec.kind {
            Replication => spec.peer = self.pick(&others(&BROKERS)).to_string(),
            Metadata => spec.direction = Direction::In,
            Disk => {
                let delay_ms = self.rng.random_range(10..200);
                spec = FaultSpec { action: Action::Slow, direction: Direction::Both, delay_ms, ..spec };
            }
            _ => {}
        }
        Fault::Inject { node, spec }
    }

    fn restart_all(&mut self) -> Fault {
        let mut order: Vec<_> = self.shuffled_nodes().into_iter().map(|node| (node, 0)).collect();
        if self.cycles.is_multiple_of(2) {
            // Brokers run for a while without a quorum.
            order.sort_by_key(|(node, _)| !BROKERS.contains(node));
            order[if self.controllers == BROKERS { 1 } else { BROKERS.len() }].1 = LATE_START_MS;
        } else {
            order.iter_mut().for_each(|(_, delay)| *delay = self.rng.random_range(0..400));
        }
        Fault::RestartAll { how: self.shutdown(), order }
    }

    fn damage_broker(&mut self) -> Fault {
        let node = self.pick(&BROKERS);
        let transactional = self.transactions && self.rng.random_ratio(2, 3);
        let topic = if transactional { TRANSACTIONAL } else { ARCHIVE };
        let directory = format!("{topic}-{}", self.pick(&[0, 1, 2]));
        if self.rng.random_ratio(1, 4) {
            let damage = Damage { method: Method::FlipBit, ..self.damage(directory, ".log") };
            return Fault::DamageBroker { node, how: None, damage };
        }
        let derived = self.pick(&[".index", ".timeindex", ".snapshot", "leader-epoch-checkpoint"]);
        let suffix = match transactional {
            true => self.pick(&[".log", ".txnindex", ".snapshot", derived]),
            false => self.pick(&[".log", ".log", ".log", derived]),
        };
        Fault::DamageBroker { node, how: Some(self.shutdown()), damage: self.damage(directory, suffix) }
    }

    fn damage_controller(&mut self) -> Fault {
        let node = self.pick(&self.controllers.clone());
        let (directory, suffix) = self.pick(&[
            (METADATA_DIRECTORY, ".log"),
            (METADATA_DIRECTORY, ".checkpoint"),
            ("", "quorum-state"),
        ]);
        Fault::DamageController {
            node,
            how: self.shutdown(),
            damage: self.damage(directory.to_owned(), suffix),
        }
    }

    fn damage(&mut self, directory: String, suffix: &'static str) -> Damage {
        let method = self.pick(&[Method::FlipBit, Method::Truncate, Method::Delete]);
        Damage { method, directory, suffix, choice: self.rng.random() }
    }

    fn shutdown(&mut self) -> Shutdown {
        self.pick(&[Shutdown::Kill, Shutdown::Stop])
    }

    fn shuffled_nodes(&mut self) -> Vec<i32> {
        let dedicated = self.controllers.iter().copied().filter(|id| !BROKERS.contains(id));
        self.shuffled(dedicated.chain(BROKERS).collect())
    }

    fn shuffled(&mut self, mut ids: Vec<i32>) -> Vec<i32> {
        ids.shuffle(&mut self.rng);
        ids
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.rng.random_range(0..choices.len())]
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    const LAYOUTS: [[i32; 3]; 2] = [[101, 102, 103], BROKERS];

    fn rounds(seed: u64, controllers: [i32; 3], only: &[FaultKind]) -> Vec<Round> {
        let mut schedule = Schedule::new(seed, controllers.to_vec(), only.to_vec());
        (0..100).map(|_| schedule.next_round()).collect()
    }

    #[test]
    fn the_seed_determines_the_schedule() {
        assert_eq!(rounds(7, BROKERS, &[]), rounds(7, BROKERS, &[]));
        assert_ne!(rounds(7, BROKERS, &[]), rounds(8, BROKERS, &[]));
    }

    #[test]
    fn every_kind_occurs_in_both_layouts_and_can_be_selected() {
        for layout in LAYOUTS {
            let kinds = |only: &[FaultKind]| -> BTreeSet<_> {
                rounds(1, layout, only)
                    .iter()
                    .flat_map(|round| &round.faults)
                    .map(|(_, fault)| fault.kind())
                    .collect()
            };
            assert_eq!(kinds(&[]).len(), FaultKind::ALL.len());
            for (kind, name) in FaultKind::ALL {
                assert_eq!(kinds(&[kind]), [kind].into());
                assert_eq!(serde_json::to_value(kind).unwrap(), name);
            }
        }
    }

    #[test]
    fn faults_that_destroy_data_overlap_with_nothing() {
        let destructive = [FaultKind::Wipe, FaultKind::DamageBroker, FaultKind::DamageController];
        for round in LAYOUTS.into_iter().flat_map(|layout| rounds(2, layout, &[])) {
            if round.faults.iter().any(|(_, fault)| destructive.contains(&fault.kind())) {
                assert_eq!((round.faults.len(), round.admin), (1, None));
            }
        }
    }
}
