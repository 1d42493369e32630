//! Encodes and decodes metadata records.
//!
//! Each record is framed as type (u16), version (u8), length (u32) and payload, all big endian. The payload
//! is in the postcard format. An unknown type or version is an error, because skipping the record would make
//! this node's image differ from those of the other nodes.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::level::{MAX_LEVEL, MINIKAFKA_VERSION, NodeTooOld};
use crate::record::{Record, record_type, type_name_of};

/// The version with which every record is written.
const VERSION: u8 = 1;
/// The version with which releases up to 0.8.0 stored a level of `minikafka.version`. The payload is the same.
const FINALIZING_VERSION: u8 = 2;
/// The size of a frame's header: the type, the version and the length of the payload.
const HEADER_BYTES: usize = size_of::<u16>() + size_of::<u8>() + size_of::<u32>();
/// A guess at the size of a record, used only to size a buffer.
const TYPICAL_RECORD_BYTES: usize = 64;
/// The longest payload that a request can add. Earlier releases wrote longer ones, so readers accept any.
pub const MAX_RECORD_BYTES: usize = 16 << 20;

/// Why metadata records cannot be decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CodecError {
    /// The record type is from a newer release, or is a Kafka type that minikafka does not use.
    #[error(
        "metadata record {name} (type {number}) at byte {position} is not known to this version of \
         minikafka; it was written by a newer one"
    )]
    UnknownType {
        /// The type's number.
        number: u16,
        /// The type's name, if Kafka has one.
        name: &'static str,
        /// The byte position of the record.
        position: usize,
    },
    /// A newer version of a known type.
    #[error("metadata {name} at byte {position} has version {version}, which needs a newer minikafka")]
    NewerVersion {
        /// The name of the record's type.
        name: &'static str,
        version: u8,
        /// The byte position of the record.
        position: usize,
    },
    /// The record finalizes a level that this release does not support.
    #[error("this node is too old: {0}")]
    NewerLevel(NodeTooOld),
    /// The bytes end inside a record.
    #[error("metadata records end inside the record at byte {position}")]
    Truncated {
        /// The byte position of the record.
        position: usize,
    },
    /// The payload does not decode as the record's type.
    #[error("metadata {name} at byte {position} is damaged")]
    Damaged {
        /// The name of the record's type.
        name: &'static str,
        /// The byte position of the record.
        position: usize,
    },
}

/// Encodes records as the payload of one log entry.
pub fn encode_records(records: &[Record]) -> Bytes {
    let mut out = BytesMut::with_capacity(records.len() * TYPICAL_RECORD_BYTES);
    for record in records {
        out.put_u16(record.type_number());
        out.put_u8(VERSION);
        let payload = payload(record);
        out.put_u32(u32::try_from(payload.len()).expect("a record is far smaller than 4 GiB"));
        out.put_slice(&payload);
    }
    out.freeze()
}

/// The number of bytes that a record takes in an entry or a snapshot.
pub fn encoded_len(record: &Record) -> usize {
    HEADER_BYTES + payload(record).len()
}

fn bytes_of(value: &impl Serialize) -> Vec<u8> {
    postcard::to_vec(value).expect("writing plain data to memory")
}

/// Encodes the fields of a record. [`decode_payload`] must read them in the same order.
fn payload(record: &Record) -> Vec<u8> {
    match record {
        Record::RegisterBroker(registration) => bytes_of(registration),
        Record::BrokerChange(change) => bytes_of(change),
        Record::UnregisterBroker { broker, epoch } => bytes_of(&(broker, epoch)),
        Record::Topic { id, name } => bytes_of(&(id, name)),
        Record::Partition { at, state } => bytes_of(&(at, state)),
        Record::PartitionChange(change) => bytes_of(change),
        Record::RemoveTopic { id } => bytes_of(id),
        Record::Config { resource, key, value } => bytes_of(&(resource, key, value)),
        Record::FeatureLevel { name, level } => bytes_of(&(name, level)),
        Record::ProducerIds { broker, epoch, next } => bytes_of(&(broker, epoch, next)),
        Record::Founding(founding) => bytes_of(founding),
        Record::FormerDirectories { broker, directories } => bytes_of(&(broker, directories)),
        Record::BrokerDirectory { broker, directory } => bytes_of(&(broker, directory)),
        Record::Displacement { at, displacement } => bytes_of(&(at, displacement)),
        Record::NoOp => Vec::new(),
        Record::ClientQuota { entity, kind, value } => bytes_of(&(entity, kind, value)),
        Record::ClearElr { topic } => bytes_of(topic),
        Record::Acl(acl) | Record::RemoveAcl(acl) => bytes_of(acl),
        Record::ScramCredential { user, mechanism, credential } => bytes_of(&(user, mechanism, credential)),
        Record::RemoveScramCredential { user, mechanism } => bytes_of(&(user, mechanism)),
    }
}

