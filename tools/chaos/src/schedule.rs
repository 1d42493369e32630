//! Generates the faults of a chaos run. They depend on the seed and on the layout of the nodes, never on the
//! state of the cluster.
//!
//! A *round* is a set of faults that run concurrently. The schedule is an endless series of *cycles*, each of
//! which contains every kind of round, so that even a short run covers them all. A cycle has these parts:
//!
//! - A first half, with restarts and damaged files, in a random order.
//! - One round of maintenance.
//! - A second half, with power losses, full disks and interrupted repairs, in a random order.
//! - The *ordinary events*, such as a sleep of the machine or a clean restart.
//!
//! Both halves also contain rounds in which outages overlap with network faults and admin operations.

use minikafka_node::{Action, Direction, FaultKind as Traffic, FaultSpec, PowerLoss};
use rand::rngs::Xoshiro256PlusPlus;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use strum::VariantArray;

use crate::damage::{Damage, Method};
use crate::fault::{
    AdminOperation, Blackout, Fault, FullDisk, Interruption, Maintenance, MaintenanceStep, Operation,
    OrdinaryEvent, Remedy, SecondFault, Shutdown,
};
use crate::options::FaultKind;
use crate::topics::{ARCHIVE, BROKERS, COMPACTED, DURABLE, METADATA_DIRECTORY, OPERATED, TRANSACTIONAL};

/// How many rounds of overlapping faults the first and the second half of a cycle have.
const OVERLAPPING_ROUNDS: [usize; 2] = [4, 6];
/// How long brokers run without a controller quorum when [`Schedule::restart_all`] starts the other nodes
/// late. This spans several retention checks, which a broker must skip until it has its metadata.
const LATE_START_MS: u64 = 1500;

const MAX_INT: &str = "2147483647";
const MAX_LONG: &str = "9223372036854775807";
/// Config values at and beyond the limits, by topic (`None` for all brokers) and key. None of them may lose a
/// record or fail a client.
const EXTREME_CONFIGS: &[(Option<&str>, &str, &[&str])] = &[
    (Some(OPERATED), "compression.type", &["gzip", "zstd", "lz4"]),
    (Some(OPERATED), "file.delete.delay.ms", &["0", MAX_LONG]),
    (Some(OPERATED), "flush.messages", &["0", "1", "2"]),
    (Some(OPERATED), "flush.ms", &["0", "1"]),
    (Some(OPERATED), "index.interval.bytes", &["0", MAX_INT]),
    (Some(OPERATED), "max.message.bytes", &["-1", MAX_INT]),
    (Some(OPERATED), "message.timestamp.type", &["LogAppendTime"]),
    (Some(OPERATED), "min.insync.replicas", &["0", "3", MAX_INT]),
    (Some(OPERATED), "preallocate", &["true"]),
    (Some(OPERATED), "retention.bytes", &[MAX_LONG]),
    (Some(OPERATED), "retention.ms", &["-2", MAX_LONG]),
    (Some(OPERATED), "segment.bytes", &["0", MAX_INT]),
    (Some(OPERATED), "segment.index.bytes", &["4", "24", MAX_INT]),
    (Some(OPERATED), "segment.jitter.ms", &[MAX_LONG]),
    (Some(OPERATED), "segment.ms", &["1", MAX_LONG]),
    (Some(COMPACTED), "delete.retention.ms", &["0", MAX_LONG]),
    (Some(COMPACTED), "max.compaction.lag.ms", &["1"]),
    (Some(COMPACTED), "min.cleanable.dirty.ratio", &["0", "1"]),
    (Some(COMPACTED), "min.compaction.lag.ms", &[MAX_LONG]),
    (None, "log.cleaner.backoff.ms", &["0", MAX_LONG]),
    (None, "log.index.interval.bytes", &["0", MAX_INT]),
    (None, "log.roll.jitter.ms", &[MAX_LONG]),
    (None, "max.connections", &[MAX_INT]),
    (None, "num.replica.fetchers", &["0", "2", MAX_INT]),
];

/// Faults that run concurrently. When a round ends, every node runs again, but may not have recovered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Round {
    /// Each fault with its delay in milliseconds from the start of the round.
    pub(crate) faults: Vec<(u64, Fault)>,
    pub(crate) admin: Option<AdminOperation>,
}

impl Round {
    fn of(faults: impl IntoIterator<Item = Fault>) -> Self {
        Self { faults: faults.into_iter().map(|fault| (0, fault)).collect(), admin: None }
    }

