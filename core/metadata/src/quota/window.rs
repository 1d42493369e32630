//! Kafka's sliding window, which turns the usage of one quota into throttle times.
//!
//! Usage is added to samples, and forgotten when its sample leaves the window. So a throttle time depends
//! only on the last few seconds, however far the quota was exceeded before.
//!
//! Usage is measured as a *cost* in seconds of the quota: at 1 MB/s, 8 MB cost 8 s. The *burst* is the cost
//! that an idle client may incur at once, which is 10 s with 11 samples of 1 s.
//!
//! Work that is already done, such as a produce request, is always charged ([`Window::charge`]). A fetch is
//! charged only if it fits, and is otherwise refused with a throttle time ([`Window::try_charge`]).

use std::collections::VecDeque;
use std::time::Duration;

use minikafka_model::Mono;

use super::fetch_queue::{FetchQueue, Ticket};
use super::table::{Quota, QuotaValue};
use super::usage::{Usage, UsageTable, throttle_time};

/// The number and the length of a window's samples.
#[derive(Debug, Clone, Copy)]
pub struct WindowConfig {
    /// `quota.window.num`.
    pub samples: u32,
    /// `quota.window.size.seconds`.
    pub sample_length: Duration,
}

impl WindowConfig {
    /// How many seconds of its quota an idle client may use at once: all samples but the one in progress. A
    /// window of a single sample still allows a burst of one sample.
    pub fn burst(self) -> Duration {
        self.sample_length.saturating_mul(self.samples.saturating_sub(1).max(1))
    }

    /// How long a sample counts after its last use.
    fn span(self) -> Duration {
        self.sample_length.saturating_mul(self.samples)
    }
}

/// One window for each group of clients and quota type.
#[derive(Debug)]
pub struct Windows {
    config: WindowConfig,
    table: UsageTable<Window>,
}

impl Windows {
    /// Creates an empty table.
    pub fn new(config: WindowConfig) -> Windows {
        Windows { config, table: UsageTable::new() }
    }

    /// The number of windows.
    pub fn count(&self) -> usize {
        self.table.count()
    }

    /// Returns a client's window as it is at `now`.
    pub fn get(&mut self, quota: &Quota, now: Mono) -> &mut Window {
        self.table.get(quota, now, || Window::new(quota.value, self.config, now))
    }
}

/// The recent usage of the clients that share a quota. Costs are in seconds of the quota: at 1 MB/s, 8 MB
/// cost 8 s.
#[derive(Debug)]
pub struct Window {
    /// The quota, in units per second.
    rate: QuotaValue,
    config: WindowConfig,
    /// The latest time to which the window was advanced.
    now: Mono,
    /// The samples that still count, the oldest first.
    samples: VecDeque<Sample>,
    /// The connections whose last fetch did not fit.
    refused: FetchQueue,
    /// When a client began to wait for a fetch that exceeds the burst. It is kept here and not with the
    /// connection, because the client may time out and reconnect while it waits.
    oversized_since: Option<Mono>,
}

/// The usage within one `quota.window.size.seconds`.
#[derive(Debug)]
struct Sample {
    /// The time of the first charge.
    start: Mono,
    /// The time of the last charge. The sample is dropped one window later.
    last_use: Mono,
    /// The sum of the charges, in seconds of the quota.
    cost: f64,
}

impl Usage for Window {
    const TABLE_BYTES: usize = 16 << 20;
    const ENTRY_BYTES: usize = 600;

    fn rate(&self) -> QuotaValue {
        self.rate
    }

    fn advance(&mut self, now: Mono) {
        self.now = self.now.max(now);
        while self.samples.front().is_some_and(|oldest| now.since(oldest.last_use) >= self.config.span()) {
            self.samples.pop_front();
        }
        self.refused.expire(now);
    }

    fn is_unused(&self) -> bool {
        self.samples.is_empty() && self.refused.is_empty()
    }
}

impl Window {
    fn new(rate: QuotaValue, config: WindowConfig, now: Mono) -> Window {
        let refused = FetchQueue::new(config.span());
        Window { rate, config, now, samples: VecDeque::new(), refused, oversized_since: None }
    }

    /// Charges for work that is done, and returns the throttle time.
    pub fn charge(&mut self, amount: f64) -> Duration {
        // Finished work never waited in the queue, so it has no ticket. After `record`, its cost is part of
        // the window's usage, so the throttle time is computed for an additional cost of zero.
        self.record(amount / self.rate.0, None);
        self.throttle_time_for(0.0, None)
    }

