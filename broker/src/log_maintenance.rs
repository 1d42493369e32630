//! The thread that runs the log manager's background work: syncs, checkpoints, retention, scrub and repair.

use std::sync::Arc;

use minikafka_model::BrokerEpoch;
use minikafka_node::{Clock, Shutdown};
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
