//! Finds out which entries of a segment are committed.
//!
//! A controller stores its commit offset in `quorum-checkpoint`. That offset is not enough: the segment may
//! have been copied into the directory from another log, and hold entries that were later replaced.
//!
//! Raft guarantees that two logs of one cluster with the same term at an offset are identical up to that
//! offset. So an entry below the commit offset counts as committed only if the controller's leader epoch
//! checkpoint or snapshots have the same term for that entry, or for a later entry of the segment.

use std::path::Path;

use minikafka_metadata::{Record, decode_each};
use minikafka_node::OsDisk;
use minikafka_quorum::dump::{Commit, EntryError, SnapshotFile, decode_entry, read_commit};
use minikafka_raft::{Entry, Payload};
use minikafka_storage::LEADER_EPOCH_CHECKPOINT;
use minikafka_storage::dump::{EpochDump, FileDump, SegmentReader, dump_file};

use super::directory::{files_in, resolve};

/// How far a segment is known to be committed.
#[derive(Debug)]
pub(super) struct CommitBounds {
    /// The controller's commit offset.
    pub(super) end: i64,
    /// The segment is known to agree with the controller's log below this offset.
    pub(super) confirmed_end: i64,
}

impl CommitBounds {
    /// Derives the bounds from the segment and the controller's other files. The error says why that failed.
    pub(super) fn of(segment: &Path) -> Result<CommitBounds, String> {
        let elsewhere = "the segment is not in a controller's directory";
        let segment = resolve(segment).ok_or(elsewhere)?;
        let log_dir = segment.parent().ok_or(elsewhere)?;
        let directory = log_dir.parent().ok_or(elsewhere)?;
        let base = base_offset(&segment)
            .ok_or("its name is not an offset of 20 digits, so the controller does not use it")?;

        // The commit offset is read first. A running controller may replace later entries, but none below it.
        let commit = read_commit(&OsDisk::BY_PATH, directory).map_err(|error| error.to_string())?;
        let commit = commit
            .ok_or_else(|| format!("no quorum-checkpoint in {} has a commit offset", directory.display()))?;
        let confirmed_end = confirmed_end(&segment, base, &commit, &Terms::read(log_dir)?)?;
        Ok(CommitBounds { end: commit.end.0, confirmed_end })
    }
}

/// Parses a segment's file name, which must be 20 digits and `.log`.
fn base_offset(segment: &Path) -> Option<i64> {
    let digits = segment.file_name()?.to_str()?.strip_suffix(".log")?;
    let is_offset = digits.len() == 20 && digits.bytes().all(|byte| byte.is_ascii_digit());
    if is_offset { digits.parse().ok() } else { None }
}

/// Whether the batch's checksum and term are valid. Its payload may be undecodable, as from a newer release.
pub(super) fn is_intact<T>(entry: &Result<T, EntryError>) -> bool {
    matches!(entry, Ok(_) | Err(EntryError::Payload(_)))
}

/// Compares the term of each entry with the controller's `terms`. Returns the offset after the last entry
/// that matches, ignoring everything from the first mismatch on. Fails if the segment belongs to another
/// cluster.
fn confirmed_end(segment: &Path, base: i64, commit: &Commit, terms: &Terms) -> Result<i64, String> {
    let mut reader = SegmentReader::open(&OsDisk::BY_PATH, segment).map_err(|error| error.to_string())?;
    let mut confirmed_end = base;
    let mut is_contradicted = false;
    let mut founding = None;
    for offset in base..i64::MAX {
        let Some(batch) = reader.next_batch().map_err(|error| error.to_string())? else { break };
        let entry = decode_entry(&batch.bytes);
        if !is_intact(&entry) || batch.header.base_offset.0 != offset {
            continue;
        }

        if let Some(term) = terms.at(offset) {
            is_contradicted |= batch.header.leader_epoch.is_none_or(|epoch| epoch.0 != term);
            if !is_contradicted {
                confirmed_end = offset + 1;
            }
        }
        if let Ok(Entry { payload: Payload::Command(records), .. }) = &entry
            && offset < commit.end.0
        {
            for record in decode_each(records) {
                if let Ok(Record::Founding(found)) = record {
                    founding = Some(found);
                }
            }
        }
    }

    // Matching terms prove nothing across clusters, because two clusters often have the same terms at the
    // same offsets. So also compare the founding record, which a cluster writes once, with an id of its own.
    // Only the segment that holds this record can be checked: a later segment from another cluster goes
    // undetected.
    if founding.zip(commit.founding.as_ref()).is_some_and(|(found, own)| found != *own) {
        return Err(
            "the segment is from another cluster: its founding is not that in quorum-checkpoint".to_owned()
        );
    }
    Ok(confirmed_end)
}

/// The terms in the controller's log, from its leader epoch checkpoint and its snapshots. Taking a snapshot
/// removes older terms from the checkpoint, and the snapshot keeps only the term of its last entry.
struct Terms {
    epochs: Vec<EpochDump>,
    /// The end offset and the last term of each snapshot.
    snapshots: Vec<(i64, i32)>,
}

impl Terms {
    fn read(log_dir: &Path) -> Result<Terms, String> {
        let dump = dump_file(&OsDisk::BY_PATH, &log_dir.join(LEADER_EPOCH_CHECKPOINT), false);
        let snapshots = files_in(log_dir, "checkpoint");
        let snapshots = snapshots.iter().filter_map(|file| SnapshotFile::read(&OsDisk::BY_PATH, file).ok());
        let snapshots = snapshots.map(|snapshot| (snapshot.end.0, snapshot.last_term.0)).collect();
        match dump.map_err(|error| error.to_string())? {
            FileDump::LeaderEpochs { epochs } => Ok(Terms { epochs, snapshots }),
            _ => Err(format!("{LEADER_EPOCH_CHECKPOINT} has no epochs")),
        }
    }

    /// Returns the term of the entry at `offset`, if it is known.
    fn at(&self, offset: i64) -> Option<i32> {
        let snapshot = self.snapshots.iter().find(|(end, _)| *end == offset + 1);
        let started_count = self.epochs.partition_point(|epoch| epoch.start_offset <= offset);
        snapshot.map(|(_, term)| *term).or_else(|| Some(self.epochs[..started_count].last()?.epoch))
    }
}
