//! The bounded history that a broker keeps of each replica: its earlier last stable offsets, how long records
//! have waited for replication or for a transaction, and how its followers have fared.
//!
//! The diagnostic rules read trends from it, such as how long a record has been readable or whether a
//! follower is catching up.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use minikafka_model::{BrokerId, Mono};
use minikafka_report::{IsrDepartures, LagTrend, OffsetSample};

/// How far back the samples and the ISR departures reach.
const KEPT_FOR: Duration = Duration::from_secs(15 * 60);
const MAX_SAMPLES: usize = 32;
const MAX_DEPARTURES: usize = 16;
const MAX_LAG_SAMPLES: usize = 10;
/// The shortest time over which a lag trend is reported. Over a shorter time, one large fetch would decide
/// the trend.
const MIN_TREND: Duration = Duration::from_secs(3);

/// The offsets of a replica at one moment.
#[derive(Debug, Clone, Copy)]
pub struct LogOffsets {
    pub last_stable: i64,
    pub high_watermark: i64,
    pub log_end: i64,
}

/// The recent offsets, waits and ISR departures of one replica.
#[derive(Debug, Default)]
pub struct LogHistory {
    /// The last stable offset, oldest first. Older samples are further apart.
    samples: VecDeque<(Mono, i64)>,
    /// The wait of the records above the high watermark.
    unreplicated: Option<Wait>,
    /// The wait of the records above the last stable offset.
    unstable: Option<Wait>,
    /// When each replica has left the ISR, oldest first.
    departures: BTreeMap<BrokerId, VecDeque<Mono>>,
    /// On a leader: the recent lags of each follower outside the ISR, oldest first.
    lags: BTreeMap<BrokerId, VecDeque<LagSample>>,
}

/// The records below `end` have been waiting for a watermark since `since`.
#[derive(Debug, Clone, Copy)]
struct Wait {
    end: i64,
    since: Mono,
}

#[derive(Debug, Clone, Copy)]
struct LagSample {
    at: Mono,
    log_end: i64,
    lag: i64,
}

impl Wait {
    /// Updates the wait of the records between `watermark` and `end`. Returns `None` if there are none. Under
    /// steady writes some record always waits, so it restarts once the watermark reaches the old `end`.
    fn update(wait: Option<Wait>, now: Mono, watermark: i64, end: i64) -> Option<Wait> {
        if watermark >= end {
            return None;
        }
        match wait {
            Some(wait) if watermark < wait.end => Some(wait),
            _ => Some(Wait { end, since: now }),
        }
    }

    /// How long the wait has lasted, or 0 if the watermark has passed its records.
    fn ms(wait: Option<Wait>, now: Mono, watermark: i64) -> u64 {
        wait.filter(|wait| watermark < wait.end).map_or(0, |wait| ms(now.since(wait.since)))
    }
}

fn ms(span: Duration) -> u64 {
    span.as_millis() as u64
}

impl LogHistory {
    /// Records the replica's current offsets. Call it about once a second.
    pub fn record(&mut self, now: Mono, offsets: LogOffsets) {
        let LogOffsets { last_stable, high_watermark, log_end } = offsets;
        self.unreplicated = Wait::update(self.unreplicated, now, high_watermark, log_end);
        self.unstable = Wait::update(self.unstable, now, last_stable, high_watermark);
        self.record_sample(now, last_stable);

        self.departures.retain(|_, times| {
            times.retain(|at| now.since(*at) < KEPT_FOR);
            !times.is_empty()
        });
    }

    fn record_sample(&mut self, now: Mono, offset: i64) {
        let samples = &mut self.samples;
        let was_truncated = samples.back().is_some_and(|(_, last)| *last > offset);
        if was_truncated {
            samples.clear();
        }

        // While the offset stands still, only the first and the latest sample are kept.
        let is_idle = samples.iter().rev().take(2).filter(|(_, last)| *last == offset).count() == 2;
        if is_idle {
            samples.pop_back();
        }
        samples.push_back((now, offset));

        while samples.get(1).is_some_and(|(at, _)| now.since(*at) > KEPT_FOR) {
            samples.pop_front();
        }
        if samples.len() > MAX_SAMPLES {
            // Thin out the samples, so that recent ones stay close together and old ones grow sparse. The
            // cost of dropping a sample is the gap between its neighbours, in thousandths of the newer
            // neighbour's age. A second is added to that age, which may be 0. The first and the last sample
            // always stay.
            let cost = |index: &usize| {
                let (before, after) = (samples[index - 1].0, samples[index + 1].0);
                1000 * ms(after.since(before)) / (ms(now.since(after)) + 1000)
            };
            let cheapest = (1..samples.len() - 1).min_by_key(cost).expect("there are many samples");
            samples.remove(cheapest);
        }
    }

