//! Remembers how much metadata the broker has applied, so that it notices controllers that lost some.
//!
//! Controllers that were restored from a backup may not know a topic, or have an older `retention.ms`. A
//! broker that obeyed them would drop records, so it exits instead until the operator accepts the loss:
//!
//! 1. The broker stores the offset of its metadata in the *checkpoint*. A second file, the *history*, has the
//!    epochs and ids that were in use. The broker registers with the history.
//! 2. A loss is found: the controller refuses that history, or the new registration has an offset that the
//!    broker had already applied. Both files record this, and the broker exits.
//! 3. The operator gives the controllers their latest data, or deletes the checkpoint to accept the loss.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use minikafka_metadata::{BrokerHistory, ConfigResource, Image, MetadataLoss, Position, UsedIds};
use minikafka_model::{BrokerEpoch, Founding, MetadataOffset, PartitionEpoch, ProducerId, Term, WallMs};
use minikafka_storage::{Disk, FileWrite, LogError, OpenMode};

use crate::checked_line;
use crate::history_file::HistoryFile;

/// The name of the file in the log directory.
pub const METADATA_CHECKPOINT: &str = "minikafka-metadata-checkpoint";
/// Stands for the term in a history that knows only an offset. No entry has this term.
const UNKNOWN_TERM: Term = Term(-1);
/// The position of `tail_ages_known_since` among the fields of the checkpoint, counted from 0.
const TAIL_AGES_KNOWN_SINCE_FIELD: usize = 3;

/// The controllers have lost metadata that this broker applied before it restarted.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "the metadata went backwards: this broker had applied offset {applied}, but the controllers have lost that \
     history. No log was changed. Restore the controllers' latest data, while all of them are stopped. Or accept the \
     loss: delete {} on each \
     broker whose log says so, and start them together. That can lose records: logs of unknown topics are renamed to \
     *-stray, older retention settings apply, and a replica that was out of sync may lead (\"Older metadata\" in docs/operating/lost-quorum.md)",
    path.display()
)]
pub struct MetadataWentBack {
    applied: MetadataOffset,
    path: PathBuf,
}

/// The content of the checkpoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Applied {
    offset: MetadataOffset,
    /// The [`fingerprint`] of the metadata at that offset.
    fingerprint: u32,
    /// An earlier start found that the metadata had gone backwards.
    suspect: bool,
}

/// The checkpoint and the history of one log directory.
#[derive(Debug)]
pub(crate) struct MetadataCheckpoint {
    path: PathBuf,
    /// The latest metadata that is known to have been applied to this directory.
    applied: Option<Applied>,
    /// The file does not exist. After a loss was found, that is how the operator accepts it.
    is_deleted: bool,
    history: HistoryFile,
    /// Since when the modification times of the `*.unconfirmed.torn` files can be trusted. These files hold
    /// records that were cut off a log, and retention deletes them by age. Earlier releases did not record
    /// the time of the cut, so their files look older than they are. Those releases ignore this field of the
    /// checkpoint and drop it at their next write, so it starts again after each upgrade.
    tail_ages_known_since: Option<WallMs>,
}

/// A checksum of what decides whether a broker keeps records: the assignments and the dynamic configuration.
pub(crate) fn fingerprint(image: &Image) -> u32 {
    let mut crc = crc32fast::Hasher::new();
    for (at, state) in image.partitions() {
        crc.update(&at.topic.0.to_bytes());
        for replica in &state.replicas {
            crc.update(&replica.0.to_be_bytes());
        }
    }

    let topics = image.topics().keys().map(|id| ConfigResource::Topic(*id));
    let brokers = image.brokers().keys().map(|id| ConfigResource::Broker(*id));
    let resources = topics.chain(brokers).chain([ConfigResource::ClusterDefault]);
    for configs in resources.filter_map(|resource| image.configs(resource)) {
        for (key, value) in configs.iter() {
            crc.update(key.as_bytes());
            crc.update(value.as_bytes());
        }
    }
    crc.finalize()
}

impl MetadataCheckpoint {
    /// Reads both files. If the checkpoint is missing or damaged, `previous`, the broker epoch of the last
    /// clean shutdown, is used instead. It is the offset of a registration, and so a lower bound of the
    /// applied offset.
    pub(crate) fn read(disk: &dyn Disk, dir: &Path, previous: Option<BrokerEpoch>) -> Result<Self, LogError> {
        let path = dir.join(METADATA_CHECKPOINT);
        let line = checked_line::read(disk, &path)?;
        let found = line.as_deref().and_then(decode);
        let lower_bound =
            previous.map(|epoch| Applied { offset: MetadataOffset(epoch.0), fingerprint: 0, suspect: false });
        let is_deleted =
            disk.open(&path, OpenMode::Read).is_err_and(|error| error.kind() == ErrorKind::NotFound);

        Ok(MetadataCheckpoint {
            path,
            applied: found.or(lower_bound),
            is_deleted,
            history: HistoryFile::read(disk, dir)?,
            tail_ages_known_since: line
                .and_then(|line| line.split(' ').nth(TAIL_AGES_KNOWN_SINCE_FIELD)?.parse().ok())
                .map(WallMs),
        })
    }

