//! A disk that knows what was synced.

use bytes::Bytes;
use minikafka_model::{MetadataOffset, Term};
use minikafka_raft::{Entry, HardState, LogReadError, RaftLog, SnapshotInfo};

#[derive(Debug, Clone, Default)]
pub struct Disk {
    pub hard: HardState,
    pub start: i64,
    pub entries: Vec<Entry>,
    pub synced: usize,
    pub snapshot: Option<SnapshotInfo>,
}

impl RaftLog for Disk {
    fn start(&self) -> MetadataOffset {
        MetadataOffset(self.start)
    }

    fn end(&self) -> MetadataOffset {
        self.log_end()
    }

    fn entries(&self, from: MetadataOffset, max_bytes: usize) -> Result<Vec<Entry>, LogReadError> {
        let skip =
            usize::try_from(from.0 - self.start).map_err(|_| LogReadError("before the start".into()))?;
        let mut bytes = 0;
        let mut fits = |entry: &&Entry| {
            let first = bytes == 0;
            bytes += entry.payload.len() + 1;
            first || bytes <= max_bytes
        };
        Ok(self.entries.iter().skip(skip).take_while(|e| fits(e)).cloned().collect())
    }

    fn snapshot(&self) -> Option<SnapshotInfo> {
        self.snapshot.clone()
    }

    fn snapshot_chunk(&self, _: MetadataOffset, position: u64, max: usize) -> Result<Bytes, LogReadError> {
        let size = self.snapshot.as_ref().map_or(0, |s| s.size);
        Ok(vec![7; usize::min((size - position) as usize, max)].into())
    }
}

impl Disk {
    pub fn log_end(&self) -> MetadataOffset {
        MetadataOffset(self.start + self.entries.len() as i64)
    }

    pub fn get(&self, offset: i64) -> Option<&Entry> {
        self.entries.get(usize::try_from(offset - self.start).ok()?)
    }

    pub fn push(&mut self, entry: Entry) {
        assert_eq!(entry.offset, self.log_end(), "entries are appended at the end");
        self.entries.push(entry);
    }

    pub fn truncate(&mut self, to: MetadataOffset) {
        assert!(to.0 >= self.start, "a snapshot is never cut");
        self.entries.truncate((to.0 - self.start) as usize);
        self.synced = self.synced.min(self.entries.len());
    }

    pub fn last_term(&self) -> Term {
        let of_snapshot = self.snapshot.as_ref().map_or(Term(0), |s| s.last_term);
        self.entries.last().map_or(of_snapshot, |e| e.term)
    }

    /// Replaces the entries before `end` with a snapshot.
    pub fn compact(&mut self, end: i64) -> bool {
        let keep = usize::try_from(end - self.start).unwrap_or(0).min(self.synced);
        let Some(last) = keep.checked_sub(1).map(|at| self.entries[at].term) else { return false };
        let Some(voters) = self.hard.voters.clone().filter(|set| set.offset.0 < self.start + keep as i64)
        else {
            return false;
        };
        self.start += keep as i64;
        self.entries.drain(..keep);
        self.synced -= keep;
        self.snapshot =
            Some(SnapshotInfo { end: MetadataOffset(self.start), last_term: last, size: 1000, voters });
        true
    }

    pub fn install(&mut self, info: &SnapshotInfo) {
        self.start = info.end.0;
        self.entries.clear();
        self.synced = 0;
        self.snapshot = Some(info.clone());
    }
}
