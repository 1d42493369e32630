//! The checkpoints of the log directory, and the clean shutdown.
//!
//! Offsets are read while the checkpoint is locked. A replica that was deleted meanwhile has none, so its
//! offsets cannot reappear under a name that now belongs to another topic. A read-only replica has none either,
//! which preserves the evidence of what it has lost. A replica whose lock waits for the disk keeps its last recovery point, because
//! the creation and deletion of other logs wait for the checkpoint.

use std::sync::Mutex;

use minikafka_model::{BrokerEpoch, seeded_bug};
use minikafka_storage::{CLEAN_SHUTDOWN_FILE, Checkpoint, CleanShutdown, FileWrite, LogError};

use super::{Hosted, LogManager, State, lock};
use crate::config::SeededBug;
use crate::metadata::RegisteredImage;
use crate::metadata_checkpoint::fingerprint;
use crate::runtime::Runtime;

/// Closing a log takes several syncs, which the disk combines when they arrive together.
const CLOSE_THREADS: usize = 8;
const CLOSE_BATCH: usize = 1024;

impl<H: Clone> LogManager<H> {
    pub(super) fn checkpoint_metadata(&self, rt: &impl Runtime, image: &RegisteredImage) {
        let Some(offset) = image.offset() else { return };
        if let Err(error) =
            lock(&self.metadata_checkpoint).save(&*self.store.disk, offset, || fingerprint(image))
        {
            self.directory_error(rt, &error);
        }
    }

    pub(super) fn checkpoint_high_watermarks(
        &self,
        rt: &impl Runtime<Handle = H>,
        all: &[Hosted<H>],
    ) -> Result<(), LogError> {
        let entries = all.iter().filter_map(|it| Some((it.name(), Some(rt.high_watermark(&it.handle)?))));
        self.store.directory.save(Checkpoint::HighWatermark, entries)
    }

    /// Writes the recovery points and the log start offsets.
    pub(super) fn checkpoint_recovery_points(
        &self,
        rt: &impl Runtime<Handle = H>,
        all: &[Hosted<H>],
    ) -> Result<(), LogError> {
        let mut saved = Vec::with_capacity(all.len());
        let points = lockable(rt, all).filter_map(|hosted| {
            let point = hosted.with_log(rt, |log| log.recovery_point())?;
            saved.push((hosted, point));
            Some((hosted.name(), Some(point)))
        });
        self.store.directory.save(Checkpoint::RecoveryPoint, points)?;
        let starts = lockable(rt, all)
            .filter_map(|it| Some((it.name(), it.with_log(rt, |log| log.start_to_checkpoint())?)));
        self.store.directory.save(Checkpoint::LogStart, starts)?;
        saved
            .into_iter()
            .filter_map(|(it, point)| it.with_log(rt, |log| log.recovery_point_saved(point)))
            .collect()
    }

    /// Syncs and closes the logs. Returns whether the clean shutdown marker was written, which requires every
    /// log to be complete. `epoch` is this process's broker epoch, if it has registered.
    ///
    /// # Errors
    /// A log or a checkpoint could not be written. The next start recovers as after a crash.
    pub fn close(&self, rt: &impl Runtime<Handle = H>, epoch: Option<BrokerEpoch>) -> Result<bool, LogError> {
        self.stop_cleaner();
        let state = std::mem::replace(&mut *lock(&self.state), State::Closed);
        let clean = match state {
            // No log was opened, so they are as clean as they were.
            State::AwaitingMetadata(inventory) => inventory.clean,
            State::Running(mut logs) if !self.has_failed() => {
                self.forget_compared_logs(rt, &mut logs);
                self.checkpoint_metadata(rt, &logs.image);
                self.checkpoint_history(rt, &logs);
                self.checkpoint_assignments_at_close(rt, &logs);
                let has_directory = |hosted: &Hosted<H>| !logs.name_conflicts.contains_key(&hosted.at);
                self.close_logs(
                    rt,
                    &logs.hosted.values().filter(|it| has_directory(it)).cloned().collect::<Vec<_>>(),
                )?
            }
            State::Running(_) | State::Closed => false,
        };
        if clean {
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
        for hosted in all.chunks(CLOSE_BATCH) {
            let logs = hosted.iter().filter_map(|hosted| {
                let log = hosted.take_log(rt)?;
                starts.push((hosted.name(), log.start_to_checkpoint()));
                Some(Mutex::new(Some((hosted.name(), log))))
            });
            let closed = rt.parallel(&logs.collect::<Vec<_>>(), CLOSE_THREADS, |slot| {
                lock(slot).take().map(|(name, log)| log.close().map(|end| (name, Some(end))))
            });
            for point in closed.into_iter().flatten() {
                result = result.and(point.map(|point| points.push(point)));
            }
        }
        let complete = points.len() == all.len();
        self.store.directory.save(Checkpoint::RecoveryPoint, points)?;
        self.store.directory.save(Checkpoint::LogStart, starts)?;
        result.map(|()| complete)
    }
}

fn lockable<'a, H>(
    rt: &impl Runtime<Handle = H>,
    all: &'a [Hosted<H>],
) -> impl Iterator<Item = &'a Hosted<H>> {
    all.iter().filter(move |hosted| rt.can_lock(&hosted.handle))
}