    pub fn record_departure(&mut self, now: Mono, broker: BrokerId) {
        let times = self.departures.entry(broker).or_default();
        if times.len() == MAX_DEPARTURES {
            times.pop_front();
        }
        times.push_back(now);
    }

    /// Records the lag of each follower outside the ISR. `followers` has their log ends, and any follower
    /// that is not listed is forgotten.
    pub fn record_followers(&mut self, now: Mono, log_end: i64, followers: &[(BrokerId, i64)]) {
        self.lags.retain(|id, _| followers.iter().any(|(follower, _)| follower == id));
        for (id, own_end) in followers {
            let samples = self.lags.entry(*id).or_default();
            samples.push_back(LagSample { at: now, log_end: *own_end, lag: log_end - own_end });

            // Also drop the oldest samples while the follower's log end did not move between them. Its lag
            // grew while it was stopped, but that says nothing about its pace since it has resumed.
            while samples.len() > MAX_LAG_SAMPLES
                || samples.get(1).is_some_and(|it| it.log_end == samples[0].log_end)
            {
                samples.pop_front();
            }
        }
    }

    /// The earlier last stable offsets, oldest first.
    pub fn samples(&self, now: Mono) -> Vec<OffsetSample> {
        self.samples
            .iter()
            .map(|(at, offset)| OffsetSample { ms_ago: ms(now.since(*at)), offset: *offset })
            .collect()
    }

    pub fn unreplicated_ms(&self, now: Mono, high_watermark: i64) -> u64 {
        Wait::ms(self.unreplicated, now, high_watermark)
    }

    pub fn unstable_ms(&self, now: Mono, last_stable: i64) -> u64 {
        Wait::ms(self.unstable, now, last_stable)
    }

    pub fn departures(&self, now: Mono) -> Vec<IsrDepartures> {
        let summary = |(broker, times): (&BrokerId, &VecDeque<Mono>)| {
            Some(IsrDepartures {
                broker: *broker,
                count: times.len(),
                first_ms_ago: ms(now.since(*times.front()?)),
                last_ms_ago: ms(now.since(*times.back()?)),
            })
        };
        self.departures.iter().filter_map(summary).collect()
    }

    /// How the follower's lag has changed. Returns `None` unless it has been advancing for a few seconds.
    pub fn lag_trend(&self, follower: BrokerId) -> Option<LagTrend> {
        let samples = self.lags.get(&follower)?;
        let (first, last) = (samples.front()?, samples.back()?);
        let over = last.at.since(first.at);
        (over >= MIN_TREND).then(|| LagTrend { from: first.lag, to: last.lag, over_ms: ms(over) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Mono {
        Mono(0).after(Duration::from_secs(seconds))
    }

    fn stable(offset: i64) -> LogOffsets {
        LogOffsets { last_stable: offset, high_watermark: offset, log_end: offset }
    }

    #[test]
    fn a_day_of_writes_keeps_few_samples_and_the_recent_ones_close() {
        let mut history = LogHistory::default();
        (0..86_400).for_each(|second| history.record(at(second), stable(second as i64)));

        let samples = history.samples(at(86_399));
        assert!(samples.len() <= MAX_SAMPLES && samples[0].ms_ago >= ms(KEPT_FOR));
        for pair in samples.windows(2) {
            assert!(pair[0].ms_ago - pair[1].ms_ago <= pair[1].ms_ago / 2 + 1000, "{samples:?}");
        }
    }

    #[test]
    fn an_idle_log_keeps_the_time_of_its_last_write() {
        let mut history = LogHistory::default();
        (0..5000).for_each(|second| history.record(at(second), stable(7)));
        assert_eq!(Vec::from_iter(history.samples(at(4999)).iter().map(|it| it.ms_ago)), [4_999_000, 0]);
    }

    #[test]
    fn records_that_replicate_in_turn_do_not_wait_long() {
        let mut history = LogHistory::default();
        for second in 0..10 {
            history.record(at(second), LogOffsets { log_end: second as i64 + 1, ..stable(second as i64) });
        }
        assert_eq!((history.unreplicated_ms(at(20), 9), history.unreplicated_ms(at(20), 10)), (11_000, 0));
    }

    #[test]
    fn the_time_for_which_a_follower_was_stopped_is_not_its_trend() {
        let mut history = LogHistory::default();
        let mut record = |second: u64, own_end| {
            history.record_followers(at(second), 100 * second as i64, &[(BrokerId(2), own_end)]);
            history.lag_trend(BrokerId(2))
        };
        assert!((0..=8).all(|second| record(second, 0).is_none()));
        assert_eq!((record(9, 200), record(10, 400)), (None, None));
        assert_eq!(record(11, 600), Some(LagTrend { from: 800, to: 500, over_ms: 3000 }));
    }
}
