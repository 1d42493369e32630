//! Converts between the raw ids, offsets and sentinels of `minikafka.replica.v1` and typed values.

use bytes::Bytes;
use minikafka_model::{
    BrokerEpoch, BrokerId, ClusterId, DirectoryId, LeaderEpoch, Offset, PartitionIndex, TopicId,
    TopicPartition, Uuid,
};

use crate::replica::{Diverging, FetchPartition, Hello, PartitionData, PartitionKey};

/// Why a message between brokers is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Malformed {
    /// An id is not sixteen bytes long.
    #[error("{field} has {len} bytes, expected 16")]
    Id {
        field: &'static str,
        /// The actual length in bytes.
        len: usize,
    },
    /// An offset or a partition index is negative.
    #[error("{field} must not be negative, got {value}")]
    Negative { field: &'static str, value: i64 },
    /// A required field is absent.
    #[error("{0} is missing")]
    Missing(&'static str),
}

fn to_uuid(bytes: &[u8], field: &'static str) -> Result<Uuid, Malformed> {
    let bytes = <[u8; 16]>::try_from(bytes).map_err(|_| Malformed::Id { field, len: bytes.len() })?;
    Ok(Uuid::from_bytes(bytes))
}

fn encode_uuid(uuid: Uuid) -> Bytes {
    Bytes::copy_from_slice(&uuid.to_bytes())
}

/// Validates an offset. `field` names it in the error.
fn parse_offset(value: i64, field: &'static str) -> Result<Offset, Malformed> {
    if value < 0 { Err(Malformed::Negative { field, value }) } else { Ok(Offset(value)) }
}

/// Validates a topic id and a partition index.
fn parse_topic_partition(topic: &[u8], partition: i32) -> Result<TopicPartition, Malformed> {
    if partition < 0 {
        return Err(Malformed::Negative { field: "partition", value: i64::from(partition) });
    }
    Ok(TopicPartition { topic: TopicId(to_uuid(topic, "topic_id")?), partition: PartitionIndex(partition) })
}

/// The identity of the broker that opens a fetch stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerBroker {
    /// The cluster it belongs to.
    pub cluster: ClusterId,
    pub broker: BrokerId,
    /// Its log directory.
    pub directory: DirectoryId,
    /// The epoch of its registration.
    pub broker_epoch: BrokerEpoch,
    /// The broker's [`PROTOCOL_LEVEL`](crate::PROTOCOL_LEVEL).
    pub protocol_level: u32,
    /// The index of the follower's fetcher thread.
    pub fetcher: u32,
}

impl From<&PeerBroker> for Hello {
    fn from(peer: &PeerBroker) -> Hello {
        Hello {
            cluster_id: peer.cluster.0.clone(),
            broker_id: peer.broker.0,
            directory_id: encode_uuid(peer.directory.0),
            protocol_level: peer.protocol_level,
            broker_epoch: peer.broker_epoch.0,
            fetcher_id: peer.fetcher,
            release: crate::RELEASE.to_owned(),
        }
    }
}

impl TryFrom<&Hello> for PeerBroker {
    type Error = Malformed;

    fn try_from(hello: &Hello) -> Result<PeerBroker, Malformed> {
        Ok(PeerBroker {
            cluster: ClusterId(hello.cluster_id.clone()),
            broker: BrokerId(hello.broker_id),
            directory: DirectoryId(to_uuid(&hello.directory_id, "directory_id")?),
            broker_epoch: BrokerEpoch(hello.broker_epoch),
            protocol_level: hello.protocol_level,
            fetcher: hello.fetcher_id,
        })
    }
}

/// A follower's fetch request for one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PartitionFetch {
    pub partition: TopicPartition,
    /// The leader epoch the follower is in.
    pub leader_epoch: LeaderEpoch,
    /// The fetch offset, which is the follower's log end offset.
    pub position: Offset,
    /// The epoch of the last batch before that position; none if its log is empty.
    pub last_epoch: Option<LeaderEpoch>,
    /// The follower's log start offset.
    pub log_start: Offset,
    /// Present while the follower repairs a damaged log. The follower sets the old log aside and fetches the
    /// records again. The pair is the epoch of the last committed record in the old log, and the offset after
    /// that record.
    pub set_aside: Option<(LeaderEpoch, Offset)>,
    /// The leader copies this number into its response, so that the follower can recognise and drop a
    /// response to an outdated request, which has an older generation.
    pub generation: u64,
}

