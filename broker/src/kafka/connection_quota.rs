//! Enforces `max.connections` on Kafka clients without shutting out other brokers.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use minikafka_metadata::ConfigResource;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::metadata_cache::MetadataCache;
use crate::settings::BrokerSettings;

/// How long a connection above the limit has to show that it comes from a broker.
const GRACE_PERIOD: Duration = Duration::from_secs(5);
/// How many connections may be in their grace period at once.
const MAX_IN_GRACE: usize = 128;

/// Admits the connections of one listener. All listeners share one count.
#[derive(Debug)]
pub(super) struct ConnectionQuota {
    settings: Arc<BrokerSettings>,
    metadata: Arc<MetadataCache>,
    open: Arc<AtomicUsize>,
    /// As in Kafka, the inter-broker listener has no limit if clients have another listener.
    exempt: bool,
    in_grace: Mutex<VecDeque<oneshot::Sender<()>>>,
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
        ConnectionQuota { settings, metadata, open, exempt, in_grace: Mutex::default() }
    }

    /// The current `max.connections`: this broker's dynamic value, the cluster's, or the static one.
    /// Nobody could connect to undo a dynamic 0 on the only listener, so that value is skipped.
    pub(super) fn limit(&self) -> usize {
        let image = self.metadata.load();
        [ConfigResource::Broker(self.settings.id), ConfigResource::ClusterDefault]
            .into_iter()
            .filter_map(|resource| image.config(resource, "max.connections")?.trim().parse().ok())
            .find(|limit| *limit > 0 || self.settings.listeners.len() > 1)
            .unwrap_or(self.settings.max_connections)
    }

    /// Returns `None` at the limit.
    pub(super) fn try_acquire(&self) -> Option<Permit> {
        let open = &self.open;
        let others = open.fetch_add(1, Ordering::Relaxed);
        let permit = Permit(Arc::clone(open));
        (self.exempt || others < self.limit()).then_some(permit)
    }

    /// Completes when a connection without a permit must close. The oldest one makes way for a new one, so
    /// silent clients can neither use up file descriptors nor keep a broker out.
    pub(super) async fn grace_period(&self) {
        let (keep, evicted) = oneshot::channel();
        {
            let mut in_grace = self.in_grace.lock();
            in_grace.retain(|waiting| !waiting.is_closed());
            if in_grace.len() == MAX_IN_GRACE {
                in_grace.pop_front();
            }
            in_grace.push_back(keep);
        }
        let _ = tokio::time::timeout(GRACE_PERIOD, evicted).await;
    }
}
