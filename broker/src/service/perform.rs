//! Performs the effects of replicas, in order and never under their locks.

use std::sync::Arc;

use minikafka_log_manager::Runtime;
use minikafka_model::LeaderEpoch;
use minikafka_replication::{Effect, Next, ProduceDone};
use minikafka_storage::EpochCheckpoint;

use super::{ReplicaCell, Service};
use crate::event::BrokerEvent;

/// Threads that write the epoch checkpoints of one metadata change.
const CHECKPOINT_THREADS: usize = 8;

impl Service {
    /// Performs the effects of one replica. If batches were waiting for an epoch checkpoint, returns what the
    /// fetcher does next.
    pub(crate) fn perform(&self, cell: &Arc<ReplicaCell>, effects: Vec<Effect>) -> Option<Next> {
        let mut next = None;
        for effect in effects {
            if let Effect::WriteEpochs { leader_epoch, checkpoint } = effect {
                next = Some(self.write_epochs(cell, leader_epoch, &checkpoint));
            } else {
                self.perform_one(cell, effect);
            }
        }
        next
    }

    /// Performs the effects of many replicas, writing their epoch checkpoints in parallel.
    pub(super) fn perform_all(&self, all: Vec<(Arc<ReplicaCell>, Vec<Effect>)>) {
        let mut to_write = Vec::new();
        for (cell, effects) in all {
            for effect in effects {
                if let Effect::WriteEpochs { leader_epoch, checkpoint } = effect {
                    to_write.push((Arc::clone(&cell), leader_epoch, checkpoint));
                } else {
                    self.perform_one(&cell, effect);
                }
            }
        }
        self.parallel(&to_write, CHECKPOINT_THREADS, |(cell, epoch, file)| {
            self.write_epochs(cell, *epoch, file)
        });
    }

    fn write_epochs(
        &self,
        cell: &Arc<ReplicaCell>,
        epoch: LeaderEpoch,
        checkpoint: &EpochCheckpoint,
    ) -> Next {
        let (next, effects) = self.logs.write_epochs(self, cell, epoch, checkpoint);
        // The held batches may start a further epoch, whose checkpoint then decides.
        self.perform(cell, effects).unwrap_or(next)
    }

    fn perform_one(&self, cell: &ReplicaCell, effect: Effect) {
        match effect {
            Effect::Produced { ticket, done } => {
                if let ProduceDone::TimedOut(_) = done {
                    self.metrics.produce_expires.one();
                }
                if self.traces.any() {
                    self.saw_answered(cell, ticket, done.code());
                }
                self.waiting.written(ticket, done);
            }
            Effect::WakeFetch { ticket } => self.waiting.wake_fetch(ticket),
            Effect::WakeStream { stream } => self.waiting.wake_stream(stream, cell.at),
            Effect::ProposeIsr(proposal) => self.proposals.put(cell.at, proposal),
            Effect::WithdrawIsr => self.proposals.withdraw(cell.at),
            Effect::AskChanged => self.ask_changes.put(cell.at),
            Effect::Emit(event) => {
                self.metrics.note(&event);
                let (topic, partition) = (cell.topic.to_string(), cell.at.partition.0);
                let silent = if event.is_about_isr() { self.silent_controllers() } else { None };
                self.tell(BrokerEvent::Replica { topic, partition, event, silent });
            }
            Effect::SaveEpochs(_)
            | Effect::SyncDue(_)
            | Effect::RemoveFiles(_)
            | Effect::LogFailed { .. } => {
                self.logs.schedule(self, cell.at, &cell.settings(), effect);
            }
            Effect::WriteEpochs { .. } => unreachable!("written by the callers"),
        }
    }
}
