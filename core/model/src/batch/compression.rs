//! The four compression codecs, each behind a Cargo feature. Decompressed output is bounded.

use std::fmt;
use std::io::{self, BufRead, Write};
use std::str::FromStr;

use strum::VariantArray;

/// How the records of a batch are compressed (attribute bits 0-2).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, VariantArray)]
pub enum CompressionType {
    /// No compression.
    #[default]
    None,
    Gzip,
    /// Snappy. It is read in raw or xerial-framed form, and written with the xerial framing, as Java does.
    Snappy,
    /// lz4 frames.
    Lz4,
    Zstd,
}

/// A payload does not decompress.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DecompressError {
    /// The data is invalid for the codec.
    #[error("records do not decompress as {codec}: {why}")]
    Damaged {
        codec: CompressionType,
        /// The codec's error message.
        why: String,
    },
    /// The output exceeds the limit.
    #[error("records decompress to more than {0} bytes")]
    TooLarge(usize),
    /// This program was built without the codec.
    #[error("this program was built without the feature `{0}`")]
    LeftOut(CompressionType),
}

/// An unknown codec name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("unknown compression type '{0}': expected none, gzip, snappy, lz4 or zstd")]
pub struct UnknownCompression(pub String);

/// The bits of a batch's attributes that hold the codec.
pub(super) const CODEC_BITS: i16 = 0x07;

/// The first bytes of snappy data in the framing of xerial's snappy-java, which Java clients write.
#[cfg(feature = "snappy")]
pub(super) const XERIAL_MAGIC: &[u8] = b"\x82SNAPPY\0";
/// The uncompressed size of a block in that framing.
#[cfg(feature = "snappy")]
const XERIAL_BLOCK: u64 = 32 << 10;

impl CompressionType {
    /// Reads the codec from the attribute bits.
    ///
    /// # Errors
    /// Returns the codec id if it is unknown (5 to 7).
    pub const fn from_attributes(attributes: i16) -> Result<CompressionType, u8> {
        match attributes & CODEC_BITS {
            0 => Ok(CompressionType::None),
            1 => Ok(CompressionType::Gzip),
            2 => Ok(CompressionType::Snappy),
            3 => Ok(CompressionType::Lz4),
            4 => Ok(CompressionType::Zstd),
            other => Err(other as u8),
        }
    }

    /// The codec's bits in a batch's attributes.
    pub const fn attributes(self) -> i16 {
        self as i16
    }

    /// The codec's name in Kafka's configuration.
    pub const fn name(self) -> &'static str {
        match self {
            CompressionType::None => "none",
            CompressionType::Gzip => "gzip",
            CompressionType::Snappy => "snappy",
            CompressionType::Lz4 => "lz4",
            CompressionType::Zstd => "zstd",
        }
    }

    /// Whether this program was built with the codec.
    pub const fn is_built_in(self) -> bool {
        match self {
            CompressionType::None => true,
            CompressionType::Gzip => cfg!(feature = "gzip"),
            CompressionType::Snappy => cfg!(feature = "snappy"),
            CompressionType::Lz4 => cfg!(feature = "lz4"),
            CompressionType::Zstd => cfg!(feature = "zstd"),
        }
    }

    /// Compresses at the default level.
    ///
    /// # Errors
    /// The codec runs out of memory or is not built in.
    pub fn compress(self, plain: &[u8]) -> io::Result<Vec<u8>> {
        self.compress_at(None, plain)
    }

    /// Compresses at the given level, or at the default level for `None`. Snappy and lz4 ignore the level,
    /// and gzip uses its default for a level outside 0 to 9.
    ///
    /// # Errors
    /// The codec fails or is not built in.
    pub fn compress_at(self, level: Option<i32>, plain: &[u8]) -> io::Result<Vec<u8>> {
        self.compress_stream(level, plain, Some(plain.len() as u64), Vec::new())
    }

    /// Compresses all of `plain` into `out`, and returns `out`. If `size` gives its exact length, zstd fits its
    /// tables to that. Otherwise it clears several megabytes, even for a small batch.
    #[cfg_attr(not(feature = "zstd"), allow(unused_variables))]
    pub(super) fn compress_stream<W: Write>(
        self,
        level: Option<i32>,
        plain: impl BufRead,
        size: Option<u64>,
        out: W,
    ) -> io::Result<W> {
        match self {
            CompressionType::None => copy(plain, out),
            #[cfg(feature = "gzip")]
            CompressionType::Gzip => {
                let level = level.and_then(|level| u32::try_from(level).ok()).filter(|level| *level <= 9);
                // At level 1, zlib-rs never stores a block raw, so random bytes would grow by 5%.
                let level = level.map(|level| if level == 1 { 2 } else { level });
                let level = level.map_or_else(flate2::Compression::default, flate2::Compression::new);
                copy(plain, flate2::write::GzEncoder::new(out, level))?.finish()
            }
            #[cfg(feature = "snappy")]
            CompressionType::Snappy => xerial_compress(plain, out),
            #[cfg(feature = "lz4")]
            CompressionType::Lz4 => {
                copy(plain, lz4_flex::frame::FrameEncoder::new(out))?.finish().map_err(io::Error::other)
            }
            #[cfg(feature = "zstd")]
            CompressionType::Zstd => {
                let mut encoder = zstd::Encoder::new(out, level.unwrap_or(zstd::DEFAULT_COMPRESSION_LEVEL))?;
                encoder.set_pledged_src_size(size)?;
                copy(plain, encoder)?.finish()
            }
            #[cfg(not(all(feature = "gzip", feature = "snappy", feature = "lz4", feature = "zstd")))]
            left_out => Err(io::Error::new(io::ErrorKind::Unsupported, DecompressError::LeftOut(left_out))),
        }
    }
}

