//! Limits the warnings that peers can cause, because they reconnect many times per second after a failure.

use std::collections::HashMap;
use std::fmt;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// The time after which the counts start again at zero.
const PERIOD: Duration = Duration::from_secs(30);

/// Logs a bounded number of warnings per period, and the rest at the debug level.
#[derive(Debug)]
pub struct WarningLimiter {
    max_causes: usize,
    max_per_cause: usize,
    period: Mutex<Period>,
}

#[derive(Debug, Default)]
struct Period {
    start: Option<Instant>,
    counts: HashMap<String, usize>,
}

impl WarningLimiter {
    /// Allows `max_per_cause` warnings for each of `max_causes` causes in a period.
    pub fn new(max_causes: usize, max_per_cause: usize) -> Self {
        Self { max_causes, max_per_cause, period: Mutex::default() }
    }

    /// Logs `line`. Warnings are counted by `cause`, which must therefore omit details such as a peer's port.
    pub fn warn(&self, cause: &str, line: impl fmt::Display) {
        if self.admit(Instant::now(), cause) {
            tracing::warn!("{line}");
        } else {
            tracing::debug!("{line}");
        }
    }

    /// Counts a warning, and returns whether it is within the limits.
    fn admit(&self, now: Instant, cause: &str) -> bool {
        let mut period = self.period.lock();
        if period.start.is_none_or(|start| now.duration_since(start) >= PERIOD) {
            *period = Period { start: Some(now), counts: HashMap::new() };
        }
        if period.counts.len() >= self.max_causes && !period.counts.contains_key(cause) {
            return false;
        }
        let count = period.counts.entry(cause.to_owned()).or_default();
        *count = count.saturating_add(1);
        *count <= self.max_per_cause
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn causes_and_repetitions_are_limited_in_each_period() {
        let (limiter, start) = (WarningLimiter::new(2, 3), Instant::now());
        for now in [start, start + PERIOD] {
            let admitted = |cause| (0..10).filter(|_| limiter.admit(now, cause)).count();
            assert_eq!(["a", "b", "c", "a"].map(admitted), [3, 3, 0, 0]);
        }
    }
}
