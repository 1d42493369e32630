//! Sends the response body of a gRPC call, subject to HTTP/2 flow control.

use std::future::poll_fn;

use h2::{Reason, SendStream};
use minikafka_wire::Frame;

/// Waits until the peer can take more data, and then queues `data`. Its parts are sent with one vectored
/// write.
pub(super) async fn send(body: &mut SendStream<Frame>, data: Frame) -> Result<(), h2::Error> {
    // One byte of capacity is enough to proceed, because h2 buffers what exceeds the window.
    body.reserve_capacity(1);
    while body.capacity() == 0 {
        poll_fn(|context| body.poll_capacity(context)).await.ok_or(Reason::CANCEL)??;
    }
    // `false` keeps the HTTP/2 stream open.
    body.send_data(data, false)
}
