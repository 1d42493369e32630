//! Encodes a frame. Ordinary fields go into one buffer, and large record sets stay separate slices, so that
//! they are not copied.

use bytes::Bytes;
use minikafka_model::Uuid;

use crate::{Frame, Problem, WireError};

/// Record sets of up to this many bytes are copied into the writer's buffer, because a separate slice would
/// cost more than the copy.
pub const INLINE_RECORDS: usize = 512;

/// The initial capacity of the writer's buffer.
const INITIAL_CAPACITY: usize = 256;

/// The size of the length field that starts a frame.
pub(crate) const LENGTH_PREFIX_BYTES: usize = 4;

/// The largest length of an array, a byte string or a compact string.
const MAX_LENGTH: usize = i32::MAX as usize - 1;

/// Builds one frame.
///
/// The methods that write do not return errors. A value that is too long for its length field is remembered
/// instead, and [`Writer::finish`] returns that error.
#[derive(Debug)]
pub struct Writer {
    /// All bytes of the frame, except for `slices`.
    buffer: Vec<u8>,
    /// The large byte strings that were not copied, each with the position in `buffer` at which it belongs.
    slices: Vec<(usize, Bytes)>,
    /// The total size of `slices`.
    slices_len: usize,
    version: i16,
    flexible: bool,
    /// Byte strings up to this length are copied into `buffer`.
    copy_limit: usize,
    /// Whether a tagged field is being written.
    in_tag: bool,
    /// The error for the first value that was too long. `finish` returns it.
    failure: Option<WireError>,
    /// The first error code other than NONE in the message.
    error_code: i16,
    /// The position and the value of `ThrottleTimeMs`.
    throttle_time: Option<(u32, i32)>,
}

impl Writer {
    /// Creates a writer for a message version. A `flexible` version has compact lengths and tagged fields.
    pub fn new(version: i16, flexible: bool) -> Writer {
        let mut buffer = Vec::with_capacity(INITIAL_CAPACITY);
        // `finish` fills in the length prefix.
        buffer.extend_from_slice(&[0; LENGTH_PREFIX_BYTES]);
        Writer {
            buffer,
            slices: Vec::new(),
            slices_len: 0,
            version,
            flexible,
            copy_limit: INLINE_RECORDS,
            in_tag: false,
            failure: None,
            error_code: 0,
            throttle_time: None,
        }
    }

    /// Remembers the first error code of the message, for [`Frame::error`].
    pub(crate) fn note_error(&mut self, code: i16) {
        if self.error_code == 0 {
            self.error_code = code;
        }
    }

    /// Remembers where the throttle time is about to be written, for [`Frame::set_throttle_time_ms`].
    pub(crate) fn note_throttle_time(&mut self, ms: i32) {
        self.throttle_time = Some((self.position() as u32, ms));
    }

    /// Returns what `write` writes as one buffer, without a length prefix.
    pub(crate) fn contiguous(
        version: i16,
        flexible: bool,
        write: impl FnOnce(&mut Writer),
    ) -> Result<Bytes, WireError> {
        let mut to = Writer { copy_limit: usize::MAX, ..Writer::new(version, flexible) };
        // Remove the placeholder for the length prefix.
        to.buffer.clear();
        write(&mut to);
        to.failure.map_or_else(|| Ok(to.buffer.into()), Err)
    }

    /// The version that is written.
    pub fn version(&self) -> i16 {
        self.version
    }

    /// Whether lengths are compact and tagged fields follow each structure.
    pub fn flexible(&self) -> bool {
        self.flexible
    }

    fn position(&self) -> usize {
        self.buffer.len() + self.slices_len
    }

    /// Records that a value exceeds its length field, unless there is an earlier failure.
    #[cold]
    fn record_too_long(&mut self, what: &'static str, len: usize, most: usize) {
        let at = self.position();
        self.failure.get_or_insert_with(|| WireError::new(at, Problem::TooLong { what, len, most }));
    }

    /// One signed byte.
    pub fn int8(&mut self, value: i8) {
        self.buffer.extend_from_slice(&value.to_be_bytes());
    }

    /// Two bytes, signed.
    pub fn int16(&mut self, value: i16) {
        self.buffer.extend_from_slice(&value.to_be_bytes());
    }

    /// Two bytes, unsigned.
    pub fn uint16(&mut self, value: u16) {
        self.buffer.extend_from_slice(&value.to_be_bytes());
    }

    /// Four bytes, signed.
    pub fn int32(&mut self, value: i32) {
        self.buffer.extend_from_slice(&value.to_be_bytes());
    }

    /// Eight bytes, signed.
    pub fn int64(&mut self, value: i64) {
        self.buffer.extend_from_slice(&value.to_be_bytes());
    }

    /// Sixteen bytes.
    pub fn uuid(&mut self, value: Uuid) {
        self.buffer.extend_from_slice(&value.to_bytes());
    }

