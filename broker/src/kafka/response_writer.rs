//! Writes the responses of one connection in request order. Responses that are ready at the same time share
//! one system call.
//!
//! ```text
//! push ──► queue ── gather ──► writing ── poll_flush ──► socket ──► finish_sent
//! ```
//!
//! Only the response at the front of the queue is polled. The writer knows which requests are unfinished, so
//! it also decides when the connection may start another. A *write* is a Produce request, and the *write
//! window* says how many of them may be unfinished at once.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Instant;

use futures::future::BoxFuture;
use minikafka_model::Mono;
use minikafka_replication::WriteWindow;
use minikafka_wire::Frame;
use tokio::io::AsyncWrite;
use tokio_util::io::poll_write_buf;

use super::pipeline::Turn;
use super::reply::CloseReason;
use super::response_budget::ResponseBudget;
use crate::diagnostics::Activity;
use crate::metrics::Stopwatch;
use crate::response_gate::ResponseGate;

/// Maximum pending requests per connection. At the limit reading stops, and TCP applies backpressure.
pub(super) const MAX_IN_FLIGHT: usize = 256;
/// Responses are gathered into one write until they reach this size.
const GATHER_BYTES: usize = 4 << 10;

/// A request that the connection has admitted and not yet responded to.
pub(super) struct InFlight<'a> {
    /// How many requests arrived before this one. A correlation id would not do, because the client picks it.
    pub(super) number: u64,
    /// Whether it is a Produce request, and so has a place in the write window.
    pub(super) is_write: bool,
    pub(super) watch: Stopwatch<'a>,
}

/// The response to a request that has started.
pub(super) enum Response {
    Ready(Frame),
    Waiting(BoxFuture<'static, Result<Frame, CloseReason>>),
    /// Closes the connection after the earlier responses.
    Close(CloseReason),
}

/// Why no more responses can be written.
pub(super) enum WriteEnd {
    Closed(CloseReason),
    Io(io::Error),
}

/// A response that is being written.
struct Outgoing<'a> {
    size: usize,
    /// Whether it has no error code. An error shrinks the write window.
    succeeded: bool,
    request: InFlight<'a>,
}

/// The sending half of a connection. It has no task of its own, and makes progress whenever the connection
/// waits in one of its methods.
pub(super) struct ResponseWriter<'a, W> {
    socket: W,
    /// Closed while the broker must not respond, for example when another process may have replaced it.
    gate: &'a ResponseGate,
    /// The wait for a closed gate, which is kept from one poll to the next.
    gate_opened: Option<BoxFuture<'a, ()>>,
    /// The responses that are not being written yet, in request order.
    queue: VecDeque<(Response, InFlight<'a>)>,
    /// The number of the request that must be queued or skipped next.
    next_number: u64,
    /// The bytes of `writing` that the socket has not taken yet.
    gathered: Frame,
    /// The responses that are being written together.
    writing: Vec<Outgoing<'a>>,
    /// The bytes of the encoded responses of this connection, which count against the budget.
    buffered: usize,
    budget: &'a ResponseBudget,
    /// What the diagnostics record about this client.
    activity: Activity,
    /// The unfinished writes. Writes overlap only with each other, so either every unfinished request is
    /// counted here, or none is.
    writes: WriteWindow,
    /// When the connection was opened. The times that are passed to the write window count from here.
    opened: Instant,
    /// Shared with the handlers, which learn from it whether all queued responses have been sent.
    turn: Turn,
}

impl<'a, W: AsyncWrite + Unpin> ResponseWriter<'a, W> {
    pub(super) fn new(
        socket: W,
        gate: &'a ResponseGate,
        budget: &'a ResponseBudget,
        activity: Activity,
        turn: Turn,
    ) -> Self {
        ResponseWriter {
            socket,
            gate,
            gate_opened: None,
            queue: VecDeque::new(),
            next_number: 0,
            gathered: Frame::default(),
            writing: Vec::new(),
            buffered: 0,
            budget,
            activity,
            writes: WriteWindow::new(Mono::default()),
            opened: Instant::now(),
            turn,
        }
    }

