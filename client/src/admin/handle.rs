//! The admin client and the retry loop of its calls.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use minikafka_model::ErrorCode;

use crate::backoff::Backoff;
use crate::config::IsolationLevel;
use crate::connection::{Connection, Lane, Request};
use crate::deadline::call_started;
use crate::error::Error;
use crate::metadata::{ClusterView, METADATA_PROPAGATION};
use crate::shared::Shared;

/// An admin client that inspects and changes the cluster. Cheap to clone.
#[derive(Clone)]
pub struct Admin {
    pub(super) shared: Arc<Shared>,
    pub(super) isolation: IsolationLevel,
}

impl std::fmt::Debug for Admin {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Admin").finish_non_exhaustive()
    }
}

/// The timeout of the first attempt of a read-only call; it doubles with each retry. It is short because a
/// paused broker accepts connections but never responds.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(3);

/// Which failures are retried.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RetryPolicy {
    /// A read-only call retries every retriable error.
    ReadOnly,
    /// A mutating call is retried only if it certainly had no effect.
    Mutating,
}

impl RetryPolicy {
    fn lane(self) -> Lane {
        match self {
            RetryPolicy::ReadOnly => Lane::Control,
            RetryPolicy::Mutating => Lane::Admin,
        }
    }
}

impl Admin {
    pub(crate) fn new(shared: Arc<Shared>) -> Admin {
        Admin { isolation: shared.config.isolation_level, shared }
    }

    /// Returns an admin client that looks offsets up at this level, instead of at `isolation.level`.
    #[must_use]
    pub fn with_isolation(&self, isolation: IsolationLevel) -> Admin {
        Admin { shared: self.shared.clone(), isolation }
    }

    /// Connects to the broker that the metadata names as controller. This is for clusters with ZooKeeper,
    /// whose other brokers do not forward admin requests.
    async fn controller(&self, lane: Lane) -> Result<Arc<Connection>, Error> {
        let cache = &self.shared.metadata_cache;
        let response = cache.metadata(Some(Vec::new()), false).await.unwrap_or_default();
        let view = ClusterView::from_wire(&response);
        match view.controller.and_then(|id| view.brokers.get(&id)) {
            Some(broker) => self.shared.pool.broker(broker.id, &broker.address, lane).await,
            None => self.any(lane).await,
        }
    }

    async fn any(&self, lane: Lane) -> Result<Arc<Connection>, Error> {
        let cache = &self.shared.metadata_cache;
        if lane == Lane::Admin { cache.any_for_admin().await } else { cache.any().await }
    }

    /// Like [`Admin::any_broker`], for a request that is the same in every attempt.
    pub(super) async fn call_any<R: Request>(
        &self,
        what: &str,
        policy: RetryPolicy,
        request: &R,
    ) -> Result<R::Response, Error> {
        self.any_broker(what, policy, |connection, left| async move { connection.call(request, left).await })
            .await
    }

    /// Sends a request to any broker, with retries for up to `default.api.timeout.ms`. `call` receives the
    /// connection and the timeout of the attempt. `what` names the operation in a timeout error.
    pub(super) async fn any_broker<T, F>(
        &self,
        what: &str,
        policy: RetryPolicy,
        mut call: impl FnMut(Arc<Connection>, Duration) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let config = &self.shared.config;
        let limit = config.default_api_timeout;
        let begun = call_started();
        let backoff = Backoff::new(config.retry_backoff, config.retry_backoff_max);
        let timed_out = |last: Option<Error>| Error::TimedOut {
            what: what.to_owned(),
            after: limit,
            last: last.map(Box::new),
        };

        let mut failures = 0;
        let mut last: Option<Error> = None;
        loop {
            let left = limit.saturating_sub(begun.elapsed());
            let attempt_timeout = match policy {
                RetryPolicy::ReadOnly => {
                    left.min(ATTEMPT_TIMEOUT * 2_u32.saturating_pow(failures)).min(config.request_timeout)
                }
                RetryPolicy::Mutating => left,
            };
            let attempt = async {
                let connection = match last.as_ref().and_then(Error::kafka_code) {
                    Some(ErrorCode::NotController) => self.controller(policy.lane()).await?,
                    _ => self.any(policy.lane()).await?,
                };
                call(connection, attempt_timeout).await
            };

            match tokio::time::timeout(left, attempt).await {
                // A result that arrives at the deadline counts as a timeout. The broker, the connection and
                // this loop each have a timer with that deadline, and the outcome must not depend on which
                // fires first.
                Ok(late) if begun.elapsed() >= limit => last = late.err().or(last),
                Ok(Ok(value)) => return Ok(value),
                Ok(Err(error)) if !may_retry(policy, &error, begun.elapsed()) => return Err(error),
                Ok(Err(error)) => last = Some(error),
                Err(_) => return Err(timed_out(last)),
            }

            let pause = backoff.pause(failures);
            failures += 1;
            if begun.elapsed() + pause >= limit {
                return Err(timed_out(last));
            }
            tokio::time::sleep(pause).await;
        }
    }
}

pub(super) fn owned_names(names: impl IntoIterator<Item = impl AsRef<str>>) -> Vec<String> {
    names.into_iter().map(|name| name.as_ref().to_owned()).collect()
}

/// Converts a timeout to the protocol's milliseconds, rounding up so that the broker never gives up first.
pub(crate) fn millis(limit: Duration) -> i32 {
    i32::try_from(limit.as_nanos().div_ceil(1_000_000)).unwrap_or(i32::MAX)
}

/// Whether a call is tried again after `error`. A read-only call retries an unknown topic only briefly, for
/// as long as a new topic may take to reach all brokers.
fn may_retry(policy: RetryPolicy, error: &Error, elapsed: Duration) -> bool {
    match policy {
        RetryPolicy::ReadOnly if error.kafka_code() == Some(ErrorCode::UnknownTopicOrPartition) => {
            elapsed < METADATA_PROPAGATION
        }
        RetryPolicy::ReadOnly => error.is_retriable(),
        RetryPolicy::Mutating => {
            matches!(error, Error::Unreachable { .. })
                || matches!(error, Error::Broker { error, .. } if error.code == ErrorCode::NotController)
        }
    }
}
