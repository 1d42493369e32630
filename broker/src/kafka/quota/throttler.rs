//! Enforces the quotas of one connection's client.
//!
//! The quotas are looked up once, and again only when the cluster's quotas or the request's client id change.
//! To *charge* is to count usage, which returns a throttle time if the quota is exceeded. To *mute* the
//! connection is to keep it from starting requests for that time.

use std::sync::{Arc, Weak};
use std::time::Duration;

use minikafka_metadata::quota::{ClientQuotas, Quota, QuotaType, Ticket};
use minikafka_model::Mono;
use parking_lot::Mutex;
use tokio::time::timeout_at;

use super::manager::QuotaManager;
use crate::diagnostics::Activity;
use crate::kafka::cluster_view::TopicKey;

/// Charges a client's requests to its quotas, and mutes its connection.
#[derive(Debug)]
pub(crate) struct Throttler {
    manager: Arc<QuotaManager>,
    /// The cluster's quotas when `quotas` was resolved. It is only compared by address, to notice a change.
    source: Weak<ClientQuotas>,
    user: String,
    /// The client id for which `quotas` was resolved. Each request has its own, so it can change on a
    /// connection.
    client_id: String,
    /// Indexed by [`QuotaType`].
    quotas: [Option<Quota>; QuotaType::ALL.len()],
    connection: Arc<ConnectionState>,
    activity: Activity,
}

/// What a connection keeps when its throttler is replaced.
#[derive(Debug, Default)]
struct ConnectionState {
    /// The throttle times that may still be running. They overlap, and do not add up.
    mutes: Mutex<Vec<Mute>>,
    /// This connection's place in the queue that forms when a shared quota refuses fetches.
    ticket: Ticket,
    /// See [`Throttler::next_partition`].
    next_partition: Mutex<Option<(TopicKey, i32)>>,
}

/// A running throttle time. It is in force only while the quota that caused it applies to the client.
#[derive(Debug)]
struct Mute {
    quota: Quota,
    client_id: String,
    since: Mono,
    until: Mono,
}

#[derive(Debug, thiserror::Error)]
#[error("muted by a quota for {} ms", .0.as_millis())]
pub(super) struct MutedTooLong(Duration);

fn millis(time: Duration) -> i32 {
    i32::try_from(time.as_millis()).unwrap_or(i32::MAX)
}

impl Throttler {
    /// Returns the throttler for a request. That is `previous`, unless the quotas or the client id have
    /// changed.
    pub(in crate::kafka) fn resolve(
        previous: Option<Arc<Throttler>>,
        manager: &Arc<QuotaManager>,
        configured: &Arc<ClientQuotas>,
        user: &str,
        client_id: &str,
        activity: &Activity,
    ) -> Arc<Throttler> {
        match previous {
            Some(previous) if previous.is_resolved_from(configured, client_id) => previous,
            _ => Arc::new(Throttler {
                manager: Arc::clone(manager),
                source: Arc::downgrade(configured),
                user: user.to_owned(),
                client_id: client_id.to_owned(),
                quotas: QuotaType::ALL.map(|kind| configured.resolve(kind, user, client_id)),
                connection: previous.map(|previous| Arc::clone(&previous.connection)).unwrap_or_default(),
                activity: activity.clone(),
            }),
        }
    }

    /// Whether this throttler is still valid for these quotas and this client id. The user needs no check,
    /// because it never changes after a connection's handshakes.
    fn is_resolved_from(&self, configured: &Arc<ClientQuotas>, client_id: &str) -> bool {
        self.source.as_ptr() == Arc::as_ptr(configured) && self.client_id == client_id
    }

    pub(in crate::kafka) fn has_any_quota(&self) -> bool {
        self.quotas.iter().any(Option::is_some)
    }

    pub(in crate::kafka) fn quota(&self, kind: QuotaType) -> Option<&Quota> {
        self.quotas[kind as usize].as_ref()
    }

