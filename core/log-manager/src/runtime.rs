//! What the log manager needs from the broker's process, or from the simulator.
//!
//! The runtime owns each replica and its lock. An input to a replica returns *effects*, such as a response to
//! send or a file to sync, which are performed after that lock is released.
//!
//! A replica is *stalled* while a slow disk operation holds it up. Work that visits all partitions checks for
//! a stall first, so that one bad file does not delay the rest.

use std::sync::Arc;

use minikafka_model::{Now, Offset, TopicPartition};
use minikafka_replication::{Effect, IsrProposal, Replica};

use crate::event::LogEvent;
use crate::replica_update::{ReplicaUpdate, UpdateQueue};
use crate::topic_settings::TopicSettings;

/// A replica for the runtime to host.
#[derive(Debug)]
pub struct NewReplica {
    /// The topic name.
    pub topic: Arc<str>,
    /// The replica, which has no role yet.
    pub replica: Replica,
    /// The topic's current settings.
    pub settings: Arc<TopicSettings>,
}

/// Holds the replicas and performs their effects.
pub trait Runtime {
    /// Refers to one replica. It never refers to a later replica of the same partition, so work that finishes
    /// after a deletion or a repair cannot touch the new log.
    type Handle: Clone;

    /// The current time.
    fn now(&self) -> Now;

    /// Random bits.
    fn random(&self) -> u128;

    /// Hosts replicas, replacing earlier ones of the same partitions. Returns their handles in order.
    fn add(&self, replicas: Vec<NewReplica>) -> Vec<Self::Handle>;

    /// Stops hosting these partitions.
    fn remove(&self, partitions: &[TopicPartition]);

    /// Publishes changed topic settings to the request handlers.
    fn configure(&self, handle: &Self::Handle, settings: Arc<TopicSettings>);

    /// Runs `input` under the replica's lock and returns the effects unperformed.
    fn lock<T>(
        &self,
        handle: &Self::Handle,
        input: impl FnOnce(&mut Replica, &mut Vec<Effect>) -> T,
    ) -> (T, Vec<Effect>);

    /// The updates that wait for this replica.
    fn updates<'a>(&self, handle: &'a Self::Handle) -> &'a UpdateQueue;

    /// Applies an update under the replica's lock, and returns the effects unperformed.
    ///
    /// # Errors
    /// Returns the update if the lock cannot be taken without waiting for the disk.
    fn try_apply(&self, handle: &Self::Handle, update: ReplicaUpdate) -> Result<Vec<Effect>, ReplicaUpdate>;

    /// Starts the task that applies the replica's [`UpdateQueue`], however long it must wait for the disk.
    fn apply_queued(&self, handle: &Self::Handle);

    /// Fails the requests for a stalled replica whose removal has to wait.
    fn suspend_removed(&self, handle: &Self::Handle);

    /// Whether a slow operation on the replica's files is in progress.
    fn waits_for_disk(&self, handle: &Self::Handle) -> bool;

    /// Whether the replica waits for its disk, or still has an update queued from such a wait.
    fn is_stalled(&self, handle: &Self::Handle) -> bool {
        !self.updates(handle).is_idle() || self.waits_for_disk(handle)
    }

    /// Whether the replica has no update queued, and its lock can be taken without waiting for the disk. A
    /// background sync holds no lock.
    fn can_lock(&self, handle: &Self::Handle) -> bool;

    /// The high watermark of a replica whose log may be written. A runtime need not take the lock for it.
    fn high_watermark(&self, handle: &Self::Handle) -> Option<Offset> {
        self.update(handle, |replica, _| {
            replica.writable_log()?;
            replica.bounds().map(|bounds| bounds.high_watermark)
        })
    }

    /// Waits briefly for the replica's lock to be free. Returns false if it stays taken, or if an update is
    /// queued. Without the log manager's main lock, either can change right afterwards.
    fn wait_until_available(&self, handle: &Self::Handle) -> bool;

    /// Performs effects. Those that concern the disk go to [`LogManager::write_epochs`] and
    /// [`LogManager::schedule`].
    ///
    /// [`LogManager::write_epochs`]: crate::LogManager::write_epochs
    /// [`LogManager::schedule`]: crate::LogManager::schedule
    fn perform(&self, effects: Vec<(Self::Handle, Vec<Effect>)>);

    /// Announces that the new leaders of a metadata change are ready, so clients may be sent to them.
    fn leaders_ready(&self);

    /// Sends a resignation or a release to the controller. It may be dropped, and must not take the place of a
    /// replica's own ISR proposal.
    fn propose(&self, at: TopicPartition, proposal: IsrProposal);

    /// Asks for a call of [`LogManager::maintain`](crate::LogManager::maintain) soon.
    fn wake(&self);

    /// Asks for calls of [`LogManager::sync_next`](crate::LogManager::sync_next) and
    /// [`LogManager::remove_next`](crate::LogManager::remove_next) until they have nothing left to do.
    fn wake_disk_threads(&self) {
        self.wake();
    }

    /// Logs and records an event.
    fn emit(&self, event: LogEvent);

    /// Reports that the disk has failed. Every replica must go offline and the broker must exit.
    fn directory_failed(&self, reason: &str);

    /// Runs `work` on each item, on up to `threads` threads. Returns the results in the order of `items`.
    fn parallel<T: Sync, U: Send>(
        &self,
        items: &[T],
        threads: usize,
        work: impl Fn(&T) -> U + Sync,
    ) -> Vec<U>;

    /// Runs `input` under the replica's lock, then performs its effects.
    fn update<T>(&self, handle: &Self::Handle, input: impl FnOnce(&mut Replica, &mut Vec<Effect>) -> T) -> T {
        let (result, effects) = self.lock(handle, input);
        if !effects.is_empty() {
            self.perform(vec![(handle.clone(), effects)]);
        }
        result
    }
}
