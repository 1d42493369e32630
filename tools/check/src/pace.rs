//! Measures how fast the application works, and derives from that how much input to feed it.
//!
//! Input is fed in *rounds* of one record for each key. A record is *finished* when its first output appears.
//! The *window* is the number of records that may be fed but unfinished at once.

use std::collections::VecDeque;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::Instant;

const SECOND: Duration = Duration::from_secs(1);
/// The largest window, however fast the application is or however large its batches are.
const MAX_WINDOW: u32 = 2000;
/// An application that reads for this long without output may be filling a batch. Its input then starts at
/// [`FIRST_SUSPECTED_BATCH`] records, and doubles every [`DOUBLING_INTERVAL`].
const BATCH_SUSPECTED: Duration = Duration::from_secs(15);
const DOUBLING_INTERVAL: Duration = Duration::from_secs(5);
const FIRST_SUSPECTED_BATCH: u32 = 64;
const MAX_BATCH_DOUBLINGS: u32 = 8;
const MAX_TRICKLE_DOUBLINGS: u32 = 3;

/// The measured speed of the application.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Pace {
    /// The most records that the application has finished within one second.
    pub(crate) peak: u32,
    /// The longest time between two outputs while input waited.
    pub(crate) batch_time: Duration,
    /// The window that it needed for its first output, or 0 if it did not seem to wait for a full batch.
    pub(crate) batch_size: u32,
}

impl Pace {
    /// How many records may wait: one second of work or one batch, but at least two rounds of `round`
    /// records.
    pub(crate) fn window(self, round: u32) -> u32 {
        self.peak.max(self.batch_size).min(MAX_WINDOW).max(2 * round)
    }

    /// How long the application is expected to need for `records` records.
    pub(crate) fn time_for(self, records: u32) -> Duration {
        self.batch_time.max(SECOND) * records / self.peak.max(1)
    }

    /// How many records the application is expected to finish in `time`.
    pub(crate) fn records_in(self, time: Duration) -> u32 {
        time.div_duration_f64(self.time_for(1)) as u32
    }

    /// How long to wait for output before feeding an extra round into a full window. The wait doubles with
    /// each of the `earlier` extra rounds, up to a limit.
    ///
    /// Extra rounds are needed because records that the application has skipped stay in the window until a
    /// later record of their partition has output.
    pub(crate) fn trickle_interval(self, earlier: u32) -> Duration {
        (2 * self.batch_time).max(SECOND) * 2_u32.pow(earlier.min(MAX_TRICKLE_DOUBLINGS))
    }

    /// The batch size to try on an application that has read for `silence` without any output, or 0.
    pub(crate) fn suspected_batch_size(silence: Duration) -> u32 {
        let Some(overdue) = silence.checked_sub(BATCH_SUSPECTED) else { return 0 };
        let doublings = overdue.div_duration_f64(DOUBLING_INTERVAL) as u32;
        (FIRST_SUSPECTED_BATCH << doublings.min(MAX_BATCH_DOUBLINGS)).min(MAX_WINDOW)
    }
}

/// Measures a [`Pace`].
#[derive(Default)]
pub(crate) struct Meter {
    pub(crate) pace: Pace,
    /// When each record of the last second was finished.
    recent: VecDeque<Instant>,
    /// Since when the application has had input without finishing any.
    waiting_since: Option<Instant>,
}

impl Meter {
    /// Notes that a record was fed.
    pub(crate) fn fed(&mut self, now: Instant) {
        // `recent` is empty only before the first output. That wait is start-up time, and not a stall.
        if !self.recent.is_empty() {
            self.waiting_since.get_or_insert(now);
        }
    }

    /// Notes that `records` records were finished. `has_more` tells whether further input waits.
    pub(crate) fn finished(&mut self, now: Instant, records: usize, has_more: bool) {
        self.pace.batch_time = self.longest_stall(now);
        self.waiting_since = has_more.then_some(now);
        self.recent.drain(..self.recent.partition_point(|it| now - *it >= SECOND));
        self.recent.extend(std::iter::repeat_n(now, records));
        self.pace.peak = self.pace.peak.max(self.recent.len() as u32);
    }

    pub(crate) fn last_finished(&self) -> Option<Instant> {
        self.recent.back().copied()
    }

    /// The longest time that input has waited without any being finished, including the current wait.
    pub(crate) fn longest_stall(&self, now: Instant) -> Duration {
        self.pace.batch_time.max(self.waiting_since.map_or(Duration::ZERO, |since| now - since))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_window_and_the_rate_follow_the_application() {
        for (interval_ms, batch, window, per_minute) in
            [(5, 1, 200, 12_000), (500, 1, 12, 120), (5000, 1, 12, 12), (10_000, 100, 100, 600)]
        {
            let mut meter = Meter::default();
            let start = Instant::now();
            meter.fed(start);
            (100..400).for_each(|step| {
                meter.finished(start + Duration::from_millis(step * interval_ms), batch, true);
            });
            assert_eq!((meter.pace.window(6), meter.pace.records_in(60 * SECOND)), (window, per_minute));
        }
    }

    #[test]
    fn a_silent_application_gets_more_input_late_and_within_bounds() {
        assert_eq!(
            [14, 15, 25, 9000].map(|it| Pace::suspected_batch_size(it * SECOND)),
            [0, 64, 256, MAX_WINDOW]
        );
    }
}
