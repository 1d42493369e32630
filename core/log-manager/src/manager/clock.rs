//! The wall clock as retention and compaction see it.
//!
//! Each reading is compared with the monotonic clock. After a large jump, either the old or the new time may
//! be right, so the time is a range until the new one has lasted long enough to be trusted.

use std::time::Duration;

use minikafka_model::{SteadyClock, WallMs};

use super::{LogManager, lock};
use crate::event::LogEvent;
use crate::runtime::Runtime;

impl<H: Clone> LogManager<H> {
    /// Returns the time to use for expiring data, which is the earliest time of `clock_range`. A clock that
    /// is briefly far ahead must not delete anything, because this replica's log start offset spreads to all
    /// others once it leads.
    pub(super) fn expiry_time(&self, rt: &impl Runtime) -> WallMs {
        let (earliest, _) = self.clock_range(rt);
        earliest
    }

    /// Reads the clock, and returns the earliest and the latest possible current time. Emits an event if the
    /// clock has jumped.
    pub(super) fn clock_range(&self, rt: &impl Runtime) -> (WallMs, WallMs) {
        let (range, jump) = {
            let mut clock = lock(&self.clock);
            let now = rt.now();
            let clock = clock.get_or_insert_with(|| SteadyClock::new(now));
            (clock.observe(now), clock.take_jump())
        };

        if let Some(jump) = jump {
            rt.emit(LogEvent::ClockJumped {
                by_ms: jump.by_ms,
                trusted_in_ms: jump.trusted_in.as_millis() as u64,
            });
        }
        range
    }

    /// Returns the pause of a job that expires data every `interval`. The pause is shorter if a clock jump
    /// becomes trusted before the interval ends.
    pub(super) fn until_next_expiry(&self, rt: &impl Runtime, interval: Duration) -> Duration {
        let now = rt.now().mono;
        lock(&self.clock).as_ref().map_or(interval, |clock| clock.next_expiry(now, interval).since(now))
    }
}
