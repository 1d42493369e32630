//! Serves one client connection. Requests start in arrival order, and each finishes its synchronous part
//! before the next starts. Only waits overlap, and responses are sent in request order.

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use bytes::{Buf, Bytes};
use futures::future::maybe_done;
use minikafka_wire::Frame;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::sync::{Semaphore, SemaphorePermit, mpsc};

use super::client::Client;
use super::frame_reader::{FrameEnd, FrameReader};
use super::intercept::{Interception, Interceptor};
use super::offload::{TIME_SLICE, Work};
use super::reply::{CloseReason, Reply};
use crate::diagnostics::Activity;
use crate::metrics::Stopwatch;

/// Maximum pending requests per connection. At the limit reading stops, and TCP applies backpressure.
pub(crate) const MAX_IN_FLIGHT: usize = 256;

/// Maximum buffered response bytes per connection. At the limit no further request starts. A larger response
/// is buffered alone.
const MAX_BUFFERED_BYTES: u32 = 16 << 20;

/// Responses are gathered into one write until they reach this size.
const GATHER_BYTES: usize = 4 << 10;

/// Handles the requests of a connection.
pub(crate) trait RequestHandler {
    /// The kind of work that `frame` causes, if it is too much for a network thread.
    fn work(&self, frame: &[u8]) -> Option<Work>;

    /// Returns the fault injector, unless it has nothing to do.
    fn interceptor(&self) -> Option<&Interceptor>;

    /// Runs the synchronous part of the request in `frame`.
    fn begin(&self, client: &mut Client, frame: Bytes) -> Result<Reply, CloseReason>;

    /// Starts timing the request in `frame`, which was fully received at `arrived`.
    fn watch(&self, frame: &Bytes, arrived: Instant) -> Stopwatch<'_>;

    /// Response bytes that clients have not read yet, over all connections.
    fn unsent(&self) -> &AtomicUsize;
}

/// A response that counts as unsent until it is dropped.
struct Counted<'a> {
    frame: Frame,
    size: usize,
    unsent: &'a AtomicUsize,
}

impl<'a> Counted<'a> {
    fn new(frame: Frame, unsent: &'a AtomicUsize) -> Counted<'a> {
        let size = frame.remaining();
        unsent.fetch_add(size, Ordering::Relaxed);
        Counted { frame, size, unsent }
    }
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.unsent.fetch_sub(self.size, Ordering::Relaxed);
    }
}

enum Next<'a> {
    Frame(Counted<'a>, Stopwatch<'a>, SemaphorePermit<'a>),
    Later(std::pin::Pin<Box<dyn Future<Output = Result<Frame, CloseReason>> + Send>>, Stopwatch<'a>),
    Close(CloseReason),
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

/// Serves one connection until it ends.
pub(crate) async fn serve<S, B>(
    stream: S,
    already: &[u8],
    max_request_bytes: usize,
    client: &mut Client,
    handler: &B,
) -> ConnectionEnd
where
    S: AsyncRead + AsyncWrite + Send,
    B: RequestHandler,
{
    let budget = Semaphore::new(MAX_BUFFERED_BYTES as usize);
    let (read, write) = tokio::io::split(stream);
    let (responses, queue) = mpsc::channel(MAX_IN_FLIGHT);
    let activity = client.activity.clone();
    let reading = read_requests(
        FrameReader::new(read, already, max_request_bytes),
        responses,
        &budget,
        client,
        handler,
    );
    let writing = write_responses(write, queue, handler.unsent(), &activity);
    tokio::pin!(reading, writing);
    // Either half ends the connection, but when a handler closes it, earlier responses are written first.
    tokio::select! {
        end = &mut reading => match end {
            Some(end) => ConnectionEnd::Frame(end),
            None => writing.await,
        },
        end = &mut writing => end,
    }
}

/// Returns `None` if a handler closed the connection. The writer then reports the reason after flushing.
async fn read_requests<'a, R: AsyncRead + Unpin, B: RequestHandler>(
    mut frames: FrameReader<R>,
    responses: mpsc::Sender<Next<'a>>,
    bytes: &'a Semaphore,
    client: &mut Client,
    handler: &'a B,
) -> Option<FrameEnd> {
    let mut worked = Duration::ZERO;
    loop {
        // Reserve the response slot first, so that a full queue stops reading.
        let Ok(slot) = responses.reserve().await else { return Some(FrameEnd::Closed) };
        let frame = match frames.next().await {
            Ok(frame) => frame,
            Err(end) => return Some(end),
        };
        let mut watch = handler.watch(&frame, frames.arrived());
        let begun = Instant::now();
        let started = match handler.interceptor() {
            None => start(handler, client, frame).await,
            Some(interceptor) => Box::pin(start_intercepted(interceptor, handler, client, frame)).await,
        };
        watch.end_local();
        worked += begun.elapsed();
        match started {
            Ok(Reply::Now(frame)) => {
                let frame = Counted::new(frame, handler.unsent());
                let size = u32::try_from(frame.size).unwrap_or(MAX_BUFFERED_BYTES).min(MAX_BUFFERED_BYTES);
                let Ok(held) = bytes.acquire_many(size).await else { return Some(FrameEnd::Closed) };
                slot.send(Next::Frame(frame, watch, held));
            }
            Ok(Reply::Later(wait)) => slot.send(Next::Later(wait, watch)),
            Ok(Reply::Deferred(_)) => unreachable!("a deferred request has been awaited"),
            Ok(Reply::Nothing) => watch.finish(),
            Err(reason) => {
                slot.send(Next::Close(reason));
                return None;
            }
        }
        if worked >= TIME_SLICE {
            // Send the responses that are ready, and let other connections run.
            worked = Duration::ZERO;
            tokio::task::yield_now().await;
        }
    }
}

/// Runs a request until the connection may start the next one. The reply is never deferred.
async fn start<B: RequestHandler>(
    handler: &B,
    client: &mut Client,
    frame: Bytes,
) -> Result<Reply, CloseReason> {
    let mut reply = match handler.work(&frame) {
        None => handler.begin(client, frame)?,
        Some(work) => {
            let offload = client.offload.clone();
            let (offloaded, _permit) = offload.start(work).await;
            handler.begin(client, frame)?.holding(offloaded)
        }
    };
    while let Reply::Deferred(rest) = reply {
        reply = rest.await?;
    }
    Ok(reply)
}

async fn start_intercepted<B: RequestHandler>(
    interceptor: &Interceptor,
    handler: &B,
    client: &mut Client,
    frame: Bytes,
) -> Result<Reply, CloseReason> {
    match interceptor.before(client, frame).await {
        Interception::Pass(frame) => start(handler, client, frame).await,
        Interception::Execute(frame, after) => after.apply(start(handler, client, frame).await),
        Interception::Replace(reply) => reply,
    }
}

/// A finished response, with its share of the connection's buffer limit if it was queued.
type Ready<'a> = (Counted<'a>, Stopwatch<'a>, Option<SemaphorePermit<'a>>);

