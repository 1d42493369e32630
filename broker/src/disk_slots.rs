//! Limits how many threads do one kind of disk work at once. Each piece of work holds a *slot*. The slots of
//! stuck work are not counted (`stuck_work.rs`), so that hung files do not hold up the others.

use std::sync::Arc;
use std::time::Instant;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::timeout;

use crate::stuck_work::{PoolLimits, STUCK_CHECK_INTERVAL, StuckWork};

/// The slots of one pool.
#[derive(Debug)]
pub(crate) struct DiskSlots {
    limits: PoolLimits,
    stuck_work: Arc<StuckWork>,
    /// When each slot in use was taken.
    taken: Mutex<Vec<Instant>>,
    released: Notify,
}

impl DiskSlots {
    pub(crate) fn new(limits: PoolLimits, stuck_work: &Arc<StuckWork>) -> Arc<DiskSlots> {
        let stuck_work = Arc::clone(stuck_work);
        Arc::new(DiskSlots { limits, stuck_work, taken: Mutex::default(), released: Notify::new() })
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.taken.lock().is_empty()
    }

    /// Takes a slot if one is free. Otherwise try again after [`STUCK_CHECK_INTERVAL`], even if none has been
    /// released.
    pub(crate) fn try_take(self: &Arc<Self>) -> Option<Slot> {
        let mut taken = self.taken.lock();
        if !self.stuck_work.has_room(self.limits, taken.iter().copied()) {
            return None;
        }

        let taken_at = Instant::now();
        taken.push(taken_at);
        Some(Slot { pool: Arc::clone(self), taken_at })
    }

    /// Waits for a slot. The callers are not served in order, because the first could be on a thread that
    /// hangs.
    pub(crate) async fn take(self: &Arc<Self>) -> Slot {
        loop {
            if let Some(slot) = self.try_take() {
                return slot;
            }
            let _released_or_not = timeout(STUCK_CHECK_INTERVAL, self.released.notified()).await;
        }
    }
}

/// Releases its slot when it is dropped. Move it to the thread that does the work, which may outlive its task.
#[derive(Debug)]
pub(crate) struct Slot {
    pool: Arc<DiskSlots>,
    taken_at: Instant,
}

impl Slot {
    /// Repeats `step` until it returns false. Each step takes a slot again, so that many short steps do not
    /// count as stuck. If none is free, the remaining steps are left to the threads that have one.
    pub(crate) fn repeat(mut self, mut step: impl FnMut() -> bool) {
        let pool = Arc::clone(&self.pool);
        while step() {
            drop(self);
            let Some(next) = pool.try_take() else { return };
            self = next;
        }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut taken = self.pool.taken.lock();
        let index = taken.iter().position(|at| *at == self.taken_at).expect("a slot in use is listed");
        taken.swap_remove(index);
        self.pool.released.notify_one();
    }
}
