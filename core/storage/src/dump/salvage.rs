//! Reads the batches of a `.log` or `*.torn` file, past any damage.
//!
//! A `*.torn` file may begin or end inside a batch, and a bad length does not show where the next batch
//! begins. So after a bad batch, the file is searched for the next one whose checksum matches.

use std::path::Path;

use bytes::Bytes;
use minikafka_model::batch::{BatchHeader, HEADER_BYTES, MAX_DECOMPRESSED_BYTES};
use minikafka_model::{LeaderEpoch, Offset};

use super::{DumpError, SegmentReader, StoredBatch};
use crate::disk::Disk;
use crate::error::{At, DiskOp, unless_damaged};
use crate::segment::walk::{Place, check_large};

const SEARCH_CHUNK_BYTES: usize = 64 << 10;
/// The search considers a header only if its offset is less than this far above the expected one. Random
/// bytes seldom pass that test, which spares computing their checksum.
const MAX_OFFSET_GAP: i64 = 1 << 40;
/// The number of digits of the offset in a file name.
const OFFSET_DIGITS: usize = 20;

/// A part of a file.
#[derive(Debug)]
pub enum Salvaged {
    Intact(StoredBatch),
    /// A batch with a wrong checksum, but a length that may be right.
    Damaged(StoredBatch),
    /// Bytes that do not form a batch.
    Invalid {
        position: u64,
        bytes: u64,
    },
}

/// Splits a file into [`Salvaged`] parts, which cover every byte that the file had when it was opened.
#[derive(Debug)]
pub struct SalvageReader {
    segment: SegmentReader,
    /// The offset after the last intact batch.
    next_offset: Offset,
    /// The leader epoch of the last intact batch. Only [`Self::next_part_in_order`] maintains it.
    last_epoch: Option<LeaderEpoch>,
    /// Where the last search found an intact batch, or the end of the file.
    damaged_until: u64,
}

/// The offset with which the name of a segment or a `*.torn` file begins.
pub fn offset_in_name(path: &Path) -> Option<Offset> {
    let (digits, _) = path.file_name()?.to_str()?.split_once('.')?;
    digits.parse().ok().filter(|offset| digits.len() == OFFSET_DIGITS && *offset >= 0).map(Offset)
}

impl SalvageReader {
    /// Opens a file for reading.
    ///
    /// # Errors
    /// As [`SegmentReader::open`].
    pub fn open(disk: &dyn Disk, path: &Path) -> Result<SalvageReader, DumpError> {
        let segment = SegmentReader::open(disk, path)?;
        Ok(SalvageReader {
            segment,
            next_offset: offset_in_name(path).unwrap_or(Offset::ZERO),
            last_epoch: None,
            damaged_until: 0,
        })
    }

    /// The total number of bytes that this reader covers.
    pub fn size(&self) -> u64 {
        self.segment.size
    }

    /// Ignores what a broker has appended since the file had this size.
    pub(super) fn limit_to(&mut self, size: u64) {
        self.segment.size = self.segment.size.min(size);
    }

    /// Returns the next part, or `None` at the end of the file.
    ///
    /// # Errors
    /// A disk operation fails.
    pub fn next_part(&mut self) -> Result<Option<Salvaged>, DumpError> {
        let position = self.segment.position;
        if position >= self.size() {
            return Ok(None);
        }

        if position >= self.damaged_until {
            if let Some(batch) = self.intact_at(position)? {
                self.segment.position += batch.header.size as u64;
                self.next_offset = batch.header.next_offset();
                return Ok(Some(Salvaged::Intact(batch)));
            }
            self.damaged_until = self.search_after(position)?;
        }

        // The bytes up to `damaged_until` are damaged. Report them as a batch if they begin with a header
        // whose length fits.
        let bytes = self.damaged_until - position;
        let is_believable =
            |header: &BatchHeader| header.size as u64 <= bytes && header.size <= MAX_DECOMPRESSED_BYTES;
        if self.header_at(position)?.as_ref().is_some_and(is_believable)
            && let Some(batch) = self.segment.next_batch()?
        {
            return Ok(Some(Salvaged::Damaged(batch)));
        }
        self.segment.position = self.damaged_until;
        Ok(Some(Salvaged::Invalid { position, bytes }))
    }

