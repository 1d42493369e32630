//! Refuses a new topic whose directories would collide with another topic's on a case-insensitive disk.
//!
//! On a disk that ignores letter case, as a Mac's does, `Orders-0` and `orders-0` are one directory.
//! Brokers report such a disk in their heartbeats. On other disks, both topics are allowed, as in Kafka.

use std::collections::{BTreeMap, BTreeSet};

use minikafka_metadata::{Image, PartitionState};
use minikafka_model::{BrokerId, ErrorCode};

use crate::response::Refusal;
use crate::topic_name::METADATA_TOPIC;

/// What one CreateTopics request needs to find names that differ only in letter case.
#[derive(Debug, Default)]
pub(crate) struct LetterCase {
    /// The brokers whose disk ignores letter case.
    brokers: BTreeSet<BrokerId>,
    /// The topic names, keyed by their lower-case form. Empty if `brokers` is empty.
    names: BTreeMap<String, String>,
}

impl LetterCase {
    /// Indexes the existing topic names. `brokers` are those whose disk ignores letter case. If there are
    /// none, no index is needed.
    pub(crate) fn new(brokers: BTreeSet<BrokerId>, image: &Image) -> LetterCase {
        if brokers.is_empty() {
            return LetterCase::default();
        }
        let names = image.topics_by_name().map(|topic| &*topic.name).chain([METADATA_TOPIC]);
        LetterCase {
            brokers,
            names: names.map(|name| (name.to_ascii_lowercase(), name.to_owned())).collect(),
        }
    }

    /// Refuses a new topic whose name differs from another's only in letter case, and otherwise reserves the
    /// name for the rest of the request. It does neither if no replica is on a disk that ignores case.
    pub(crate) fn check_and_reserve(
        &mut self,
        name: &str,
        partitions: &[PartitionState],
    ) -> Result<(), Refusal> {
        let LetterCase { brokers, names } = self;
        let mut replicas = partitions.iter().flat_map(|state| &state.replicas);
        let Some(broker) = replicas.find(|id| brokers.contains(id)) else { return Ok(()) };

        let first = names.entry(name.to_ascii_lowercase()).or_insert_with(|| name.to_owned());
        if first == name {
            return Ok(());
        }
        Err(Refusal::new(
            ErrorCode::InvalidTopicException,
            format!(
                "Topic '{name}' collides with existing topic: {first}. The disk of broker {broker} ignores letter \
                 case, so both would have the same directories. Choose another name, or delete that topic."
            ),
        ))
    }
}
