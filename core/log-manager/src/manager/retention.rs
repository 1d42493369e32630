//! Deletes old segments and producer state, but only while the topic settings are known to be current.
//!
//! A broker that is cut off from the controllers may have missed a longer `retention.ms`, and what it deleted
//! would spread to the other replicas as the log start offset once it leads. Segments below the log start are
//! the exception: their records are deleted already, whatever the settings are.
//!
//! Log maintenance runs a check every `log.retention.check.interval.ms`, and more often on a full disk. A
//! check queues a task for each log, so that a file that hangs holds up no other log. A task deletes one *group* of
//! segments, which bounds how long it holds the replica's lock, and queues a task for the next. The settings must
//! be current for each group.

use std::time::Duration;

use minikafka_model::{Mono, Offset, seeded_bug};
use minikafka_storage::{DeletionReason, Log, LogConfig, LogError, Remainder, Retained, TailExpiry};

use super::{Hosted, LogManager, State, lock};
use crate::config::SeededBug;
use crate::event::LogEvent;
use crate::garbage::Garbage;
use crate::runtime::Runtime;
use crate::sync_queue::{AwaitedSnapshot, SyncTask};
use crate::tasks::{Deletion, Task};

impl<H: Clone> LogManager<H> {
    /// Queues the retention check that was due at `due`. Returns false if it stopped early because the metadata
    /// is not current.
    ///
    /// A check is late if it had to wait for current metadata. It then skips the logs that were created after
    /// `due`, because Kafka's check would have run on time and not seen them. Without this, records with old
    /// timestamps that a test writes right after the broker's start would be deleted at once.
    pub(super) fn apply_retention(&self, rt: &impl Runtime<Handle = H>, due: Mono) -> bool {
        seeded_bug!(self.config, RetentionBeforeMetadata => self.retain_with_defaults(rt));
        seeded_bug!(self.config, RetentionOnStaleMetadata => self.metadata_is_current(rt.now().mono));
        self.for_each_log_while_current(rt, |hosted| {
            if hosted.created_at.is_none_or(|created| created <= due) {
                self.queue_task(rt, Task::Delete(Deletion::Expired), hosted.at);
            }
        })
    }

    /// Queues the deletion of the segments below each log's start offset, which needs no current metadata.
    pub(super) fn delete_below_log_starts(&self, rt: &impl Runtime<Handle = H>) {
        seeded_bug!(self.config, DeletionNeedsLease => if lock(&self.lease).current(rt.now().mono).is_none() { return });
        for hosted in self.all_hosted() {
            self.queue_task(rt, Task::Delete(Deletion::BelowLogStart), hosted.at);
        }
    }

    /// Deletes the next group of segments. Without current metadata, expired ones are left for a retry.
    pub(super) fn continue_deletion(
        &self,
        rt: &impl Runtime<Handle = H>,
        hosted: &Hosted<H>,
        deletion: Deletion,
    ) {
        let current = lock(&self.lease).current(rt.now().mono);
        match (deletion, current) {
            (Deletion::Expired, Some(_)) => self.retain(rt, hosted),
            (Deletion::Expired, None) => {
                lock(&self.tasks).postpone(Task::Delete(Deletion::Expired), hosted.at);
                self.delete_below_log_start(rt, hosted);
            }
            (Deletion::BelowLogStart, _) => self.delete_below_log_start(rt, hosted),
        }
    }

    /// Deletes one group of the segments that lie below a log's start offset.
    fn delete_below_log_start(&self, rt: &impl Runtime<Handle = H>, hosted: &Hosted<H>) {
        let now = rt.now().wall;
        self.delete_group(rt, hosted, Deletion::BelowLogStart, |log, _| log.delete_group_below_start(now));
    }

    /// Forgets the producers that have outlasted `producer.id.expiration.ms`. Returns whether every log was
    /// visited.
    pub(super) fn expire_producers(&self, rt: &impl Runtime<Handle = H>) -> bool {
        let now = self.expiry_time(rt);
        self.for_each_log_while_current(rt, |hosted| {
            hosted.with_log(rt, |log| self.current_for(rt, hosted).map(|_| log.expire_producers(now)));
        })
    }

    /// Runs `work` on each log for as long as the metadata is current. Returns false if it had to stop.
    fn for_each_log_while_current(&self, rt: &impl Runtime, work: impl Fn(&Hosted<H>)) -> bool {
        let is_current = || lock(&self.lease).current(rt.now().mono).is_some();
        if !is_current() {
            return false;
        }

        for hosted in &self.all_hosted() {
            if !is_current() {
                return false;
            }
            work(hosted);
        }
        true
    }

