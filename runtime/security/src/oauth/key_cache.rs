//! Caches an identity provider's public keys (its JWKS), and refreshes them so that it can rotate them.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::RwLock;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::error::TokenError;
use super::jwks::Jwks;
use super::jwt::Jwt;
use crate::endpoint::Endpoint;
use crate::error::EndpointError;

/// A token with an unknown key causes an early refresh, but no sooner than this after the previous one.
/// Anyone can send such a token, and could otherwise make the broker flood the provider.
const MIN_REFRESH_INTERVAL: Duration = Duration::from_secs(5);
/// How long a starting broker waits for the first attempt to load the keys.
const START_TIMEOUT: Duration = Duration::from_secs(5);
const NO_USABLE_KEY: &str =
    "it has no usable signing key; expected RSA of at least 2048 bits, P-256, P-384, P-521 or Ed25519";

/// When the keys are loaded again: every `refresh`, and after a failure with a `backoff` that doubles up to
/// `max_backoff`.
pub(super) struct Schedule {
    pub(super) refresh: Duration,
    pub(super) backoff: Duration,
    pub(super) max_backoff: Duration,
}

pub(super) struct KeyCache {
    endpoint: Endpoint,
    schedule: Schedule,
    /// The latest keys, or why there have never been any.
    keys: RwLock<Result<Jwks, String>>,
    /// Is notified after each attempt to load the keys.
    attempted: Notify,
    /// Is notified when no known key verifies a token, which brings the next refresh forward.
    key_missed: Notify,
}

impl KeyCache {
    /// Creates the cache. A `file:` URL is read at once and must have a usable key. Other URLs are read after
    /// [`KeyCache::start`], so that a provider that is down does not stop the broker.
    pub(super) fn new(endpoint: Endpoint, schedule: Schedule) -> Result<KeyCache, EndpointError> {
        let keys = match endpoint.read_file().transpose()?.map(|json| Jwks::parse(&json)) {
            Some(Ok(keys)) if keys.is_empty() => return Err(endpoint.error(NO_USABLE_KEY, false)),
            Some(parsed) => Ok(parsed.map_err(|problem| endpoint.error(problem, false))?),
            None => Err(format!("{} has not responded yet", endpoint.url)),
        };
        let attempted = Notify::new();
        let key_missed = Notify::new();
        Ok(KeyCache { endpoint, schedule, keys: RwLock::new(keys), attempted, key_missed })
    }

    /// Spawns the refresh task, and waits for its first attempt.
    pub(super) async fn start(self: &Arc<Self>) {
        tokio::spawn(Arc::clone(self).refresh());
        timeout(START_TIMEOUT, self.attempted.notified()).await.ok();
    }

    pub(super) fn verify(&self, token: &Jwt<'_>) -> Result<(), TokenError> {
        let result = match &*self.keys.read() {
            Ok(keys) => keys.verify(token, &self.endpoint.url),
            Err(reason) => Err(TokenError::NoKeys(reason.clone())),
        };
        if let Err(TokenError::UnknownKey { .. } | TokenError::Signature(_)) = result {
            self.key_missed.notify_one();
        }
        result
    }

    /// Refreshes the keys forever, and logs each outcome that differs from the previous one.
    async fn refresh(self: Arc<Self>) {
        let mut backoff = self.schedule.backoff;
        let mut logged = None;
        loop {
            let outcome = self.load().await;
            self.attempted.notify_one();
            if logged.as_ref() != Some(&outcome) {
                match &outcome {
                    Ok(Some(ids)) => tracing::info!("loaded the OAuth keys {ids} from {}", self.endpoint.url),
                    Ok(None) => tracing::warn!("{}: {NO_USABLE_KEY}", self.endpoint.url),
                    Err(error) => tracing::warn!("cannot load the OAuth keys, and will try again: {error}"),
                }
            }
            let has_failed = outcome.is_err();
            logged = Some(outcome);

            if has_failed {
                sleep(backoff.min(self.schedule.max_backoff)).await;
                backoff = backoff.saturating_mul(2);
                continue;
            }
            backoff = self.schedule.backoff;
            // Wait for the next scheduled refresh, or until a token shows that the keys may have been
            // rotated.
            let missed = async {
                sleep(MIN_REFRESH_INTERVAL).await;
                self.key_missed.notified().await;
            };
            timeout(self.schedule.refresh, missed).await.ok();
        }
    }

    /// Fetches the keys and replaces the cached ones. Returns the ids of the new keys, if there are any.
    /// After an error, the old keys stay.
    async fn load(&self) -> Result<Option<String>, EndpointError> {
        let json = self.endpoint.read(None).await;
        let loaded = json.and_then(|json| Jwks::parse(&json).map_err(|it| self.endpoint.error(it, false)));
        let mut keys = self.keys.write();
        match loaded {
            Ok(loaded) => {
                let ids = (!loaded.is_empty()).then(|| loaded.ids());
                *keys = Ok(loaded);
                Ok(ids)
            }
            Err(error) => {
                if keys.is_err() {
                    *keys = Err(error.to_string());
                }
                Err(error)
            }
        }
    }
}
