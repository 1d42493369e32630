//! Decides from its contents whether a copied segment belongs to a metadata log or to a topic. The secrets in
//! a metadata log must stay hidden even if the segment is damaged.
//!
//! Both kinds of segment consist of Kafka record batches. In a metadata log, each batch is one Raft *entry*:
//! a single record whose key is the Raft term, which is also the batch's leader epoch. Its value is one byte
//! for the kind of entry, followed by the payload, which is usually a list of metadata records. Each batch is
//! checked against that layout, and the majority decides.

use std::path::Path;

use bytes::Buf;
use minikafka_metadata::{CodecError, decode_each};
use minikafka_model::batch::{HEADER_BYTES, Records};
use minikafka_node::OsDisk;
use minikafka_raft::Payload;
use minikafka_storage::dump::{
    DumpError, SalvageReader, Salvaged, SegmentReader, StoredBatch, is_in_metadata_log,
};

use super::directory::resolve;

/// The scan stops once either kind of intact batch outnumbers the other by this many.
const DECISIVE_MAJORITY: u64 = 16;
/// An entry's key, its kind and the frame of its first metadata record lie within this many bytes after the
/// batch header.
const ENTRY_START_BYTES: usize = 28;
/// The first bytes of an entry that starts with a config record or a SCRAM credential: the entry's kind, and
/// the record's type (two bytes), version and the two high bytes of its length.
const SECRET_STARTS: [[u8; 6]; 2] = [[2, 0, 4, 1, 0, 0], [2, 0, 11, 1, 0, 0]];

/// What one batch says about its segment.
enum Evidence {
    Metadata,
    Topic,
    /// A weak sign of metadata. It decides only if no intact batch was counted for either kind.
    HintOfMetadata,
    None,
}

/// Whether a segment belongs to a metadata log. If the file is outside a metadata log's directory, the
/// majority of its batches decides.
pub(crate) fn is_metadata_segment(file: &Path) -> Result<bool, DumpError> {
    let resolved = resolve(file);
    let mut reader = SegmentReader::open(&OsDisk::BY_PATH, resolved.as_deref().unwrap_or(file))?;
    if resolved.is_some() || is_in_metadata_log(file) {
        return Ok(true);
    }
    is_mostly_metadata(|| reader.next_batch())
}

/// Whether a segment belongs to a metadata log. Unlike `is_metadata_segment`, this also counts the batches
/// after a damaged region, so it suits a caller that reads past damage.
///
/// # Errors
/// Returns an error if the file cannot be read, or is part of a metadata log that Apache Kafka wrote.
pub fn holds_metadata(file: &Path) -> Result<bool, DumpError> {
    let resolved = resolve(file);
    let mut reader = SalvageReader::open(&OsDisk::BY_PATH, resolved.as_deref().unwrap_or(file))?;
    if resolved.is_some() || is_in_metadata_log(file) {
        return Ok(true);
    }
    is_mostly_metadata(|| {
        loop {
            match reader.next_part()? {
                Some(Salvaged::Intact(batch) | Salvaged::Damaged(batch)) => return Ok(Some(batch)),
                Some(Salvaged::Invalid { .. }) => {}
                None => return Ok(None),
            }
        }
    })
}

/// Counts the evidence of each batch. A tie counts as metadata, unless there is no sign of metadata at all.
fn is_mostly_metadata(
    mut next_batch: impl FnMut() -> Result<Option<StoredBatch>, DumpError>,
) -> Result<bool, DumpError> {
    let mut metadata = 0_u64;
    let mut topic = 0_u64;
    let mut has_hint = false;
    while metadata.abs_diff(topic) < DECISIVE_MAJORITY
        && let Some(batch) = next_batch()?
    {
        let is_intact = batch.header.verify(&batch.bytes).is_ok();
        let evidence = if is_intact { classify_intact(&batch) } else { classify_damaged(&batch) };
        match evidence {
            Evidence::Metadata => metadata += 1,
            Evidence::Topic => topic += 1,
            Evidence::HintOfMetadata => has_hint = true,
            Evidence::None => {}
        }
    }
    Ok(metadata >= topic && (metadata > 0 || has_hint))
}

/// Classifies a batch with a valid checksum. A metadata batch has one record and no producer id. If its
/// value is a list of metadata records, it counts as metadata even when its key differs from the leader
/// epoch: the checksum does not cover the epoch, so that field may be damaged.
fn classify_intact(batch: &StoredBatch) -> Evidence {
    if batch.header.count != 1 || batch.header.producer_id.is_some() {
        return Evidence::Topic;
    }
    let record = Records::of(&batch.bytes).ok().and_then(|records| records.without_headers().next()?.ok());
    let Some(record) = record else { return Evidence::Topic };
    let key_fits = record.key.as_ref().is_none_or(|key| key.len() == size_of::<i32>());
    let Some(mut value) = record.value.filter(|value| key_fits && !value.is_empty()) else {
        return Evidence::Topic;
    };

    match Payload::from_parts(value.get_u8(), value) {
        Ok(Payload::Command(records)) if is_list_of_records(&records) => Evidence::Metadata,
        Ok(Payload::Voters(_)) if has_term_as_key(batch) => Evidence::HintOfMetadata,
        Ok(Payload::Voters(_) | Payload::NoOp) => Evidence::None,
        // This may be a kind of entry that only a newer release knows.
        _ if has_term_as_key(batch) => Evidence::None,
        _ => Evidence::Topic,
    }
}

/// Classifies a damaged batch. Any length in it may be wrong, so this searches the bytes for any of three
/// marks: the term as a key, the start of a secret, or a decodable metadata record.
fn classify_damaged(batch: &StoredBatch) -> Evidence {
    let starts_like_secret = entry_start(batch).windows(SECRET_STARTS[0].len()).any(is_nearly_secret_start);
    let starts_record =
        |start: usize| decode_each(&batch.bytes[start..]).next().is_some_and(|first| first.is_ok());
    if has_term_as_key(batch) || starts_like_secret || (HEADER_BYTES..batch.bytes.len()).any(starts_record) {
        Evidence::HintOfMetadata
    } else {
        Evidence::None
    }
}

/// Returns the first [`ENTRY_START_BYTES`] after the batch header, or fewer if the batch is shorter.
fn entry_start(batch: &StoredBatch) -> &[u8] {
    let records = batch.bytes.get(HEADER_BYTES..).unwrap_or_default();
    &records[..records.len().min(ENTRY_START_BYTES)]
}

/// Whether the bytes differ from one of [`SECRET_STARTS`] in at most one place.
fn is_nearly_secret_start(bytes: &[u8]) -> bool {
    SECRET_STARTS.iter().any(|start| start.iter().zip(bytes).filter(|(a, b)| a != b).count() <= 1)
}

/// Whether the batch's leader epoch appears as a four-byte key near its start, as in a metadata entry.
fn has_term_as_key(batch: &StoredBatch) -> bool {
    /// The length 4 as a varint.
    const KEY_LENGTH: u8 = 8;
    let Some(term) = batch.header.leader_epoch.filter(|epoch| epoch.0 > 0) else { return false };
    entry_start(batch).windows(5).any(|key| key[0] == KEY_LENGTH && key[1..] == term.0.to_be_bytes())
}

/// Whether the bytes are framed as metadata records: one of them decodes, or the last is not truncated.
fn is_list_of_records(bytes: &[u8]) -> bool {
    decode_each(bytes).any(|record| record.is_ok())
        || decode_each(bytes).last().is_some_and(|last| !matches!(last, Err(CodecError::Truncated { .. })))
}
