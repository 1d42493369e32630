//! Handles SIGTERM and SIGINT. The first signal starts a graceful shutdown; the second exits immediately.

use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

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

    /// Handles SIGTERM and SIGINT. A signal requests shutdown. If shutdown was already requested, the process
    /// exits with 128 plus the signal number.
    ///
    /// # Errors
    /// The signal handlers cannot be installed.
    pub async fn watch_signals(self) -> std::io::Result<()> {
        let mut term = signal(SignalKind::terminate())?;
        let mut int = signal(SignalKind::interrupt())?;
        loop {
            let (name, code) =
                tokio::select! { _ = term.recv() => ("SIGTERM", 143), _ = int.recv() => ("SIGINT", 130) };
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

    #[tokio::test]
    async fn a_signal_requests_shutdown() {
        let shutdown = Shutdown::new();
        let watching = tokio::spawn(shutdown.clone().watch_signals());
        // The handlers are in place once the task has run up to its first wait.
        tokio::task::yield_now().await;
        assert!(!shutdown.requested());
        rustix::process::kill_process(rustix::process::getpid(), rustix::process::Signal::TERM)
            .expect("sent to itself");
        shutdown.wait().await;
        assert!(!watching.is_finished(), "it waits for a second signal");
        watching.abort();
    }
}
