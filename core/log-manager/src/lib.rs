//! A broker's log directory: start-up, retention, compaction, deletion, checkpoints and self-repair.
//!
//! [`LogManager`] decides when a log is opened, shortened, set aside or removed. The broker and the simulator
//! both run it; each supplies locks, clocks and threads through [`Runtime`].
//!
//! Nothing destructive happens on default, missing or stale metadata. No log is open before
//! [`LogManager::apply`] has been given a [`RegisteredImage`], the only source of [`TopicSettings`]. Retention
//! and compaction also need a current metadata lease, and repair needs proof that the replica cannot be
//! elected.

#[cfg(all(feature = "seeded-bugs", not(debug_assertions)))]
compile_error!("the feature `seeded-bugs` plants faults and is refused in release builds");

mod backlog;
mod checked_line;
mod config;
mod event;
mod garbage;
mod hangs;
mod history_file;
mod manager;
mod metadata;
mod metadata_checkpoint;
mod repair;
mod replica_update;
mod runtime;
mod set_aside;
mod store;
mod superseded_logs;
mod sync_queue;
mod tasks;
mod topic_settings;

pub use backlog::{DiskBacklog, Waiting};
pub use config::{LogManagerConfig, SeededBug};
pub use event::{LogEvent, RepairStage, RepairStatus};
pub use hangs::{DiskHistory, FoundHangs, IoPurpose, SlowIo, find_hangs, is_replaced};
pub use manager::{CleanerStats, LogManager};
pub use metadata::RegisteredImage;
pub use metadata_checkpoint::{METADATA_CHECKPOINT, MetadataWentBack};
pub use replica_update::ReplicaUpdate;
pub use runtime::{NewReplica, Runtime};
pub use store::{ACCEPT_DATA_LOSS, DirectoryIdentity};
pub use topic_settings::TopicSettings;
