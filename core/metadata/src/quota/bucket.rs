//! The token bucket that turns the usage of one quota into throttle times.

use std::time::Duration;

use minikafka_model::Mono;

use super::table::QuotaValue;

/// The longest throttle time that a response can state, in seconds.
const MAX_THROTTLE: f64 = i32::MAX as f64 / 1000.0;

/// Counts usage in seconds of the quota. It drains in real time, and a client waits for what exceeds the burst.
///
/// Throttle times are rounded down to milliseconds. The remainder stays in the bucket, so the rate is exact.
#[derive(Debug, Clone, Copy)]
pub struct Bucket {
    pub(super) rate: QuotaValue,
    burst: f64,
    used: f64,
    /// The unused allowance since an amount above the burst was first refused.
    saved: Option<f64>,
    updated: Mono,
}

fn throttle_time(seconds: f64) -> Duration {
    Duration::from_millis((seconds.min(MAX_THROTTLE) * 1000.0) as u64)
}

impl Bucket {
    pub(super) fn new(rate: QuotaValue, burst: Duration, now: Mono) -> Bucket {
        Bucket { rate, burst: burst.as_secs_f64(), used: 0.0, saved: None, updated: now }
    }

    pub(super) fn drain(&mut self, now: Mono) {
        let left = self.used - now.since(self.updated).as_secs_f64();
        self.used = left.max(0.0);
        self.saved = self.saved.map(|saved| saved - left.min(0.0));
        self.updated = self.updated.max(now);
    }

    pub(super) fn is_unused(&self) -> bool {
        self.used <= 0.0
    }

    /// How long the client must wait for what it has used.
    pub fn throttle_time(&self) -> Duration {
        throttle_time(self.used - self.burst)
    }

    /// Charges for work that is done, and returns the throttle time.
    pub fn charge(&mut self, amount: f64) -> Duration {
        self.used = (self.used + amount / self.rate.0).min(self.burst + MAX_THROTTLE);
        self.throttle_time()
    }

    /// Charges only if the amount fits. One above the burst fits once the client has waited for the excess, so
    /// that a large batch cannot block a consumer for ever.
    ///
    /// # Errors
    /// The time after which it fits.
    pub fn try_charge(&mut self, amount: f64) -> Result<(), Duration> {
        let cost = amount / self.rate.0;
        let is_oversized = cost > self.burst;
        let saved = if is_oversized { *self.saved.get_or_insert(0.0) } else { 0.0 };
        let wait = throttle_time(self.used + cost - saved - self.burst);
        if !wait.is_zero() {
            return Err(wait);
        }
        self.used += cost - saved;
        if is_oversized {
            (self.used, self.saved) = (self.used.max(self.burst), None);
        }
        Ok(())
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
        bucket.drain(Mono(0).after(Duration::from_secs(2)));
        assert_eq!(bucket.throttle_time(), Duration::from_millis(500));
        bucket.drain(Mono(0).after(Duration::from_secs(3600)));
        assert_eq!(bucket.charge(11_000.0), Duration::from_secs(1), "idle time earns one burst at most");
    }

    /// The rate of a client that waits as it is told, after the burst. `send` returns the amount that passed.
    fn rate(mut send: impl FnMut(&mut Bucket) -> (f64, Duration)) -> f64 {
        let (mut bucket, mut now, mut total) = (bucket(1000.0), Mono(0), 0.0);
        while total < 200_000.0 {
            bucket.drain(now);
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
            let read = rate(|bucket| {
                bucket.try_charge(size).map_or_else(|wait| (0.0, wait), |()| (size, Duration::ZERO))
            });
            assert!((written - 1000.0).abs() < 1.0, "{written} in writes of {size}");
            assert!((read - 1000.0).abs() < 1.0, "{read} in reads of {size}");
        }
    }

    #[test]
    fn a_refused_amount_is_not_charged() {
        let mut bucket = bucket(1000.0);
        assert_eq!(bucket.try_charge(8000.0), Ok(()));
        assert_eq!(bucket.try_charge(5000.0), Err(Duration::from_secs(3)));
        assert_eq!(bucket.try_charge(5000.0), Err(Duration::from_secs(3)));
        assert_eq!(bucket.try_charge(2000.0), Ok(()));
    }

    #[test]
    fn an_amount_above_the_burst_passes_after_its_throttle_time() {
        let mut bucket = bucket(1000.0);
        assert_eq!(bucket.try_charge(15_000.0), Err(Duration::from_secs(5)));
        bucket.drain(Mono(0).after(Duration::from_secs(3600)));
        assert_eq!(bucket.try_charge(15_000.0), Ok(()));
        assert_eq!(bucket.try_charge(15_000.0), Err(Duration::from_secs(15)), "the wait pays for one only");
    }

    #[test]
    fn extreme_rates_give_times_that_fit_a_response() {
        let longest = Duration::from_millis(i32::MAX as u64);
        assert!((longest / 2..=longest).contains(&bucket(f64::MIN_POSITIVE).charge(1e9)));
        assert!(bucket(f64::MIN_POSITIVE).try_charge(1e9).is_err_and(|wait| wait <= longest));
        assert_eq!(bucket(f64::MAX).charge(1e9), Duration::ZERO);
    }
}
