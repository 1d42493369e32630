//! The leader side of a replication stream.
//!
//! [`LeaderSession`] decides which partition to read next and when a response is due. Each visit to a
//! partition is called a *turn*. This module performs the reads and sends the messages.
//!
//! A large response is sent in parts, so the follower appends one partition while the leader reads the next.
//! A send waits while the connection's buffer is full. That bounds a stream's memory, however many bytes its
//! follower requests.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use h2::SendStream;
use hyper::HeaderMap;
use minikafka_explain::StreamTimes;
use minikafka_model::{BrokerId, Mono, TopicPartition};
use minikafka_node::{Blocked, Direction, LazyTimer};
use minikafka_proto::replica::{FetchRequest, FetchResponse, LeaderTimes, PartitionData};
use minikafka_proto::{Malformed, PartitionFetch, PeerBroker};
use minikafka_replication::{
    FetchState, FollowerFetch, LeaderSession, SessionError, SessionRequest, StreamId,
};
use minikafka_wire::Frame;
use prost::Message;
use tonic::Status;

use super::chunks::messages;
use super::partition_reader::{LeaderContext, Rest, Turn};
use super::response_body::send;
use super::throttled_reader::ThrottledReader;
use crate::faulty_link::FaultyLink;
use crate::fetch_codec::{CodecError, MessageReader, encode, record_bytes};
use crate::replica_manager::StreamWakes;

/// Once this many bytes of records have been read, they are sent without waiting for the rest of the
/// response.
const MIN_PART_BYTES: usize = 512 << 10;
/// A response with this many bytes of records is *announced* by a message without any. The follower then sees where
/// the round trip ends and the transfer begins.
const ANNOUNCED_BYTES: usize = 64 << 10;
/// On a stream whose last turn has taken this long, every response with records is announced.
const ANNOUNCED_TURN_US: u64 = 2000;

/// A stream from one fetcher thread of a follower.
pub(super) struct FollowerStream {
    context: Arc<LeaderContext>,
    /// Decides which partition is read next, and when a response is due.
    session: LeaderSession,
    reader: ThrottledReader,
    /// The id by which the replicas wake this stream.
    stream: StreamId,
    /// The partitions whose replicas have woken this stream.
    wakes: Arc<StreamWakes>,
    /// The timing of requests and responses, for `explain`.
    times: Arc<StreamTimes>,
    /// How the time from the last message until `counted_until` was spent. The next message reports it.
    unreported: LeaderTimes,
    counted_until: Mono,
    /// The sequence number of the last response that has begun to be sent.
    begun_response: Option<u64>,
    /// The sending half of the call.
    responses: SendStream<Frame>,
    /// Applies injected faults to the requests. Without a fault they pass at once.
    inbound: FaultyLink<FetchRequest>,
    /// Applies injected faults to the responses.
    outbound: FaultyLink<Frame>,
}

/// The response that is being built.
#[derive(Default)]
struct PartialResponse {
    /// What has been read and not sent yet.
    unsent: Vec<PartitionData>,
    unsent_bytes: usize,
    /// What is left of the last read, if that was a large one.
    rest: Option<Rest>,
    /// Whether the response has any records, offset updates or errors.
    has_results: bool,
}

impl PartialResponse {
    fn push(&mut self, data: PartitionData) {
        self.unsent_bytes += data.batches.iter().map(bytes::Bytes::len).sum::<usize>();
        self.unsent.push(data);
        self.has_results = true;
    }

    fn take_unsent(&mut self) -> Vec<PartitionData> {
        self.unsent_bytes = 0;
        std::mem::take(&mut self.unsent)
    }
}

/// What a stream waits for.
enum Event {
    Request(FetchRequest),
    /// A message that an injected fault has delayed.
    Response(Frame),
    /// A partition has changed, or a timer is due.
    Wake,
}

