//! Polls until a condition holds.

use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Returns whether the condition came true in time.
pub(crate) async fn wait_within(limit: Duration, mut condition: impl AsyncFnMut() -> bool) -> bool {
    let deadline = Instant::now() + limit;
    while !timeout(limit, condition()).await.unwrap_or(false) {
        if Instant::now() > deadline {
            return false;
        }
        sleep(POLL_INTERVAL).await;
    }
    true
}

/// Waits until `unfinished` returns `None`. Gives up when it has returned the same progress for `limit`.
pub(crate) async fn wait_while_advancing<T: PartialEq>(
    limit: Duration,
    mut unfinished: impl FnMut() -> Option<T>,
) -> bool {
    let mut last = None;
    let mut advanced_at = Instant::now();
    while let progress @ Some(_) = unfinished() {
        if progress != last {
            last = progress;
            advanced_at = Instant::now();
        } else if advanced_at.elapsed() > limit {
            return false;
        }
        sleep(POLL_INTERVAL).await;
    }
    true
}
