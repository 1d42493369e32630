//! Chooses partitions: by a hash of the key, or with the sticky partitioner.

use std::collections::BTreeMap;

use minikafka_model::PartitionIndex;
use minikafka_model::batch::HEADER_BYTES;

use crate::config::Partitioner;
use crate::metadata::TopicView;

const MURMUR_SEED: u32 = 0x9747_b28c;
const MURMUR_MULTIPLIER: u32 = 0x5bd1_e995;
const MURMUR_SHIFT: u32 = 24;

const FNV_OFFSET_BASIS: u32 = 0x811c_9dc5;
const FNV_PRIME: u32 = 0x0100_0193;

/// The 32-bit murmur2 hash with Kafka's seed, which the Java client applies to keys.
pub fn murmur2(data: &[u8]) -> i32 {
    // Lengths beyond 4 GiB do not fit a record.
    let mut hash = MURMUR_SEED ^ (data.len() as u32);

    let (words, tail) = data.as_chunks::<4>();
    for word in words {
        let mut mixed = u32::from_le_bytes(*word).wrapping_mul(MURMUR_MULTIPLIER);
        mixed ^= mixed >> MURMUR_SHIFT;
        hash = hash.wrapping_mul(MURMUR_MULTIPLIER) ^ mixed.wrapping_mul(MURMUR_MULTIPLIER);
    }
    if !tail.is_empty() {
        for (i, byte) in tail.iter().enumerate() {
            hash ^= u32::from(*byte) << (8 * i);
        }
        hash = hash.wrapping_mul(MURMUR_MULTIPLIER);
    }

    hash ^= hash >> 13;
    hash = hash.wrapping_mul(MURMUR_MULTIPLIER);
    hash ^= hash >> 15;
    hash.cast_signed()
}

/// Returns the default partitioner's choice for a key, given the number of partitions.
pub fn partition_of_key(key: &[u8], partitions: i32) -> PartitionIndex {
    // The Java client clears the sign bit, which differs from taking the absolute value.
    let hash = murmur2(key) & i32::MAX;
    PartitionIndex(hash % partitions.max(1))
}

/// The 32-bit FNV-1a hash. librdkafka follows Sarama in taking it as signed and dropping the sign.
fn fnv1a(data: &[u8]) -> u32 {
    let mut hash = FNV_OFFSET_BASIS;
    for byte in data {
        hash = (hash ^ u32::from(*byte)).wrapping_mul(FNV_PRIME);
    }
    hash.cast_signed().unsigned_abs()
}

impl Partitioner {
    /// Returns the partition of a key, or `None` if the record may go to any. The variants that end in
    /// `Random` return `None` for a missing key, and the others hash it as an empty one.
    pub(super) fn choose(self, key: Option<&[u8]>, partitions: i32) -> Option<PartitionIndex> {
        let of_hash = |hash: u32| PartitionIndex((hash % partitions.max(1).cast_unsigned()).cast_signed());
        Some(match self {
            Partitioner::Random => return None,
            Partitioner::Consistent => of_hash(crc32fast::hash(key.unwrap_or_default())),
            // Only this partitioner treats an empty key as a missing key.
            Partitioner::ConsistentRandom => of_hash(crc32fast::hash(key.filter(|key| !key.is_empty())?)),
            Partitioner::Murmur2 => partition_of_key(key.unwrap_or_default(), partitions),
            Partitioner::Murmur2Random => partition_of_key(key?, partitions),
            Partitioner::Fnv1a => of_hash(fnv1a(key.unwrap_or_default())),
            Partitioner::Fnv1aRandom => of_hash(fnv1a(key?)),
        })
    }
}

/// Sends keyless records to one partition until it has received about one batch (KIP-794). It switches only
/// between batches, so that no nearly empty batch is left behind.
#[derive(Debug, Default)]
pub(crate) struct Sticky {
    /// The current partition of each topic.
    chosen: BTreeMap<String, Chosen>,
}

/// The partition that currently gets a topic's keyless records.
#[derive(Debug)]
struct Chosen {
    partition: PartitionIndex,
    /// The size of the records that it has received since it was chosen.
    bytes: usize,
}

/// The unsent batches of a partition.
#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct Backlog {
    /// Whether an open batch has space for the record.
    pub(crate) open: bool,
    /// The number of closed batches.
    pub(crate) closed: usize,
}

impl Sticky {
    /// Forgets the current partition of idle topics.
    pub(crate) fn forget(&mut self, is_idle: impl Fn(&str) -> bool) {
        self.chosen.retain(|topic, _| !is_idle(topic));
    }