    /// The earliest time from which the age of an `*.unconfirmed.torn` file is counted. After an upgrade this
    /// is the `now` of the first call, which the next checkpoint stores.
    pub(crate) fn tail_ages_known_since(&mut self, now: WallMs) -> WallMs {
        *self.tail_ages_known_since.get_or_insert(now)
    }

    /// The history to register with. A loss that was found but not accepted is reported as unknown, so that
    /// the controllers check again: they may have been given their latest data meanwhile.
    pub(crate) fn history(&self) -> Option<BrokerHistory> {
        let loss = if self.accepts_loss() { MetadataLoss::Accepted } else { MetadataLoss::Unknown };
        let used = self.history.get()?.used;

        // The controllers compare the term with that of their own entry at the offset. `UNKNOWN_TERM` never
        // matches, so they would refuse the broker even if they had lost nothing.
        if used.applied.term == UNKNOWN_TERM && !self.accepts_loss() {
            return None;
        }
        Some(BrokerHistory { used, loss })
    }

    /// The *founding* that the applied metadata came from. It tells apart two clusters that were created with
    /// the same cluster id. Returns `None` if the operator has deleted the checkpoint. The broker may then
    /// register with any founding, and controllers of a different founding report the loss.
    pub(crate) fn founding(&self) -> Option<Founding> {
        if self.is_deleted { None } else { self.history.get()?.used.founding }
    }

    /// Whether a loss was found, and the operator has deleted the checkpoint before this start or an earlier
    /// one.
    pub(crate) fn accepts_loss(&self) -> bool {
        self.history.get().is_some_and(|history| match history.loss {
            MetadataLoss::Unknown => false,
            MetadataLoss::Found => self.is_deleted,
            MetadataLoss::Accepted => true,
        })
    }

    /// Records that the controllers lack applied metadata, and returns the error with which the broker exits
    /// unless the operator has accepted that.
    pub(crate) fn record_loss(&mut self, disk: &dyn Disk) -> MetadataWentBack {
        let offset = self.applied.map_or(MetadataOffset::ZERO, |applied| applied.offset);
        let used = self.history.get().map_or_else(|| used_ids_from_offset(offset), |history| history.used);

        // If these cannot be written, the broker exits and the next start finds the loss again.
        let _ = self.history.save(disk, BrokerHistory { used, loss: MetadataLoss::Found });
        // Writing a deleted checkpoint again would undo the operator's acceptance.
        if !self.is_deleted
            && let Some(applied) = self.applied
        {
            let _ = self.write(disk, Applied { suspect: true, ..applied });
        }
        MetadataWentBack { applied: used.applied.offset.max(offset), path: self.path.clone() }
    }

    pub(crate) fn save_history(&mut self, disk: &dyn Disk, history: BrokerHistory) -> Result<(), LogError> {
        self.history.save(disk, history)
    }

    /// Whether nothing shows that metadata was ever applied to this directory.
    pub(crate) fn is_absent(&self) -> bool {
        self.applied.is_none()
    }

    /// Checks the first metadata after a start, and records a loss if it shows one.
    ///
    /// `registered` is the offset of the new registration. It must be higher than any offset that the broker
    /// has applied before. But a restored metadata log keeps growing, and would pass that test at some later
    /// start. So once a check has failed, the `fingerprint` of the metadata must match the stored one as
    /// well.
    pub(crate) fn check(
        &mut self,
        disk: &dyn Disk,
        registered: BrokerEpoch,
        fingerprint: u32,
    ) -> Result<(), MetadataWentBack> {
        if self.is_deleted && self.accepts_loss() {
            self.applied = None;
        }
        let Some(applied) = self.applied else { return Ok(()) };

        let is_later = registered.0 > applied.offset.0;
        let is_still_suspect = applied.suspect && applied.fingerprint != fingerprint;
        if is_later && !is_still_suspect {
            return Ok(());
        }
        Err(self.record_loss(disk))
    }

