//! Runs a command that is a member of a consumer group.

use std::io;

use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::failure::Kind;

/// SIGINT and SIGTERM, which a member handles so that it can commit and leave.
#[derive(Debug)]
pub struct Interrupts([Signal; 2]);

impl Interrupts {
    /// Waits for the next signal.
    pub async fn recv(&mut self) {
        let [interrupt, terminate] = &mut self.0;
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    }
}

/// Runs `work` on this thread and its tasks on another, so that a blocked output does not stop heartbeats.
/// A second signal exits the process.
pub fn run_member<T>(work: impl AsyncFnOnce(Interrupts) -> T) -> io::Result<T> {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let result = runtime.block_on(async {
        let listen = || {
            io::Result::Ok(Interrupts([signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?]))
        };
        let mut signals = listen()?;
        tokio::spawn(async move {
            signals.recv().await;
            signals.recv().await;
            std::process::exit(Kind::Interrupted as i32);
        });
        Ok(work(listen()?).await)
    });
    runtime.shutdown_background();
    result
}
