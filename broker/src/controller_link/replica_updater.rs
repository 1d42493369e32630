//! Applies metadata to the replicas on another thread, because opening many logs can take longer than the
//! broker's session timeout.
//!
//! If that thread hangs on the disk, clients must still learn of new leaders. Later metadata is then
//! published to clients only. The replicas receive it in one step when the thread returns. Meanwhile the disk
//! watchdog reports the replicas that miss a change as hung.

use std::sync::Arc;
use std::time::Duration;

use minikafka_log_manager::{MetadataWentBack, RegisteredImage};
use minikafka_metadata::Delta;
use tokio::task::{JoinError, JoinHandle, spawn_blocking};
use tokio::time::{Instant, timeout};

use crate::hangs::io_timeout;
use crate::metadata_publisher::MetadataPublisher;

/// How often the wait for the thread is interrupted to check whether the disk hangs.
const HANG_CHECK_INTERVAL: Duration = Duration::from_millis(200);

type UpdateResult = Result<(), MetadataWentBack>;

/// Runs one update of the replicas at a time.
pub(super) struct ReplicaUpdater {
    publisher: Arc<MetadataPublisher>,
    /// The update that hangs on the disk. No other update starts until its thread returns.
    blocked: Option<BlockedUpdate>,
}

struct BlockedUpdate {
    thread: JoinHandle<UpdateResult>,
    /// The image that the replicas will have when the thread returns.
    image: RegisteredImage,
}

impl ReplicaUpdater {
    pub(super) fn new(publisher: Arc<MetadataPublisher>) -> ReplicaUpdater {
        ReplicaUpdater { publisher, blocked: None }
    }

    /// Whether the replicas lack metadata, because an update was left hanging on the disk.
    pub(super) fn is_behind(&self) -> bool {
        self.blocked.is_some()
    }

    /// Applies `image` to the replicas, or only publishes it to clients while an update hangs. `delta` is the
    /// change since the previous call, or `None` for the first image.
    pub(super) async fn apply(&mut self, image: RegisteredImage, mut delta: Option<Delta>) -> UpdateResult {
        // When a blocked update has returned, the replicas need every change since its image.
        if let Some(finished) = self.blocked.take_if(|update| update.thread.is_finished()) {
            unwrap_join(finished.thread.await)?;
            delta = Some(Delta::between(&finished.image, &image));
        }
        if self.blocked.is_none() {
            self.run_update(image.clone(), delta).await?;
        }

        if self.is_behind() {
            self.publisher.publish_only(&image);
        }
        // While this is set, the disk watchdog reports the replicas that miss a change as hung.
        self.publisher.replicas.set_metadata_blocked(self.is_behind());
        Ok(())
    }

    /// Applies `image` on a blocking thread and waits for it. If the disk hangs, the thread is left running
    /// in `blocked`. The first image, which opens the logs, is always awaited.
    async fn run_update(&mut self, image: RegisteredImage, delta: Option<Delta>) -> UpdateResult {
        assert!(self.blocked.is_none(), "two threads must not apply metadata to the replicas at once");

        let is_first_image = delta.is_none();
        let started = Instant::now();
        let publisher = Arc::clone(&self.publisher);
        let applied = image.clone();
        let mut thread = spawn_blocking(move || publisher.apply(image, delta.as_ref()));

        loop {
            if let Ok(result) = timeout(HANG_CHECK_INTERVAL, &mut thread).await {
                return unwrap_join(result);
            }

            // Opening many logs can be slow on a healthy disk too. The update therefore counts as hung only
            // if it is overdue and the watchdog has also found a disk operation that has timed out.
            let hangs = self.publisher.replicas.hangs.load();
            let is_update_hung =
                hangs.oldest.is_some() && started.elapsed() >= io_timeout(&self.publisher.settings);
            if !is_first_image && (hangs.is_whole_disk || is_update_hung) {
                self.blocked = Some(BlockedUpdate { thread, image: applied });
                return Ok(());
            }
        }
    }
}

/// Returns the result of an update's thread, and passes its panic on.
fn unwrap_join(result: Result<UpdateResult, JoinError>) -> UpdateResult {
    match result {
        Ok(applied) => applied,
        Err(failed) if failed.is_panic() => std::panic::resume_unwind(failed.into_panic()),
        Err(_shutting_down) => Ok(()),
    }
}
