//! A compact latency histogram with a relative error below one percent.

use std::time::Duration;

/// Buckets per power of two.
const BUCKETS: u64 = 128;
const BUCKET_BITS: u32 = BUCKETS.ilog2();

/// A histogram of latencies in nanoseconds.
#[derive(Debug, Clone, Default)]
pub struct Latencies {
    counts: Vec<u64>,
    seen: u64,
    sum: u128,
    max: u64,
}

impl Latencies {
    pub(crate) fn add(&mut self, latency: Duration) {
        self.add_many(latency, 1);
    }

    pub(crate) fn add_many(&mut self, latency: Duration, count: u64) {
        let nanos = u64::try_from(latency.as_nanos()).unwrap_or(u64::MAX);
        let bucket = bucket_of(nanos);
        if self.counts.len() <= bucket {
            self.counts.resize(bucket + 1, 0);
        }
        self.counts[bucket] += count;
        self.seen += count;
        self.sum += u128::from(nanos) * u128::from(count);
        self.max = self.max.max(nanos);
    }

    pub(crate) fn merge(&mut self, other: &Latencies) {
        if self.counts.len() < other.counts.len() {
            self.counts.resize(other.counts.len(), 0);
        }
        self.counts.iter_mut().zip(&other.counts).for_each(|(mine, theirs)| *mine += theirs);
        self.seen += other.seen;
        self.sum += other.sum;
        self.max = self.max.max(other.max);
    }

    pub fn count(&self) -> u64 {
        self.seen
    }

    pub fn mean_ms(&self) -> f64 {
        if self.seen == 0 { 0.0 } else { self.sum as f64 / self.seen as f64 / 1e6 }
    }

    pub fn max_ms(&self) -> f64 {
        self.max as f64 / 1e6
    }

    /// Returns a quantile (0.5 is the median) in milliseconds.
    pub fn quantile_ms(&self, quantile: f64) -> f64 {
        let rank = ((self.seen as f64 * quantile).ceil() as u64).max(1);
        let mut below = 0;
        for (bucket, count) in self.counts.iter().enumerate() {
            below += count;
            if below >= rank {
                return upper_bound(bucket).min(self.max) as f64 / 1e6;
            }
        }
        0.0
    }
}

/// Small values have a bucket each. Larger values share a bucket if their leading bits match.
fn bucket_of(nanos: u64) -> usize {
    let shift = (u64::BITS - nanos.leading_zeros()).saturating_sub(BUCKET_BITS + 1);
    usize::try_from(u64::from(shift) * BUCKETS + (nanos >> shift)).unwrap_or(usize::MAX)
}

/// Returns the largest value in a bucket.
fn upper_bound(bucket: usize) -> u64 {
    let bucket = bucket as u64;
    let shift = (bucket / BUCKETS).saturating_sub(1);
    let first_bits = bucket - shift * BUCKETS;
    ((first_bits + 1) << shift) - 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bucket_error_is_below_one_percent() {
        for nanos in [0, 1, 127, 128, 255, 256, 257, 1_000, 123_456_789, 3_600_000_000_000, u64::MAX / 2] {
            let top = upper_bound(bucket_of(nanos));
            assert!(top >= nanos && top - nanos <= nanos / 128, "{nanos} is counted as {top}");
            assert!(bucket_of(top + 1) == bucket_of(nanos) + 1, "after {top} begins the next class");
        }
    }

    #[test]
    fn quantiles_survive_a_merge() {
        let mut latencies = Latencies::default();
        (1..=1000).for_each(|millis| latencies.add(Duration::from_millis(millis)));
        for (quantile, wanted) in [(0.5, 500.0), (0.99, 990.0), (0.999, 999.0), (1.0, 1000.0)] {
            let found = latencies.quantile_ms(quantile);
            assert!((wanted..=wanted * 1.01).contains(&found), "{quantile}: {found}");
        }
        assert!((latencies.mean_ms() - 500.5).abs() < 0.001);
        let mut twice = latencies.clone();
        twice.merge(&latencies);
        assert_eq!((twice.count(), twice.max_ms()), (2000, 1000.0));
        assert!((twice.quantile_ms(0.5) - latencies.quantile_ms(0.5)).abs() < 0.001);
    }
}
