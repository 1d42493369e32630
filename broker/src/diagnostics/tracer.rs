//! Records the steps of traced writes, which are batches that contain a `traceparent` record header.
//!
//! A *step* is one timestamped event in the batch's life: appended, fetched by a follower, acknowledged,
//! committed, or answered. To notice the later steps, the leader remembers the batch's offsets until it is
//! committed, answered and acknowledged by every in-sync follower, or for at most [`MAX_AGE`].
//!
//! While no batch is being traced, the cost is one atomic load per replica input.

use std::collections::{BTreeSet, VecDeque};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use minikafka_model::batch::{BatchHeader, find_trace};
use minikafka_model::{BrokerId, ErrorCode, LeaderEpoch, Mono, Offset, Ticket, TopicPartition, TraceId};
use minikafka_node::Clock;
use minikafka_proto::replica::TracedBatch;
use minikafka_replication::{Produced, Replica, TransactionRefusal};
use minikafka_report::{Node, Step, StepKind};
use parking_lot::Mutex;

use crate::error_code::HasErrorCode;
use crate::partition::Partition;

/// Maximum number of stored steps, over all traces.
const MAX_STEPS: usize = 8192;
/// Maximum number of batches traced at once. The oldest is evicted.
const MAX_BATCHES: usize = 256;
/// How long an unacknowledged batch is traced.
const MAX_AGE: Duration = Duration::from_secs(60);
/// The longest valid topic name. A refused batch can have any name.
const MAX_TOPIC_CHARS: usize = 249;

/// Where and why a batch was refused.
pub(crate) struct Refusal<'a> {
    /// Empty if the request has an unknown topic id.
    pub(crate) topic: &'a str,
    pub(crate) partition: i32,
    pub(crate) code: ErrorCode,
    /// Describes the cause. It is called only for a traced batch.
    pub(crate) why: &'a dyn Fn() -> String,
}

/// The recorded steps and the batches still being traced.
#[derive(Debug)]
pub(crate) struct Tracer {
    id: BrokerId,
    clock: Clock,
    /// The length of `inner.batches`, which can be read without the lock.
    batch_count: AtomicUsize,
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    steps: RecentSteps,
    /// The batches whose replication is still being traced, oldest first.
    batches: VecDeque<TrackedBatch>,
}

/// The last [`MAX_STEPS`] steps, oldest first.
#[derive(Debug, Default)]
struct RecentSteps(VecDeque<(TraceId, Step)>);

impl RecentSteps {
    fn push(&mut self, trace: TraceId, step: Step) {
        if self.0.len() == MAX_STEPS {
            self.0.pop_front();
        }
        self.0.push_back((trace, step));
    }

    fn for_trace(&self, trace: TraceId) -> Vec<Step> {
        self.0.iter().filter(|(id, _)| *id == trace).map(|(_, step)| step.clone()).collect()
    }
}

/// A traced batch in the log of a local leader.
#[derive(Debug)]
struct TrackedBatch {
    trace: TraceId,
    at: TopicPartition,
    /// The offsets of the batch's first and last records.
    base: Offset,
    last: Offset,
    /// When it was appended.
    since: Mono,
    /// The time of its step [`StepKind::Appended`]. A retry has the same offsets, but another time.
    appended_us: i64,
    /// The first epoch of the leadership that appended it.
    leader_since: Option<LeaderEpoch>,
    /// Whether that leadership lasts. Afterwards, the same offsets may hold other records.
    is_led: bool,
    /// The Produce request, until it has its response.
    ticket: Option<Ticket>,
    /// The followers that the batch was sent to.
    sent: BTreeSet<BrokerId>,
    /// The followers that have acknowledged the batch.
    acknowledged: BTreeSet<BrokerId>,
    /// The in-sync followers that must acknowledge the batch.
    required_followers: BTreeSet<BrokerId>,
    committed: bool,
}

impl Tracer {
    pub(super) fn new(id: BrokerId, clock: Clock) -> Tracer {
        Tracer { id, clock, batch_count: AtomicUsize::new(0), inner: Mutex::default() }
    }

    /// Whether any batch is being traced.
    pub(crate) fn any(&self) -> bool {
        self.batch_count.load(Ordering::Relaxed) > 0
    }

