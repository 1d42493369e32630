//! Bounds the memory of the responses that clients have not read yet, and shares it among the fetches.
//!
//! A response counts against the budget from when its first records are read until its last byte is sent. If
//! a client stops reading, its response stays counted. To leave space for the others, a fetch may take only a
//! part of the free budget, called its *share*. The share is never less than [`MIN_SHARE`], so no fetch has
//! to wait for the budget. Followers replicate over another protocol, and do not count.
//!
//! | Free | A fetch with a small `min_bytes` may take |
//! |---|---|
//! | 256 MiB | 64 MiB |
//! | 40 MiB | 10 MiB |
//! | 4 MiB or less | 1 MiB |
//!
//! If six consumers stop reading, other responses shrink to about 12 MiB, and if 60 do, to between 1 and
//! 4 MiB. A distant consumer gets one response per round trip, so that slows it down.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The limit on the unsent bytes of all connections together. It can be exceeded only by [`MIN_SHARE`], and
/// by the first batch of a response.
const BUDGET: usize = 256 << 20;
/// A response may take the free bytes divided by this. On an idle broker that is 64 MiB, and so exceeds the
/// default `fetch.max.bytes`, which a consumer on a long link needs.
const SHARE_DIVISOR: usize = 4;
/// What a fetch may take even if nothing is free.
const MIN_SHARE: usize = 1 << 20;
/// With fewer unsent bytes than this, a connection may always start another request. That leaves space for
/// the responses to pipelined writes.
const MIN_CONNECTION_BYTES: usize = 64 << 10;
/// With this many unsent bytes, a connection starts no further request, however much of the budget is free.
const MAX_CONNECTION_BYTES: usize = 16 << 20;

/// The budget of one broker. Its clones share one count.
#[derive(Debug, Default, Clone)]
pub(crate) struct ResponseBudget {
    /// The bytes of all encoded responses that are not completely sent, and of all reservations.
    unsent: Arc<AtomicUsize>,
}

/// Returns the record bytes that a response may have while other responses hold `unsent` bytes.
fn share(unsent: usize, min_bytes: usize) -> usize {
    let free = BUDGET.saturating_sub(unsent);
    // Only whole batches are sent, so reaching `min_bytes` takes up to one batch more.
    let for_min_bytes = min_bytes.saturating_add(MIN_SHARE).min(free);
    (free / SHARE_DIVISOR).max(for_min_bytes).max(MIN_SHARE)
}

impl ResponseBudget {
    /// Creates a budget that keeps its count in `unsent`, which the metrics read.
    pub(crate) fn new(unsent: Arc<AtomicUsize>) -> ResponseBudget {
        ResponseBudget { unsent }
    }

    pub(super) fn unsent(&self) -> usize {
        self.unsent.load(Ordering::Relaxed)
    }

    /// Counts an encoded response.
    pub(super) fn add(&self, bytes: usize) {
        self.unsent.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Stops counting bytes that were sent or dropped.
    pub(super) fn release(&self, bytes: usize) {
        let unsent_before = self.unsent.fetch_sub(bytes, Ordering::Relaxed);
        debug_assert!(bytes <= unsent_before, "only bytes that were counted are released");
    }

    /// The record bytes that a fetch with this `min_bytes` could take now.
    pub(super) fn share(&self, min_bytes: usize) -> usize {
        share(self.unsent(), min_bytes)
    }

    /// Whether a connection with `buffered` unsent bytes may start another request. The limit shrinks with
    /// the free budget. With a fixed limit, a connection that pipelines its fetches could take [`MIN_SHARE`]
    /// for each of them, even when nothing is free.
    pub(super) fn admits_request(&self, buffered: usize) -> bool {
        let limit = || (BUDGET.saturating_sub(self.unsent()) / SHARE_DIVISOR).min(MAX_CONNECTION_BYTES);
        buffered < MIN_CONNECTION_BYTES || buffered < limit()
    }

    /// Creates an empty reservation for the reads of one response.
    pub(super) fn reservation(&self, min_bytes: usize) -> Reservation<'_> {
        Reservation { budget: self, min_bytes, kept: 0, counted: 0 }
    }
}

/// Counts the records of a response while they are read, so that concurrent fetches see each other. It is
/// dropped when the response goes to its connection, which counts it from then on.
#[derive(Debug)]
pub(super) struct Reservation<'a> {
    budget: &'a ResponseBudget,
    min_bytes: usize,
    /// The record bytes that the response has so far.
    kept: usize,
    /// The bytes that this reservation counts in the budget: `kept`, plus the limit of the current read.
    counted: usize,
}

