//! Measures a request of any API, and writes the throttle time into its response.
//!
//! Each quota is charged where its amount is known:
//!
//! | Quota | Charged |
//! |---|---|
//! | `producer_byte_rate` | Here, before the append |
//! | `request_percentage` | Here, when the response is ready |
//! | `consumer_byte_rate` | By the fetch handlers, which state the throttle time in their response |
//! | `controller_mutation_rate` | By the controller, whose throttle time the handler puts in its response |
//!
//! Whichever quota is exceeded, this module mutes the connection.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::{Duration, Instant};

use minikafka_metadata::quota::QuotaType;
use minikafka_wire::{ApiKey, Frame};

use super::throttler::Throttler;
use crate::kafka::handlers::produce::HandlerOutput;
use crate::kafka::offload::Offload;
use crate::kafka::reply::{CloseReason, Reply};

/// Runs `handle` for a request of `size` bytes from a client that has a quota.
pub(in crate::kafka) fn metered(
    throttler: Arc<Throttler>,
    api: ApiKey,
    size: usize,
    offload: Offload,
    handle: impl FnOnce() -> Result<HandlerOutput, CloseReason>,
) -> Result<HandlerOutput, CloseReason> {
    let started = Instant::now();
    let output = handle()?;

    let produce_ms =
        if api == ApiKey::Produce { throttler.charge(QuotaType::Produce, size as f64) } else { 0 };
    throttler.throttle(QuotaType::Produce, produce_ms);

    let reply = match output {
        // The client is not throttled and has no `request_percentage` quota, so its reply needs no wrapper.
        // Returning it unchanged lets the connection combine its appends with those of other requests.
        HandlerOutput::Produce(_) if produce_ms == 0 && throttler.quota(QuotaType::Request).is_none() => {
            return Ok(output);
        }
        // The connection may hold earlier Produce requests that have not appended yet. Deferring this one
        // lets them go first.
        HandlerOutput::Produce(appends) => Reply::Deferred(Box::pin(async move { appends.start(&offload) })),
        HandlerOutput::Reply(reply) => reply,
    };

    let meter = Meter { throttler, api, busy: started.elapsed(), produce_ms };
    Ok(meter.wrap_reply(reply).into())
}

/// The measurement of one request.
struct Meter {
    throttler: Arc<Throttler>,
    api: ApiKey,
    /// The time spent on the request, without its waits.
    busy: Duration,
    /// The throttle time for `producer_byte_rate`.
    produce_ms: i32,
}

impl Meter {
    /// Wraps a reply, so that its remaining work is timed and its response goes through [`Meter::finish`].
    fn wrap_reply(mut self, reply: Reply) -> Reply {
        match reply {
            Reply::Now(frame) => Reply::Now(self.finish(frame)),
            Reply::Later(response) => Reply::Later(Box::pin(async move {
                let frame = self.time(response).await?;
                Ok(self.finish(frame))
            })),
            Reply::Deferred(rest) => Reply::Deferred(Box::pin(async move {
                let reply = self.time(rest).await?;
                Ok(self.wrap_reply(reply))
            })),
            // As in Kafka, `request_percentage` does not apply to acks=0.
            Reply::Nothing => Reply::Nothing,
        }
    }

    /// Awaits `work`, and adds only the time inside its polls to `busy`.
    async fn time<F: Future + Unpin>(&mut self, mut work: F) -> F::Output {
        poll_fn(|context| {
            let started = Instant::now();
            let polled = std::pin::Pin::new(&mut work).poll(context);
            self.busy += started.elapsed();
            polled
        })
        .await
    }

    /// Charges the request's time, mutes the connection if a quota is exceeded, and puts the longest throttle
    /// time in the response.
    fn finish(self, mut frame: Frame) -> Frame {
        // The handler may have put a throttle time into the response already: for `consumer_byte_rate` in a
        // fetch, or the controller's for `controller_mutation_rate`. Mute the connection for that time too.
        let handler_throttle_ms = frame.throttle_time_ms();
        let kind = match self.api {
            ApiKey::CreateTopics | ApiKey::CreatePartitions | ApiKey::DeleteTopics => {
                QuotaType::ControllerMutation
            }
            _ => QuotaType::Fetch,
        };
        self.throttler.throttle(kind, handler_throttle_ms);

        // `request_percentage` is in percent of one thread, so a busy second costs 100.
        let request_ms = self.throttler.charge(QuotaType::Request, self.busy.as_secs_f64() * 100.0);
        self.throttler.throttle(QuotaType::Request, request_ms);

        let longest_ms = request_ms.max(self.produce_ms);
        if longest_ms > handler_throttle_ms {
            frame.set_throttle_time_ms(longest_ms);
        }
        frame
    }
}
