//! The metadata that brokers follow: the newest snapshot and the committed entries after it, in memory.
//! `metadata.log.max.record.bytes.between.snapshots` bounds its size.
//!
//! The engine publishes each entry when it applies it, also on a standby. Each broker's stream keeps a
//! [`Cursor`], and calls [`Feed::next`] from its own thread.
//!
//! Committed entries never change, unless the controllers were wiped or restored from a backup. A broker may
//! then have applied entries that no longer exist. So the feed compares a broker's last entry with its own
//! before it sends further entries.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use minikafka_metadata::{Position, UsedIds};
use minikafka_model::{MetadataOffset, Mono, Term, WallMs};
use minikafka_raft::{Entry, Payload};

use crate::metadata_log::MetadataLog;

/// One committed entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FeedEntry {
    /// Its offset and term.
    pub at: Position,
    /// When this controller applied it.
    pub time: WallMs,
    /// The encoded records; empty for Raft's own entries.
    pub records: Bytes,
}

/// A snapshot of the metadata before the offset `end`.
#[derive(Debug, Clone)]
pub struct FeedSnapshot {
    /// The offset after the last entry that it contains.
    pub end: MetadataOffset,
    /// The term of that entry.
    pub term: Term,
    /// The encoded image.
    pub image: Bytes,
}

/// A broker's position in the feed.
#[derive(Debug, Clone, Copy)]
pub struct Cursor {
    /// The next offset that the broker needs.
    pub next: MetadataOffset,
    /// The term of the entry before it, if known.
    pub last_term: Option<Term>,
    /// The CRC-32 of that entry's records, if known. The term alone is not enough, because a quorum that was
    /// wiped uses the same terms again.
    pub last_checksum: Option<u32>,
    /// When the broker's request arrived.
    pub opened: Mono,
}

impl Cursor {
    /// The cursor of a broker whose last applied entry is at `last`.
    pub fn after(last: Option<Position>, opened: Mono) -> Cursor {
        let next = last.map_or(MetadataOffset::ZERO, |last| last.offset.next());
        Cursor { next, last_term: last.map(|last| last.term), last_checksum: None, opened }
    }
}

/// Proof that the quorum has lost an entry that a broker applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Divergence {
    /// The active controller's log is shorter. The value is its committed end.
    #[error("the quorum's metadata ends before offset {0}")]
    Shorter(MetadataOffset),
    /// This committed entry contradicts the broker's last one.
    #[error("the quorum has another entry at offset {}, of term {}", .0.offset, .0.term)]
    Different(Position),
}

/// What to send to a broker next.
#[derive(Debug)]
pub enum Next {
    /// The next entries.
    Entries(Vec<Arc<FeedEntry>>),
    /// A snapshot, because the next entry is no longer kept.
    Snapshot(FeedSnapshot),
    /// The broker has everything.
    UpToDate {
        /// The offset after the last committed entry.
        committed: MetadataOffset,
    },
    /// The broker is ahead of this controller, which may only be lagging.
    Ahead,
    /// The broker must not apply anything from this quorum.
    Diverged(Divergence),
}

/// The content of a feed, behind its lock.
#[derive(Debug, Default)]
struct State {
    /// The newest snapshot. `None` while the entries start at offset 0.
    snapshot: Option<FeedSnapshot>,
    /// The committed entries from the snapshot's end on, without gaps.
    entries: VecDeque<Arc<FeedEntry>>,
    /// The feed has every entry that any controller committed before this time. Only the active
    /// controller knows such a time.
    complete_at: Option<Mono>,
}

impl State {
    fn start(&self) -> MetadataOffset {
        self.snapshot.as_ref().map_or(MetadataOffset::ZERO, |snapshot| snapshot.end)
    }

    fn end(&self) -> MetadataOffset {
        self.entries.back().map_or(self.start(), |entry| entry.at.offset.next())
    }

    /// Where the entry with this offset is in `entries`. The offset must not be before the start.
    fn index_of(&self, offset: MetadataOffset) -> usize {
        (offset.0 - self.start().0) as usize
    }

