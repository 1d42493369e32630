//! The quotas of one connection's client.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use minikafka_metadata::quota::{ClientQuotas, Quota, QuotaType};
use minikafka_model::Mono;

use super::manager::QuotaManager;
use crate::diagnostics::Activity;

/// Charges a client's requests to its quotas, and mutes its connection.
#[derive(Debug)]
pub(crate) struct Throttler {
    manager: Arc<QuotaManager>,
    /// What the quotas were resolved from. Each request has its own client id.
    source: Weak<ClientQuotas>,
    client_id: String,
    quotas: [Option<Quota>; QuotaType::ALL.len()],
    /// A [`Mono`], shared with the connection's earlier throttlers.
    muted_until: Arc<AtomicU64>,
    activity: Activity,
}

pub(super) fn millis(time: Duration) -> i32 {
    i32::try_from(time.as_millis()).unwrap_or(i32::MAX)
}

impl Throttler {
    /// Returns the throttler for a request. That is `previous`, unless the quotas or the client id have changed.
    pub(in crate::kafka) fn resolve(
        previous: Option<Arc<Throttler>>,
        manager: &Arc<QuotaManager>,
        configured: &Arc<ClientQuotas>,
        (user, client_id): (&str, &str),
        activity: &Activity,
    ) -> Arc<Throttler> {
        match previous {
            Some(it) if it.source.as_ptr() == Arc::as_ptr(configured) && it.client_id == client_id => it,
            _ => Arc::new(Throttler {
                manager: Arc::clone(manager),
                source: Arc::downgrade(configured),
                client_id: client_id.to_owned(),
                quotas: QuotaType::ALL.map(|kind| configured.resolve(kind, user, client_id)),
                muted_until: previous.map(|it| Arc::clone(&it.muted_until)).unwrap_or_default(),
                activity: activity.clone(),
            }),
        }
    }

    pub(in crate::kafka) fn has_any_quota(&self) -> bool {
        self.quotas.iter().any(Option::is_some)
    }

    pub(in crate::kafka) fn quota(&self, kind: QuotaType) -> Option<&Quota> {
        self.quotas[kind as usize].as_ref()
    }

    /// The size that a fetch should be limited to. A larger one waits longer than the burst.
    pub(crate) fn max_fetch_bytes(&self) -> i32 {
        let burst = self.manager.burst.as_secs_f64();
        self.quota(QuotaType::Fetch).map_or(i32::MAX, |quota| (quota.value.0 * burst) as i32)
    }

    /// Charges the records of a fetch to `consumer_byte_rate`, if they fit.
    ///
    /// # Errors
    /// The `throttle_time_ms` of a response without records. Nothing is charged. The connection is muted when
    /// the handler returns that response.
    pub(crate) fn try_charge_fetch(&self, bytes: usize) -> Result<(), i32> {
        let Some(quota) = self.quota(QuotaType::Fetch).filter(|_| bytes > 0) else { return Ok(()) };
        self.manager.with_bucket(quota, |bucket| bucket.try_charge(bytes as f64)).map_err(millis)
    }

    /// Charges for work that is done, mutes the connection if necessary, and returns the throttle time.
    pub(super) fn charge(&self, kind: QuotaType, amount: f64) -> Duration {
        let Some(quota) = self.quota(kind) else { return Duration::ZERO };
        let time = self.manager.with_bucket(quota, |bucket| bucket.charge(amount));
        let time = if kind == QuotaType::Request { time.min(self.manager.window) } else { time };
        self.throttle(kind, time);
        time
    }

    /// Mutes the connection, and records why.
    pub(super) fn throttle(&self, kind: QuotaType, time: Duration) {
        let Some(quota) = self.quota(kind).filter(|_| !time.is_zero()) else { return };
        let until = self.manager.clock.mono().after(time.min(self.manager.max_mute));
        self.muted_until.fetch_max(until.0, Ordering::Relaxed);
        self.manager.diagnostics.metrics.quotas.throttled(kind, time);
        self.activity.throttled(quota, time, until);
    }

    /// When the connection may start its next request, if that is in the future.
    pub(in crate::kafka) fn muted_until(&self) -> Option<tokio::time::Instant> {
        let (until, clock) = (Mono(self.muted_until.load(Ordering::Relaxed)), self.manager.clock);
        (until > Mono(0) && until > clock.mono()).then(|| clock.instant(until))
    }
}
