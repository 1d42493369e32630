//! Writes, syncs and removes a small file on another thread, to show whether the disk works.
//!
//! The controller replaces a replica whose disk hangs only after another ISR member has completed such a
//! probe. Otherwise a stall of a disk that the brokers share would move leaders, and lose `acks=1` records.
//!
//! The controller requests a probe by putting a time from its own clock into a heartbeat response. The broker
//! reports that time back once a probe that started after the request has succeeded.
//!
//! A quick probe also shows that the operations which stall meanwhile are stuck (`stuck_work.rs`).

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use minikafka_log_manager::LONG_STALL;
use minikafka_model::ControllerTime;
use minikafka_node::{DescriptorCache, IoMonitor, OsDisk, spawn_named};
use minikafka_storage::{Disk, OpenMode};

use crate::stuck_work::StuckWork;

/// The file that a probe writes in the log directory. If it is left behind, the broker's next start removes
/// it like any other temporary file.
pub(crate) const PROBE_FILE: &str = "minikafka-disk-probe.tmp";
/// The time between two probes that the controller has not requested.
const PROBE_INTERVAL: Duration = Duration::from_secs(2);

/// Runs one probe write at a time.
pub(crate) struct DiskProbe {
    disk: OsDisk,
    path: PathBuf,
    io: Arc<IoMonitor>,
    stuck_work: Arc<StuckWork>,
    /// The thread of the latest probe, until its result is collected.
    running: Option<JoinHandle<io::Result<()>>>,
    /// When the latest probe started.
    started: Option<Instant>,
    /// The controller's probe request that was known when the latest probe started, if there was one.
    request_at_start: Option<ControllerTime>,
    /// The `request_at_start` of the last finished probe. `None` if that probe failed or was not requested,
    /// or if no probe has finished.
    succeeded_after: Option<ControllerTime>,
}

impl DiskProbe {
    pub(crate) fn new(
        disk: OsDisk,
        log_dir: &Path,
        io: Arc<IoMonitor>,
        stuck_work: Arc<StuckWork>,
    ) -> DiskProbe {
        let path = log_dir.join(PROBE_FILE);
        DiskProbe {
            disk,
            path,
            io,
            stuck_work,
            running: None,
            started: None,
            request_at_start: None,
            succeeded_after: None,
        }
    }

    /// Whether the controller's current probe request needs a new probe, because it arrived after the latest
    /// one started.
    pub(crate) fn is_requested(&self, request: Option<ControllerTime>) -> bool {
        request.is_some() && request != self.request_at_start
    }

    /// Whether enough time has passed for a probe that the controller has not requested.
    pub(crate) fn is_due(&self) -> bool {
        self.started.is_none_or(|started| started.elapsed() >= PROBE_INTERVAL)
    }

    /// Starts a probe, unless the result of the previous one is still to be collected. `request` is the
    /// controller's current probe request.
    pub(crate) fn start(&mut self, request: Option<ControllerTime>) {
        if self.running.is_some() {
            return;
        }

        // This is the real disk, with one cached file descriptor. `io` tracks how long its operations take.
        let disk = DescriptorCache::new(self.disk.clone(), 1).monitored(Arc::clone(&self.io));
        let path = self.path.clone();
        let stuck_work = Arc::clone(&self.stuck_work);
        let thread = spawn_named("disk-probe", move || {
            let started = Instant::now();
            let result = write_and_remove(&disk, &path);
            // A quick error counts too: a full disk needs its removals more than any other.
            if started.elapsed() < LONG_STALL {
                stuck_work.record_quick_probe();
            }
            result
        });

        self.running = thread.ok();
        self.started = Some(Instant::now());
        self.request_at_start = request;
    }

    /// Collects the result of a finished probe. Returns the controller's probe request after which the disk
    /// is known to have worked, or `None` if the last finished probe failed or was not requested.
    pub(crate) fn succeeded_after(&mut self) -> Option<ControllerTime> {
        if let Some(thread) = self.running.take_if(|thread| thread.is_finished()) {
            let succeeded = thread.join().is_ok_and(|result| result.is_ok());
            self.succeeded_after = if succeeded { self.request_at_start } else { None };
        }
        self.succeeded_after
    }
}

fn write_and_remove(disk: &DescriptorCache, path: &Path) -> io::Result<()> {
    let file = disk.open(path, OpenMode::Create)?;
    let written = file.write_vectored_at(&mut [IoSlice::new(b"probe"), IoSlice::new(b"\n")], 0);
    // The file is removed even if the write or the sync has failed.
    let synced = file.sync();
    let removed = disk.remove_file(path);
    written.and(synced).and(removed)
}
