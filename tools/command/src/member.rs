//! Runs a command that has work to finish after a signal, such as a member of a consumer group.

use std::io;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::signal::unix::{Signal, SignalKind, signal};

/// How long a member may take to commit and leave after a signal.
pub const LEAVE_GRACE: Duration = Duration::from_secs(10);

/// The conventional exit codes after a signal: 128 plus the signal's number.
const SIGINT_EXIT_CODE: u8 = 130;
const SIGTERM_EXIT_CODE: u8 = 143;

/// SIGINT and SIGTERM, which a member handles so that it can commit and leave.
#[derive(Debug)]
pub struct Interrupts([Signal; 2]);

impl Interrupts {
    /// Waits for the next signal and returns its conventional exit code.
    pub async fn recv(&mut self) -> u8 {
        std::future::poll_fn(|context| self.poll_recv(context)).await
    }

    fn poll_recv(&mut self, context: &mut Context<'_>) -> Poll<u8> {
        let [interrupt, terminate] = &mut self.0;
        if interrupt.poll_recv(context).is_ready() {
            return Poll::Ready(SIGINT_EXIT_CODE);
        }
        terminate.poll_recv(context).map(|_| SIGTERM_EXIT_CODE)
    }
}

/// Runs `work` on this thread and its spawned tasks on another, so that blocked output does not stop the
/// heartbeats. The process exits if `work` has not finished `grace` after a signal, or at a second signal.
pub fn run_member<T>(grace: Duration, work: impl AsyncFnOnce(Interrupts) -> T) -> io::Result<T> {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let result = runtime.block_on(async {
        let listen = || {
            io::Result::Ok(Interrupts([signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?]))
        };
        let mut signals = listen()?;
        tokio::spawn(async move {
            let code = signals.recv().await;
            let _ = tokio::time::timeout(grace, signals.recv()).await;
            std::process::exit(code.into());
        });
        Ok(work(listen()?).await)
    });
    runtime.shutdown_background();
    result
}