    /// Chooses the partition for a record. `draw` returns a random number below its argument.
    pub(crate) fn choose(
        &mut self,
        topic: &TopicView,
        size: usize,
        batch_size: usize,
        backlog: impl Fn(PartitionIndex) -> Backlog,
        mut draw: impl FnMut(usize) -> usize,
    ) -> PartitionIndex {
        if let Some(current) = self.chosen.get_mut(&topic.name) {
            let is_within_one_batch = current.bytes + size + HEADER_BYTES <= batch_size;
            let has_space = is_within_one_batch || backlog(current.partition).open;
            if has_space && has_leader(topic, current.partition) {
                current.bytes += size;
                return current.partition;
            }
        }

        // Draw two partitions and take the shorter queue. That keeps one slow partition from taking the whole
        // buffer.
        let first = random_partition(topic, &mut draw);
        let second = random_partition(topic, &mut draw);
        let partition = if backlog(first).closed <= backlog(second).closed { first } else { second };

        let chosen = Chosen { partition, bytes: size };
        if let Some(current) = self.chosen.get_mut(&topic.name) {
            *current = chosen;
        } else {
            self.chosen.insert(topic.name.clone(), chosen);
        }
        partition
    }
}

/// Draws a partition that has a leader, or any partition if none has one.
fn random_partition(topic: &TopicView, draw: &mut impl FnMut(usize) -> usize) -> PartitionIndex {
    let drawn = draw(topic.partitions.len().max(1));
    let any = PartitionIndex(i32::try_from(drawn).unwrap_or(0));
    if has_leader(topic, any) {
        return any;
    }

    let available: Vec<PartitionIndex> =
        topic.partitions.keys().copied().filter(|index| has_leader(topic, *index)).collect();
    let drawn = draw(available.len().max(1));
    available.get(drawn).copied().unwrap_or(any)
}

fn has_leader(topic: &TopicView, index: PartitionIndex) -> bool {
    topic.partitions.get(&index).is_some_and(|partition| partition.leader.is_some())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::ClusterView;
    use crate::metadata::test_view;

    /// The vectors of the Java client's own test of murmur2.
    #[test]
    fn the_java_clients_hash() {
        for (text, hash) in [
            ("21", -973_932_308),
            ("foobar", -790_332_482),
            ("a-little-bit-long-string", -985_981_536),
            ("a-little-bit-longer-string", -1_486_304_829),
            ("lkjh234lh9fiuh90y23oiuhsafujhadof229phr9h19h89h8", -58_897_971),
        ] {
            assert_eq!(murmur2(text.as_bytes()), hash, "{text}");
        }
        assert_eq!(murmur2(b"abc"), 479_470_107);
    }

    #[test]
    fn negative_hashes_still_name_a_partition() {
        for key in ["21", "foobar", "", "x"] {
            assert!((0..6).contains(&partition_of_key(key.as_bytes(), 6).0));
        }
    }

    fn topic(view: &ClusterView) -> &TopicView {
        view.topic("t").expect("there")
    }

    fn idle(_: PartitionIndex) -> Backlog {
        Backlog::default()
    }

    #[test]
    fn an_open_batch_is_filled_before_switching_to_the_shorter_queue() {
        let view = test_view(&[(1, 0), (2, 0), (3, 0)]);
        let mut sticky = Sticky::default();
        sticky.choose(topic(&view), 150, 200, idle, |_| 0);
        let open = |_| Backlog { open: true, closed: 0 };
        assert_eq!(sticky.choose(topic(&view), 150, 200, open, |_| 1), PartitionIndex(0));
        let first_is_slow =
            |index: PartitionIndex| Backlog { open: false, closed: usize::from(index.0 == 0) };
        for mut draws in [vec![0, 2], vec![2, 0]] {
            let chosen = sticky.choose(topic(&view), 150, 200, first_is_slow, |_| draws.remove(0));
            assert_eq!(chosen, PartitionIndex(2));
        }
    }

    #[test]
    fn a_partition_is_kept_for_a_batch() {
        let view = test_view(&[(1, 0), (2, 0), (3, 0)]);
        let mut sticky = Sticky::default();
        let first = sticky.choose(topic(&view), 60, 200, idle, |_| 1);
        assert_eq!(first, PartitionIndex(1));
        assert_eq!(sticky.choose(topic(&view), 60, 200, idle, |_| 2), first, "60 bytes are not a batch yet");
        assert_eq!(sticky.choose(topic(&view), 60, 200, idle, |_| 2), PartitionIndex(2));
    }

    #[test]
    fn partitions_without_a_leader_are_left_out() {
        let view = test_view(&[(-1, 0), (2, 0), (-1, 0)]);
        let mut sticky = Sticky::default();
        assert_eq!(sticky.choose(topic(&view), 1, 200, idle, |n| n - 1), PartitionIndex(1));
        let lost = test_view(&[(1, 0), (-1, 1), (-1, 0)]);
        assert_eq!(sticky.choose(topic(&lost), 1, 200, idle, |_| 0), PartitionIndex(0), "its leader is gone");
    }
}
