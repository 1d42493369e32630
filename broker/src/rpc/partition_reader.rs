//! Reads the partitions of a replication stream. One that waits for the disk is read on another thread, and joins
//! a later response.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use minikafka_model::{BrokerId, Mono, TopicPartition};
use minikafka_node::{Clock, Faults, IoKind};
use minikafka_proto::replica::{Diverging, PartitionData};
use minikafka_replication::{Bounds, FollowerFetch, FollowerFetchResult, NotServed, Served};
use tokio::sync::oneshot::{self, error::TryRecvError};
use tokio::time::timeout;

use crate::diagnostics::Diagnostics;
use crate::error_code::HasErrorCode;
use crate::partition::{Partition, ReplicaGuard};
use crate::replica_manager::ReplicaManager;

/// How long a response waits for the read of one partition.
const READ_WAIT: Duration = Duration::from_millis(100);
/// With this many reads postponed, the disk is slow as a whole, and the stream waits for it.
const MAX_POSTPONED: usize = 16;

/// What all follower streams on this broker share.
#[derive(Debug)]
pub(crate) struct LeaderContext {
    pub(crate) id: BrokerId,
    pub(crate) clock: Clock,
    pub(crate) replicas: Arc<ReplicaManager>,
    pub(crate) diagnostics: Arc<Diagnostics>,
    pub(crate) faults: Arc<Faults>,
}

pub(super) type Outcome = (Served, Option<PartitionData>);

/// One partition's turn in a fetch session.
#[derive(Debug, Clone, Copy)]
pub(super) struct Turn {
    pub(super) at: TopicPartition,
    pub(super) fetch: FollowerFetch,
    pub(super) generation: u64,
}

impl Turn {
    fn repeats(&self, earlier: &Turn) -> bool {
        let FollowerFetch { limit, marks_may_wait, .. } = earlier.fetch;
        self.generation == earlier.generation
            && earlier.fetch == FollowerFetch { limit, marks_may_wait, ..self.fetch }
    }

    fn refused(&self, refusal: NotServed) -> Outcome {
        let error_code = i32::from(HasErrorCode::code(&refusal).code());
        (Served::Ended, Some(PartitionData { error_code, ..PartitionData::about(self.at, self.generation) }))
    }
}

pub(super) struct PartitionReader {
    context: Arc<LeaderContext>,
    postponed: BTreeMap<TopicPartition, (Turn, oneshot::Receiver<Outcome>)>,
}

impl PartitionReader {
    pub(super) fn new(context: Arc<LeaderContext>) -> PartitionReader {
        PartitionReader { context, postponed: BTreeMap::new() }
    }

    pub(super) fn forget(&mut self, at: TopicPartition) {
        self.postponed.remove(&at);
    }

    /// Returns `None` if the read continues in the background. Its end wakes the partition's stream.
    pub(super) async fn read(&mut self, now: Mono, turn: Turn) -> Option<Outcome> {
        let postponed = self.postponed.remove(&turn.at);
        let Some(hosted) = self.context.replicas.get(turn.at) else {
            return Some(turn.refused(NotServed::NotLeader));
        };
        if let Some((earlier, mut result)) = postponed
            && !hosted.is_suspended()
        {
            match result.try_recv() {
                Err(TryRecvError::Empty) => {
                    self.postponed.insert(turn.at, (earlier, result));
                    return None;
                }
                // A fetch that found nothing is repeated, because an append may have woken it since.
                Ok(outcome @ (_, Some(_))) if turn.repeats(&earlier) => return Some(outcome),
                Ok(_) | Err(TryRecvError::Closed) => {}
            }
        }
        let planned =
            match hosted.try_lock().map(|locked| self.context.plan(now, &hosted, locked, &turn.fetch)) {
                Some(planned) if !reads_files(&planned) => {
                    return Some(self.context.run(&hosted, &turn, planned));
                }
                planned => planned,
            };
        let is_quick = planned.is_some() && hosted.slow_time(IoKind::Read).is_none();
        let mut result = self.start(Arc::clone(&hosted), turn, planned);
        let outcome = if self.postponed.len() >= MAX_POSTPONED {
            hosted.unless_suspended(&mut result).await
        } else if is_quick {
            timeout(READ_WAIT, &mut result).await.ok()
        } else {
            None
        };
        if outcome.is_none() {
            self.postponed.insert(turn.at, (turn, result));
        }
        outcome?.ok()
    }