    /// Charges for a fetch only if it fits into the window. A refused fetch takes a place in the queue.
    ///
    /// # Errors
    /// Returns the throttle time if the fetch does not fit.
    pub fn try_charge(&mut self, amount: f64, ticket: &Ticket) -> Result<(), Duration> {
        if amount <= 0.0 {
            // The connection has nothing to fetch, so it gives up its place in the queue.
            self.refused.serve(0.0, Some(ticket));
            return Ok(());
        }

        // A fetch that costs more than the burst could never fit into the window. So only one burst is
        // charged, and the client must first wait for as long as the rest would take at its quota.
        let full_cost = amount / self.rate.0;
        let cost = full_cost.min(self.config.burst().as_secs_f64());
        let is_oversized = full_cost > cost;
        if is_oversized && let Err(wait) = self.wait_out_excess(full_cost - cost) {
            self.refused.join(cost, ticket, self.now.after(wait));
            return Err(wait);
        }

        let wait = self.throttle_time_for(cost, Some(ticket));
        if !wait.is_zero() {
            self.refused.join(cost, ticket, self.now.after(wait));
            return Err(wait);
        }

        if is_oversized {
            self.oversized_since = None;
        }
        self.record(cost, Some(ticket));
        Ok(())
    }

    /// Makes a client wait `excess` seconds in advance for the part of a fetch that exceeds the burst. With a
    /// burst of 10 s, a fetch that costs 15 s waits 5 s.
    ///
    /// The wait starts only after the client has also waited for the usage that is already in the window.
    /// Returns `Ok` once the wait is over, and otherwise the time that remains.
    fn wait_out_excess(&mut self, excess: f64) -> Result<(), Duration> {
        let usage_paid_at = self.now.after(throttle_time(self.used()).min(self.config.span()));
        let waiting_since = *self.oversized_since.get_or_insert(usage_paid_at);
        let excess_paid_at = waiting_since.after(throttle_time(excess));

        let wait = throttle_time(excess_paid_at.since(self.now).as_secs_f64());
        if wait.is_zero() { Ok(()) } else { Err(wait) }
    }

    /// Adds a cost to the current sample, or begins a new sample if the current one is complete.
    fn record(&mut self, cost: f64, ticket: Option<&Ticket>) {
        if cost <= 0.0 {
            return;
        }
        self.refused.serve(cost, ticket);
        match self.samples.back_mut() {
            Some(sample) if self.now.since(sample.start) < self.config.sample_length => {
                sample.cost += cost;
                sample.last_use = self.now;
            }
            _ => self.samples.push_back(Sample { start: self.now, last_use: self.now, cost }),
        }
    }

    /// The throttle time for a further `cost`: the time that would bring the average rate down to the quota.
    ///
    /// A fetch that fits may still have to leave space for fetches that were refused before it (see
    /// [`FetchQueue`]). It then waits at most one sample length before it tries again.
    fn throttle_time_for(&self, cost: f64, ticket: Option<&Ticket>) -> Duration {
        let excess = self.used() + cost - self.averaging_seconds();
        let reserved = self.refused.reserved(cost, ticket, self.now);

        let for_own_usage = throttle_time(excess);
        let for_waiting_fetches = throttle_time(excess + reserved).min(self.config.sample_length);
        for_own_usage.max(for_waiting_fetches)
    }

    /// The usage in the window, in seconds of the quota.
    fn used(&self) -> f64 {
        self.samples.iter().map(|sample| sample.cost).sum()
    }

