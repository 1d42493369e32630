//! A compact table of which record was observed at which offset.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;

/// Identifies a record within its partition. A test puts it in the record's value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct RecordId {
    /// The producer that sent the record.
    pub producer: u16,
    /// Counts from 0 in the order in which the producer sends to this partition.
    pub sequence: u32,
}

impl RecordId {
    /// Stands for a record whose value cannot be parsed. It is reported as never written.
    pub const MALFORMED: Self = Self { producer: u16::MAX, sequence: u32::MAX };
}

impl fmt::Display for RecordId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if *self == Self::MALFORMED {
            return f.write_str("a malformed record");
        }
        write!(f, "record {} of producer {}", self.sequence, self.producer)
    }
}

// The flags of an entry say how its record was observed. Among the first three, a higher bit is stronger
// proof of what the log holds: the final log outranks a read, which outranks an acknowledgement.
pub(crate) const ACKNOWLEDGED: u8 = 1;
pub(crate) const READ: u8 = 2;
pub(crate) const IN_FINAL_LOG: u8 = 4;
/// The log start passed the record although retention did not allow that.
pub(crate) const TRIMMED_EARLY: u8 = 8;

/// A record and the ways in which it was observed. Without flags, the entry is vacant.
#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct Entry {
    sequence: u32,
    producer: u16,
    flags: u8,
}

const _: () = assert!(size_of::<Entry>() == 8);

impl Entry {
    fn new(id: RecordId, flags: u8) -> Self {
        Self { sequence: id.sequence, producer: id.producer, flags }
    }

    pub(crate) fn id(self) -> RecordId {
        RecordId { producer: self.producer, sequence: self.sequence }
    }

    /// Whether at least one of `flags` is set.
    pub(crate) fn has(self, flags: u8) -> bool {
        self.flags & flags != 0
    }
}

/// Entries per page. Pages are sparse, so a nonsensical offset costs only one page.
const PAGE: i64 = 512;

/// The records that were observed in one partition, by offset.
#[derive(Debug, Default, Clone)]
pub(crate) struct Observations {
    /// The record with the strongest proof at each offset. The key is the offset divided by [`PAGE`].
    pages: BTreeMap<i64, Vec<Entry>>,
    /// Records that were observed at an offset where the log holds another record.
    replaced: BTreeMap<(i64, RecordId), u8>,
}

impl Observations {
    /// Adds an observation. If two different records are observed at one offset, the one with the stronger
    /// proof keeps the offset, and the other counts as replaced. With equal proof, the later observation
    /// wins.
    pub(crate) fn add(&mut self, offset: i64, id: RecordId, flag: u8) {
        let page = self.pages.entry(offset.div_euclid(PAGE));
        let page = page.or_insert_with(|| vec![Entry::default(); PAGE as usize]);
        let entry = &mut page[offset.rem_euclid(PAGE) as usize];
        if entry.flags == 0 || entry.id() == id {
            *entry = Entry::new(id, entry.flags | flag);
            return;
        }

        // `ilog2` gives the position of the highest flag, which is the record's strongest proof.
        // `TRIMMED_EARLY` proves nothing, so it is masked out.
        let mut other = Entry::new(id, self.replaced.remove(&(offset, id)).unwrap_or(0) | flag);
        if flag.ilog2() >= (entry.flags & !TRIMMED_EARLY).ilog2() {
            std::mem::swap(entry, &mut other);
        }
        self.replaced.insert((offset, other.id()), other.flags);
    }

    pub(crate) fn get(&self, offset: i64) -> Option<Entry> {
        let entry = self.pages.get(&offset.div_euclid(PAGE))?[offset.rem_euclid(PAGE) as usize];
        (entry.flags != 0).then_some(entry)
    }

    /// Sets a flag on every observed record in a non-empty range of offsets.
    pub(crate) fn mark(&mut self, range: Range<i64>, flag: u8) {
        for (page, entries) in self.pages.range_mut(range.start.div_euclid(PAGE)..=range.end.div_euclid(PAGE))
        {
            for (index, entry) in (0..).zip(entries) {
                if entry.flags != 0 && range.contains(&(page * PAGE + index)) {
                    entry.flags |= flag;
                }
            }
        }
    }

    /// Returns the record with the strongest proof at each offset, in offset order.
    pub(crate) fn current(&self) -> impl Iterator<Item = (i64, Entry)> {
        self.pages
            .iter()
            .flat_map(|(page, entries)| (0..).zip(entries).map(move |(i, entry)| (page * PAGE + i, *entry)))
            .filter(|(_, entry)| entry.flags != 0)
    }

    /// The records that have lost their offset to another record, in offset order.
    pub(crate) fn replaced(&self) -> impl Iterator<Item = (i64, Entry)> {
        self.replaced.iter().map(|((offset, id), flags)| (*offset, Entry::new(*id, *flags)))
    }
}
