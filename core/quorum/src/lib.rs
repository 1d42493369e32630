//! Commits the cluster's metadata. This is a controller without its runtime: it joins the state machine that
//! decides commands ([`minikafka_control`]) to Raft ([`minikafka_raft`]) and to the files of the metadata
//! directory.
//!
//! Read `engine.rs` first, and then `engine/tasks.rs` and `event_queue.rs`.
//!
//! The crate is synchronous and deterministic. The controller process and the simulator both pass [`Input`]s
//! to an [`Engine`], and deliver its [`Output`]s. Files go through [`minikafka_storage::Disk`], and the time
//! and a random seed are arguments.
//!
//! # One request: a topic is created
//!
//! 1. A broker forwards CreateTopics to the active controller. [`Engine::handle`] (`engine.rs`) receives it
//!    as an [`Input::Command`], and puts it into the event queue (`event_queue.rs`).
//! 2. [`Engine::poll`] has the state machine decide it. The records become one entry, which is proposed to
//!    Raft. The queue holds the response back.
//! 3. `engine/tasks.rs` performs Raft's effects. It appends the entry to the log (`store.rs`,
//!    `metadata_log.rs`), and an [`Output::Send`] takes it to each follower, which appends it too.
//! 4. On each voter, [`Engine::sync`] makes the entry durable and notes that in `checkpoint.rs`. Only then
//!    does that copy count.
//! 5. Once a majority has the entry, Raft commits it. `committed.rs` applies it to the metadata image, and
//!    the queue releases the response as an [`Output::Reply`].
//! 6. Each broker's stream reads the entry with [`Feed::next`] (`feed.rs`), and the broker creates its
//!    replicas.
//! 7. Later, `engine/snapshots.rs` replaces the entry and those before it by a snapshot.
//!
//! `docs/guide/5-fencing-and-quorum.md` explains the protocol.
//!
//! # When something fails
//!
//! | File | Failure |
//! |---|---|
//! | `engine/space.rs` | The disk is full |
//! | `engine/pauses.rs` | The process is paused, or its disk hangs |
//! | `takeover.rs` | The brokers reach only the standby controllers |
//! | `directory.rs`, `scan.rs` | A crash has torn the log, or a file is damaged |
//! | `recovery.rs` | A majority of the voters has lost its metadata |
//! | `engine/history.rs`, `claims.rs` | A second cluster has the same id, or the quorum was restored |
//! | `superseded.rs` | A replaced host returns |
//!
//! # The metadata directory
//!
//! | Name | Content | Format |
//! |---|---|---|
//! | `__cluster_metadata-0/*.log` | Raft's entries | `entry.rs` |
//! | `__cluster_metadata-0/*.checkpoint` | The newest snapshot | `snapshot.rs` |
//! | `quorum-state` | The term, the vote and the committed voters | `vote_file.rs` |
//! | `quorum-checkpoint` | How much of the above was synced | `checkpoint.rs` |
//!
//! [`dump`] reads single files for the tools that print them.
//!
//! # Conventions
//!
//! Lines with [`seeded_bug!`](minikafka_model::seeded_bug) break a rule for a test, and can be skipped. The
//! invariants are listed in `docs/internals/invariants.md`.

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
