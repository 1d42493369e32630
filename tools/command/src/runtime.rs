//! Runs an async command on a single-threaded tokio runtime.

use std::future::Future;

use crate::failure::{Failure, Kind, Outcome};

/// Runs a command on a new runtime until it completes or Ctrl-C interrupts it.
pub fn run<T>(work: impl Future<Output = Outcome<T>>) -> Outcome<T> {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(Failure::error)?;
    let outcome = runtime.block_on(async {
        tokio::select! {
            outcome = work => outcome,
            _ = tokio::signal::ctrl_c() => Err(Failure::of(Kind::Interrupted, "interrupted")),
        }
    });
    // A thread blocked on standard input must not delay the exit.
    runtime.shutdown_background();
    outcome
}