    /// Whether the cluster must be healthy before and after the round, because one node loses records.
    pub(crate) fn has_power_loss(&self) -> bool {
        self.faults.iter().any(|(_, fault)| fault.kind() == FaultKind::PowerLoss)
    }
}

/// An endless source of rounds. Changing the order of its random draws changes the faults of every seed.
pub(crate) struct Schedule {
    /// A generator whose output is the same on every platform and in every version of `rand`.
    rng: Xoshiro256PlusPlus,
    /// A separate generator for the ordinary events, so that a seed has the same other faults as in earlier
    /// releases.
    ordinary_rng: Xoshiro256PlusPlus,
    controllers: Vec<i32>,
    only: Vec<FaultKind>,
    /// The generated rounds that have not run yet. The last one is next.
    pending: Vec<Round>,
    half_cycles: u64,
    /// Whether the transactional and the compacted topic exist.
    pub(crate) transactions: bool,
}

impl Schedule {
    pub(crate) fn new(seed: u64, controllers: Vec<i32>, only: Vec<FaultKind>) -> Self {
        Self {
            rng: Xoshiro256PlusPlus::seed_from_u64(seed),
            ordinary_rng: Xoshiro256PlusPlus::seed_from_u64(!seed),
            controllers,
            only,
            pending: Vec::new(),
            half_cycles: 0,
            transactions: false,
        }
    }

    /// Returns the next round. If `only` is set, it removes all other kinds of faults and skips empty rounds.
    pub(crate) fn next_round(&mut self) -> Round {
        loop {
            let Some(mut round) = self.pending.pop() else {
                if self.is_single_node() {
                    self.pending = self.ordinary_rounds();
                } else {
                    self.generate_half_cycle();
                }
                continue;
            };
            round.faults.retain(|(_, fault)| self.only.is_empty() || self.only.contains(&fault.kind()));
            if !round.faults.is_empty() {
                return round;
            }
        }
    }

    /// Generates half a cycle: the rounds for processes and files, or those for disks and repairs.
    fn generate_half_cycle(&mut self) {
        let is_first = self.half_cycles.is_multiple_of(2);
        self.pending = if is_first { self.process_and_file_rounds() } else { self.disk_and_repair_rounds() };
        let [in_first_half, in_second_half] = OVERLAPPING_ROUNDS;
        let count = if is_first { in_first_half } else { in_second_half };
        for index in 0..count {
            let round = self.overlapping_round(index % 4, is_first);
            self.pending.push(round);
        }
        self.pending.shuffle(&mut self.rng);

        // Rounds are popped from the end, so maintenance runs first and the ordinary events run last.
        if !is_first {
            self.pending.push(Round::of([self.maintenance()]));
            let ordinary = self.ordinary_rounds();
            self.pending.splice(..0, ordinary);
        }
        self.half_cycles += 1;
    }

    /// Whether the three brokers are also the controllers.
    fn has_combined_nodes(&self) -> bool {
        self.controllers == BROKERS
    }

    fn is_single_node(&self) -> bool {
        self.controllers.len() == 1
    }

    /// Generates one round for each ordinary event, in a random order.
    fn ordinary_rounds(&mut self) -> Vec<Round> {
        let is_single_node = self.is_single_node();
        let rng = &mut self.ordinary_rng;
        let node =
            if is_single_node { self.controllers[0] } else { BROKERS[rng.random_range(0..BROKERS.len())] };
        let mut events = [
            OrdinaryEvent::Sleep { for_ms: rng.random_range(60..8 * 3600) * 1000 },
            OrdinaryEvent::PauseAll { for_ms: rng.random_range(2000..12_000) },
            OrdinaryEvent::StarveCpu { for_ms: rng.random_range(4000..12_000) },
            OrdinaryEvent::StallDisk { for_ms: rng.random_range(5000..=40_000) },
            OrdinaryEvent::StopOne { node, stays_down: !is_single_node && rng.random_ratio(2, 3) },
            OrdinaryEvent::StopAll,
        ];
        events.shuffle(rng);
        events.map(|event| Round::of([Fault::Ordinary(event)])).into()
    }

    /// Generates a maintenance plan. It draws from a copy of the generator and leaves the original untouched,
    /// so that a seed's other faults are the same as in releases without maintenance.
    fn maintenance(&self) -> Fault {
        use MaintenanceStep::{
            AddAndRemoveFollower, AddPartition, Configure, DeleteRecords, ReplaceFollower,
        };
        let mut rng = self.rng.clone();
        let configs = [("segment.ms", "500"), ("flush.ms", "100"), ("index.interval.bytes", "0")];
        let (key, value) = configs[rng.random_range(0..configs.len())];
        let mut steps =
            vec![ReplaceFollower, AddAndRemoveFollower, AddPartition, DeleteRecords, Configure(key, value)];
        let mut brokers = BROKERS;
        steps.shuffle(&mut rng);
        brokers.shuffle(&mut rng);
        Fault::Maintenance(Maintenance { brokers, steps })
    }

