//! Limits the rate at which replicas outside the ISR copy records, as during a reassignment (KIP-73).
//!
//! [`ThrottledReplicas`] says which replicas a throttle covers, and a [`TokenBucket`] counts their bytes.
//! In-sync replicas use up the rate too, but never wait for it.
//!
//! A burst can exceed the rate by a quarter of a second's traffic. For each fetcher thread, a leader can also
//! send one extra batch, and a follower can fetch an extra `replica.fetch.max.bytes`.

use std::collections::BTreeSet;

use minikafka_model::{BrokerId, Mono, PartitionIndex};

use crate::effect::Effect;
use crate::replica::Replica;

/// Unused allowance accumulates for this long, so that late timers and round trips do not lower the rate.
const BURST_SECONDS: f64 = 0.25;
/// In-sync traffic above the rate delays the other replicas for at most this long after it ends.
const MAX_IN_SYNC_DEBT_SECONDS: f64 = 10.0;

/// Limits a byte rate. Batches cannot be split, so a transfer may overdraw the bucket and delay the next.
#[derive(Debug, Default)]
pub struct TokenBucket {
    /// Bytes per second.
    rate: f64,
    /// The bytes that may be transferred. It is negative while the bucket is overdrawn.
    balance: f64,
    /// When the balance was last refilled.
    updated: Mono,
    /// The largest batch that has exceeded its read limit at this rate.
    largest_batch: usize,
}

impl TokenBucket {
    /// Sets the rate. A change clears the balance, so that it takes effect immediately.
    pub fn set_rate(&mut self, now: Mono, bytes_per_second: u64) {
        let rate = bytes_per_second as f64;
        if rate != self.rate {
            *self = TokenBucket { rate, balance: 0.0, updated: now, largest_batch: 0 };
        }
    }

    /// The bytes that may be transferred now.
    pub fn available(&mut self, now: Mono) -> usize {
        self.refill(now);
        // The cast turns a negative balance into 0.
        self.balance.ceil() as usize
    }

    /// The limit for one read of a partition: zero if the bucket is empty, and otherwise at least the largest
    /// oversized batch so far. A partition with small batches may thus overdraw the bucket as far as one with
    /// large batches does. Otherwise the partition with small batches would get almost none of the rate.
    pub fn read_limit(&mut self, now: Mono) -> usize {
        match self.available(now) {
            0 => 0,
            available => available.max(self.largest_batch),
        }
    }

    /// Reports a batch that was read although it exceeds [`TokenBucket::read_limit`].
    pub fn record_oversized_batch(&mut self, bytes: usize) {
        self.largest_batch = self.largest_batch.max(bytes);
    }

    /// Subtracts a transfer from the balance. Transfers of in-sync replicas count too, although they do not
    /// wait for the bucket.
    pub fn record(&mut self, now: Mono, bytes: usize, in_sync: bool) {
        self.refill(now);

        let remaining = self.balance - bytes as f64;
        if in_sync {
            // In-sync traffic adds debt only up to a limit, but does not forgive a larger debt.
            let floor = self.balance.min(-self.rate * MAX_IN_SYNC_DEBT_SECONDS);
            self.balance = remaining.max(floor);
        } else {
            self.balance = remaining;
        }
    }

    /// Adds the allowance for the time since the last refill, up to the size of a burst.
    fn refill(&mut self, now: Mono) {
        let earned = self.rate * now.since(self.updated).as_secs_f64();
        self.balance = (self.balance + earned).min(self.rate * BURST_SECONDS);
        self.updated = self.updated.max(now);
    }
}

/// The value of `leader.replication.throttled.replicas` or its follower counterpart.
#[derive(Debug)]
pub struct ThrottledReplicas {
    /// Whether the value is `*`.
    all: bool,
    listed: BTreeSet<(PartitionIndex, BrokerId)>,
}

