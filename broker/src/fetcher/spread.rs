//! Strategies for choosing a partition's fetcher thread. Each *source*, a leader that this broker fetches
//! from, has its own threads.

use std::collections::BTreeMap;

use minikafka_model::BrokerId;

/// Caps `num.replica.fetchers`, the number of threads for one source. Each thread uses file descriptors.
pub(crate) const MAX_THREADS: usize = 256;

/// Returns the thread with the fewest partitions. The lowest index wins a tie. `counts` maps the index of
/// each running thread to its number of partitions.
pub(crate) fn fewest(threads: usize, counts: &BTreeMap<usize, usize>) -> usize {
    (0..threads).min_by_key(|index| counts.get(index).copied().unwrap_or(0)).unwrap_or(0)
}

/// Assigns each source's partitions to its threads in turn. If the partitions arrive sorted by topic, this
/// spreads every topic. Balancing only the counts could put the one busy topic on a single thread.
pub(crate) struct RoundRobin {
    threads: usize,
    /// How many partitions of each source have been assigned.
    dealt: BTreeMap<BrokerId, usize>,
}

impl RoundRobin {
    pub(crate) fn new(threads: usize) -> RoundRobin {
        RoundRobin { threads, dealt: BTreeMap::new() }
    }

    /// Returns the thread index for the source's next partition.
    pub(crate) fn next(&mut self, source: BrokerId) -> usize {
        let dealt = self.dealt.entry(source).or_default();
        let index = *dealt % self.threads;
        *dealt += 1;
        index
    }
}

/// Kafka's strategy: 31 times the topic's Java hash code plus the partition, modulo the thread count. It can
/// leave threads idle: a source that leads every second partition uses only two of four threads.
pub(crate) fn kafka(topic: &str, partition: i32, threads: usize) -> usize {
    let hash =
        topic.encode_utf16().fold(0i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)));
    let mixed = hash.wrapping_mul(31).wrapping_add(partition);
    // Kafka's `abs` maps `i32::MIN` to 0.
    let positive = mixed.checked_abs().unwrap_or(0);
    usize::try_from(positive).unwrap_or(0) % threads.max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_even_spread_leaves_no_thread_empty() {
        let mut counts = BTreeMap::new();
        for _ in 0..8 {
            *counts.entry(fewest(3, &counts)).or_default() += 1;
        }
        assert_eq!(counts, BTreeMap::from([(0, 3), (1, 3), (2, 2)]));
    }

    #[test]
    fn alternating_leaders_use_all_threads() {
        let mut in_turn = RoundRobin::new(2);
        assert_eq!([1, 2, 1, 2, 1, 2].map(|source| in_turn.next(BrokerId(source))), [0, 0, 1, 1, 0, 0]);
    }

    #[test]
    fn kafkas_hash_can_leave_threads_empty() {
        // "test" hashes to 3556498 in Java.
        assert_eq!(kafka("test", 0, 1_000_000), 3_556_498usize * 31 % 1_000_000);
        let of_one_leader: std::collections::BTreeSet<usize> =
            (0..96).filter(|p| p % 2 == 0).map(|p| kafka("test", p, 4)).collect();
        assert_eq!(of_one_leader.len(), 2, "every second thread of four");
        assert!(kafka("\u{10ffff}x", i32::MIN, 3) < 3);
    }
}
