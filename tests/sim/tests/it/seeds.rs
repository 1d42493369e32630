//! The standard seeds, determinism, and runs that exceed the fault budget.

use minikafka_sim::{Coverage, Event, Fault, Outcome, Power, Setup, World, simulate_all};

const SEEDS: u64 = 200;
const TRANSACTIONAL_SEEDS: u64 = 30;
const SHARE_SEEDS: u64 = 20;
const VOTER_SEEDS: u64 = 40;
const RESTORE_SEEDS: u64 = 20;

/// Without `MINIKAFKA_TEST_ALL_SEEDS`, which tests/run sets, one seed in this many runs.
/// It is a prime, because the remainders of a seed select its settings.
const SAMPLE_STEP: u64 = 17;

pub(crate) fn runs_all_seeds() -> bool {
    std::env::var_os("MINIKAFKA_TEST_ALL_SEEDS").is_some()
}

fn assert_passed(outcome: &Outcome) {
    assert_eq!(outcome.broken, None, "seed {0}: cargo run -p minikafka-sim -- --seed {0}", outcome.seed);
}

fn run(setup: &Setup) -> (Outcome, Coverage) {
    let (outcome, coverage) = World::new(setup).simulate();
    assert_passed(&outcome);
    (outcome, coverage)
}

/// Whether records were lost, or `None` if an unclean election permitted that.
fn loses_records(setup: &Setup) -> Option<bool> {
    let (outcome, coverage) = run(setup);
    (!coverage.events.contains_key(&Event::UncleanElection)).then_some(outcome.losses > 0)
}

#[test]
fn the_standard_seeds_pass_and_reach_every_fault_and_event() {
    let step = if runs_all_seeds() { 1 } else { SAMPLE_STEP };
    let (mut total, mut void) = (Coverage::default(), 0);
    for (first, count) in [
        (1, SEEDS),
        (Setup::FIRST_TRANSACTIONAL_SEED, TRANSACTIONAL_SEEDS),
        (Setup::FIRST_SHARE_SEED, SHARE_SEEDS),
        (Setup::FIRST_VOTER_SEED, VOTER_SEEDS),
        (Setup::FIRST_RESTORE_SEED, RESTORE_SEEDS),
        // Few seeds leave a stalled controller, restore a broker, await directories, release a partition or
        // return to a former directory. `--coverage` shows which do.
        (467, 1),
        (Setup::FIRST_RESTORE_SEED + 23, 1),
        (Setup::FIRST_RESTORE_SEED + 49, 1),
        (Setup::FIRST_RESTORE_SEED + 51, 1),
        (Setup::FIRST_RESTORE_SEED + 22, 1),
        (Setup::FIRST_RESTORE_SEED + 127, 1),
        (Setup::FIRST_RESTORE_SEED + 24, 1),
        (Setup::FIRST_RESTORE_SEED + 35, 1),
        (Setup::FIRST_RESTORE_SEED + 38, 1),
        (Setup::FIRST_RESTORE_SEED + 134, 1),
    ] {
        let setup = |index| Setup::of_seed(first + index * step);
        simulate_all(count.div_ceil(step), setup, |outcome, coverage| {
            assert_passed(&outcome);
            total.add(&coverage);
            void += u64::from(outcome.void());
        });
    }

    // A sample misses the rare faults and events.
    if !runs_all_seeds() {
        return;
    }
    for fault in Fault::ALL {
        assert!(total.faults.contains_key(fault), "{fault:?} was never injected");
    }
    for event in Event::ALL {
        assert!(total.events.contains_key(event), "{event:?} never occurred");
    }
    assert!(void <= SEEDS / 5, "too little happened in {void} of {SEEDS} runs");
}

/// In this seed a broker runs out of file descriptors while it deletes a damaged log that it has replaced.
#[test]
fn a_failed_removal_of_a_replaced_log_is_tried_again() {
    run(&Setup::of_seed(3615));
}

#[test]
fn a_run_depends_only_on_its_seed() {
    let summary = |seed, trace| {
        let (outcome, coverage) = run(&Setup { trace, ..Setup::of_seed(seed) });
        (outcome.hash, outcome.steps, coverage)
    };
    let plain_seeds = if runs_all_seeds() { 1..=6 } else { 1..=1 };
    for seed in plain_seeds.chain([
        Setup::FIRST_TRANSACTIONAL_SEED,
        Setup::FIRST_SHARE_SEED,
        Setup::FIRST_VOTER_SEED,
        Setup::FIRST_RESTORE_SEED,
    ]) {
        assert_eq!(summary(seed, false), summary(seed, true), "seed {seed}");
    }
    assert_ne!(summary(1, false).0, summary(3, false).0);
}

#[test]
fn a_power_loss_on_all_brokers_is_seen_to_lose_records() {
    let setup = |seed| Setup { power: Power::FailsEverywhere, ..Setup::of_seed(seed) };
    // The seeds with an operator often allow unclean elections, or sync every write.
    let runs = (1..=100).filter(|seed| seed % 4 >= 2).filter_map(|seed| loses_records(&setup(seed)));
    assert_eq!(runs.take(8).collect::<Vec<_>>(), [true; 8]);
}

/// The odd standard seeds survive the same faults with ELR.
#[test]
fn without_elr_a_power_loss_among_other_faults_is_seen_to_lose_records() {
    let setup = |seed| Setup { elr: false, power: Power::FailsInStorms, ..Setup::of_seed(seed) };
    assert!((1..=1000).any(|seed| loses_records(&setup(seed)) == Some(true)));
}
