//! Enforces `max.connections` on Kafka clients without shutting out other brokers.
//!
//! As in Kafka, a client above the limit waits. Many clients give up if their first connection is closed.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use minikafka_metadata::ConfigResource;
use minikafka_node::WarningLimiter;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::metadata_cache::MetadataCache;
use crate::settings::BrokerSettings;

/// How many connections may wait above the limit. In Kafka, they would wait in the TCP backlog.
const MAX_WAITING: usize = 128;
/// How often the first waiting client checks for a closed connection or a higher limit.
const CHECK_INTERVAL: Duration = Duration::from_millis(10);

/// Admits the connections of one listener. All listeners share one count.
#[derive(Debug)]
pub(super) struct ConnectionQuota {
    settings: Arc<BrokerSettings>,
    metadata: Arc<MetadataCache>,
    /// How many permits exist, over all listeners.
    open: Arc<AtomicUsize>,
    /// Whether this listener ignores the limit. As in Kafka, that is true of the inter-broker listener,
    /// unless it is the only listener.
    exempt: bool,
    /// The connections without a permit, oldest first. Dropping a sender closes its connection.
    waiting: Mutex<VecDeque<oneshot::Sender<()>>>,
    /// Held by the client that has waited longest. The others get it in arrival order.
    turn: tokio::sync::Mutex<()>,
    warnings: WarningLimiter,
}

/// Counts one client connection until it is dropped.
#[derive(Debug)]
pub(super) struct Permit(Arc<AtomicUsize>);

impl Drop for Permit {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl ConnectionQuota {
    pub(super) fn new(
        settings: Arc<BrokerSettings>,
        metadata: Arc<MetadataCache>,
        open: Arc<AtomicUsize>,
        inter_broker: bool,
    ) -> ConnectionQuota {
        let exempt = inter_broker && settings.listeners.len() > 1;
        ConnectionQuota {
            settings,
            metadata,
            open,
            exempt,
            waiting: Mutex::default(),
            turn: tokio::sync::Mutex::default(),
            warnings: WarningLimiter::new(1, 1),
        }
    }

    /// Returns the current `max.connections`: this broker's dynamic value, else the cluster-wide default,
    /// else the static value. A dynamic value of 0 is ignored if the broker has only one listener, because no
    /// client could connect to change it back.
    pub(super) fn limit(&self) -> usize {
        let image = self.metadata.load();
        [ConfigResource::Broker(self.settings.id), ConfigResource::ClusterDefault]
            .into_iter()
            .filter_map(|resource| image.config(resource, "max.connections")?.trim().parse().ok())
            .find(|limit| *limit > 0 || self.settings.listeners.len() > 1)
            .unwrap_or(self.settings.max_connections)
    }

    /// Takes a slot without waiting. Returns `None` at the limit, or while other clients wait.
    pub(super) fn try_acquire(&self) -> Option<Permit> {
        let _turn = self.turn.try_lock().ok()?;
        self.take_free_slot()
    }

    /// Waits for a free slot. Returns `None` if the connection must close instead.
    pub(super) async fn acquire(&self, client: SocketAddr) -> Option<Permit> {
        let slot = async {
            let _turn = self.turn.lock().await;
            if let Some(permit) = self.take_free_slot() {
                return permit;
            }

            self.warnings.warn(
                "max.connections",
                format_args!("{client} has to wait: max.connections ({}) is reached", self.limit()),
            );
            loop {
                tokio::time::sleep(CHECK_INTERVAL).await;
                if let Some(permit) = self.take_free_slot() {
                    return permit;
                }
            }
        };

        tokio::select! {
            biased;
            permit = slot => Some(permit),
            () = self.evicted() => None,
        }
    }

    fn take_free_slot(&self) -> Option<Permit> {
        // Counted before the check, so that two listeners cannot both take the last slot. Dropping the permit
        // undoes the count.
        let others = self.open.fetch_add(1, Ordering::Relaxed);
        let permit = Permit(Arc::clone(&self.open));
        if self.exempt || others < self.limit() { Some(permit) } else { None }
    }

    /// Completes when a connection without a permit must close: after `connections.max.idle.ms`, or when it
    /// is the oldest in a full queue and another arrives. So waiting clients can neither use up the file
    /// descriptors nor keep another broker from connecting.
    pub(super) async fn evicted(&self) {
        let (keep, evicted) = oneshot::channel();
        {
            let mut waiting = self.waiting.lock();
            waiting.retain(|connection| !connection.is_closed());
            if waiting.len() == MAX_WAITING {
                waiting.pop_front();
            }
            waiting.push_back(keep);
            debug_assert!(waiting.len() <= MAX_WAITING, "the number of waiting connections is bounded");
        }
        let _ = tokio::time::timeout(self.settings.connection_idle, evicted).await;
    }
}
