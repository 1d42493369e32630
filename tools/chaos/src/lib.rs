//! Applies a seeded schedule of faults to a local cluster and checks the result.
//!
//! [`run()`] starts three brokers and three controllers as real processes. Producers, consumers and admin
//! operations run while the injector performs the schedule. Once the cluster has recovered, the log of every
//! replica is read from disk and checked against everything that the clients observed.
//!
//! The seed determines the schedule. It does not determine the timing of real processes, so a failure may
//! take several runs to reproduce.

// The print macros panic on a closed pipe or a full disk.
#![warn(clippy::print_stderr, clippy::print_stdout)]

mod canary;
mod damage;
mod error;
mod event;
mod fault;
mod health;
mod injector;
mod options;
mod recorder;
mod replica_log;
mod run;
mod schedule;
mod scratch;
mod topics;
mod verdict;
mod workload;

pub use error::Error;
pub use event::Event;
pub use options::{FaultKind, Options};
pub use run::run;
pub use verdict::{Outcome, Verdict};
