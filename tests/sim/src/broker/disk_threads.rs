//! The threads that sync and unlink in the background. Each log syncs one file at a time, and anything can happen
//! before its next: retention, a truncation or a power loss.

use std::time::Duration;

use minikafka_log_manager::Runtime;

use super::Broker;
use crate::context::{Context, Timer};

const FAST_SYNC_MS: u64 = 4;
/// A slow disk recovers once it has held up a repair for this long. A repair syncs its whole copy, and with a segment
/// for each batch that would outlast the time that a run has to recover.
const SLOW_REPAIR: Duration = Duration::from_secs(10);

/// One broker process in three has a disk whose syncs fall behind the rolls. Scripted schedules have none.
pub(super) fn draw_max_sync_ms(cx: &Context) -> u64 {
    if cx.workload.writes_continuously && cx.chance(33) { 200 } else { FAST_SYNC_MS }
}

impl Broker {
    pub(super) fn run_disk_threads(&mut self) {
        let logs = &self.rt.logs;
        for _ in 0..logs.ready_syncs() {
            logs.sync_next(&self.rt);
        }
        logs.remove_next(&self.rt);

        let now = self.rt.now().mono;
        self.repairing_since =
            if logs.repairs_in_progress() > 0 { self.repairing_since.or(Some(now)) } else { None };
        if self.repairing_since.is_some_and(|since| now.since(since) > SLOW_REPAIR) {
            self.max_sync_ms = FAST_SYNC_MS;
        }
        if logs.ready_syncs() > 0 || logs.ready_removals(now, 1) > 0 {
            self.rt.timers.set(&self.cx, now.after(self.cx.millis(0..self.max_sync_ms)), Timer::DiskThreads);
        }
    }

    /// Whether any log has synced some of its files and not the rest.
    pub(crate) fn is_in_mid_sync(&self) -> bool {
        self.rt.replicas.borrow().keys().any(|at| self.rt.logs.is_in_mid_sync(*at))
    }
}
