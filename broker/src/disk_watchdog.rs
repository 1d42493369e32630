//! Finds the disk operations that hang, and makes the probe writes that the controller requests.
//!
//! An operation *hangs* once it has run for longer than the I/O timeout. A *probe* is a test write of a small
//! file, which shows whether the disk works at all (see `disk_probe.rs`).
//!
//! Heartbeats report the hung replicas and the successful probes, so that the controller can replace a hung
//! replica by one whose disk works. Until then, requests wait for the disk, as in Kafka. The watchdog's own
//! thread never waits for the disk.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::Duration;

use minikafka_log_manager::{DiskHistory, IoPurpose, LONG_STALL, SlowIo, find_hangs};
use minikafka_metadata::{Image, PartitionState};
use minikafka_model::{PartitionIndex, TopicPartition};
use minikafka_node::{Clock, IoOperation, OsDisk, spawn_named};

use crate::disk_probe::{DiskProbe, PROBE_FILE};
use crate::event::NodeEvent;
use crate::fetcher::ReplicaFetcherManager;
use crate::hangs::{Hangs, io_timeout};
use crate::replica_manager::ReplicaManager;
use crate::settings::BrokerSettings;

const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Checks the running disk operations after each [`CHECK_INTERVAL`].
pub(crate) struct DiskWatchdog {
    settings: Arc<BrokerSettings>,
    replicas: Arc<ReplicaManager>,
    fetchers: Arc<ReplicaFetcherManager>,
    probe: DiskProbe,
    clock: Clock,
    /// Remembers whether the disk has been slow lately, and notices a pause of the process.
    history: DiskHistory,
}

#[derive(Debug)]
pub(crate) struct WatchdogThread {
    /// Dropping this stops the thread. Nothing is sent on it.
    running: mpsc::Sender<()>,
    thread: JoinHandle<()>,
}

impl WatchdogThread {
    pub(crate) fn stop(self) {
        drop(self.running);
        // A panic of the thread is ignored here, because the broker's panic scope has recorded it.
        drop(self.thread.join());
    }
}

impl DiskWatchdog {
    pub(crate) fn new(
        directory: OsDisk,
        settings: Arc<BrokerSettings>,
        replicas: Arc<ReplicaManager>,
        fetchers: Arc<ReplicaFetcherManager>,
    ) -> DiskWatchdog {
        let disk = &replicas.diagnostics.disk;
        let probe =
            DiskProbe::new(directory, &settings.log_dir, Arc::clone(&disk.io), Arc::clone(&disk.stuck_work));
        DiskWatchdog {
            settings,
            replicas,
            fetchers,
            probe,
            clock: Clock::new(),
            history: DiskHistory::default(),
        }
    }

    pub(crate) fn start(mut self) -> io::Result<WatchdogThread> {
        let (running, stopped) = mpsc::channel();
        let thread = spawn_named("disk-watchdog", move || {
            while stopped.recv_timeout(CHECK_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                if self.history.was_paused(self.clock.mono()) {
                    self.replicas.diagnostics.disk.io.restart_timing();
                }
                self.replicas.diagnostics.record_awake();
                self.check();
            }
        })?;
        Ok(WatchdogThread { running, thread })
    }

    /// Publishes what hangs now, moves slow partitions to their own fetchers, and starts a probe if one is
    /// needed.
    fn check(&mut self) {
        // The heartbeat tells the controller that these hangs were observed after its probe request. For that
        // to be true, the request must be read before the operations are examined.
        let request = *self.replicas.probe_request.lock();
        let now = self.clock.mono();
        let image = self.replicas.metadata.image();
        let operations = self.replicas.diagnostics.disk.io.check();
        let slow: Vec<SlowIo> = operations.iter().map(|operation| self.classify(&image, operation)).collect();

        let timeout = io_timeout(&self.settings);
        // The disk counts as stalled while a slow operation may still return. Background syncs and removals
        // (`Bulk`) are left out, because they take seconds on a healthy disk too, and so is a probe that waits
        // behind them.
        let is_awaited = |it: &SlowIo| {
            matches!(it.purpose, IoPurpose::Serving | IoPurpose::Scan) && !it.has_timed_out(timeout)
        };
        self.replicas.diagnostics.disk.set_stalled(slow.iter().any(is_awaited));

        let found = find_hangs(&slow, timeout, |is_whole_disk| self.affected_replicas(&image, is_whole_disk));
        self.history.record(now, &slow);
        let succeeded_after = self.probe.succeeded_after();
        // A successful probe is reported only if the disk has had no slow operation lately.
        let probed_after = if self.history.is_reliable(now) { succeeded_after } else { None };
        self.publish(Hangs {
            oldest: found.oldest.map(|index| operations[index].clone()),
            is_whole_disk: found.is_whole_disk,
            replicas: found.replicas.into_iter().map(|(at, index)| (at, operations[index].clone())).collect(),
            seen_after: request,
            probed_after,
        });

        let mut has_long_stall = false;
        for (operation, slow) in operations.iter().zip(&slow).filter(|(_, slow)| slow.elapsed >= LONG_STALL) {
            // A replica is suspended once the controller has replaced it. Release whoever still waits for its
            // operation.
            if slow.partition.and_then(|at| self.replicas.get(at)).is_some_and(|hosted| hosted.is_suspended())
            {
                operation.abandon();
            }
            if slow.purpose != IoPurpose::Bulk {
                self.fetchers.isolate(slow, operation.thread);
                has_long_stall = true;
            }
        }
        self.fetchers.end_isolations();

        // A long stall starts a probe even without a request. If the probe hangs too, all replicas are
        // reported as hung at once. Otherwise each partition would be found only when a producer writes to
        // it, and the producer would wait for the timeout of each partition in turn.
        let is_due = has_long_stall && self.probe.is_due();
        let has_stalled_pool = self.replicas.diagnostics.disk.stuck_work.take_probe_request();
        if self.probe.is_requested(request) || is_due || has_stalled_pool {
            self.probe.start(request);
        }
    }

