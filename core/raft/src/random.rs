//! Seeded random timeouts, the only randomness in this crate.
//!
//! The transcripts in `core/raft/tests/data` depend on the exact numbers that this generator produces.

use std::time::Duration;

use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng, SeedableRng};

use crate::Span;

/// A deterministic generator of timeouts. The same seed gives the same sequence.
#[derive(Debug, Clone)]
pub(crate) struct Random(SplitMix64);

impl Random {
    pub(crate) fn new(seed: u64) -> Random {
        Random(SplitMix64::seed_from_u64(seed))
    }

    /// Draws a duration from the span, in microseconds and with both ends included.
    pub(crate) fn draw(&mut self, span: Span) -> Duration {
        let min = span.min.as_micros() as u64;
        let max = span.max.as_micros() as u64;
        let choices = max.saturating_sub(min) + 1;
        Duration::from_micros(min + self.0.next_u64() % choices)
    }
}
