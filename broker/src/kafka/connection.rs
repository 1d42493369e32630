//! Serves one client connection.
//!
//! Requests start in arrival order, and each finishes its synchronous part, such as an append, before the
//! next starts. A request may start while earlier ones still wait, for example for their followers. Produce
//! requests (*writes*) overlap only with each other, and `WriteWindow` limits how many are in flight.
//! Responses are sent in request order.
//!
//! ```text
//! Produce 1   append ──── waits for followers ──── respond
//! Produce 2          append ──── waits ─────────────────── respond
//! Metadata           (not admitted while a write is unfinished)    handle, respond
//! ```
//!
//! Produce requests that have arrived together are *gathered*: their appends are put off until no further
//! request is ready, so that their batches for the same partition go into one disk write.
//!
//! A connection that exceeds a quota is *muted*: it starts no request until its throttle time has passed.
//!
//! One task both reads and writes. So every wait here goes through the [`ResponseWriter`], which sends
//! responses meanwhile.

use std::convert::Infallible;
use std::io;
use std::pin::pin;
use std::task::Poll;
use std::time::Instant;

use bytes::Bytes;
use minikafka_node::with_hang_handler;
use minikafka_wire::ApiKey;
use tokio::io::{AsyncRead, AsyncWrite};

use super::client::Client;
use super::closable::Closable;
use super::frame_reader::{FrameEnd, FrameReader};
use super::handlers::produce::{Appends, HandlerOutput, append_together};
use super::intercept::{Interception, Interceptor};
use super::offload::{TIME_SLICE, Work};
use super::quota::hold;
use super::reply::{CloseReason, Reply};
use super::response_budget::ResponseBudget;
use super::response_writer::{InFlight, Response, ResponseWriter, WriteEnd};
use crate::metrics::Stopwatch;
use crate::response_gate::ResponseGate;

/// Produce requests are gathered until they reach this total size. More would not fit in the CPU cache.
const GATHER_BYTES: usize = 256 << 10;

/// Handles the requests of a connection. `KafkaApis` implements this, and a secured listener wraps it to
/// check the SASL session first.
pub(crate) trait RequestHandler {
    /// The kind of work that `frame` causes, if it is too much for a network thread.
    fn work(&self, frame: &[u8]) -> Option<Work>;

    /// Returns the fault injector, or `None` while it is inactive.
    fn interceptor(&self) -> Option<&Interceptor>;

    /// Runs the synchronous part of the request in `frame`, except for the appends of a Produce request.
    fn begin(&self, client: &mut Client, frame: Bytes) -> Result<HandlerOutput, CloseReason>;

    /// Starts timing the request in `frame`, which was fully received at `arrived`.
    fn watch(&self, frame: &Bytes, arrived: Instant) -> Stopwatch<'_>;

    /// Returns the budget for responses that clients have not read yet, over all connections.
    fn budget(&self) -> &ResponseBudget;

    /// Returns the gate that holds back responses. They are sent only while it is open.
    fn gate(&self) -> &ResponseGate;
}

