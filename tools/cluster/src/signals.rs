//! The signals that ask a supervisor to stop.

use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::error::Error;

/// Receives SIGINT, SIGTERM and SIGHUP, which then no longer terminate the process.
#[derive(Debug)]
pub struct StopSignals([Signal; 3]);

impl StopSignals {
    /// Installs the handlers. Must be called inside a tokio runtime.
    pub fn install() -> Result<Self, Error> {
        let [interrupt, terminate, hangup] =
            [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()]
                .map(|kind| signal(kind).map_err(Error::SignalHandler));
        Ok(Self([interrupt?, terminate?, hangup?]))
    }

    /// Waits for the next signal. Cancel safe.
    pub async fn recv(&mut self) {
        let [interrupt, terminate, hangup] = &mut self.0;
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
            _ = hangup.recv() => {}
        }
    }
}