    /// Queues a response behind those of all earlier requests.
    pub(super) fn push(&mut self, response: Response, request: InFlight<'a>) {
        self.check_request_order(&request);
        debug_assert!(self.queue.len() < MAX_IN_FLIGHT, "a request starts only if the queue has capacity");

        if let Response::Ready(frame) = &response {
            self.count_unsent(frame.len());
        }
        self.queue.push_back((response, request));
        self.turn.response_queued();

        // The Produce handler has recorded whether the client's retries would be stored as duplicates. If so,
        // the write window lets fewer writes be in flight at once.
        self.writes.risks_duplicates = self.turn.risks_duplicates();
    }

    /// Finishes a request that has no response.
    pub(super) fn skip(&mut self, request: InFlight<'a>) {
        self.check_request_order(&request);

        let has_unfinished_writes = !self.writes.is_empty();
        debug_assert_eq!(request.is_write, has_unfinished_writes, "writes overlap only with each other");
        if has_unfinished_writes {
            self.writes.cancel();
        }
        request.watch.finish();
    }

    /// Checks that `request` is the next in order. Clients match responses to requests by their order. The
    /// queue keeps the order in which it is filled, so each request must come here once, after all earlier
    /// ones.
    fn check_request_order(&mut self, request: &InFlight<'a>) {
        debug_assert_eq!(request.number, self.next_number, "responses are queued in request order");
        self.next_number += 1;
    }

    /// Returns whether a request may start while earlier ones are unfinished. An admitted write takes a place
    /// in the write window.
    ///
    /// Writes overlap only with each other. If a Metadata request were handled behind a stalled write, its
    /// response would wait in the queue, and be stale when it is sent.
    pub(super) fn try_admit(&mut self, is_write: bool, now: Instant) -> bool {
        if !is_write {
            return self.writes.is_empty();
        }

        // If responses are outstanding although no write is unfinished, they belong to other APIs.
        let follows_other_request = self.writes.is_empty() && !self.turn.has_come();
        !follows_other_request && self.writes.try_start(self.window_time(now))
    }

    /// Writes responses until [`ResponseWriter::try_admit`] admits the request.
    pub(super) async fn admit(&mut self, is_write: bool) -> Result<(), WriteEnd> {
        poll_fn(|context| match self.poll_write(context) {
            Poll::Ready(end) => Poll::Ready(Err(end)),
            Poll::Pending if self.try_admit(is_write, Instant::now()) => Poll::Ready(Ok(())),
            Poll::Pending => Poll::Pending,
        })
        .await
    }

    /// Whether another request may start. `started` counts the started requests with no queued response yet.
    pub(super) fn has_capacity(&self, started: usize) -> bool {
        self.queue.len() + started < MAX_IN_FLIGHT && self.budget.admits_request(self.buffered)
    }

    /// Writes responses until another request may start.
    pub(super) async fn until_capacity(&mut self) -> Result<(), WriteEnd> {
        poll_fn(|context| match self.poll_write(context) {
            Poll::Ready(end) => Poll::Ready(Err(end)),
            Poll::Pending if self.has_capacity(0) => Poll::Ready(Ok(())),
            Poll::Pending => Poll::Pending,
        })
        .await
    }

    /// Writes responses for as long as `work` waits.
    pub(super) async fn until<T>(
        &mut self,
        mut work: Pin<&mut impl Future<Output = T>>,
    ) -> Result<T, WriteEnd> {
        poll_fn(|context| match work.as_mut().poll(context) {
            Poll::Ready(output) => Poll::Ready(Ok(output)),
            Poll::Pending => self.poll_write(context).map(Err),
        })
        .await
    }

    /// Writes the queued responses, and then closes the connection.
    pub(super) async fn close(&mut self, reason: CloseReason, request: InFlight<'a>) -> WriteEnd {
        self.push(Response::Close(reason), request);
        poll_fn(|context| self.poll_write(context)).await
    }

    /// Converts to the write window's time, which counts from the opening of the connection.
    fn window_time(&self, at: Instant) -> Mono {
        Mono::default().after(at.saturating_duration_since(self.opened))
    }

    fn count_unsent(&mut self, bytes: usize) {
        self.buffered += bytes;
        self.budget.add(bytes);
    }

    /// Writes as many responses as it can. Returns `Ready` only when the connection ends.
    fn poll_write(&mut self, context: &mut Context<'_>) -> Poll<WriteEnd> {
        loop {
            if self.writing.is_empty() {
                self.gather(context);
            }
            if self.writing.is_empty() {
                // Nothing is ready: the queue is empty, or its first entry waits or closes the connection.
                let Some((Response::Close(reason), _)) = self.queue.front() else { return Poll::Pending };
                // The client may be gone already. The close reason is the error worth reporting.
                let _half_closed = ready!(Pin::new(&mut self.socket).poll_shutdown(context));
                return Poll::Ready(WriteEnd::Closed(reason.clone()));
            }

            if let Err(error) = ready!(self.poll_flush(context)) {
                return Poll::Ready(WriteEnd::Io(error));
            }
            self.finish_sent();
        }
    }