/// Reads what [`encode_records`] wrote.
///
/// # Errors
/// Returns an error for an unknown type or version, or for truncated or damaged bytes. No record is skipped.
pub fn decode_records(bytes: &Bytes) -> Result<Vec<Record>, CodecError> {
    decode_each(bytes).collect()
}

/// Decodes one record at a time, and continues after one that it cannot decode. Only tools that print records
/// may do that, because an image that skips a record differs from those of the other nodes.
/// [`CodecError::Truncated`] is always the last item.
pub fn decode_each(bytes: &[u8]) -> impl Iterator<Item = Result<Record, CodecError>> {
    let mut rest = bytes;
    std::iter::from_fn(move || {
        if rest.is_empty() {
            return None;
        }
        let position = bytes.len() - rest.len();
        let Some(frame) = take_frame(&mut rest) else {
            rest = &[];
            return Some(Err(CodecError::Truncated { position }));
        };
        Some(decode_frame(&frame, position))
    })
}

/// A record whose payload is not decoded yet.
struct Frame<'a> {
    type_number: u16,
    version: u8,
    payload: &'a [u8],
}

/// Takes the next frame from the front of `rest`. Returns `None` if the bytes end inside it.
fn take_frame<'a>(rest: &mut &'a [u8]) -> Option<Frame<'a>> {
    let type_number = rest.try_get_u16().ok()?;
    let version = rest.try_get_u8().ok()?;
    let length = rest.try_get_u32().ok()? as usize;
    Some(Frame { type_number, version, payload: rest.split_off(..length)? })
}

/// Decodes a record, and refuses one that needs a newer release. `position` is its byte position, for errors.
fn decode_frame(frame: &Frame<'_>, position: usize) -> Result<Record, CodecError> {
    let Frame { type_number, version, payload } = *frame;
    let name = type_name_of(type_number).unwrap_or("of an unknown kind");
    if !record_type::ALL.contains(&type_number) {
        return Err(CodecError::UnknownType { number: type_number, name, position });
    }

    let is_finalizing = type_number == record_type::FEATURE_LEVEL && version == FINALIZING_VERSION;
    if version != VERSION && !is_finalizing {
        return Err(CodecError::NewerVersion { name, version, position });
    }

    let record = decode_payload(type_number, payload).ok_or(CodecError::Damaged { name, position })?;
    if let Record::FeatureLevel { name: feature, level } = &record
        && feature == MINIKAFKA_VERSION
        && *level > MAX_LEVEL
    {
        return Err(CodecError::NewerLevel(NodeTooOld { max_level: MAX_LEVEL, finalized: *level }));
    }
    Ok(record)
}

/// Reads the fields that [`payload`] wrote. Returns `None` if the bytes are not a record of this type.
fn decode_payload(type_number: u16, payload: &[u8]) -> Option<Record> {
    Some(match type_number {
        record_type::REGISTER_BROKER => Record::RegisterBroker(decode_exact(payload)?),
        record_type::BROKER_CHANGE => Record::BrokerChange(decode_exact(payload)?),
        record_type::UNREGISTER_BROKER => {
            let (broker, epoch) = decode_exact(payload)?;
            Record::UnregisterBroker { broker, epoch }
        }
        record_type::FORMER_DIRECTORIES => {
            let (broker, directories) = decode_exact(payload)?;
            Record::FormerDirectories { broker, directories }
        }
        record_type::BROKER_DIRECTORY => {
            let (broker, directory) = decode_exact(payload)?;
            Record::BrokerDirectory { broker, directory }
        }

        record_type::TOPIC => {
            let (id, name) = decode_exact(payload)?;
            Record::Topic { id, name }
        }
        record_type::REMOVE_TOPIC => Record::RemoveTopic { id: decode_exact(payload)? },
        record_type::PARTITION => {
            let (at, state) = decode_exact(payload)?;
            Record::Partition { at, state }
        }
        record_type::PARTITION_CHANGE => Record::PartitionChange(decode_exact(payload)?),
        record_type::DISPLACEMENT => {
            let (at, displacement) = decode_exact(payload)?;
            Record::Displacement { at, displacement }
        }
        record_type::CLEAR_ELR => Record::ClearElr { topic: decode_exact(payload)? },

        record_type::CONFIG => {
            let (resource, key, value) = decode_exact(payload)?;
            Record::Config { resource, key, value }
        }
        record_type::FEATURE_LEVEL => {
            let (name, level) = decode_exact(payload)?;
            Record::FeatureLevel { name, level }
        }
        record_type::PRODUCER_IDS => {
            let (broker, epoch, next) = decode_exact(payload)?;
            Record::ProducerIds { broker, epoch, next }
        }
        record_type::FOUNDING => Record::Founding(decode_exact(payload)?),
        record_type::NO_OP if payload.is_empty() => Record::NoOp,

        record_type::CLIENT_QUOTA => {
            let (entity, kind, value) = decode_exact(payload)?;
            Record::ClientQuota { entity, kind, value }
        }
        record_type::ACL => Record::Acl(decode_exact(payload)?),
        record_type::REMOVE_ACL => Record::RemoveAcl(decode_exact(payload)?),
        record_type::SCRAM_CREDENTIAL => {
            let (user, mechanism, credential) = decode_exact(payload)?;
            Record::ScramCredential { user, mechanism, credential }
        }
        record_type::REMOVE_SCRAM_CREDENTIAL => {
            let (user, mechanism) = decode_exact(payload)?;
            Record::RemoveScramCredential { user, mechanism }
        }

        _ => return None,
    })
}

