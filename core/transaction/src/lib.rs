//! The transaction coordinator, as a state machine for `minikafka_coordinator`.
//!
//! [`Transactions`] holds the transactional ids of one partition of `__transaction_state`. It serves both the
//! original protocol (KIP-98) and version 2 (KIP-890), in which partition leaders add the partitions and every
//! transaction has its own producer epoch.
//!
//! A transaction ends in two phases. Its outcome is final once the prepare record is committed. The
//! coordinator then requests a marker for each partition, and writes the complete record after the last one.
//! Requests for the next transaction are held until then, which saves the client a retry backoff.
//!
//! Each module imports only from those after it: `transactions`, `entry`, `markers`, `record`, `transition`,
//! `message`, `state`.

mod entry;
mod markers;
mod message;
mod record;
mod state;
mod transactions;
mod transition;

pub use message::{
    AddMode, Body, EndCause, MarkerWrite, Request, Response, TransactionConfig, TransactionEvent, validate_id,
};
pub use record::ReplayError;
pub use state::{Producer, Transaction, TransactionState};
pub use transactions::Transactions;
