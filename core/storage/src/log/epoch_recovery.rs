//! Recovers the epoch history when a log is opened.
//!
//! Neither `leader-epoch-checkpoint` nor the epoch field of a batch has a checksum, so each is checked
//! against the other.

use std::path::Path;
use std::sync::Arc;

use minikafka_model::{LeaderEpoch, Offset};

use super::epoch_file::epoch_path;
use super::read::each_header;
use super::recovery::{RecoveryReport, Scanned};
use crate::checkpoint::{epochs_from_text, read_text};
use crate::disk::Disk;
use crate::epoch_history::EpochHistory;
use crate::error::LogError;
use crate::segment::Segment;
use crate::segment::walk::Place;

/// Reads the history from the checkpoint. The inner error says why a missing or invalid file cannot be used,
/// and the outer error is a disk failure.
pub(super) fn read_epochs(disk: &dyn Disk, dir: &Path) -> Result<Result<EpochHistory, String>, LogError> {
    let path = epoch_path(dir);
    let parsed = match read_text(disk, &path) {
        Ok(Some(text)) => epochs_from_text(&path, &text),
        Ok(None) => return Ok(Err("the file is missing".to_owned())),
        Err(error) => Err(error),
    };

    match parsed {
        Ok(history) => Ok(Ok(history)),
        Err(error @ (LogError::Malformed { .. } | LogError::NewerFormat { .. })) => {
            Ok(Err(error.to_string()))
        }
        Err(error) => Err(error),
    }
}

/// Finds the offset of the first scanned batch with a damaged epoch field. Epochs never decrease in a correct
/// log. Where they do, the checkpoint decides which side of the drop is wrong.
pub(super) fn find_wrong_epoch(segment: &Segment, scans: &[Scanned]) -> Result<Option<Offset>, LogError> {
    let changes: Vec<_> = scans.iter().flat_map(|scanned| scanned.epochs.iter().copied()).collect();
    let Some(&[before, after]) = changes.windows(2).find(|pair| pair[1].epoch < pair[0].epoch) else {
        return Ok(None);
    };

    let stored = read_epochs(&*segment.disk, &segment.dir)?.unwrap_or_default();
    let before_is_wrong = stored.epoch_at(before.offset).is_some_and(|known| Some(known) != before.epoch);
    Ok(Some(if before_is_wrong { before.offset } else { after.offset }))
}

/// Returns the recovered history, and true if it differs from the checkpoint. If the checkpoint is unusable
/// or contradicts the batches, the history is rebuilt from the batches and `report` says why.
///
/// Below the offset `synced`, the checkpoint must match the batches. Above it, the checkpoint is unreliable,
/// because it may have been written before or after a truncation. So from the segment with the index
/// `first_scanned` on, its entries are replaced with `scanned`, the epoch changes that recovery found in the
/// batches.
pub(super) fn recover_epochs(
    segments: &[Arc<Segment>],
    synced: Offset,
    first_scanned: usize,
    scanned: &[(LeaderEpoch, Offset)],
    report: &mut RecoveryReport,
) -> Result<(EpochHistory, bool), LogError> {
    // Return early if the checkpoint is usable. Otherwise `why` is the reason to rebuild the history.
    let why = match read_epochs(&*segments[0].disk, &segments[0].dir)? {
        Ok(stored) if !boundaries_match(&stored, segments, synced)? => {
            check_single_mismatch(&stored, segments, synced)?;
            "it contradicts the synced batches".to_owned()
        }
        Ok(stored) => {
            let mut history = stored.clone();
            if let Some(first) = segments.get(first_scanned) {
                history.truncate_end(first.base);
            }
            let Some((epoch, base)) = assign_until_epoch_falls(&mut history, scanned) else {
                let changed = history != stored;
                return Ok((history, changed));
            };
            format!("it contradicts the batch of epoch {epoch} at offset {base}")
        }
        Err(_) if segments.iter().all(|segment| segment.size() == 0) => {
            return Ok((EpochHistory::default(), false));
        }
        Err(why) => why,
    };

    report.epochs_rebuilt = Some(why);
    Ok((epochs_of_batches(segments)?, true))
}

