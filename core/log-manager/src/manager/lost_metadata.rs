//! Handles a start after the controllers have lost metadata, as when they were restored from a backup.
//!
//! The restored ISRs no longer say which replicas have every committed record. So each replicated log is
//! marked as *unverified*. A leader uses such a log only if no follower reports a newer one. A follower does
//! not truncate it, but repairs it: it sets the files aside and copies the leader's log, which preserves any
//! records that the leader lacks. Truncation by leader epoch could also miss a difference, because an epoch
//! may have been used twice:
//!
//! 1. Broker 1 dies, and the controllers are backed up. Broker 2 writes `x` in epoch 1.
//! 2. The backup is restored. Broker 1 returns first, unaware of the loss, and writes `y` in epoch 1.
//! 3. Broker 2 returns. Both logs end in epoch 1, so it would keep `x` where its leader has `y`.
//!
//! Unlike other repairs, this one never takes batches from the old files to fill gaps in the leader's log,
//! because those files may hold records that were never committed.

use minikafka_metadata::{BrokerHistory, MetadataLoss};
use minikafka_model::{Founding, Offset, TopicPartition, seeded_bug};
use minikafka_storage::{Log, ReadLimit};

use super::{Hosted, LogManager, Logs, lock};
use crate::config::SeededBug;
use crate::metadata_checkpoint::MetadataWentBack;
use crate::repair::Origin;
use crate::runtime::Runtime;
use crate::set_aside::SetAside;

/// The reason that an unverified log reports as its damage.
pub(super) const UNVERIFIED: &str = "the controllers have lost metadata that this log was written under";

impl<H> Logs<H> {
    /// Returns whether the log was written under metadata that the controllers still have, or have lost.
    pub(super) fn origin(&self, at: TopicPartition) -> Origin {
        if self.unverified.contains(&at) { Origin::LostMetadata } else { Origin::KnownMetadata }
    }
}

impl<H: Clone> LogManager<H> {
    /// Returns the last metadata that this broker has applied. The next registration includes it, so that the
    /// controller can detect a loss of metadata.
    pub fn history(&self) -> Option<BrokerHistory> {
        lock(&self.metadata_checkpoint).history()
    }

    /// The founding that the logs belong to, or `None` if the broker may join any. A founding tells apart two
    /// clusters that were created with the same cluster id.
    pub fn founding(&self) -> Option<Founding> {
        lock(&self.metadata_checkpoint).founding()
    }

    /// Records that the controller has refused a registration, because it lacks [`LogManager::history`].
    ///
    /// # Errors
    /// Returns an error unless the operator has accepted the loss. The broker must then exit.
    pub fn history_refused(&self) -> Result<(), MetadataWentBack> {
        let mut checkpoint = lock(&self.metadata_checkpoint);
        let error = checkpoint.record_loss(&*self.store.disk);
        if checkpoint.accepts_loss() { Ok(()) } else { Err(error) }
    }

    /// Whether the new copy has the last batch of the unverified log `old`, byte for byte. Equal epochs prove
    /// nothing, because they may have been used twice. False if either batch cannot be read.
    pub(super) fn has_copied_last_batch(
        &self,
        rt: &impl Runtime<Handle = H>,
        hosted: &Hosted<H>,
        old: &mut SetAside,
    ) -> bool {
        let end = old.lineage.end;
        // With these limits, a read returns exactly one batch.
        let limit = ReadLimit { max_bytes: 0, upto: end, at_least_one: true };
        let readers = [
            old.open(&self.store, &hosted.settings.log, rt.now().wall).ok().map(Log::reader),
            hosted.with_log(rt, |log| log.reader()),
        ];

        let last_offset = Offset(end.0 - 1);
        let [old_batch, copied_batch] =
            readers.map(|reader| Some(reader?.read(last_offset, limit).ok()?.records));
        old_batch.is_some() && old_batch == copied_batch
    }

    /// Stores the history for the next registration. This must precede the first use of a leader epoch, or
    /// restored controllers could issue that epoch again.
    ///
    /// The file also makes a restart mark the same logs again. It keeps `MetadataLoss::Accepted` until every
    /// unverified log leads or is repaired. And while the directory counts as outdated
    /// (`outdated_directory.rs`), it keeps the old broker epoch that revealed this.
    pub(super) fn checkpoint_history(&self, rt: &impl Runtime, logs: &Logs<H>) {
        let Some(mut used) = logs.image.used_ids() else { return };
        let outdated_since = logs.outdated_since;
        seeded_bug!(self.config, OutdatedDirectoryForgotten => let outdated_since = None);
        if let Some(last_run) = outdated_since {
            used.broker_epoch = last_run;
        }

        let loss = if logs.unverified.is_empty() { MetadataLoss::Unknown } else { MetadataLoss::Accepted };
        let saved =
            lock(&self.metadata_checkpoint).save_history(&*self.store.disk, BrokerHistory { used, loss });
        if let Err(error) = saved {
            self.directory_error(rt, &error);
        }
    }
}
