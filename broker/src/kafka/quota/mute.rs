//! Holds back the next request of a muted connection. A connection is muted while the throttle time for an
//! exceeded quota runs.

use std::io;
use std::pin::pin;

use bytes::Bytes;
use minikafka_wire::produce::ProduceRequest;
use minikafka_wire::{ApiKey, RequestFrame};
use tokio::io::AsyncRead;

use super::throttler::{MutedTooLong, Throttler};
use crate::kafka::frame_reader::{FrameEnd, FrameReader};
use crate::kafka::item_limit::MAX_DECODED_OVERHEAD;

/// Waits until `request` may start.
///
/// If the client disconnects meanwhile, its write is dropped. The client has timed out and will resend the
/// write, so keeping it would store the records a second time, behind newer ones. A write with acks=0 is
/// kept: its client may disconnect right after sending, and never retries.
pub(in crate::kafka) async fn hold(
    request: &Bytes,
    throttler: &Throttler,
    frames: &mut FrameReader<impl AsyncRead + Unpin>,
) -> Result<(), FrameEnd> {
    let mut unmuted = pin!(throttler.unmuted());
    let result = tokio::select! {
        biased;
        end = frames.closed() => {
            if is_write_with_response(request) {
                return Err(end);
            }
            unmuted.await
        }
        result = &mut unmuted => result,
    };

    // The listener logs a `TimedOut` error as the expiry of `connections.max.idle.ms`.
    result.map_err(|error: MutedTooLong| io::Error::new(io::ErrorKind::TimedOut, error).into())
}

/// Whether this is a Produce request with `acks` other than 0.
fn is_write_with_response(request: &Bytes) -> bool {
    RequestFrame::parse(request.clone()).is_ok_and(|frame| {
        frame.key == ApiKey::Produce
            && frame
                .decode_within::<ProduceRequest>(MAX_DECODED_OVERHEAD)
                .is_ok_and(|produce| produce.acks != 0)
    })
}
