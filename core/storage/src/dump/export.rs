//! Selects the records for `log dump --export`, which lets an operator produce them again. It reads files
//! that were taken out of a log: `*.torn` files, and the segments of a `*-stray` or `*-damaged` directory.

use std::collections::BTreeSet;
use std::error::Error;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use minikafka_model::batch::{BatchHeader, Record, Records};

use super::DumpError;
use super::files::{batch_files, is_torn, live_directory};
use super::merge::{Merge, Merged, Purpose, Skipped, Source};
use super::outcomes::{Outcome, Outcomes};
use crate::disk::Disk;

/// The numbers of records that an export has returned and left out.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ExportCounts {
    pub exported: u64,
    pub aborted: u64,
    /// Records of transactions whose marker was not found.
    pub undecided: u64,
    /// Transaction markers.
    pub control: u64,
    /// Repeated copies of records that are in several files.
    pub duplicates: u64,
    /// The number of bytes whose records could not be read.
    pub skipped_bytes: u64,
}

/// Visits the records in files of one partition, each once and in the order in which they were written. It
/// leaves out markers, and transactions that are not known to have committed. It also looks for markers in
/// the other files of the same directories and, for a `*-stray` or `*-damaged` directory, in the live log
/// that has replaced it.
///
/// Memory grows only with the number of files and of transactions that are left out.
///
/// # Errors
/// One of `files` cannot be read. Damage is reported to `skipped`.
pub fn export(
    disk: &dyn Disk,
    files: &[PathBuf],
    skipped: &mut dyn FnMut(Skipped),
    each: &mut dyn FnMut(&BatchHeader, &Record) -> ControlFlow<()>,
) -> Result<ExportCounts, DumpError> {
    let sources: Vec<Source> =
        files.iter().map(|path| Source::open(disk, path, Purpose::Export)).collect::<Result<_, _>>()?;
    let outcomes = find_outcomes(disk, &sources)?;

    let mut counts = ExportCounts::default();
    let mut skipped_bytes = 0;
    let mut skip = |part: Skipped| {
        skipped_bytes += part.bytes;
        skipped(part);
    };
    let mut merge = Merge::new(disk, &sources);
    // `Outcomes` identifies a batch by its number in this merge order.
    for number in 0.. {
        let Some(Merged { batch, source, is_duplicate, .. }) = merge.next(&mut skip)? else { break };
        let header = batch.header;
        let outcome = match header.producer_id {
            Some(producer) if header.is_transactional() => outcomes.of(producer, number),
            _ => Outcome::Committed,
        };

        // If the batch is left out, this is the counter for the reason.
        let left_out = if is_duplicate {
            Some(&mut counts.duplicates)
        } else if header.is_control() {
            Some(&mut counts.control)
        } else {
            match outcome {
                Outcome::Aborted => Some(&mut counts.aborted),
                Outcome::Undecided => Some(&mut counts.undecided),
                Outcome::Committed => None,
            }
        };
        if let Some(count) = left_out {
            *count += u64::try_from(header.count).unwrap_or(0);
            continue;
        }

        let mut visit = || -> Result<ControlFlow<()>, Box<dyn Error>> {
            for record in Records::of(&batch.bytes)? {
                if each(&header, &record?).is_break() {
                    return Ok(ControlFlow::Break(()));
                }
                counts.exported += 1;
            }
            Ok(ControlFlow::Continue(()))
        };
        match visit() {
            Ok(ControlFlow::Continue(())) => {}
            Ok(ControlFlow::Break(())) => break,
            Err(error) => {
                let path = source.path.clone();
                skip(Skipped {
                    path,
                    position: batch.position,
                    bytes: header.size as u64,
                    why: error.to_string(),
                });
            }
        }
    }
    Ok(ExportCounts { skipped_bytes, ..counts })
}

/// Determines how the transactions in the exported files ended. It reads other files only if the exported
/// ones have a transaction.
fn find_outcomes(disk: &dyn Disk, exported: &[Source]) -> Result<Outcomes, DumpError> {
    let mut merge = Merge::new(disk, exported);
    while let Some(merged) = merge.next(&mut |_| {})? {
        if merged.batch.header.is_transactional() {
            let sources = [exported, &marker_sources(disk, exported)].concat();
            return Outcomes::read(Merge::new(disk, &sources));
        }
    }
    Ok(Outcomes::default())
}

/// Finds the other files that may hold markers for the exported transactions. A file that cannot be opened is
/// left out, which at worst leaves transactions undecided.
fn marker_sources(disk: &dyn Disk, exported: &[Source]) -> Vec<Source> {
    let paths: BTreeSet<&Path> = exported.iter().map(|source| &*source.path).collect();
    let mut dirs = BTreeSet::new();
    for dir in paths.iter().filter_map(|path| path.parent()) {
        if dirs.insert(dir.to_owned()) {
            dirs.extend(live_directory(disk, dir));
        }
    }
    let oldest_exported = exported.iter().filter_map(|source| source.first).min();

    let mut marker_sources = Vec::new();
    for dir in dirs {
        let mut reached_oldest = false;
        for path in batch_files(disk, &dir).unwrap_or_default().iter().rev() {
            // The files are visited newest first. Once a segment begins at or before the oldest exported
            // batch, the earlier segments cannot hold a relevant marker. `*.torn` files are always read.
            if paths.contains(&**path) || (reached_oldest && !is_torn(path)) {
                continue;
            }
            let Ok(source) = Source::open(disk, path, Purpose::Markers) else { continue };
            reached_oldest |= !is_torn(path) && source.first.is_some() && source.first <= oldest_exported;
            marker_sources.push(source);
        }
    }
    marker_sources
}
