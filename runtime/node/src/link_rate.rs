//! The bandwidth of a slow link that a fault imitates.
//!
//! The streams on the link take short turns, so that a large response on one does not stop the others. A
//! stream that ends leaves at most one turn unused.

use std::num::NonZeroU64;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::Instant;

const TURNS_PER_SECOND: u64 = 20;
/// How much idle time a link may make up for by sending faster. Timers fire late, which would otherwise lower
/// the rate.
const BURST: Duration = Duration::from_millis(20);

/// The direction of traffic, relative to this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(rename_all = "snake_case")]
pub enum Direction {
    /// Incoming traffic.
    In,
    /// Outgoing traffic.
    Out,
    /// Both directions.
    #[default]
    Both,
}

/// A link with the same rate in each direction.
#[derive(Debug, Clone)]
pub(crate) struct LinkRate {
    bytes_per_s: NonZeroU64,
    /// When the last reserved turn for incoming bytes ends.
    in_busy_until: Option<Instant>,
    /// When the last reserved turn for outgoing bytes ends.
    out_busy_until: Option<Instant>,
}

/// A reserved share of a link's time.
pub(crate) struct Turn {
    pub(crate) bytes: u64,
    pub(crate) ends_at: Instant,
}

impl LinkRate {
    pub(crate) fn new(bytes_per_s: NonZeroU64) -> LinkRate {
        LinkRate { bytes_per_s, in_busy_until: None, out_busy_until: None }
    }

    pub(crate) fn bytes_per_s(&self) -> u64 {
        self.bytes_per_s.get()
    }

    /// Reserves the next turn, for as many of the `wanted` bytes as fit it.
    pub(crate) fn reserve(&mut self, direction: Direction, wanted: u64, now: Instant) -> Turn {
        let bytes = wanted.min(self.bytes_per_s().div_ceil(TURNS_PER_SECOND));
        let length = Duration::from_secs_f64(bytes as f64 / self.bytes_per_s() as f64);

        let busy_until = match direction {
            Direction::In => &mut self.in_busy_until,
            Direction::Out | Direction::Both => &mut self.out_busy_until,
        };
        let earliest = now.checked_sub(BURST).unwrap_or(now);
        let ends_at = busy_until.map_or(earliest, |until| until.max(earliest)) + length;
        *busy_until = Some(ends_at);
        Turn { bytes, ends_at }
    }
}
