//! The broker's copy of the cluster metadata. Readers never block.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use minikafka_metadata::Image;
use minikafka_model::{BrokerId, ControllerId, PartitionIndex};
use tokio::sync::Notify;
use tokio::sync::futures::Notified;

/// Holds the latest metadata image, and the one that clients see.
#[derive(Debug)]
pub(crate) struct MetadataCache {
    latest: ArcSwap<Image>,
    /// The image for Metadata responses. It lags behind `latest` until the replicas have taken their new
    /// roles.
    for_clients: ArcSwap<Image>,
    voters: ArcSwap<BTreeMap<ControllerId, String>>,
    /// Notified when `for_clients` is replaced.
    published: Notify,
    has_client_quotas: AtomicBool,
    client_quotas_changed: Notify,
}

impl MetadataCache {
    pub(crate) fn new(image: Image) -> MetadataCache {
        let has_client_quotas = AtomicBool::new(!image.client_quotas().is_empty());
        let image = Arc::new(image);
        MetadataCache {
            latest: ArcSwap::from(Arc::clone(&image)),
            for_clients: ArcSwap::from(image),
            voters: ArcSwap::default(),
            published: Notify::new(),
            has_client_quotas,
            client_quotas_changed: Notify::new(),
        }
    }

    /// The endpoints of a dynamic quorum's voters (KIP-853). Empty for a static quorum, which is only in the
    /// configuration.
    pub(crate) fn dynamic_voters(&self) -> Arc<BTreeMap<ControllerId, String>> {
        self.voters.load_full()
    }

    pub(crate) fn set_dynamic_voters(&self, voters: BTreeMap<ControllerId, String>) {
        self.voters.store(Arc::new(voters));
    }

    /// Returns the latest image.
    pub(crate) fn image(&self) -> Arc<Image> {
        self.latest.load_full()
    }

    /// Borrows the latest image. Cheaper than [`MetadataCache::image`] for a short read.
    pub(crate) fn load(&self) -> arc_swap::Guard<Arc<Image>> {
        self.latest.load()
    }

    /// Returns the image for Metadata responses. It names this broker as a leader only once the local replica
    /// has become the leader, unless that replica's log has yet to be created.
    pub(crate) fn client_image(&self) -> Arc<Image> {
        self.for_clients.load_full()
    }

    /// Whether the latest image has a client quota. Cheap enough for every request.
    pub(crate) fn has_client_quotas(&self) -> bool {
        self.has_client_quotas.load(Ordering::Relaxed)
    }

    /// Completes at the first change of a client quota after this call.
    pub(crate) fn client_quotas_changed(&self) -> Notified<'_> {
        self.client_quotas_changed.notified()
    }

    /// Replaces the latest image, without changing Metadata responses yet.
    pub(crate) fn update(&self, image: &Image) {
        self.has_client_quotas.store(!image.client_quotas().is_empty(), Ordering::Relaxed);
        let previous = self.latest.swap(Arc::new(image.clone()));
        if !Arc::ptr_eq(previous.client_quotas(), image.client_quotas()) {
            self.client_quotas_changed.notify_waiters();
        }
    }

    /// Makes Metadata responses use the latest image.
    pub(crate) fn publish_to_clients(&self) {
        self.for_clients.store(self.image());
        self.published.notify_waiters();
    }

    /// Waits until Metadata responses list the broker.
    pub(crate) async fn until_listed(&self, id: BrokerId) {
        self.until_published(|image| image.broker(id).is_some_and(|broker| !broker.fenced)).await;
    }

    /// Waits up to a second until Metadata responses name a leader for each partition, given as a topic and
    /// an index. Right after an election, this broker may not know the new leader yet.
    pub(crate) async fn until_led(&self, partitions: &[(String, i32)]) {
        const LIMIT: Duration = Duration::from_secs(1);

        let is_leaderless = |image: &Image, (topic, index): &(String, i32)| {
            let state =
                image.topic_by_name(topic).and_then(|topic| topic.partitions.get(&PartitionIndex(*index)));
            state.is_some_and(|state| state.leader.is_none())
        };
        let are_led = |image: &Image| !partitions.iter().any(|name| is_leaderless(image, name));
        let _ = tokio::time::timeout(LIMIT, self.until_published(are_led)).await;
    }

    /// Waits until the image for Metadata responses meets `condition`.
    async fn until_published(&self, condition: impl Fn(&Image) -> bool) {
        loop {
            let published = self.published.notified();
            if condition(&self.client_image()) {
                return;
            }
            published.await;
        }
    }
}
