//! Keeps a jump of the wall clock from expiring records and offsets.
//!
//! The monotonic clock predicts the wall clock. While the two disagree, data is stamped with the later time
//! and expires by the earlier one, so it is kept too long rather than deleted too soon.

use std::time::Duration;

use crate::{Mono, Now, WallMs};

/// A smaller difference is drift.
const TOLERANCE_MS: u64 = 1000;
/// A jump that has lasted this long is a correction.
const SETTLED_AFTER: Duration = Duration::from_secs(3600);

/// A wall clock that distrusts a jump for an hour.
#[derive(Debug)]
pub struct SteadyClock {
    /// The last reading that was trusted.
    trusted: Now,
    jumped_at: Option<Mono>,
}

impl SteadyClock {
    /// Trusts `now`.
    pub fn new(now: Now) -> SteadyClock {
        SteadyClock { trusted: now, jumped_at: None }
    }

    /// Returns the earliest and the latest time that it may be.
    pub fn observe(&mut self, now: Now) -> (WallMs, WallMs) {
        let elapsed = now.mono.since(self.trusted.mono).as_millis() as i64;
        let predicted = WallMs(self.trusted.wall.0.saturating_add(elapsed));
        if predicted.0.abs_diff(now.wall.0) > TOLERANCE_MS
            && now.mono.since(*self.jumped_at.get_or_insert(now.mono)) < SETTLED_AFTER
        {
            return (predicted.min(now.wall), predicted.max(now.wall));
        }
        *self = SteadyClock::new(now);
        (now.wall, now.wall)
    }
}
