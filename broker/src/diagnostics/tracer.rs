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

use minikafka_model::{BrokerId, ErrorCode, Mono, Offset, Ticket, TopicPartition, TraceId};
use minikafka_node::Clock;
use minikafka_proto::replica::TracedBatch;
use minikafka_replication::Produced;
use minikafka_report::{Step, StepKind};
use parking_lot::Mutex;

use crate::error_code::HasErrorCode;
use crate::partition::Partition;

/// Maximum number of stored steps, over all traces.
const MAX_STEPS: usize = 8192;
/// Maximum number of batches traced at once. The oldest is evicted.
const MAX_BATCHES: usize = 256;
/// How long an unacknowledged batch is traced.
const MAX_AGE: Duration = Duration::from_secs(60);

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
    /// The Produce request that is waiting for the batch.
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
        self.inner.lock().steps.for_trace(trace)
    }

    /// Calls `visit` on each traced batch of a partition, stores the resulting steps and drops finished
    /// batches.
    fn visit(
        &self,
        at: TopicPartition,
        now: Mono,
        mut visit: impl FnMut(&mut TrackedBatch) -> Vec<(TraceId, Step)>,
    ) {
        let mut inner = self.inner.lock();
        let Inner { steps, batches } = &mut *inner;
        for batch in batches.iter_mut().filter(|batch| batch.at == at) {
            visit(batch).into_iter().for_each(|(trace, step)| steps.push(trace, step));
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

    /// Describes a step that this broker takes now.
    fn step(&self, hosted: &Partition, what: StepKind) -> Step {
        Step {
            time_us: self.clock.wall_us(),
            node: format!("broker {}", self.id),
            topic: hosted.topic.to_string(),
            partition: hosted.at.partition.0,
            what,
        }
    }

    /// Records a step, whether or not its batch is being tracked.
    pub(crate) fn record(&self, hosted: &Partition, trace: TraceId, what: StepKind) {
        let step = self.step(hosted, what);
        self.inner.lock().steps.push(trace, step);
    }

    /// Records the result of an append. Must be called before the append's effects are performed.
    pub(crate) fn record_produce(
        &self,
        hosted: &Partition,
        trace: TraceId,
        produced: &Produced,
        ticket: Ticket,
    ) {
        let (written, is_waiting) = match produced {
            Produced::Done(written) => (*written, false),
            Produced::Waiting(written) => (*written, true),
            Produced::Refused(refusal) => {
                let error = refusal.code().name().to_owned();
                self.record(hosted, trace, StepKind::Refused { error, why: refusal.to_string() });
                return;
            }
        };

        let isr = hosted.lock().replica.status().isr;
        let batch = TrackedBatch {
            trace,
            at: hosted.at,
            base: written.base_offset,
            last: written.last_offset,
            since: self.clock.mono(),
            ticket: is_waiting.then_some(ticket),
            sent: BTreeSet::new(),
            acknowledged: BTreeSet::new(),
            required_followers: isr.iter().copied().filter(|id| *id != self.id).collect(),
            committed: false,
        };

        let appended = StepKind::Appended {
            base_offset: written.base_offset,
            last_offset: written.last_offset,
            duplicate: written.duplicate,
            isr,
        };
        self.record(hosted, trace, appended);
        if !is_waiting {
            self.record(hosted, trace, StepKind::Answered { error: None });
        }

        // The high watermark may have passed the batch already.
        self.watch_batch(batch);
        let high_watermark = hosted.summary().bounds.map(|bounds| bounds.high_watermark);
        self.record_high_watermark(hosted, high_watermark);
    }

    /// Starts to follow a batch's replication. If `MAX_BATCHES` are tracked, the oldest is evicted.
    fn watch_batch(&self, batch: TrackedBatch) {
        let mut inner = self.inner.lock();
        if inner.batches.len() == MAX_BATCHES {
            inner.batches.pop_front();
        }
        inner.batches.push_back(batch);
        self.batch_count.store(inner.batches.len(), Ordering::Relaxed);
    }

    /// Records the commit of batches below the high watermark.
    pub(crate) fn record_high_watermark(&self, hosted: &Partition, high_watermark: Option<Offset>) {
        let Some(high_watermark) = high_watermark else { return };
        self.visit(hosted.at, self.clock.mono(), |batch| {
            if batch.committed || high_watermark <= batch.last {
                return Vec::new();
            }
            batch.committed = true;
            vec![(batch.trace, self.step(hosted, StepKind::Committed { high_watermark }))]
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
        self.visit(hosted.at, self.clock.mono(), |batch| {
            if log_end > batch.last && batch.acknowledged.insert(follower) {
                let step = self.step(hosted, StepKind::AcknowledgedBy { follower });
                vec![(batch.trace, Step { time_us, ..step })]
            } else {
                Vec::new()
            }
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
        self.visit(hosted.at, self.clock.mono(), |batch| {
            if batch.last < position || batch.base >= end {
                return Vec::new();
            }
            traced.push(TracedBatch {
                trace_id: batch.trace.0.to_be_bytes().to_vec().into(),
                last_offset: batch.last.0,
            });
            if batch.sent.insert(follower) {
                vec![(batch.trace, self.step(hosted, StepKind::FetchedBy { follower, position }))]
            } else {
                Vec::new()
            }
        });
        traced
    }

    /// Records that the local follower appended these batches.
    pub(crate) fn record_replicated(&self, hosted: &Partition, traced: &[TracedBatch]) {
        let Some(bounds) = hosted.summary().bounds else { return };
        for batch in traced.iter().filter(|batch| bounds.log_end.0 > batch.last_offset) {
            if let Some(id) = batch.trace_id.first_chunk() {
                let what = StepKind::Replicated { follower: self.id, log_end: bounds.log_end };
                self.record(hosted, TraceId(u128::from_be_bytes(*id)), what);
            }
        }
    }

    /// Records the response to a delayed write.
    pub(crate) fn record_response(&self, hosted: &Partition, ticket: Ticket, code: ErrorCode) {
        self.visit(hosted.at, self.clock.mono(), |batch| {
            if batch.ticket != Some(ticket) {
                return Vec::new();
            }
            batch.ticket = None;
            let error = (code != ErrorCode::None).then(|| code.name().to_owned());
            vec![(batch.trace, self.step(hosted, StepKind::Answered { error }))]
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
            node: "broker 2".to_owned(),
            topic: "t".to_owned(),
            partition: 0,
            what: StepKind::Replicated { follower: BrokerId(2), log_end: Offset(1) },
        };
        let mut steps = RecentSteps::default();
        (0..=MAX_STEPS as u128).for_each(|id| steps.push(TraceId(id), step.clone()));

        assert_eq!([0, 1, MAX_STEPS as u128].map(|id| steps.for_trace(TraceId(id)).len()), [0, 1, 1]);
        assert_eq!(steps.0.capacity(), MAX_STEPS);
    }
}
