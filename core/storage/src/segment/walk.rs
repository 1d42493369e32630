//! Iterates over the batches of a segment file, either by header only or with checksum verification.

use std::path::Path;

use bytes::Bytes;
use minikafka_model::Offset;
use minikafka_model::batch::{BatchHeader, HEADER_BYTES};
use minikafka_model::checksum::crc32c_append;

use crate::disk::{File, read_full};
use crate::error::{At, Damage, DiskOp, LogError};

/// The read size in bytes when walking over headers only.
const HEADER_WINDOW: usize = 4096;
/// The read size in bytes when scanning complete batches.
const SCAN_WINDOW: usize = 256 << 10;
/// The first byte of a batch that its CRC covers.
const CRC_FROM: usize = 21;

/// A place in a segment: the byte position of a batch, and the lowest offset at which the batch may begin.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Place {
    pub(crate) position: u64,
    pub(crate) offset: Offset,
}

impl Place {
    pub(crate) fn of(position: u64, header: &BatchHeader) -> Place {
        Place { position, offset: header.base_offset }
    }
}

/// An offset that no log reaches. As the value of `gaps_until` or `contiguous_from`, it allows a gap
/// anywhere.
pub(crate) const NEVER: Offset = Offset(i64::MAX);

/// Validates the header of the batch at `place`. The segment starts at offset `base`, and has `left` bytes
/// from `place` on. The batch may follow a gap only if it starts at or below `gaps_until`.
fn validate(
    header: &BatchHeader,
    base: Offset,
    gaps_until: Offset,
    place: Place,
    left: u64,
) -> Result<(), String> {
    if header.size as u64 > left {
        return Err(format!("a batch of {} bytes is cut short to {left}", header.size));
    }
    if header.last_offset_delta < 0 || header.count < 0 {
        return Err("a batch has a negative count".to_owned());
    }
    if header.base_offset < place.offset || header.base_offset > place.offset.max(gaps_until) {
        return Err(format!("unexpected batch at offset {}", header.base_offset));
    }
    // The indexes store offsets relative to the segment's base, in 31 bits.
    let relative =
        header.base_offset.0.saturating_sub(base.0).saturating_add(i64::from(header.last_offset_delta));
    if relative > i64::from(i32::MAX) {
        return Err(format!("a batch of offset {} is too far from the base", header.base_offset));
    }
    Ok(())
}

/// Whether a batch that follows a gap claims offsets of the next batch. That shows that the gap is not from
/// compaction, but from a damaged base offset, which the CRC does not cover. A reader that trusted it would
/// skip records. `buffered` holds the bytes that were already read, from the batch on.
fn overlaps_next(
    file: &dyn File,
    path: &Path,
    place: Place,
    header: &BatchHeader,
    buffered: &[u8],
) -> Result<bool, LogError> {
    if header.base_offset == place.offset {
        return Ok(false);
    }
    let next = match buffered.get(header.size..header.size + HEADER_BYTES) {
        Some(bytes) => BatchHeader::parse_prefix(bytes),
        None => {
            let bytes = file.read_bytes_at(place.position + header.size as u64, HEADER_BYTES);
            BatchHeader::parse_prefix(&bytes.at(DiskOp::Read, path)?)
        }
    };
    Ok(next.is_ok_and(|next| place.offset < next.base_offset && next.base_offset <= header.last_offset()))
}

/// Verifies a very large batch in pieces before it is read whole, so that a damaged length field cannot cause
/// a huge allocation.
pub(crate) fn check_large(
    file: &dyn File,
    path: &Path,
    place: Place,
    header: &BatchHeader,
    buffered: usize,
) -> Result<(), LogError> {
    const LARGE_BATCH: usize = 16 << 20;
    if header.size <= LARGE_BATCH.max(buffered) {
        return Ok(());
    }
    let mut crc = 0;
    for start in (CRC_FROM..header.size).step_by(SCAN_WINDOW) {
        let piece = file.read_bytes_at(place.position + start as u64, SCAN_WINDOW.min(header.size - start));
        crc = crc32c_append(crc, &piece.at(DiskOp::Read, path)?);
    }
    if crc == header.crc {
        return Ok(());
    }
    let why = format!("a batch of {} bytes fails its CRC check", header.size);
    Err(LogError::Unreadable(Damage {
        path: path.to_owned(),
        position: place.position,
        offset: place.offset,
        why,
    }))
}

/// Iterates over the batch headers of a segment, without verifying checksums.
pub(crate) struct HeaderWalk<'a> {
    file: &'a dyn File,
    path: &'a Path,
    base: Offset,
    gaps_until: Offset,
    size: u64,
    place: Place,
    /// The bytes that were last read, from `window_position` in the file on.
    window: Vec<u8>,
    window_position: u64,
    /// The previous batch, if its offsets and its record count differ: it is compacted or damaged.
    suspect: Option<Place>,
}