    /// Deletes one group of a log's expired segments. When no more are due, it reports a timestamp in the
    /// future that keeps the oldest segment from expiring.
    ///
    /// The metadata may have changed during the wait for the replica's lock. If the replica lacks that change,
    /// only the segments below the log start are deleted.
    fn retain(&self, rt: &impl Runtime<Handle = H>, hosted: &Hosted<H>) {
        let now = self.expiry_time(rt);
        let mut future_segment = None;
        self.delete_group(rt, hosted, Deletion::Expired, |log, high_watermark| {
            if self.current_for(rt, hosted).is_none() {
                return log.delete_group_below_start(rt.now().wall);
            }

            let retained = log.retain_group(now, high_watermark)?;
            if let Remainder::Nothing = retained.remainder {
                future_segment = log.future_timestamp(rt.now().wall);
            }
            Ok(retained)
        });

        if let Some((base_offset, largest)) = future_segment {
            rt.emit(LogEvent::FutureTimestamp {
                topic: hosted.topic.to_string(),
                partition: hosted.at.partition.0,
                base_offset,
                timestamp: largest.0,
            });
        }
    }

    /// Runs `delete` under the replica's lock, with the log and its high watermark. That only renames the
    /// segments, so this queues the rest: the unlinks, the shortened epoch checkpoint and the next group.
    ///
    /// A replica that waits for the disk is skipped until the next check.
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

        // An unconfirmed tail can hold copies of records in these segments. Delete the tails first, so that
        // no such copy outlives its segment.
        self.delete_expired_tails(rt, hosted);
        for segment in &retained.deleted {
            rt.emit(LogEvent::SegmentDeleted {
                topic: hosted.topic.to_string(),
                partition: hosted.at.partition.0,
                base_offset: segment.base,
                bytes: segment.size,
                reason: describe_deletion(&segment.reason),
            });
        }
        if retained.epochs.is_some() {
            self.queue_sync(rt, SyncTask::Epochs, hosted.at);
        }
        self.discard(rt, hosted.settings.delete_delay(), Garbage::Files(retained.removal));

        match retained.remainder {
            Remainder::Nothing => {}
            Remainder::NextGroup => self.queue_task(rt, Task::Delete(deletion), hosted.at),
            // A restart rebuilds the producer state from a snapshot and the segments after it. So the next
            // group may be deleted only after the producer snapshot that covers it has been synced.
            Remainder::AfterSnapshot(sync) => {
                let handle = hosted.handle.clone();
                let snapshot = AwaitedSnapshot { deletion, since: rt.now().mono, handle, sync };
                if lock(&self.syncs).push_snapshot(hosted.at, snapshot) {
                    rt.wake_disk_threads();
                }
            }
        }
    }

    /// Deletes the unconfirmed tails that lie below the log start, or are too old. An *unconfirmed tail* is a
    /// file `*.unconfirmed.torn` with records that a truncation cut off the log, usually in a failover. It is
    /// kept for a while in case they were committed after all.
    fn delete_expired_tails(&self, rt: &impl Runtime<Handle = H>, hosted: &Hosted<H>) {
        let now = self.expiry_time(rt);
        let dated_since = lock(&self.metadata_checkpoint).tail_ages_known_since(now);
        let Some(expired) = hosted.with_log(rt, |log| log.expire_unconfirmed_tails(now, dated_since)) else {
            return;
        };

        for (path, expiry) in &expired.files {
            let reason = match expiry {
                TailExpiry::BelowLogStart => "it is below the log start offset",
                TailExpiry::TooOld => "it was cut from the log more than seven days ago",
            };
            rt.emit(LogEvent::TailExpired {
                topic: hosted.topic.to_string(),
                partition: hosted.at.partition.0,
                path: path.display().to_string(),
                reason: reason.to_owned(),
            });
        }
        // Nothing reads these files, so they need no delay.
        self.discard(rt, Duration::ZERO, Garbage::Files(expired.removal));
    }

    /// Only for [`SeededBug::RetentionBeforeMetadata`]: applies the default retention to the unopened logs.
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

/// Why a segment was deleted, for the operator.
fn describe_deletion(reason: &DeletionReason) -> String {
    match reason {
        DeletionReason::Time { largest } => {
            format!("its largest timestamp {} is past retention.ms", largest.0)
        }
        DeletionReason::Size { excess } => format!("the log exceeds retention.bytes by {excess}"),
        DeletionReason::LogStart => "it is below the log start offset".to_owned(),
    }
}
