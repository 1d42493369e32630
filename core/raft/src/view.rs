//! Raft's in-memory view of its log: bounds, term ranges, voter sets and uncommitted entries.
//!
//! The runtime writes the log only after a step has returned its effects. The view changes at once, so the
//! rest of the step sees the new entries. No function here writes to the disk.

use std::collections::VecDeque;

use minikafka_model::{MetadataOffset, Term};

use crate::{Entry, LogEnd, LogReadError, Payload, RaftLog, SnapshotInfo, VotersAt};

/// The size of each read while the log is scanned at start-up.
const READ_BYTES: usize = 4 << 20;

/// What Raft knows about its log without reading the disk.
#[derive(Debug, Clone)]
pub(crate) struct View {
    /// The offset of the first entry. Earlier entries are only in the snapshot.
    start: MetadataOffset,
    /// The offset after the last entry.
    end: MetadataOffset,
    /// The term of the entry before `start`, which is only in the snapshot.
    before_start: Term,
    /// The log's terms, as one run per term in ascending order. After a trim, the first run may begin before
    /// `start`.
    spans: VecDeque<TermRun>,
    /// The voter sets of the snapshot and of the log, oldest first.
    voters: VecDeque<VotersAt>,
    /// Copies of the last entries, which this process has appended. They are kept until they are committed
    /// and durable, and may not be readable from the log yet.
    tail: VecDeque<Entry>,
}

/// A run of consecutive entries of one term.
#[derive(Debug, Clone, Copy)]
struct TermRun {
    first_offset: MetadataOffset,
    term: Term,
}

impl View {
    /// Builds the view by scanning the entire log.
    pub(crate) fn read(log: &dyn RaftLog) -> Result<View, LogReadError> {
        let snapshot = log.snapshot();
        let mut view = View {
            start: log.start(),
            end: log.start(),
            before_start: snapshot.as_ref().map_or(Term(0), |snapshot| snapshot.last_term),
            spans: VecDeque::new(),
            voters: snapshot.map(|snapshot| snapshot.voters).into_iter().collect(),
            tail: VecDeque::new(),
        };

        while view.end < log.end() {
            let entries = log.entries(view.end, READ_BYTES)?;
            if entries.is_empty() {
                return Err(LogReadError(format!("no entry at {} of {}", view.end, log.end())));
            }
            for entry in &entries {
                view.track(entry);
            }
        }
        Ok(view)
    }

    /// Advances the end past `entry`, and records the term or voter set that it introduces.
    fn track(&mut self, entry: &Entry) {
        debug_assert_eq!(entry.offset, self.end, "entries come in order");
        let starts_term = self.spans.back().is_none_or(|run| run.term != entry.term);
        if starts_term {
            self.spans.push_back(TermRun { first_offset: entry.offset, term: entry.term });
        }

        // The log may overlap the snapshot, so a set in it may be no newer than the snapshot's.
        if let Payload::Voters(voters) = &entry.payload
            && self.voters.back().is_none_or(|known| known.offset < entry.offset)
        {
            self.voters.push_back(VotersAt { offset: entry.offset, voters: voters.clone() });
        }

        self.end = entry.offset.next();
    }

    /// Adds entries to the end of the view, and keeps copies of them in the in-memory tail.
    pub(crate) fn append(&mut self, entries: &[Entry]) {
        for entry in entries {
            self.track(entry);
            self.tail.push_back(entry.clone());
        }
    }

    /// Removes the entries from `to` on.
    pub(crate) fn truncate(&mut self, to: MetadataOffset) {
        assert!(
            (self.start..=self.end).contains(&to),
            "{to} is outside the log from {} to {}",
            self.start,
            self.end
        );

        self.end = to;
        self.spans.retain(|run| run.first_offset < to);
        self.voters.retain(|set| set.offset < to);
        self.tail.retain(|entry| entry.offset < to);
    }

    /// Drops the in-memory copies of the entries below `offset`, which must be committed and durable. Later
    /// reads get them from the log.
    pub(crate) fn forget_tail_below(&mut self, offset: MetadataOffset) {
        while self.tail.front().is_some_and(|entry| entry.offset < offset) {
            self.tail.pop_front();
        }
    }

    /// Advances the log start, after the runtime has deleted entries that a snapshot covers.
    pub(crate) fn trim(&mut self, start: MetadataOffset) {
        if start <= self.start || start > self.end {
            return;
        }

        self.before_start = self.term_before(start).unwrap_or(self.before_start);
        self.start = start;

        // A run ends where the next one begins. Drop those that have no entry left.
        while self.spans.get(1).is_some_and(|run| run.first_offset <= start) {
            self.spans.pop_front();
        }
        if self.end == start {
            self.spans.clear();
        }

        // Keep the newest set from before the start, because it applies until the next one.
        while self.voters.get(1).is_some_and(|set| set.offset < start) {
            self.voters.pop_front();
        }
    }

