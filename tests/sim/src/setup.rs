//! The parameters of a run.
//!
//! A cluster has three or four brokers and one or three controllers. Each partition has an idempotent
//! producer with five writes in flight, a producer that never retries, and a consumer. One topic has
//! `retention.ms=-1` and timestamps eight days old. The other may have retention and unclean elections, and
//! is deleted and created again. Some seeds add to this:
//!
//! - Half: An operator deletes records, adds partitions, sets extreme values and moves replicas. Disks fill,
//!   and faults may exceed the budget. One in seven of these sets `flush.messages=1`.
//! - Odd: Eligible leader replicas are enabled.
//! - Every third: Both topics are compacted. Checked: a committed record supersedes each missing one.
//! - Four in 17: Each controller shares a process with a broker.
//! - Four in 19: `minikafka.replica.straggler.ms=30`. Checked: no straggler leaves an ISR that is at its
//!   minimum.
//! - One in 13: A second run, with a slow quorum and a deployment's timers. Checked: a dead broker is fenced.
//! - Every fifth: A group of each protocol, one that keeps migrating, and a client that commits. Checked: no
//!   acknowledged offset goes back, no partition has two owners, and assignments end balanced.
//! - 1000000 to 1999999: Transactional producers of both protocol versions commit, abort, abandon
//!   transactions and are fenced. Checked: no aborted read, partial transaction, lost commit or hanging
//!   transaction. If the topics are compacted, the run ends with a power loss of all brokers. Checked: no key
//!   loses its last value.
//! - 2000000 to 2999999: A share group of three members. Checked: each record is settled, or delivered
//!   exactly as often as the limit allows.
//! - 3000000 to 3999999: Two more controllers. Voters change two at once, on a leader that is cut off, and
//!   during elections.
//! - From 4000000: The operator empties a broker's directory, or puts back a former one, an older copy of it
//!   or one of all controllers. Several brokers start on wrong directories at once.
//!   Nodes move to copies that were made in two passes.
//!   The controllers found a second cluster, and get their disks back one by one. Some of these
//!   seeds run transactions or a share group. Checked: no committed record is lost.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use minikafka_metadata::{MAX_LEVEL, PREVIOUS_RELEASE_LEVEL};
use minikafka_model::ClusterId;
use minikafka_model::Mono;
use minikafka_model::config::{Given, Resolved, Source, resolve};
use minikafka_raft::Timers;
use minikafka_replication::ReplicaConfig;

use crate::coverage::Fault;

/// `broker.session.timeout.ms`.
pub(crate) const SESSION: Duration = ms(1200);
/// The lowest `min.insync.replicas` under which no acknowledged record may be lost.
pub(crate) const MIN_INSYNC_REPLICAS: usize = 2;
/// The share group, with its `share.record.lock.duration.ms` and `share.delivery.count.limit`.
pub(crate) const SHARE_GROUP: &str = "share";
pub(crate) const SHARE_LOCK: Duration = ms(1000);
pub(crate) const SHARE_DELIVERY_LIMIT: i16 = 4;
/// Where each node keeps its files.
pub(crate) const DATA_DIR: &str = "/data";

/// The static configuration of every node. Retention keeps its default of seven days.
pub(crate) static NODE_CONFIG: LazyLock<Arc<Resolved>> = LazyLock::new(|| node_config(None));

/// [`NODE_CONFIG`] with a value for `minikafka.replica.straggler.ms`.
pub(crate) fn node_config(straggler_wait: Option<Duration>) -> Arc<Resolved> {
    let straggler_ms = straggler_wait.unwrap_or_default().as_millis().to_string();
    let given = [
        ("group.consumer.assignment.interval.ms", "100"),
        ("group.consumer.session.timeout.ms", "1000"),
        ("group.initial.rebalance.delay.ms", "100"),
        ("group.min.session.timeout.ms", "1000"),
        ("group.share.session.timeout.ms", "1000"),
        ("log.cleaner.backoff.ms", "200"),
        ("log.cleaner.dedupe.buffer.size", "400"),
        ("log.cleaner.io.max.bytes.per.second", "20000"),
        ("log.cleaner.min.cleanable.ratio", "0.2"),
        ("log.index.interval.bytes", "512"),
        ("log.index.size.max.bytes", "256"),
        ("log.segment.delete.delay.ms", "300"),
        ("minikafka.replica.straggler.ms", &straggler_ms),
    ]
    .map(|(key, value)| Given { key: key.into(), value: value.into(), source: Source::CommandLine });
    Arc::new(resolve(given).resolved)
}

