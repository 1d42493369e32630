//! Chooses partitions: by a hash of the key, or with the sticky partitioner.

use std::collections::BTreeMap;

use minikafka_model::PartitionIndex;
use minikafka_model::batch::HEADER_BYTES;

use crate::config::Partitioner;
use crate::metadata::TopicView;

const SEED: u32 = 0x9747_b28c;
const M: u32 = 0x5bd1_e995;
const R: u32 = 24;

/// The 32-bit murmur2 hash with Kafka's seed, which the Java client applies to keys.
pub fn murmur2(data: &[u8]) -> i32 {
    // Lengths beyond 4 GiB do not fit a record.
    let mut hash = SEED ^ (data.len() as u32);
    let (words, tail) = data.as_chunks::<4>();
    for word in words {
        let mut k = u32::from_le_bytes(*word).wrapping_mul(M);
        k ^= k >> R;
        hash = hash.wrapping_mul(M) ^ k.wrapping_mul(M);
    }
    if !tail.is_empty() {
        for (i, byte) in tail.iter().enumerate() {
            hash ^= u32::from(*byte) << (8 * i);
        }
        hash = hash.wrapping_mul(M);
    }
    hash ^= hash >> 13;
    hash = hash.wrapping_mul(M);
    hash ^= hash >> 15;
    hash.cast_signed()
}

/// Returns the default partitioner's choice for a key, given the number of partitions.
pub fn partition_of_key(key: &[u8], partitions: i32) -> PartitionIndex {
    PartitionIndex((murmur2(key) & i32::MAX) % partitions.max(1))
}

/// The 32-bit FNV-1a hash. librdkafka follows Sarama in taking it as signed and dropping the sign.
fn fnv1a(data: &[u8]) -> u32 {
    let hash =
        data.iter().fold(0x811c_9dc5_u32, |hash, byte| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193));
    hash.cast_signed().unsigned_abs()
}

impl Partitioner {
    /// Returns the partition of a key, or `None` if the record may go to any.
    pub(super) fn choose(self, key: Option<&[u8]>, partitions: i32) -> Option<PartitionIndex> {
        let of_hash = |hash: u32| PartitionIndex((hash % partitions.max(1).cast_unsigned()).cast_signed());
        Some(match self {
            Partitioner::Random => return None,
            Partitioner::Consistent => of_hash(crc32fast::hash(key.unwrap_or_default())),
            // Only this one treats an empty key as a missing one.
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
    chosen: BTreeMap<String, Chosen>,
}

#[derive(Debug)]
struct Chosen {
    partition: PartitionIndex,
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
    /// Chooses the partition for a record. `draw` returns a random number below its argument.
    pub(crate) fn choose(
        &mut self,
        topic: &TopicView,
        size: usize,
        batch_size: usize,
        backlog: impl Fn(PartitionIndex) -> Backlog,
        mut draw: impl FnMut(usize) -> usize,
    ) -> PartitionIndex {
        let is_led =
            |index: &PartitionIndex| topic.partitions.get(index).is_some_and(|it| it.leader.is_some());
        if let Some(kept) = self.chosen.get_mut(&topic.name)
            && (kept.bytes + size + HEADER_BYTES <= batch_size || backlog(kept.partition).open)
            && is_led(&kept.partition)
        {
            kept.bytes += size;
            return kept.partition;
        }
        let mut candidate = || {
            let any = PartitionIndex(i32::try_from(draw(topic.partitions.len().max(1))).unwrap_or(0));
            if is_led(&any) {
                return any;
            }
            let led: Vec<PartitionIndex> = topic.partitions.keys().copied().filter(is_led).collect();
            led.get(draw(led.len().max(1))).copied().unwrap_or(any)
        };
        // Preferring the shorter of two queues keeps one slow partition from taking the whole buffer.
        let partition = std::cmp::min_by_key(candidate(), candidate(), |index| backlog(*index).closed);
        let chosen = Chosen { partition, bytes: size };
        match self.chosen.get_mut(&topic.name) {
            Some(known) => *known = chosen,
            None => drop(self.chosen.insert(topic.name.clone(), chosen)),
        }
        partition
    }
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
