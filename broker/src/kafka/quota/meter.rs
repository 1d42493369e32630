//! Measures a request of any API, and writes the throttle time into its response.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::{Duration, Instant};

use minikafka_metadata::quota::QuotaType;
use minikafka_wire::{ApiKey, Frame};

use super::throttler::{Throttler, millis};
use crate::kafka::handlers::produce::Begun;
use crate::kafka::offload::Offload;
use crate::kafka::reply::{CloseReason, Reply};

/// Runs `handle` for a request of `size` bytes from a client that has a quota.
pub(in crate::kafka) fn metered(
    throttler: Arc<Throttler>,
    (api, size): (ApiKey, usize),
    offload: Offload,
    handle: impl FnOnce() -> Result<Begun, CloseReason>,
) -> Result<Begun, CloseReason> {
    let started = Instant::now();
    let begun = handle()?;
    let throttle_time = if api == ApiKey::Produce {
        throttler.charge(QuotaType::Produce, size as f64)
    } else {
        Duration::ZERO
    };
    let reply = match begun {
        Begun::Produce(_) if throttle_time.is_zero() && throttler.quota(QuotaType::Request).is_none() => {
            return Ok(begun);
        }
        // Deferred, because the requests that the connection has gathered must append first.
        Begun::Produce(appends) => Reply::Deferred(Box::pin(async move { appends.start(&offload) })),
        Begun::Reply(reply) => reply,
    };
    Ok(Meter { throttler, api, busy: started.elapsed(), throttle_time }.follow(reply).into())
}

struct Meter {
    throttler: Arc<Throttler>,
    api: ApiKey,
    /// The time spent on the request, without its waits.
    busy: Duration,
    throttle_time: Duration,
}

impl Meter {
    fn follow(mut self, reply: Reply) -> Reply {
        match reply {
            Reply::Now(frame) => Reply::Now(self.finish(frame)),
            Reply::Later(response) => Reply::Later(Box::pin(async move {
                let frame = self.time(response).await?;
                Ok(self.finish(frame))
            })),
            Reply::Deferred(rest) => Reply::Deferred(Box::pin(async move {
                let reply = self.time(rest).await?;
                Ok(self.follow(reply))
            })),
            // As in Kafka, `request_percentage` does not apply to acks=0.
            Reply::Nothing => Reply::Nothing,
        }
    }

    async fn time<F: Future + Unpin>(&mut self, mut work: F) -> F::Output {
        poll_fn(|context| {
            let started = Instant::now();
            let polled = std::pin::Pin::new(&mut work).poll(context);
            self.busy += started.elapsed();
            polled
        })
        .await
    }

    fn finish(self, mut frame: Frame) -> Frame {
        // Only the handler knows the size of a fetch, and only the controller knows the mutations.
        let stated = Duration::from_millis(u64::try_from(frame.throttle_time_ms()).unwrap_or(0));
        let kind = match self.api {
            ApiKey::CreateTopics | ApiKey::CreatePartitions | ApiKey::DeleteTopics => {
                QuotaType::ControllerMutation
            }
            _ => QuotaType::Fetch,
        };
        self.throttler.throttle(kind, stated);
        let for_time = self.throttler.charge(QuotaType::Request, self.busy.as_secs_f64() * 100.0);
        let longest = for_time.max(self.throttle_time);
        if longest > stated {
            frame.set_throttle_time_ms(millis(longest));
        }
        frame
    }
}
