//! `minikafka cluster drain`, `balance` and `remove`, which move replicas between brokers.
//!
//! The commands keep no state of their own. They wait for the moves in progress and then plan from what the
//! cluster reports, so an interrupted command can simply be repeated.

mod commands;
mod cordon;
mod mover;
mod planner;
mod racks;
mod report;
mod snapshot;
mod spread;
mod throttle;

pub(crate) use commands::{balance, drain, remove};
