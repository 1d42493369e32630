//! The log on disk: segments, indexes, epoch history, checkpoints, producer state, recovery.
//!
//! Formats and names are Kafka's (`docs/internals/formats.md`). [`Log`] is one partition's log, [`LogReader`] a
//! published view of it, [`LogDirectory`] a directory of them; [`Disk`] is their only interface to the
//! operating system, [`SimDisk`] implements it in memory.

#[cfg(all(feature = "seeded-bugs", not(debug_assertions)))]
compile_error!("the feature `seeded-bugs` plants faults and is refused in release builds");

mod aborted;
mod checkpoint;
mod config;
mod deprecated;
mod directory;
mod disk;
pub mod dump;
mod epoch_history;
mod error;
mod guarded_dir;
mod log;
mod producer;
mod reserve;
mod segment;
mod sim_disk;
#[cfg(test)]
mod testing;

pub use aborted::AbortedTransaction;
pub use checkpoint::{
    CLEAN_SHUTDOWN_FILE, CheckpointName, CleanShutdown, FileWrite, LEADER_EPOCH_CHECKPOINT,
    LOG_START_CHECKPOINT, META_PROPERTIES, MetaProperties, PARTITION_METADATA, RECOVERY_POINT_CHECKPOINT,
    REPLICATION_CHECKPOINT,
};
pub use config::{CompactionConfig, LogConfig};
pub use directory::{
    Checkpoint, Contents, DamagedCopy, DirectoryError, KAFKA_METADATA_TOPIC, LogDirectory, PartitionDir,
    is_kafka_metadata,
};
pub use disk::{DirEntry, Disk, EntryKind, File, OpenMode, read_full};
pub use epoch_history::{EpochEntry, EpochHistory};
pub use error::{Damage, DiskOp, LogError, Reach, is_resource_exhaustion};
pub use log::{
    Appended, Backlog, Candidate, CompactionError, DeletedSegment, DeletionReason, EpochCheckpoint, Log,
    LogReader, Opening, ReadLimit, ReadRecords, ReadStop, RecoveryReport, Removal, Retained, Round,
    RoundStats, SyncPlan, SyncUpto, Synced, TailCache, TimeHit, TornTail, Truncated, Verified,
};
pub use producer::{
    ProducerBatch, ProducerEntry, ProducerRefusal, ProducerStates, ProducerVerdict, SNAPSHOT_VERSION,
    SnapshotEntry, SnapshotError, UnstableTransaction, WINDOW, snapshot_from_bytes, snapshot_to_bytes,
};
pub use reserve::{LOG_RESERVE_FILE, METADATA_RESERVE_FILE, Reserve, Shortage};
pub use segment::tail::{PreparedSegment, SegmentPreparation};
pub use sim_disk::{SimDisk, SimFault, SimOp, Unsynced};

pub use deprecated::*;