/// Writes responses in order. Those that are ready together share one system call.
async fn write_responses<'a, W: AsyncWrite + Unpin>(
    mut to: W,
    mut queue: mpsc::Receiver<Next<'a>>,
    unsent: &'a AtomicUsize,
    activity: &Activity,
) -> ConnectionEnd {
    let (mut frames, mut gathered) = (Frame::default(), Vec::<Ready<'a>>::new());
    loop {
        let mut next = std::pin::pin!(maybe_done(next_response(&mut queue, unsent)));
        let joins = !gathered.is_empty()
            && frames.len() < GATHER_BYTES
            && futures::poll!(&mut next).is_ready()
            && matches!(next.as_mut().output_mut(), Some(Ok(_)));
        if !joins {
            if let Err(error) = write_frame(&mut to, &mut frames).await {
                return error.into();
            }
            gathered.drain(..).for_each(|(_, watch, _)| watch.sent());
            next.as_mut().await;
        }
        match next.take_output().expect("the future has completed") {
            Ok((mut response, mut watch, held)) => {
                watch.end_remote();
                activity.responded(watch.api(), response.size, response.frame.error());
                frames.append(std::mem::take(&mut response.frame));
                gathered.push((response, watch, held));
            }
            Err(end) => {
                // The client may be gone already. The close reason is the error worth reporting.
                let _half_closed = to.shutdown().await;
                return end;
            }
        }
    }
}

async fn next_response<'a>(
    queue: &mut mpsc::Receiver<Next<'a>>,
    unsent: &'a AtomicUsize,
) -> Result<Ready<'a>, ConnectionEnd> {
    match queue.recv().await.ok_or(FrameEnd::Closed)? {
        Next::Frame(frame, watch, held) => Ok((frame, watch, Some(held))),
        Next::Later(wait, watch) => Ok((Counted::new(wait.await?, unsent), watch, None)),
        Next::Close(reason) => Err(reason.into()),
    }
}

/// Writes headers and record slices with vectored I/O, without copying them into one buffer.
async fn write_frame<W: AsyncWrite + Unpin>(to: &mut W, frame: &mut Frame) -> io::Result<()> {
    while frame.has_remaining() {
        if to.write_buf(frame).await? == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
    }
    to.flush().await
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use minikafka_wire::{api_versions::ApiVersionsResponse, encode_response, metadata::MetadataResponse};
    use parking_lot::Mutex;
    use tokio::io::AsyncReadExt;
    use tokio::sync::oneshot;

    use super::*;
    use crate::kafka::offload::Offload;

    /// The first body byte selects the behaviour: `w` waits for a release, `n` responds immediately, `l`
    /// responds with 5 MiB, `0` sends no response and `x` closes the connection.
    #[derive(Default)]
    struct MockHandler {
        waits: Mutex<Vec<oneshot::Sender<()>>>,
        started: Mutex<Vec<u8>>,
        unsent: AtomicUsize,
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

        fn begin(&self, _: &mut Client, body: Bytes) -> Result<Reply, CloseReason> {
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
        }

        fn watch(&self, _: &Bytes, _: Instant) -> Stopwatch<'_> {
            Stopwatch::none()
        }

        fn unsent(&self) -> &AtomicUsize {
            &self.unsent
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
        assert_eq!(handler.started.lock().len(), 4, "three fit, and the fourth waits for buffer space");
        assert!(handler.unsent.load(Ordering::Relaxed) > 15 << 20);
        for id in 0..20 {
            assert_eq!(response(&mut here).await, id);
        }
        drop(here);
        assert!(matches!(serving.await.expect("served"), ConnectionEnd::Frame(FrameEnd::Closed)));
        assert_eq!(handler.unsent.load(Ordering::Relaxed), 0);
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
        // The writer holds one request in addition to those in the queue.
        assert!(handler.started.lock().len() <= MAX_IN_FLIGHT + 1);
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
