//! Handles SIGTERM and SIGINT. The first signal starts a graceful shutdown; the second exits immediately.

use std::io;

use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio_util::sync::CancellationToken;

use crate::threads::spawn_named;

/// A request to stop that every part of a process can wait for.
#[derive(Debug, Clone, Default)]
pub struct Shutdown {
    token: CancellationToken,
}

impl Shutdown {
    /// Creates a handle with no shutdown requested.
    pub fn new() -> Shutdown {
        Shutdown::default()
    }

    /// Requests a graceful shutdown.
    pub fn request(&self) {
        self.token.cancel();
    }

    /// Whether shutdown has been requested.
    pub fn requested(&self) -> bool {
        self.token.is_cancelled()
    }

    /// Waits until shutdown is requested.
    pub async fn wait(&self) {
        self.token.cancelled().await;
    }

    /// Returns a handle that SIGTERM and SIGINT request from now on. A second signal exits the process with
    /// 128 plus the signal number.
    ///
    /// The signals have a thread of their own, because a node's main thread waits for the disk while it
    /// starts and stops.
    pub(crate) fn on_signal() -> io::Result<Shutdown> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
        let entered = runtime.enter();
        let terminate = signal(SignalKind::terminate())?;
        let interrupt = signal(SignalKind::interrupt())?;
        drop(entered);

        let shutdown = Shutdown::new();
        let watching = shutdown.clone().watch_signals(terminate, interrupt);
        spawn_named("signals", move || runtime.block_on(watching))?;
        Ok(shutdown)
    }

    async fn watch_signals(self, mut terminate: Signal, mut interrupt: Signal) {
        loop {
            let (name, code) = tokio::select! {
                _ = terminate.recv() => ("SIGTERM", 143),
                _ = interrupt.recv() => ("SIGINT", 130),
            };
            if self.requested() {
                tracing::warn!("second {name}: exiting immediately");
                crate::log_output::flush_log_briefly();
                std::process::exit(code);
            }
            tracing::info!("{name}: shutting down (send it again to exit immediately)");
            self.request();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_signal_requests_shutdown_while_the_calling_thread_is_busy() {
        let shutdown = Shutdown::on_signal().expect("the handlers are installed");
        assert!(!shutdown.requested());
        rustix::process::kill_process(rustix::process::getpid(), rustix::process::Signal::TERM)
            .expect("sent to itself");
        while !shutdown.requested() {
            std::thread::yield_now();
        }
    }
}
