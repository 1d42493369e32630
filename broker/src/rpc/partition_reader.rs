//! Reads the partitions of a replication stream on the leader.
//!
//! The fetch session builds a response by visiting its partitions one at a time, and each visit is a *turn*.
//! Files are read on another thread. If a read is slow, the partition is *postponed*: the response goes out
//! without it and a later turn collects the result, so that it does not delay the stream's other partitions.
//!
//! A large read comes in *pieces*, each of which is sent before the next is read.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use minikafka_log_manager::IoPurpose;
use minikafka_model::{BrokerId, Mono, TopicPartition};
use minikafka_node::{Clock, Faults, IoKind};
use minikafka_proto::replica::{Diverging, PartitionData};
use minikafka_replication::{Bounds, FollowerFetch, FollowerFetchResult, NotServed, ReadPlan, Served};
use tokio::sync::oneshot::{self, error::TryRecvError};
use tokio::time::timeout;

use crate::diagnostics::Diagnostics;
use crate::error_code::HasErrorCode;
use crate::partition::{Partition, ReplicaGuard};
use crate::replica_manager::ReplicaManager;
use crate::stuck_work::{PoolLimits, STUCK_CHECK_INTERVAL};

/// How long a response waits for the read of one partition.
const READ_WAIT: Duration = Duration::from_millis(100);
/// How many reads are postponed. Beyond that the whole disk counts as slow, and the stream waits for each read.
const POSTPONED: PoolLimits = PoolLimits { size: 16, max_stuck: 64, purpose: IoPurpose::Serving };
/// The most bytes that are read at once, unless a single batch is larger.
const PIECE_BYTES: usize = 4 << 20;

/// What all follower streams on this broker share.
#[derive(Debug)]
pub(crate) struct LeaderContext {
    pub(crate) id: BrokerId,
    pub(crate) clock: Clock,
    pub(crate) replicas: Arc<ReplicaManager>,
    pub(crate) diagnostics: Arc<Diagnostics>,
    pub(crate) faults: Arc<Faults>,
}

/// The result of a partition's turn.
pub(super) struct Outcome {
    /// What the fetch session must know about the turn.
    pub(super) served: Served,
    /// The partition's part of the response, if there is anything to send.
    pub(super) data: Option<PartitionData>,
    /// The part of a large read that is left for [`PartitionReader::read_next_piece`].
    pub(super) rest: Option<Rest>,
}

impl Outcome {
    /// An outcome that leaves nothing to read.
    pub(super) fn new(served: Served, data: Option<PartitionData>) -> Outcome {
        Outcome { served, data, rest: None }
    }
}

/// The remainder of a large read, after one piece of it has been read.
pub(super) struct Rest {
    /// The original turn, with its fetch position advanced to the end of that piece.
    pub(super) turn: Turn,
    plan: ReadPlan,
    bounds: Bounds,
}

/// One partition's turn in a fetch session.
#[derive(Debug, Clone, Copy)]
pub(super) struct Turn {
    pub(super) at: TopicPartition,
    pub(super) fetch: FollowerFetch,
    /// The follower starts a new generation of a partition after a truncation, an error or an epoch change.
    /// The response repeats the generation, so that the follower can drop outdated responses.
    pub(super) generation: u64,
}

impl Turn {
    /// Whether this turn requests the same records as `earlier`, so that the result of `earlier` can answer
    /// it. The read limit and the urgency of an offset update may differ.
    fn is_same_fetch_as(&self, earlier: &Turn) -> bool {
        let FollowerFetch { limit, marks_may_wait, .. } = earlier.fetch;
        self.generation == earlier.generation
            && earlier.fetch == FollowerFetch { limit, marks_may_wait, ..self.fetch }
    }

    /// The outcome that sends the follower an error code for this partition.
    fn refused(&self, refusal: NotServed) -> Outcome {
        let error_code = i32::from(HasErrorCode::code(&refusal).code());
        let data = PartitionData { error_code, ..PartitionData::about(self.at, self.generation) };
        Outcome::new(Served::Ended, Some(data))
    }
}

/// A read that a response did not wait for.
struct PostponedRead {
    /// The turn that started the read.
    turn: Turn,
    started: Instant,
    result: oneshot::Receiver<Outcome>,
}

