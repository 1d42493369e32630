//! Parses, validates and builds record batches of format version 2 (KIP-98).
//!
//! A batch goes through typed stages. A leader takes `Batch<Received>` from a client, checks it once
//! ([`Batch::check`]), and assigns offsets and its epoch:
//! `Batch<Received> -> Batch<Checked> -> Batch<Assigned>`. A follower takes `Batch<Replicated>` from its
//! leader. Only `Assigned` and `Replicated` batches can be appended to a log.

mod build;
mod check;
#[cfg(test)]
mod check_tests;
mod compression;
mod decompressor;
mod filter;
mod header;
#[cfg(feature = "lz4")]
mod lz4_frame;
mod marker;
mod records;
mod refusal;
mod scan;
mod stage;

pub use build::{BatchBuilder, ProducerStamp, restamp, restamp_transactional};
pub use check::{CheckRules, Compression};
pub use compression::{CompressionType, DecompressError, UnknownCompression};
pub use filter::{FilterError, Filtered, Verdict, empty_batch, filter_batch};
pub use header::{BatchError, BatchHeader, HEADER_BYTES, PREFIX_BYTES, TimestampType, crc_of};
pub use marker::Marker;
pub use records::{Header, Record, RecordError as RecordFormatError, RecordRef, Records, split_batches};
pub use refusal::{BatchRefusal, FaultyRecords, RecordFault};
pub use scan::find_trace;
pub use stage::{Assigned, Batch, Checked, Received, Replicated, Stored};

/// The maximum decompressed size of a batch. It exceeds the default of `socket.request.max.bytes`, and guards
/// against decompression bombs.
pub const MAX_DECOMPRESSED_BYTES: usize = 128 << 20;
