//! Remembers how much metadata the broker has applied, so that it notices controllers that lost some.

use std::path::{Path, PathBuf};

use minikafka_model::{BrokerEpoch, MetadataOffset};
use minikafka_storage::{Disk, DiskOp, FileWrite, LogError, OpenMode};

/// The name of the file in the log directory.
pub const METADATA_CHECKPOINT: &str = "minikafka-metadata-checkpoint";
const MAX_BYTES: usize = 64;

/// The controllers have lost metadata that this broker applied before it restarted.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "the metadata went backwards: this broker had applied offset {applied}, but the controllers have lost that \
     history (they registered it at offset {registered}). No log was changed. Restore the controllers' data, or \
     delete {} to accept their metadata; logs of unknown topics are then renamed to *-stray",
    path.display()
)]
pub struct MetadataWentBack {
    applied: MetadataOffset,
    registered: BrokerEpoch,
    path: PathBuf,
}

#[derive(Debug)]
pub(crate) struct MetadataCheckpoint {
    path: PathBuf,
    applied: Option<MetadataOffset>,
    /// An earlier start found that the metadata had gone backwards.
    suspect: bool,
}

impl MetadataCheckpoint {
    /// A missing or damaged file gives way to the epoch of the last clean shutdown, which is a lower bound.
    pub(crate) fn read(disk: &dyn Disk, dir: &Path, previous: Option<BrokerEpoch>) -> Result<Self, LogError> {
        let path = dir.join(METADATA_CHECKPOINT);
        let found = match disk.open(&path, OpenMode::Read).and_then(|file| file.read_bytes_at(0, MAX_BYTES)) {
            Ok(bytes) => decode(&bytes),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => None,
            Err(source) => return Err(LogError::Io { op: DiskOp::Read, path, source }),
        };
        let applied = found.map(|(offset, _)| offset).or(previous.map(|epoch| MetadataOffset(epoch.0)));
        Ok(MetadataCheckpoint { path, applied, suspect: found.is_some_and(|(_, suspect)| suspect) })
    }

    /// A new registration must come after everything applied before. A wrong history also grows past that
    /// offset in time, so after one failure the metadata must account for every local log as well.
    pub(crate) fn check(
        &mut self,
        disk: &dyn Disk,
        registered: BrokerEpoch,
        knows_all_logs: bool,
    ) -> Result<(), MetadataWentBack> {
        let Some(applied) = self.applied else { return Ok(()) };
        if registered.0 > applied.0 && (knows_all_logs || !self.suspect) {
            return Ok(());
        }
        // The broker exits whether or not this can be written.
        let _ = self.write(disk, applied, true);
        Err(MetadataWentBack { applied, registered, path: self.path.clone() })
    }

    pub(crate) fn save(&mut self, disk: &dyn Disk, applied: MetadataOffset) -> Result<(), LogError> {
        if self.applied >= Some(applied) { Ok(()) } else { self.write(disk, applied, false) }
    }

    fn write(&mut self, disk: &dyn Disk, applied: MetadataOffset, suspect: bool) -> Result<(), LogError> {
        FileWrite { path: self.path.clone(), bytes: encode(applied, suspect) }.run(disk)?;
        (self.applied, self.suspect) = (Some(applied), suspect);
        Ok(())
    }
}

fn encode(applied: MetadataOffset, suspect: bool) -> Vec<u8> {
    let body = format!("0\n{applied} {}\n", u8::from(suspect));
    format!("{body}{:08x}\n", crc32fast::hash(body.as_bytes())).into_bytes()
}

fn decode(bytes: &[u8]) -> Option<(MetadataOffset, bool)> {
    let (offset, suspect) = str::from_utf8(bytes).ok()?.lines().nth(1)?.split_once(' ')?;
    let (applied, suspect) = (MetadataOffset(offset.parse().ok()?), suspect == "1");
    (encode(applied, suspect) == bytes).then_some((applied, suspect))
}

#[cfg(test)]
mod tests {
    use minikafka_storage::SimDisk;

    use super::*;

    #[test]
    fn a_wrong_history_is_refused_even_after_it_has_grown() {
        let (disk, dir) = (SimDisk::new(), Path::new("/data"));
        disk.create_dir(dir).unwrap();
        let restart = || MetadataCheckpoint::read(&disk, dir, None).unwrap();
        restart().save(&disk, MetadataOffset(40)).unwrap();
        assert!(restart().check(&disk, BrokerEpoch(41), false).is_ok(), "a topic was deleted meanwhile");
        assert!(restart().check(&disk, BrokerEpoch(40), true).is_err());
        assert!(restart().check(&disk, BrokerEpoch(41), false).is_err());
        assert!(restart().check(&disk, BrokerEpoch(41), true).is_ok(), "the controllers were restored");
    }

    #[test]
    fn no_flipped_bit_goes_unnoticed() {
        let bytes = encode(MetadataOffset(1234), false);
        assert_eq!(decode(&bytes), Some((MetadataOffset(1234), false)));
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(decode(&flipped), None);
        }
    }
}
