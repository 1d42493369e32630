//! The phases of a run: start, faults, recovery, final check and verdict.

use std::fs::{self, File};
use std::io::Write;
use std::sync::Arc;
use std::time::{Instant, SystemTime};

use futures::future::try_join_all;
use minikafka_cluster::{
    Cluster, Error as ClusterError, FAST_QUORUM_TIMERS, Launch, LaunchedCluster, Security, Shape, StopSignals,
};
use minikafka_model::config::keys::topic::MINIKAFKA_REPLICA_STRAGGLER_MS;
use minikafka_model::{BrokerId, Offset};
use parking_lot::Mutex;
use tokio::sync::SetOnce;

use crate::error::Error;
use crate::event::Event;
use crate::health::{Monitor, Snapshot};
use crate::injector::{Injector, voters};
use crate::options::Options;
use crate::recorder::Recorder;
use crate::replica_log;
use crate::schedule::Schedule;
use crate::topics::{COMPACTED, COMPACTED_PARTITION, TRANSACTIONAL, TRANSACTIONAL_PARTITIONS};
use crate::verdict::{Outcome, Verdict};
use crate::workload::Workload;

/// Short timers and small files, so that every background task runs many times between faults.
const NODE_SETTINGS: &[(&str, &str)] = &[
    ("auto.create.topics.enable", "false"),
    ("broker.heartbeat.interval.ms", "200"),
    ("broker.session.timeout.ms", "1200"),
    // This rate makes a repair slow enough to be interrupted. Only scratch topics are throttled.
    ("follower.replication.throttled.rate", "1000"),
    ("group.consumer.heartbeat.interval.ms", "300"),
    ("group.consumer.min.heartbeat.interval.ms", "300"),
    ("group.consumer.min.session.timeout.ms", "2000"),
    ("group.consumer.session.timeout.ms", "2000"),
    ("group.initial.rebalance.delay.ms", "0"),
    ("group.min.session.timeout.ms", "2000"),
    ("group.share.delivery.count.limit", "10"),
    ("group.share.heartbeat.interval.ms", "300"),
    ("group.share.min.heartbeat.interval.ms", "300"),
    ("group.share.min.record.lock.duration.ms", "1000"),
    ("group.share.min.session.timeout.ms", "2000"),
    ("group.share.record.lock.duration.ms", "3000"),
    ("group.share.session.timeout.ms", "2000"),
    ("leader.imbalance.check.interval.seconds", "5"),
    ("leader.replication.throttled.rate", "100000"),
    ("log.cleaner.backoff.ms", "500"),
    ("log.flush.offset.checkpoint.interval.ms", "2000"),
    ("log.initial.task.delay.ms", "200"),
    // Accept any future timestamp. After a simulated sleep, a restarted node's clock is behind until it is
    // synced.
    ("log.message.timestamp.after.max.ms", "9223372036854775807"),
    ("log.retention.check.interval.ms", "500"),
    ("log.segment.bytes", "1048576"),
    ("log.segment.delete.delay.ms", "1000"),
    ("metadata.log.max.record.bytes.between.snapshots", "4096"),
    ("minikafka.lab.faults.enable", "true"),
    ("minikafka.log.scrub.bytes.per.second", "268435456"),
    ("minikafka.log.scrub.interval.ms", "1000"),
    ("offsets.commit.timeout.ms", "1000"),
    ("offsets.topic.num.partitions", "3"),
    ("replica.fetch.backoff.ms", "100"),
    ("replica.fetch.wait.max.ms", "250"),
    ("replica.high.watermark.checkpoint.interval.ms", "1000"),
    ("replica.lag.time.max.ms", "1000"),
    ("share.coordinator.write.timeout.ms", "1500"),
    ("transaction.state.log.num.partitions", "3"),
];

/// After this many rounds of faults, the run waits for the cluster to recover. The rounds in between hit
/// nodes that are still recovering.
const ROUNDS_PER_RECOVERY: u64 = 3;

