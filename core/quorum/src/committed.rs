//! The committed metadata: entries applied in order to an image. Every controller keeps this image, whether
//! or not it is active.
//!
//! The engine reports each of Raft's appends, truncations and commits to `Committed`. After a restart the log
//! looks like this:
//!
//! ```text
//! │ snapshot │ entries from before the restart │ entries appended since │
//!            │ read from disk when committed   │ kept in `tail`         │
//!            └── `applied` starts here, and follows the commit offset
//! ```

use std::collections::VecDeque;

use minikafka_metadata::{Delta, Image, Position, decode_records, decode_snapshot};
use minikafka_model::{ClusterId, MetadataOffset};
use minikafka_raft::{Entry, Payload, RaftLog};

use crate::error::QuorumError;
use crate::metadata_log::MetadataLog;
use crate::scan::Scan;

/// Bytes read from the log at a time while replaying it.
const READ_BYTES: usize = 1 << 20;

/// The image of the committed entries, and the appended entries that wait for their commit.
#[derive(Debug, Clone)]
pub(crate) struct Committed {
    /// The metadata after the entries before `applied`.
    pub(crate) image: Image,
    /// The offset after the last applied entry.
    pub(crate) applied: MetadataOffset,
    /// Entries that this process appended and has not applied, so that applying them reads no file.
    tail: VecDeque<Entry>,
    /// The size of the applied entries that are in no snapshot. It is 0 only if there are none.
    pub(crate) bytes_since_snapshot: u64,
}

impl Committed {
    /// Starts from the log's snapshot. Later entries are applied once they are known to be committed.
    pub(crate) fn new(cluster: &ClusterId, log: &MetadataLog) -> Result<Committed, QuorumError> {
        let image = match log.snapshot_image() {
            Some((_, bytes)) => decode_snapshot(&bytes)?,
            None => Image::empty(cluster.clone()),
        };
        Committed::at(cluster, image, log.start())
    }

    /// Starts from the image of the entries before `applied`. Fails if the image belongs to another cluster.
    pub(crate) fn at(
        cluster: &ClusterId,
        image: Image,
        applied: MetadataOffset,
    ) -> Result<Committed, QuorumError> {
        if image.cluster() != cluster {
            let found = image.cluster().clone();
            let configured = cluster.0.clone();
            return Err(QuorumError::OtherCluster { found, configured });
        }
        Ok(Committed { image, applied, tail: VecDeque::new(), bytes_since_snapshot: 0 })
    }

    /// Keeps entries that were written to the log until they are committed.
    pub(crate) fn appended(&mut self, entries: &[Entry]) {
        self.tail.extend(entries.iter().cloned());
    }

    /// Forgets the entries from `to` on, which a new leader replaces.
    pub(crate) fn truncated(&mut self, to: MetadataOffset) {
        debug_assert!(to >= self.applied, "an applied entry is never truncated");
        self.tail.retain(|entry| entry.offset < to);
    }

    /// Whether an entry with metadata records was appended since the log was opened, and is not applied yet.
    pub(crate) fn has_uncommitted_commands(&self) -> bool {
        self.tail.iter().any(|entry| matches!(entry.payload, Payload::Command(_)))
    }

    /// Applies the entries before `end`, and passes each to `report`. Those replayed from disk have no delta.
    pub(crate) fn apply(
        &mut self,
        end: MetadataOffset,
        log: &MetadataLog,
        mut report: impl FnMut(Entry, Option<Delta>),
    ) -> Result<(), QuorumError> {
        assert!(end <= log.end(), "offset {end} is committed, but the log ends at {}", log.end());

        // The entries before the tail are only on disk.
        let replay_end = self.tail.front().map_or(end, |entry| entry.offset.min(end));
        while self.applied < replay_end {
            let entries = log.entries(self.applied, READ_BYTES)?;
            for entry in entries.into_iter().take_while(|entry| entry.offset < replay_end) {
                self.apply_one(&entry)?;
                report(entry, None);
            }
        }

        while let Some(entry) = self.tail.pop_front_if(|entry| entry.offset < end) {
            let delta = self.apply_one(&entry)?;
            report(entry, delta);
        }
        Ok(())
    }

    /// Applies the next entry to the image, and counts its size towards the next snapshot.
    fn apply_one(&mut self, entry: &Entry) -> Result<Option<Delta>, QuorumError> {
        debug_assert_eq!(entry.offset, self.applied, "entries are applied once, in order and without gaps");

        // The extra byte is the entry's kind. It makes even an empty entry count.
        self.bytes_since_snapshot += entry.payload.len() as u64 + 1;
        self.applied = entry.offset.next();
        apply_entry(&mut self.image, entry)
    }
}

/// Builds the image of a scanned log's snapshot and all its intact entries, committed or not.
pub(crate) fn replay(scan: &Scan, cluster: ClusterId) -> Result<Image, QuorumError> {
    let mut image = match &scan.snapshot {
        Some(snapshot) => decode_snapshot(&snapshot.image)?,
        None => Image::empty(cluster),
    };
    for entry in &scan.entries {
        apply_entry(&mut image, entry)?;
    }
    Ok(image)
}

/// Applies an entry. Raft's own entries (no-ops and voter sets) only advance the image's position.
fn apply_entry(image: &mut Image, entry: &Entry) -> Result<Option<Delta>, QuorumError> {
    let position = Position { offset: entry.offset, term: entry.term };
    let Payload::Command(bytes) = &entry.payload else {
        image.advance(position);
        return Ok(None);
    };

    let records =
        decode_records(bytes).map_err(|source| QuorumError::Decode { offset: entry.offset, source })?;
    Ok(Some(image.apply(position, &records)?))
}