impl From<&PartitionFetch> for FetchPartition {
    fn from(fetch: &PartitionFetch) -> FetchPartition {
        FetchPartition {
            topic_id: encode_uuid(fetch.partition.topic.0),
            partition: fetch.partition.partition.0,
            current_leader_epoch: fetch.leader_epoch.0,
            fetch_offset: fetch.position.0,
            last_fetched_epoch: fetch.last_epoch.map(|epoch| epoch.0),
            acknowledged: fetch.position.0,
            log_start_offset: fetch.log_start.0,
            set_aside_epoch: fetch.set_aside.map(|(epoch, _)| epoch.0),
            set_aside_end_offset: fetch.set_aside.map_or(0, |(_, end)| end.0),
            generation: fetch.generation,
            cannot_append: false,
            is_new_log: false,
        }
    }
}

impl TryFrom<&FetchPartition> for PartitionFetch {
    type Error = Malformed;

    fn try_from(fetch: &FetchPartition) -> Result<PartitionFetch, Malformed> {
        let set_aside_end = parse_offset(fetch.set_aside_end_offset, "set_aside_end_offset")?;
        Ok(PartitionFetch {
            set_aside: fetch.set_aside_epoch.map(|epoch| (LeaderEpoch(epoch), set_aside_end)),
            partition: parse_topic_partition(&fetch.topic_id, fetch.partition)?,
            leader_epoch: LeaderEpoch(fetch.current_leader_epoch),
            position: parse_offset(fetch.fetch_offset, "fetch_offset")?,
            last_epoch: fetch.last_fetched_epoch.map(LeaderEpoch),
            log_start: parse_offset(fetch.log_start_offset, "log_start_offset")?,
            generation: fetch.generation,
        })
    }
}

impl From<TopicPartition> for PartitionKey {
    fn from(partition: TopicPartition) -> PartitionKey {
        PartitionKey { topic_id: encode_uuid(partition.topic.0), partition: partition.partition.0 }
    }
}

impl TryFrom<&PartitionKey> for TopicPartition {
    type Error = Malformed;

    fn try_from(key: &PartitionKey) -> Result<TopicPartition, Malformed> {
        parse_topic_partition(&key.topic_id, key.partition)
    }
}

impl PartitionData {
    /// The partition that this response is for.
    ///
    /// # Errors
    /// The topic id is not 16 bytes long, or the partition index is negative.
    pub fn key(&self) -> Result<TopicPartition, Malformed> {
        parse_topic_partition(&self.topic_id, self.partition)
    }

    /// Creates an empty response for `partition`. `generation` is copied from the [`PartitionFetch`].
    pub fn about(partition: TopicPartition, generation: u64) -> PartitionData {
        PartitionData {
            topic_id: encode_uuid(partition.topic.0),
            partition: partition.partition.0,
            generation,
            ..PartitionData::default()
        }
    }

    /// The diverging epoch, if any: the leader's largest epoch not above the requested one, with its end
    /// offset.
    ///
    /// # Errors
    /// The epoch is missing, or the end offset is negative.
    pub fn divergence(&self) -> Result<Option<(LeaderEpoch, Offset)>, Malformed> {
        match &self.diverging {
            None => Ok(None),
            Some(Diverging { epoch, end_offset }) => {
                let epoch = epoch.map(LeaderEpoch).ok_or(Malformed::Missing("diverging.epoch"))?;
                Ok(Some((epoch, parse_offset(*end_offset, "diverging.end_offset")?)))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_directions_agree_and_nonsense_is_named() {
        let partition = TopicPartition { topic: TopicId(Uuid(77)), partition: PartitionIndex(3) };
        let fetch = PartitionFetch {
            partition,
            leader_epoch: LeaderEpoch(4),
            position: Offset(100),
            last_epoch: None,
            set_aside: Some((LeaderEpoch(2), Offset(40))),
            log_start: Offset(2),
            generation: 9,
        };
        let mut message = FetchPartition::from(&fetch);
        assert_eq!(PartitionFetch::try_from(&message), Ok(fetch));
        message.fetch_offset = -1;
        assert_eq!(
            PartitionFetch::try_from(&message),
            Err(Malformed::Negative { field: "fetch_offset", value: -1 })
        );
        message.topic_id = Bytes::from_static(b"short");
        assert_eq!(PartitionFetch::try_from(&message), Err(Malformed::Id { field: "topic_id", len: 5 }));
        assert_eq!(TopicPartition::try_from(&PartitionKey::from(partition)), Ok(partition));
        let peer = PeerBroker {
            cluster: ClusterId("c".to_owned()),
            broker: BrokerId(2),
            directory: DirectoryId(Uuid(5)),
            broker_epoch: BrokerEpoch(8),
            protocol_level: 1,
            fetcher: 0,
        };
        assert_eq!(PeerBroker::try_from(&Hello::from(&peer)), Ok(peer));
    }
}
