//! A bounded decoder. No input can make it panic, hang or allocate more than a small multiple of its size.

use bytes::Bytes;
use minikafka_model::Uuid;

use crate::{Problem, WireError};

/// The bytes of memory that a decoded message may take per byte of its frame. The densest legitimate messages
/// (thousands of topics with one-letter names) take 17.
pub const MEMORY_PER_BYTE: usize = 20;

/// The bytes of memory that any message may take, on top of those that its length allows.
pub const MEMORY_FLOOR: usize = 4096;

/// The type of a length field in versions that are not flexible.
#[derive(Clone, Copy)]
enum LengthWidth {
    /// For strings.
    Int16,
    /// For bytes and arrays.
    Int32,
}

/// A cursor over one frame, with the message version and a budget of memory.
#[derive(Debug)]
pub struct Reader<'a> {
    frame: &'a Bytes,
    position: usize,
    /// Where reading must stop: the end of the frame, or of the current tagged field.
    end: usize,
    /// The bytes of memory that decoding may still allocate.
    memory: usize,
    /// The initial value of `memory`, for error messages.
    memory_limit: usize,
    version: i16,
    flexible: bool,
}

impl<'a> Reader<'a> {
    /// Creates a reader at the first byte of `frame`. A `flexible` version has compact lengths and tagged
    /// fields.
    pub fn new(frame: &'a Bytes, version: i16, flexible: bool) -> Reader<'a> {
        let memory = MEMORY_FLOOR + frame.len().saturating_mul(MEMORY_PER_BYTE);
        Reader { frame, position: 0, end: frame.len(), memory, memory_limit: memory, version, flexible }
    }

    /// Lowers the memory that decoding may take to at most `limit`.
    pub(crate) fn within(self, limit: usize) -> Reader<'a> {
        let memory = self.memory.min(limit);
        Reader { memory, memory_limit: memory, ..self }
    }

