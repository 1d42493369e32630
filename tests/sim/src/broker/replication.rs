//! Both ends of the fetch streams between followers and leaders.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use minikafka_explain::StreamTimes;
use minikafka_log_manager::Runtime;
use minikafka_model::{BrokerId, ErrorCode, LeaderEpoch, Mono, TopicPartition};
use minikafka_replication::{
    Bounds, Effect, FetchLimits, FetchResponse, Fetched, FollowerFetch, FollowerFetchResult, FollowerSession,
    LeaderSession, Next, NotServed, Served, StreamId,
};
use minikafka_report::{Fetching, StreamDiagnostics, StreamPace};
use minikafka_storage::EpochCheckpoint;

use super::Broker;
use super::runtime::{Handle, SimRuntime};
use crate::context::{Context, FollowerEvent, Observation, Timer};
use crate::message::{FetchedPartition, Message, Node};
use crate::setup::ms;

const RECONNECT_BACKOFF: Duration = ms(150);
const STREAM_TIMEOUT: Duration = ms(1500);

#[derive(Default)]
pub(super) struct Streams {
    served: BTreeMap<StreamId, LeaderSession>,
    /// The times of each follower's latest stream.
    times: BTreeMap<BrokerId, (StreamId, StreamTimes)>,
    fetchers: BTreeMap<BrokerId, Fetcher>,
    /// Epoch checkpoints that fetchers are writing, with the leader that each fetches from.
    epoch_writes: BTreeMap<u64, (BrokerId, Handle, LeaderEpoch, EpochCheckpoint)>,
}

struct Fetcher {
    session: FollowerSession,
    stream: Option<StreamId>,
    /// When to open a new stream, unless the current one delivers something first.
    deadline: Mono,
    last_request: Option<Mono>,
    /// The first request since the last response.
    waiting_since: Option<Mono>,
    /// Whether a stream has failed since the last response.
    has_failed: bool,
}

impl Streams {
    /// What `explain` learns about a follower's stream.
    pub(super) fn serving(&self, follower: BrokerId, now: Mono) -> Option<(StreamDiagnostics, StreamPace)> {
        let (id, times) = self.times.get(&follower)?;
        let (stream, pace) = times.snapshot(now);
        Some((StreamDiagnostics { open: self.served.contains_key(id), ..stream }, pace))
    }

    /// What `explain` learns about the fetcher for a leader.
    pub(super) fn fetching(&self, leader: BrokerId, now: Mono) -> Option<Fetching> {
        let fetcher = self.fetchers.get(&leader)?;
        let ago = |at| now.since(at).as_millis() as u64;
        Some(Fetching {
            asked_ms_ago: fetcher.last_request.map(ago),
            unheard_ms: fetcher.waiting_since.map(ago),
            trouble: fetcher.has_failed.then(|| "the stream failed".to_owned()),
            ..Fetching::default()
        })
    }
}

/// Responses are small, so that catching up takes several. Half of the sessions pipeline their requests.
fn new_session(cx: &Context) -> FollowerSession {
    let max_partition_bytes = cx.workload.fetch_max_bytes.unwrap_or_else(|| cx.pick(&[200, 1000]));
    FollowerSession::new(FetchLimits {
        max_wait: ms(500),
        max_bytes: 2 * max_partition_bytes,
        max_partition_bytes,
        max_outstanding: cx.setup.fetches_in_flight.unwrap_or_else(|| cx.pick(&[1, 1, 2, 8])),
    })
}

impl Broker {
    pub(super) fn receive_from_broker(&mut self, peer: BrokerId, message: Message) {
        let (cx, from) = (&self.cx, Node::Broker(peer));
        let fetcher = self.streams.fetchers.get_mut(&peer).filter(|it| it.stream == message.stream());
        match (message, fetcher) {
            (Message::OpenStream { stream, broker_epoch }, _) => {
                let mut session = LeaderSession::new(stream, peer, broker_epoch, LeaderSession::MAX_REQUESTS);
                if let Some(crate::setup::Bug::Replication(bug)) = self.cx.bug {
                    session.seed_bug(bug);
                }
                self.streams.served.insert(stream, session);
                self.streams.times.insert(peer, (stream, StreamTimes::default()));
            }
            (Message::Fetch { stream, request }, _) => {
                let times = self.streams.times.get(&peer).filter(|(id, _)| *id == stream);
                if let Some((_, times)) = times {
                    times.set_window(request.max_outstanding);
                    times.record_request(cx.now(), request.max_partition_bytes as u64);
                }
                if let Some(session) = self.streams.served.get_mut(&stream)
                    && session.request(cx.now(), request).is_ok()
                {
                    if let Some((_, times)) = times
                        && !session.awaits_acknowledgement()
                    {
                        times.record_all_acknowledged();
                    }
                    return self.serve(stream);
                }
                self.streams.served.remove(&stream);
                cx.send(from, Message::StreamClosed { stream });
            }
            (Message::GetBounds { stream, at, leader_epoch, generation }, _) => {
                let handle = self.rt.get(at).ok_or(NotServed::NotLeader);
                let bounds = handle.and_then(|it| it.replica.borrow().bounds_for_follower(leader_epoch));
                cx.send(
                    from,
                    Message::Bounds { stream, at, generation, bounds: bounds.map_err(|it| it.code()) },
                );
            }
            (Message::StreamClosed { stream }, None) => {
                self.streams.served.remove(&stream);
            }
            (Message::StreamClosed { .. }, Some(fetcher)) => {
                (fetcher.stream, fetcher.deadline) = (None, cx.now().after(RECONNECT_BACKOFF));
                fetcher.has_failed = true;
                self.fetch(peer);
            }
            (Message::Fetched { partitions, .. }, Some(fetcher)) => {
                fetcher.deadline = cx.now().after(STREAM_TIMEOUT);
                fetcher.waiting_since = None;
                fetcher.has_failed = false;
                fetcher.session.handle_response();
                partitions.into_iter().for_each(|partition| self.apply_fetched(peer, partition));
                self.fetch(peer);
            }
            (Message::Bounds { at, generation, bounds, .. }, Some(_)) => {
                let Some(handle) = self.rt.get(at) else { return };
                let result =
                    self.rt.lock(&handle, |it, out| it.leader_bounds(cx.clocks(), generation, bounds, out));
                self.advance_fetcher(peer, &handle, result);
                self.fetch(peer);
            }
            _ => {}
        }
    }

