//! The *scrub* reads every log in the background at a limited rate, to find damage while good copies still
//! exist. Kafka has none.
//!
//! A *pass* verifies all logs once. Log maintenance runs it in small steps, and starts the next pass after
//! `minikafka.log.scrub.interval.ms`.

use std::sync::atomic::Ordering;
use std::time::Duration;

use minikafka_model::{Offset, TopicPartition};

use super::{LogManager, lock};
use crate::runtime::Runtime;

/// The budget of a step is the rate per second divided by this.
const STEPS_PER_SECOND: u64 = 10;
/// The longest pause before the scrub checks again whether the logs are open.
const UNOPENED_RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The largest budget of one step. It bounds the step's memory, and how long other background work waits.
const MAX_STEP_BYTES: u64 = 1 << 20;
/// Each read counts as at least this many bytes, so that many small logs are rate-limited too.
const MIN_READ_BYTES: u64 = 4096;

/// The progress of the current pass.
#[derive(Debug, Default)]
pub(super) struct Scrub {
    /// The logs left to verify; the last one is in progress.
    remaining: Vec<TopicPartition>,
    /// The next offset and the end offset in that log, or `None` if it has not been started. The end is
    /// fixed, so that a pass ends however fast the log grows.
    range: Option<(Offset, Offset)>,
}

impl<H: Clone> LogManager<H> {
    /// How many passes over all logs the scrub has completed.
    pub fn scrub_passes(&self) -> u64 {
        self.scrub_passes.load(Ordering::Acquire)
    }

    /// How many bytes the scrub has verified.
    pub fn scrubbed_bytes(&self) -> u64 {
        self.scrubbed_bytes.load(Ordering::Relaxed)
    }

    /// Verifies one step's budget of bytes. Returns the pause that keeps the rate, which after the last step
    /// of a pass is at least the scrub interval.
    pub(super) fn scrub_step(&self, rt: &impl Runtime<Handle = H>) -> Duration {
        let rate = self.config.scrub_bytes_per_second;
        let budget = (rate / STEPS_PER_SECOND).clamp(1, MAX_STEP_BYTES);
        let scrub = &mut *lock(&self.scrub);

        if scrub.remaining.is_empty() {
            debug_assert!(scrub.range.is_none(), "a pass begins with no log in progress");
            match self.with_logs(|logs| logs.hosted.keys().copied().collect()) {
                Some(partitions) => scrub.remaining = partitions,
                None => return self.config.scrub_interval.min(UNOPENED_RETRY_INTERVAL),
            }
        }

        let mut spent = 0;
        while spent < budget
            && let Some(&at) = scrub.remaining.last()
        {
            let bytes = self.verify(rt, at, &mut scrub.range, budget - spent).unwrap_or(0);
            self.scrubbed_bytes.fetch_add(bytes, Ordering::Relaxed);
            spent += bytes.max(MIN_READ_BYTES);
            if scrub.range.is_none() {
                scrub.remaining.pop();
            }
        }

        let pause = Duration::from_micros(spent * 1_000_000 / rate);
        if !scrub.remaining.is_empty() {
            return pause;
        }
        self.scrub_passes.fetch_add(1, Ordering::Release);
        pause.max(self.config.scrub_interval)
    }

    /// Verifies the next part of one log, and returns the bytes read. Sets `range` to the offsets that
    /// remain, or to `None` if the log is completely verified, gone, unavailable or damaged.
    fn verify(
        &self,
        rt: &impl Runtime<Handle = H>,
        at: TopicPartition,
        range: &mut Option<(Offset, Offset)>,
        max_bytes: u64,
    ) -> Option<u64> {
        let resumed = range.take();
        let hosted = self.hosted(at)?;
        let reader = hosted.with_log(rt, |log| log.reader())?;

        // Retention or a truncation may have shortened the log since the last step.
        let (from, end) = resumed.unwrap_or((reader.start_offset(), reader.end_offset()));
        let from = from.max(reader.start_offset());
        let end = end.min(reader.end_offset());
        if from >= end {
            return None;
        }

        match reader.verify(from, max_bytes as usize) {
            Ok(verified) => {
                let has_advanced = from < verified.next;
                if has_advanced && verified.next < end {
                    *range = Some((verified.next, end));
                }
                Some(verified.bytes)
            }
            Err(error) => {
                // The log was truncated during the read, so the same part is tried again.
                if reader.is_stale() {
                    *range = Some((from, end));
                }
                self.replica_error(rt, &hosted.handle, &error);
                // Publish the damage before the pass counts as complete.
                self.with_logs(|logs| self.inspect(rt, logs, at));
                None
            }
        }
    }
}
