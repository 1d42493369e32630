//! Reads a producer's lz4 frame as strictly as Kafka does.
//!
//! `lz4_flex` also reads the legacy format, linked blocks, frames without an end mark, and blocks that end
//! too soon after a match. Java's consumer would fail at such a batch on every poll. Stored batches are still
//! read by `lz4_flex` alone, because earlier releases accepted them.

use std::io::{self, BufRead, Read};

use lz4_flex::frame::FrameDecoder;

const MAGIC: [u8; 4] = [0x04, 0x22, 0x4d, 0x18];

// The flags in the byte after the magic number.
const INDEPENDENT_BLOCKS: u8 = 0x20;
const BLOCK_CHECKSUMS: u8 = 0x10;
const CONTENT_SIZE: u8 = 0x08;
const CONTENT_CHECKSUM: u8 = 0x04;

/// The magic number, the flags, the block size and the header's checksum.
const MIN_HEADER_BYTES: usize = 7;
const CONTENT_SIZE_BYTES: usize = 8;
const CHECKSUM_BYTES: usize = 4;
/// The bit in a block's length that marks it as not compressed.
const STORED_BLOCK: u32 = 1 << 31;
/// The format requires that a block ends with this many literal bytes.
const LAST_LITERALS: usize = 5;

/// Why Kafka's clients cannot read a frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum FrameError {
    #[error("the data does not start with a standard frame, and Kafka's clients read no other")]
    NoFrame,
    #[error("the blocks are linked, and Kafka's clients read only independent blocks")]
    LinkedBlocks,
    #[error("the frame is cut short, or lacks its end mark")]
    CutShort,
    #[error("a block ends with fewer than {LAST_LITERALS} literal bytes")]
    FewLastLiterals,
}

impl From<FrameError> for io::Error {
    fn from(error: FrameError) -> io::Error {
        io::Error::new(io::ErrorKind::InvalidData, error)
    }
}

/// A decoder that checks the frame's layout as it goes. The work per block is constant.
pub(super) struct StrictFrame<'a> {
    decoder: FrameDecoder<&'a [u8]>,
    flags: u8,
    /// The input after the current block.
    rest: &'a [u8],
    /// The decompressed bytes of the current block that have not been read yet.
    unread: usize,
}

impl<'a> StrictFrame<'a> {
    /// Checks the header as far as `lz4_flex` does not.
    pub(super) fn new(packed: &'a [u8]) -> Result<StrictFrame<'a>, FrameError> {
        let descriptor = packed.strip_prefix(&MAGIC).ok_or(FrameError::NoFrame)?;
        let flags = *descriptor.first().ok_or(FrameError::CutShort)?;
        if flags & INDEPENDENT_BLOCKS == 0 {
            return Err(FrameError::LinkedBlocks);
        }

        let mut frame = StrictFrame { decoder: FrameDecoder::new(packed), flags, rest: packed, unread: 0 };
        frame.take_input(MIN_HEADER_BYTES)?;
        frame.skip_field(CONTENT_SIZE, CONTENT_SIZE_BYTES)?;
        Ok(frame)
    }

    /// Decompresses the next block, and returns its size. Zero ends the data: like Kafka, this ignores
    /// whatever follows the end mark or an empty block.
    fn next_block(&mut self) -> io::Result<usize> {
        let length = u32::from_le_bytes(self.take_input(4)?.try_into().expect("four bytes"));
        let block = self.take_input((length & !STORED_BLOCK) as usize)?;
        if block.is_empty() {
            self.skip_field(CONTENT_CHECKSUM, CHECKSUM_BYTES)?;
        } else {
            self.skip_field(BLOCK_CHECKSUMS, CHECKSUM_BYTES)?;
        }

        // Literals are copied as they are, so they end the block as well as its output. The comparison can
        // pass by coincidence, but finding the last match would take a second pass over the block.
        let plain = self.decoder.fill_buf()?;
        if !block.ends_with(&plain[plain.len().saturating_sub(LAST_LITERALS)..]) {
            return Err(FrameError::FewLastLiterals.into());
        }
        Ok(plain.len())
    }

    fn take_input(&mut self, bytes: usize) -> Result<&'a [u8], FrameError> {
        self.rest.split_off(..bytes).ok_or(FrameError::CutShort)
    }

    /// Skips a field that is present if `flag` is set.
    fn skip_field(&mut self, flag: u8, bytes: usize) -> Result<(), FrameError> {
        if self.flags & flag != 0 {
            self.take_input(bytes)?;
        }
        Ok(())
    }
}

impl Read for StrictFrame<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if self.unread == 0 {
            self.unread = self.next_block()?;
            if self.unread == 0 {
                return Ok(0);
            }
        }
        let length = self.decoder.read(out)?;
        self.unread -= length;
        Ok(length)
    }
}
