//! Writes, syncs and removes a small file on another thread, to show whether the disk works.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use minikafka_model::ControllerTime;
use minikafka_node::{DescriptorCache, IoMonitor, spawn_named};
use minikafka_storage::{Disk, OpenMode};

/// A start removes it like any other temporary file.
pub(crate) const PROBE_FILE: &str = "minikafka-disk-probe.tmp";
/// The time between two probes that the controller has not requested.
const PROBE_INTERVAL: Duration = Duration::from_secs(2);

/// Runs one probe write at a time.
pub(crate) struct DiskProbe {
    path: PathBuf,
    io: Arc<IoMonitor>,
    running: Option<JoinHandle<io::Result<()>>>,
    /// When the last probe began.
    started: Option<Instant>,
    /// The controller's last request before that.
    request: Option<ControllerTime>,
    /// The same for the last probe that has ended, if it succeeded.
    succeeded_after: Option<ControllerTime>,
}

impl DiskProbe {
    pub(crate) fn new(log_dir: &Path, io: Arc<IoMonitor>) -> DiskProbe {
        let path = log_dir.join(PROBE_FILE);
        DiskProbe { path, io, running: None, started: None, request: None, succeeded_after: None }
    }

    /// Whether this is a request that came after the start of the last probe.
    pub(crate) fn is_requested(&self, request: Option<ControllerTime>) -> bool {
        request.is_some() && request != self.request
    }

    pub(crate) fn is_due(&self) -> bool {
        self.started.is_none_or(|started| started.elapsed() >= PROBE_INTERVAL)
    }

    /// Starts a probe, unless the last one still runs.
    pub(crate) fn start(&mut self, request: Option<ControllerTime>) {
        if self.running.is_some() {
            return;
        }
        let disk = DescriptorCache::new(1).monitored(Arc::clone(&self.io));
        let path = self.path.clone();
        let thread = spawn_named("disk-probe", move || {
            let file = disk.open(&path, OpenMode::Create)?;
            let written = file.write_vectored_at(&mut [IoSlice::new(b"probe"), IoSlice::new(b"\n")], 0);
            written.and(file.sync()).and(disk.remove_file(&path))
        });
        self.running = thread.ok();
        self.started = Some(Instant::now());
        self.request = request;
    }

    /// Collects a probe that has ended. Returns the request before the last such probe, if that succeeded.
    pub(crate) fn succeeded_after(&mut self) -> Option<ControllerTime> {
        if let Some(thread) = self.running.take_if(|thread| thread.is_finished()) {
            let succeeded = thread.join().is_ok_and(|result| result.is_ok());
            self.succeeded_after = if succeeded { self.request } else { None };
        }
        self.succeeded_after
    }
}