    /// Generates the rounds that restart processes or destroy files. Each has a single fault.
    fn process_and_file_rounds(&mut self) -> Vec<Round> {
        let wipe = Fault::Wipe { node: self.shuffled_nodes()[0], how: self.random_shutdown() };
        let solitary = [
            self.restart_all(),
            Fault::RestartLeader,
            Fault::KillLeader,
            wipe,
            self.damage_broker(),
            self.damage_controller(),
        ];
        solitary.map(|fault| Round::of([fault])).into()
    }

    /// Generates the rounds with power losses, full disks and interrupted repairs.
    fn disk_and_repair_rounds(&mut self) -> Vec<Round> {
        let nodes = self.shuffled_nodes();
        let mut power_loss = Round::of([Fault::PowerLoss { node: nodes[0], loss: self.power_loss() }]);
        self.add_disturbances(&mut power_loss, &nodes[1..]);

        // The brokers are listed twice, so that a broker's disk fills more often than a dedicated
        // controller's.
        let node = self.pick(&[BROKERS.to_vec(), self.controllers.clone(), BROKERS.to_vec()].concat());
        let brokers = self.shuffled(BROKERS.to_vec());
        let [full_disk, full_disks] = [vec![node], brokers].map(|nodes| {
            let mut round = Round::of([self.full_disk(nodes)]);
            self.add_operations(&mut round, 4, 3000);
            round
        });

        // An interruption that kills or wipes a node gets a round of its own. The two interruptions that
        // affect only their own topic share a round.
        let on_node =
            self.pick(&[Interruption::KillSource, Interruption::WipeSource, Interruption::WipeSource]);
        let on_topic = [Interruption::DamageSource, Interruption::UncleanElections];
        let mut on_topic = Round::of(on_topic.map(|then| self.second_fault(then)));
        let node = self.pick(&BROKERS);
        let away_ms = self.rng.random_range(0..2000);
        on_topic.faults.push((0, Fault::MoveReplica { node, how: None, away_ms }));
        self.add_operations(&mut on_topic, 4, 2000);
        let on_node = Round::of([self.second_fault(on_node)]);

        let blackout = Round::of([self.blackout()]);
        vec![power_loss, full_disk, full_disks, on_topic, on_node, blackout]
    }

    /// Generates a round that takes down some nodes, and disturbs the links and disks of the others while the
    /// operator works. `variant`, from 0 to 3, selects the first node's fault and the admin operation.
    fn overlapping_round(&mut self, variant: usize, is_first_half: bool) -> Round {
        let nodes = self.shuffled_nodes();
        let count = if self.has_combined_nodes() { self.pick(&[1, 1, 2]) } else { self.pick(&[2, 3, 3, 4]) };
        let (down, up) = nodes.split_at(count);
        let mut round = Round::of([]);
        for (place, &node) in down.iter().enumerate() {
            // Some outages are shorter than the session timeout, and some are longer.
            let time = self.rng.random_range(50..1800);
            let choice = if place == 0 { variant } else { self.rng.random_range(0..3) };
            let fault = match choice {
                0 => Fault::Pause { node, for_ms: time + 200 },
                1 => Fault::Restart { node, how: Shutdown::Kill, down_ms: time },
                3 if !is_first_half && BROKERS.contains(&node) => {
                    Fault::MoveReplica { node, how: Some(self.random_shutdown()), away_ms: time + 1500 }
                }
                _ => Fault::Restart { node, how: Shutdown::Stop, down_ms: time },
            };
            round.faults.push((self.rng.random_range(0..600), fault));
        }

        self.add_disturbances(&mut round, up);
        self.add_operations(&mut round, if is_first_half { 1 } else { 4 }, 1500);
        round.admin = match variant {
            0 => Some(AdminOperation::ReplaceTopic),
            1 | 2 => Some(AdminOperation::Reassign(self.random_replicas())),
            _ => None,
        };
        round
    }

    /// Adds up to eight faults of the links and disks of `nodes`, no two on the same link.
    fn add_disturbances(&mut self, round: &mut Round, nodes: &[i32]) {
        for _ in 0..self.rng.random_range(5..=8u32) {
            let node = self.pick(nodes);
            let fault = self.link_or_disk_fault(node);
            if !round.faults.iter().any(|(_, other)| fault.same_link(other)) {
                round.faults.push((self.rng.random_range(0..600), fault));
            }
        }
    }

