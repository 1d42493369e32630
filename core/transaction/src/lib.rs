//! The transaction coordinator, as a state machine for `minikafka_coordinator`.
//!
//! [`Transactions`] holds the transactional ids of one partition of `__transaction_state`. It serves both the
//! original protocol (KIP-98) and version 2 (KIP-890), in which partition leaders add the partitions and
//! every transaction has its own producer epoch.
//!
//! Read `transition.rs` first. It has the states of a transaction, and the rules that fence a producer.
//!
//! # One commit
//!
//! 1. EndTxn arrives as [`Body::End`]. `transactions.rs` checks that this broker is still the coordinator,
//!    and finds the entry of the transactional id (`entry.rs`).
//! 2. `transition.rs` checks the producer's epoch, and moves to [`TransactionState::PrepareCommit`]. The
//!    entry writes that state as the *prepare record* (`record.rs`).
//! 3. The high watermark passes that record. The outcome is now final, and the producer gets its response.
//! 4. The next tick finds the entry in `schedule.rs`. For each partition of the transaction, `markers.rs`
//!    emits a [`TransactionEvent::WriteMarker`], which the runtime sends to the partition's leader.
//! 5. Each result returns as [`Body::MarkerResult`], and a failed marker is sent again. After the last one,
//!    the entry writes [`TransactionState::CompleteCommit`].
//!
//! The producer may begin its next transaction after step 3. The entry holds those requests until step 5,
//! which saves the client a retry backoff.
//!
//! A new coordinator that loads a prepare record continues at step 3, and sends all markers again.
//!
//! # Conventions
//!
//! Each module imports only from those after it: `transactions`, `schedule`, `entry`, `markers`, `record`,
//! `transition`, `message`, `state`.
//!
//! Lines with [`seeded_bug!`](minikafka_model::seeded_bug) break a rule for a test, and can be skipped.

mod entry;
mod markers;
mod message;
mod record;
mod schedule;
mod state;
mod transactions;
mod transition;

pub use message::{
    AddMode, Body, EndCause, MarkerWrite, Request, Response, TransactionConfig, TransactionEvent, validate_id,
};
pub use record::ReplayError;
pub use state::{Producer, Transaction, TransactionState};
pub use transactions::Transactions;
