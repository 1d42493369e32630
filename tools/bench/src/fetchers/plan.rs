//! Turns the flags of `bench fetchers` into the combinations of parameters to measure, which are called
//! *cells*.
//!
//! `--node-config` may set a key that a flag also varies. Its value is then measured like a value of that
//! flag, so that every row of the results shows the setting that was really in effect. For example,
//! `--node-config num.replica.fetchers=3` measures three threads instead of the default counts, and together
//! with `--threads 1,8` it measures 1, 8 and 3.

use std::ops::RangeInclusive;

use clap::ValueEnum;
use minikafka_command::{Failure, Outcome};

use super::cell::{
    Cell, DEFAULT_PARTITION_BYTES, IN_FLIGHT_KEY, PARTITION_BYTES_KEY, RESPONSE_BYTES_KEY, SPREAD_KEY,
    THREADS_KEY,
};
use crate::args::{FetchSize, Fetchers, ThreadSpread};

/// The valid values of a number of threads or of fetches in flight.
const COUNTS: RangeInclusive<u64> = 1..=64;
/// The valid values of a fetch size limit, which is a Java `int` in Kafka.
const BYTES: RangeInclusive<u64> = 0..=i32::MAX as u64;

/// Returns every combination of the values. Those that differ only in their threads are neighbours.
pub(super) fn cells(args: &Fetchers) -> Outcome<Vec<Cell>> {
    let count = |key| Outcome::Ok(configured_number(args, key, COUNTS)?.map(|count| count as u16));
    let thread_counts = values_to_measure(count(THREADS_KEY)?, &args.threads, &[1, 2, 4, 8]);
    let in_flight_counts = values_to_measure(count(IN_FLIGHT_KEY)?, &args.in_flight, &[1]);
    let sizes = response_sizes(args)?;
    let partition_bytes =
        configured_number(args, PARTITION_BYTES_KEY, BYTES)?.unwrap_or(DEFAULT_PARTITION_BYTES);
    let chosen_spreads = values_to_measure(configured_spread(args)?, &args.spread, &[]);

    let mut cells = Vec::new();
    for &partitions in &args.partitions {
        for &response_bytes in &sizes {
            for spread in values_to_measure(None, &chosen_spreads, &[ThreadSpread::Even, ThreadSpread::Kafka])
            {
                // Changing the fetches in flight takes a restart, so they vary less often than the round-trip
                // time.
                for &in_flight in &in_flight_counts {
                    for &rtt_ms in &args.rtt {
                        cells.extend(thread_counts.iter().map(|&threads| Cell {
                            threads,
                            in_flight,
                            rtt_ms,
                            partitions,
                            response_bytes,
                            partition_bytes,
                            spread,
                        }));
                    }
                }
            }
        }
    }

    if chosen_spreads.is_empty() {
        // Assigning partitions by Kafka's hash can leave threads idle. That lowers the rate only if the round
        // trip is the bottleneck, so by default the hash is measured only with small responses and a delay.
        let is_small = |cell: &Cell| cell.response_bytes <= FetchSize::Small.response_bytes();
        let shows_hash = |cell: &Cell| !args.kafka && is_small(cell) && cell.rtt_ms > 0;
        cells.retain(|cell| cell.spread == ThreadSpread::Even || shows_hash(cell));
    }
    Ok(cells)
}

/// Returns the one combination that `--load` is measured under, and the thread counts if the user has chosen them.
pub(super) fn cell_for_load(args: &Fetchers) -> Outcome<(Cell, Vec<u16>)> {
    fn only<T: Copy>(flag: &str, values: &[T]) -> Outcome<T> {
        match values {
            [value] => Ok(*value),
            _ => Err(Failure::usage(format!("with --load, {flag} takes the one value of your cluster"))),
        }
    }

    let count = |key| Outcome::Ok(configured_number(args, key, COUNTS)?.map(|count| count as u16));
    let sizes = Vec::from_iter(args.sizes.iter().map(|size| size.response_bytes()));
    let configured_size = configured_number(args, RESPONSE_BYTES_KEY, BYTES)?;
    let cell = Cell {
        threads: 1,
        in_flight: only("--in-flight", &values_to_measure(count(IN_FLIGHT_KEY)?, &args.in_flight, &[1]))?,
        rtt_ms: only("--rtt", &args.rtt)?,
        partitions: only("--partitions", &args.partitions)?,
        response_bytes: only(
            "--sizes",
            &values_to_measure(configured_size, &sizes, &[FetchSize::Default.response_bytes()]),
        )?,
        partition_bytes: configured_number(args, PARTITION_BYTES_KEY, BYTES)?
            .unwrap_or(DEFAULT_PARTITION_BYTES),
        spread: only(
            "--spread",
            &values_to_measure(configured_spread(args)?, &args.spread, &[ThreadSpread::Even]),
        )?,
    };
    Ok((cell, values_to_measure(count(THREADS_KEY)?, &args.threads, &[])))
}

/// Returns the response limits to measure. If `--node-config` sets one, `--sizes default` means that limit.
fn response_sizes(args: &Fetchers) -> Outcome<Vec<u64>> {
    let configured = configured_number(args, RESPONSE_BYTES_KEY, BYTES)?;
    let given = args.sizes.iter().filter(|size| configured.is_none() || **size != FetchSize::Default);
    let given = Vec::from_iter(given.map(|size| size.response_bytes()));
    Ok(values_to_measure(
        configured,
        &given,
        &[FetchSize::Default, FetchSize::Small].map(FetchSize::response_bytes),
    ))
}

/// Returns the values `given` by a flag and the one `configured` by `--node-config`, or the defaults if there
/// are none.
fn values_to_measure<T: Copy + PartialEq>(configured: Option<T>, given: &[T], defaults: &[T]) -> Vec<T> {
    let mut values = given.to_vec();
    values.extend(configured.filter(|value| !given.contains(value)));
    if values.is_empty() { defaults.to_vec() } else { values }
}

/// The last value that `--node-config` gives a key.
fn configured<'a>(args: &'a Fetchers, key: &str) -> Option<&'a str> {
    args.node_config.iter().rfind(|(given, _)| given == key).map(|(_, value)| value.trim())
}

/// Parses the value that `--node-config` gives a key, and fails unless it is a number in `range`.
fn configured_number(args: &Fetchers, key: &str, range: RangeInclusive<u64>) -> Outcome<Option<u64>> {
    let Some(text) = configured(args, key) else { return Ok(None) };
    match text.parse() {
        Ok(number) if range.contains(&number) => Ok(Some(number)),
        _ => Err(Failure::usage(format!(
            "--node-config {key}={text}: expected a number from {} to {}",
            range.start(),
            range.end()
        ))),
    }
}

/// Parses the strategy for assigning partitions to threads, if `--node-config` sets one.
fn configured_spread(args: &Fetchers) -> Outcome<Option<ThreadSpread>> {
    let Some(text) = configured(args, SPREAD_KEY) else { return Ok(None) };
    let invalid = |_| Failure::usage(format!("--node-config {SPREAD_KEY}={text}: expected even or kafka"));
    let ignore_case = true;
    ThreadSpread::from_str(text, ignore_case).map(Some).map_err(invalid)
}
