//! Takes a partition out of service while an operation on its files hangs, and returns it afterwards.
//!
//! Heartbeats report such replicas, so that the controller moves their leaderships. This thread never waits for the
//! disk.

use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use minikafka_metadata::{Image, PartitionState};
use minikafka_model::{PartitionIndex, TopicPartition};
use minikafka_node::{DescriptorCache, IoOperation, spawn_named};
use minikafka_storage::{Disk, OpenMode};

use crate::event::NodeEvent;
use crate::fetcher::ReplicaFetcherManager;
use crate::hangs::{Hangs, io_timeout};
use crate::replica_manager::ReplicaManager;
use crate::settings::BrokerSettings;

const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// A longer gap between two checks means that the process was paused.
const PAUSE: Duration = Duration::from_secs(2);
/// After an operation this long, a follower gets its own fetcher thread, and the disk is probed.
const LONG_STALL: Duration = Duration::from_millis(500);
/// The sync or removal of a complete segment gets this many times the timeout.
const BULK_FACTOR: u32 = 6;
const PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// A start removes it like any other temporary file.
const PROBE_FILE: &str = "minikafka-disk-probe.tmp";

pub(crate) struct DiskWatchdog {
    settings: Arc<BrokerSettings>,
    replicas: Arc<ReplicaManager>,
    fetchers: Arc<ReplicaFetcherManager>,
    last_probe: Option<(Instant, JoinHandle<io::Result<()>>)>,
}

#[derive(Debug)]
pub(crate) struct WatchdogThread {
    running: mpsc::Sender<()>,
    thread: JoinHandle<()>,
}

impl WatchdogThread {
    pub(crate) fn stop(self) {
        drop(self.running);
        // The broker's panic scope has recorded a failure.
        drop(self.thread.join());
    }
}

impl DiskWatchdog {
    pub(crate) fn new(
        settings: Arc<BrokerSettings>,
        replicas: Arc<ReplicaManager>,
        fetchers: Arc<ReplicaFetcherManager>,
    ) -> DiskWatchdog {
        DiskWatchdog { settings, replicas, fetchers, last_probe: None }
    }

    pub(crate) fn start(mut self) -> io::Result<WatchdogThread> {
        let (running, stopped) = mpsc::channel();
        let thread = spawn_named("disk-watchdog", move || {
            let mut last_check = Instant::now();
            while stopped.recv_timeout(CHECK_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                if std::mem::replace(&mut last_check, Instant::now()).elapsed() >= PAUSE {
                    self.replicas.diagnostics.disk.io.restart_timing();
                }
                self.check();
            }
        })?;
        Ok(WatchdogThread { running, thread })
    }

    fn check(&mut self) {
        let image = self.replicas.metadata.image();
        let stalled = self.replicas.diagnostics.disk.io.check();
        let is_awaited = |it: &IoOperation| !it.is_bulk() && !self.has_timed_out(it);
        self.replicas.diagnostics.disk.set_stalled(stalled.iter().any(is_awaited));
        self.apply(&image, self.find_hangs(&image, &stalled));
        for operation in stalled.iter().filter(|it| it.elapsed() >= LONG_STALL) {
            let at = self.partition_of(&image, &operation.path);
            if at.and_then(|at| self.replicas.get(at)).is_some_and(|it| it.is_hung())
                || self.has_timed_out(operation)
            {
                operation.abandon();
            }
            if !operation.is_bulk() {
                self.fetchers.isolate(at, operation.thread);
                self.probe();
            }
        }
        self.fetchers.end_isolations();
    }

    fn has_timed_out(&self, operation: &IoOperation) -> bool {
        let factor = if operation.is_bulk() { BULK_FACTOR } else { 1 };
        operation.elapsed() / factor >= io_timeout(&self.settings)
    }

