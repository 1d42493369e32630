//! Reads every log in the background at a limited rate, to find damage while good copies still exist.

use std::sync::atomic::Ordering;
use std::time::Duration;

use minikafka_model::{Offset, TopicPartition};

use super::{LogManager, lock};
use crate::runtime::Runtime;

const STEPS_PER_SECOND: u64 = 10;
/// Bounds the memory of a step and how long other background work waits for it.
const MAX_STEP_BYTES: u64 = 1 << 20;
/// What a read counts for at least, so that many small logs are rate-limited too.
const MIN_READ_BYTES: u64 = 4096;

/// The progress of the current pass.
#[derive(Debug, Default)]
pub(super) struct Scrub {
    /// The logs left to verify; the last one is in progress.
    remaining: Vec<TopicPartition>,
    /// The offsets left in that log. The end is fixed, so that a pass ends however fast the log grows.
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

    /// Verifies a little, and returns the pause that keeps the rate.
    pub(super) fn scrub_step(&self, rt: &impl Runtime<Handle = H>) -> Duration {
        let rate = self.config.scrub_bytes_per_second;
        let budget = (rate / STEPS_PER_SECOND).clamp(1, MAX_STEP_BYTES);
        let scrub = &mut *lock(&self.scrub);
        if scrub.remaining.is_empty() {
            match self.with_logs(|logs| logs.hosted.keys().copied().collect()) {
                Some(partitions) => scrub.remaining = partitions,
                None => return self.config.scrub_interval.min(Duration::from_secs(1)),
            }
        }
        let mut spent = 0;
        while let Some(at) = scrub.remaining.last().copied().filter(|_| spent < budget) {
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

    /// Returns the bytes verified, and leaves in `range` what remains of the log.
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
        let (from, end) = resumed.unwrap_or((reader.start_offset(), reader.end_offset()));
        let from = from.max(reader.start_offset());
        let end = end.min(reader.end_offset());
        if from >= end {
            return None;
        }
        match reader.verify(from, max_bytes as usize) {
            Ok(verified) => {
                *range = (from < verified.next && verified.next < end).then_some((verified.next, end));
                Some(verified.bytes)
            }
            Err(error) => {
                *range = reader.is_stale().then_some((from, end));
                self.replica_error(rt, &hosted.handle, &error);
                // Publish the damage before the pass counts as complete.
                self.with_logs(|logs| self.inspect(rt, logs, at));
                None
            }
        }
    }
}