    /// The entry that contradicts the broker's last one, if any. The cursor must not be beyond the end.
    fn conflict(&self, cursor: &Cursor) -> Option<Position> {
        let broker_term = cursor.last_term?;

        if cursor.next > self.start() {
            let own = &self.entries[self.index_of(cursor.next) - 1];
            let has_other_records =
                cursor.last_checksum.is_some_and(|sum| sum != crc32fast::hash(&own.records));
            return if own.at.term != broker_term || has_other_records { Some(own.at) } else { None };
        }

        // The broker's last entry is in the snapshot, which keeps only the term of its final entry. Terms
        // never fall, so an earlier entry cannot have a higher term.
        let snapshot = self.snapshot.as_ref()?;
        let last = Position { offset: MetadataOffset(snapshot.end.0 - 1), term: snapshot.term };
        let is_same_offset = cursor.next == snapshot.end;
        let is_possible = if is_same_offset { broker_term == last.term } else { broker_term <= last.term };
        if is_possible { None } else { Some(last) }
    }

    /// Returns up to `max_entries` entries from `from` on. It stops after the entry that takes their total
    /// size beyond `max_bytes`.
    fn read(&self, from: MetadataOffset, max_entries: usize, max_bytes: usize) -> Vec<Arc<FeedEntry>> {
        let mut entries = Vec::new();
        let mut bytes = 0;
        for entry in self.entries.iter().skip(self.index_of(from)).take(max_entries) {
            entries.push(Arc::clone(entry));
            bytes += entry.records.len();
            if bytes > max_bytes {
                break;
            }
        }
        entries
    }
}

/// The committed metadata for brokers. The engine writes it, and the stream of each broker reads it.
#[derive(Debug, Default)]
pub struct Feed {
    state: Mutex<State>,
}

impl Feed {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds the next committed entry. Raft's no-ops and voter sets are included without records, so that
    /// offsets have no gaps.
    pub(crate) fn publish(&self, entry: &Entry, time: WallMs) {
        let records = match &entry.payload {
            Payload::Command(records) => records.clone(),
            Payload::NoOp | Payload::Voters(_) => Bytes::new(),
        };
        let at = Position { offset: entry.offset, term: entry.term };

        let mut state = self.state();
        debug_assert_eq!(at.offset, state.end(), "the feed has no gap and no entry twice");
        state.entries.push_back(Arc::new(FeedEntry { at, time, records }));
    }

    /// Replaces the content by the log's snapshot.
    pub(crate) fn reset(&self, log: &MetadataLog) {
        let snapshot = log.snapshot_image().map(|(info, image)| FeedSnapshot {
            end: info.end,
            term: info.last_term,
            image,
        });
        *self.state() = State { snapshot, ..State::default() };
    }

    /// Declares that the feed has every entry that was committed before this time.
    pub(crate) fn set_complete_at(&self, at: Option<Mono>) {
        self.state().complete_at = at;
    }

    /// The offset after the last committed entry.
    pub fn end(&self) -> MetadataOffset {
        self.state().end()
    }

    /// Whether the last entry that a broker has applied is missing from the feed, or differs from the feed's.
    pub(crate) fn lacks(&self, used: &UsedIds) -> bool {
        let state = self.state();
        if used.applied.offset >= state.end() {
            return true;
        }

        let cursor = Cursor::after(Some(used.applied), Mono::default());
        state.conflict(&Cursor { last_checksum: used.checksum, ..cursor }).is_some()
    }

    /// Returns what follows the cursor and moves the cursor past it. The last entry may exceed `max_bytes`.
    pub fn next(&self, cursor: &mut Cursor, max_entries: usize, max_bytes: usize) -> Next {
        let state = self.state();
        let committed = state.end();

        if cursor.next > committed {
            // What the broker has applied was committed before its request arrived. If the feed was complete
            // after that, those entries are lost. Otherwise this controller may only be lagging.
            let is_lost = state.complete_at > Some(cursor.opened);
            return if is_lost { Next::Diverged(Divergence::Shorter(committed)) } else { Next::Ahead };
        }
        if let Some(at) = state.conflict(cursor) {
            return Next::Diverged(Divergence::Different(at));
        }
        // One comparison is enough, and the checksum would be wrong once the cursor moves.
        cursor.last_checksum = None;

        if let Some(snapshot) = &state.snapshot
            && cursor.next < snapshot.end
        {
            cursor.next = snapshot.end;
            cursor.last_term = Some(snapshot.term);
            return Next::Snapshot(snapshot.clone());
        }

        let entries = state.read(cursor.next, max_entries, max_bytes);
        let Some(last) = entries.last() else { return Next::UpToDate { committed } };
        *cursor = Cursor::after(Some(last.at), cursor.opened);
        Next::Entries(entries)
    }
}