/// How a connection ended.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConnectionEnd {
    #[error(transparent)]
    Frame(#[from] FrameEnd),
    #[error(transparent)]
    Closed(#[from] CloseReason),
    #[error("writing to the client: {0}")]
    Write(#[from] io::Error),
}

impl From<WriteEnd> for ConnectionEnd {
    fn from(end: WriteEnd) -> ConnectionEnd {
        match end {
            WriteEnd::Closed(reason) => reason.into(),
            WriteEnd::Io(error) => error.into(),
        }
    }
}

/// Serves one connection until it ends. `read_ahead` has the bytes that were read beyond its handshakes.
pub(crate) async fn serve<S, H>(
    stream: S,
    read_ahead: &[u8],
    max_request_bytes: usize,
    client: &mut Client,
    handler: &H,
) -> ConnectionEnd
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    H: RequestHandler,
{
    client.handshakes_done = true;
    let stream = Closable::new(stream);
    let mut connection = Connection {
        responses: ResponseWriter::new(
            stream.clone(),
            handler.gate(),
            handler.budget(),
            client.activity.clone(),
            client.turn.clone(),
        ),
        gathered: Vec::new(),
        gathered_requests: Vec::new(),
        gathered_bytes: 0,
        client,
        handler,
    };
    let frames = FrameReader::new(stream.clone(), read_ahead, max_request_bytes);

    // If this task hangs in a disk operation, another thread closes the socket, so that the client moves on.
    let Err(end) = with_hang_handler(move || stream.close(), connection.run(frames)).await;
    end
}

/// The state of one connection between its requests.
struct Connection<'a, W, H> {
    responses: ResponseWriter<'a, W>,
    /// The appends that have been put off. They are made before the connection waits for anything or starts
    /// another kind of request.
    gathered: Vec<Appends>,
    /// The Produce request of each entry in `gathered`.
    gathered_requests: Vec<InFlight<'a>>,
    /// The total size of the gathered requests.
    gathered_bytes: usize,
    client: &'a mut Client,
    handler: &'a H,
}

impl<'a, W: AsyncWrite + Unpin, H: RequestHandler> Connection<'a, W, H> {
    /// Reads and starts one request after another. Returns only when the connection ends.
    async fn run(
        &mut self,
        mut frames: FrameReader<impl AsyncRead + Unpin>,
    ) -> Result<Infallible, ConnectionEnd> {
        // When this connection last began to run without yielding its thread. `None` after a wait.
        let mut busy_since = None;
        // When the last wait for admission or for a quota ended. The request metrics exclude those waits, so
        // a request's stopwatch starts no earlier than this.
        let mut last_delay_ended = frames.arrived();
        let mut number = 0;

        loop {
            // With too many unsent responses, stop reading. TCP then slows the client down.
            if !self.responses.has_capacity(self.gathered.len()) {
                self.append_gathered().await?;
                self.responses.until_capacity().await?;
            }

            // Gathering must add no latency. If the next frame has not arrived yet, append what has been
            // gathered before waiting for it.
            let received = {
                let mut next = pin!(frames.next());
                if let Poll::Ready(received) = futures::poll!(&mut next) {
                    received
                } else {
                    self.append_gathered().await?;
                    busy_since = None;
                    self.responses.until(next).await?
                }
            };
            if received.is_err() {
                // With acks=0, a client may close the connection right after its last request.
                self.append_gathered().await?;
            }
            let frame = received?;

            // Writes overlap only with each other, and only within the write window.
            let is_write = is_produce(&frame);
            if !self.responses.try_admit(is_write, frames.arrived()) {
                self.append_gathered().await?;
                self.responses.admit(is_write).await?;
                last_delay_ended = Instant::now();
            }

            if let Some(throttler) =
                self.client.throttler.as_ref().filter(|throttler| throttler.is_muted()).cloned()
            {
                self.append_gathered().await?;
                self.responses.until(Box::pin(hold(&frame, &throttler, &mut frames)).as_mut()).await??;
                busy_since = None;
                last_delay_ended = Instant::now();
            }

            let watch = self.handler.watch(&frame, frames.arrived().max(last_delay_ended));
            // Reuse the stopwatch's reading instead of reading the clock again.
            let now = watch.last();
            let time_slice_end = *busy_since.get_or_insert(now) + TIME_SLICE;
            if now >= time_slice_end {
                // Send the responses that are ready, and let other connections run.
                self.append_gathered().await?;
                self.responses.until(pin!(tokio::task::yield_now())).await?;
                busy_since = Some(Instant::now());
            }

            self.start(frame, InFlight { number, is_write, watch }).await?;
            number += 1;
        }
    }

    /// Gathers a Produce request if it is cheap and no faults are being injected. Any other request starts
    /// after the gathered ones have appended.
    async fn start(&mut self, frame: Bytes, request: InFlight<'a>) -> Result<(), WriteEnd> {
        let handler = self.handler;
        let size = frame.len();

        let may_gather =
            request.is_write && handler.interceptor().is_none() && handler.work(&frame).is_none();
        if may_gather {
            let reply = match handler.begin(self.client, frame) {
                Ok(HandlerOutput::Produce(appends)) => {
                    // With acks=0, a failure is reported by closing the connection. No later request may have
                    // been applied by then, so nothing is gathered behind this one.
                    let must_be_last = !appends.has_response();
                    self.gathered.push(appends);
                    self.gathered_requests.push(request);
                    self.gathered_bytes += size;

                    if must_be_last || self.gathered_bytes >= GATHER_BYTES {
                        self.append_gathered().await?;
                    }
                    return Ok(());
                }
                Ok(HandlerOutput::Reply(reply)) => Ok(reply),
                Err(reason) => Err(reason),
            };

            // The request has failed or is deferred, and has appended nothing yet. Append the gathered
            // requests now, so that their batches and responses come before its own.
            self.append_gathered().await?;
            return respond(&mut self.responses, reply, request).await;
        }

        self.append_gathered().await?;
        let reply = match handler.interceptor() {
            None => self.responses.until(pin!(start_ungathered(handler, self.client, frame))).await?,
            Some(interceptor) => {
                self.responses
                    .until(Box::pin(start_intercepted(interceptor, handler, self.client, frame)).as_mut())
                    .await?
            }
        };
        respond(&mut self.responses, reply, request).await
    }

    /// Appends the batches of the gathered requests, and queues their responses in order.
    async fn append_gathered(&mut self) -> Result<(), WriteEnd> {
        if self.gathered.is_empty() {
            return Ok(());
        }
        debug_assert_eq!(self.gathered.len(), self.gathered_requests.len(), "each append has its request");

        self.gathered_bytes = 0;
        let mut busy_since = Instant::now();
        append_together(&mut self.gathered);

        // Each request now appends the batches that `append_together` has left out.
        for (appends, request) in self.gathered.drain(..).zip(self.gathered_requests.drain(..)) {
            respond(&mut self.responses, appends.start(&self.client.offload), request).await?;
            if busy_since.elapsed() >= TIME_SLICE {
                // Yield, so that on a slow disk this response and other connections need not wait for the
                // remaining appends.
                self.responses.until(pin!(tokio::task::yield_now())).await?;
                busy_since = Instant::now();
            }
        }
        Ok(())
    }
}

/// Whether `frame` is a Produce request. A request header starts with the API key.
fn is_produce(frame: &[u8]) -> bool {
    frame.starts_with(&ApiKey::Produce.code().to_be_bytes())
}

/// Queues a reply. A deferred reply is awaited first. If the reply closes the connection, this returns only
/// when the connection has ended.
async fn respond<'a>(
    responses: &mut ResponseWriter<'a, impl AsyncWrite + Unpin>,
    mut reply: Result<Reply, CloseReason>,
    mut request: InFlight<'a>,
) -> Result<(), WriteEnd> {
    while let Ok(Reply::Deferred(rest)) = reply {
        reply = responses.until(pin!(rest)).await?;
    }
    request.watch.end_local(Instant::now());

    match reply {
        Ok(Reply::Now(frame)) => responses.push(Response::Ready(frame), request),
        Ok(Reply::Later(wait)) => responses.push(Response::Waiting(wait), request),
        Ok(Reply::Deferred(_)) => unreachable!("a deferred request has been awaited"),
        Ok(Reply::Nothing) => responses.skip(request),
        Err(reason) => return Err(responses.close(reason, request).await),
    }
    Ok(())
}

