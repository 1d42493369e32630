//! The timeout for opening a diagnostics connection, which gives a slow node more time than a silent one.
//!
//! Connecting takes several round trips, called steps here. With 500 ms per step, a node that shows no sign
//! of life is given up after about 500 ms. A node that has completed the TLS handshake by then gets 1500 ms
//! in total, so that a busy or distant node is not reported as down. The call itself has its own timeout.

use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::time::{Instant, timeout};

/// The number of steps that are allowed once the node has responded.
const STEPS: u32 = 3;
/// The extra wait after a timeout without a TCP connection. A caller that is starved of CPU may see its timer
/// fire before it sees the connection.
const CONNECT_GRACE: Duration = Duration::from_millis(50);

/// Tracks the signs of life from one node, and derives the time limit from them.
#[derive(Debug)]
pub(crate) struct ResponseTimeout {
    /// The time allowed for one round trip.
    step: Duration,
    was_accepted: AtomicBool,
    has_responded: AtomicBool,
}

impl ResponseTimeout {
    pub(crate) fn new(step: Duration) -> ResponseTimeout {
        ResponseTimeout { step, was_accepted: AtomicBool::new(false), has_responded: AtomicBool::new(false) }
    }

    /// Records that a TCP connection was made. The process then exists, and the network to it works.
    pub(crate) fn on_accepted(&self) {
        self.was_accepted.store(true, Ordering::Relaxed);
    }

    pub(crate) fn was_accepted(&self) -> bool {
        self.was_accepted.load(Ordering::Relaxed)
    }

    /// Records that the node's process runs. A TCP connection does not show that, because the kernel also
    /// accepts connections for a paused process.
    pub(crate) fn on_response(&self) {
        self.has_responded.store(true, Ordering::Relaxed);
    }

    /// Waits for `query`. On a timeout, the error is the time limit that was exceeded.
    pub(crate) async fn run<T>(&self, query: impl Future<Output = T>) -> Result<T, Duration> {
        let mut query = pin!(query);
        match timeout(self.step, &mut query).await {
            Ok(output) => Ok(output),
            Err(_) if self.has_responded.load(Ordering::Relaxed) => {
                timeout((STEPS - 1) * self.step, query).await.map_err(|_| STEPS * self.step)
            }
            Err(_) if !self.was_accepted() => timeout(CONNECT_GRACE, query).await.map_err(|_| self.step),
            Err(_) => Err(self.step),
        }
    }
}

/// Runs `query`, and repeats it once if it fails much later than its timeout allows.
///
/// A [`ResponseTimeout`] expires after at most [`STEPS`] steps. If the failure arrives more than a further
/// step later, this process must have been paused, so the failure says nothing about the queried node.
pub(crate) async fn repeat_after_pause<T, E, F>(step: Duration, query: impl Fn() -> F) -> Result<T, E>
where
    F: Future<Output = Result<T, E>>,
{
    let started = Instant::now();
    let was_paused = || started.elapsed() > (STEPS + 1) * step;
    match query().await {
        Err(_) if was_paused() => {}
        result => return result,
    }
    query().await
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_node_that_has_responded_gets_more_time() {
        let ms = Duration::from_millis;
        for (steps, expected, elapsed) in [
            ([10, 10, 10], Ok(()), 30),
            ([400, 400, 400], Ok(()), 1200),
            ([600, 0, 0], Err(ms(500)), 500),
            ([10, 10, 9000], Err(ms(1500)), 1500),
        ] {
            let limit = ResponseTimeout::new(ms(500));
            limit.on_accepted();
            let started = Instant::now();
            let query = async {
                for step in steps {
                    sleep(ms(step)).await;
                    limit.on_response();
                }
            };
            assert_eq!(limit.run(query).await, expected, "{steps:?}");
            assert_eq!(started.elapsed(), ms(elapsed), "{steps:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_caller_that_was_paused_queries_again() {
        let ms = Duration::from_millis;
        for (fails_after, attempts) in [(500, 1), (1500, 1), (3000, 2)] {
            let attempt = Cell::new(0);
            let query = || async {
                attempt.set(attempt.get() + 1);
                sleep(ms(fails_after)).await;
                Err::<(), _>(attempt.get())
            };
            assert_eq!(repeat_after_pause(ms(500), query).await, Err(attempts), "{fails_after} ms");
        }
    }
}