    /// Determines the partition of a slow operation, and what the operation is for.
    fn classify(&self, image: &Image, operation: &IoOperation) -> SlowIo {
        let partition = self.partition_of(image, &operation.path);
        // Even a background read can block a replica: it holds its segment's indexes, and an append waits for
        // them while holding the replica's lock.
        let blocks_replica = || {
            partition.and_then(|at| self.replicas.get(at)).is_some_and(|hosted| hosted.try_lock().is_none())
        };
        let purpose = if operation.path.ends_with(PROBE_FILE) {
            IoPurpose::Probe
        } else if operation.is_bulk() {
            IoPurpose::Bulk
        } else if operation.is_background_read() && !blocks_replica() {
            IoPurpose::Scan
        } else {
            IoPurpose::Serving
        };
        SlowIo { purpose, partition, elapsed: operation.elapsed() }
    }

    /// Returns the partition in whose `<topic>-<index>` directory `path` lies.
    fn partition_of(&self, image: &Image, path: &Path) -> Option<TopicPartition> {
        let directory = path.strip_prefix(&self.settings.log_dir).ok()?.iter().next()?;
        let (topic, index) = directory.to_str()?.rsplit_once('-')?;
        Some(TopicPartition { topic: image.topic_id(topic)?, partition: PartitionIndex(index.parse().ok()?) })
    }

    /// Returns the replicas that cannot work although none of their own files hangs: all of them if the whole
    /// disk hangs, and otherwise those that have missed a metadata change because applying it is blocked.
    fn affected_replicas(&self, image: &Image, is_whole_disk: bool) -> Vec<TopicPartition> {
        if !is_whole_disk && !self.replicas.is_metadata_blocked() {
            return Vec::new();
        }
        let assigned = image.partitions().filter(|(_, state)| state.replicas.contains(&self.settings.id));
        assigned
            .filter(|(at, state)| is_whole_disk || self.has_missed_change(image, *at, state))
            .map(|(at, _)| at)
            .collect()
    }

    /// Whether the local replica lacks a metadata change that it needs: its creation, a new leader epoch or,
    /// for a leader, a new partition epoch. A follower can work without knowing of an ISR change.
    fn has_missed_change(&self, image: &Image, at: TopicPartition, state: &PartitionState) -> bool {
        let Some((status, _)) = self.replicas.get(at).map(|hosted| hosted.status(image)) else { return true };
        let missed_election = status.leader_epoch < Some(state.leader_epoch);
        let is_leader = state.leader == Some(self.settings.id);
        missed_election || (is_leader && status.partition_epoch < Some(state.partition_epoch))
    }

    /// Stores the findings, suspends the hung replicas that have been replaced, and emits an event if a hang
    /// has begun, spread or ended.
    fn publish(&self, hangs: Hangs) {
        let before = self.replicas.hangs.load_full();
        // Store the hangs before emitting the event, because logging may block on the same disk.
        let hangs = self.replicas.set_hangs(hangs);
        self.replicas.suspend_replaced(self.settings.id);

        let newly_hung_replica = hangs.replicas.iter().find(|(at, _)| !before.replicas.contains_key(at));
        let new_hang = if before.oldest.is_none() { hangs.oldest.as_ref() } else { None };
        if let Some(operation) = newly_hung_replica.map(|(_, operation)| operation).or(new_hang) {
            let replicas = hangs.replicas.len();
            self.replicas.diagnostics.emit(NodeEvent::DiskHung { reason: operation.to_string(), replicas });
        } else if before.oldest.is_some() && hangs.oldest.is_none() {
            self.replicas.diagnostics.emit(NodeEvent::DiskRecovered);
        }
    }
}