    /// Resets the view to an empty log that starts at the snapshot's end.
    pub(crate) fn install(&mut self, info: &SnapshotInfo) {
        *self = View {
            start: info.end,
            end: info.end,
            before_start: info.last_term,
            spans: VecDeque::new(),
            voters: [info.voters.clone()].into(),
            tail: VecDeque::new(),
        };
    }

    pub(crate) fn start(&self) -> MetadataOffset {
        self.start
    }

    pub(crate) fn end(&self) -> MetadataOffset {
        self.end
    }

    pub(crate) fn log_end(&self) -> LogEnd {
        LogEnd { last_term: self.term_before(self.end).unwrap_or(Term(0)), end: self.end }
    }

    /// The term of the entry before `offset`: `Term(0)` before the first entry, `None` outside the log.
    pub(crate) fn term_before(&self, offset: MetadataOffset) -> Option<Term> {
        if offset == MetadataOffset::ZERO {
            return Some(Term(0));
        }
        if offset == self.start {
            return Some(self.before_start);
        }
        if offset < self.start || offset > self.end {
            return None;
        }
        self.run_before(offset).map(|run| run.term)
    }

    /// The run that contains the entry before `offset`.
    fn run_before(&self, offset: MetadataOffset) -> Option<TermRun> {
        self.spans.iter().rev().find(|run| run.first_offset < offset).copied()
    }

    /// The CRC-32 of the entry before `offset`, if that is in the log and can be read.
    pub(crate) fn checksum_before(&self, log: &dyn RaftLog, offset: MetadataOffset) -> Option<u32> {
        if offset <= self.start || offset > self.end {
            return None;
        }
        let entry = self.entry_at(log, MetadataOffset(offset.0 - 1)).ok().flatten()?;
        Some(crc32fast::hash(&entry.payload.content()))
    }

    /// The first offset in the log that has the same term as the entry before `offset`.
    pub(crate) fn run_start(&self, offset: MetadataOffset) -> MetadataOffset {
        match self.run_before(offset) {
            Some(run) => run.first_offset.max(self.start),
            None => self.start,
        }
    }

    /// The offset after the last entry of `term`; `None` if the log has no entry of that term.
    pub(crate) fn end_of_term(&self, term: Term) -> Option<MetadataOffset> {
        let index = self.spans.iter().position(|run| run.term == term)?;
        let next_run = self.spans.get(index + 1);
        Some(next_run.map_or(self.end, |run| run.first_offset))
    }

    /// The second newest voter set, or the only one if there is just one.
    pub(crate) fn previous_voters(&self) -> Option<&VotersAt> {
        self.voters.get(self.voters.len().saturating_sub(2))
    }

    pub(crate) fn last_voters(&self) -> Option<&VotersAt> {
        self.voters.back()
    }

    /// The newest voter set below `end`.
    pub(crate) fn voters_below(&self, end: MetadataOffset) -> Option<&VotersAt> {
        self.voters.iter().rev().find(|set| set.offset < end)
    }

    /// Reads one entry, from the in-memory tail or from the log.
    pub(crate) fn entry_at(
        &self,
        log: &dyn RaftLog,
        offset: MetadataOffset,
    ) -> Result<Option<Entry>, LogReadError> {
        // A read returns its first entry whatever the limit.
        let max_bytes = 1;
        Ok(self.entries(log, offset, max_bytes)?.into_iter().next())
    }

    /// Reads the entry at `from`, and as many later ones as fit in `max_bytes`. They come either all from the
    /// in-memory tail or all from the log, so a read from the log stops where the tail begins.
    pub(crate) fn entries(
        &self,
        log: &dyn RaftLog,
        from: MetadataOffset,
        max_bytes: usize,
    ) -> Result<Vec<Entry>, LogReadError> {
        let Some(first) = self.tail.front().filter(|first| first.offset <= from) else {
            let tail_start = self.tail.front().map_or(self.end, |first| first.offset);
            let mut entries = log.entries(from, max_bytes)?;
            entries.retain(|entry| entry.offset < tail_start);
            return Ok(entries);
        };

        let skip = (from.0 - first.offset.0) as usize;
        let mut entries = Vec::new();
        let mut bytes = 0;
        for entry in self.tail.iter().skip(skip) {
            // With the extra byte, an entry without content also counts towards the limit.
            bytes += entry.payload.len() + 1;
            if bytes > max_bytes && !entries.is_empty() {
                break;
            }
            entries.push(entry.clone());
        }
        Ok(entries)
    }

    /// The payload bytes of the entries in the in-memory tail, from the offset `from` on.
    pub(crate) fn tail_bytes_from(&self, from: MetadataOffset) -> usize {
        self.tail.iter().filter(|entry| entry.offset >= from).map(|entry| entry.payload.len()).sum()
    }
}