impl ThrottledReplicas {
    /// Parses `*` or a list of `partition:broker` pairs. Items that name no replica are skipped.
    pub fn parse(text: &str) -> ThrottledReplicas {
        let parse_pair = |item: &str| {
            let (partition, broker) = item.trim().split_once(':')?;
            Some((PartitionIndex(partition.parse().ok()?), BrokerId(broker.parse().ok()?)))
        };
        ThrottledReplicas {
            all: text.trim() == "*",
            listed: text.split(',').filter_map(parse_pair).collect(),
        }
    }

    /// Whether the broker's replica of the partition is throttled.
    pub fn contains(&self, partition: PartitionIndex, broker: BrokerId) -> bool {
        self.all || self.listed.contains(&(partition, broker))
    }
}

impl Replica {
    /// Whether this replica leads and the follower is in its ISR or has been proposed for it.
    pub fn is_in_sync(&self, follower: BrokerId) -> bool {
        self.as_leader().is_some_and(|(leader, _)| leader.isr.maximal_contains(follower))
    }

    /// Reports that a throttled follower's fetch did not reach the log end. The high watermark normally waits
    /// for followers that are close to joining the ISR, which would pass the throttle on to producers. It
    /// ignores this one until after its next fetch, unless it is in the ISR.
    pub fn follower_throttled(&mut self, now: Mono, follower: BrokerId, out: &mut Vec<Effect>) {
        self.run_as_leader(out, |leader, replica, out| {
            leader.throttled.insert(follower);
            leader.maybe_increment_high_watermark(replica, now, out);
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000;

    fn bucket(rate: u64) -> TokenBucket {
        let mut bucket = TokenBucket::default();
        bucket.set_rate(Mono(0), rate);
        bucket
    }

    #[test]
    fn the_rate_holds_for_any_batch_size_and_includes_in_sync_traffic() {
        for (batch, in_sync) in [(7, 0), (900, 0), (20_000, 0), (900, 60)] {
            let mut bucket = bucket(1000);
            let mut total = 0;
            for now in (0..10_000).map(|tick| Mono(tick * SECOND / 10)) {
                bucket.record(now, in_sync, true);
                total += in_sync;
                while bucket.available(now) > 0 {
                    bucket.record(now, batch, false);
                    total += batch;
                }
            }
            assert!(total.abs_diff(1_000_000) <= 20_000, "{total} bytes in batches of {batch}");
        }
    }

    #[test]
    fn a_turn_is_as_large_as_the_largest_batch() {
        let mut bucket = bucket(1000);
        assert_eq!(bucket.read_limit(Mono(SECOND)), 250);
        bucket.record(Mono(SECOND), 5000, false);
        bucket.record_oversized_batch(5000);
        assert_eq!([5, 6].map(|seconds| bucket.read_limit(Mono(seconds * SECOND))), [0, 5000]);
        bucket.set_rate(Mono(6 * SECOND), 2000);
        assert_eq!(bucket.read_limit(Mono(7 * SECOND)), 500, "a new rate forgets it");
    }

    #[test]
    fn credit_and_in_sync_debt_are_bounded() {
        assert_eq!(bucket(0).available(Mono(100 * SECOND)), 0);
        let mut bucket = bucket(1000);
        assert_eq!(bucket.available(Mono(100 * SECOND)), 250);
        bucket.record(Mono(100 * SECOND), 1 << 30, true);
        assert_eq!(bucket.available(Mono(109 * SECOND)), 0);
        assert_eq!(bucket.available(Mono(111 * SECOND)), 250);
    }

    #[test]
    fn only_a_different_rate_clears_the_debt() {
        let mut bucket = bucket(1);
        bucket.record(Mono(0), 1 << 20, false);
        bucket.set_rate(Mono(0), 1);
        assert_eq!(bucket.available(Mono(SECOND)), 0);
        bucket.set_rate(Mono(SECOND), 4);
        assert_eq!(bucket.available(Mono(2 * SECOND)), 1);
    }

    #[test]
    fn lists_name_a_partition_and_then_a_broker() {
        for (text, expected) in [("*", true), ("0:1, 2:3", true), ("3:2,2:4294967295", false), ("", false)] {
            assert_eq!(ThrottledReplicas::parse(text).contains(PartitionIndex(2), BrokerId(3)), expected);
        }
    }
}