    /// Adds `count` changes by the operator, each at a random time in the first `within_ms` of the round.
    fn add_operations(&mut self, round: &mut Round, count: usize, within_ms: u64) {
        for _ in 0..count {
            let operation = match self.rng.random_range(0..100) {
                0..35 => Operation::DeleteRecords {
                    topic: self.pick(&[OPERATED, DURABLE]),
                    percent: self.rng.random_range(1..=100),
                },
                35..50 => Operation::AddPartition(self.shuffled(BROKERS.to_vec())),
                50 => Operation::OversizedConfig,
                _ => {
                    let (topic, key, values) = self.pick(EXTREME_CONFIGS);
                    // Without transactions, the compacted topic does not exist.
                    let topic = topic.map(|name| if self.transactions { name } else { OPERATED });
                    Operation::AlterConfig { topic, key, value: self.pick(values) }
                }
            };
            round.faults.push((self.rng.random_range(0..within_ms), Fault::Operator(operation)));
        }
    }

    fn full_disk(&mut self, nodes: Vec<i32>) -> Fault {
        use Remedy::{AddSpace, DeleteRecords, DeleteTopic, LowerRetention};
        // A dedicated controller holds nothing that an operator could delete.
        let is_broker = BROKERS.contains(&nodes[0]);
        let remedy =
            self.pick(&[DeleteRecords, DeleteRecords, LowerRetention, LowerRetention, DeleteTopic, AddSpace]);
        Fault::FullDisk(FullDisk {
            nodes,
            free_bytes: self.rng.random_range(0..600_000),
            full_ms: self.rng.random_range(200..1500),
            restart: (is_broker && self.rng.random_ratio(1, 3)).then(|| self.random_shutdown()),
            remedy: if is_broker { remedy } else { AddSpace },
        })
    }

    fn power_loss(&mut self) -> PowerLoss {
        let seed = self.rng.random();
        self.pick(&[PowerLoss::All, PowerLoss::ZeroedPage, PowerLoss::Random { seed }])
    }

    fn blackout(&mut self) -> Fault {
        Fault::PowerLossAll(Blackout {
            losses: self.shuffled_nodes().into_iter().map(|node| (node, self.power_loss())).collect(),
            replicas: self.pick(&[1, 2, 3]),
            records: (self.pick(&[0, 30, 200]), self.rng.random_range(20..300)),
            idle_ms: self.rng.random_range(0..1500),
        })
    }

    fn second_fault(&mut self, then: Interruption) -> Fault {
        let choices = [self.rng.random(), self.rng.random()];
        Fault::SecondFault(SecondFault { replicas: self.random_replicas(), then, choices })
    }

    /// Picks two or three brokers in a random order.
    fn random_replicas(&mut self) -> Vec<i32> {
        let mut replicas = self.shuffled(BROKERS.to_vec());
        replicas.truncate(self.pick(&[2, 2, 3]));
        replicas
    }

