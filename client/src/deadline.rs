//! Gives the steps of one call a single deadline.
//!
//! Each step still times out by itself, so that its error can name the last failure. A step takes its timeout
//! from [`remaining`], which subtracts the time that the earlier steps of the same [`one_call`] have taken.

use std::time::Duration;

use tokio::time::{Instant, timeout};

use crate::error::Error;

/// How long closing a consumer may take by default, as in the Java client.
pub(crate) const CLOSE_TIMEOUT: Duration = Duration::from_secs(30);

tokio::task_local! {
    static CALL_STARTED: Instant;
}

/// Runs the steps of a call under one deadline. A call that is nested in another shares the outer deadline.
pub(crate) fn one_call<T>(steps: impl Future<Output = T>) -> impl Future<Output = T> {
    CALL_STARTED.scope(call_started(), Box::pin(steps))
}

/// The start of the current [`one_call`], or the present time outside of one.
pub(crate) fn call_started() -> Instant {
    CALL_STARTED.try_with(|started| *started).unwrap_or_else(|_| Instant::now())
}

/// Returns `limit` minus the time that the current call has taken so far.
pub(crate) fn remaining(limit: Duration) -> Duration {
    limit.saturating_sub(call_started().elapsed())
}

/// Runs a step that has no timeout of its own, and fails once the current call has used up `limit`.
pub(crate) async fn within<T>(
    what: &str,
    limit: Duration,
    step: impl Future<Output = T>,
) -> Result<T, Error> {
    let timed_out = |_| Error::TimedOut { what: what.to_owned(), after: limit, last: None };
    timeout(remaining(limit), step).await.map_err(timed_out)
}