/// Why a stream ends.
#[derive(Debug, thiserror::Error)]
enum StreamEnd {
    #[error("the follower closed its stream")]
    Closed,
    #[error("{0}")]
    Codec(#[from] CodecError),
    #[error("{0}")]
    Session(#[from] SessionError),
    #[error("{0}")]
    Malformed(#[from] Malformed),
    #[error("dropped by an injected fault")]
    Blocked(#[from] Blocked),
}

impl FollowerStream {
    /// Starts an empty fetch session for `peer`, and registers it so that the replicas can wake it.
    pub(super) fn open(
        context: Arc<LeaderContext>,
        peer: &PeerBroker,
        responses: SendStream<Frame>,
    ) -> FollowerStream {
        let (stream, wakes) = context.replicas.purgatory.open_stream();
        let session = LeaderSession::new(stream, peer.broker, peer.broker_epoch, LeaderSession::MAX_REQUESTS);
        let times = context.diagnostics.followers.open(peer.broker, peer.fetcher);
        let reader = ThrottledReader::new(Arc::clone(&context));
        let inbound = FaultyLink::new(&context.faults, peer.broker, Direction::In);
        let outbound = FaultyLink::new(&context.faults, peer.broker, Direction::Out);

        FollowerStream {
            counted_until: context.clock.mono(),
            context,
            session,
            reader,
            stream,
            wakes,
            times,
            unreported: LeaderTimes::default(),
            begun_response: None,
            responses,
            inbound,
            outbound,
        }
    }

    /// Serves the stream until either end closes it, and then sends the reason as the call's gRPC status.
    pub(super) async fn serve(
        mut self,
        first: FetchRequest,
        mut requests: MessageReader,
    ) -> Result<(), h2::Error> {
        let end = match self.run(first, &mut requests).await {
            Ok(never) => match never {},
            Err(end) => end,
        };
        tracing::debug!("fetch stream of broker {}: {end}", self.session.follower());

        let status = match end {
            StreamEnd::Session(_) | StreamEnd::Malformed(_) | StreamEnd::Codec(_) => {
                Status::invalid_argument(end.to_string())
            }
            StreamEnd::Blocked(_) => Status::unavailable(end.to_string()),
            StreamEnd::Closed => Status::ok(""),
        };

        let mut trailers = HeaderMap::new();
        status.add_header(&mut trailers).map_err(|_| h2::Reason::INTERNAL_ERROR)?;
        self.responses.send_trailers(trailers)
    }

    /// Alternates between sending the responses that are due and waiting for the next event.
    async fn run(
        &mut self,
        first: FetchRequest,
        requests: &mut MessageReader,
    ) -> Result<std::convert::Infallible, StreamEnd> {
        // The window is the number of requests that the follower keeps in flight.
        self.times.set_window((first.max_outstanding as usize).min(LeaderSession::MAX_REQUESTS));
        if let Some(first) = self.inbound.pass(first, Message::encoded_len) {
            self.handle_request(&first)?;
        }

        let mut timer = LazyTimer::default();
        loop {
            self.respond().await?;

            let deadline = self.session.deadline().into_iter().chain(self.reader.retry_at()).min();
            let deadline = deadline.map(|at| self.context.clock.instant(at));
            let event = poll_fn(|context| {
                // The wake-ups are taken even if a message is ready, so that one response covers both.
                let woken = self.wakes.poll_take(context, |partition| self.session.wake(partition));
                if let Poll::Ready(event) = self.poll_message(requests, context) {
                    return Poll::Ready(event);
                }
                let is_due =
                    woken.is_ready() || deadline.is_some_and(|at| timer.poll_until(context, at).is_ready());
                if is_due { Poll::Ready(Ok(Event::Wake)) } else { Poll::Pending }
            });

            let event = event.await?;
            self.count_wait();
            match event {
                Event::Request(request) => self.handle_request(&request)?,
                Event::Response(frame) => self.send(frame).await?,
                Event::Wake => {}
            }
            for partition in self.reader.take_due_retries() {
                self.session.wake(partition);
            }
        }
    }

    /// Counts the wait that has just ended, if a request has waited too.
    fn count_wait(&mut self) {
        let us = self.uncounted_us(self.context.clock.mono());
        if self.session.current_sequence().is_none() {
            return;
        }

        if self.reader.has_postponed_reads() {
            self.unreported.read_us += us;
        } else if self.reader.retry_at().is_some() {
            self.unreported.throttled_us += us;
        } else {
            self.unreported.waited_us += us;
        }
    }

    /// Returns the microseconds since the last call.
    fn uncounted_us(&mut self, now: Mono) -> u64 {
        now.0.saturating_sub(std::mem::replace(&mut self.counted_until, now).0)
    }

    /// Takes the times for a message that has been read just now. Also returns the duration of the last turn.
    fn take_times(&mut self, now: Mono) -> (LeaderTimes, u64) {
        self.unreported.read_us += self.uncounted_us(now);
        let (held_us, turn_us) = self.times.held_and_turn_us(now);
        let is_throttled = self.reader.take_has_throttled();
        (LeaderTimes { held_us, is_throttled, ..std::mem::take(&mut self.unreported) }, turn_us)
    }

    /// Polls for a response whose injected delay is over, and then for the follower's next request.
    fn poll_message(
        &mut self,
        requests: &mut MessageReader,
        context: &mut Context<'_>,
    ) -> Poll<Result<Event, StreamEnd>> {
        if let Poll::Ready(frame) = self.outbound.poll_next(context)? {
            return Poll::Ready(Ok(Event::Response(frame)));
        }

        while !self.inbound.is_full()
            && let Poll::Ready(request) = requests.poll_message(context)?
        {
            let request = request.ok_or(StreamEnd::Closed)?;
            if let Some(request) = self.inbound.pass(request, Message::encoded_len) {
                return Poll::Ready(Ok(Event::Request(request)));
            }
        }

        // The requests that an injected fault has held back come out here.
        self.inbound.poll_next(context)?.map(|request| Ok(Event::Request(request)))
    }

    /// Passes a request to the session. The response is left to [`FollowerStream::respond`].
    fn handle_request(&mut self, request: &FetchRequest) -> Result<(), StreamEnd> {
        let now = self.context.clock.mono();
        self.times.record_request(now, request.max_partition_bytes.min(request.max_bytes).into());

        let request = session_request(request, self.context.id)?;
        for at in &request.forgotten {
            self.reader.forget(*at);
        }
        self.session.request(now, request)?;

        if !self.session.awaits_acknowledgement() {
            self.times.record_all_acknowledged();
        }
        Ok(())
    }

    /// Reads the partitions that are ready and sends the responses that are due. A follower may have several
    /// requests in flight, so there may be several responses.
    async fn respond(&mut self) -> Result<(), StreamEnd> {
        loop {
            let mut response = PartialResponse::default();
            let mut now = self.context.clock.mono();
            while let Some((at, fetch)) = self.session.next_turn(now) {
                self.serve_turn(now, at, fetch, &mut response).await;
                if response.unsent_bytes >= MIN_PART_BYTES || response.rest.is_some() {
                    self.send_parts(&mut response).await?;
                    now = self.context.clock.mono();
                }
            }
            let Some(sequence) = self.session.finish(now) else {
                // No response is due yet. Dropping `response` loses nothing: if it contained any partition,
                // it would be due.
                return Ok(());
            };

            // An empty response counts as a fetch whose wait has expired.
            if !response.has_results {
                self.context.diagnostics.metrics.follower_fetch_expires.one();
            }
            self.times.set_responses_overlap(self.session.responses_overlap());
            let queued = self.session.queued_responses();
            let now = self.context.clock.mono();
            let (times, turn_us) = self.take_times(now);
            self.times.record_response(now, queued.all, queued.in_sync);

            let partitions = response.unsent;
            let last = FetchResponse { sequence, partitions, last: true, ..FetchResponse::default() };
            self.send_messages(last, LeaderTimes { is_full: queued.all > 0, ..times }, turn_us).await?;
        }
    }

    /// Serves one partition, and adds its result to the response.
    async fn serve_turn(
        &mut self,
        now: Mono,
        at: TopicPartition,
        fetch: FollowerFetch,
        response: &mut PartialResponse,
    ) {
        let generation = self.session.generation(at).expect("only a partition of the session gets a turn");
        let Some(outcome) = self.reader.read(now, Turn { at, fetch, generation }).await else {
            // The partition waits for the disk, and the response goes out without it.
            self.session.postpone(at, &fetch);
            return;
        };

        let is_in_response = self.session.record_served(at, outcome.served);
        if is_in_response && let Some(data) = outcome.data {
            response.push(data);
            if outcome.rest.is_some() {
                response.rest = outcome.rest;
            }
        }
    }

    /// Sends what has been read, and then reads and sends the further pieces of a large read. If nothing more
    /// can be added to the response, the last piece stays in `response`, to go out with its final message.
    async fn send_parts(&mut self, response: &mut PartialResponse) -> Result<(), StreamEnd> {
        // The follower's request also acknowledges records of partitions that have not had their turn yet.
        // Serve those first: the send below can block on a slow follower, and must not delay the commit of
        // these writes.
        while let Some((at, fetch)) = self.session.next_acknowledgement() {
            self.serve_turn(self.context.clock.mono(), at, fetch, response).await;
        }

        while let Some(rest) = response.rest.take() {
            self.send_unsent(response).await?;

            let at = rest.turn.at;
            let Some(piece) = self.reader.read_next_piece(rest).await else { break };
            self.session.record_piece(at, piece.served);
            response.push(piece.data.expect("a piece has records"));
            response.rest = piece.rest;
        }

        if self.session.may_read_more() { self.send_unsent(response).await } else { Ok(()) }
    }

    /// Sends what has been read so far as a non-final part of the response.
    async fn send_unsent(&mut self, response: &mut PartialResponse) -> Result<(), StreamEnd> {
        let sequence = self.session.current_sequence().expect("a response is built for a request");
        let partitions = response.take_unsent();
        let now = self.context.clock.mono();
        let (times, turn_us) = self.take_times(now);
        self.times.record_part(now);
        self.send_messages(FetchResponse { sequence, partitions, ..FetchResponse::default() }, times, turn_us)
            .await
    }

    /// Sends a response, or a part of one. Its first message reports the `times`.
    async fn send_messages(
        &mut self,
        response: FetchResponse,
        mut times: LeaderTimes,
        turn_us: u64,
    ) -> Result<(), StreamEnd> {
        let sequence = response.sequence;
        let begins_response = self.begun_response.replace(sequence) != Some(sequence);
        let bytes = record_bytes(&response);
        let may_take_long = bytes >= ANNOUNCED_BYTES || (bytes > 0 && turn_us >= ANNOUNCED_TURN_US);
        let announcement = FetchResponse { sequence, ..FetchResponse::default() };
        let announcement = if begins_response && may_take_long { Some(announcement) } else { None };

        for mut message in announcement.into_iter().chain(messages(response)) {
            message.times = Some(std::mem::take(&mut times));
            self.send_through_faults(encode(message)).await?;
        }
        // The time for sending is the network's.
        self.counted_until = self.context.clock.mono();
        Ok(())
    }

    /// Sends a message, or queues it piece by piece if an injected fault slows the link. While that queue is
    /// full, this waits for its oldest piece and sends that.
    async fn send_through_faults(&mut self, mut frame: Frame) -> Result<(), StreamEnd> {
        while !frame.is_empty() {
            let piece = self.outbound.next_piece(&mut frame);
            if let Some(piece) = self.outbound.pass(piece, Frame::len) {
                self.send(piece).await?;
            } else if self.outbound.is_full() {
                let oldest = poll_fn(|context| self.outbound.poll_next(context)).await?;
                self.send(oldest).await?;
            }
        }
        Ok(())
    }

    async fn send(&mut self, frame: Frame) -> Result<(), StreamEnd> {
        send(&mut self.responses, frame).await.map_err(|_| StreamEnd::Closed)
    }
}

impl Drop for FollowerStream {
    fn drop(&mut self) {
        self.context.replicas.purgatory.close_stream(self.stream);
        self.times.closed();
    }
}

/// Converts a follower's request to the session's form. `leader` is this broker.
fn session_request(request: &FetchRequest, leader: BrokerId) -> Result<SessionRequest, Malformed> {
    let partitions = request
        .partitions
        .iter()
        .map(|wanted| {
            let fetch = PartitionFetch::try_from(wanted)?;
            let state = FetchState {
                leader,
                leader_epoch: fetch.leader_epoch,
                position: fetch.position,
                last_epoch: fetch.last_epoch,
                log_start: fetch.log_start,
                // During a repair, where the committed records of the follower's damaged log ended.
                set_aside: fetch.set_aside,
                generation: fetch.generation,
                // The follower lacks disk space or file descriptors.
                cannot_append: wanted.cannot_append,
                // The follower has started without this log, and has not been in sync since.
                is_displaced: wanted.is_new_log,
            };
            Ok((fetch.partition, state))
        })
        .collect::<Result<_, Malformed>>()?;
    let forgotten = request.forgotten.iter().map(TopicPartition::try_from).collect::<Result<_, _>>()?;

    Ok(SessionRequest {
        sequence: request.sequence,
        partitions,
        forgotten,
        max_wait: Duration::from_millis(u64::from(request.max_wait_ms)),
        max_bytes: request.max_bytes as usize,
        max_partition_bytes: request.max_partition_bytes as usize,
        max_outstanding: request.max_outstanding as usize,
    })
}