/// Performs a run and passes its progress to `on_event`. No process outlives the call.
///
/// SIGINT, SIGTERM or SIGHUP ends the faults early, and a second signal skips the final check. Poll this on
/// the main thread (see [`Cluster::start`]).
///
/// # Errors
/// Fails only if the run cannot be set up. Later problems are part of the verdict.
pub async fn run(options: &Options, on_event: impl Fn(&Event<'_>)) -> Result<Verdict, Error> {
    if options.single_node && !options.only.iter().all(|kind| kind.is_ordinary()) {
        return Err(Error::NeedsThreeNodes);
    }

    let started = Instant::now();
    let signals = StopSignals::install()?;
    let cluster = launch(options).create(|message| on_event(&Event::Warning { message: &message }))?;
    let directory = cluster.data_dir();
    let log = File::create(directory.join("chaos.log")).map_err(ClusterError::at(directory))?;
    let report = |event: &Event<'_>| {
        let _ = writeln!(&log, "[{}] {event}", minikafka_node::log_time(SystemTime::now()));
        on_event(event);
    };

    let mut recorder = Recorder::default();
    recorder.transactions.name_partition(COMPACTED_PARTITION, format!("{COMPACTED}-0"));
    for index in 0..TRANSACTIONAL_PARTITIONS {
        recorder.transactions.name_partition(index, format!("{TRANSACTIONAL}-{index}"));
    }
    let recorder = Arc::new(recorder.into());
    let result = Box::pin(supervise(options, &cluster, &recorder, signals, &report)).await;
    cluster.kill_all();
    let mut recorder = recorder.lock();
    if let Err(error) = result.and_then(|snapshot| read_final_logs(&cluster, &snapshot, &mut recorder)) {
        let verdict = &mut recorder.verdict;
        verdict.interrupted = matches!(error, Error::Interrupted);
        match error {
            Error::Cluster(ClusterError::Exited(exit)) => verdict.node_exits.add(1, exit),
            Error::NotRecovered { .. } => verdict.recovery_failures.add(1, error),
            _ => verdict.aborted = Some(error.to_string()),
        }
    }

    let mut verdict = recorder.check();
    verdict.seed = options.seed;
    verdict.elapsed_ms = started.elapsed().as_millis() as u64;
    // Delete the directory only after a pass. The verdict names the directory whenever it remains.
    if options.keep || verdict.outcome != Outcome::Passed || fs::remove_dir_all(directory).is_err() {
        verdict.directory = Some(directory.to_owned());
    }
    report(&Event::Verdict(&verdict));
    Ok(verdict)
}

/// Describes the cluster of a run. The user's settings come last, and so take precedence.
fn launch(options: &Options) -> Launch {
    let durability = [
        ("min.insync.replicas", if options.unclean_elections || options.single_node { "1" } else { "2" }),
        ("unclean.leader.election.enable", if options.unclean_elections { "true" } else { "false" }),
    ];
    let shape = if options.single_node {
        Shape { brokers: 1, controllers: 1, combined: true }
    } else {
        Shape { brokers: 3, controllers: 3, combined: options.combined }
    };
    let name = format!("minikafka-chaos-{}-{:08x}", options.seed, rand::random::<u32>());
    let mut launch = Launch::new(options.program.clone(), shape, options.parent_dir.join(name));
    if options.secure {
        launch.security = Security::Passwords;
    }
    // Half of all runs, those with an even seed, let followers have several fetches in flight. A user's own
    // value is set last and overrides this.
    if options.seed.is_multiple_of(2) {
        launch = launch.set(&[("minikafka.replica.fetch.max.in.flight", "8")]);
    }
    launch.set(FAST_QUORUM_TIMERS).set(NODE_SETTINGS).set(&durability).set(&options.settings)
}

