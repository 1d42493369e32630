//! Checks that a Produce payload is exactly one complete v2 record batch. As in Kafka, bytes after the last
//! complete batch are ignored.
//!
//! Only the framing is checked here. The CRC and the records are checked later, with the topic's settings.
//!
//! ```text
//! 0             8        12             16      17    21           23      61
//! | base offset | length | leader epoch | magic | CRC | attributes | ...   | records
//!                        └─ `length` counts from here
//! ```

use bytes::Bytes;

/// The byte positions of the length, magic and attributes fields in a batch.
const LENGTH_AT: usize = 8;
const MAGIC_AT: usize = 16;
const ATTRIBUTES_AT: usize = 21;
/// The size of the base offset and the length field.
const OVERHEAD: usize = 12;
/// The smallest valid value of the length field, in any format.
const MIN_LENGTH: i32 = 14;
/// Header size of a v2 batch.
const HEADER: usize = 61;
/// The magic byte of a v2 batch, which is the newest format.
const MAGIC_V2: u8 = 2;

/// The bits of the attributes that hold the codec and the transactional flag.
const CODEC_MASK: i16 = 0x07;
const TRANSACTIONAL_FLAG: i16 = 0x10;
/// The highest codec that Kafka defines.
const ZSTD: i16 = 4;

/// The result of checking a payload's framing.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Payload {
    /// One v2 batch and its attributes.
    Batch(Bytes, Attributes),
    /// INVALID_RECORD (87): no batch, several, or an old format.
    Invalid,
    /// CORRUPT_MESSAGE with Kafka's message: the bytes after the first batch are malformed.
    Corrupt(String),
    /// The first batch is malformed, which fails the entire request.
    Unreadable(String),
}

/// The attribute bits of a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Attributes(i16);

impl Attributes {
    /// Whether the batch is part of a transaction.
    pub(crate) fn is_transactional(self) -> bool {
        self.0 & TRANSACTIONAL_FLAG != 0
    }

    /// Whether the batch names a codec that Kafka does not define.
    pub(crate) fn is_unknown_codec(self) -> bool {
        self.0 & CODEC_MASK > ZSTD
    }

    pub(crate) fn is_zstd(self) -> bool {
        self.0 & CODEC_MASK == ZSTD
    }
}

/// A batch of any format that has all of its bytes.
struct CompleteBatch {
    size: usize,
    magic: u8,
}

/// Finds the batch at the start of `bytes`. Returns `None` if the batch is incomplete.
///
/// # Errors
/// Returns Kafka's error message if the length or the magic byte is invalid.
fn first_batch(bytes: &[u8]) -> Result<Option<CompleteBatch>, String> {
    let length_field = bytes.get(LENGTH_AT..OVERHEAD).and_then(|field| field.try_into().ok());
    let Some(length) = length_field.map(i32::from_be_bytes) else { return Ok(None) };
    if length < MIN_LENGTH {
        return Err(format!("Record size {length} is less than the minimum record overhead ({MIN_LENGTH})"));
    }

    let Some(magic) = bytes.get(MAGIC_AT).copied() else { return Ok(None) };
    if magic > MAGIC_V2 {
        return Err(format!("Invalid magic found in record: {}", magic.cast_signed()));
    }

    let size = usize::try_from(length).unwrap_or(usize::MAX).saturating_add(OVERHEAD);
    Ok(if size > bytes.len() { None } else { Some(CompleteBatch { size, magic }) })
}

/// Checks the framing of a payload.
pub(crate) fn payload(records: Option<Bytes>) -> Payload {
    // Kafka never responds to null records. Here they are rejected like empty ones.
    let Some(mut records) = records else { return Payload::Invalid };

    let CompleteBatch { size, magic } = match first_batch(&records) {
        Ok(Some(batch)) => batch,
        Ok(None) => return Payload::Invalid,
        Err(message) => return Payload::Unreadable(message),
    };
    let has_second_batch = match first_batch(&records[size..]) {
        Ok(second) => second.is_some(),
        Err(message) => return Payload::Corrupt(message),
    };
    if has_second_batch || magic != MAGIC_V2 || size < HEADER {
        return Payload::Invalid;
    }

    records.truncate(size);
    let attributes = i16::from_be_bytes([records[ATTRIBUTES_AT], records[ATTRIBUTES_AT + 1]]);
    Payload::Batch(records, Attributes(attributes))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(magic: u8) -> Vec<u8> {
        let mut bytes = vec![0; HEADER + 9];
        let length = i32::try_from(bytes.len() - OVERHEAD).expect("small");
        bytes[8..12].copy_from_slice(&length.to_be_bytes());
        bytes[16] = magic;
        bytes[22] = 0x14;
        bytes
    }

    #[test]
    fn exactly_one_batch_of_format_two() {
        let one = batch(2);
        let Payload::Batch(bytes, attributes) = payload(Some(one.clone().into())) else { panic!("a batch") };
        assert_eq!(bytes, one);
        assert!(attributes.is_transactional() && attributes.is_zstd());
        let trailing = [&one[..], b"0123456789"].concat();
        assert!(matches!(payload(Some(trailing.into())), Payload::Batch(bytes, _) if bytes == one));
        for bad in [
            None,
            Some(vec![]),
            Some(one[..one.len() - 1].to_vec()),
            Some([&one[..], &one[..]].concat()),
            Some(batch(1)),
            Some(batch(0)),
            Some(vec![0; 10]),
        ] {
            assert_eq!(payload(bad.clone().map(Bytes::from)), Payload::Invalid, "{bad:?}");
        }
        assert_eq!(
            payload(Some(batch(255).into())),
            Payload::Unreadable("Invalid magic found in record: -1".to_owned())
        );
        assert_eq!(
            payload(Some([&one[..], &batch(9)].concat().into())),
            Payload::Corrupt("Invalid magic found in record: 9".to_owned())
        );
        let garbage: Vec<u8> = (0..40).collect();
        assert_eq!(
            payload(Some(garbage.into())),
            Payload::Unreadable("Invalid magic found in record: 16".to_owned())
        );
    }
}