/// Runs a request that is not gathered, until the connection may start the next request. An expensive request
/// leaves the network thread first. The returned reply is never `Reply::Deferred`.
async fn start_ungathered<H: RequestHandler>(
    handler: &H,
    client: &mut Client,
    frame: Bytes,
) -> Result<Reply, CloseReason> {
    let mut reply = match handler.work(&frame) {
        None => handler.begin(client, frame)?.into_reply(&client.offload)?,
        Some(work) => {
            let offload = client.offload.clone();
            let (offloaded, permit) = offload.start(work).await;
            let output = handler.begin(client, frame)?;
            // The permit limits concurrent expensive work. Release it before appending, which may wait for
            // the disk.
            drop(permit);
            output.into_reply(&offload)?.holding(offloaded)
        }
    };

    while let Reply::Deferred(rest) = reply {
        reply = rest.await?;
    }
    Ok(reply)
}

/// Like [`start_ungathered`], but a fault injection rule may delay or fail the request, or change its
/// response.
async fn start_intercepted<H: RequestHandler>(
    interceptor: &Interceptor,
    handler: &H,
    client: &mut Client,
    frame: Bytes,
) -> Result<Reply, CloseReason> {
    match interceptor.before(client, frame).await {
        Interception::Pass(frame) => start_ungathered(handler, client, frame).await,
        Interception::Execute(frame, after) => after.apply(start_ungathered(handler, client, frame).await),
        Interception::Replace(reply) => reply,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, OnceLock};
    use std::time::Duration;

    use minikafka_model::Mono;
    use minikafka_wire::{
        Frame, api_versions::ApiVersionsResponse, encode_response, metadata::MetadataResponse,
    };
    use parking_lot::Mutex;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::sync::oneshot;

    use super::*;
    use crate::kafka::offload::Offload;
    use crate::kafka::response_writer::MAX_IN_FLIGHT;

    /// The first body byte selects the behaviour: `w` waits for a release, `n` responds immediately, `l`
    /// responds with 5 MiB, `0` sends no response and `x` closes the connection.
    #[derive(Default)]
    struct MockHandler {
        waits: Mutex<Vec<oneshot::Sender<()>>>,
        started: Mutex<Vec<u8>>,
        budget: ResponseBudget,
        gate: OnceLock<ResponseGate>,
    }

    fn frame(id: u8) -> Frame {
        encode_response(i32::from(id), 0, &ApiVersionsResponse::default()).expect("fits")
    }

    impl RequestHandler for MockHandler {
        fn work(&self, _: &[u8]) -> Option<Work> {
            None
        }

        fn interceptor(&self) -> Option<&Interceptor> {
            None
        }

        fn begin(&self, _: &mut Client, body: Bytes) -> Result<HandlerOutput, CloseReason> {
            let (kind, id) = (body[0], body[1]);
            self.started.lock().push(id);
            match kind {
                b'w' => {
                    let (release, released) = oneshot::channel();
                    self.waits.lock().push(release);
                    Ok(Reply::Later(Box::pin(async move {
                        released.await.map_err(|_| CloseReason::Unwritable("test".to_owned()))?;
                        Ok(frame(id))
                    })))
                }
                b'n' => Ok(Reply::Now(frame(id))),
                b'l' => {
                    let large =
                        MetadataResponse { cluster_id: Some("x".repeat(5 << 20)), ..Default::default() };
                    Ok(Reply::Now(encode_response(i32::from(id), 9, &large).expect("fits")))
                }
                b'0' => Ok(Reply::Nothing),
                _ => Err(CloseReason::AcksZero("test".to_owned())),
            }
            .map(HandlerOutput::Reply)
        }

        fn watch(&self, _: &Bytes, _: Instant) -> Stopwatch<'_> {
            Stopwatch::none()
        }

        fn gate(&self) -> &ResponseGate {
            self.gate.get_or_init(|| ResponseGate::new(minikafka_node::Clock::new()))
        }

        fn budget(&self) -> &ResponseBudget {
            &self.budget
        }
    }

    const MAX_BYTES: usize = 1000;

    fn client() -> Client {
        Client::anonymous(([127, 0, 0, 1], 9).into(), "PLAINTEXT".into(), Offload::new(Arc::default()))
    }

    fn request(kind: u8, id: u8) -> Vec<u8> {
        vec![0, 0, 0, 2, kind, id]
    }

    async fn response(from: &mut (impl AsyncRead + Unpin)) -> u8 {
        let length = from.read_u32().await.expect("a response");
        let mut body = vec![0; length as usize];
        from.read_exact(&mut body).await.expect("a complete frame");
        body[3]
    }

    #[tokio::test]
    async fn a_waiting_response_passes_only_an_open_gate() {
        for is_replaced in [false, true] {
            let (mut here, there) = tokio::io::duplex(1 << 16);
            let (handler, mut client) = (MockHandler::default(), client());
            let mut serving = pin!(serve(there, b"", MAX_BYTES, &mut client, &handler));
            here.write_all(&request(b'w', 1)).await.expect("open");
            while handler.waits.lock().is_empty() {
                assert!(futures::poll!(&mut serving).is_pending());
            }
            handler.gate().open_until(Mono(0));
            handler.waits.lock().remove(0).send(()).expect("it waits");
            let mut received = pin!(response(&mut here));
            assert!(futures::poll!(&mut serving).is_pending());
            assert!(futures::poll!(&mut received).is_pending());

            if is_replaced {
                handler.gate().close_for_good();
            }
            handler.gate().open_until(Mono(u64::MAX));
            assert!(futures::poll!(&mut serving).is_pending());
            assert_eq!(futures::poll!(&mut received).is_pending(), is_replaced);
        }
    }

    #[tokio::test]
    async fn waits_overlap_and_responses_stay_in_order() {
        let (mut here, there) = tokio::io::duplex(1 << 16);
        let handler = Arc::new(MockHandler::default());
        let serving = tokio::spawn({
            let handler = Arc::clone(&handler);
            async move { serve(there, b"", MAX_BYTES, &mut client(), &*handler).await }
        });
        here.write_all(&[request(b'w', 1), request(b'0', 2), request(b'w', 3), request(b'n', 4)].concat())
            .await
            .expect("open");
        while handler.started.lock().len() < 4 {
            tokio::task::yield_now().await;
        }
        let [first, second] =
            <[_; 2]>::try_from(std::mem::take(&mut *handler.waits.lock())).expect("two wait");
        second.send(()).expect("it waits");
        tokio::task::yield_now().await;
        assert!(
            tokio::time::timeout(Duration::from_millis(20), here.read_u8()).await.is_err(),
            "the first still waits"
        );
        first.send(()).expect("it waits");
        assert_eq!(
            [response(&mut here).await, response(&mut here).await, response(&mut here).await],
            [1, 3, 4]
        );
        drop(here);
        assert!(matches!(serving.await.expect("served"), ConnectionEnd::Frame(FrameEnd::Closed)));
    }

    #[tokio::test]
    async fn unread_responses_are_bounded() {
        let (mut here, there) = tokio::io::duplex(1 << 16);
        let handler = Arc::new(MockHandler::default());
        let serving = tokio::spawn({
            let handler = Arc::clone(&handler);
            async move { serve(there, b"", MAX_BYTES, &mut client(), &*handler).await }
        });
        let requests: Vec<u8> = (0..20).flat_map(|id| request(b'l', id)).collect();
        here.write_all(&requests).await.expect("open");
        while handler.started.lock().len() < 4 {
            tokio::task::yield_now().await;
        }
        for _ in 0..1000 {
            tokio::task::yield_now().await;
        }
        assert_eq!(handler.started.lock().len(), 4, "the fourth exceeds the limit");
        assert!(handler.budget.unsent() > 15 << 20);
        for id in 0..20 {
            assert_eq!(response(&mut here).await, id);
        }
        drop(here);
        assert!(matches!(serving.await.expect("served"), ConnectionEnd::Frame(FrameEnd::Closed)));
        assert_eq!(handler.budget.unsent(), 0);
    }

    #[tokio::test]
    async fn close_flushes_earlier_responses_and_in_flight_requests_are_bounded() {
        let (mut here, there) = tokio::io::duplex(1 << 16);
        let handler = Arc::new(MockHandler::default());
        let serving = tokio::spawn({
            let handler = Arc::clone(&handler);
            async move { serve(there, b"", MAX_BYTES, &mut client(), &*handler).await }
        });
        for id in 0..=u8::MAX {
            here.write_all(&request(b'w', id)).await.expect("open");
        }
        here.write_all(&[request(b'n', 7), request(b'x', 8)].concat()).await.expect("open");
        for _ in 0..1000 {
            tokio::task::yield_now().await;
        }
        assert_eq!(handler.started.lock().len(), MAX_IN_FLIGHT);
        while handler.started.lock().len() < 258 {
            let waits = std::mem::take(&mut *handler.waits.lock());
            waits.into_iter().for_each(|release| release.send(()).expect("it waits"));
            tokio::task::yield_now().await;
        }
        for id in 0..=u8::MAX {
            assert_eq!(response(&mut here).await, id);
        }
        assert_eq!(response(&mut here).await, 7);
        assert_eq!(here.read(&mut [0; 8]).await.expect("closed in order"), 0);
        assert!(matches!(serving.await.expect("served"), ConnectionEnd::Closed(CloseReason::AcksZero(_))));
    }
}
