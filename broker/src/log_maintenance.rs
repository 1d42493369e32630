//! The thread that runs the log manager's background work: syncs, checkpoints, retention, scrub and repair.

use std::sync::Arc;

use minikafka_node::Shutdown;
use tokio::time::sleep_until;

use crate::service::Service;

/// Runs until `stop` is requested.
pub(crate) async fn run(service: Arc<Service>, stop: Shutdown) {
    loop {
        let next = service.logs.tick(&*service);
        tokio::select! {
            biased;
            () = stop.wait() => return,
            () = service.maintenance_due.notified() => {}
            () = sleep_until(service.clock.instant(next)) => {}
        }
    }
}
