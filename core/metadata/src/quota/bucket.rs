//! The token bucket that turns partition mutations into throttle times (KIP-599).

use std::time::Duration;

use minikafka_model::Mono;

use super::table::{Quota, QuotaValue};
use super::usage::{MAX_THROTTLE_SECONDS, Usage, UsageTable, throttle_time};

/// One bucket for each group of clients and quota type.
#[derive(Debug)]
pub struct Buckets {
    burst: Duration,
    table: UsageTable<Bucket>,
}

impl Buckets {
    /// Creates an empty table. An idle client may use `burst` worth of its quota at once: with a quota of 5
    /// per second and a burst of 10 s, that is 50.
    pub fn new(burst: Duration) -> Buckets {
        Buckets { burst, table: UsageTable::new() }
    }

    /// The number of buckets.
    pub fn count(&self) -> usize {
        self.table.count()
    }

    /// Returns a client's bucket as it is at `now`.
    pub fn get(&mut self, quota: &Quota, now: Mono) -> &mut Bucket {
        self.table.get(quota, now, || Bucket::new(quota.value, self.burst, now))
    }
}

/// The usage of the clients that share a quota, in *seconds of the quota*: at 5 per second, an amount of 60
/// counts as 12 s. The usage drains in real time. A client waits for the part that exceeds the burst, which
/// is 2 s with a burst of 10 s.
///
/// Throttle times are rounded down to milliseconds. The remainder stays in the bucket, so the rate is exact.
#[derive(Debug, Clone, Copy)]
pub struct Bucket {
    /// The quota, in units per second.
    rate: QuotaValue,
    /// The seconds of quota that may be used without a throttle time.
    burst: f64,
    /// The seconds of quota that were charged and have not drained yet.
    used: f64,
    /// The time up to which `used` has been drained.
    updated: Mono,
}

impl Usage for Bucket {
    const TABLE_BYTES: usize = 4 << 20;
    const ENTRY_BYTES: usize = 200;

    fn rate(&self) -> QuotaValue {
        self.rate
    }

    fn advance(&mut self, now: Mono) {
        self.used = (self.used - now.since(self.updated).as_secs_f64()).max(0.0);
        self.updated = self.updated.max(now);
    }

    fn is_unused(&self) -> bool {
        self.used <= 0.0
    }
}

impl Bucket {
    fn new(rate: QuotaValue, burst: Duration, now: Mono) -> Bucket {
        Bucket { rate, burst: burst.as_secs_f64(), used: 0.0, updated: now }
    }

    /// How long the client must wait for what it has used.
    pub fn throttle_time(&self) -> Duration {
        throttle_time(self.used - self.burst)
    }

    /// Charges for work that is done, and returns the throttle time.
    pub fn charge(&mut self, amount: f64) -> Duration {
        self.used = (self.used + amount / self.rate.0).min(self.burst + MAX_THROTTLE_SECONDS);
        self.throttle_time()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BURST: Duration = Duration::from_secs(10);

    fn bucket(rate: f64) -> Bucket {
        Bucket::new(QuotaValue(rate), BURST, Mono(0))
    }

    #[test]
    fn only_usage_above_the_burst_is_throttled() {
        let mut bucket = bucket(1000.0);
        assert_eq!(bucket.charge(10_000.0), Duration::ZERO);
        assert_eq!(bucket.charge(2500.0), Duration::from_millis(2500));
        bucket.advance(Mono(0).after(Duration::from_secs(2)));
        assert_eq!(bucket.throttle_time(), Duration::from_millis(500));
        bucket.advance(Mono(0).after(Duration::from_secs(3600)));
        assert_eq!(bucket.charge(11_000.0), Duration::from_secs(1), "idle time earns one burst at most");
    }

    /// The rate of a client that waits as it is told, after the burst. `send` returns the amount that passed.
    fn rate(mut send: impl FnMut(&mut Bucket) -> (f64, Duration)) -> f64 {
        let mut bucket = bucket(1000.0);
        let mut now = Mono(0);
        let mut total = 0.0;
        while total < 200_000.0 {
            bucket.advance(now);
            let (amount, wait) = send(&mut bucket);
            total += amount;
            now = now.after(wait + Duration::from_micros(10));
        }
        (total - 10_000.0) / now.since(Mono(0)).as_secs_f64()
    }

    #[test]
    fn the_rate_holds_for_any_request_size() {
        for size in [0.3, 7.0, 900.0, 10_000.0, 35_000.0] {
            let written = rate(|bucket| (size, bucket.charge(size)));
            assert!((written - 1000.0).abs() < 1.0, "{written} in writes of {size}");
        }
    }

    #[test]
    fn extreme_rates_give_times_that_fit_a_response() {
        let longest = Duration::from_millis(i32::MAX as u64);
        assert!((longest / 2..=longest).contains(&bucket(f64::MIN_POSITIVE).charge(1e9)));
        assert_eq!(bucket(f64::MAX).charge(1e9), Duration::ZERO);
    }
}
