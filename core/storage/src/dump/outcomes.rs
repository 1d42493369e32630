//! Finds out which transactions in exported files are not known to have committed.
//!
//! `log dump --export` reads files that were set aside from a log, such as a `*.torn` file with the batches
//! that a truncation removed. It must leave out the records of transactions that did not commit.
//!
//! In a complete log, a transaction ends with its producer's next marker. But these files are only pieces of
//! a log, and a marker does not say which transaction it ends. The next marker that can be found may belong
//! to a later transaction:
//!
//! ```text
//! *.torn     a  (lost: ABORT)
//! log        b  COMMIT            commits b, and says nothing about a
//! ```
//!
//! So even if a later marker is found, a transaction counts as undecided in these cases:
//!
//! - Offsets are missing between its last batch and the next marker, and its real marker may be among them.
//! - The producer wrote another data batch before the next marker, either in another producer epoch or after
//!   the transaction's last batch was truncated. That batch may have begun a new transaction.

use std::collections::BTreeMap;
use std::path::PathBuf;

use minikafka_model::batch::{BatchHeader, Marker};
use minikafka_model::{Offset, ProducerEpoch, ProducerId};

use super::DumpError;
use super::files::is_torn;
use super::merge::{Merge, Merged, Purpose};

/// How a transaction ended, as far as the files show.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    Committed,
    Aborted,
    Undecided,
}

/// A transaction with exported batches, whose marker has not come yet.
struct OpenTxn {
    epoch: ProducerEpoch,
    /// The index of its first batch in the sequence of exported batches.
    first: u64,
    /// The index of its latest exported batch.
    last: u64,
    last_offset: Offset,
    /// Whether its last batch was truncated, which shows when a later batch of the merge starts at or below
    /// `last_offset`.
    truncated: bool,
    /// The logs that have the records of its latest batch; see [`log_of`].
    logs: Vec<PathBuf>,
}

/// Identifies the log that a batch was read from: the directory for a segment, or the file itself for a
/// `*.torn` file. The segments of a directory are compacted together, whereas a `*.torn` file stays as it was
/// when it was cut off.
fn log_of(merged: &Merged<'_>) -> PathBuf {
    let path = &*merged.source.path;
    if is_torn(path) { path } else { path.parent().unwrap_or(path) }.to_owned()
}

/// The transactions that did not commit. Batches are numbered in the order of the export, duplicates
/// included.
#[derive(Debug, Default)]
pub(super) struct Outcomes {
    /// Maps a transaction's producer and first batch number to its last batch number and outcome.
    uncommitted: BTreeMap<(ProducerId, u64), (u64, Outcome)>,
}

impl Outcomes {
    /// The outcome of the transaction that holds the batch with this number.
    pub(super) fn of(&self, producer: ProducerId, number: u64) -> Outcome {
        match self.uncommitted.range((producer, 0)..=(producer, number)).next_back() {
            Some((_, (last, outcome))) if number <= *last => *outcome,
            _ => Outcome::Committed,
        }
    }

    /// Reads batches until the exported files are finished and their transactions have ended, or no batch is
    /// left. Transactions that are still open then are undecided.
    pub(super) fn read(mut merge: Merge<'_>) -> Result<Outcomes, DumpError> {
        let mut tracker = Tracker::default();
        while (!tracker.open.is_empty() || merge.has_more_to_export())
            && let Some(merged) = merge.next(&mut |_| {})?
        {
            tracker.add(&merged);
        }
        tracker.end_as_undecided(|_| true);
        Ok(tracker.outcomes)
    }
}

/// Follows the open transactions through the merged batches, and records how they end.
#[derive(Default)]
struct Tracker {
    outcomes: Outcomes,
    open: BTreeMap<ProducerId, OpenTxn>,
    /// The number of exported batches so far.
    exported: u64,
    /// The header of the previous batch.
    previous: Option<BatchHeader>,
}