impl<'a> HeaderWalk<'a> {
    pub(crate) fn new(
        file: &'a dyn File,
        path: &'a Path,
        base: Offset,
        gaps_until: Offset,
        size: u64,
        place: Place,
    ) -> HeaderWalk<'a> {
        HeaderWalk {
            file,
            path,
            base,
            gaps_until,
            size,
            place,
            window: Vec::new(),
            window_position: 0,
            suspect: None,
        }
    }

    /// Accepts gaps anywhere, for a walk that starts where the exact offset is not known.
    pub(crate) fn allow_gaps(self) -> Self {
        Self { gaps_until: NEVER, ..self }
    }

    pub(crate) fn place(&self) -> Place {
        self.place
    }

    fn damage(&self, why: String) -> LogError {
        let Place { position, offset } = self.place;
        LogError::Unreadable(Damage { path: self.path.to_owned(), position, offset, why })
    }

    /// Position and header of the next batch; `None` at the end of the segment.
    pub(crate) fn next(&mut self) -> Result<Option<(u64, BatchHeader)>, LogError> {
        let position = self.place.position;
        let left = self.size.saturating_sub(position);
        if left == 0 {
            return Ok(None);
        }
        if left < HEADER_BYTES as u64 {
            return Err(self.damage(format!("{left} bytes are left, too few for a batch")));
        }

        let start = self.buffer_header(position, left)?;
        let header = BatchHeader::parse_prefix(&self.window[start..])
            .map_err(|error| self.damage(error.to_string()))?;
        if let Err(why) = validate(&header, self.base, self.gaps_until, self.place, left) {
            // The fault may lie with the previous batch, whose damaged header would give a wrong expected
            // offset. If it is suspect, verify its checksum, and report its error instead.
            if let Some(previous) = self.suspect {
                BatchScan::new(self.file, self.path, self.base, NEVER, self.size, previous).next()?;
            }
            return Err(self.damage(why));
        }
        if self.gaps_until != NEVER
            && overlaps_next(self.file, self.path, self.place, &header, &self.window[start..])?
        {
            return Err(self.damage(format!("the batch at offset {} overlaps the next", header.base_offset)));
        }

        self.place = Place { position: position + header.size as u64, offset: header.next_offset() };
        self.suspect = (header.last_offset_delta != header.count - 1).then(|| Place::of(position, &header));
        Ok(Some((position, header)))
    }

    /// Reads the header at `position` into the window, unless it is there already, and returns its index in
    /// the window. The segment has `left` bytes from that position on.
    fn buffer_header(&mut self, position: u64, left: u64) -> Result<usize, LogError> {
        let is_buffered = position >= self.window_position
            && position + HEADER_BYTES as u64 <= self.window_position + self.window.len() as u64;
        if !is_buffered {
            self.window.resize(HEADER_WINDOW.min(left as usize), 0);
            let read = read_full(self.file, &mut self.window, position).at(DiskOp::Read, self.path)?;
            self.window.truncate(read);
            self.window_position = position;
            if read < HEADER_BYTES {
                return Err(self.damage("the file ends".to_owned()));
            }
        }
        Ok((position - self.window_position) as usize)
    }
}

/// Iterates over the complete batches of a segment, and verifies their checksums.
pub(crate) struct BatchScan<'a> {
    file: &'a dyn File,
    path: &'a Path,
    base: Offset,
    gaps_until: Offset,
    size: u64,
    place: Place,
    /// Bytes that were read ahead, starting at `place`.
    window: Bytes,
}

impl<'a> BatchScan<'a> {
    pub(crate) fn new(
        file: &'a dyn File,
        path: &'a Path,
        base: Offset,
        gaps_until: Offset,
        size: u64,
        place: Place,
    ) -> BatchScan<'a> {
        BatchScan { file, path, base, gaps_until, size, place, window: Bytes::new() }
    }

    /// Accepts gaps anywhere, for a scan that starts where the exact offset is not known.
    pub(crate) fn allow_gaps(self) -> Self {
        Self { gaps_until: NEVER, ..self }
    }

    pub(crate) fn place(&self) -> Place {
        self.place
    }

    fn damage(&self, why: String) -> LogError {
        let Place { position, offset } = self.place;
        LogError::Unreadable(Damage { path: self.path.to_owned(), position, offset, why })
    }

    /// Starts with bytes that were already read at the place of the scan.
    pub(crate) fn with_buffer(self, window: Bytes) -> Self {
        Self { window, ..self }
    }

    /// Makes sure that the window holds at least `wanted` bytes.
    fn fill(&mut self, wanted: usize) -> Result<(), LogError> {
        if self.window.len() >= wanted {
            return Ok(());
        }
        let left = self.size - self.place.position;
        let len = wanted.max(SCAN_WINDOW).min(usize::try_from(left).unwrap_or(usize::MAX));
        self.window = self.file.read_bytes_at(self.place.position, len).at(DiskOp::Read, self.path)?;
        if self.window.len() < wanted { Err(self.damage("the file ends".to_owned())) } else { Ok(()) }
    }

    /// Position, header and bytes of the next batch; `None` at the end of the segment.
    pub(crate) fn next(&mut self) -> Result<Option<(u64, BatchHeader, Bytes)>, LogError> {
        let position = self.place.position;
        let left = self.size.saturating_sub(position);
        if left == 0 {
            return Ok(None);
        }
        if left < HEADER_BYTES as u64 {
            return Err(self.damage(format!("{left} bytes are left, too few for a batch")));
        }

        self.fill(HEADER_BYTES)?;
        let header =
            BatchHeader::parse_prefix(&self.window).map_err(|error| self.damage(error.to_string()))?;
        validate(&header, self.base, self.gaps_until, self.place, left).map_err(|why| self.damage(why))?;
        if self.gaps_until != NEVER && overlaps_next(self.file, self.path, self.place, &header, &self.window)?
        {
            return Err(self.damage(format!("the batch at offset {} overlaps the next", header.base_offset)));
        }

        check_large(self.file, self.path, self.place, &header, self.window.len())?;
        self.fill(header.size)?;
        let bytes = self.window.split_to(header.size);
        header.verify(&bytes).map_err(|error| self.damage(error.to_string()))?;
        self.place = Place { position: position + header.size as u64, offset: header.next_offset() };
        Ok(Some((position, header, bytes)))
    }
}
