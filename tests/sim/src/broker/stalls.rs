//! Partitions whose disk is slow: their queued metadata, and their epoch checkpoints.
//!
//! A stalled replica goes on serving with its last image, as a real one does during a slow background sync.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use minikafka_log_manager::Runtime;
use minikafka_model::{LeaderEpoch, TopicPartition};
use minikafka_storage::EpochCheckpoint;

use super::Broker;
use super::runtime::Handle;
use crate::context::{Context, Timer};
use crate::coverage::Event;

#[derive(Default)]
pub(crate) struct Stalls {
    partitions: RefCell<BTreeSet<TopicPartition>>,
    /// By the instance of their replica.
    tasks: RefCell<BTreeMap<u64, UpdateTask>>,
    checkpoints: RefCell<BTreeMap<u64, (Handle, LeaderEpoch, EpochCheckpoint)>>,
}

struct UpdateTask {
    handle: Handle,
    /// Whether the task has applied an update, and has yet to look for another.
    has_applied: bool,
}

impl Stalls {
    pub(crate) fn begin(&self, at: TopicPartition) {
        self.partitions.borrow_mut().insert(at);
    }

    pub(super) fn end_all(&self) {
        self.partitions.borrow_mut().clear();
    }

    pub(super) fn contains(&self, at: TopicPartition) -> bool {
        self.partitions.borrow().contains(&at)
    }

    /// Whether no partition is stalled, and all have received their updates.
    pub(crate) fn is_empty(&self) -> bool {
        self.partitions.borrow().is_empty() && self.tasks.borrow().is_empty()
    }

    pub(super) fn start_task(&self, cx: &Context, handle: &Handle) {
        cx.count(Event::UpdateQueued);
        self.continue_later(cx, UpdateTask { handle: Rc::clone(handle), has_applied: false });
    }

    /// Lets the write of an epoch checkpoint take a while, during which a leader holds its writes.
    pub(super) fn delay_checkpoint(&self, cx: &Context, write: (Handle, LeaderEpoch, EpochCheckpoint)) {
        let id = cx.next_id();
        self.checkpoints.borrow_mut().insert(id, write);
        cx.after(cx.millis(1..150), Timer::SlowCheckpoint(id));
    }

    fn continue_later(&self, cx: &Context, task: UpdateTask) {
        let instance = task.handle.instance;
        self.tasks.borrow_mut().insert(instance, task);
        cx.after(cx.millis(1..100), Timer::QueuedUpdate(instance));
    }
}

impl Broker {
    /// Takes the next step of a task: it waits for the stall to end, applies the update, or looks for another.
    /// Requests and further updates arrive between the steps.
    pub(super) fn continue_update_task(&self, instance: u64) {
        let (cx, rt) = (&self.cx, &self.rt);
        let mut task = rt.stalls.tasks.borrow_mut().remove(&instance).expect("each task has one timer");
        let handle = &task.handle;

        if task.has_applied {
            if handle.updates.try_finish() {
                return;
            }
            task.has_applied = false;
        } else if !rt.waits_for_disk(handle) {
            rt.update(handle, |replica, out| handle.updates.apply_waiting(cx.clocks(), replica, out));
            task.has_applied = true;
        }
        rt.stalls.continue_later(cx, task);
    }

    pub(super) fn finish_slow_checkpoint(&self, id: u64) {
        let write = self.rt.stalls.checkpoints.borrow_mut().remove(&id);
        let (handle, leader_epoch, checkpoint) = write.expect("each write has one timer");
        self.rt.write_epochs(&handle, leader_epoch, &checkpoint);
    }
}