/// Adds epoch changes to the history. Stops at the first that would lower the epoch, and returns it.
fn assign_until_epoch_falls(
    history: &mut EpochHistory,
    changes: &[(LeaderEpoch, Offset)],
) -> Option<(LeaderEpoch, Offset)> {
    for &(epoch, base) in changes {
        if history.last_epoch().is_some_and(|last| last > epoch) {
            return Some((epoch, base));
        }
        history.assign(epoch, base);
    }
    None
}

/// Whether the history agrees with the batches on both sides of each epoch change, and with the last synced
/// batch.
fn boundaries_match(
    history: &EpochHistory,
    segments: &[Arc<Segment>],
    synced: Offset,
) -> Result<bool, LogError> {
    // The offsets to check are the start of each epoch, the offset before it, and the last synced offset.
    let starts = history.entries().iter().map(|entry| entry.start).chain([synced]);
    let log_start = history.entries().first().map_or(Offset::ZERO, |first| first.start);
    let mut offsets = starts
        .flat_map(|start| [Offset(start.0 - 1), start])
        .filter(|offset| (log_start.max(segments[0].base)..synced).contains(offset))
        .peekable();

    // The offsets ascend, so each segment takes those below the base of the next.
    for (index, segment) in segments.iter().enumerate() {
        let next = segments.get(index + 1).map(|next| next.base);
        while let Some(offset) = offsets.next_if(|offset| next.is_none_or(|next| *offset < next)) {
            if let Some((_, header)) = segment.locate(offset)?
                && header.base_offset < synced
                && !history.matches(&header)
            {
                return Ok(false);
            }
        }

        // The lookups may have loaded the indexes. Only those of the active segment must stay in memory.
        if next.is_some() {
            segment.unload_indexes();
        }
    }
    Ok(true)
}

/// Decides whether a contradiction is the fault of a batch or of the history. If exactly one batch
/// contradicts the history, its epoch field may be damaged. That is returned as an error, because rebuilding
/// the history from the batch would hide the damage.
///
/// The history is at fault if several batches contradict it, or if it changes the epoch inside a batch. The
/// result is then `Ok`, and the caller rebuilds it.
fn check_single_mismatch(
    history: &EpochHistory,
    segments: &[Arc<Segment>],
    synced: Offset,
) -> Result<(), LogError> {
    let mut suspect = None;
    let mut history_is_wrong = false;
    each_header(segments, Offset::ZERO, |segment, position, header| {
        if header.base_offset < synced && !history.matches(header) {
            // Reading the batch verifies its CRC.
            segment.batches_from(Place::of(position, header)).next()?;
            history_is_wrong = suspect.is_some() || history.changes_within(header);
            suspect = Some(segment.wrong_epoch(position, header));
        }
        Ok(!history_is_wrong)
    })?;

    match suspect {
        Some(damage) if !history_is_wrong => Err(damage),
        _ => Ok(()),
    }
}

/// Builds the history from the batches. An epoch below that of the preceding batch is damage.
pub(super) fn epochs_of_batches(segments: &[Arc<Segment>]) -> Result<EpochHistory, LogError> {
    let mut history = EpochHistory::default();
    each_header(segments, Offset::ZERO, |segment, position, header| {
        if let Some(epoch) = header.leader_epoch {
            if let Some(last) = history.last_epoch()
                && last > epoch
            {
                let why = format!("a batch of leader epoch {epoch} follows one of epoch {last}");
                return Err(segment.unreadable(Place::of(position, header), why));
            }
            history.assign(epoch, header.base_offset);
        }
        Ok(true)
    })?;
    Ok(history)
}
