//! Stores partitions on disk, in Kafka's formats and under Kafka's file names (`docs/internals/formats.md`):
//! segments, indexes, leader epochs, producer state and checkpoints. It knows nothing of replication.
//!
//! [`Log`] is one partition's log, [`LogReader`] a view of it that needs no lock, and [`LogDirectory`] a
//! directory of logs. [`Disk`] is their only interface to the operating system, and [`SimDisk`] implements it
//! in memory.
//!
//! # The path of one batch
//!
//! 1. The leader asks [`ProducerStates::validate`] whether the batch is a duplicate or out of order
//!    (`producer/mod.rs`), assigns its offsets, and calls [`Log::append`] (`log/append.rs`).
//! 2. If the active segment is too large or too old, the log rolls a new one (`log/roll_plan.rs`).
//! 3. The batch is written to the segment file. The epoch history, the producer state and the indexes
//!    (`segment/tail.rs`) are updated. The batch is readable, but not yet durable.
//! 4. A fetch calls [`LogReader::read`] (`log/read.rs`), which finds the batch through the offset index
//!    (`segment/lookup.rs`) and verifies it.
//! 5. A [`SyncPlan`] makes the batch durable, and the recovery point passes it (`log/sync.rs`). After a
//!    crash, [`Log::open`] verifies what lies above that point and truncates a torn write (`log/open.rs`).
//! 6. In the end, retention deletes its segment (`log/retention.rs`), or compaction removes those of its
//!    records that later ones supersede (`log/compaction/`).
//!
//! Read `log/mod.rs` first. `docs/guide/1-one-write.md` follows the same write through a cluster, and
//! `docs/guide/4-leader-epochs.md` explains what the epoch history is for.

#[cfg(all(feature = "seeded-bugs", not(debug_assertions)))]
compile_error!("the feature `seeded-bugs` plants faults and is refused in release builds");

mod aborted;
mod checkpoint;
mod config;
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
    Appended, Backlog, Candidate, CompactionError, CopySource, Cut, DeletedSegment, DeletionReason,
    EpochCheckpoint, ExpiredTails, Leftovers, Log, LogOutline, LogReader, Opening, ReadLimit, ReadRecords,
    ReadStop, RecoveryReport, Remainder, Removal, Retained, Round, RoundStats, SegmentOutline, SnapshotSync,
    SyncInProgress, SyncPlan, SyncUpto, Synced, TailCache, TailExpiry, TimeHit, TornTail, Truncated,
    Verified, move_torn_files,
};
pub use producer::{
    ProducerBatch, ProducerEntry, ProducerRefusal, ProducerStates, ProducerVerdict, SNAPSHOT_VERSION,
    SnapshotEntry, SnapshotError, UnstableTransaction, WINDOW, snapshot_from_bytes, snapshot_to_bytes,
};
pub use reserve::{LOG_RESERVE_FILE, METADATA_RESERVE_FILE, Reserve, Shortage};
pub use segment::tail::{PreparedSegment, SegmentPreparation};
pub use sim_disk::{SimDisk, SimFault, SimOp, Unsynced};
