//! Runs the checks of the fuzz targets on their seeds and on a fixed sequence of mutations.
//!
//! The targets correct checksums, assert round trips, and start from recorded Kafka traffic and files.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::checks;

const MUTATIONS: usize = 1000;

fn run(target: &checks::Target) {
    let mut seeds = (target.seeds)();
    seeds.retain(|seed| !seed.is_empty());
    let valid = seeds.iter().filter_map(|seed| (target.check)(seed)).count();
    assert!(valid * 2 > seeds.len(), "only {valid} of {} seeds are accepted", seeds.len());

    let mut rng = StdRng::seed_from_u64(1);
    let mut accepted = 0;
    for seed in seeds.iter().cycle().take(MUTATIONS) {
        let mut input = seed.clone();
        let at = rng.random_range(0..input.len());
        match rng.random_range(0..6) {
            0 => input.truncate(at),
            1 => input.insert(at, rng.random()),
            2 => input[at..].iter_mut().take(4).for_each(|byte| *byte = 0xff),
            _ => input[at] ^= 1 << rng.random_range(0..8),
        }
        accepted += usize::from((target.check)(&input).is_some());
    }
    // Too few means that the mutations do not get past a checksum.
    assert!((MUTATIONS / 20..MUTATIONS).contains(&accepted), "{accepted} mutations are accepted");
}

#[test]
fn request() {
    run(&checks::REQUEST);
}

#[test]
fn response() {
    run(&checks::RESPONSE);
}

#[test]
fn record_batch() {
    run(&checks::RECORD_BATCH);
}

#[test]
fn log_segment() {
    run(&checks::LOG_SEGMENT);
}

#[test]
fn checkpoint() {
    run(&checks::CHECKPOINT);
}

#[test]
fn producer_snapshot() {
    run(&checks::PRODUCER_SNAPSHOT);
}

#[test]
fn metadata_snapshot() {
    run(&checks::METADATA_SNAPSHOT);
}

#[test]
fn metadata_log() {
    run(&checks::METADATA_LOG);
}
