//! Keeps a partition that waits for its disk from delaying the tasks that it shares with others.
//!
//! A partition is *stalled* while a disk operation is slow, and work for it is then queued. If the operation
//! hangs and the controller replaces the replica, the partition is *suspended*: requests go to a *stand-in*,
//! a replica without a log that refuses them.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use minikafka_log_manager::is_replaced;
use minikafka_model::{BrokerId, TopicPartition};
use minikafka_replication::{Effect, Replica};

use super::replicas::ReplicaManager;
use crate::hangs::Hangs;
use crate::partition::{HUNG, Partition, ReplicaGuard};

impl ReplicaManager {
    /// Runs `job` on another task, after the partition's earlier jobs.
    pub(crate) fn enqueue(&self, hosted: &Partition, job: impl FnOnce() + Send + 'static) {
        if let Some(task) = hosted.jobs.push(Box::new(job)) {
            self.scheduler.detach(task);
        }
    }

    /// Applies an input that touches no file: at once, or when the disk has released the replica's lock.
    pub(crate) fn deliver(
        &self,
        hosted: &Arc<Partition>,
        input: impl FnOnce(&mut Replica, &mut Vec<Effect>) + Send + 'static,
    ) {
        self.when_unlocked(hosted, |this, hosted, core| {
            let ((), effects) = this.input_locked(hosted, core, input);
            this.perform(hosted, effects);
        });
    }

    /// Runs `work` with the lock of the replica itself, never of its stand-in. If that would wait for the
    /// disk, `work` runs later on another task.
    pub(super) fn when_unlocked(
        &self,
        hosted: &Arc<Partition>,
        work: impl FnOnce(&ReplicaManager, &Arc<Partition>, ReplicaGuard<'_>) + Send + 'static,
    ) {
        if let Some(core) = hosted.try_lock().filter(|locked| !locked.is_stand_in) {
            return work(self, hosted, core);
        }

        let this = self.shared();
        let partition = Arc::clone(hosted);
        self.enqueue(hosted, move || work(&this, &partition, partition.lock_original()));
    }

    /// Applies the metadata that is queued for a stalled replica, on a task that can wait for its disk.
    pub(super) fn apply_updates_later(&self, hosted: &Arc<Partition>) {
        let this = self.shared();
        let hosted = Arc::clone(hosted);
        self.scheduler.detach(async move {
            loop {
                let ((), effects) = this.input_locked(&hosted, hosted.lock_original(), |replica, out| {
                    hosted.updates.apply_waiting(this.clock.now(), replica, out);
                });
                this.perform(&hosted, effects);
                if hosted.updates.try_finish() {
                    return;
                }
            }
        });
    }

    /// Publishes the current hangs, and resumes the suspended replicas that no longer hang. A replica that
    /// cannot resume yet is kept in the list, so that the next call tries again.
    pub(crate) fn set_hangs(&self, mut hangs: Hangs) -> Arc<Hangs> {
        let _suspending = self.suspending.lock();
        for (at, operation) in &self.hangs.load().replicas {
            if hangs.replicas.contains_key(at) {
                continue;
            }
            let is_resumed = self.try_resume(*at);
            if !is_resumed {
                hangs.replicas.insert(*at, operation.clone());
            }
        }

        let hangs = Arc::new(hangs);
        self.hangs.store(Arc::clone(&hangs));
        hangs
    }

    /// Suspends the hung replicas that the controller has replaced. They no longer fetch, so they neither
    /// truncate nor join the ISR again.
    pub(crate) fn suspend_replaced(&self, me: BrokerId) {
        let _suspending = self.suspending.lock();
        let image = self.metadata.image();
        for &at in self.hangs.load().replicas.keys() {
            let Some(hosted) = self.get(at) else { continue };
            let Some(state) = image.partition(at) else { continue };

            let last_leader = hosted.summary().leader.map(|(id, _)| id);
            if hosted.is_suspended() && state.leader == Some(me) {
                // The controller has elected this hung replica again, because no other is available. Clients
                // now get a storage error instead of being sent to another leader.
                self.suspend_with(&hosted, Replica::offline(at, HUNG.to_owned()));
            } else if hosted.is_suspended() || is_replaced(me, last_leader, state) {
                self.suspend_with(&hosted, Replica::removed(at));
            }
        }
    }

    /// Suspends the partition, or replaces its stand-in. A new suspension releases the requests that wait for
    /// the replica, and takes it off its fetcher.
    pub(super) fn suspend_with(&self, hosted: &Partition, stand_in: Replica) {
        let is_newly_suspended = hosted.suspend(stand_in);
        if is_newly_suspended {
            self.purgatory.fail_writes(hosted.at);
            self.purgatory.wake_all_fetches(hosted.at);
            self.epochs_written.notify_waiters();
            self.fetcher_updates.put(hosted.at);
        }
    }

    /// Resumes a suspended replica if its hung operations have finished and its role is up to date. Returns
    /// false if the replica stays suspended.
    fn try_resume(&self, at: TopicPartition) -> bool {
        let Some(hosted) = self.get(at).filter(|hosted| hosted.is_suspended()) else { return true };

        if self.is_metadata_blocked() {
            return false;
        }

        let resumed = hosted.try_resume();
        if resumed {
            self.fetcher_updates.put(at);
        }
        resumed
    }

    /// Whether applying new metadata to the replicas is blocked by a hung disk.
    pub(crate) fn is_metadata_blocked(&self) -> bool {
        self.is_metadata_blocked.load(Ordering::Acquire)
    }

    pub(crate) fn set_metadata_blocked(&self, is_blocked: bool) {
        self.is_metadata_blocked.store(is_blocked, Ordering::Release);
    }
}