    /// Returns the recorded steps of a trace.
    pub(crate) fn steps(&self, trace: TraceId) -> Vec<Step> {
        let inner = self.inner.lock();
        let led = inner.batches.iter().filter(|batch| batch.trace == trace && batch.is_led);
        let followed_appends = BTreeSet::from_iter(led.map(|batch| (batch.base, batch.appended_us)));

        let mut steps = inner.steps.for_trace(trace);
        for step in &mut steps {
            if let StepKind::Appended { base_offset, followed, .. } = &mut step.what {
                *followed = followed_appends.contains(&(*base_offset, step.time_us));
            }
        }
        steps
    }

    /// Calls `visit` on each traced batch of a partition, stores the resulting steps and drops finished
    /// batches.
    fn visit(&self, at: TopicPartition, mut visit: impl FnMut(&mut TrackedBatch) -> Option<Step>) {
        let now = self.clock.mono();
        let mut inner = self.inner.lock();
        let Inner { steps, batches } = &mut *inner;
        for batch in batches.iter_mut().filter(|batch| batch.at == at) {
            if let Some(step) = visit(batch) {
                steps.push(batch.trace, Step { offset: Some(batch.base), ..step });
            }
        }

        let is_finished = |batch: &TrackedBatch| {
            let done = batch.committed
                && batch.ticket.is_none()
                && batch.required_followers.is_subset(&batch.acknowledged);
            done || now.since(batch.since) > MAX_AGE
        };
        batches.retain(|batch| !is_finished(batch));
        self.batch_count.store(batches.len(), Ordering::Relaxed);
    }

    /// Describes a step that this broker takes now, without the offset of its batch.
    fn step(&self, hosted: &Partition, what: StepKind) -> Step {
        self.step_in(&hosted.topic, hosted.at.partition.0, what)
    }

    fn step_in(&self, topic: &str, partition: i32, what: StepKind) -> Step {
        Step {
            time_us: self.clock.wall_us(),
            node: Node::Broker(self.id),
            topic: topic.chars().take(MAX_TOPIC_CHARS).collect(),
            partition,
            offset: None,
            what,
        }
    }

    fn record(&self, trace: TraceId, step: Step) {
        self.inner.lock().steps.push(trace, step);
    }

    /// Records that a valid batch has reached its replica.
    pub(crate) fn record_arrival(&self, hosted: &Partition, trace: TraceId, bytes: usize, records: i32) {
        self.record(trace, self.step(hosted, StepKind::Received { bytes, records }));
    }

    /// Records the refusal of a batch whose arrival is recorded.
    pub(crate) fn record_refusal(&self, trace: TraceId, refusal: &Refusal<'_>) {
        let what = StepKind::Refused { error: refusal.code.name().to_owned(), why: (refusal.why)() };
        self.record(trace, self.step_in(refusal.topic, refusal.partition, what));
    }

    /// Records the arrival and the refusal of a batch that has not passed validation, if it is traced. Finding
    /// that out decompresses at most `budget` bytes, which are subtracted.
    pub(crate) fn record_unread_batch(&self, batch: &[u8], budget: &mut usize, refusal: &Refusal<'_>) {
        if let Some(trace) = find_trace(batch, budget)
            && let Ok(header) = BatchHeader::parse(batch)
        {
            let received = StepKind::Received { bytes: header.size, records: header.count };
            self.record(trace, self.step_in(refusal.topic, refusal.partition, received));
            self.record_refusal(trace, refusal);
        }
    }

    /// Records the result of an append. `leader_since` is [`Replica::leader_since`] before it.
    ///
    /// Call it under the replica's lock, so that no follower can fetch the batch before it is tracked.
    pub(crate) fn record_produce(
        &self,
        hosted: &Partition,
        replica: &Replica,
        leader_since: Option<LeaderEpoch>,
        trace: TraceId,
        produced: &Result<Produced, TransactionRefusal>,
        ticket: Ticket,
    ) {
        let refuse = |code, why: &dyn Fn() -> String| {
            let partition = hosted.at.partition.0;
            self.record_refusal(trace, &Refusal { topic: &hosted.topic, partition, code, why });
        };
        let written = match produced {
            Ok(Produced::Done(written) | Produced::Waiting(written) | Produced::TooFewCopies(written)) => {
                written
            }
            Ok(Produced::Refused(refusal)) => return refuse(refusal.code(), &|| refusal.to_string()),
            Err(refusal) => return refuse(refusal.code(), &|| refusal.to_string()),
        };

        let isr = replica.status().isr;
        let required_followers = isr.iter().copied().filter(|id| *id != self.id).collect();
        let appended = StepKind::Appended {
            base_offset: written.base_offset,
            last_offset: written.last_offset,
            duplicate: written.duplicate,
            isr,
            followed: true,
        };
        let step = Step { offset: Some(written.base_offset), ..self.step(hosted, appended) };
        let batch = TrackedBatch {
            trace,
            at: hosted.at,
            base: written.base_offset,
            last: written.last_offset,
            since: self.clock.mono(),
            appended_us: step.time_us,
            leader_since,
            is_led: true,
            ticket: Some(ticket),
            sent: BTreeSet::new(),
            acknowledged: BTreeSet::new(),
            required_followers,
            committed: false,
        };

        let mut inner = self.inner.lock();
        inner.steps.push(trace, step);
        if inner.batches.len() == MAX_BATCHES {
            inner.batches.pop_front();
        }
        inner.batches.push_back(batch);
        self.batch_count.store(inner.batches.len(), Ordering::Relaxed);
    }

