//! Measures the storage below the clusters: the speed of the disk, and the size of the stored batches.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::{Duration, Instant};

use minikafka_command::{Failure, Outcome};
use minikafka_model::WallMs;
use minikafka_model::batch::{BatchHeader, HEADER_BYTES};
use minikafka_node::platform;
use serde::{Deserialize, Serialize};

/// Each record is stored by this many brokers.
const REPLICAS: u32 = 3;
/// A cluster counts as disk-bound if its replicas together write at least this fraction of the disk's rate.
const BOUND_SHARE: f64 = 0.8;
/// One MiB, so that a segment takes `segment_mib` writes.
const WRITE_BYTES: usize = 1 << 20;

/// The file system that holds the clusters' data.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub(super) enum Storage {
    Tmpfs,
    /// A disk, with the rate at which it writes and syncs segments.
    Disk {
        mb_per_s: f64,
    },
}

impl Storage {
    /// Makes the clusters keep their data below `directory`.
    pub(super) fn select(directory: &Path) -> Outcome {
        let usable = tempfile::tempfile_in(directory).and_then(|_| directory.canonicalize());
        let absolute = usable.map_err(|error| {
            Failure::usage(format!("--data-dir {} is not a writable directory: {error}", directory.display()))
        })?;
        tempfile::env::override_temp_dir(&absolute)
            .map_err(|_| Failure::error("the data directory is already set"))
    }

    /// Writes, syncs and deletes segments from three threads for about `time`, as three brokers would.
    pub(super) fn measure(segment_mib: u64, time: Duration) -> Outcome<Storage> {
        if platform::is_tmpfs(&tempfile::env::temp_dir()) {
            return Ok(Storage::Tmpfs);
        }
        let started = Instant::now();
        let write = || {
            let buffer = vec![b'x'; WRITE_BYTES];
            let mut bytes = 0;
            while bytes == 0 || started.elapsed() < time {
                let mut segment = tempfile::tempfile()?;
                (0..segment_mib).try_for_each(|_| segment.write_all(&buffer))?;
                segment.sync_data()?;
                bytes += segment_mib * WRITE_BYTES as u64;
            }
            io::Result::Ok(bytes)
        };
        let bytes: io::Result<u64> = std::thread::scope(|scope| {
            let writers: Vec<_> = (0..REPLICAS).map(|_| scope.spawn(write)).collect();
            writers.into_iter().map(|it| it.join().expect("a writer does not panic")).sum()
        });
        let bytes = bytes.map_err(|error| Failure::error(format!("measuring the disk: {error}")))?;
        Ok(Storage::Disk { mb_per_s: bytes as f64 / 1e6 / started.elapsed().as_secs_f64() })
    }

    /// Whether the disk limits a cluster that accepts uncompressed records at this rate.
    pub(super) fn limits(self, accepted_mb_per_s: f64) -> bool {
        matches!(self, Storage::Disk { mb_per_s } if accepted_mb_per_s * f64::from(REPLICAS) >= BOUND_SHARE * mb_per_s)
    }

    pub(super) fn describe(self) -> String {
        match self {
            Storage::Tmpfs => "The data is on tmpfs.".to_owned(),
            Storage::Disk { mb_per_s } => format!(
                "The disk alone writes and syncs {mb_per_s:.0} MB/s. Each record is stored three times, so rates \
                 from {:.0} MB/s up are marked disk-bound.",
                BOUND_SHARE * mb_per_s / f64::from(REPLICAS)
            ),
        }
    }
}

/// Returns the mean number of records per batch in a partition's last two segments, counting only batches
/// with a timestamp from `since` on. It reads the files, because that works for any client and both systems.
pub(super) fn records_per_batch(partition: &Path, since: WallMs) -> Option<f64> {
    let is_segment = |name: &str| name.strip_suffix(".log").is_some_and(|base| base.parse::<u64>().is_ok());
    let entries = fs::read_dir(partition).ok()?.flatten();
    let mut segments: Vec<_> =
        entries.filter(|it| it.file_name().to_str().is_some_and(is_segment)).map(|it| it.path()).collect();
    segments.sort();

    let mut records = 0.0;
    let mut batches = 0.0;
    // Retention may delete a segment at any time.
    for segment in segments.iter().rev().take(2).filter_map(|path| File::open(path).ok()) {
        let mut position = 0;
        let mut bytes = [0; HEADER_BYTES];
        while segment.read_exact_at(&mut bytes, position).is_ok()
            && let Ok(header) = BatchHeader::parse_prefix(&bytes)
        {
            position += header.size as u64;
            if header.max_timestamp >= since.0 {
                records += f64::from(header.count);
                batches += 1.0;
            }
        }
    }
    (batches > 0.0).then(|| records / batches)
}
