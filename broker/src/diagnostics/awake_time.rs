//! Measures how long this process has run without a pause.
//!
//! The monotonic clock keeps running while a process is stopped, or while the host of its virtual machine
//! sleeps. The disk must not be blamed for work that has waited through such a pause.

use std::time::Duration;

use minikafka_model::Mono;
use parking_lot::Mutex;

/// A gap this long between two ticks counts as a pause. The thread that ticks never waits for the disk, and
/// no load delays it for so long.
const MIN_PAUSE: Duration = Duration::from_secs(5);

/// A stopwatch that restarts after each pause of the process.
#[derive(Debug)]
pub(crate) struct AwakeTime(Mutex<Span>);

/// The current period without a pause.
#[derive(Debug)]
struct Span {
    start: Mono,
    last_tick: Mono,
}

impl AwakeTime {
    pub(super) fn new(now: Mono) -> AwakeTime {
        AwakeTime(Mutex::new(Span { start: now, last_tick: now }))
    }

    /// Records that the process runs at `now`, and returns the time since its start or its last pause. The
    /// first call after a pause detects it, so calls must be much closer together than [`MIN_PAUSE`].
    pub(super) fn tick(&self, now: Mono) -> Duration {
        let mut span = self.0.lock();
        if now.since(span.last_tick) >= MIN_PAUSE {
            span.start = now;
        }
        span.last_tick = span.last_tick.max(now);
        now.since(span.start)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_begins_again_after_a_pause() {
        let awake = AwakeTime::new(Mono(0));
        let at = |second| awake.tick(Mono(0).after(Duration::from_secs(second))).as_secs();
        assert_eq!([1, 4, 8, 3600, 3601].map(at), [1, 4, 8, 0, 1]);
    }
}
