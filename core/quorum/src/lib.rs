//! A controller without its runtime. The controller process and the simulator both drive an [`Engine`].
//!
//! Files go through [`minikafka_storage::Disk`]; time and a random seed are arguments. From the bottom up:
//!
//! - `entry`, `snapshot`, `vote_file` and `checkpoint` are the file formats.
//! - `scan` verifies a log, and `metadata_log` appends to it.
//! - `store` keeps log, vote and checkpoint in step; `directory` opens a store and handles damage.
//! - `committed`, `feed` and `event_queue` hold the state in memory; `recovery` restarts a lost quorum.
//! - `takeover` replaces an active controller that brokers cannot reach.
//! - `claims` and `superseded` judge the nodes of other foundings, and replaced hosts.
//! - `engine` connects all of them to Raft.
//! - [`dump`] reads single files for the tools that print them.

mod checkpoint;
mod claims;
mod committed;
mod config;
mod directory;
pub mod dump;
mod engine;
mod entry;
mod error;
mod event;
mod event_queue;
mod feed;
mod files;
mod metadata_log;
mod recovery;
mod scan;
mod seeded;
mod snapshot;
mod store;
mod superseded;
mod takeover;
mod vote_file;

pub use checkpoint::CHECKPOINT_FILE;
pub use claims::{Claim, Claimant, Claims};
pub use config::EngineConfig;
pub use engine::{Engine, Input, Output, Pulse, Stats};
pub use entry::read_entries;
pub use error::{MetadataLogError, QuorumError};
pub use event::{ControllerEvent, QuorumEvent};
pub use event_queue::{CommandError, Outcome, Request};
pub use feed::{Cursor, Divergence, Feed, FeedEntry, FeedSnapshot, Next};
pub use files::FORCE_RECOVERY_FILE;
pub use metadata_log::MetadataLog;
pub use seeded::SeededBug;
pub use superseded::{Membership, Superseded};
pub use vote_file::{VOTE_FILE, VoteFile};
