//! Reads the system clocks, so that the sans-io crates can take time as an argument.

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use minikafka_model::{Mono, Now, WallMs};
use serde::{Deserialize, Serialize};

/// The monotonic and wall clocks. The monotonic clock starts at one hour, so that earlier times can be
/// represented.
#[derive(Debug, Clone, Copy)]
pub struct Clock {
    origin: Instant,
}

/// The value at which the monotonic clock starts: one hour.
const HEAD_START_US: u64 = 3_600_000_000;

/// How far the wall clock is ahead of the system's. Only fault injection sets it. The nodes of one process
/// share it, as they share the real clock.
static AHEAD_MS: AtomicI64 = AtomicI64::new(0);

/// How far the wall clock is from the system's, and the body of `POST /v1/faults/clock`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClockOffset {
    /// Negative if the wall clock is behind the system's.
    pub ahead_ms: i64,
}

impl Clock {
    /// A clock that starts now.
    pub fn new() -> Clock {
        Clock { origin: Instant::now() }
    }

    /// Both clocks at this moment.
    pub fn now(&self) -> Now {
        Now { mono: self.mono(), wall: self.wall() }
    }

    /// The monotonic clock.
    pub fn mono(&self) -> Mono {
        Mono(HEAD_START_US + u64::try_from(self.origin.elapsed().as_micros()).unwrap_or(u64::MAX / 2))
    }

    /// The wall clock. Times before 1970 are clamped.
    pub fn wall(&self) -> WallMs {
        WallMs(self.wall_us() / 1000)
    }

    /// The wall clock in microseconds since 1970, for ordering events across local processes.
    pub fn wall_us(&self) -> i64 {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let system = i64::try_from(since.as_micros()).unwrap_or(i64::MAX);
        system.saturating_add(Clock::offset().ahead_ms.saturating_mul(1000)).max(0)
    }

    /// The offset that [`Clock::set_offset`] has given to the wall clock.
    pub fn offset() -> ClockOffset {
        ClockOffset { ahead_ms: AHEAD_MS.load(Ordering::Relaxed) }
    }

    /// Makes every wall clock of this process jump, as after a sleep of the machine.
    /// Log lines and the expiry of credentials keep the system's time.
    pub fn set_offset(offset: ClockOffset) {
        AHEAD_MS.store(offset.ahead_ms, Ordering::Relaxed);
    }

    /// Converts a monotonic time to a tokio instant for timers.
    pub fn instant(&self, moment: Mono) -> tokio::time::Instant {
        let since_origin = std::time::Duration::from_micros(moment.0.saturating_sub(HEAD_START_US));
        tokio::time::Instant::from_std(self.origin + since_origin)
    }
}

impl Default for Clock {
    fn default() -> Clock {
        Clock::new()
    }
}
