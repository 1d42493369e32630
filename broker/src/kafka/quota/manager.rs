//! The quota state that all connections of a broker share.

use std::sync::Arc;
use std::time::Duration;

use minikafka_metadata::quota::{Bucket, Buckets, Quota};
use minikafka_model::config::keys;
use minikafka_node::Clock;
use parking_lot::Mutex;

use crate::diagnostics::Diagnostics;
use crate::settings::BrokerSettings;

#[derive(Debug)]
pub(crate) struct QuotaManager {
    pub(super) clock: Clock,
    pub(super) diagnostics: Arc<Diagnostics>,
    /// How many seconds of its quota a client may use at once.
    pub(super) burst: Duration,
    /// The longest throttle time for `request_percentage`, so that a pause of the broker cannot stall a client.
    pub(super) window: Duration,
    /// A muted connection may not notice that its client is gone, so it is muted no longer than it may idle.
    pub(super) max_mute: Duration,
    buckets: Mutex<Buckets>,
}

impl QuotaManager {
    pub(crate) fn new(
        settings: &BrokerSettings,
        clock: Clock,
        diagnostics: Arc<Diagnostics>,
    ) -> QuotaManager {
        let window = settings.config.get(keys::QUOTA_WINDOW_SIZE_SECONDS);
        // Kafka measures over its complete windows, and one is always in progress.
        let windows = u32::try_from(settings.config.get(keys::QUOTA_WINDOW_NUM) - 1).unwrap_or(1).max(1);
        let (burst, max_mute) = (window.saturating_mul(windows), settings.connection_idle);
        QuotaManager { clock, diagnostics, burst, window, max_mute, buckets: Mutex::new(Buckets::new(burst)) }
    }

    pub(super) fn with_bucket<T>(&self, quota: &Quota, charge: impl FnOnce(&mut Bucket) -> T) -> T {
        let (now, mut buckets) = (self.clock.mono(), self.buckets.lock());
        let result = charge(buckets.get(quota, now));
        self.diagnostics.metrics.quotas.set_buckets(buckets.count());
        result
    }
}