impl PostponedRead {
    /// The start of the read. A finished read counts as new, because it is not stuck.
    fn running_since(&self) -> Instant {
        if self.result.is_empty() { self.started } else { Instant::now() }
    }
}

/// Reads partitions for one stream.
pub(super) struct PartitionReader {
    context: Arc<LeaderContext>,
    /// The reads that still run, or whose result waits for the partition's next turn.
    postponed: BTreeMap<TopicPartition, PostponedRead>,
}

impl PartitionReader {
    pub(super) fn new(context: Arc<LeaderContext>) -> PartitionReader {
        PartitionReader { context, postponed: BTreeMap::new() }
    }

    /// Discards the postponed read of a partition that has left the fetch session.
    pub(super) fn forget(&mut self, at: TopicPartition) {
        self.postponed.remove(&at);
    }

    pub(super) fn has_postponed_reads(&self) -> bool {
        !self.postponed.is_empty()
    }

    /// Serves one turn of a partition. Returns `None` if the read continues in the background. When that read
    /// ends it wakes the stream, and the partition's next turn collects the result.
    pub(super) async fn read(&mut self, now: Mono, turn: Turn) -> Option<Outcome> {
        let postponed = self.postponed.remove(&turn.at);
        let Some(hosted) = self.context.replicas.get(turn.at) else {
            return Some(turn.refused(NotServed::NotLeader));
        };

        // A suspended partition has a hung disk, so its postponed read may never end.
        if let Some(mut earlier) = postponed
            && !hosted.is_suspended()
        {
            match earlier.result.try_recv() {
                Err(TryRecvError::Empty) => {
                    self.postponed.insert(turn.at, earlier);
                    return None;
                }
                // Use the finished read if it has data for this same fetch. If it found nothing, read again,
                // because records may have been appended since.
                Ok(outcome) if outcome.data.is_some() && turn.is_same_fetch_as(&earlier.turn) => {
                    // Drop the remainder of a large read, because it was sized for the limit of an earlier
                    // response.
                    return Some(Outcome { rest: None, ..outcome });
                }
                Ok(_) | Err(TryRecvError::Closed) => {}
            }
        }

        // Ask the replica what to read. `planned` is `None` if its lock is held by a thread that waits for
        // the disk. If the result needs no file, it is completed right here.
        let planned = hosted.try_lock().map(|locked| self.context.plan(now, &hosted, locked, &turn.fetch));
        let planned = match planned {
            Some(planned) if !reads_files(&planned) => {
                return Some(self.context.run(&hosted, &turn, planned));
            }
            planned => planned,
        };

        // `slow_time` is `None` unless reads of this partition's files are known to be slow.
        let is_likely_quick = planned.is_some() && hosted.slow_time(IoKind::Read).is_none();
        let started = Instant::now();
        let mut result = self.read_in_background(Arc::clone(&hosted), turn, planned);

        // Wait briefly if the read should be quick, and then for as long as too many reads are postponed.
        if is_likely_quick && let Ok(outcome) = timeout(READ_WAIT, &mut result).await {
            return outcome.ok();
        }
        while !self.may_postpone() && !hosted.is_suspended() {
            if let Ok(outcome) = timeout(STUCK_CHECK_INTERVAL, &mut result).await {
                return outcome.ok();
            }
        }
        self.postponed.insert(turn.at, PostponedRead { turn, started, result });
        None
    }

    fn may_postpone(&self) -> bool {
        let running = self.postponed.values().map(PostponedRead::running_since);
        self.context.diagnostics.disk.stuck_work.has_room(POSTPONED, running)
    }

    /// Continues a large read. Returns `None` if the disk is slow or fails. The response then goes out with
    /// the earlier pieces, and the partition's next turn starts after them.
    pub(super) async fn read_next_piece(&self, Rest { turn, plan, bounds }: Rest) -> Option<Outcome> {
        let hosted = self.context.replicas.get(turn.at)?;
        if hosted.slow_time(IoKind::Read).is_some() {
            return None;
        }

        let result = self.read_in_background(hosted, turn, Some(FollowerFetchResult::Read { plan, bounds }));
        let outcome = timeout(READ_WAIT, result).await.ok()?.ok()?;
        matches!(outcome.served, Served::Records { .. }).then_some(outcome)
    }