    /// Writes an unsigned varint, with seven bits per byte.
    #[inline]
    pub fn uvarint(&mut self, mut value: u32) {
        while value > 0x7f {
            self.buffer.push(value as u8 & 0x7f | 0x80);
            value >>= 7;
        }
        self.buffer.push(value as u8);
    }

    /// Writes a length or null: the length plus one as a varint in flexible versions, and four bytes in the
    /// others. `what` is the unit, for the error if the length is too large.
    #[inline]
    fn length(&mut self, length: Option<usize>, what: &'static str) {
        // A length that is too large is written as null. That does no harm, because the encoding then fails.
        let fits = length.filter(|&length| length <= MAX_LENGTH);
        if let (Some(len), None) = (length, fits) {
            self.record_too_long(what, len, MAX_LENGTH);
        }
        match (self.flexible, fits) {
            (true, None) => self.uvarint(0),
            (true, Some(length)) => self.uvarint(length as u32 + 1),
            (false, length) => self.int32(length.map_or(-1, |length| length as i32)),
        }
    }

    /// Writes a nullable string.
    pub fn string(&mut self, text: Option<&str>) {
        if !self.flexible {
            return self.short_string(text);
        }
        self.length(text.map(str::len), "bytes of text");
        self.buffer.extend_from_slice(text.unwrap_or_default().as_bytes());
    }

    /// Writes a nullable string with a two-byte length. The client id of a request header has this form even
    /// in flexible versions.
    pub(crate) fn short_string(&mut self, text: Option<&str>) {
        match text.map(str::len) {
            None => self.int16(-1),
            Some(len) if len > i16::MAX as usize => {
                return self.record_too_long("bytes of text", len, i16::MAX as usize);
            }
            Some(len) => self.int16(len as i16),
        }
        self.buffer.extend_from_slice(text.unwrap_or_default().as_bytes());
    }

    /// Writes the byte before a nullable structure. Null is 0 in a tagged field, and -1 elsewhere.
    pub(crate) fn present(&mut self, present: bool) {
        self.int8(match (present, self.in_tag) {
            (true, _) => 1,
            (false, true) => 0,
            (false, false) => -1,
        });
    }

    /// Writes the length of a byte string, or null.
    pub(crate) fn bytes_length(&mut self, length: Option<usize>) {
        self.length(length, "bytes");
    }

    /// Writes the length of an array, or null.
    pub(crate) fn count(&mut self, count: Option<usize>) {
        self.length(count, "elements");
    }

    /// Writes bytes without a length. A large byte string is not copied, but becomes a separate slice of the
    /// frame. The exception is inside a tagged field, whose value must be in the buffer so that its size can
    /// be inserted before it.
    pub fn raw(&mut self, bytes: &Bytes) {
        if self.in_tag || bytes.len() <= self.copy_limit {
            self.buffer.extend_from_slice(bytes);
        } else {
            self.slices_len += bytes.len();
            self.slices.push((self.buffer.len(), bytes.clone()));
        }
    }

    /// Writes a tagged field: its tag, its size, and then what `write` writes.
    pub(crate) fn tagged(&mut self, tag: u32, write: impl FnOnce(&mut Writer)) {
        self.uvarint(tag);
        let start = self.buffer.len();
        let outer = std::mem::replace(&mut self.in_tag, true);
        write(self);
        self.in_tag = outer;

        // The size is known only now, so append it and rotate it in front of the value.
        let size = self.buffer.len() - start;
        self.uvarint(size as u32);
        self.buffer[start..].rotate_left(size);
    }

    /// Fills in the length prefix, and returns the frame.
    ///
    /// # Errors
    /// A string, byte string or array did not fit its length field, or the frame exceeds 2^31 - 1 bytes.
    pub fn finish(mut self) -> Result<Frame, WireError> {
        let len = self.position() - LENGTH_PREFIX_BYTES;
        if len > i32::MAX as usize {
            self.record_too_long("bytes of frame", len, i32::MAX as usize);
        }
        if let Some(failure) = self.failure {
            return Err(failure);
        }
        self.buffer[..LENGTH_PREFIX_BYTES].copy_from_slice(&(len as i32).to_be_bytes());
        let buffer = Bytes::from(self.buffer);
        if self.slices.is_empty() {
            return Ok(Frame::new(vec![buffer]).with_notes(self.error_code, self.throttle_time));
        }

        // Interleave the pieces of the buffer with the slices.
        let mut chunks = Vec::with_capacity(self.slices.len() * 2 + 1);
        let mut from = 0;
        for (position, slice) in self.slices {
            if position > from {
                chunks.push(buffer.slice(from..position));
            }
            chunks.push(slice);
            from = position;
        }
        if from < buffer.len() {
            chunks.push(buffer.slice(from..));
        }
        Ok(Frame::new(chunks).with_notes(self.error_code, self.throttle_time))
    }
}