pub(crate) const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

pub(crate) fn cluster_id() -> ClusterId {
    ClusterId("sim".to_owned())
}

/// The parameters of a run. The seed also selects the cluster size, the workload and the kinds of fault.
#[derive(Debug, Clone)]
pub struct Setup {
    /// The seed of all random choices.
    pub seed: u64,
    /// Which runs the seed consists of.
    pub runs: Runs,
    /// The one fault that is injected, instead of those that the seed draws.
    pub only_fault: Option<Fault>,
    /// Simulated time during which new faults are injected.
    pub stormy: Duration,
    /// Simulated time that the cluster may take to recover after the last fault has ended.
    pub healing: Duration,
    /// Whether the cluster tracks eligible leader replicas (KIP-966).
    pub elr: bool,
    /// When brokers may lose power.
    pub power: Power,
    /// Whether to keep a description of the last steps.
    pub trace: bool,
    /// A fixed `minikafka.replica.fetch.max.in.flight`, instead of one that each stream draws.
    pub fetches_in_flight: Option<usize>,
    /// The quorum's timers in runs that have those of a deployment. All others have [`Timers::SHORT`].
    pub deployed_quorum_timers: Timers,
    /// The replica settings.
    pub config: ReplicaConfig,
}

impl Setup {
    /// The seeds from this one on also run transactions.
    pub const FIRST_TRANSACTIONAL_SEED: u64 = 1_000_000;

    /// The seeds from this one on run a share group instead.
    pub const FIRST_SHARE_SEED: u64 = 2_000_000;

    /// The seeds from this one on add and remove voters instead.
    pub const FIRST_VOTER_SEED: u64 = 3_000_000;

    /// The seeds from this one on restore nodes from older copies, and run any workload but that of voters.
    pub const FIRST_RESTORE_SEED: u64 = 4_000_000;

    /// `minikafka.replica.straggler.ms` in the runs that set it.
    pub const STRAGGLER_WAIT: Duration = ms(30);

    /// The standard run of a seed. Odd seeds use ELR.
    pub fn of_seed(seed: u64) -> Setup {
        Setup {
            seed,
            runs: match seed % 13 {
                0 | 1 if seed < Setup::FIRST_RESTORE_SEED => Runs::Both,
                2 => Runs::FaultsAndSlowQuorum,
                _ => Runs::Faults,
            },
            only_fault: None,
            stormy: Duration::from_secs(10),
            healing: Duration::from_secs(20),
            elr: seed % 2 == 1,
            power: if seed % 2 == 1 { Power::FailsInStorms } else { Power::FailsInCalm },
            trace: false,
            fetches_in_flight: None,
            deployed_quorum_timers: Timers::default(),
            config: ReplicaConfig {
                min_insync_replicas: MIN_INSYNC_REPLICAS,
                session_timeout: SESSION,
                lag_time_max: ms(1500),
                straggler_wait: (seed % 19 >= 15).then_some(Setup::STRAGGLER_WAIT),
                fetch_backoff: ms(150),
                ..ReplicaConfig::default()
            },
        }
    }
}

/// The runs of a seed. Each has its own cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Runs {
    /// Random faults overlap.
    Faults,
    /// Clients must advance while an operator works, and then under one fault.
    Progress,
    /// One after the other.
    Both,
    /// A dead broker must be fenced, and a topic created, while the controllers are slow.
    SlowQuorum,
    /// [`Runs::Faults`], and then [`Runs::SlowQuorum`].
    FaultsAndSlowQuorum,
    /// `explain` must tell the truth about faults that last.
    Stories,
}

