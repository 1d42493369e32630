//! The rules of self-repair. They touch neither a replica nor the disk: `manager/repair.rs` observes a
//! replica's [`State`], and performs the [`Step`] that [`decide`] returns.
//!
//! ```text
//! Irreplaceable <-> Replaceable --> Unelectable --> Copying --> CaughtUp
//!                          resigns       sets its log  |
//!                                        aside         +------> Elected
//! ```
//!
//! A log that was set aside may hold the only copy of committed records. [`fate`] says when it is deleted.

mod copying;
mod decision;
mod fate;
#[cfg(test)]
mod tests;

pub(crate) use copying::{CleanUntil, Copying, Progress};
pub(crate) use decision::{
    Amount, Context, Ending, LeaderLog, Origin, Salvage, State, Step, Takeover, Writes, decide,
};
pub(crate) use fate::{Fate, Health, fate};