    /// Moves to `position`, clamped to the end of the frame.
    pub(crate) fn starting_at(mut self, position: usize) -> Reader<'a> {
        self.position = position.min(self.end);
        self
    }

    /// The version that is read.
    pub fn version(&self) -> i16 {
        self.version
    }

    /// Whether lengths are compact and tagged fields follow each structure.
    pub fn flexible(&self) -> bool {
        self.flexible
    }

    /// Position in the frame.
    pub fn position(&self) -> usize {
        self.position
    }

    /// Bytes not read yet.
    pub fn left(&self) -> usize {
        self.end - self.position
    }

    pub(crate) fn fail<T>(&self, problem: Problem) -> Result<T, WireError> {
        Err(WireError::new(self.position, problem))
    }

    /// Consumes `wanted` bytes, and returns the position of the first.
    fn advance(&mut self, wanted: usize) -> Result<usize, WireError> {
        if wanted > self.left() {
            return self.fail(Problem::Truncated { wanted, left: self.left() });
        }
        let from = self.position;
        self.position += wanted;
        Ok(from)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], WireError> {
        let from = self.advance(N)?;
        let mut bytes = [0; N];
        bytes.copy_from_slice(&self.frame[from..from + N]);
        Ok(bytes)
    }

    /// One signed byte.
    pub fn int8(&mut self) -> Result<i8, WireError> {
        self.array().map(i8::from_be_bytes)
    }

    /// Two bytes, signed.
    pub fn int16(&mut self) -> Result<i16, WireError> {
        self.array().map(i16::from_be_bytes)
    }

    /// Two bytes, unsigned.
    pub fn uint16(&mut self) -> Result<u16, WireError> {
        self.array().map(u16::from_be_bytes)
    }

    /// Four bytes, signed.
    pub fn int32(&mut self) -> Result<i32, WireError> {
        self.array().map(i32::from_be_bytes)
    }

    /// Eight bytes, signed.
    pub fn int64(&mut self) -> Result<i64, WireError> {
        self.array().map(i64::from_be_bytes)
    }

    /// Sixteen bytes.
    pub fn uuid(&mut self) -> Result<Uuid, WireError> {
        self.array().map(Uuid::from_bytes)
    }

    /// Reads an unsigned varint: seven bits per byte, in at most five bytes, up to 2^32 - 1.
    pub fn uvarint(&mut self) -> Result<u32, WireError> {
        let start = self.position;
        let mut value = 0u64;
        for shift in [0, 7, 14, 21, 28] {
            let [byte] = self.array()?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return match u32::try_from(value) {
                    Ok(value) => Ok(value),
                    Err(_) => Err(WireError::new(start, Problem::VarintTooLong)),
                };
            }
        }
        Err(WireError::new(start, Problem::VarintTooLong))
    }

    /// Reads a length, or `None` for null. Flexible versions store the length plus one as a varint. The
    /// others store it as an integer of the given `width`.
    fn length(&mut self, width: LengthWidth) -> Result<Option<usize>, WireError> {
        let start = self.position;
        let length = match (self.flexible, width) {
            (true, _) => i64::from(self.uvarint()?) - 1,
            (false, LengthWidth::Int16) => i64::from(self.int16()?),
            (false, LengthWidth::Int32) => i64::from(self.int32()?),
        };
        match length {
            -1 => Ok(None),
            length => match usize::try_from(length) {
                Ok(length) => Ok(Some(length)),
                Err(_) => Err(WireError::new(start, Problem::NegativeLength(length))),
            },
        }
    }

    /// Deducts `bytes` from the memory budget, or fails if too little is left.
    pub(crate) fn charge(&mut self, bytes: usize) -> Result<(), WireError> {
        match self.memory.checked_sub(bytes) {
            Some(rest) => {
                self.memory = rest;
                Ok(())
            }
            None => self.fail(Problem::TooMuchMemory { limit: self.memory_limit, len: self.frame.len() }),
        }
    }

    /// Reads a nullable string. Invalid UTF-8 becomes U+FFFD, as in Kafka, and is left to name validation.
    pub fn string(&mut self) -> Result<Option<String>, WireError> {
        let Some(length) = self.length(LengthWidth::Int16)? else { return Ok(None) };
        let from = self.advance(length)?;
        let frame = self.frame;
        let text = String::from_utf8_lossy(&frame[from..from + length]);
        self.charge(text.len())?;
        Ok(Some(text.into_owned()))
    }

    /// Reads nullable bytes as a slice of the frame, without copying.
    pub fn bytes(&mut self) -> Result<Option<Bytes>, WireError> {
        let Some(length) = self.length(LengthWidth::Int32)? else { return Ok(None) };
        let from = self.advance(length)?;
        Ok(Some(self.frame.slice(from..from + length)))
    }

    /// Reads the length of an array, or `None` for null, and charges for the array's memory. A length that
    /// the remaining bytes cannot hold is rejected before anything is allocated.
    pub(crate) fn count(
        &mut self,
        min_encoded_size: usize,
        size_in_memory: usize,
    ) -> Result<Option<usize>, WireError> {
        let start = self.position;
        let Some(count) = self.length(LengthWidth::Int32)? else { return Ok(None) };
        // An element has a minimum size of zero if it is a structure without fields in this version.
        let most = self.left() / min_encoded_size.max(1);
        if count > most {
            let left = self.left();
            return Err(WireError::new(start, Problem::TooManyElements { count, left, most }));
        }
        self.charge(count.saturating_mul(size_in_memory))?;
        Ok(Some(count))
    }

    /// Reads the byte before a nullable structure. Returns false if the structure is null.
    pub(crate) fn present(&mut self) -> Result<bool, WireError> {
        Ok(self.int8()? > 0)
    }

    /// Reads the tagged fields after a struct. `read_field` gets each tag and a reader limited to that field.
    /// Bytes that it leaves unread are skipped.
    pub(crate) fn tagged(
        &mut self,
        mut read_field: impl FnMut(u32, &mut Reader<'a>) -> Result<(), WireError>,
    ) -> Result<(), WireError> {
        for _ in 0..self.uvarint()? {
            let tag = self.uvarint()?;
            let size = self.uvarint()? as usize;
            let from = self.advance(size)?;
            let field_end = self.position;

            // Confine the reader to the field, and afterwards continue at its end.
            let outer_end = self.end;
            self.position = from;
            self.end = field_end;
            read_field(tag, self)?;
            self.position = field_end;
            self.end = outer_end;
        }
        Ok(())
    }
}
