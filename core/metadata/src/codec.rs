//! Framing of records: type (u16), version (u8), length (u32), payload; big endian. The payload is postcard.
//! A type or version that this program does not know is an error that names it: skipping it would make this
//! node's image differ from the others'.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use minikafka_model::{BrokerEpoch, BrokerId, ProducerId, TopicId, TopicPartition};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::level::{MAX_LEVEL, MINIKAFKA_VERSION, NodeTooOld};
use crate::partition::{PartitionChange, PartitionState};
use crate::record::{BrokerChange, ConfigResource, Record, RegisterBroker, type_name_of};

/// The version of every record, with the exception below.
const VERSION: u8 = 1;
/// The version of a FeatureLevelRecord that finalizes `minikafka.version`; the payload is the same. Releases
/// up to 0.2.0 ignore an unknown feature, but stop at an unknown version. So they never open the logs of a
/// finalized cluster, even if no newer node is left to refuse them.
const FINALIZING_VERSION: u8 = 2;
const HEADER: usize = 2 + 1 + 4;
/// The longest payload that a request can add. Earlier releases wrote longer ones, so readers accept any.
pub const MAX_RECORD_BYTES: usize = 16 << 20;

/// Bytes that are not a list of records this program understands.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CodecError {
    /// A record type of a newer program, or one of Kafka's that is not kept here.
    #[error(
        "metadata record {name} (type {number}) at byte {position} is not known to this version of \
         minikafka; it was written by a newer one"
    )]
    UnknownType {
        /// The type's number.
        number: u16,
        /// Its name where Kafka has one.
        name: &'static str,
        /// The byte position of the record.
        position: usize,
    },
    /// A newer version of a known type.
    #[error("metadata {name} at byte {position} has version {version}, which needs a newer minikafka")]
    NewerVersion {
        /// The type.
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
    /// The payload is not one of its type.
    #[error("metadata {name} at byte {position} is damaged")]
    Damaged {
        /// The type.
        name: &'static str,
        /// The byte position of the record.
        position: usize,
    },
}

/// Encodes records as the payload of one log entry.
pub fn encode_records(records: &[Record]) -> Bytes {
    let mut out = BytesMut::with_capacity(records.len() * 64);
    for record in records {
        out.put_u16(record.type_number());
        out.put_u8(version_of(record));
        let payload = payload(record);
        out.put_u32(u32::try_from(payload.len()).expect("a record is far smaller than 4 GiB"));
        out.put_slice(&payload);
    }
    out.freeze()
}

/// The number of bytes that a record takes in an entry or a snapshot.
pub fn encoded_len(record: &Record) -> usize {
    HEADER + payload(record).len()
}

fn version_of(record: &Record) -> u8 {
    match record {
        Record::FeatureLevel { name, level: 1.. } if name == MINIKAFKA_VERSION => FINALIZING_VERSION,
        _ => VERSION,
    }
}

fn bytes_of(value: &impl Serialize) -> Vec<u8> {
    postcard::to_allocvec(value).expect("writing plain data to memory")
}