    /// Releases the buffer space and the places in the write window of the responses that were just sent.
    fn finish_sent(&mut self) {
        debug_assert!(self.gathered.is_empty(), "a response is finished only after its last byte");

        let now = Instant::now();
        let window_time = self.window_time(now);
        for Outgoing { size, succeeded, request } in self.writing.drain(..) {
            self.buffered -= size;
            self.budget.release(size);
            request.watch.sent(now);

            let has_unfinished_writes = !self.writes.is_empty();
            debug_assert_eq!(request.is_write, has_unfinished_writes, "writes overlap only with each other");
            if has_unfinished_writes {
                self.writes.finish(window_time, succeeded);
            }
        }

        if self.queue.is_empty() {
            debug_assert_eq!(self.buffered, 0, "every encoded response is sent");
            self.turn.all_responses_sent();
        }
    }

    /// Moves the responses at the front of the queue that are ready to `gathered`.
    fn gather(&mut self, context: &mut Context<'_>) {
        while self.gathered.len() < GATHER_BYTES {
            let frame = match self.queue.front_mut() {
                None | Some((Response::Close(_), _)) => break,
                Some((Response::Ready(frame), _)) => std::mem::take(frame),
                Some((Response::Waiting(wait), _)) => match wait.as_mut().poll(context) {
                    Poll::Pending => break,
                    Poll::Ready(Err(reason)) => {
                        self.queue[0].0 = Response::Close(reason);
                        break;
                    }
                    Poll::Ready(Ok(frame)) => {
                        self.count_unsent(frame.len());
                        frame
                    }
                },
            };

            let (_, request) = self.queue.pop_front().expect("the response came from the queue");
            self.activity.responded(request.watch.api(), frame.len(), frame.error());
            self.writing.push(Outgoing { size: frame.len(), succeeded: frame.error().is_none(), request });
            self.gathered.append(frame);
        }

        // In the request metrics, the remote time ends here and the response send time begins.
        if !self.writing.is_empty() {
            let now = Instant::now();
            for response in &mut self.writing {
                response.request.watch.end_remote(now);
            }
        }
    }

    /// Waits for the gate, and then sends `gathered`. Vectored I/O saves copying headers and record slices
    /// into one buffer.
    fn poll_flush(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.gate.is_open() {
            let gate = self.gate;
            ready!(self.gate_opened.get_or_insert_with(|| Box::pin(gate.opened())).as_mut().poll(context));
            self.gate_opened = None;
        }

        while !self.gathered.is_empty() {
            let written = ready!(poll_write_buf(Pin::new(&mut self.socket), context, &mut self.gathered))?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
        }
        Pin::new(&mut self.socket).poll_flush(context)
    }
}

impl<W> Drop for ResponseWriter<'_, W> {
    fn drop(&mut self) {
        self.budget.release(self.buffered);
    }
}

#[cfg(all(test, debug_assertions))]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::kafka::client::Client;
    use crate::kafka::offload::Offload;

    /// Queues a response for each of these request numbers.
    fn respond_to(numbers: &[u64]) {
        let client =
            Client::anonymous(([127, 0, 0, 1], 9).into(), "PLAINTEXT".into(), Offload::new(Arc::default()));
        let gate = ResponseGate::new(minikafka_node::Clock::new());
        let budget = ResponseBudget::default();
        let mut writer =
            ResponseWriter::new(tokio::io::sink(), &gate, &budget, client.activity, Turn::default());

        for &number in numbers {
            let request = InFlight { number, is_write: false, watch: Stopwatch::none() };
            writer.push(Response::Ready(Frame::default()), request);
        }
    }

    #[tokio::test]
    #[should_panic(expected = "in request order")]
    async fn a_response_may_not_overtake_an_earlier_one() {
        respond_to(&[0, 2]);
    }

    #[tokio::test]
    #[should_panic(expected = "in request order")]
    async fn a_request_may_not_get_two_responses() {
        respond_to(&[0, 0]);
    }
}