    /// Moves a partition to the fetcher of its current leader.
    pub(super) fn update_fetcher(&mut self, at: TopicPartition) {
        let fetchers = &mut self.streams.fetchers;
        fetchers.values_mut().for_each(|fetcher| fetcher.session.remove(at));
        if let Some(request) = self.rt.get(at).and_then(|it| it.replica.borrow_mut().restart_fetch()) {
            let new = || Fetcher {
                session: new_session(&self.cx),
                stream: None,
                deadline: self.cx.now(),
                last_request: None,
                waiting_since: None,
                has_failed: false,
            };
            fetchers.entry(request.leader).or_insert_with(new).session.add(at, request);
        }
        for leader in fetchers.keys().copied().collect::<Vec<_>>() {
            self.fetch(leader);
        }
    }

    /// Sends the requests that are due, on a new stream if necessary.
    pub(super) fn fetch(&mut self, leader: BrokerId) {
        let (cx, to) = (&self.cx, Node::Broker(leader));
        let Some(fetcher) = self.streams.fetchers.get_mut(&leader) else { return };
        if fetcher.deadline <= cx.now() {
            if let Some(stream) = fetcher.stream.take() {
                fetcher.has_failed = !fetcher.session.is_empty();
                cx.send(to, Message::StreamClosed { stream });
            }
            let Some(broker_epoch) = self.link.epoch.filter(|_| !fetcher.session.is_empty()) else { return };
            for at in std::mem::replace(&mut fetcher.session, new_session(cx)).partitions() {
                let request =
                    self.rt.get(at).and_then(|it| it.replica.borrow_mut().restart_fetch_from(leader));
                if let Some(request) = request {
                    fetcher.session.add(at, request);
                }
            }
            fetcher.deadline = cx.now().after(STREAM_TIMEOUT);
            let stream = *fetcher.stream.insert(StreamId(cx.next_id()));
            cx.send(to, Message::OpenStream { stream, broker_epoch });
        }
        while let Some(stream) = fetcher.stream
            && let Some(request) = fetcher.session.next_request(cx.now())
        {
            fetcher.last_request = Some(cx.now());
            fetcher.waiting_since.get_or_insert(cx.now());
            cx.send(to, Message::Fetch { stream, request });
        }
        let wake = fetcher.session.next_wake(cx.now()).unwrap_or(fetcher.deadline);
        self.rt.timers.set(cx, wake.min(fetcher.deadline), Timer::Fetcher(leader));
    }

    fn apply_fetched(&mut self, leader: BrokerId, partition: FetchedPartition) {
        let FetchedPartition { at, generation, leader_epoch, response } = partition;
        let expected = self.streams.fetchers[&leader].session.expects(at, generation);
        let Some(handle) = self.rt.get(at).filter(|_| expected) else { return };
        let before = handle.replica.borrow().bounds();
        let fetched = Fetched { generation, answer: response };
        let result = self.rt.lock(&handle, |replica, out| replica.fetched(self.cx.clocks(), fetched, out));
        if handle.replica.borrow().bounds() != before {
            self.cx.observe(Observation::Follower(at, FollowerEvent::Applied(leader_epoch)));
        }
        self.advance_fetcher(leader, &handle, result);
    }

