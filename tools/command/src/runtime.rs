//! Runs an async command on a tokio runtime.

use std::future::Future;

use tokio::runtime::Builder;

use crate::failure::{Failure, Kind, Outcome};

/// Runs a command on a new runtime until it completes or Ctrl-C interrupts it.
pub fn run<T>(work: impl Future<Output = Outcome<T>>) -> Outcome<T> {
    run_on(&mut Builder::new_current_thread(), work)
}

/// Like [`run`], with a second thread for the spawned tasks. A producer compresses and sends on that one.
pub fn run_with_worker<T>(work: impl Future<Output = Outcome<T>>) -> Outcome<T> {
    run_on(Builder::new_multi_thread().worker_threads(1), work)
}

fn run_on<T>(builder: &mut Builder, work: impl Future<Output = Outcome<T>>) -> Outcome<T> {
    let runtime = builder.enable_all().build().map_err(Failure::error)?;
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
