//! Decompresses records one chunk at a time, so that a reader need not hold them all.
//!
//! In addition to the current chunk, each codec needs memory of its own:
//!
//! - gzip keeps a window of 32 KiB.
//! - lz4 keeps one block of up to 4 MiB, and its compressed form.
//! - zstd keeps the window that the frame declares, up to 128 MiB.
//! - Snappy is decompressed one whole block at a time, so each block is a chunk.

use std::fmt::Display;
use std::io::{self, BufRead, Read};

use super::compression::{CompressionType, DecompressError};

/// How much a streaming decoder decompresses at a time.
const CHUNK_BYTES: usize = 64 << 10;
/// The magic bytes and two version numbers that start xerial-framed snappy data.
#[cfg(feature = "snappy")]
const XERIAL_HEADER_BYTES: usize = 16;

impl CompressionType {
    /// Decompresses to at most `limit` bytes.
    ///
    /// # Errors
    /// The payload is corrupt or exceeds the limit, or the codec is not built in.
    pub fn decompress(self, packed: &[u8], limit: usize) -> Result<Vec<u8>, DecompressError> {
        match self {
            CompressionType::None => Ok(packed.to_vec()),
            _ => Decompressor::new(self, packed, limit)?.into_vec(),
        }
    }
}

/// The input that has not been decompressed yet.
enum Source<'a> {
    /// A streaming decoder, or the bytes themselves if they are not compressed.
    Stream(Box<dyn Read + 'a>),
    /// One raw snappy block.
    #[cfg(feature = "snappy")]
    Snappy(&'a [u8]),
    /// Snappy blocks in the framing of xerial's snappy-java, where a four-byte length precedes each block.
    #[cfg(feature = "snappy")]
    Xerial(&'a [u8]),
    /// The input is exhausted, or decompression has failed or was stopped.
    Ended,
}

/// Reads the decompressed bytes of a payload. To the reader, an error looks like the end of the data.
/// [`Decompressor::finish`] returns that error.
pub(super) struct Decompressor<'a> {
    codec: CompressionType,
    source: Source<'a>,
    /// The most bytes that may be decompressed.
    limit: usize,
    /// The bytes decompressed so far.
    total_out: usize,
    /// The most recently decompressed bytes.
    chunk: Vec<u8>,
    /// How much of `chunk` the reader has consumed.
    consumed: usize,
    error: Option<DecompressError>,
}

impl<'a> Decompressor<'a> {
    /// Starts to decompress at most `limit` bytes.
    pub(super) fn new(
        codec: CompressionType,
        packed: &'a [u8],
        limit: usize,
    ) -> Result<Decompressor<'a>, DecompressError> {
        let source = match codec {
            CompressionType::None => Source::Stream(Box::new(packed)),
            #[cfg(feature = "gzip")]
            CompressionType::Gzip => Source::Stream(Box::new(flate2::bufread::MultiGzDecoder::new(packed))),
            #[cfg(feature = "snappy")]
            CompressionType::Snappy => match packed.split_first_chunk::<XERIAL_HEADER_BYTES>() {
                Some((header, blocks)) if header.starts_with(super::compression::XERIAL_MAGIC) => {
                    Source::Xerial(blocks)
                }
                _ => Source::Snappy(packed),
            },
            #[cfg(feature = "lz4")]
            CompressionType::Lz4 => Source::Stream(Box::new(lz4_flex::frame::FrameDecoder::new(packed))),
            #[cfg(feature = "zstd")]
            CompressionType::Zstd => {
                Source::Stream(Box::new(zstd::Decoder::with_buffer(packed).map_err(|e| damaged(codec, &e))?))
            }
            #[cfg(not(all(feature = "gzip", feature = "snappy", feature = "lz4", feature = "zstd")))]
            left_out => return Err(DecompressError::LeftOut(left_out)),
        };
        Ok(Decompressor::from_source(codec, source, limit))
    }

    /// Like [`Decompressor::new`], for a producer's payload: it also fails where Kafka's decoder would.
    pub(super) fn strict(
        codec: CompressionType,
        packed: &'a [u8],
        limit: usize,
    ) -> Result<Decompressor<'a>, DecompressError> {
        #[cfg(feature = "lz4")]
        if codec == CompressionType::Lz4 {
            let frame = super::lz4_frame::StrictFrame::new(packed).map_err(|e| damaged(codec, &e))?;
            return Ok(Decompressor::from_source(codec, Source::Stream(Box::new(frame)), limit));
        }
        Decompressor::new(codec, packed, limit)
    }

    fn from_source(codec: CompressionType, source: Source<'a>, limit: usize) -> Decompressor<'a> {
        Decompressor { codec, source, limit, total_out: 0, chunk: Vec::new(), consumed: 0, error: None }
    }

    /// Decompresses the entire payload into one buffer.
    pub(super) fn into_vec(mut self) -> Result<Vec<u8>, DecompressError> {
        while !matches!(self.source, Source::Ended) {
            self.extend_chunk()?;
        }
        Ok(self.chunk)
    }

    /// Ends the stream without decompressing the rest.
    pub(super) fn stop(&mut self) {
        self.source = Source::Ended;
    }

    /// Decompresses the rest, and subtracts all that was decompressed from `budget`.
    pub(super) fn finish(mut self, budget: &mut usize) -> Result<(), DecompressError> {
        while !matches!(self.source, Source::Ended) {
            self.next_chunk();
        }
        *budget = budget.saturating_sub(self.total_out);
        self.error.map_or(Ok(()), Err)
    }

    /// Replaces the chunk with the next one, and stores any error for `finish`.
    fn next_chunk(&mut self) {
        self.chunk.clear();
        self.consumed = 0;
        self.error = self.extend_chunk().err();
    }

    /// Appends the next bytes to the chunk. An error ends the source.
    fn extend_chunk(&mut self) -> Result<(), DecompressError> {
        let codec = self.codec;
        let previous_len = self.chunk.len();

        // Take the source and leave `Ended` in its place. Each arm restores the source if more input may
        // remain, so returning early with an error also ends the stream.
        match std::mem::replace(&mut self.source, Source::Ended) {
            Source::Stream(mut stream) => {
                let read = stream.by_ref().take(CHUNK_BYTES as u64).read_to_end(&mut self.chunk);
                self.total_out += self.chunk.len() - previous_len;
                if self.total_out > self.limit {
                    return Err(DecompressError::TooLarge(self.limit));
                }

                // A shorter read means that the stream has ended.
                if read.map_err(|e| damaged(codec, &e))? == CHUNK_BYTES {
                    self.source = Source::Stream(stream);
                }
            }
            #[cfg(feature = "snappy")]
            Source::Snappy(block) => self.append_snappy_block(block)?,
            #[cfg(feature = "snappy")]
            Source::Xerial([]) => {}
            #[cfg(feature = "snappy")]
            Source::Xerial(blocks) => {
                let (block, rest) =
                    split_xerial_block(blocks).ok_or_else(|| damaged(codec, &"a block is cut short"))?;
                self.append_snappy_block(block)?;
                self.source = Source::Xerial(rest);
            }
            Source::Ended => {}
        }
        Ok(())
    }

    /// Decompresses one raw snappy block and appends it to the chunk.
    #[cfg(feature = "snappy")]
    fn append_snappy_block(&mut self, block: &[u8]) -> Result<(), DecompressError> {
        let codec = self.codec;
        let length = snap::raw::decompress_len(block).map_err(|e| damaged(codec, &e))?;
        if length > self.limit - self.total_out {
            return Err(DecompressError::TooLarge(self.limit));
        }
        // A valid snappy block expands at most about 22 times, so a factor of 64 leaves a wide margin. Reject
        // a larger declared size before allocating memory for it.
        if length > block.len().saturating_mul(64) + 64 {
            return Err(damaged(codec, &"a block declares an impossible size"));
        }
        let start = self.chunk.len();
        self.chunk.resize(start + length, 0);
        self.total_out += length;
        snap::raw::Decoder::new()
            .decompress(block, &mut self.chunk[start..])
            .map_err(|e| damaged(codec, &e))?;
        Ok(())
    }
}