/// Decodes a value that fills the payload. Returns `None` if it is malformed or bytes are left over.
fn decode_exact<T: DeserializeOwned>(payload: &[u8]) -> Option<T> {
    let (value, rest) = postcard::take_from_bytes(payload).ok()?;
    rest.is_empty().then_some(value)
}

#[cfg(test)]
mod tests {
    use minikafka_model::TopicId;

    use super::*;
    use crate::record::ConfigResource;

    /// The position of the version in an encoded record.
    const VERSION_BYTE: usize = 2;

    #[test]
    fn an_unknown_type_is_named() {
        let mut bytes = BytesMut::new();
        bytes.put_u16(10);
        bytes.put_u8(1);
        bytes.put_u32(0);
        let error = decode_records(&bytes.freeze()).unwrap_err();
        assert!(error.to_string().contains("DelegationTokenRecord (type 10)"), "{error}");
        let error = decode_records(&Bytes::from_static(&[9, 9, 1, 0, 0, 0, 0])).unwrap_err();
        assert!(error.to_string().contains("type 2313"), "{error}");
    }

    #[test]
    fn a_finalized_level_stops_every_release_that_lacks_it() {
        let encode = |name: &str, level| encode_records(&[Record::FeatureLevel { name: name.into(), level }]);
        let mut stored_earlier = encode(MINIKAFKA_VERSION, 3).to_vec();
        stored_earlier[VERSION_BYTE] = FINALIZING_VERSION;
        assert!(decode_records(&stored_earlier.into()).is_ok());
        assert!(decode_records(&encode(MINIKAFKA_VERSION, MAX_LEVEL)).is_ok());
        let newer = decode_records(&encode(MINIKAFKA_VERSION, MAX_LEVEL + 1));
        assert!(matches!(newer, Err(CodecError::NewerLevel(_))), "{newer:?}");
    }

    #[test]
    fn a_record_above_the_write_limit_is_readable() {
        let resource = ConfigResource::ClusterDefault;
        let value = Some("x".repeat(MAX_RECORD_BYTES + 1));
        let records = [Record::Config { resource, key: "key".into(), value }];
        let bytes = encode_records(&records);
        assert_eq!(bytes.len(), encoded_len(&records[0]));
        assert!(decode_records(&bytes).is_ok_and(|decoded| decoded == records));
    }

    #[test]
    fn a_newer_version_and_cut_bytes_are_refused() {
        let good = encode_records(&[Record::RemoveTopic { id: TopicId(minikafka_model::Uuid(7)) }]);
        assert_eq!(decode_records(&good).unwrap().len(), 1);
        for cut in 1..good.len() {
            assert_eq!(
                decode_records(&good.slice(..cut)).unwrap_err(),
                CodecError::Truncated { position: 0 },
                "cut at {cut}"
            );
        }

        let mut newer = good.to_vec();
        newer[VERSION_BYTE] = VERSION + 1;
        assert!(matches!(decode_records(&newer.into()), Err(CodecError::NewerVersion { .. })));

        let mut longer = good.to_vec();
        longer.push(0);
        longer[HEADER_BYTES - 1] += 1; // The lowest byte of the length.
        assert!(matches!(decode_records(&longer.into()), Err(CodecError::Damaged { .. })));
    }
}