    fn partition_of(&self, image: &Image, path: &Path) -> Option<TopicPartition> {
        let directory = path.strip_prefix(&self.settings.log_dir).ok()?.iter().next()?;
        let (topic, index) = directory.to_str()?.rsplit_once('-')?;
        Some(TopicPartition { topic: image.topic_id(topic)?, partition: PartitionIndex(index.parse().ok()?) })
    }

    fn find_hangs(&self, image: &Image, stalled: &[IoOperation]) -> Hangs {
        let timed_out = stalled.iter().filter(|it| self.has_timed_out(it));
        let (probes, hung): (Vec<_>, Vec<_>) = timed_out.partition(|it| it.path.ends_with(PROBE_FILE));
        let Some(&oldest) = hung.first() else { return Hangs::default() };
        let is_whole_disk = !probes.is_empty();
        let mut replicas = BTreeMap::new();
        if is_whole_disk || self.replicas.is_metadata_blocked() {
            for (at, state) in image.partitions().filter(|(_, it)| it.replicas.contains(&self.settings.id)) {
                if is_whole_disk || self.has_missed_change(image, at, state) {
                    replicas.insert(at, oldest.clone());
                }
            }
        }
        for &operation in hung.iter().rev() {
            replicas.extend(self.partition_of(image, &operation.path).map(|at| (at, operation.clone())));
        }
        Hangs { oldest: Some(oldest.clone()), is_whole_disk, replicas }
    }

    /// A follower can do without a change of the ISR, but its leader cannot.
    fn has_missed_change(&self, image: &Image, at: TopicPartition, state: &PartitionState) -> bool {
        let Some((status, _)) = self.replicas.get(at).map(|hosted| hosted.status(image)) else { return true };
        status.leader_epoch < Some(state.leader_epoch)
            || (state.leader == Some(self.settings.id)
                && status.partition_epoch < Some(state.partition_epoch))
    }

    fn apply(&self, image: &Image, mut hangs: Hangs) {
        let before = self.replicas.hangs.load_full();
        for (at, operation) in &before.replicas {
            if !hangs.replicas.contains_key(at) && !self.replicas.try_resume(*at) {
                hangs.replicas.insert(*at, operation.clone());
            }
        }
        for at in hangs.replicas.keys() {
            let leads = image.partition(*at).is_some_and(|it| it.leader == Some(self.settings.id));
            self.replicas.suspend(*at, leads);
        }
        // This comes before the event, whose log may be on the same disk.
        let hangs = Arc::new(hangs);
        self.replicas.hangs.store(Arc::clone(&hangs));
        let replicas = hangs.replicas.len();
        let new = hangs.replicas.iter().find(|(at, _)| !before.replicas.contains_key(at)).map(|(_, it)| it);
        if let Some(operation) = new.or(hangs.oldest.as_ref().filter(|_| before.oldest.is_none())) {
            self.replicas.diagnostics.emit(NodeEvent::DiskHung { reason: operation.to_string(), replicas });
        } else if before.oldest.is_some() && hangs.oldest.is_none() {
            self.replicas.diagnostics.emit(NodeEvent::DiskRecovered);
        }
    }

    /// Writes a new file, to tell a hung disk from a hung file. Otherwise a producer would find the partitions of
    /// a hung disk one after the other, and wait out the timeout for each.
    fn probe(&mut self) {
        if self.last_probe.as_ref().is_some_and(|(at, it)| at.elapsed() < PROBE_INTERVAL || !it.is_finished())
        {
            return;
        }
        let disk = DescriptorCache::new(1).monitored(Arc::clone(&self.replicas.diagnostics.disk.io));
        let path = self.settings.log_dir.join(PROBE_FILE);
        let thread = spawn_named("disk-probe", move || {
            let file = disk.open(&path, OpenMode::Create)?;
            let written = file.write_vectored_at(&mut [IoSlice::new(b"probe"), IoSlice::new(b"\n")], 0);
            written.and(file.sync()).and(disk.remove_file(&path))
        });
        self.last_probe = thread.ok().map(|thread| (Instant::now(), thread));
    }
}
