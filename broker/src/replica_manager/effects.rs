//! Performs the *effects* of replicas: the actions that a replica's state machine returns from a call, such
//! as completing a write, waking a fetch or writing a leader epoch checkpoint.
//!
//! The effects of one call are performed in order, after the replica's lock is released. Two threads may thus
//! perform effects of the same replica at once, so no effect here may depend on the order between calls.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use minikafka_log_manager::IoPurpose;
use minikafka_model::{LeaderEpoch, TopicPartition};
use minikafka_node::spawn_named;
use minikafka_replication::{Effect, Next, ProduceDone, ReplicaEvent};
use minikafka_storage::{EpochCheckpoint, SyncUpto};
use parking_lot::Mutex;

use super::replicas::ReplicaManager;
use crate::disk_slots::DiskSlots;
use crate::event::BrokerEvent;
use crate::partition::Partition;
use crate::stuck_work::PoolLimits;

/// Threads that write the epoch checkpoints of one metadata change or fetch response.
const CHECKPOINT_WRITERS: PoolLimits = PoolLimits { size: 8, max_stuck: 128, purpose: IoPurpose::Serving };
/// If no checkpoint completes for this long, `perform_all` replaces the writers that are stuck, and checks
/// whether the rest may finish in the background.
const CHECKPOINT_WAIT: Duration = Duration::from_millis(250);

/// A `leader-epoch-checkpoint` file to write.
struct EpochWrite {
    hosted: Arc<Partition>,
    leader_epoch: LeaderEpoch,
    checkpoint: EpochCheckpoint,
}

/// The checkpoints of one metadata change or fetch response. The threads that write them own it, so the
/// channel of `results` closes when the last one exits.
struct EpochWriters {
    replicas: Arc<ReplicaManager>,
    /// The checkpoints that no thread has taken yet.
    queue: Mutex<VecDeque<EpochWrite>>,
    slots: Arc<DiskSlots>,
    /// Takes each partition's next fetcher step.
    results: mpsc::Sender<(TopicPartition, Next)>,
}

impl EpochWriters {
    /// Starts a thread for each queued checkpoint, as far as slots are free.
    fn start_threads(self: Arc<Self>) {
        let queued = self.queue.lock().len();
        for slot in (0..queued).map_while(|_| self.slots.try_take()) {
            let this = Arc::clone(&self);
            if spawn_named("epoch-writer", move || slot.repeat(|| this.write_next())).is_err() {
                // No thread could be spawned, so write the checkpoints on this one.
                while self.write_next() {}
                return;
            }
        }
    }

    /// Writes one checkpoint. Returns false if none is left.
    fn write_next(&self) -> bool {
        let Some(EpochWrite { hosted, leader_epoch, checkpoint }) = self.queue.lock().pop_front() else {
            return false;
        };
        let next = self.replicas.write_epochs(&hosted, leader_epoch, &checkpoint);
        // The caller may have stopped waiting.
        let _skipped = self.results.send((hosted.at, next));
        true
    }
}

impl ReplicaManager {
    /// Performs the effects of one replica. If batches were waiting for an epoch checkpoint, returns what the
    /// fetcher does next.
    pub(crate) fn perform(&self, hosted: &Arc<Partition>, effects: Vec<Effect>) -> Option<Next> {
        let mut next = None;
        for effect in effects {
            if let Effect::WriteEpochs { leader_epoch, checkpoint } = effect {
                next = Some(self.write_epochs(hosted, leader_epoch, &checkpoint));
            } else {
                self.perform_one(hosted, effect);
            }
        }
        next
    }

