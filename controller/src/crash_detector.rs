//! Detects brokers whose process has exited (`minikafka.fast.failover.enable`).
//!
//! The controller keeps an idle HTTP/2 connection to each unfenced broker. When a process exits, its kernel
//! closes that connection and refuses new ones. A pause or packet loss causes only silence, which is left to
//! the session timeout. Standby controllers watch too, so that a broker which dies together with the active
//! controller is fenced right after the election.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use minikafka_metadata::BrokerRegistration;
use minikafka_node::NodeSecurity;
use minikafka_report::Node;
use minikafka_rpc::channel::Http2;
use minikafka_rpc::{DialError, Reached, Route, Target};
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

use crate::shared::{Shared, Work, WorkQueue};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause between attempts to reach a broker for the first time.
const REACH_BACKOFF: Duration = Duration::from_secs(1);
/// The pause between probes after a connection has closed.
const PROBE_BACKOFF: Duration = Duration::from_millis(50);

/// Watches the brokers, and reports those that have exited to the Raft thread.
#[derive(Clone)]
pub(crate) struct CrashDetector {
    pub(crate) shared: Arc<Shared>,
    pub(crate) queue: WorkQueue,
    /// This node's `inter.broker.listener.name`.
    pub(crate) listener: String,
    pub(crate) security: NodeSecurity,
}

impl CrashDetector {
    /// Keeps one task running for each unfenced broker epoch.
    pub(crate) async fn run(self) {
        let mut metadata = self.shared.feed_end.subscribe();
        let mut tasks = BTreeMap::new();
        loop {
            let mut previous = std::mem::take(&mut tasks);
            for broker in self.shared.published.load().image.brokers().values() {
                if broker.fenced {
                    continue;
                }
                let key = (broker.id, broker.epoch);
                let start = || AbortOnDropHandle::new(tokio::spawn(self.clone().watch(Arc::clone(broker))));
                let task = previous.remove(&key).unwrap_or_else(start);
                tasks.insert(key, task);
            }
            // This aborts the tasks of brokers that are fenced, unregistered or in a new epoch.
            drop(previous);

            if metadata.changed().await.is_err() {
                return;
            }
        }
    }

    /// Stays connected to one broker, and reports to the Raft thread when it appears to have crashed.
    ///
    /// A crash is reported only after a connection that had worked was closed, and the next report needs
    /// another working connection. So if a firewall starts to reject only this controller, the live broker is
    /// fenced at most once.
    async fn watch(self, broker: Arc<BrokerRegistration>) {
        let id = broker.id;
        let Route { address, transport } = match Route::to(&broker, &self.listener, &self.security) {
            Ok(route) => route,
            Err(error) => return tracing::warn!("no fast failover: {error}"),
        };
        let target =
            Target::new(Node::Broker(id), &address, &self.shared.cluster, &transport, CONNECT_TIMEOUT);

        let mut has_warned = false;
        loop {
            match connect(&target).await {
                Ok(Reached { connection, socket, .. }) => {
                    tracing::info!("Watching broker {id} with broker epoch {} at {socket}", broker.epoch);
                    wait_until_closed(connection).await;

                    // Only the same IP address is probed, because the name may now resolve to another.
                    if self.has_crashed(&target.clone().only_at(socket)).await {
                        // If the queue is full, the report is lost and the session timeout fences the broker.
                        self.queue.try_send(Work::BrokerCrashed(id, broker.epoch));
                    }
                }
                Err(error) if !has_warned => {
                    has_warned = true;
                    tracing::warn!("no fast failover for broker {id} until {address} responds: {error}");
                }
                Err(_) => {}
            }
            sleep(REACH_BACKOFF).await;
        }
    }

    /// Returns true once the address refuses a connection while this controller is active. Returns false if
    /// another node takes the address first, because that node's exit would say nothing about this broker.
    async fn has_crashed(&self, target: &Target) -> bool {
        loop {
            match connect(target).await {
                Ok(reached) => wait_until_closed(reached.connection).await,
                Err(DialError::Refused(_)) if self.shared.published.load().active => return true,
                Err(DialError::Address(_)) => return false,
                Err(_) => {}
            }
            sleep(PROBE_BACKOFF).await;
        }
    }
}

/// Opens an HTTP/2 connection on which the broker itself has responded. TCP alone would prove nothing,
/// because a proxy accepts connections even if it cannot reach the broker.
async fn connect(target: &Target) -> Result<Reached<Http2>, DialError> {
    target.http2(&h2::client::Builder::new(), |stream| stream).await
}

/// Waits until the connection ends, with or without an error.
async fn wait_until_closed(mut connection: Http2) {
    connection.tasks.join_next().await;
}