    /// Advances the checkpoint to `offset`. The fingerprint reads all metadata, so it is computed only for a
    /// write.
    pub(crate) fn save(
        &mut self,
        disk: &dyn Disk,
        offset: MetadataOffset,
        fingerprint: impl FnOnce() -> u32,
    ) -> Result<(), LogError> {
        if self.applied.is_some_and(|applied| applied.offset >= offset) {
            return Ok(());
        }
        self.write(disk, Applied { offset, fingerprint: fingerprint(), suspect: false })
    }

    fn write(&mut self, disk: &dyn Disk, applied: Applied) -> Result<(), LogError> {
        debug_assert!(
            self.applied.is_none_or(|before| before.offset <= applied.offset),
            "the metadata checkpoint goes back only after an accepted loss"
        );

        FileWrite { path: self.path.clone(), bytes: encode(applied, self.tail_ages_known_since) }
            .run(disk)?;
        self.applied = Some(applied);
        self.is_deleted = false;
        Ok(())
    }
}

/// Builds a history for a directory without a history file, such as one from release 0.2.0. The epochs and
/// ids are unknown, and are covered by the margins that the controllers add after a loss.
fn used_ids_from_offset(offset: MetadataOffset) -> UsedIds {
    UsedIds {
        applied: Position { offset, term: UNKNOWN_TERM },
        checksum: None,
        broker_epoch: BrokerEpoch(0),
        partition_epoch: PartitionEpoch::ZERO,
        next_producer_id: ProducerId(0),
        founding: None,
    }
}

/// Returns the bytes of the checkpoint, whose line is `OFFSET FINGERPRINT SUSPECT [TAIL_AGES_KNOWN_SINCE]`.
fn encode(
    Applied { offset, fingerprint, suspect }: Applied,
    tail_ages_known_since: Option<WallMs>,
) -> Vec<u8> {
    let since = tail_ages_known_since.map(|since| format!(" {}", since.0)).unwrap_or_default();
    checked_line::encode(&format!("{offset} {fingerprint} {suspect}{since}"))
}

/// Parses the first three fields of the checkpoint's line.
fn decode(line: &str) -> Option<Applied> {
    let mut fields = line.split(' ');
    Some(Applied {
        offset: MetadataOffset(fields.next()?.parse().ok()?),
        fingerprint: fields.next()?.parse().ok()?,
        suspect: fields.next()?.parse().ok()?,
    })
}

#[cfg(test)]
mod tests {
    use minikafka_storage::SimDisk;

    use super::*;

    #[test]
    fn a_wrong_history_is_refused_even_after_it_has_grown() {
        let disk = SimDisk::new();
        let dir = Path::new("/data");
        disk.create_dir(dir).unwrap();
        let restart = || MetadataCheckpoint::read(&disk, dir, None).unwrap();
        restart().save(&disk, MetadataOffset(40), || 7).unwrap();
        assert!(restart().check(&disk, BrokerEpoch(41), 8).is_ok(), "a topic was changed meanwhile");
        assert!(restart().check(&disk, BrokerEpoch(40), 7).is_err());
        assert!(restart().check(&disk, BrokerEpoch(41), 8).is_err());
        assert!(restart().check(&disk, BrokerEpoch(41), 7).is_ok(), "the controllers were restored");
    }

    #[test]
    fn the_time_of_the_upgrade_outlasts_a_restart() {
        let disk = SimDisk::new();
        let dir = Path::new("/data");
        disk.create_dir(dir).unwrap();
        let restart = || MetadataCheckpoint::read(&disk, dir, None).unwrap();
        restart().save(&disk, MetadataOffset(40), || 7).unwrap();

        let mut upgraded = restart();
        assert_eq!(upgraded.tail_ages_known_since(WallMs(1000)), WallMs(1000));
        upgraded.save(&disk, MetadataOffset(41), || 7).unwrap();
        assert_eq!(restart().tail_ages_known_since(WallMs(2000)), WallMs(1000));
    }

    #[test]
    fn only_deleting_the_file_accepts_a_loss() {
        let disk = SimDisk::new();
        let dir = Path::new("/data");
        disk.create_dir(dir).unwrap();
        let restart = || MetadataCheckpoint::read(&disk, dir, Some(BrokerEpoch(30))).unwrap();
        restart().save(&disk, MetadataOffset(40), || 7).unwrap();
        let error = restart().check(&disk, BrokerEpoch(20), 7).unwrap_err();
        assert_eq!(restart().history(), None);
        disk.flip_bit(&error.path, 3, 0).unwrap();
        assert!(!restart().accepts_loss());
        disk.remove_file(&error.path).unwrap();
        let history = restart().history().unwrap();
        assert_eq!((history.used.applied.offset, history.loss), (MetadataOffset(40), MetadataLoss::Accepted));
    }
}