    /// Performs the effects of many replicas, writing their epoch checkpoints in parallel. Returns what the
    /// fetcher does next for each partition that wrote one.
    ///
    /// Slow checkpoints finish in the background if `may_skip` holds for all their partitions.
    pub(crate) fn perform_all(
        &self,
        all: Vec<(Arc<Partition>, Vec<Effect>)>,
        may_skip: fn(&Partition) -> bool,
    ) -> BTreeMap<TopicPartition, Next> {
        let mut to_write = Vec::new();
        for (hosted, effects) in all {
            for effect in effects {
                if let Effect::WriteEpochs { leader_epoch, checkpoint } = effect {
                    to_write.push(EpochWrite { hosted: Arc::clone(&hosted), leader_epoch, checkpoint });
                } else {
                    self.perform_one(&hosted, effect);
                }
            }
        }
        if to_write.is_empty() {
            return BTreeMap::new();
        }

        let mut unfinished: BTreeMap<_, _> =
            to_write.iter().map(|write| (write.hosted.at, Arc::clone(&write.hosted))).collect();
        let mut steps = BTreeMap::new();
        let (sender, results) = mpsc::channel();
        let writers = Arc::new(EpochWriters {
            replicas: self.shared(),
            queue: Mutex::new(to_write.into()),
            slots: DiskSlots::new(CHECKPOINT_WRITERS, &self.diagnostics.disk.stuck_work),
            results: sender,
        });
        let running = Arc::downgrade(&writers);
        writers.start_threads();

        loop {
            match results.recv_timeout(CHECKPOINT_WAIT) {
                Ok((at, next)) => {
                    unfinished.remove(&at);
                    steps.insert(at, next);
                }
                Err(mpsc::RecvTimeoutError::Timeout) => {
                    if let Some(writers) = running.upgrade() {
                        writers.start_threads();
                    }
                    let may_skip_rest = unfinished.values().all(|hosted| may_skip(hosted));
                    if may_skip_rest {
                        return steps;
                    }
                }
                // All writers have finished.
                Err(mpsc::RecvTimeoutError::Disconnected) => return steps,
            }
        }
    }

    /// Writes one checkpoint, after which a leader accepts writes and a follower appends the batches that it
    /// held. Returns the fetcher's next step.
    fn write_epochs(
        &self,
        hosted: &Arc<Partition>,
        epoch: LeaderEpoch,
        checkpoint: &EpochCheckpoint,
    ) -> Next {
        let (next, effects) = self.logs.write_epochs(self, hosted, epoch, checkpoint);
        self.epochs_written.notify_waiters();
        // The batches that were just appended may contain yet another leader epoch. That needs another
        // checkpoint, whose result then replaces `next`.
        self.perform(hosted, effects).unwrap_or(next)
    }

    /// Counts the events about slow followers (*stragglers*). Once a follower has delayed several partitions,
    /// every local replica is told about it, so that all leaders remove it from their ISRs in one batch.
    fn track_straggler(&self, at: TopicPartition, event: &ReplicaEvent) {
        let now = self.clock.mono();
        let Some(straggler) = self.stragglers.lock().record(now, at, event) else { return };
        for hosted in self.partitions.all() {
            self.deliver(&hosted, move |replica, out| replica.hold_straggler(now, straggler, out));
        }
    }

    /// Performs any effect except an epoch checkpoint, which the callers write themselves.
    fn perform_one(&self, hosted: &Partition, effect: Effect) {
        match effect {
            Effect::Produced { ticket, done } => {
                if let ProduceDone::TimedOut(_) = done {
                    self.diagnostics.metrics.produce_expires.one();
                }
                // A write that has expired early will wait again, so its client gets no response yet.
                let is_final = !matches!(done, ProduceDone::ExpiredEarly(_));
                if self.diagnostics.tracer.any() && is_final {
                    self.diagnostics.tracer.record_response(hosted, ticket, done.code());
                }
                self.purgatory.written(ticket, done);
            }
            Effect::WakeFetch { ticket } => self.purgatory.wake_fetch(ticket),
            Effect::WakeStream { stream } => self.purgatory.wake_stream(stream, hosted.at),
            Effect::ProposeIsr(_) | Effect::WithdrawIsr => unreachable!("queued under the replica's lock"),
            Effect::FetchStateChanged => self.fetcher_updates.put(hosted.at),
            Effect::Emit(event) => {
                self.diagnostics.metrics.count_replica_event(&event);
                self.track_straggler(hosted.at, &event);

                let topic = hosted.topic.to_string();
                let partition = hosted.at.partition.0;
                let silent = if event.is_about_isr() { self.diagnostics.silent_controllers() } else { None };
                self.diagnostics.emit(BrokerEvent::Replica { topic, partition, event, silent });
            }
            Effect::SyncDue(SyncUpto::End) => self.flushes.put(hosted.at),
            Effect::SaveEpochs(_)
            | Effect::SyncDue(SyncUpto::Sealed)
            | Effect::RemoveFiles(_)
            | Effect::LogFailed { .. } => {
                self.logs.schedule(self, hosted.at, &hosted.settings(), effect);
            }
            Effect::WriteEpochs { .. } => unreachable!("written by the callers"),
        }
    }
}
