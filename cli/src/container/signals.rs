//! The signals that the entry point receives.

use std::io;

use minikafka_cluster::Signal;
use tokio::signal::unix::{self, SignalKind, signal};

/// Receives SIGCHLD, and the signals that are forwarded to the node.
pub(super) struct Signals {
    child_exited: unix::Signal,
    terminate: unix::Signal,
    interrupt: unix::Signal,
    hang_up: unix::Signal,
    quit: unix::Signal,
}

impl Signals {
    /// Installs the handlers. Must be called inside a tokio runtime.
    pub(super) fn install() -> io::Result<Signals> {
        Ok(Signals {
            child_exited: signal(SignalKind::child())?,
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hang_up: signal(SignalKind::hangup())?,
            quit: signal(SignalKind::quit())?,
        })
    }

    /// Waits for the next signal. Returns `None` if a child has exited.
    pub(super) async fn next_to_forward(&mut self) -> Option<Signal> {
        tokio::select! {
            _ = self.child_exited.recv() => None,
            _ = self.terminate.recv() => Some(Signal::TERM),
            _ = self.interrupt.recv() => Some(Signal::INT),
            _ = self.hang_up.recv() => Some(Signal::HUP),
            _ = self.quit.recv() => Some(Signal::QUIT),
        }
    }
}