    fn start(
        &self,
        hosted: Arc<Partition>,
        turn: Turn,
        planned: Option<FollowerFetchResult>,
    ) -> oneshot::Receiver<Outcome> {
        let (sender, result) = oneshot::channel();
        let context = Arc::clone(&self.context);
        tokio::task::spawn_blocking(move || {
            let planned = planned.unwrap_or_else(|| {
                let locked = hosted.lock();
                context.plan(context.clock.mono(), &hosted, locked, &turn.fetch)
            });
            if sender.send(context.run(&hosted, &turn, planned)).is_ok() {
                context.replicas.purgatory.wake_stream(turn.fetch.stream, turn.at);
            }
        });
        result
    }
}

fn reads_files(result: &FollowerFetchResult) -> bool {
    matches!(result, FollowerFetchResult::Read { plan, .. } if plan.reads_files())
}

impl LeaderContext {
    fn plan(
        &self,
        now: Mono,
        hosted: &Arc<Partition>,
        locked: ReplicaGuard<'_>,
        fetch: &FollowerFetch,
    ) -> FollowerFetchResult {
        // Take the timestamp first, so that a trace shows the acknowledgement before the commit it causes.
        let acknowledged = fetch.acknowledged.filter(|_| self.diagnostics.tracer.any());
        let acknowledged = acknowledged.map(|log_end| (log_end, self.clock.wall_us()));
        let (result, effects) = self
            .replicas
            .input_locked(hosted, locked, |replica, out| replica.follower_fetch(now, fetch, out));
        self.replicas.perform(hosted, effects);
        if let Some((log_end, at_us)) = acknowledged
            && !matches!(result, FollowerFetchResult::Refused(_))
        {
            self.diagnostics.tracer.record_acknowledgement(hosted, fetch.broker, log_end, at_us);
        }
        result
    }

    fn run(&self, hosted: &Arc<Partition>, turn: &Turn, result: FollowerFetchResult) -> Outcome {
        let fetch = &turn.fetch;
        let about = || PartitionData::about(turn.at, turn.generation);
        let marked = |bounds: Bounds| PartitionData {
            high_watermark: bounds.high_watermark.0,
            log_start_offset: bounds.log_start.0,
            log_end_offset: bounds.log_end.0,
            leader_epoch: fetch.leader_epoch.0,
            ..about()
        };
        let served = Served::other(&result);
        match result {
            FollowerFetchResult::Read { plan, bounds } => match plan.run() {
                Ok(read) => {
                    let served = Served::read(&read, bounds);
                    let bytes: usize = read.batches.iter().map(bytes::Bytes::len).sum();
                    self.diagnostics.metrics.replication_out.add(bytes as u64);
                    let traced = match &served {
                        Served::Records { end, .. } if self.diagnostics.tracer.any() => {
                            self.diagnostics.tracer.record_sent(hosted, fetch.broker, fetch.position, *end)
                        }
                        _ => Vec::new(),
                    };
                    (served, Some(PartitionData { batches: read.batches, traced, ..marked(bounds) }))
                }
                Err(error) => {
                    self.replicas.read_failed(hosted, &error);
                    turn.refused(NotServed::Offline)
                }
            },
            FollowerFetchResult::News { bounds } => (served, Some(marked(bounds))),
            FollowerFetchResult::Diverging(divergence) => {
                let diverging =
                    Diverging { epoch: Some(divergence.epoch.0), end_offset: divergence.end_offset.0 };
                (served, Some(PartitionData { diverging: Some(diverging), ..about() }))
            }
            FollowerFetchResult::OutOfRange => {
                let code = minikafka_model::ErrorCode::OffsetOutOfRange.code();
                (served, Some(PartitionData { error_code: i32::from(code), ..about() }))
            }
            FollowerFetchResult::Refused(not_served) => turn.refused(not_served),
            FollowerFetchResult::Later | FollowerFetchResult::Parked { .. } => (served, None),
        }
    }
}