fn payload(record: &Record) -> Vec<u8> {
    match record {
        Record::RegisterBroker(it) => bytes_of(it),
        Record::BrokerChange(it) => bytes_of(it),
        Record::UnregisterBroker { broker, epoch } => bytes_of(&(broker, epoch)),
        Record::Topic { id, name } => bytes_of(&(id, name)),
        Record::Partition { at, state } => bytes_of(&(at, state)),
        Record::PartitionChange(it) => bytes_of(it),
        Record::RemoveTopic { id } => bytes_of(id),
        Record::Config { resource, key, value } => bytes_of(&(resource, key, value)),
        Record::FeatureLevel { name, level } => bytes_of(&(name, level)),
        Record::ProducerIds { broker, epoch, next } => bytes_of(&(broker, epoch, next)),
        Record::Founding(founding) => bytes_of(founding),
        Record::FormerDirectories { broker, directories } => bytes_of(&(broker, directories)),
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
/// An unknown type or version, or bytes that were cut or damaged. Nothing is skipped.
pub fn decode_records(bytes: &Bytes) -> Result<Vec<Record>, CodecError> {
    decode_each(bytes).collect()
}

/// Decodes one record at a time, and continues after one that it cannot decode. Only tools that print records may
/// do that. [`CodecError::Truncated`] is always the last item.
pub fn decode_each(bytes: &[u8]) -> impl Iterator<Item = Result<Record, CodecError>> {
    let mut rest = bytes;
    std::iter::from_fn(move || {
        if rest.is_empty() {
            return None;
        }
        let position = bytes.len() - rest.len();
        let Some((number, version, payload)) = take_frame(&mut rest) else {
            rest = &[];
            return Some(Err(CodecError::Truncated { position }));
        };
        Some(decode_one(number, version, payload, position))
    })
}

/// Takes the type, the version and the payload of the next record.
fn take_frame<'a>(rest: &mut &'a [u8]) -> Option<(u16, u8, &'a [u8])> {
    let number = rest.try_get_u16().ok()?;
    let version = rest.try_get_u8().ok()?;
    let length = rest.try_get_u32().ok()? as usize;
    Some((number, version, rest.split_off(..length)?))
}

fn decode_one(number: u16, version: u8, payload: &[u8], position: usize) -> Result<Record, CodecError> {
    let known = type_name_of(number);
    let name = known.unwrap_or("of an unknown kind");
    let unknown = CodecError::UnknownType { number, name, position };
    if !matches!(number, 0..=5 | 9 | 11 | 12 | 14 | 15 | 17..=20 | 22 | 28 | 1000 | 1001) {
        return Err(unknown);
    }
    if !matches!((number, version), (_, VERSION) | (12, FINALIZING_VERSION)) {
        return Err(CodecError::NewerVersion { name, version, position });
    }
    let damaged = CodecError::Damaged { name, position };
    Ok(match number {
        0 => Record::RegisterBroker(value::<RegisterBroker>(payload).ok_or(damaged)?),
        1 => {
            let (broker, epoch) = value::<(BrokerId, BrokerEpoch)>(payload).ok_or(damaged)?;
            Record::UnregisterBroker { broker, epoch }
        }
        2 => {
            let (id, name) = value::<(TopicId, String)>(payload).ok_or(damaged)?;
            Record::Topic { id, name }
        }
        3 => {
            let (at, state) = value::<(TopicPartition, PartitionState)>(payload).ok_or(damaged)?;
            Record::Partition { at, state }
        }
        4 => {
            let (resource, key, value) =
                value::<(ConfigResource, String, Option<String>)>(payload).ok_or(damaged)?;
            Record::Config { resource, key, value }
        }
        5 => Record::PartitionChange(value::<PartitionChange>(payload).ok_or(damaged)?),
        9 => Record::RemoveTopic { id: value::<TopicId>(payload).ok_or(damaged)? },
        11 => {
            let (user, mechanism, credential) = value(payload).ok_or(damaged)?;
            Record::ScramCredential { user, mechanism, credential }
        }
        12 => {
            let (name, level) = value::<(String, u16)>(payload).ok_or(damaged)?;
            if name == MINIKAFKA_VERSION && level > MAX_LEVEL {
                return Err(CodecError::NewerLevel(NodeTooOld { max_level: MAX_LEVEL, finalized: level }));
            }
            Record::FeatureLevel { name, level }
        }
        14 => {
            let (entity, kind, value) = value(payload).ok_or(damaged)?;
            Record::ClientQuota { entity, kind, value }
        }
        15 => {
            let (broker, epoch, next) =
                value::<(BrokerId, BrokerEpoch, ProducerId)>(payload).ok_or(damaged)?;
            Record::ProducerIds { broker, epoch, next }
        }
        17 => Record::BrokerChange(value::<BrokerChange>(payload).ok_or(damaged)?),
        18 => Record::Acl(value(payload).ok_or(damaged)?),
        19 => Record::RemoveAcl(value(payload).ok_or(damaged)?),
        20 if payload.is_empty() => Record::NoOp,
        20 => return Err(damaged),
        22 => {
            let (user, mechanism) = value(payload).ok_or(damaged)?;
            Record::RemoveScramCredential { user, mechanism }
        }
        28 => Record::ClearElr { topic: value::<Option<TopicId>>(payload).ok_or(damaged)? },
        1000 => Record::Founding(value(payload).ok_or(damaged)?),
        1001 => {
            let (broker, directories) = value(payload).ok_or(damaged)?;
            Record::FormerDirectories { broker, directories }
        }
        _ => return Err(unknown),
    })
}

/// A value that takes the payload to its last byte.
fn value<T: DeserializeOwned>(payload: &[u8]) -> Option<T> {
    let (value, rest) = postcard::take_from_bytes(payload).ok()?;
    rest.is_empty().then_some(value)
}

#[cfg(test)]
mod tests {
    use super::*;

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
        // Release 0.2.0 reads only version 1.
        assert_eq!(encode("transaction.version", 2)[2], 1);
        assert_eq!(encode(MINIKAFKA_VERSION, MAX_LEVEL)[2], 2);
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
        newer[2] = VERSION + 1;
        assert!(matches!(decode_records(&newer.into()), Err(CodecError::NewerVersion { .. })));
        let mut longer = good.to_vec();
        longer.push(0);
        longer[6] += 1;
        assert!(matches!(decode_records(&longer.into()), Err(CodecError::Damaged { .. })));
    }
}
