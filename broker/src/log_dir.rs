//! Locks, formats and opens the broker's log directory.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use minikafka_log_manager::{LogManager, LogManagerConfig};
use minikafka_model::config::keys;
use minikafka_model::{ClusterId, DirectoryId, Mono, Uuid};
use minikafka_node::{DescriptorCache, DirLock, DirLockError, IoMonitor, OsDisk, platform};
use minikafka_replication::ReplicaConfig;
use minikafka_storage::{DirectoryError, LogDirectory, LogError, MetaProperties};

use crate::settings::BrokerSettings;

/// How many logs are created before the broker looks for newer metadata, such as a failover.
const NEW_LOGS_PER_STEP: usize = 128;
/// How many file descriptors must stay free when logs are opened: enough for a checkpoint, the controller
/// connection and a few clients.
const SPARE_DESCRIPTORS: usize = 32;
/// The disk space that is held back in case the disk fills up: enough for the checkpoints of a few hundred
/// replicas. The log manager reserves more space if there are more replicas.
const RESERVE_BYTES: u64 = 128 << 10;
/// How often the unused indexes of closed segments are dropped from memory. A consumer that is reading such a
/// segment fetches again well within this time.
const INDEX_EVICTION_INTERVAL: Duration = Duration::from_secs(10);

/// The log directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The directory cannot be created.
    #[error("cannot create the data directory {} (log.dirs): {source}", path.display())]
    Make {
        /// The directory.
        path: PathBuf,
        /// The operating system's error.
        source: std::io::Error,
    },
    /// Another process holds the directory's lock.
    #[error("{0} (log.dirs)")]
    Locked(#[from] DirLockError),
    /// The directory belongs to another node or cluster, or is damaged.
    #[error(transparent)]
    Directory(#[from] DirectoryError),
    /// A file in the directory cannot be read or written.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The directory is new, and the configuration has no cluster id to format it with.
    #[error(
        "{} is not formatted and no cluster id is configured: set minikafka.cluster.id (or CLUSTER_ID)",
        path.display()
    )]
    NoCluster {
        /// The directory.
        path: PathBuf,
    },
}

/// Creates the directory and locks it, unless the process has done that. The lock must outlive the log manager.
pub(crate) fn lock(settings: &BrokerSettings) -> Result<(OsDisk, Option<DirLock>), StoreError> {
    if let Some(disk) = &settings.shared_directory {
        return Ok((disk.clone(), None));
    }
    let path = settings.log_dir.as_path();
    std::fs::create_dir_all(path).map_err(|source| StoreError::Make { path: path.to_owned(), source })?;
    let lock = DirLock::take(path)?;
    Ok((lock.disk().clone(), Some(lock)))
}

/// Opens the directory that `disk` keeps to, and formats it if it is new.
pub(crate) fn open<H: Clone>(
    settings: &BrokerSettings,
    disk: &OsDisk,
    io: Arc<IoMonitor>,
    now: Mono,
) -> Result<LogManager<H>, StoreError> {
    let path = settings.log_dir.as_path();
    let expected = settings.cluster_id.clone().map(ClusterId);
    if LogDirectory::read_meta(disk, path)?.is_none() {
        let cluster = expected.clone().ok_or_else(|| StoreError::NoCluster { path: path.to_owned() })?;
        tracing::info!("Formatting {} for cluster {cluster}", path.display());
        // `from_random` rejects an id whose text starts with a dash, so this draws until one is accepted.
        let id = std::iter::repeat_with(|| Uuid::from_random(rand::random())).flatten().next();
        let directory = DirectoryId(id.unwrap_or_default());
        LogDirectory::format(disk, path, &MetaProperties { cluster, node: settings.id.0, directory })?;
    }

    // The logs may use half of the file descriptors. The other half is left for connections.
    let cached = Arc::new(DescriptorCache::new(disk.clone(), platform::open_file_limit() / 2).monitored(io));
    let disk = settings.fault_table.disk(cached, disk, path, settings.faults);
    Ok(LogManager::open(disk, path, expected.as_ref(), config(settings), now)?)
}

fn config(settings: &BrokerSettings) -> LogManagerConfig {
    LogManagerConfig {
        broker: settings.id,
        defaults: Arc::clone(&settings.config),
        replica: ReplicaConfig {
            session_timeout: settings.session_timeout,
            lag_time_max: settings.replica_lag_time_max,
            fetch_backoff: settings.replica_fetch_backoff,
            recent: settings.recent.clone(),
            ..ReplicaConfig::default()
        },
        high_watermark_checkpoint_interval: settings.high_watermark_checkpoint_interval,
        recovery_point_checkpoint_interval: settings.recovery_point_checkpoint_interval,
        flush_interval: settings.flush_interval,
        retention_check_interval: settings.retention_check_interval,
        initial_task_delay: settings.retention_first,
        producer_id_expiration: settings.producer_id_expiration,
        producer_id_expiration_interval: settings.producer_id_expiration_interval,
        recovery_threads: settings.recovery_threads,
        index_eviction_interval: INDEX_EVICTION_INTERVAL,
        scrub_interval: settings.config.get(keys::MINIKAFKA_LOG_SCRUB_INTERVAL_MS),
        scrub_bytes_per_second: settings.config.get(keys::MINIKAFKA_LOG_SCRUB_BYTES_PER_SECOND) as u64,
        new_logs_per_step: NEW_LOGS_PER_STEP,
        spare_descriptors: SPARE_DESCRIPTORS,
        reserve_bytes: RESERVE_BYTES,
        seeded: None,
    }
}
