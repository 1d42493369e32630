//! A sans-io Raft for the metadata log: pre-vote, check-quorum, leadership transfer, snapshots and voter
//! changes.
//!
//! The controllers use it to elect the active controller and to agree on one log. It does not look inside
//! their commands. `docs/guide/5-fencing-and-quorum.md` explains why the cluster needs it. Read `raft.rs`
//! first: it passes each input to the node's current role.
//!
//! # Driving a node
//!
//! [`Raft`] is driven in a loop by its owner:
//!
//! 1. call [`Raft::step`] with the time, a read-only view of the log ([`RaftLog`]) and one [`Input`];
//! 2. perform the returned [`Effect`]s **in order**, each finished before the next is begun: a `SaveVote` is
//!    durable before any later message is sent, and an `Append` is written (not yet synced) before the next
//!    `step`;
//! 3. after one or more `Sync` effects, make the log durable once and report [`Input::Persisted`];
//! 4. call `step` with [`Input::Tick`] no later than [`Raft::deadline`].
//!
//! # One proposal, step by step
//!
//! 1. `raft.rs` receives [`Input::Propose`], and checks that this node leads and still reaches a majority.
//! 2. `leader.rs` appends the entry, and sends each follower an [`AppendRequest`]. `progress.rs` holds each
//!    follower's position.
//! 3. `follower.rs` checks that the preceding entry matches the leader's, and appends the new one. It
//!    responds at once, and again when [`Input::Persisted`] reports that the entry is durable.
//! 4. `leader.rs` finds that a majority has the entry durably, and `node.rs` emits [`Effect::Committed`].
//! 5. The followers learn the new commit offset from the leader's next request.
//!
//! # Reading the code
//!
//! Positions follow Kafka's conventions: an *end* is exclusive, entry 0 is the first one, and "committed end"
//! is what Kafka calls the high watermark of the metadata log. The rules for voters whose directory was
//! wiped, and for the very first start, are in `membership.rs`. `voter_change.rs` adds and removes voters.
//!
//! The paper's rules are in `election.rs`, `leader.rs` and `follower.rs`. Lines with
//! [`seeded_bug!`](minikafka_model::seeded_bug) break a rule for a test, and can be skipped.

mod config;
mod election;
mod entry;
mod event;
mod follower;
mod inspect;
mod leader;
mod log;
mod membership;
mod message;
mod node;
mod payload_error;
mod progress;
mod raft;
mod random;
mod seeded;
mod snapshot;
mod status;
mod step;
mod view;
mod voter_change;
mod voter_set;

pub use config::{ConfigError, Limits, RaftConfig, Span, Timers};
pub use entry::{Entry, HardState, Payload};
pub use event::{RaftEvent, StepDown};
pub use log::{LogReadError, RaftLog, SnapshotInfo};
pub use message::{
    AppendRequest, AppendResponse, Conflict, LogEnd, Message, SnapshotRequest, SnapshotResponse, VoteRefusal,
    VoteRequest, VoteResponse,
};
pub use payload_error::PayloadError;
pub use raft::Raft;
pub use seeded::SeededBug;
pub use status::{RoleName, Status, VoterStatus, Waiting};
pub use step::{Broken, Effect, Input, RefusedProposal};
pub use voter_change::{VoterChange, VoterChangeError};
pub use voter_set::{Endpoints, VoterSet, VotersAt};