    /// Runs `planned` on the blocking pool, and then wakes the stream. If `planned` is `None`, the pool
    /// thread first waits for the replica's lock and plans the read.
    fn read_in_background(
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

            let outcome = context.run(&hosted, &turn, planned);
            if sender.send(outcome).is_ok() {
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
    /// Passes a fetch to the replica, which records the follower's progress and decides what to send. The
    /// records are read by [`LeaderContext::run`], after the lock is released.
    fn plan(
        &self,
        now: Mono,
        hosted: &Arc<Partition>,
        locked: ReplicaGuard<'_>,
        fetch: &FollowerFetch,
    ) -> FollowerFetchResult {
        // Take the timestamp first, so that a trace shows the acknowledgement before the commit it causes.
        let traced_acknowledgement = match fetch.acknowledged {
            Some(log_end) if self.diagnostics.tracer.any() => Some((log_end, self.clock.wall_us())),
            _ => None,
        };

        let (result, effects) = self
            .replicas
            .input_locked(hosted, locked, |replica, out| replica.follower_fetch(now, fetch, out));
        self.replicas.perform(hosted, effects);

        if let Some((log_end, at_us)) = traced_acknowledgement
            && !matches!(result, FollowerFetchResult::Refused(_))
        {
            self.diagnostics.tracer.record_acknowledgement(hosted, fetch.broker, log_end, at_us);
        }
        result
    }

    /// Turns the replica's decision into the partition's part of a response. This may block on the disk.
    fn run(&self, hosted: &Arc<Partition>, turn: &Turn, result: FollowerFetchResult) -> Outcome {
        let fetch = &turn.fetch;
        let empty = || PartitionData::about(turn.at, turn.generation);
        let with_offsets = |bounds: Bounds| PartitionData {
            high_watermark: bounds.high_watermark.0,
            log_start_offset: bounds.log_start.0,
            log_end_offset: bounds.log_end.0,
            leader_epoch: fetch.leader_epoch.0,
            ..empty()
        };

        // `served` describes a result without records to the session. The `Read` arm computes its own.
        let served = Served::other(&result);
        match result {
            FollowerFetchResult::Read { plan, bounds } => {
                let (read, rest) = match plan.run_piece(PIECE_BYTES) {
                    Ok(read) => read,
                    Err(error) => {
                        self.replicas.read_failed(hosted, &error);
                        return turn.refused(NotServed::Offline);
                    }
                };
                let served = Served::read(&read, bounds);

                let bytes: usize = read.batches.iter().map(bytes::Bytes::len).sum();
                self.diagnostics.metrics.replication_out.add(bytes as u64);
                let traced = match &served {
                    Served::Records { end, .. } if self.diagnostics.tracer.any() => {
                        self.diagnostics.tracer.record_sent(hosted, fetch.broker, fetch.position, *end)
                    }
                    _ => Vec::new(),
                };

                let rest = rest.zip(read.end).map(|(plan, position)| {
                    let turn = Turn { fetch: FollowerFetch { position, ..*fetch }, ..*turn };
                    Rest { turn, plan, bounds }
                });
                let data = PartitionData { batches: read.batches, traced, ..with_offsets(bounds) };
                Outcome { served, data: Some(data), rest }
            }
            // There are no records, but the high watermark or the log start offset has moved.
            FollowerFetchResult::News { bounds } => Outcome::new(served, Some(with_offsets(bounds))),
            FollowerFetchResult::Diverging(divergence) => {
                let diverging =
                    Diverging { epoch: Some(divergence.epoch.0), end_offset: divergence.end_offset.0 };
                Outcome::new(served, Some(PartitionData { diverging: Some(diverging), ..empty() }))
            }
            FollowerFetchResult::OutOfRange => {
                let error_code = i32::from(minikafka_model::ErrorCode::OffsetOutOfRange.code());
                Outcome::new(served, Some(PartitionData { error_code, ..empty() }))
            }
            FollowerFetchResult::Refused(not_served) => turn.refused(not_served),
            // The read limit was zero (`Later`), or there is nothing to send yet (`Parked`).
            FollowerFetchResult::Later { .. } | FollowerFetchResult::Parked { .. } => {
                Outcome::new(served, None)
            }
        }
    }
}
