//! Plants one bug at a time in the production code. The standard runs must catch each.

use minikafka_sim::{Bug, Setup, World};

const MAX_SEEDS: u64 = 1000;

/// A seed that catches a rare bug. Trying it first saves most of the search, which still follows if it misses.
fn known_seed(bug: Bug) -> Option<u64> {
    use minikafka_log_manager::SeededBug as LogManager;
    use minikafka_replication::SeededBug as Replication;

    match bug {
        Bug::LogManager(LogManager::DeletionNeedsLease) => Some(16),
        Bug::LogManager(LogManager::ResignsWithoutSuccessor) => Some(104),
        Bug::Quorum(minikafka_quorum::SeededBug::NoReserve) => Some(220),
        Bug::Replication(Replication::FailedAppendIgnoresOffsets) => Some(93),
        Bug::Replication(Replication::HighWatermarkOverCommittedIsr) => Some(59),
        Bug::Replication(Replication::JoinWithoutBrokerEpoch) => Some(150),
        Bug::Replication(Replication::JoinWithoutEpochStart) => Some(175),
        _ => None,
    }
}

fn assert_caught(bugs: impl IntoIterator<Item = Bug>) {
    let mut missed = Vec::new();
    for bug in bugs {
        let run = |seed| World::new(&Setup::of_seed(seed)).with_bug(bug).simulate().0;
        // Only every fifth seed runs groups.
        let search = (1..=MAX_SEEDS).filter(|seed| seed % 5 == 0 || !matches!(bug, Bug::Coordinator(_)));
        let mut seeds = known_seed(bug).into_iter().chain(search);
        let Some((seed, violation)) = seeds.find_map(|seed| Some((seed, run(seed).broken?))) else {
            missed.push(bug);
            continue;
        };
        println!("{bug:?}: seed {seed} {violation}");
        assert_eq!(World::run(&Setup::of_seed(seed)).broken, None, "seed {seed} fails without the bug too");
    }
    assert!(missed.is_empty(), "{missed:?} not caught within {MAX_SEEDS} seeds");
}

#[test]
fn replication_bugs_are_caught() {
    assert_caught(minikafka_replication::SeededBug::ALL.iter().copied().map(Bug::Replication));
}

#[test]
fn log_manager_bugs_are_caught() {
    assert_caught(minikafka_log_manager::SeededBug::ALL.iter().copied().map(Bug::LogManager));
}

#[test]
fn quorum_bugs_are_caught() {
    assert_caught(minikafka_quorum::SeededBug::ALL.iter().copied().map(Bug::Quorum));
}

#[test]
fn the_storage_bug_is_caught() {
    assert_caught([Bug::SnapshotKeepsLastBatchOnly]);
}

#[test]
fn coordinator_bugs_are_caught() {
    assert_caught(minikafka_coordinator::SeededBug::ALL.iter().copied().map(Bug::Coordinator));
}

#[test]
fn each_transaction_anomaly_is_caught() {
    use minikafka_coordinator::SeededBug::{AbortPreparedOnLoad, AbortRemainingPartitions};
    use minikafka_replication::TransactionBug::{GuardNotChecked, ReadAboveLastStableOffset};

    for (bug, anomaly) in [
        (Bug::Transaction(ReadAboveLastStableOffset), "aborted read"),
        (Bug::Coordinator(AbortRemainingPartitions), "partial transaction"),
        (Bug::Coordinator(AbortPreparedOnLoad), "lost commit"),
        (Bug::Transaction(GuardNotChecked), "hanging transaction"),
    ] {
        let mut setups = (0..MAX_SEEDS).map(|n| Setup::of_seed(Setup::FIRST_TRANSACTIONAL_SEED + n));
        let shows = |setup: &Setup| {
            World::new(setup).with_bug(bug).simulate().0.broken.is_some_and(|it| it.contains(anomaly))
        };
        let setup = setups.find(shows).unwrap_or_else(|| panic!("{bug:?} caused no {anomaly}"));
        println!("{bug:?}: seed {}", setup.seed);
        assert_eq!(World::run(&setup).broken, None, "seed {} fails without the bug too", setup.seed);
    }
}

#[test]
fn the_bug_of_a_full_follower_is_caught() {
    assert_caught([Bug::Replication(minikafka_replication::SeededBug::FailedAppendIgnoresOffsets)]);
}

#[test]
fn share_group_bugs_are_caught() {
    use minikafka_coordinator::SeededBug::{ShareConfirmBeforeWrite, ShareWriteNotFenced};

    for bug in [ShareConfirmBeforeWrite, ShareWriteNotFenced].map(Bug::Coordinator) {
        let mut setups = (0..MAX_SEEDS).map(|n| Setup::of_seed(Setup::FIRST_SHARE_SEED + n));
        let shows = |setup: &Setup| {
            World::new(setup).with_bug(bug).simulate().0.broken.is_some_and(|it| it.contains("redelivered"))
        };
        let setup = setups.find(shows).unwrap_or_else(|| panic!("{bug:?} caused no redelivery"));
        println!("{bug:?}: seed {}", setup.seed);
        assert_eq!(World::run(&setup).broken, None, "seed {} fails without the bug too", setup.seed);
    }
}
