//! The admin client and the retry loop of its calls.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use minikafka_model::ErrorCode;
use tokio::time::Instant;

use crate::backoff::Backoff;
use crate::connection::Connection;
use crate::error::Error;
use crate::shared::Shared;

/// Asks and changes the cluster. Cheap to clone.
#[derive(Clone)]
pub struct Admin {
    pub(super) shared: Arc<Shared>,
}

impl std::fmt::Debug for Admin {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Admin").finish_non_exhaustive()
    }
}

/// How long the first broker may take to answer a question before another is asked: a paused process takes connections, but never
/// answers. Each further one has twice as long.
const PATIENCE: Duration = Duration::from_secs(3);

/// A broker may not have heard of a new topic yet. Later than this it certainly has, and the topic is not there.
pub(super) const NEWS_TRAVELS: Duration = Duration::from_secs(1);

/// Which failures are tried again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Repeat {
    /// The call changes nothing: every failure that may pass.
    Question,
    /// The call changes something: only what certainly was not begun.
    Command,
}

impl Admin {
    pub(crate) fn new(shared: Arc<Shared>) -> Admin {
        Admin { shared }
    }

    /// Calls any broker, again and again while failures may pass, for at most `default.api.timeout.ms`. The closure is given the
    /// connection and the time that is left.
    pub(super) async fn any_broker<T, F>(
        &self,
        what: &str,
        repeat: Repeat,
        mut call: impl FnMut(Arc<Connection>, Duration) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let config = &self.shared.config;
        let (limit, begun) = (config.default_api_timeout, Instant::now());
        let backoff = Backoff::new(config.retry_backoff, config.retry_backoff_max);
        let mut failures = 0;
        let mut last: Option<Error> = None;
        loop {
            let left = limit.saturating_sub(begun.elapsed());
            let patience = match repeat {
                Repeat::Question => {
                    left.min(PATIENCE * 2_u32.saturating_pow(failures)).min(config.request_timeout)
                }
                Repeat::Command => left,
            };
            let one = async {
                let connection = self.shared.keeper.any().await?;
                call(connection, patience).await
            };
            match tokio::time::timeout(left, one).await {
                Ok(Ok(value)) => return Ok(value),
                Ok(Err(error)) if !may_repeat(repeat, &error, begun.elapsed()) => return Err(error),
                Ok(Err(error)) => last = Some(error),
                Err(_) => {
                    let last = last.map(Box::new);
                    return Err(Error::TimedOut { what: what.to_owned(), after: limit, last });
                }
            }
            let pause = backoff.pause(failures);
            failures += 1;
            if begun.elapsed() + pause >= limit {
                let last = last.map(Box::new);
                return Err(Error::TimedOut { what: what.to_owned(), after: limit, last });
            }
            tokio::time::sleep(pause).await;
        }
    }
}

/// A time limit on the wire.
pub(super) fn millis(limit: Duration) -> i32 {
    i32::try_from(limit.as_millis()).unwrap_or(i32::MAX)
}

fn may_repeat(repeat: Repeat, error: &Error, so_far: Duration) -> bool {
    match repeat {
        Repeat::Question if error.kafka_code() == Some(ErrorCode::UnknownTopicOrPartition) => {
            so_far < NEWS_TRAVELS
        }
        Repeat::Question => error.is_retriable(),
        Repeat::Command => {
            matches!(error, Error::Unreachable { .. })
                || matches!(error, Error::Broker { error, .. } if error.code == ErrorCode::NotController)
        }
    }
}