impl Tracker {
    /// Applies the next batch of the merge.
    fn add(&mut self, merged: &Merged<'_>) {
        let header = merged.batch.header;
        // Only exported batches are numbered. The others are read just for their markers.
        let mut number = None;
        if merged.source.purpose == Purpose::Export {
            number = Some(self.exported);
            self.exported += 1;
        }

        let previous = self.previous.replace(header);
        // A duplicate of the previous batch only shows that one more log has its records.
        if previous == Some(header) {
            if let Some(open) = self.open_with_records(&header) {
                open.logs.push(log_of(merged));
            }
            return;
        }
        if let Some(previous) = previous {
            self.check_continuity(previous.next_offset(), merged);
        }

        if !header.is_transactional() {
            return;
        }
        let Some(producer) = header.producer_id else { return };
        if header.is_control() {
            self.add_marker(producer, Marker::parse(&merged.batch.bytes));
            return;
        }

        // After a truncation or a change of epoch, this batch may begin a new transaction. The outcome of the
        // previous one is then unknown.
        if self.open.get(&producer).is_some_and(|open| open.truncated || open.epoch != header.producer_epoch)
        {
            self.end(producer, Outcome::Undecided);
        }
        if let Some(number) = number {
            let first = self.open.get(&producer).map_or(number, |open| open.first);
            let last_offset = header.last_offset();
            let epoch = header.producer_epoch;
            let open =
                OpenTxn { epoch, first, last: number, last_offset, truncated: false, logs: Vec::new() };
            self.open.insert(producer, open);
        }
        if let Some(open) = self.open_with_records(&header) {
            open.logs = vec![log_of(merged)];
        }
    }

    /// The open transaction that this batch adds records to, if any.
    fn open_with_records(&mut self, header: &BatchHeader) -> Option<&mut OpenTxn> {
        let has_records = header.is_transactional() && !header.is_control() && header.count > 0;
        if has_records { self.open.get_mut(&header.producer_id?) } else { None }
    }

    /// Handles a batch that does not start at `reached`, the end of the previous batch. An overlap shows that
    /// a tail was cut, and a gap may hide a marker.
    fn check_continuity(&mut self, reached: Offset, merged: &Merged<'_>) {
        let base_offset = merged.batch.header.base_offset;
        if base_offset < reached {
            self.open.values_mut().for_each(|open| open.truncated |= open.last_offset >= base_offset);
        } else if base_offset > reached {
            // A gap is harmless only if it cannot hide the marker of an open transaction. It can if:
            // - this batch's file does not cover the whole gap, or is damaged there;
            // - the transaction was truncated, because the gap may hide batches that would show that the next
            //   marker belongs to a later transaction;
            // - the transaction's records are not in this batch's log, because compaction keeps a marker only
            //   as long as its own log has records of the transaction.
            let may_lack_marker = merged.complete_from > reached;
            let log = log_of(merged);
            self.end_as_undecided(|open| may_lack_marker || open.truncated || !open.logs.contains(&log));
        }
    }

    /// Ends the producer's open transaction with the marker's outcome. `marker` is `None` if it is
    /// unreadable.
    fn add_marker(&mut self, producer: ProducerId, marker: Option<Marker>) {
        let Some(open) = self.open.get(&producer) else { return };
        // A marker has its transaction's producer epoch, or the next one if it fences the producer or follows
        // KIP-890. After a truncation, a marker with any other epoch belongs to another transaction.
        let matches_epoch =
            |marker: &Marker| matches!(i32::from(marker.epoch.0) - i32::from(open.epoch.0), 0 | 1);

        let outcome = match marker.filter(|marker| !open.truncated || matches_epoch(marker)) {
            Some(Marker { commit: true, .. }) => Outcome::Committed,
            Some(Marker { commit: false, .. }) => Outcome::Aborted,
            None => Outcome::Undecided,
        };
        self.end(producer, outcome);
    }

    /// Ends the selected transactions as undecided.
    fn end_as_undecided(&mut self, is_selected: impl Fn(&OpenTxn) -> bool) {
        for (producer, open) in self.open.extract_if(.., |_, open| is_selected(open)) {
            self.outcomes.uncommitted.insert((producer, open.first), (open.last, Outcome::Undecided));
        }
    }

    /// Ends the producer's open transaction, and records its outcome unless it committed.
    fn end(&mut self, producer: ProducerId, outcome: Outcome) {
        if let Some(open) = self.open.remove(&producer)
            && outcome != Outcome::Committed
        {
            self.outcomes.uncommitted.insert((producer, open.first), (open.last, outcome));
        }
    }
}
