//! Encodes and decodes a snapshot of the metadata image. Its big-endian fields are the magic, the format
//! version (u16), the last entry's offset and term, the cluster id, the records, and a CRC-32 of the
//! preceding bytes.
//!
//! Records are encoded as in the log, so an unknown record type gives the same error in both.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use minikafka_model::{BrokerEpoch, BrokerId, ClusterId, MetadataOffset, ProducerId, Term, TopicPartition};

use crate::codec::{CodecError, decode_records, encode_records, encoded_len};
use crate::directory::Displacement;
use crate::error::ApplyError;
use crate::image::{Image, Position};
use crate::record::{Record, RegisterBroker};

const MAGIC: &[u8; 8] = b"mkimage\n";
/// The format version that this program writes, and the newest that it reads.
pub const SNAPSHOT_FORMAT: u16 = 1;
const CHECKSUM_BYTES: usize = 4;
/// The size of the fields before the cluster id: magic, format version, offset, term and the id's length.
const HEADER_BYTES: usize =
    MAGIC.len() + size_of::<u16>() + size_of::<i64>() + size_of::<i32>() + size_of::<u16>();

/// Why a snapshot cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotError {
    /// The bytes do not begin with the magic.
    #[error("not a metadata snapshot of minikafka")]
    NotASnapshot,
    /// The snapshot has this format version, which only a newer release reads.
    #[error("metadata snapshot has format {0}; this version of minikafka reads up to {SNAPSHOT_FORMAT}")]
    Newer(u16),
    /// The bytes are truncated or corrupt.
    #[error("metadata snapshot is damaged: its checksum does not match")]
    Damaged,
    /// A record is malformed, or has a type that this release does not know.
    #[error("metadata snapshot: {0}")]
    Record(#[from] CodecError),
    /// The snapshot's records contradict each other.
    #[error("metadata snapshot: {0}")]
    Apply(#[from] ApplyError),
}

/// Encodes an image. Equal images give equal bytes. An empty image is written with offset 0 and term 0.
pub fn encode_snapshot(image: &Image) -> Bytes {
    let at = image.position().unwrap_or(Position { offset: MetadataOffset(0), term: Term::ZERO });
    let mut records = Vec::new();
    for_each_record(image, |record| records.push(record));
    let body = encode_records(&records);

    let cluster = image.cluster().0.as_bytes();
    let mut out = BytesMut::with_capacity(HEADER_BYTES + cluster.len() + body.len() + CHECKSUM_BYTES);
    out.put_slice(MAGIC);
    out.put_u16(SNAPSHOT_FORMAT);
    out.put_i64(at.offset.0);
    out.put_i32(at.term.0);
    out.put_u16(u16::try_from(cluster.len()).expect("a cluster id is a short text"));
    out.put_slice(cluster);
    out.put_slice(&body);

    let checksum = crc32fast::hash(&out);
    out.put_u32(checksum);
    out.freeze()
}

/// The length of [`encode_snapshot`]'s result.
pub fn snapshot_len(image: &Image) -> usize {
    let mut length = HEADER_BYTES + image.cluster().0.len() + CHECKSUM_BYTES;
    for_each_record(image, |record| length += encoded_len(&record));
    length
}

/// Decodes a snapshot that [`encode_snapshot`] wrote.
///
/// # Errors
/// The bytes are truncated or corrupt, are not a snapshot, or come from a newer release.
pub fn decode_snapshot(bytes: &Bytes) -> Result<Image, SnapshotError> {
    let (cluster, position, records) = split_snapshot(bytes)?;
    let mut image = Image::empty(cluster);
    image.apply(position, &decode_records(&records)?)?;
    Ok(image)
}

/// Verifies a snapshot, and returns its cluster, its position and its encoded records.
///
/// # Errors
/// As [`decode_snapshot`], except that the records are not read.
pub fn split_snapshot(bytes: &Bytes) -> Result<(ClusterId, Position, Bytes), SnapshotError> {
    let mut rest: &[u8] = bytes.strip_prefix(MAGIC.as_slice()).ok_or(SnapshotError::NotASnapshot)?;
    if rest.len() < HEADER_BYTES - MAGIC.len() + CHECKSUM_BYTES {
        return Err(SnapshotError::Damaged);
    }

    let format = rest.get_u16();
    if format > SNAPSHOT_FORMAT {
        return Err(SnapshotError::Newer(format));
    }

    let (covered, mut checksum) = bytes.split_at(bytes.len() - CHECKSUM_BYTES);
    if crc32fast::hash(covered) != checksum.get_u32() {
        return Err(SnapshotError::Damaged);
    }

    let position = Position { offset: MetadataOffset(rest.get_i64()), term: Term(rest.get_i32()) };
    let cluster_len = usize::from(rest.get_u16());
    let cluster = rest.get(..cluster_len).and_then(|text| std::str::from_utf8(text).ok());
    let cluster = ClusterId(cluster.ok_or(SnapshotError::Damaged)?.to_owned());

    let records_start = HEADER_BYTES + cluster_len;
    if records_start > covered.len() {
        return Err(SnapshotError::Damaged);
    }
    Ok((cluster, position, bytes.slice(records_start..covered.len())))
}

/// Visits the records that rebuild this image from an empty one. A topic precedes its partitions and its
/// configs, because [`Image::apply`] refuses records about an unknown topic.
fn for_each_record(image: &Image, mut visit: impl FnMut(Record)) {
    for (name, level) in image.features() {
        visit(Record::FeatureLevel { name: name.clone(), level: *level });
    }
    if let Some(founding) = image.founding {
        visit(Record::Founding(founding));
    }

    for (broker, directories) in image.former_directories.iter() {
        visit(Record::FormerDirectories { broker: *broker, directories: directories.clone() });
    }
    for (broker, directory) in image.directories.iter() {
        visit(Record::BrokerDirectory { broker: *broker, directory: *directory });
    }
    for (id, broker) in image.brokers() {
        visit(Record::RegisterBroker(RegisterBroker {
            broker: *id,
            epoch: broker.epoch,
            incarnation: broker.incarnation,
            listeners: broker.listeners.clone(),
            rack: broker.rack.clone(),
            log_dirs: broker.log_dirs.clone(),
            fenced: broker.fenced,
            in_controlled_shutdown: broker.in_controlled_shutdown,
        }));
    }

    for (id, topic) in image.topics() {
        visit(Record::Topic { id: *id, name: topic.name.to_string() });
        for (index, state) in &topic.partitions {
            let at = TopicPartition { topic: *id, partition: *index };
            visit(Record::Partition { at, state: state.as_ref().clone() });
            if state.displacement != Displacement::default() {
                visit(Record::Displacement { at, displacement: state.displacement.clone() });
            }
        }
    }

    for (resource, values) in image.configs.iter() {
        for (key, value) in values.iter() {
            visit(Record::Config { resource: *resource, key: key.clone(), value: Some(value.clone()) });
        }
    }

    // The image does not keep which broker got the last block of ids, and `apply` ignores those fields.
    if image.next_producer_id() > ProducerId(0) {
        visit(Record::ProducerIds {
            broker: BrokerId(0),
            epoch: BrokerEpoch(0),
            next: image.next_producer_id(),
        });
    }

    for acl in image.acls().iter() {
        visit(Record::Acl(acl.clone()));
    }
    for (entity, values) in image.client_quotas().iter() {
        for (kind, value) in values {
            visit(Record::ClientQuota { entity: entity.clone(), kind: *kind, value: Some(*value) });
        }
    }
    for (user, credentials) in image.scram_users() {
        for (mechanism, credential) in credentials.clone() {
            visit(Record::ScramCredential { user: user.clone(), mechanism, credential });
        }
    }
}
