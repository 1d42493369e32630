//! Remembers how much metadata the broker has applied, so that it notices controllers that lost some.

use std::path::{Path, PathBuf};

use minikafka_metadata::{ConfigResource, Image};
use minikafka_model::{BrokerEpoch, MetadataOffset};
use minikafka_storage::{Disk, DiskOp, FileWrite, LogError, OpenMode};

/// The name of the file in the log directory.
pub const METADATA_CHECKPOINT: &str = "minikafka-metadata-checkpoint";
const MAX_BYTES: usize = 64;

/// The controllers have lost metadata that this broker applied before it restarted.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "the metadata went backwards: this broker had applied offset {applied}, but the controllers have lost that \
     history (they registered it at offset {registered}). No log was changed. Restore the controllers' latest \
     data. To accept the loss instead, first force a recovery of the controllers (\"lost quorum\" in \
     docs/operations.md): without it, producer ids are used again and acknowledged writes are dropped. Then delete \
     {} and .kafka_cleanshutdown beside it. Logs of unknown topics are then renamed to *-stray",
    path.display()
)]
pub struct MetadataWentBack {
    applied: MetadataOffset,
    registered: BrokerEpoch,
    path: PathBuf,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Applied {
    offset: MetadataOffset,
    fingerprint: u32,
    /// An earlier start found that the metadata had gone backwards.
    suspect: bool,
}

#[derive(Debug)]
pub(crate) struct MetadataCheckpoint {
    path: PathBuf,
    applied: Option<Applied>,
}

/// A checksum of what decides whether a broker keeps records: the assignments and the dynamic configuration.
pub(crate) fn fingerprint(image: &Image) -> u32 {
    let mut crc = crc32fast::Hasher::new();
    for (at, state) in image.partitions() {
        crc.update(&at.topic.0.to_bytes());
        state.replicas.iter().for_each(|id| crc.update(&id.0.to_be_bytes()));
    }
    let topics = image.topics().keys().map(|id| ConfigResource::Topic(*id));
    let brokers = image.brokers().keys().map(|id| ConfigResource::Broker(*id));
    for configs in
        topics.chain(brokers).chain([ConfigResource::ClusterDefault]).filter_map(|it| image.configs(it))
    {
        configs.iter().flat_map(|(key, value)| [key, value]).for_each(|text| crc.update(text.as_bytes()));
    }
    crc.finalize()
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
        let bound =
            previous.map(|it| Applied { offset: MetadataOffset(it.0), fingerprint: 0, suspect: false });
        Ok(MetadataCheckpoint { path, applied: found.or(bound) })
    }

    /// Whether nothing shows that metadata was ever applied to this directory.
    pub(crate) fn is_absent(&self) -> bool {
        self.applied.is_none()
    }

    /// A new registration must come after everything applied before. A wrong history also grows past that
    /// offset in time, so after one failure the fingerprint must match as well.
    pub(crate) fn check(
        &mut self,
        disk: &dyn Disk,
        registered: BrokerEpoch,
        fingerprint: u32,
    ) -> Result<(), MetadataWentBack> {
        let Some(applied) = self.applied else { return Ok(()) };
        if registered.0 > applied.offset.0 && (!applied.suspect || applied.fingerprint == fingerprint) {
            return Ok(());
        }
        // The broker exits whether or not this can be written.
        let _ = self.write(disk, Applied { suspect: true, ..applied });
        Err(MetadataWentBack { applied: applied.offset, registered, path: self.path.clone() })
    }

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
        FileWrite { path: self.path.clone(), bytes: encode(applied) }.run(disk)?;
        self.applied = Some(applied);
        Ok(())
    }
}

fn encode(Applied { offset, fingerprint, suspect }: Applied) -> Vec<u8> {
    let body = format!("0\n{offset} {fingerprint} {suspect}\n");
    format!("{body}{:08x}\n", crc32fast::hash(body.as_bytes())).into_bytes()
}

fn decode(bytes: &[u8]) -> Option<Applied> {
    let mut fields = str::from_utf8(bytes).ok()?.lines().nth(1)?.split(' ');
    let applied = Applied {
        offset: MetadataOffset(fields.next()?.parse().ok()?),
        fingerprint: fields.next()?.parse().ok()?,
        suspect: fields.next()?.parse().ok()?,
    };
    (encode(applied) == bytes).then_some(applied)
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
        restart().save(&disk, MetadataOffset(40), || 7).unwrap();
        assert!(restart().check(&disk, BrokerEpoch(41), 8).is_ok(), "a topic was changed meanwhile");
        assert!(restart().check(&disk, BrokerEpoch(40), 7).is_err());
        assert!(restart().check(&disk, BrokerEpoch(41), 8).is_err());
        assert!(restart().check(&disk, BrokerEpoch(41), 7).is_ok(), "the controllers were restored");
    }

    #[test]
    fn no_flipped_bit_goes_unnoticed() {
        let applied = Applied { offset: MetadataOffset(1234), fingerprint: 7, suspect: false };
        let bytes = encode(applied);
        assert_eq!(decode(&bytes), Some(applied));
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(decode(&flipped), None);
        }
    }
}