/// Runs the faults and the workload until the cluster has converged, a node exits or the user aborts.
async fn supervise(
    options: &Options,
    cluster: &LaunchedCluster,
    recorder: &Arc<Mutex<Recorder>>,
    mut signals: StopSignals,
    report: &dyn Fn(&Event<'_>),
) -> Result<Snapshot, Error> {
    let workload = &Workload::new(options, cluster, recorder.clone());
    let admin = workload.client(&[])?.admin();
    let removes_stragglers =
        options.settings.iter().any(|(key, _)| key == MINIKAFKA_REPLICA_STRAGGLER_MS.name());
    let monitor =
        Monitor { cluster, workload, recorder, admin, timeout: options.recovery_timeout, removes_stragglers };
    let injector = Injector::new(&monitor, report)?;
    // The first signal sets this, which ends the faults but not the final check.
    let stop = SetOnce::new();

    let phases = async {
        injector.start_all(cluster).await?;
        monitor.wait_until_serving().await?;
        monitor.wait_for_coordinators().await?;
        report(&Event::Ready {
            seed: options.seed,
            bootstrap: &cluster.bootstrap(),
            directory: cluster.data_dir(),
        });

        inject_faults(options, &monitor, &injector, &stop).await?;
        monitor.wait_until_serving().await?;
        workload.drain();

        let holding = options.hold && !stop.initialized();
        report(&Event::Recovered { holding });
        if holding {
            stop.wait().await;
        }

        if options.transactions {
            monitor.wait_until_healthy().await?;
            workload.check_transactions(&monitor.admin).await?;
        }
        monitor.wait_until_converged().await
    };
    let second_signal = async {
        signals.recv().await;
        let _ = stop.set(());
        report(&Event::Stopping);
        signals.recv().await;
    };

    tokio::select! {
        result = phases => result,
        error = injector.unexpected_exit() => Err(error),
        Err(error) = workload.administer() => Err(error),
        () = second_signal => Err(Error::Interrupted),
    }
}

/// Performs rounds of faults until the run is long enough, is stopped, or has a finding.
async fn inject_faults(
    options: &Options,
    monitor: &Monitor<'_>,
    injector: &Injector<'_>,
    stop: &SetOnce<()>,
) -> Result<(), Error> {
    let started = Instant::now();
    let finished = || {
        let verdict = &monitor.recorder.lock().verdict;
        let long_enough = started.elapsed() >= options.min_duration
            && verdict.faults >= options.min_faults
            && verdict.acknowledged >= options.min_writes;
        long_enough || stop.initialized() || verdict.has_findings()
    };

    let controllers = voters(monitor.cluster).map(|(id, _)| id).collect();
    let mut schedule = Schedule::new(options.seed, controllers, options.only.clone());
    schedule.transactions = options.transactions;

    for number in (1..).take_while(|_| !finished()) {
        let round = schedule.next_round();
        if round.has_power_loss() {
            monitor.wait_until_healthy().await?;
        }
        if let Some(operation) = &round.admin {
            monitor.workload.submit(operation.clone());
        }
        try_join_all(round.faults.iter().map(|(delay_ms, fault)| injector.perform(*delay_ms, fault))).await?;
        if number % ROUNDS_PER_RECOVERY == 0 || round.has_power_loss() {
            monitor.wait_until_serving().await?;
        }
    }
    Ok(())
}

/// Adds the log of every replica to the histories. The nodes must have exited.
fn read_final_logs(cluster: &Cluster, snapshot: &Snapshot, recorder: &mut Recorder) -> Result<(), Error> {
    let Recorder { partitions, transactions, verdict, .. } = recorder;
    for partition in partitions.iter_mut().filter(|partition| !partition.deleted) {
        let name = format!("{}-{}", partition.topic, partition.index);
        for (id, replica) in snapshot.replicas(&partition.topic, partition.index) {
            match replica_log::read(&cluster.node(id)?.data.join(&name), partition.codec) {
                Ok(log) => {
                    // A log may start within a segment, and retention may have run since the snapshot.
                    let start = log.start.max(Offset(replica.log_start_offset.unwrap_or(0)));
                    let records = log.records.into_iter().skip_while(|(offset, _)| *offset < start);
                    partition.expire(start);
                    partition.history.final_log(BrokerId(id), start, records);
                    verdict.replicas_checked += 1;
                }
                Err(error) => verdict.recovery_failures.add(1, error),
            }
        }
    }

    // The compacted topic belongs to the history of transactions.
    for (id, _) in snapshot.replicas(COMPACTED, 0) {
        match replica_log::read_committed(&cluster.node(id)?.data.join(format!("{COMPACTED}-0"))) {
            Ok(Some(records)) => {
                transactions.final_compacted_log(COMPACTED_PARTITION, BrokerId(id), records);
                verdict.replicas_checked += 1;
            }
            Ok(None) => {}
            Err(error) => verdict.recovery_failures.add(1, error),
        }
    }
    Ok(())
}
