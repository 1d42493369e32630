//! Deletes old segments and producer state, but only while the topic settings are known to be current.
//!
//! A broker that is cut off from the controllers may have missed a longer `retention.ms`, and what it deleted
//! would spread to the other replicas as the log start offset once it leads. Segments below the log start are the
//! exception: their records are deleted already, whatever the settings are.
//!
//! A check deletes one group of each log's segments, and queues a task for the next. Each group needs current
//! settings again.

use minikafka_model::{Mono, Offset, seeded_bug};
use minikafka_storage::{DeletionReason, Log, LogConfig, LogError, Remainder, Retained};

use super::{Hosted, LogManager, State, lock};
use crate::config::SeededBug;
use crate::event::LogEvent;
use crate::garbage::Garbage;
use crate::metadata::Current;
use crate::runtime::Runtime;
use crate::sync_queue::{AwaitedSnapshot, SyncTask};
use crate::tasks::{Deletion, Task};

impl<H: Clone> LogManager<H> {
    /// Runs the check that was due at `due`, and returns whether every log was visited.
    ///
    /// A check that had to wait for current metadata leaves out the logs that were created meanwhile. Kafka's would
    /// not have seen them, and a test that writes old timestamps right after a start relies on that.
    pub(super) fn apply_retention(&self, rt: &impl Runtime<Handle = H>, due: Mono) -> bool {
        seeded_bug!(self.config, RetentionBeforeMetadata => self.retain_with_defaults(rt));
        seeded_bug!(self.config, RetentionOnStaleMetadata => self.metadata_is_current(rt.now().mono));
        self.while_current(rt, |hosted, current| {
            if hosted.created_at.is_none_or(|created| created <= due) {
                self.retain(rt, hosted, current);
            }
        })
    }

    pub(super) fn delete_below_log_starts(&self, rt: &impl Runtime<Handle = H>) {
        seeded_bug!(self.config, DeletionNeedsLease => if lock(&self.lease).current(rt.now().mono).is_none() { return });
        for hosted in self.all_hosted() {
            self.delete_below_log_start(rt, &hosted);
        }
    }

    /// Deletes the next group of segments.
    pub(super) fn continue_deletion(
        &self,
        rt: &impl Runtime<Handle = H>,
        hosted: &Hosted<H>,
        deletion: Deletion,
    ) {
        let current = lock(&self.lease).current(rt.now().mono);
        match (deletion, current) {
            (Deletion::Expired, Some(current)) => self.retain(rt, hosted, current),
            (Deletion::Expired, None) => {
                lock(&self.tasks).postpone(Task::Delete(Deletion::Expired), hosted.at);
                self.delete_below_log_start(rt, hosted);
            }
            (Deletion::BelowLogStart, _) => self.delete_below_log_start(rt, hosted),
        }
    }

    fn delete_below_log_start(&self, rt: &impl Runtime<Handle = H>, hosted: &Hosted<H>) {
        let now = rt.now().wall;
        self.delete_group(rt, hosted, Deletion::BelowLogStart, |log, _| log.delete_group_below_start(now));
    }

    /// Returns whether every log was visited.
    pub(super) fn expire_producers(&self, rt: &impl Runtime<Handle = H>) -> bool {
        let now = self.expiry_time(rt);
        self.while_current(rt, |hosted, _| {
            hosted.with_log(rt, |log| log.expire_producers(now));
        })
    }

    fn while_current(&self, rt: &impl Runtime, work: impl Fn(&Hosted<H>, Current)) -> bool {
        let current = || lock(&self.lease).current(rt.now().mono);
        current().is_some()
            && self.all_hosted().iter().all(|hosted| current().map(|proof| work(hosted, proof)).is_some())
    }

    fn retain(&self, rt: &impl Runtime<Handle = H>, hosted: &Hosted<H>, _: Current) {
        let now = self.expiry_time(rt);
        let mut ahead = None;
        self.delete_group(rt, hosted, Deletion::Expired, |log, high_watermark| {
            let retained = log.retain_group(now, high_watermark)?;
            if let Remainder::Nothing = retained.remainder {
                ahead = log.future_timestamp(rt.now().wall);
            }
            Ok(retained)
        });

        if let Some((base_offset, largest)) = ahead {
            rt.emit(LogEvent::FutureTimestamp {
                topic: hosted.topic.to_string(),
                partition: hosted.at.partition.0,
                base_offset,
                timestamp: largest.0,
            });
        }
    }

    fn delete_group(
        &self,
        rt: &impl Runtime<Handle = H>,
        hosted: &Hosted<H>,
        deletion: Deletion,
        delete: impl FnOnce(&mut Log, Offset) -> Result<Retained, LogError>,
    ) {
        if !rt.wait_until_available(&hosted.handle) {
            return;
        }
        let result = rt.update(&hosted.handle, |replica, out| {
            replica.with_log(out, |log, high_watermark| Ok(delete(log, high_watermark)))
        });
        let retained = match result {
            Some(Ok(retained)) => retained,
            Some(Err(error)) => return self.replica_error(rt, &hosted.handle, &error),
            None => return,
        };

        for segment in &retained.deleted {
            rt.emit(LogEvent::SegmentDeleted {
                topic: hosted.topic.to_string(),
                partition: hosted.at.partition.0,
                base_offset: segment.base,
                bytes: segment.size,
                reason: match segment.reason {
                    DeletionReason::Time { largest } => {
                        format!("its largest timestamp {} is past retention.ms", largest.0)
                    }
                    DeletionReason::Size { excess } => format!("the log exceeds retention.bytes by {excess}"),
                    DeletionReason::LogStart => "it is below the log start offset".to_owned(),
                },
            });
        }
        if retained.epochs.is_some() {
            self.queue_sync(rt, SyncTask::Epochs, hosted.at);
        }
        self.discard(rt, hosted.settings.delete_delay(), Garbage::Files(retained.removal));

        match retained.remainder {
            Remainder::Nothing => {}
            Remainder::NextGroup => self.push(rt, Task::Delete(deletion), hosted.at),
            Remainder::AfterSnapshot(sync) => {
                let handle = hosted.handle.clone();
                let snapshot = AwaitedSnapshot { deletion, since: rt.now().mono, handle, sync };
                if lock(&self.syncs).push_snapshot(hosted.at, snapshot) {
                    rt.wake_disk_threads();
                }
            }
        }
    }

    /// [`SeededBug::RetentionBeforeMetadata`].
    fn retain_with_defaults(&self, rt: &impl Runtime) {
        let State::AwaitingMetadata(inventory) = &*lock(&self.state) else { return };
        let now = rt.now().wall;
        for dir in inventory.partitions.values() {
            if let Ok((mut log, report)) = self.store.directory.open_partition(dir, LogConfig::default(), now)
            {
                let _ = log.retain(now, report.high_watermark.unwrap_or(log.start_offset()));
                let _ = log.close();
            }
        }
    }
}
