//! Keeps a partition that waits for its disk from delaying the tasks that it shares with others.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use minikafka_log_manager::{ReplicaUpdate, is_replaced};
use minikafka_model::{BrokerId, TopicPartition};
use minikafka_replication::{Effect, Replica};

use super::replicas::ReplicaManager;
use crate::hangs::Hangs;
use crate::partition::{HUNG, Partition, ReplicaGuard};

impl ReplicaManager {
    /// Runs `job` on another task, after the partition's earlier jobs.
    pub(crate) fn enqueue(&self, hosted: &Partition, job: impl FnOnce() + Send + 'static) {
        if let Some(task) = hosted.jobs.push(None, Box::new(job)) {
            self.diagnostics.disk.detach(task);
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

    pub(super) fn when_unlocked(
        &self,
        hosted: &Arc<Partition>,
        work: impl FnOnce(&ReplicaManager, &Arc<Partition>, ReplicaGuard<'_>) + Send + 'static,
    ) {
        if let Some(core) = hosted.try_lock().filter(|it| !it.is_stand_in) {
            return work(self, hosted, core);
        }
        let this = self.shared();
        let later = Arc::clone(hosted);
        self.enqueue(hosted, move || work(&this, &later, later.lock_original()));
    }

    /// Applies a metadata change, or queues it during a stall. A new role may sync the log, so a free lock is
    /// not enough.
    pub(super) fn update_or_queue(&self, hosted: &Arc<Partition>, update: ReplicaUpdate) -> Vec<Effect> {
        if hosted.updates.is_idle()
            && !hosted.is_stalled()
            && let Some(core) = hosted.try_lock().filter(|it| !it.is_stand_in)
        {
            return self.apply_update(hosted, core, update);
        }
        if let ReplicaUpdate::Removal = update {
            // The disk watchdog no longer finds it.
            self.refuse_requests(hosted, Replica::removed(hosted.at));
        }
        let kind = std::mem::discriminant(&update);
        let this = self.shared();
        let later = Arc::clone(hosted);
        let job = move || {
            this.perform(&later, this.apply_update(&later, later.lock_original(), update));
        };
        if let Some(task) = hosted.updates.push(Some(kind), Box::new(job)) {
            self.diagnostics.disk.detach(task);
        }
        Vec::new()
    }

    fn apply_update(
        &self,
        hosted: &Arc<Partition>,
        core: ReplicaGuard<'_>,
        update: ReplicaUpdate,
    ) -> Vec<Effect> {
        self.input_locked(hosted, core, |replica, out| update.apply(self.clock.now(), replica, out)).1
    }

    /// Publishes what hangs now, and returns to service the suspended replicas that no longer do.
    pub(crate) fn set_hangs(&self, mut hangs: Hangs) -> Arc<Hangs> {
        let _suspending = self.suspending.lock();
        for (at, operation) in &self.hangs.load().replicas {
            if !hangs.replicas.contains_key(at) && !self.try_resume(*at) {
                hangs.replicas.insert(*at, operation.clone());
            }
        }
        let hangs = Arc::new(hangs);
        self.hangs.store(Arc::clone(&hangs));
        hangs
    }

    /// Suspends the hung replicas that the controller has replaced. They no longer fetch, so they neither truncate
    /// nor join the ISR again.
    pub(crate) fn suspend_replaced(&self, me: BrokerId) {
        let _suspending = self.suspending.lock();
        let image = self.metadata.image();
        for &at in self.hangs.load().replicas.keys() {
            let (Some(hosted), Some(state)) = (self.get(at), image.partition(at)) else { continue };
            let last_leader = hosted.summary().leader.map(|(id, _)| id);
            if hosted.is_suspended() && state.leader == Some(me) {
                // It was elected again, for want of another replica.
                self.refuse_requests(&hosted, Replica::offline(at, HUNG.to_owned()));
            } else if hosted.is_suspended() || is_replaced(me, last_leader, state) {
                self.refuse_requests(&hosted, Replica::removed(at));
            }
        }
    }

    fn refuse_requests(&self, hosted: &Partition, stand_in: Replica) {
        if hosted.suspend(stand_in) {
            self.purgatory.fail_writes(hosted.at);
            self.purgatory.wake_all_fetches(hosted.at);
            self.epochs_written.notify_waiters();
            self.fetcher_updates.put(hosted.at);
        }
    }

    /// Returns a replica to service if its operations have returned and it has its current role.
    fn try_resume(&self, at: TopicPartition) -> bool {
        let Some(hosted) = self.get(at).filter(|hosted| hosted.is_suspended()) else { return true };
        let resumed = !self.is_metadata_blocked() && hosted.try_resume();
        if resumed {
            self.fetcher_updates.put(at);
        }
        resumed
    }

    pub(crate) fn is_metadata_blocked(&self) -> bool {
        self.is_metadata_blocked.load(Ordering::Acquire)
    }

    pub(crate) fn set_metadata_blocked(&self, is_blocked: bool) {
        self.is_metadata_blocked.store(is_blocked, Ordering::Release);
    }
}
