//! Applies metadata to the replicas on another thread, because opening many logs can outlast a session.
//!
//! If that thread hangs on the disk, clients must still learn of new leaders. Later metadata is then only published,
//! and applied in one step when the thread returns. Meanwhile the disk watchdog reports the replicas that miss a
//! change as hung.

use std::sync::Arc;
use std::time::Duration;

use minikafka_log_manager::{MetadataWentBack, RegisteredImage};
use minikafka_metadata::Delta;
use tokio::task::{JoinError, JoinHandle, spawn_blocking};
use tokio::time::{Instant, timeout};

use crate::hangs::io_timeout;
use crate::metadata_publisher::MetadataPublisher;

const HANG_CHECK_INTERVAL: Duration = Duration::from_millis(200);

type Applied = Result<(), MetadataWentBack>;

pub(super) struct ReplicaUpdater {
    publisher: Arc<MetadataPublisher>,
    /// The thread that hangs, and the image that it applies.
    blocked: Option<(JoinHandle<Applied>, RegisteredImage)>,
}

impl ReplicaUpdater {
    pub(super) fn new(publisher: Arc<MetadataPublisher>) -> ReplicaUpdater {
        ReplicaUpdater { publisher, blocked: None }
    }

    pub(super) fn is_behind(&self) -> bool {
        self.blocked.is_some()
    }

    /// `delta` is `None` for the first image.
    pub(super) async fn apply(&mut self, image: RegisteredImage, mut delta: Option<Delta>) -> Applied {
        if let Some((thread, applied)) = self.blocked.take_if(|(thread, _)| thread.is_finished()) {
            joined(thread.await)?;
            delta = Some(Delta::between(&applied, &image));
        }
        if self.blocked.is_none() {
            self.run(image.clone(), delta).await?;
        }
        if self.is_behind() {
            self.publisher.publish_only(&image);
        }
        self.publisher.replicas.set_metadata_blocked(self.is_behind());
        Ok(())
    }

    async fn run(&mut self, image: RegisteredImage, delta: Option<Delta>) -> Applied {
        let is_starting = delta.is_none();
        let started = Instant::now();
        let publisher = Arc::clone(&self.publisher);
        let applied = image.clone();
        let mut thread = spawn_blocking(move || publisher.apply(image, delta.as_ref()));
        loop {
            if let Ok(result) = timeout(HANG_CHECK_INTERVAL, &mut thread).await {
                return joined(result);
            }
            let hangs = self.publisher.replicas.hangs.load();
            let is_late = hangs.oldest.is_some() && started.elapsed() >= io_timeout(&self.publisher.settings);
            if !is_starting && (hangs.is_whole_disk || is_late) {
                self.blocked = Some((thread, applied));
                return Ok(());
            }
        }
    }
}

fn joined(result: Result<Applied, JoinError>) -> Applied {
    match result {
        Ok(applied) => applied,
        Err(failed) if failed.is_panic() => std::panic::resume_unwind(failed.into_panic()),
        Err(_shutting_down) => Ok(()),
    }
}
