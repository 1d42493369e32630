//! Polls until a condition holds.

use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Polls `condition` for up to `limit`, and returns whether it came true. A single poll that hangs for
/// `limit` counts as false.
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

/// Polls until `unfinished` returns `None`, and then returns true. A `Some` value describes the progress so
/// far. Returns false once that value has stayed the same for `limit`.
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
