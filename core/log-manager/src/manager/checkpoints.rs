//! Writes the checkpoints of the log directory, periodically and at a clean shutdown. As in Kafka, there is
//! one file each for the high watermarks, the recovery points and the log start offsets.
//!
//! A save merges entries into the file: `Some(offset)` sets one, `None` removes it, and a partition that is
//! left out keeps what it had. The periodic saves pass lazy iterators, so the offsets are read while the
//! checkpoint is locked. These replicas are left out:
//!
//! - A deleted replica. A new topic may have taken its name, and must not inherit its offsets.
//! - A read-only replica, whose log is damaged. Its old entries show how far the log once reached, and so
//!   which records it has lost.
//! - For recovery points and log starts, a replica whose lock is held by a slow disk operation. Waiting for
//!   it would keep the checkpoint locked, and block the creation and deletion of other logs.

use std::sync::Mutex;

use minikafka_model::{BrokerEpoch, seeded_bug};
use minikafka_storage::{CLEAN_SHUTDOWN_FILE, Checkpoint, CleanShutdown, FileWrite, LogError};

use super::{Hosted, LogManager, State, lock};
use crate::config::SeededBug;
use crate::metadata::RegisteredImage;
use crate::metadata_checkpoint::fingerprint;
use crate::runtime::Runtime;

/// How many logs are closed in parallel. Closing a log takes several syncs, which the disk combines when they
/// arrive together.
const CLOSE_THREADS: usize = 32;
/// How many logs are taken out of their replicas at a time.
const CLOSE_BATCH: usize = 1024;

impl<H: Clone> LogManager<H> {
    /// Records that `image` was applied, so that the next start notices controllers that have lost it.
    pub(super) fn checkpoint_metadata(&self, rt: &impl Runtime, image: &RegisteredImage) {
        let Some(offset) = image.offset() else { return };
        if let Err(error) =
            lock(&self.metadata_checkpoint).save(&*self.store.disk, offset, || fingerprint(image))
        {
            self.directory_error(rt, &error);
        }
    }

    /// Writes the high watermarks of the replicas in `all`.
    pub(super) fn checkpoint_high_watermarks(
        &self,
        rt: &impl Runtime<Handle = H>,
        all: &[Hosted<H>],
    ) -> Result<(), LogError> {
        let entries = all.iter().filter_map(|hosted| {
            let high_watermark = rt.high_watermark(&hosted.handle)?;
            Some((hosted.name(), Some(high_watermark)))
        });
        self.store.directory.save(Checkpoint::HighWatermark, entries)
    }

    /// Writes the recovery points and the log start offsets.
    pub(super) fn checkpoint_recovery_points(
        &self,
        rt: &impl Runtime<Handle = H>,
        all: &[Hosted<H>],
    ) -> Result<(), LogError> {
        let mut saved = Vec::with_capacity(all.len());
        let points = lockable_replicas(rt, all).filter_map(|hosted| {
            let point = hosted.with_log(rt, |log| log.recovery_point())?;
            saved.push((hosted, point));
            Some((hosted.name(), Some(point)))
        });
        self.store.directory.save(Checkpoint::RecoveryPoint, points)?;

        let starts = lockable_replicas(rt, all).filter_map(|hosted| {
            let start = hosted.with_log(rt, |log| log.start_to_checkpoint())?;
            Some((hosted.name(), start))
        });
        self.store.directory.save(Checkpoint::LogStart, starts)?;

        // A truncated log keeps a marker file until the checkpoint no longer has its old, higher recovery
        // point.
        for (hosted, point) in saved {
            hosted.with_log(rt, |log| log.recovery_point_saved(point)).transpose()?;
        }
        Ok(())
    }

    /// Syncs and closes the logs. Returns whether the clean shutdown marker was written, which requires every
    /// log to be complete. `epoch` is this process's broker epoch, if it has registered.
    ///
    /// # Errors
    /// Returns an error if a log or checkpoint cannot be written. The next start recovers as after a crash.
    pub fn close(&self, rt: &impl Runtime<Handle = H>, epoch: Option<BrokerEpoch>) -> Result<bool, LogError> {
        self.stop_cleaner();
        let state = std::mem::replace(&mut *lock(&self.state), State::Closed);

        let clean = match state {
            // No log was opened, so the logs are clean if the previous shutdown was.
            State::AwaitingMetadata(inventory) => inventory.clean,
            State::Running(mut logs) if !self.has_failed() => {
                self.unmark_compared_logs(rt, &mut logs);
                self.checkpoint_metadata(rt, &logs.image);
                self.checkpoint_history(rt, &logs);
                self.checkpoint_assignments_at_close(rt, &logs);

                // A replica with a name conflict has no files, so it does not make the shutdown unclean.
                let with_directory =
                    logs.hosted.values().filter(|hosted| !logs.name_conflicts.contains_key(&hosted.at));
                self.close_logs(rt, &with_directory.cloned().collect::<Vec<_>>())?
            }
            State::Running(_) | State::Closed => false,
        };

        if clean {
            // If this process never registered, the controller still knows the broker by its previous epoch.
            self.store.directory.mark_clean(epoch.or(self.store.identity.previous_epoch))?;
            seeded_bug!(self.config, MarkerWithoutChecksum => FileWrite {
                path: self.store.directory.path().join(CLEAN_SHUTDOWN_FILE),
                bytes: CleanShutdown { broker_epoch: epoch }.to_text().into_bytes(),
            }.run(&*self.store.disk)?);
        }
        Ok(clean)
    }

    /// Closes every log even if one fails, and returns whether all were open and writable.
    fn close_logs(&self, rt: &impl Runtime<Handle = H>, all: &[Hosted<H>]) -> Result<bool, LogError> {
        let mut result = self.checkpoint_high_watermarks(rt, all);

        let mut points = Vec::new();
        let mut starts = Vec::new();
        for batch in all.chunks(CLOSE_BATCH) {
            // Closing consumes a log, but `parallel` only lends its items. So each log is taken from a slot.
            let slots = batch.iter().filter_map(|hosted| {
                let log = hosted.take_log(rt)?;
                starts.push((hosted.name(), log.start_to_checkpoint()));
                Some(Mutex::new(Some((hosted.name(), log))))
            });
            let closed = rt.parallel(&slots.collect::<Vec<_>>(), CLOSE_THREADS, |slot| {
                lock(slot).take().map(|(name, log)| log.close().map(|end| (name, Some(end))))
            });

            for outcome in closed.into_iter().flatten() {
                match outcome {
                    Ok(point) => points.push(point),
                    // The first error is kept.
                    Err(error) => result = result.and(Err(error)),
                }
            }
        }

        let all_closed = points.len() == all.len();
        self.store.directory.save(Checkpoint::RecoveryPoint, points)?;
        self.store.directory.save(Checkpoint::LogStart, starts)?;
        result.map(|()| all_closed)
    }
}

/// The replicas whose lock can be taken without waiting for the disk.
fn lockable_replicas<'a, H>(
    rt: &impl Runtime<Handle = H>,
    all: &'a [Hosted<H>],
) -> impl Iterator<Item = &'a Hosted<H>> {
    all.iter().filter(move |hosted| rt.can_lock(&hosted.handle))
}