/// Splits off the first snappy block, which follows its length.
#[cfg(feature = "snappy")]
fn split_xerial_block(blocks: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = blocks.split_first_chunk()?;
    rest.split_at_checked(u32::from_be_bytes(*length) as usize)
}

fn damaged(codec: CompressionType, why: &dyn Display) -> DecompressError {
    DecompressError::Damaged { codec, why: why.to_string() }
}

impl BufRead for Decompressor<'_> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        while self.consumed == self.chunk.len() && !matches!(self.source, Source::Ended) {
            self.next_chunk();
        }
        Ok(&self.chunk[self.consumed..])
    }

    fn consume(&mut self, amount: usize) {
        self.consumed += amount;
    }
}

impl Read for Decompressor<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let length = self.fill_buf()?.read(out)?;
        self.consume(length);
        Ok(length)
    }
}

#[cfg(all(test, feature = "codecs"))]
mod tests {
    use super::*;

    #[test]
    fn a_stream_holds_one_chunk_at_a_time() {
        use CompressionType::{Gzip, Lz4, Snappy, Zstd};
        for (codec, size) in
            [Gzip, Snappy, Lz4, Zstd].into_iter().flat_map(|it| [(it, 1 << 20), (it, 999_999)])
        {
            let plain: Vec<u8> = (0..size).map(|at: usize| (at % 251) as u8).collect();
            let packed = codec.compress(&plain).expect("compressed");
            let mut stream = Decompressor::new(codec, &packed, size).expect("built in");
            let mut read = Vec::new();
            stream.read_to_end(&mut read).expect("errors are held back");
            assert!(read == plain && stream.chunk.capacity() <= 2 * CHUNK_BYTES, "{codec}");
            let mut budget = size + 5;
            assert_eq!((stream.finish(&mut budget), budget), (Ok(()), 5), "{codec}");
        }
    }
}