    /// Records the commit of the batches below the high watermark, and notices the end of a leadership. Call it
    /// under the replica's lock, after each input.
    pub(crate) fn record_progress(&self, hosted: &Partition, replica: &Replica) {
        self.visit(hosted.at, |batch| {
            batch.is_led = replica.is_leader() && replica.leader_since() == batch.leader_since;
            let high_watermark = replica.bounds()?.high_watermark;
            if !batch.is_led || batch.committed || high_watermark <= batch.last {
                return None;
            }
            batch.committed = true;
            Some(self.step(hosted, StepKind::Committed { high_watermark }))
        });
    }

    /// Records a follower's acknowledgement of the batches below `log_end`.
    pub(crate) fn record_acknowledgement(
        &self,
        hosted: &Partition,
        follower: BrokerId,
        log_end: Offset,
        time_us: i64,
    ) {
        self.visit(hosted.at, |batch| {
            let is_new = batch.is_led && log_end > batch.last && batch.acknowledged.insert(follower);
            is_new.then(|| Step { time_us, ..self.step(hosted, StepKind::AcknowledgedBy { follower }) })
        });
    }

    /// Records that `position..end` was sent to a follower. Returns the traced batches in that range.
    pub(crate) fn record_sent(
        &self,
        hosted: &Partition,
        follower: BrokerId,
        position: Offset,
        end: Offset,
    ) -> Vec<TracedBatch> {
        let mut traced = Vec::new();
        self.visit(hosted.at, |batch| {
            if !batch.is_led || batch.last < position || batch.base >= end {
                return None;
            }
            traced.push(TracedBatch {
                trace_id: batch.trace.0.to_be_bytes().to_vec().into(),
                last_offset: batch.last.0,
                base_offset: Some(batch.base.0),
            });
            batch.sent.insert(follower).then(|| self.step(hosted, StepKind::FetchedBy { follower, position }))
        });
        traced
    }

    /// Records that the local follower appended these batches.
    pub(crate) fn record_replicated(&self, hosted: &Partition, traced: &[TracedBatch]) {
        let Some(bounds) = hosted.summary().bounds else { return };
        for batch in traced.iter().filter(|batch| bounds.log_end.0 > batch.last_offset) {
            if let Some(id) = batch.trace_id.first_chunk() {
                let what = StepKind::Replicated { follower: self.id, log_end: bounds.log_end };
                let step = Step { offset: Some(Offset(batch.base_offset())), ..self.step(hosted, what) };
                self.record(TraceId(u128::from_be_bytes(*id)), step);
            }
        }
    }

    /// Records the response to a write whose batch was appended.
    pub(crate) fn record_response(&self, hosted: &Partition, ticket: Ticket, code: ErrorCode) {
        self.visit(hosted.at, |batch| {
            batch.ticket.take_if(|waiting| *waiting == ticket)?;
            let error = (code != ErrorCode::None).then(|| code.name().to_owned());
            Some(self.step(hosted, StepKind::Answered { error }))
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_step_beyond_the_limit_evicts_the_oldest() {
        let step = Step {
            time_us: 0,
            node: Node::Broker(BrokerId(2)),
            topic: "t".to_owned(),
            partition: 0,
            offset: None,
            what: StepKind::Replicated { follower: BrokerId(2), log_end: Offset(1) },
        };
        let mut steps = RecentSteps::default();
        (0..=MAX_STEPS as u128).for_each(|id| steps.push(TraceId(id), step.clone()));

        assert_eq!([0, 1, MAX_STEPS as u128].map(|id| steps.for_trace(TraceId(id)).len()), [0, 1, 1]);
        assert_eq!(steps.0.capacity(), MAX_STEPS);
    }
}