impl Reservation<'_> {
    /// Reserves up to `wanted` bytes for the next read, and returns how many. All reads of a response
    /// together get one share. Bytes that an earlier read reserved but did not keep are released.
    pub(super) fn reserve(&mut self, wanted: usize) -> usize {
        let mut granted = 0;
        let _always_updated = self.budget.unsent.try_update(Ordering::Relaxed, Ordering::Relaxed, |unsent| {
            debug_assert!(self.counted <= unsent, "the budget counts every reservation");
            let of_others = unsent - self.counted;
            granted = share(of_others, self.min_bytes).saturating_sub(self.kept).min(wanted);
            Some(of_others + self.kept + granted)
        });
        self.counted = self.kept + granted;
        granted
    }

    /// Ends a read, of which `bytes` go into the response. A first batch may exceed what was reserved.
    pub(super) fn keep(&mut self, bytes: usize) {
        self.kept += bytes;
        if self.kept > self.counted {
            self.budget.add(self.kept - self.counted);
        } else if self.kept < self.counted {
            self.budget.release(self.counted - self.kept);
        }
        self.counted = self.kept;
    }
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        if self.counted > 0 {
            self.budget.release(self.counted);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;
    const DEFAULT_MAX_BYTES: usize = 55 * MIB;

    fn with_unsent(bytes: usize) -> ResponseBudget {
        ResponseBudget::new(Arc::new(AtomicUsize::new(bytes)))
    }

    #[test]
    fn a_fetch_takes_a_quarter_of_what_is_free_and_at_least_the_minimum() {
        let granted = |unsent| with_unsent(unsent).reservation(1).reserve(DEFAULT_MAX_BYTES);
        assert_eq!(granted(0), DEFAULT_MAX_BYTES);
        assert_eq!(granted(BUDGET - 40 * MIB), 10 * MIB);
        assert_eq!(granted(BUDGET), MIB);
        assert_eq!(granted(10 * BUDGET), MIB);
    }

    #[test]
    fn min_bytes_raises_the_share_only_within_the_budget() {
        let budget = with_unsent(BUDGET - 40 * MIB);
        assert_eq!(budget.share(30 * MIB), 31 * MIB);
        assert_eq!(budget.share(usize::MAX), 40 * MIB);
        assert_eq!(with_unsent(BUDGET).share(30 * MIB), MIB);
    }

    #[test]
    fn the_partitions_of_a_response_have_one_share_together() {
        let budget = with_unsent(BUDGET - 10 * MIB);
        let mut reservation = budget.reservation(0);
        let granted = [(); 4].map(|()| {
            let granted = reservation.reserve(MIB);
            reservation.keep(granted);
            granted
        });
        assert_eq!(granted, [MIB, MIB, MIB / 2, 0]);
    }

    #[test]
    fn concurrent_reads_exceed_the_budget_only_by_the_minimum() {
        for (min_bytes, partition_bytes) in [(0, MIB), (0, DEFAULT_MAX_BYTES), (DEFAULT_MAX_BYTES, MIB)] {
            let budget = ResponseBudget::default();
            let mut reservations = Vec::from_iter((0..100).map(|_| budget.reservation(min_bytes)));
            for _ in 0..DEFAULT_MAX_BYTES / partition_bytes {
                let granted =
                    Vec::from_iter(reservations.iter_mut().map(|fetch| fetch.reserve(partition_bytes)));
                reservations.iter_mut().zip(granted).for_each(|(fetch, bytes)| fetch.keep(bytes));
            }

            assert!(reservations.iter().all(|fetch| fetch.kept >= MIB));
            assert!(budget.unsent() <= BUDGET + 100 * MIB, "{}", budget.unsent());
            drop(reservations);
            assert_eq!(budget.unsent(), 0);
        }
    }

    #[test]
    fn a_read_counts_with_its_limit_and_then_with_its_size() {
        let budget = ResponseBudget::default();
        let mut reservation = budget.reservation(0);
        reservation.reserve(MIB);
        assert_eq!(budget.unsent(), MIB);
        reservation.keep(3 * MIB);
        reservation.reserve(MIB);
        assert_eq!(budget.unsent(), 4 * MIB);
        reservation.keep(10);
        assert_eq!(budget.unsent(), 3 * MIB + 10);
    }

    #[test]
    #[cfg(debug_assertions)]
    #[should_panic(expected = "only bytes that were counted")]
    fn a_response_may_not_be_released_twice() {
        let budget = with_unsent(MIB);
        budget.release(MIB);
        budget.release(MIB);
    }

    #[test]
    fn a_connection_pipelines_less_as_the_budget_runs_out() {
        assert!(with_unsent(0).admits_request(15 * MIB));
        assert!(!with_unsent(0).admits_request(16 * MIB));
        assert!(!with_unsent(BUDGET - 8 * MIB).admits_request(2 * MIB));
        assert!(!with_unsent(BUDGET).admits_request(MIB / 2));
        assert!(with_unsent(10 * BUDGET).admits_request(10_000));
    }
}