/// What runs on the cluster. The default is one topic with idle producers.
#[derive(Default)]
pub(crate) struct Workload {
    /// Whether each controller shares a process with a broker. The roles keep their own disks.
    pub(crate) is_combined: bool,
    /// Whether failures are detected as slowly as with the default configuration.
    pub(crate) has_deployed_timers: bool,
    /// Whether the topic `events` exists beside `archive`.
    pub(crate) has_events_topic: bool,
    /// Whether the plain producers write all the time, or only on request.
    pub(crate) writes_continuously: bool,
    pub(crate) has_transactions: bool,
    pub(crate) has_share_group: bool,
    /// Whether two more controllers run, and the voters change.
    pub(crate) changes_voters: bool,
    /// Whether the operator empties directories and restores older copies.
    pub(crate) restores: bool,
    /// Until then the cluster is not finalized, and the metadata does not track directories.
    pub(crate) upgraded_at: Mono,
    /// Whether the topics are compacted.
    pub(crate) compacts: bool,
    /// Whether consumer groups run.
    pub(crate) has_groups: bool,
    /// Whether an operator is at work and random faults may exceed the budget.
    pub(crate) has_operator: bool,
    /// Whether all topics have `flush.messages=1`.
    pub(crate) syncs_every_write: bool,
    /// Whether pipelined writes may reach a broker together.
    pub(crate) gathers_writes: bool,
    /// A fixed `replica.fetch.max.bytes`, instead of one that each stream draws.
    pub(crate) fetch_max_bytes: Option<usize>,
}

impl Workload {
    pub(crate) const NEVER: Mono = Mono(u64::MAX);

    /// The highest feature level that the controllers report, which holds back the finalization.
    pub(crate) fn voter_level(&self, now: Mono) -> u16 {
        if now < self.upgraded_at { PREVIOUS_RELEASE_LEVEL } else { MAX_LEVEL }
    }

    pub(crate) fn of_seed(seed: u64) -> Workload {
        let restores = seed >= Setup::FIRST_RESTORE_SEED;
        let has_transactions = (Setup::FIRST_TRANSACTIONAL_SEED..Setup::FIRST_SHARE_SEED).contains(&seed)
            || (restores && seed % 8 < 2);
        let has_share_group = (Setup::FIRST_SHARE_SEED..Setup::FIRST_VOTER_SEED).contains(&seed)
            || (restores && matches!(seed % 16, 2 | 3));
        let has_operator = seed % 4 < 2 || restores;
        Workload {
            is_combined: seed % 17 < 4,
            has_deployed_timers: false,
            has_events_topic: true,
            writes_continuously: true,
            has_transactions,
            has_share_group,
            changes_voters: (Setup::FIRST_VOTER_SEED..Setup::FIRST_RESTORE_SEED).contains(&seed),
            restores,
            upgraded_at: match seed % 5 {
                0 if restores => Workload::NEVER,
                0 | 1 if has_share_group => Mono(0).after(ms(7000)),
                _ => Mono(0),
            },
            compacts: seed.is_multiple_of(3),
            has_groups: seed.is_multiple_of(5) || has_share_group,
            has_operator,
            syncs_every_write: has_operator && seed.is_multiple_of(7),
            gathers_writes: (1..=6).contains(&(seed % 11)),
            fetch_max_bytes: None,
        }
    }
}

/// When brokers may lose power, and with it the data that they have not synced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Power {
    /// One broker of a healthy cluster, with no other fault until it has recovered. Without ELR no more is
    /// guaranteed, because the last member of an ISR stays in it whatever it has lost.
    FailsInCalm,
    /// One broker at any time, provided that no other shuts down uncleanly before it has recovered.
    FailsInStorms,
    /// All brokers at once, which exceeds the fault budget.
    FailsEverywhere,
}

/// A bug to plant in the production code. It has no effect without the `seeded-bugs` feature.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Bug {
    /// In every replica.
    Replication(minikafka_replication::SeededBug),
    /// In every broker's log manager.
    LogManager(minikafka_log_manager::SeededBug),
    /// In every controller.
    Quorum(minikafka_quorum::SeededBug),
    /// In every controller's Raft.
    Raft(minikafka_raft::SeededBug),
    /// A log restores only the last batch of each producer from a snapshot.
    SnapshotKeepsLastBatchOnly,
    /// In every group and transaction coordinator.
    Coordinator(minikafka_coordinator::SeededBug),
    /// In every replica's handling of transactions.
    Transaction(minikafka_replication::TransactionBug),
}
