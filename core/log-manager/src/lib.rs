//! A broker's log directory: start-up, retention, compaction, deletion, checkpoints and self-repair.
//!
//! `minikafka-storage` knows how to change one log. [`LogManager`] decides when a log is opened, shortened,
//! set aside or removed, as Kafka's `LogManager` and `LogCleaner` do. The broker and the simulator both run
//! it, and each supplies locks, clocks and threads through [`Runtime`].
//!
//! Read `metadata.rs` first. It has the proofs for the main rule: nothing destructive happens on default,
//! missing or stale metadata. No log is open before [`LogManager::apply`] has been given a
//! [`RegisteredImage`], the only source of [`TopicSettings`]. Retention and compaction also need a current
//! metadata lease, and repair needs proof that the replica cannot be elected.
//!
//! # One request that lowers `retention.ms`
//!
//! 1. The controller commits the change, and the broker passes the new metadata to [`LogManager::apply`]
//!    (`manager/apply.rs`). It first records on disk how much metadata it has seen
//!    (`metadata_checkpoint.rs`).
//! 2. `topic_settings.rs` resolves the topic's settings, and a [`ReplicaUpdate`] takes them to each replica.
//! 3. [`LogManager::maintain`] (`manager/maintenance.rs`) starts the next retention check. It goes ahead
//!    only while [`LogManager::metadata_is_current`] keeps renewing the lease (`metadata.rs`).
//! 4. `manager/retention.rs` has the log rename its first group of expired segments, and reports
//!    [`LogEvent::SegmentDeleted`]. A task for the next group waits in `tasks.rs`.
//! 5. If the state of their producers must be durable first, [`LogManager::sync_next`] (`manager/syncs.rs`)
//!    syncs it when the log has its turn in `sync_queue.rs`.
//! 6. The renamed files wait in `garbage.rs` for `file.delete.delay.ms`. Then [`LogManager::remove_next`]
//!    (`manager/removals.rs`) unlinks them.
//!
//! # The rest of a log's lifecycle
//!
//! | File | Job |
//! |---|---|
//! | `store/mod.rs`, `manager/startup.rs` | List the directory, and match it with the first metadata |
//! | `store/open_log.rs`, `manager/open_logs.rs` | Create or recover a log, and host its replica |
//! | `manager/cleaner.rs` | Compact it |
//! | `manager/checkpoints.rs` | Checkpoint its offsets, and close it at shutdown |
//! | `manager/departures.rs` | Remove it after a topic deletion or a reassignment |
//!
//! # When something fails
//!
//! | File | Case |
//! |---|---|
//! | `manager/errors.rs` | A disk operation fails |
//! | `manager/space.rs` | The disk is full |
//! | `hangs.rs` | A disk operation does not return |
//! | `manager/scrub.rs`, `repair/`, `manager/repair.rs` | A log is damaged |
//! | `manager/displaced.rs` | The broker starts on another directory than the one with its newest logs |
//! | `manager/former_directory.rs`, `manager/outdated_directory.rs` | The same, if the controllers cannot tell |
//! | `manager/lost_metadata.rs` | The controllers were restored from an older copy |
//!
//! # Conventions
//!
//! `at` is a partition, `rt` the [`Runtime`], and `H` its handle of one replica.
//!
//! Lines with [`seeded_bug!`](minikafka_model::seeded_bug) break a rule for a test, and can be skipped. The
//! invariants are listed in `docs/internals/invariants.md`.

#[cfg(all(feature = "seeded-bugs", not(debug_assertions)))]
compile_error!("the feature `seeded-bugs` plants faults and is refused in release builds");

mod backlog;
mod checked_line;
mod config;
mod event;
mod garbage;
mod hangs;
mod history_file;
mod incarnation_file;
mod io_error;
mod manager;
mod marked_logs;
mod metadata;
mod metadata_checkpoint;
mod repair;
mod replica_update;
mod runtime;
mod set_aside;
mod store;
mod sync_queue;
mod tasks;
mod topic_settings;

pub use backlog::{DiskBacklog, Waiting};
pub use config::{LogManagerConfig, SeededBug};
pub use event::{LogEvent, RepairStage, RepairStatus};
pub use hangs::{DiskHistory, FoundHangs, IoPurpose, LONG_STALL, SlowIo, find_hangs, is_replaced};
pub use manager::{CleanerStats, LogManager};
pub use metadata::RegisteredImage;
pub use metadata_checkpoint::{METADATA_CHECKPOINT, MetadataWentBack};
pub use replica_update::{ReplicaUpdate, UpdateQueue};
pub use runtime::{NewReplica, Runtime};
pub use store::{ACCEPT_DATA_LOSS, DirectoryIdentity};
pub use topic_settings::TopicSettings;