    /// Returns the size limit for a fetch, which is the most that an idle client may read at once. That is
    /// ten seconds of `consumer_byte_rate` with the default window.
    pub(crate) fn max_fetch_bytes(&self) -> i32 {
        let burst = self.manager.config.burst().as_secs_f64();
        self.quota(QuotaType::Fetch).map_or(i32::MAX, |quota| (quota.value.0 * burst) as i32)
    }

    /// The first partition whose records did not fit into the last fetch without a session.
    pub(crate) fn next_partition(&self) -> &Mutex<Option<(TopicKey, i32)>> {
        &self.connection.next_partition
    }

    /// Charges the records of a fetch to `consumer_byte_rate`, if they fit.
    ///
    /// # Errors
    /// If the records do not fit, charges nothing and returns the `throttle_time_ms` for a response without
    /// records. The connection is muted when the handler returns that response.
    pub(crate) fn try_charge_fetch(&self, bytes: usize) -> Result<(), i32> {
        let Some(quota) = self.quota(QuotaType::Fetch) else { return Ok(()) };
        self.manager
            .with_window(quota, |window| window.try_charge(bytes as f64, &self.connection.ticket))
            .map_err(millis)
    }

    /// Charges completed work, and returns the `throttle_time_ms`. After charging fetched bytes, the handler
    /// puts that time in its response, and `meter.rs` then mutes the connection.
    pub(crate) fn charge(&self, kind: QuotaType, amount: f64) -> i32 {
        let Some(quota) = self.quota(kind) else { return 0 };
        let time = self.manager.with_window(quota, |window| window.charge(amount));
        // Request time is wall-clock time, so it includes any pause of the broker process. Capping its
        // throttle time at one sample keeps such a pause from stalling the client for long.
        millis(if kind == QuotaType::Request { time.min(self.manager.config.sample_length) } else { time })
    }

    /// Mutes the connection, and records why. Does nothing if the time is 0 or the client has no such quota.
    pub(super) fn throttle(&self, kind: QuotaType, throttle_time_ms: i32) {
        let time = Duration::from_millis(u64::try_from(throttle_time_ms).unwrap_or(0));
        let Some(quota) = self.quota(kind) else { return };
        if time.is_zero() {
            return;
        }

        let since = self.manager.clock.mono();
        let mute =
            Mute { quota: quota.clone(), client_id: self.client_id.clone(), since, until: since.after(time) };
        self.connection.mutes.lock().push(mute);

        self.manager.diagnostics.metrics.quotas.throttled(kind, time);
        self.activity.throttled(quota, time, since.after(time.min(self.manager.max_mute)));
    }

    /// Whether the connection must wait before it starts its next request.
    pub(in crate::kafka) fn is_muted(&self) -> bool {
        self.longest_mute().is_some()
    }

    /// Waits until each throttle time has passed, or its quota has changed.
    ///
    /// # Errors
    /// Fails once the connection has been muted for `connections.max.idle.ms`. It must then close.
    pub(super) async fn unmuted(&self) -> Result<(), MutedTooLong> {
        let QuotaManager { clock, metadata, max_mute, .. } = &*self.manager;
        loop {
            // Created before the check, so that a change right after it is not missed.
            let changed = metadata.client_quotas_changed();
            let Some((since, until)) = self.longest_mute() else { return Ok(()) };

            let idle_deadline = since.after(*max_mute);
            let has_timed_out = timeout_at(clock.instant(until.min(idle_deadline)), changed).await.is_err();
            if has_timed_out && until > idle_deadline {
                return Err(MutedTooLong(*max_mute));
            }
        }
    }

    /// Forgets the mutes that no longer apply, and returns the start and end of the one that ends last.
    fn longest_mute(&self) -> Option<(Mono, Mono)> {
        let mut mutes = self.connection.mutes.lock();
        mutes.retain(|Mute { quota, client_id, until, .. }| {
            if *until <= self.manager.clock.mono() {
                return false;
            }

            let current =
                self.manager.metadata.load().client_quotas().resolve(quota.kind, &self.user, client_id);
            let applies = current.as_ref() == Some(quota);
            if !applies {
                self.activity.quota_changed(quota.kind);
            }
            applies
        });

        mutes.iter().max_by_key(|mute| mute.until).map(|mute| (mute.since, mute.until))
    }
}
