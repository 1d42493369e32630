//! The thread that returns freed memory to the kernel, and its rule for when to do so.

use std::time::Duration;

use super::glibc::{self, Usage};
use crate::platform::process_usage;
use crate::spawn_named;

const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// A process that uses this much CPU time between two checks is busy: a quarter of a core.
const BUSY_CPU: Duration = Duration::from_millis(2500);
/// A busy process is trimmed at most once in this many checks. After a trim it would soon fault the pages in
/// again, and during one its threads would wait for the arenas' locks.
const CHECKS_WHILE_BUSY: u32 = 6;
/// How far the usage must differ from the baseline before a trim is worth its cost.
const SLACK_BYTES: u64 = 8 << 20;

pub(super) fn start() {
    let arenas = glibc::limit_arenas();
    // Ignore the error: if no thread can be spawned, the node fails to start and reports that itself.
    let _ = spawn_named("malloc-trimmer", move || {
        let mut trimmer = Trimmer::new(Usage::now());
        loop {
            std::thread::sleep(CHECK_INTERVAL);
            let cpu = process_usage(std::process::id()).map_or(Duration::ZERO, |usage| usage.cpu);
            trimmer.check(cpu, Usage::now, || glibc::trim(arenas));
        }
    });
}

/// Decides when to trim, which means to return malloc's free pages to the kernel.
struct Trimmer {
    /// The process's CPU time at the previous check.
    cpu: Duration,
    /// The consecutive checks that were skipped because the process was busy.
    skipped: u32,
    /// The lowest resident and the highest live (allocated) memory since the last trim began. Each check
    /// compares the current usage with these.
    baseline: Usage,
}

impl Trimmer {
    fn new(usage: Usage) -> Trimmer {
        Trimmer { cpu: Duration::ZERO, skipped: 0, baseline: usage }
    }

    /// Trims if resident memory has grown, as after a burst of reads, or if live memory has shrunk, as when
    /// groups expire. `cpu` is the total CPU time of the process.
    ///
    /// The gap between resident and live memory would be a worse signal, because fragmentation can keep it
    /// large after any trim.
    fn check(&mut self, cpu: Duration, usage: impl Fn() -> Usage, trim: impl FnOnce()) {
        let is_busy = cpu.saturating_sub(self.cpu) >= BUSY_CPU;
        self.cpu = cpu;
        if is_busy && self.skipped + 1 < CHECKS_WHILE_BUSY {
            self.skipped += 1;
            return;
        }
        self.skipped = 0;

        let now = usage();
        self.observe(now);
        let has_grown = now.resident > self.baseline.resident + SLACK_BYTES;
        let has_freed = now.live + SLACK_BYTES < self.baseline.live;
        if has_grown || has_freed {
            trim();
            self.baseline = now;
            self.observe(usage());
        }
    }

    fn observe(&mut self, usage: Usage) {
        self.baseline.resident = self.baseline.resident.min(usage.resident);
        self.baseline.live = self.baseline.live.max(usage.live);
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    const IDLE: Duration = Duration::from_millis(100);

    /// Returns the indexes of the checks that trim. A check is the CPU time since the previous check, the
    /// live MiB and the resident MiB. After a trim, `fragmented` MiB stay resident besides the live ones.
    fn trims(checks: &[(Duration, u64, u64)], fragmented: u64) -> Vec<usize> {
        let usage = |live: u64, resident: u64| Usage { live: live << 20, resident: resident << 20 };
        let mut trimmer = Trimmer::new(usage(1, 5));
        let mut cpu = Duration::ZERO;
        let mut trims = Vec::new();
        for (index, &(used, live, resident)) in checks.iter().enumerate() {
            cpu += used;
            let current = Cell::new(usage(live, resident));
            let trim = || {
                current.set(usage(live, live + fragmented));
                trims.push(index);
            };
            trimmer.check(cpu, || current.get(), trim);
        }
        trims
    }

    #[test]
    fn a_burst_is_trimmed_once_when_it_has_passed() {
        let checks = [(IDLE, 1, 9), (BUSY_CPU, 200, 500), (IDLE, 1, 500), (IDLE, 1, 5), (IDLE, 2, 9)];
        assert_eq!(trims(&checks, 4), [2]);
    }

    #[test]
    fn memory_that_was_live_at_one_trim_causes_another_when_it_is_freed() {
        let checks = [(IDLE, 160, 164), (IDLE, 160, 164), (IDLE, 155, 164), (IDLE, 150, 164)];
        assert_eq!(trims(&checks, 4), [0, 3]);
    }

    #[test]
    fn fragmentation_causes_no_endless_trims() {
        assert_eq!(trims(&[(IDLE, 10, 200), (IDLE, 10, 90), (IDLE, 10, 90)], 80), [0]);
    }

    #[test]
    fn a_process_that_stays_busy_is_trimmed_once_a_minute() {
        assert_eq!(trims(&[(BUSY_CPU, 10, 100); 13], 4), [5, 11]);
    }
}