    /// The seconds over which usage is averaged, which is also the cost that fits into the window.
    ///
    /// This is the time since the oldest sample started, but at least the burst plus the elapsed part of the
    /// current sample. In other words, missing samples count as complete and empty, so that a new client may
    /// use a burst.
    fn averaging_seconds(&self) -> f64 {
        let elapsed = self.samples.front().map_or(0.0, |oldest| self.now.since(oldest.start).as_secs_f64());
        let in_progress = elapsed % self.config.sample_length.as_secs_f64();
        elapsed.max(self.config.burst().as_secs_f64() + in_progress)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn window(rate: f64) -> Window {
        let config = WindowConfig { samples: 11, sample_length: Duration::from_secs(1) };
        Window::new(QuotaValue(rate), config, Mono(0))
    }

    fn at(window: &mut Window, millis: u64) -> &mut Window {
        window.advance(Mono(millis * 1000));
        window
    }

    #[test]
    fn usage_counts_in_full_until_its_sample_leaves_the_window() {
        let mut window = window(1000.0);
        assert_eq!(window.charge(10_000.0), Duration::ZERO);
        assert_eq!(at(&mut window, 500).charge(110_000.0), Duration::from_millis(109_500));
        assert_eq!(at(&mut window, 5250).charge(1000.0), Duration::from_millis(110_750));
        assert_eq!(at(&mut window, 11_250).charge(0.0), Duration::from_millis(109_750));
        assert_eq!(at(&mut window, 11_500).charge(9000.0), Duration::ZERO);
        assert!(at(&mut window, 22_500).is_unused());
    }

    #[derive(Default)]
    struct Consumer {
        size: f64,
        pause_ms: u64,
        ticket: Ticket,
        /// When it fetches next.
        due_ms: u64,
        /// When it last got records.
        served_ms: u64,
        longest_wait_ms: u64,
    }

    /// Runs consumers with a backlog for 1,000 s, each with its fetch size and its pause after a fetch in ms.
    /// Returns their total rate and the longest time that each went without records, in seconds.
    fn consume(consumers: &[(f64, u64)]) -> (f64, Vec<u64>) {
        let mut window = window(1000.0);
        let mut states: Vec<_> = consumers
            .iter()
            .map(|&(size, pause_ms)| Consumer { size, pause_ms, ..Consumer::default() })
            .collect();
        let mut total = 0.0;

        while let Some(next) = states.iter_mut().filter(|it| it.due_ms < 1_000_000).min_by_key(|it| it.due_ms)
        {
            next.longest_wait_ms = next.longest_wait_ms.max(next.due_ms - next.served_ms);
            match at(&mut window, next.due_ms).try_charge(next.size, &next.ticket) {
                Ok(()) => {
                    total += next.size;
                    next.served_ms = next.due_ms;
                    next.due_ms += next.pause_ms;
                }
                Err(wait) => next.due_ms += wait.as_millis() as u64 + 5,
            }
        }
        (total / 1000.0, states.iter().map(|it| it.longest_wait_ms / 1000).collect())
    }

    #[test]
    fn the_rate_holds_for_any_fetch_size() {
        for size in [70.0, 900.0, 2000.0, 35_000.0] {
            let (rate, _) = consume(&[(size, 1)]);
            assert!((800.0..1050.0).contains(&rate), "{rate} in fetches of {size}");
        }
    }

    #[test]
    fn no_consumer_starves_whatever_the_sizes_and_rates_of_the_others() {
        let kinds = [(100.0, 1), (100.0, 100), (2000.0, 1), (4000.0, 300), (10_000.0, 1), (15_000.0, 1)];
        for number in 0..216 {
            let consumers = [number / 36, number / 6 % 6, number % 6].map(|it| kinds[it]);
            let (rate, longest) = consume(&consumers);
            assert!(longest.iter().all(|it| *it <= 90), "{consumers:?} waited {longest:?}");
            assert!((450.0..1400.0).contains(&rate), "{consumers:?} got {rate}");
        }
    }

    #[test]
    fn a_trickle_passes_a_waiting_fetch() {
        let (_, longest) = consume(&[(9000.0, 1), (9000.0, 1), (1.0, 100)]);
        assert_eq!(longest[2], 0);
    }

    #[test]
    fn nobody_leaves_space_for_a_fetch_that_is_due_after_the_window() {
        let mut window = window(1000.0);
        let [small, large] = [Ticket::default(), Ticket::default()];
        assert_eq!(window.try_charge(100_000.0, &large), Err(Duration::from_secs(90)));
        assert_eq!(window.try_charge(2000.0, &small), Ok(()));
    }

    #[test]
    fn a_place_is_given_up_with_the_connection_the_backlog_or_after_a_silence() {
        for case in ["closed", "empty", "silent"] {
            let mut window = window(1000.0);
            let [small, large] = [Ticket::default(), Ticket::default()];
            assert_eq!(window.try_charge(2000.0, &small), Ok(()));
            assert_eq!(window.try_charge(10_000.0, &large), Err(Duration::from_secs(2)));
            assert_eq!(window.try_charge(2000.0, &small), Err(Duration::from_secs(1)));
            match case {
                "closed" => drop(large),
                "empty" => assert_eq!(window.try_charge(0.0, &large), Ok(())),
                _ => window.advance(Mono(13_000_000)),
            }
            assert_eq!(at(&mut window, 0).try_charge(2000.0, &small), Ok(()), "{case}");
        }
    }

    #[test]
    fn a_batch_above_the_burst_passes_after_its_throttle_time_on_any_connection() {
        let mut window = window(1000.0);
        let mut fetch = |millis| at(&mut window, millis).try_charge(15_000.0, &Ticket::default());
        assert_eq!(fetch(0), Err(Duration::from_secs(5)));
        assert_eq!(fetch(3_600_000), Ok(()));
        assert_eq!(fetch(3_600_000), Err(Duration::from_secs(15)), "the wait pays for one only");
    }

    #[test]
    fn extreme_rates_give_times_that_fit_a_response() {
        let longest = Duration::from_millis(i32::MAX as u64);
        assert!((longest / 2..=longest).contains(&window(f64::MIN_POSITIVE).charge(1e9)));
        assert!(window(f64::MIN_POSITIVE).try_charge(1e9, &Ticket::default()).is_err_and(|it| it <= longest));
        assert_eq!(window(f64::MAX).charge(1e9), Duration::ZERO);
    }
}
