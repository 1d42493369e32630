//! Runs independent simulations on all cores.

use std::num::NonZero;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc;
use std::thread;

use crate::{Coverage, Outcome, Setup, World};

/// Simulates `setup(0)` to `setup(count - 1)`, and reports each result as its run ends.
pub fn simulate_all(
    count: u64,
    setup: impl Fn(u64) -> Setup + Sync,
    mut report: impl FnMut(Outcome, Coverage),
) {
    let (next, setup) = (&AtomicU64::new(0), &setup);
    thread::scope(|scope| {
        let (sender, results) = mpsc::sync_channel(0);
        for _ in 0..thread::available_parallelism().map_or(1, NonZero::get) {
            let sender = sender.clone();
            scope.spawn(move || {
                let indexes = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
                // Sending fails once `report` has panicked.
                indexes
                    .take_while(|index| *index < count)
                    .all(|index| sender.send(World::new(&setup(index)).simulate()).is_ok())
            });
        }
        drop(sender);
        results.into_iter().for_each(|(outcome, coverage)| report(outcome, coverage));
    });
}
