//! The threads that run the log manager's background work. `log-maintenance` does syncs, checkpoints,
//! retention, scrub and repair. Compaction syncs large files, so it has its own thread, `log-cleaner`.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};

use minikafka_model::BrokerEpoch;
use minikafka_node::{Clock, Shutdown, spawn_named};
use tokio::time::sleep_until;

use crate::partition::Logs;
use crate::replica_manager::ReplicaManager;

#[derive(Debug, Clone)]
pub(crate) struct LogMaintenance {
    pub(crate) clock: Clock,
    pub(crate) logs: Arc<Logs>,
    pub(crate) replicas: Arc<ReplicaManager>,
}

impl LogMaintenance {
    /// Runs until `stop` is requested.
    pub(crate) async fn run(self, stop: Shutdown) {
        let ((running, stopped), this) = (channel(), self.clone());
        let cleaner =
            spawn_named("log-cleaner", move || this.clean(&stopped)).expect("cannot start the log cleaner");
        self.maintain(stop).await;
        drop(running);
        cleaner.join().expect("the log cleaner panicked");
    }

    /// Runs until the sender of `stopped` is dropped.
    fn clean(&self, stopped: &Receiver<()>) {
        while let Some(pause) = self.logs.clean(&*self.replicas)
            && stopped.recv_timeout(pause) == Err(RecvTimeoutError::Timeout)
        {}
    }

    async fn maintain(&self, stop: Shutdown) {
        loop {
            let next = self.logs.tick(&*self.replicas);
            tokio::select! {
                biased;
                () = stop.wait() => return,
                () = self.replicas.wait_for_maintenance() => {}
                () = sleep_until(self.clock.instant(next)) => {}
            }
        }
    }

    /// Closes the logs and, if all are intact, writes the clean-shutdown marker. All writers must have
    /// stopped.
    pub(crate) fn close_logs(&self, epoch: Option<BrokerEpoch>) {
        match self.logs.close(&*self.replicas, epoch) {
            Ok(true) => tracing::info!("Closed all logs"),
            Ok(false) => {
                tracing::warn!("Not all logs are intact or recovered; the next start checks them");
            }
            Err(error) => tracing::error!("Cannot close the logs cleanly: {error}"),
        }
    }
}