    /// Like [`Self::next_part`], but corrects a base offset or a leader epoch that contradicts the
    /// neighbouring batches. The checksum covers neither field. A merge orders batches by both, so a wrong
    /// value would put the batch, and those after it, in the wrong place.
    pub(super) fn next_part_in_order(&mut self) -> Result<Option<Salvaged>, DumpError> {
        let expected = self.next_offset;
        let mut part = self.next_part()?;
        let Some(Salvaged::Intact(batch)) = &mut part else { return Ok(part) };
        let stored = batch.header;
        let following = self.header_at(self.segment.position)?;

        // If the batch exactly fills the offsets between its neighbours, it belongs there.
        let length = stored.next_offset().since(stored.base_offset);
        let fills_gap =
            following.is_some_and(|next| Some(next.base_offset.0) == expected.0.checked_add(length));
        let offset = if fills_gap { expected } else { stored.base_offset };

        // Epochs never decrease, so clamp the batch's epoch between those of its neighbours. The following
        // batch is ignored if its own epoch is below that of the previous one.
        let later_epoch = following.map(|next| next.leader_epoch).filter(|epoch| *epoch >= self.last_epoch);
        let epoch = stored.leader_epoch.min(later_epoch.unwrap_or(stored.leader_epoch)).max(self.last_epoch);

        if (offset, epoch) != (stored.base_offset, stored.leader_epoch) {
            let mut bytes = batch.bytes.to_vec();
            bytes[..size_of::<i64>()].copy_from_slice(&offset.0.to_be_bytes());
            batch.bytes = bytes.into();
            batch.header.base_offset = offset;
            batch.header.leader_epoch = epoch;
        }
        self.next_offset = batch.header.next_offset();
        self.last_epoch = epoch;
        Ok(part)
    }

    /// The position of the first intact batch after the bad one at `bad`, or else the end of the file.
    fn search_after(&self, bad: u64) -> Result<u64, DumpError> {
        // A record's value may itself be a batch, which the search must not mistake for a real one. If the
        // bad batch's length leads to an intact batch or to the end of the file, the length is probably
        // right, and `claimed` is that place. A batch elsewhere is then accepted only if it has the offset
        // that follows the bad batch, which shows that the length is wrong after all.
        let mut claimed = None;
        if let Some(header) = self.header_at(bad)? {
            let end = bad + header.size as u64;
            if end == self.size() || self.intact_at(end)?.is_some() {
                claimed = Some(Place { position: end, offset: header.next_offset() });
            }
        }
        let may_follow = |position: u64, header: &BatchHeader| match claimed {
            Some(end) => position == end.position || header.base_offset == end.offset,
            None => {
                let gap = header.base_offset.0.saturating_sub(self.next_offset.0);
                (0..MAX_OFFSET_GAP).contains(&gap) && header.leader_epoch.is_some()
            }
        };

        for from in (bad + 1..self.size()).step_by(SEARCH_CHUNK_BYTES) {
            // The chunks overlap, so that a header on the boundary between two is found.
            let chunk = self.read(from, SEARCH_CHUNK_BYTES + HEADER_BYTES - 1)?;
            for (position, bytes) in (from..).zip(chunk.windows(HEADER_BYTES)) {
                if BatchHeader::parse_prefix(bytes).is_ok_and(|header| may_follow(position, &header))
                    && self.intact_at(position)?.is_some()
                {
                    return Ok(position);
                }
            }
        }
        Ok(self.size())
    }

    /// Reads the batch at `position`, if it is complete and its checksum matches.
    fn intact_at(&self, position: u64) -> Result<Option<StoredBatch>, DumpError> {
        let Some(header) = self.header_at(position)? else { return Ok(None) };
        let SegmentReader { file, path, .. } = &self.segment;
        if unless_damaged(check_large(&**file, path, Place::of(position, &header), &header, 0))?.is_none() {
            return Ok(None);
        }

        let bytes = self.read(position, header.size)?;
        let is_intact = bytes.len() == header.size && header.verify(&bytes).is_ok();
        Ok(is_intact.then_some(StoredBatch { position, header, bytes }))
    }

    /// The header at `position`, if its batch fits in the file.
    fn header_at(&self, position: u64) -> Result<Option<BatchHeader>, DumpError> {
        let header = BatchHeader::parse_prefix(&self.read(position, HEADER_BYTES)?).ok();
        Ok(header.filter(|header| position + header.size as u64 <= self.size()))
    }

    fn read(&self, position: u64, length: usize) -> Result<Bytes, DumpError> {
        Ok(self.segment.file.read_bytes_at(position, length).at(DiskOp::Read, &self.segment.path)?)
    }
}