    fn advance_fetcher(&mut self, leader: BrokerId, handle: &Handle, (next, effects): (Next, Vec<Effect>)) {
        for effect in effects {
            if let Effect::WriteEpochs { leader_epoch, checkpoint } = effect {
                // The write takes time, during which other threads may change the replica.
                let id = self.cx.next_id();
                self.streams.epoch_writes.insert(id, (leader, Rc::clone(handle), leader_epoch, checkpoint));
                self.cx.after(self.cx.millis(0..20), Timer::EpochsWritten(id));
            } else {
                self.rt.perform_one(handle, effect);
            }
        }
        let at = handle.at;
        let current = self.rt.get(at).is_some_and(|it| it.instance == handle.instance);
        let Some(fetcher) = self.streams.fetchers.get_mut(&leader).filter(|_| current) else { return };
        fetcher.session.next(at, next);
        if let (Next::RequestBounds { leader_epoch, generation, .. }, Some(stream)) = (next, fetcher.stream) {
            self.cx.send(Node::Broker(leader), Message::GetBounds { stream, at, leader_epoch, generation });
        }
    }

    pub(super) fn write_epochs(&mut self, id: u64) {
        let Some((leader, handle, epoch, checkpoint)) = self.streams.epoch_writes.remove(&id) else { return };
        let result = self.rt.logs.write_epochs(&self.rt, &handle, epoch, &checkpoint);
        self.advance_fetcher(leader, &handle, result);
        self.fetch(leader);
    }

    pub(super) fn wake_stream(&mut self, stream: StreamId, at: TopicPartition) {
        if let Some(session) = self.streams.served.get_mut(&stream) {
            session.wake(at);
            self.rt.timers.set(&self.cx, self.cx.now().after(self.cx.millis(0..1)), Timer::Serve(stream));
        }
    }

    /// Responds to the requests of a stream that have data or have waited long enough.
    pub(super) fn serve(&mut self, stream: StreamId) {
        let cx = &self.cx;
        let Some(session) = self.streams.served.get_mut(&stream) else { return };
        loop {
            let mut partitions = Vec::new();
            while let Some((at, request)) = session.next_turn(cx.now()) {
                let generation = session.generation(at).unwrap_or(0);
                let (served, response) = serve_partition(cx, &self.rt, at, &request);
                if session.record_served(at, served)
                    && let Some(response) = response
                {
                    partitions.push(FetchedPartition {
                        at,
                        generation,
                        leader_epoch: request.leader_epoch,
                        response,
                    });
                }
            }
            if session.finish(cx.now()).is_none() {
                assert!(partitions.is_empty(), "a response without a request");
                break;
            }
            if let Some((_, times)) =
                self.streams.times.get(&session.follower()).filter(|(id, _)| *id == stream)
            {
                times.set_responses_overlap(session.responses_overlap());
                let queued = session.queued_responses();
                times.record_response(cx.now(), queued.all, queued.in_sync);
            }
            cx.send(Node::Broker(session.follower()), Message::Fetched { stream, partitions });
        }
        if let Some(deadline) = session.deadline() {
            self.rt.timers.set(cx, deadline, Timer::Serve(stream));
        }
    }
}

fn serve_partition(
    cx: &Context,
    rt: &SimRuntime,
    at: TopicPartition,
    request: &FollowerFetch,
) -> (Served, Option<FetchResponse>) {
    let refuse = |reason: NotServed| {
        (Served::other(&FollowerFetchResult::Refused(reason)), Some(FetchResponse::Error(reason.code())))
    };
    let data = |records, Bounds { high_watermark, log_start, .. }| {
        Some(FetchResponse::Data { records, high_watermark, log_start })
    };
    let Some(handle) = rt.get(at) else { return refuse(NotServed::NotLeader) };
    let response = rt.update(&handle, |replica, out| replica.follower_fetch(cx.now(), request, out));
    // A read-only leader notes the follower's log end, although it refuses the fetch.
    let noted = || handle.replica.borrow().leader().is_some_and(|(_, epoch)| epoch == request.leader_epoch);
    if !matches!(response, FollowerFetchResult::Refused(reason) if reason != NotServed::Offline || !noted()) {
        let FollowerFetch { broker: follower, broker_epoch, leader_epoch, .. } = *request;
        cx.observe(Observation::Follower(at, FollowerEvent::Served { follower, broker_epoch, leader_epoch }));
    }
    let served = Served::other(&response);
    match response {
        FollowerFetchResult::Read { plan, bounds } => {
            match plan.run(minikafka_replication::Isolation::ReadUncommitted, None) {
                Ok((read, _)) => (Served::read(&read, bounds), data(read.batches, bounds)),
                Err(error) => {
                    rt.logs.replica_error(rt, &handle, &error);
                    refuse(NotServed::Offline)
                }
            }
        }
        FollowerFetchResult::News { bounds } => (served, data(Vec::new(), bounds)),
        FollowerFetchResult::Diverging(divergence) => (served, Some(FetchResponse::Diverging(divergence))),
        FollowerFetchResult::OutOfRange => (served, Some(FetchResponse::Error(ErrorCode::OffsetOutOfRange))),
        FollowerFetchResult::Refused(reason) => refuse(reason),
        FollowerFetchResult::Later { .. } | FollowerFetchResult::Parked { .. } => (served, None),
    }
}
