//! Replicates a partition from its leader to its followers, and decides when a record is committed.
//!
//! Read `high_watermark.rs` first. It has the rule for committing, which most other rules exist to protect.
//!
//! The crate is synchronous and deterministic. Each input is a method call that takes the current time and
//! produces [`Effect`]s, which the runtime performs in order after releasing the replica's lock. A
//! [`Ticket`](minikafka_model::Ticket) identifies a waiting request and a [`StreamId`] a follower's stream.
//!
//! - [`Replica`]: one replica and its log, as leader, follower or offline.
//! - [`LeaderSession`]: the leader side of a fetch session.
//! - [`FollowerSession`]: the follower side of a fetch session.
//! - [`BrokerLifecycle`]: registration, heartbeats and controlled shutdown.
//! - [`WriteWindow`]: how many writes of a connection overlap.
//!
//! # One write with `acks=all`
//!
//! 1. [`Replica::produce`] (`produce.rs`) checks the batch and appends it to the leader's log. The write then
//!    waits in `purgatory.rs`, and [`Effect::WakeStream`] wakes the followers' fetches.
//! 2. Each follower's session (`leader_session.rs`) selects the partition, and [`Replica::follower_fetch`]
//!    (`follower_fetch.rs`) plans the read.
//! 3. On the follower, [`Replica::fetched`] (`fetch_response.rs`) appends the batch. `follower_session.rs`
//!    builds the next fetch, which starts at the new log end.
//! 4. The leader takes that fetch as the follower's acknowledgement (`follower_fetch.rs` again).
//! 5. Once the entire ISR has the batch, `high_watermark.rs` commits it, and [`Effect::Produced`] completes
//!    the write. Consumers can then read it (`consumer.rs`).
//!
//! `docs/guide/1-one-write.md` and `docs/guide/2-high-watermark.md` explain these steps with experiments.
//!
//! # When a broker fails
//!
//! | File | Rule | Chapter |
//! |---|---|---|
//! | `isr_change.rs` | The leader proposes to remove or add a follower | `docs/guide/3-isr.md` |
//! | `role_change.rs` | A replica becomes leader or follower | `docs/guide/4-leader-epochs.md` |
//! | `truncation.rs` | A follower removes what the new leader lacks | `docs/guide/4-leader-epochs.md` |
//!
//! # Conventions
//!
//! Lines with [`seeded_bug!`](minikafka_model::seeded_bug) break a rule for a test, and can be skipped.
//!
//! The rules are Kafka's (KIP-101, KIP-279, KIP-320, KIP-497, KIP-841, KIP-903, KIP-966). The invariants are
//! listed in `docs/internals/invariants.md`.

mod absent_brokers;
mod available;
mod batch_cache;
mod compacted_copy;
#[cfg(test)]
mod compacted_copy_tests;
mod config;
mod consumer;
mod damage;
mod damaged_replica;
mod deletion;
mod displaced;
mod effect;
mod event;
mod fetch_response;
mod follower;
mod follower_fetch;
mod follower_session;
mod foreign_controllers;
mod group_commit;
mod high_watermark;
mod invariant;
mod isr;
mod isr_change;
mod leader;
mod leader_session;
mod lifecycle;
mod list_offsets;
mod log_end;
mod metadata;
mod outcome;
mod pipelining;
#[cfg(test)]
mod pipelining_tests;
mod produce;
mod progress;
mod purgatory;
mod read;
mod reason;
mod replica;
mod replica_selector;
mod required_isr;
mod role_change;
mod seeded;
mod served;
mod serving_order;
mod set_aside;
mod state;
mod status;
mod straggler;
mod straggler_holds;
mod succession;
mod throttle;
mod transaction;
#[cfg(test)]
mod transaction_tests;
mod truncation;
mod verification;
mod watched_writes;
mod write_window;

pub use available::AvailableBytes;
pub use batch_cache::BatchCacheBudget;
pub use config::ReplicaConfig;
pub use consumer::{ConsumerFetch, ConsumerFetchResult};
pub use damage::{ReplicaDamage, Severity};
pub use deletion::Deletion;
pub use displaced::{MissingLogs, Release, ReleaseScope};
pub use effect::{Effect, IsrProposal, IsrResponse, StreamId};
pub use event::{IsrDecision, ReplicaEvent};
pub use follower::{FetchResponse, FetchState, Fetched, LeaderBounds, Next};
pub use follower_fetch::{FollowerFetch, FollowerFetchResult};
pub use follower_session::{FetchLimits, FollowerSession};
pub use foreign_controllers::ForeignControllers;
pub use isr::{Isr, IsrState};
pub use leader_session::{LeaderSession, SessionError, SessionRequest};
pub use lifecycle::{
    BrokerLifecycle, Heartbeat, HeartbeatResponse, LifecycleConfig, LifecycleEffect, OwnRegistration,
    Replaced, ShutDown,
};
pub use list_offsets::{EpochEndResult, ListOffsetsResult, OffsetLookup, OffsetSpec};
pub use metadata::{BrokerMetadata, Brokers, PartitionMetadata, Recovery, ReplicaMetadata, brokers_of};
pub use outcome::{
    Acks, Bounds, Divergence, NotServed, ProduceDone, ProduceRefusal, Produced, TooFewReplicas,
    TransactionRefusal, Written,
};
pub use produce::{ClientWrite, Produce};
pub use progress::Progress;
pub use read::{Isolation, ReadBatches, ReadLimit, ReadPlan, fetches_to_log_end};
pub use reason::{LaggingReplica, Reason, UncommittedWrite};
pub use replica::Replica;
pub use seeded::{SeededBug, TransactionBug};
pub use served::Served;
pub use serving_order::QueuedResponses;
pub use set_aside::SetAsideBatches;
pub use status::{ReplicaStatus, RoleName};
pub use straggler::{CommonStraggler, PlannedStop, StragglerTally};
pub use throttle::{ThrottledReplicas, TokenBucket};
pub use transaction::WriteMarker;
pub use verification::VerificationGuard;
pub use write_window::WriteWindow;
