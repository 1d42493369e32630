//! A timeout that tells a silent node from a slow one.

use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::time::timeout;

/// The round trips of a query on a new connection: the TLS handshake, the identity check and the call.
const STEPS: u32 = 3;

/// Gives up on a silent node after one step's time. A node that has responded gets that time for each step, so
/// that a busy or distant one is not reported as down.
pub(crate) struct ResponseTimeout {
    step: Duration,
    has_responded: AtomicBool,
}

impl ResponseTimeout {
    pub(crate) fn new(step: Duration) -> ResponseTimeout {
        ResponseTimeout { step, has_responded: AtomicBool::new(false) }
    }

    /// Records that the process runs. A TCP connection does not show that: the kernel accepts it for a paused one.
    pub(crate) fn on_response(&self) {
        self.has_responded.store(true, Ordering::Relaxed);
    }

    /// The error is the time that has passed.
    pub(crate) async fn run<T>(&self, query: impl Future<Output = T>) -> Result<T, Duration> {
        let mut query = pin!(query);
        match timeout(self.step, &mut query).await {
            Ok(output) => Ok(output),
            Err(_) if self.has_responded.load(Ordering::Relaxed) => {
                timeout((STEPS - 1) * self.step, query).await.map_err(|_| STEPS * self.step)
            }
            Err(_) => Err(self.step),
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::{Instant, sleep};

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
}