    /// Generates a fault of one of a node's links, or of its disk.
    fn link_or_disk_fault(&mut self, node: i32) -> Fault {
        use Traffic::{Disk, Heartbeats, Isr, Metadata, Replication};
        let for_ms = self.rng.random_range(300..2000);
        let others = |ids: &[i32]| ids.iter().copied().filter(|id| *id != node).collect::<Vec<_>>();
        // A dedicated controller always gets a cut of a quorum link, and a combined node one time in four.
        let is_broker = BROKERS.contains(&node);
        if !is_broker || (self.controllers.contains(&node) && self.rng.random_ratio(1, 4)) {
            return Fault::CutQuorum { from: node, to: self.pick(&others(&self.controllers)), for_ms };
        }

        let mut spec = FaultSpec {
            kind: self.pick(&[Replication, Replication, Replication, Heartbeats, Isr, Metadata, Disk, Disk]),
            peer: "*".to_owned(),
            direction: self.pick(&[Direction::In, Direction::Out]),
            action: self.pick(&[Action::Drop, Action::Hold]),
            delay_ms: 0,
            bytes_per_s: None,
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

    /// Generates a restart of all nodes. In every second cycle, some nodes start so late that brokers run
    /// without a quorum for a while. In the others, each node starts after a short random delay.
    fn restart_all(&mut self) -> Fault {
        let mut order: Vec<_> = self.shuffled_nodes().into_iter().map(|node| (node, 0)).collect();
        if self.half_cycles.is_multiple_of(4) {
            // Start the brokers first, and pause before the controllers. With combined nodes, two would
            // already form a quorum, so the pause comes after the first.
            order.sort_by_key(|(node, _)| !BROKERS.contains(node));
            let first_late = if self.has_combined_nodes() { 1 } else { BROKERS.len() };
            order[first_late].1 = LATE_START_MS;
        } else {
            order.iter_mut().for_each(|(_, delay)| *delay = self.rng.random_range(0..400));
        }
        Fault::RestartAll { how: self.random_shutdown(), order }
    }

    /// Generates damage to a file of a partition. One time in four, it flips a bit while the broker runs.
    fn damage_broker(&mut self) -> Fault {
        let node = self.pick(&BROKERS);
        let transactional = self.transactions && self.rng.random_ratio(2, 3);
        let topic = if transactional { TRANSACTIONAL } else { ARCHIVE };
        let directory = match transactional && self.rng.random_ratio(1, 3) {
            true => format!("{COMPACTED}-0"),
            false => format!("{topic}-{}", self.pick(&[0, 1, 2])),
        };
        if self.rng.random_ratio(1, 4) {
            let damage = Damage { method: Method::FlipBit, ..self.damage(directory, ".log") };
            return Fault::DamageBroker { node, how: None, damage };
        }
        let auxiliary_file = self.pick(&[".index", ".timeindex", ".snapshot", "leader-epoch-checkpoint"]);
        let suffix = match transactional {
            true => self.pick(&[".log", ".txnindex", ".snapshot", auxiliary_file]),
            false => self.pick(&[".log", ".log", ".log", auxiliary_file]),
        };
        Fault::DamageBroker {
            node,
            how: Some(self.random_shutdown()),
            damage: self.damage(directory, suffix),
        }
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
            how: self.random_shutdown(),
            damage: self.damage(directory.to_owned(), suffix),
        }
    }

    fn damage(&mut self, directory: String, suffix: &'static str) -> Damage {
        let method = self.pick(Method::VARIANTS);
        Damage { method, directory, suffix, choice: self.rng.random() }
    }

    fn random_shutdown(&mut self) -> Shutdown {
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

    /// Picks one of `choices`. Listing a value several times makes it more likely.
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
    fn the_first_cycle_is_short_and_has_every_kind() {
        for (seed, layout) in (0..20).flat_map(|seed| LAYOUTS.map(|layout| (seed, layout))) {
            let rounds = rounds(seed, layout, &[]);
            let cycle: Vec<_> =
                rounds[..29].iter().flat_map(|round| &round.faults).map(|(_, it)| it.kind()).collect();
            assert!((106..176).contains(&cycle.len()), "{}", cycle.len());
            assert_eq!(cycle.iter().collect::<BTreeSet<_>>().len(), FaultKind::ALL.len(), "seed {seed}");
        }
    }

    #[test]
    fn a_single_node_gets_each_ordinary_event_and_is_never_left_down() {
        let mut schedule = Schedule::new(3, vec![1], Vec::new());
        let faults: Vec<_> = (0..60).flat_map(|_| schedule.next_round().faults).map(|(_, it)| it).collect();
        let ordinary = FaultKind::ALL.into_iter().map(|(kind, _)| kind).filter(|kind| kind.is_ordinary());
        assert_eq!(faults.iter().map(Fault::kind).collect::<BTreeSet<_>>(), ordinary.collect());

        let restart = Fault::Ordinary(OrdinaryEvent::StopOne { node: 1, stays_down: false });
        assert!(faults.iter().filter(|it| it.kind() == FaultKind::StopOne).all(|it| *it == restart));
    }

    #[test]
    fn faults_that_destroy_data_overlap_with_no_other_outage() {
        use FaultKind::{Cut, DamageBroker, DamageController, PowerLossAll, SlowDisk, Wipe};
        let is_destructive = |fault: &Fault| {
            matches!(fault, Fault::SecondFault(SecondFault { then: Interruption::WipeSource, .. }))
                || [Wipe, DamageBroker, DamageController, PowerLossAll].contains(&fault.kind())
        };
        for round in LAYOUTS.into_iter().flat_map(|layout| rounds(2, layout, &[])) {
            if round.faults.iter().any(|(_, fault)| is_destructive(fault)) {
                assert_eq!((round.faults.len(), round.admin), (1, None));
            } else if round.has_power_loss() {
                assert!(round.faults[1..].iter().all(|(_, fault)| [Cut, SlowDisk].contains(&fault.kind())));
                assert_eq!(round.admin, None);
            }
        }
    }
}