/// Copies `from` to `to`. Unlike [`io::copy`], it writes each buffer in one piece, because the lz4 encoder
/// picks its block size from the size of the write.
fn copy<W: Write>(mut from: impl BufRead, mut to: W) -> io::Result<W> {
    loop {
        let buffer = from.fill_buf()?;
        let length = buffer.len();
        if length == 0 {
            return Ok(to);
        }
        to.write_all(buffer)?;
        from.consume(length);
    }
}

/// Writes snappy in the xerial framing: the magic bytes, the format version and the oldest compatible version
/// (both 1), and then each compressed block after its length.
#[cfg(feature = "snappy")]
fn xerial_compress<W: Write>(mut plain: impl BufRead, mut out: W) -> io::Result<W> {
    use std::io::Read;
    out.write_all(&[XERIAL_MAGIC, &1i32.to_be_bytes(), &1i32.to_be_bytes()].concat())?;
    let mut encoder = snap::raw::Encoder::new();
    let mut block = Vec::new();
    while plain.by_ref().take(XERIAL_BLOCK).read_to_end(&mut block)? > 0 {
        let packed = encoder.compress_vec(&block).map_err(io::Error::other)?;
        out.write_all(&(packed.len() as u32).to_be_bytes())?;
        out.write_all(&packed)?;
        block.clear();
    }
    Ok(out)
}

impl fmt::Display for CompressionType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for CompressionType {
    type Err = UnknownCompression;

    fn from_str(word: &str) -> Result<CompressionType, UnknownCompression> {
        Self::VARIANTS
            .iter()
            .copied()
            .find(|codec| codec.name() == word)
            .ok_or_else(|| UnknownCompression(word.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The codecs in this build.
    fn codecs() -> impl Iterator<Item = CompressionType> {
        use CompressionType::{Gzip, Lz4, Snappy, Zstd};
        [Gzip, Snappy, Lz4, Zstd].into_iter().filter(|codec| codec.is_built_in())
    }

    #[test]
    fn output_is_capped() {
        let plain = vec![7; 200_000];
        for codec in codecs() {
            let packed = codec.compress(&plain).expect("compressed");
            assert_eq!(codec.decompress(&packed, 200_000).expect("fits"), plain, "{codec}");
            let refusal = codec.decompress(&packed, 199_999).expect_err("too large");
            assert_eq!(refusal, DecompressError::TooLarge(199_999), "{codec}");
        }
    }

    #[test]
    #[cfg(feature = "gzip")]
    fn no_gzip_level_grows_random_bytes_by_more_than_a_thousandth() {
        let mut random = fastrand::Rng::with_seed(1);
        let plain = Vec::from_iter((0..999_000).map(|_| random.u8(..)));
        for level in 1..=9 {
            let packed = CompressionType::Gzip.compress_at(Some(level), &plain).expect("compressed");
            assert!(packed.len() < 1_000_000, "level {level}: {}", packed.len());
        }
    }

    #[test]
    fn damage_is_an_error() {
        for codec in codecs() {
            let packed = codec.compress(b"some records, some more records").expect("compressed");
            codec.decompress(&packed[..packed.len() / 2], 1000).expect_err("cut short");
            codec.decompress(b"\xff\xff\xff\xff nonsense", 1000).expect_err("nonsense");
        }
    }

    #[test]
    fn a_disabled_codec_is_reported() {
        use CompressionType::{Gzip, Lz4, Snappy, Zstd};
        for codec in [Gzip, Snappy, Lz4, Zstd].into_iter().filter(|codec| !codec.is_built_in()) {
            let refusal = codec.decompress(b"x", 100).expect_err("left out");
            assert_eq!(refusal, DecompressError::LeftOut(codec));
            let refusal = codec.compress(b"x").expect_err("left out").to_string();
            assert!(refusal.contains(&format!("the feature `{codec}`")), "{refusal}");
        }
    }

    /// Kafka 4.4 accepts such a frame, and logs may hold one.
    #[cfg(feature = "lz4")]
    #[test]
    fn an_lz4_frame_may_end_with_an_empty_block() {
        const EMPTY_UNCOMPRESSED_BLOCK: &[u8] = &[0, 0, 0, 0x80];
        let packed = CompressionType::Lz4.compress(b"records").expect("compressed");
        let (blocks, end_mark) = packed.split_at(packed.len() - 4);
        let frame = [blocks, EMPTY_UNCOMPRESSED_BLOCK, end_mark].concat();
        assert_eq!(CompressionType::Lz4.decompress(&frame, 100).expect("read"), b"records");
    }

    #[cfg(feature = "snappy")]
    #[test]
    fn snappy_is_read_without_its_framing_too() {
        let packed = snap::raw::Encoder::new().compress_vec(b"records").expect("compressed");
        assert_eq!(CompressionType::Snappy.decompress(&packed, 100).expect("plain"), b"records");
    }
}
