//! Checks that a Produce payload is exactly one complete v2 record batch. As in Kafka, bytes after the last
//! complete batch are ignored.

use bytes::Bytes;

/// Base offset and length field.
const OVERHEAD: usize = 12;
/// Length up to and including the magic byte.
const UP_TO_MAGIC: usize = 17;
/// Minimum record size in any format, excluding the overhead.
const SHORTEST: i32 = 14;
/// Header size of a v2 batch.
const HEADER: usize = 61;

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
    /// Part of a transaction.
    pub(crate) fn is_transactional(self) -> bool {
        self.0 & 0x10 != 0
    }

    /// The compression type is undefined.
    pub(crate) fn is_unknown_codec(self) -> bool {
        self.0 & 7 > 4
    }

    /// Compressed with zstd.
    pub(crate) fn is_zstd(self) -> bool {
        self.0 & 7 == 4
    }
}

enum Step {
    Batch { size: usize, magic: u8 },
    End,
}

fn step(bytes: &[u8]) -> Result<Step, String> {
    let Some(length) = bytes.get(8..OVERHEAD).and_then(|field| field.try_into().ok()).map(i32::from_be_bytes)
    else {
        return Ok(Step::End);
    };
    if length < SHORTEST {
        return Err(format!("Record size {length} is less than the minimum record overhead ({SHORTEST})"));
    }
    let Some(magic) = bytes.get(UP_TO_MAGIC - 1).copied() else { return Ok(Step::End) };
    if magic > 2 {
        return Err(format!("Invalid magic found in record: {}", magic.cast_signed()));
    }
    let size = usize::try_from(length).unwrap_or(usize::MAX).saturating_add(OVERHEAD);
    Ok(if size > bytes.len() { Step::End } else { Step::Batch { size, magic } })
}

/// Checks the framing of a payload.
pub(crate) fn payload(records: Option<Bytes>) -> Payload {
    // Kafka never responds to null records. Here they are rejected like empty ones.
    let Some(mut records) = records else { return Payload::Invalid };
    match step(&records) {
        Err(message) => Payload::Unreadable(message),
        Ok(Step::End) => Payload::Invalid,
        Ok(Step::Batch { size, magic }) => match step(&records[size..]) {
            Err(message) => Payload::Corrupt(message),
            Ok(Step::End) if magic == 2 && size >= HEADER => {
                records.truncate(size);
                let attributes = Attributes(i16::from_be_bytes([records[21], records[22]]));
                Payload::Batch(records, attributes)
            }
            Ok(Step::Batch { .. } | Step::End) => Payload::Invalid,
        },
    }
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
