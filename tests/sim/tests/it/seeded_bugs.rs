//! Plants one bug at a time in the production code. A schedule or the standard runs must catch each.

use minikafka_sim::schedule::Schedule;
use minikafka_sim::{Bug, Fault, Runs, Setup, World};

use crate::directory_sequences::{self, Kind, Step, Stop};
use crate::{
    former_directories, ordinary_procedures, restores, schedules, stale_replicas, stalls, wrong_directories,
};

const MAX_SEEDS: u64 = 1000;

/// The bugs that few seeds catch, each with its schedule and the failure that it must cause.
fn rare_bugs() -> Vec<(Bug, Schedule, &'static str)> {
    use minikafka_log_manager::SeededBug as LogManager;
    use minikafka_quorum::SeededBug as Quorum;
    use minikafka_replication::SeededBug as Replication;

    vec![
        (
            Bug::LogManager(LogManager::DeletionNeedsLease),
            schedules::deletion_without_a_controller(),
            "until the segments are deleted",
        ),
        (
            Bug::LogManager(LogManager::ResignsWithoutSuccessor),
            schedules::damaged_leader_without_a_successor(),
            "an unclean election replaced the live leader",
        ),
        (Bug::Replication(Replication::SuccessorIgnored), schedules::replaced_leader(), "two processes lead"),
        (
            Bug::Replication(Replication::RespondsAfterFreeze),
            schedules::frozen_leader_with_a_request(),
            "before any heartbeat",
        ),
        (Bug::Quorum(Quorum::FoundingsNotCompared), restores::second_cluster(), "contradicts"),
        (Bug::Quorum(Quorum::OwnPauseCountsAsSilence), stalls::paused_controller(), "no broker is fenced"),
        (
            Bug::Quorum(Quorum::EveryPauseRenewsSessions),
            crate::slow_quorum::repeatedly_paused_sole_controller(),
            "until broker 2 leads",
        ),
        (Bug::Quorum(Quorum::StalledControllerKeepsBrokers), stalls::hung_controllers(), "learn of the move"),
        (Bug::Replication(Replication::OwnStallCountsAsLag), stalls::paused_leader(), "the ISR stays full"),
        (
            Bug::LogManager(LogManager::SlowOperationsForgotten),
            stalls::equally_slow_disks(),
            "the leader stays",
        ),
        (
            Bug::Replication(Replication::PlannedStopIgnored),
            crate::stragglers::planned_stop(2),
            "keeps its minimum",
        ),
        (
            Bug::LogManager(LogManager::DeletionBeforeQueuedUpdate),
            stale_replicas::retention_raised_during_a_stall(),
            "the records stay",
        ),
        (Bug::Quorum(Quorum::NoReserve), schedules::full_controller(), "set segment.ms"),
        (
            Bug::Replication(Replication::StragglerShrinksBelowMinIsr),
            crate::stragglers::second_straggler(),
            "a straggler's removal leaves the ISR",
        ),
        (
            Bug::Replication(Replication::NeededStragglerStaysHeld),
            crate::stragglers::second_straggler(),
            "until broker 3 replaces broker 2",
        ),
        (
            Bug::Replication(Replication::NeededStragglerStaysHeld),
            crate::stragglers::other_follower_stopped(),
            "until broker 3 returns",
        ),
        (
            Bug::Replication(Replication::FailedAppendIgnoresOffsets),
            schedules::full_follower(),
            "until the segments are deleted",
        ),
        (
            Bug::Replication(Replication::HighWatermarkOverCommittedIsr),
            schedules::unconfirmed_isr_expansion(),
            "ISR member 3 lacks committed records",
        ),
        (
            Bug::Replication(Replication::JoinWithoutBrokerEpoch),
            schedules::follower_restart_while_cut_off(),
            "broker 3 is proposed as",
        ),
        (
            Bug::Replication(Replication::JoinWithoutEpochStart),
            schedules::new_leader_with_a_stale_high_watermark(),
            "ISR member 3 lacks committed records",
        ),
        (
            Bug::Replication(Replication::LeadershipContinuesOverGap),
            schedules::leader_that_misses_an_epoch(),
            "which it did not lead",
        ),
    ]
}

/// The rules for emptied directories, older copies and restored controllers, in the same form. Once a cluster is
/// finalized, the metadata makes up for a bug in what a broker concludes from its own files.
fn restore_bugs() -> Vec<(Bug, Schedule, &'static str)> {
    use minikafka_log_manager::SeededBug as LogManager;
    use minikafka_replication::SeededBug as Replication;

    const LOSS: &str = "lacks committed records";
    const STALE_READ: &str = "is visible where";
    const REVIVAL: &str = "a deleted key is back";

    let log_manager = [
        (LogManager::FormerDirectoryTrusted, former_directories::late_follower("1"), STALE_READ),
        (LogManager::FormerDirectoryTrusted, former_directories::late_follower("2"), LOSS),
        (LogManager::SupersededLogsNotSaved, former_directories::crash_while_waiting(), STALE_READ),
        (LogManager::UnfencedBeforeMarkIsSaved, former_directories::unsaved_mark(), STALE_READ),
        (LogManager::NewLogsNotSaved, wrong_directories::restart_without_volumes().unfinalized(), LOSS),
        (
            LogManager::MarksOutliveTheirDirectory,
            ordinary_procedures::data_copied_back(0).unfinalized(),
            "until all replicas have",
        ),
        (LogManager::OutdatedDirectoryTrusted, wrong_directories::outdated_copy().unfinalized(), LOSS),
        (
            LogManager::OutdatedDirectoryForgotten,
            wrong_directories::outdated_copy_started_twice().unfinalized(),
            LOSS,
        ),
        (LogManager::UnassignedLogsRemembered, wrong_directories::lost_log_assigned_again(), "no damage"),
        (LogManager::EmptiedBrokerStaysEligible, restores::emptied_eligible_replica().unfinalized(), LOSS),
        (LogManager::MarkerWithoutChecksum, restores::restored_eligible_replica().unfinalized(), LOSS),
        (LogManager::OlderCopyLeadsUnchecked, restores::last_leader_restored_twice().unfinalized(), LOSS),
        (LogManager::StaleMarkerForgotten, restores::last_leader_restored_twice().unfinalized(), LOSS),
        (LogManager::OlderCopyLeadsWithNewLog, restores::copy_without_the_partition(), LOSS),
        (
            LogManager::OlderCopyCountsAsShortened,
            restores::copy_after_a_power_loss().unfinalized(),
            "the later log has won",
        ),
        (
            LogManager::StaleMarkerRemovedBeforeCatchUp,
            restores::restore_after_a_tombstone_expired().unfinalized(),
            REVIVAL,
        ),
        (
            LogManager::FinishedRepairResumed,
            crate::two_pass_copies::finished_repair(),
            "until it takes writes",
        ),
        (LogManager::HistoryOmitsSettings, restores::lost_setting(), "until a broker exits"),
        (LogManager::UnverifiedLogComparedByLength, restores::lost_election(), STALE_READ),
        (LogManager::UnverifiedLogSalvaged, restores::lost_election_with_a_late_follower(), STALE_READ),
    ];
    let replication = [
        (Replication::FormerDirectoryStopsWaiting, former_directories::crash_while_waiting(), STALE_READ),
        (Replication::NewLogsTakeOver, wrong_directories::all_volumes_missing([1, 2, 3]), LOSS),
        (
            Replication::FirstReturnedDirectoryTakesOver,
            wrong_directories::stale_volume_returns_first().unfinalized(),
            LOSS,
        ),
        (Replication::SingleCopyIgnored, wrong_directories::only_copy_returns_last(), LOSS),
        (
            Replication::AbsentBrokerAwaitedForever,
            ordinary_procedures::absent_broker(&[1, 2]),
            "until a leader takes",
        ),
        (
            Replication::ReturnedBrokerGetsNoTime,
            ordinary_procedures::late_return(),
            "until all replicas have",
        ),
        (Replication::OldTailCommitted, former_directories::late_follower("1"), STALE_READ),
        (Replication::OlderCopyComparedByLength, restores::restored_tail(), STALE_READ),
        (Replication::ReadWhileAwaitingFollowers, restores::restored_tail(), STALE_READ),
        (Replication::OlderCopyServesAsFollower, restores::restored_tail(), STALE_READ),
        (Replication::OlderCopyTrustedInIsr, restores::restored_tail(), STALE_READ),
        (
            Replication::OffsetsWhileAwaitingFollowers,
            restores::last_leader_restored_twice(),
            "latest offset went back",
        ),
        (
            Replication::SetAsideLogComparedByLength,
            restores::restore_during_a_repair(),
            "until broker 2 takes over",
        ),
        (
            Replication::EmptiedFollowerIgnored,
            restores::restore_after_deleting_all_records().unfinalized(),
            "went back from 10 to 5|lacks committed records below 10|leave the valid offset 10",
        ),
        (
            Replication::EmptiedLeaderYields,
            restores::copy_after_deleting_all_records(),
            "the copy's end has won",
        ),
        (
            Replication::OlderCopyContinuedOverGap,
            restores::restore_after_a_tombstone_expired().unfinalized(),
            REVIVAL,
        ),
        (
            Replication::CopyContinuedFromAnotherLeader,
            crate::compacted_copies::copy_from_two_leaders(
                crate::compacted_copies::Cause::ReplacedDisk,
                false,
            ),
            "a deleted key is back|the key is deleted",
        ),
        (
            Replication::LaggingFollowerResetsConsumer,
            restores::consumer_ahead_of_a_follower(),
            "leave the valid offset",
        ),
        (
            Replication::NotCoordinatorWhileAwaitingFollowers,
            restores::restored_coordinator(),
            "NOT_COORDINATOR",
        ),
    ];
    let log_manager = log_manager.map(|(bug, schedule, failure)| (Bug::LogManager(bug), schedule, failure));
    let replication = replication.map(|(bug, schedule, failure)| (Bug::Replication(bug), schedule, failure));
    log_manager.into_iter().chain(replication).collect()
}

/// `|` separates the failures that a bug may cause.
fn assert_schedules_fail(bugs: Vec<(Bug, Schedule, &str)>) {
    let mut missed = Vec::new();
    for (bug, schedule, expected) in bugs {
        let schedule = schedule.with_bug(bug);
        missed.extend(Schedule::SEEDS.into_iter().find_map(|seed| match schedule.run(seed) {
            Ok(()) => Some(format!("{bug:?} was not caught with seed {seed}")),
            Err(failure) if expected.split('|').any(|text| failure.summary.contains(text)) => None,
            Err(failure) => Some(format!("{bug:?} should cause {expected:?}, not:\n{failure}")),
        }));
    }
    assert!(missed.is_empty(), "{}", missed.join("\n"));
}

#[test]
fn each_rare_bug_fails_its_schedule() {
    assert_schedules_fail(rare_bugs());
}

#[test]
fn each_restore_bug_fails_its_schedule() {
    assert_schedules_fail(restore_bugs());
}

#[test]
fn the_restore_schedules_pass_without_their_bugs() {
    restore_bugs().iter().for_each(|(_, schedule, _)| schedule.check());
}

/// The bugs that let a leader combine two metadata images, each with its schedule.
fn mixed_image_bugs() -> [(Bug, Schedule); 3] {
    use minikafka_log_manager::SeededBug::{ConfigAppliedBeforeRole, QueuedRoleMovesBehindConfig};
    use minikafka_replication::SeededBug::SmallIsrBeforeItsMinimum;

    [
        (Bug::LogManager(ConfigAppliedBeforeRole), stale_replicas::role_and_minimum_at_once()),
        (Bug::LogManager(QueuedRoleMovesBehindConfig), stale_replicas::role_and_minimum_queued()),
        (Bug::Replication(SmallIsrBeforeItsMinimum), stale_replicas::isr_before_its_minimum()),
    ]
}

#[test]
fn a_leader_that_mixes_two_images_fails_its_schedule_and_one_of_500_seeds() {
    const LOSS: &str = "lacks committed records|is visible where";
    for (bug, schedule) in mixed_image_bugs() {
        assert_schedules_fail(vec![(bug, schedule, LOSS)]);

        let run = |seed| World::new(&Setup::of_seed(seed)).with_bug(bug).simulate().0;
        let found = (1..=500).find_map(|seed| Some((seed, run(seed).broken?)));
        let (seed, violation) = found.unwrap_or_else(|| panic!("{bug:?} was not caught"));
        println!("{bug:?}: seed {seed} {violation}");
        assert!(LOSS.split('|').any(|text| violation.contains(text)), "{bug:?}: {violation}");
        assert_eq!(World::run(&Setup::of_seed(seed)).broken, None, "seed {seed} fails without the bug too");
    }
}

/// The bugs that lose no record, each with what clients must notice.
fn stalling_bugs() -> [(Bug, &'static str); 3] {
    use minikafka_replication::SeededBug::{
        EpochBumpResetsLeader, NewReplicaCreditedWithPast, OversizedBatchWaits,
    };

    [
        (Bug::Replication(OversizedBatchWaits), "failed with REQUEST_TIMED_OUT"),
        (Bug::Replication(EpochBumpResetsLeader), "failed with NOT_LEADER_OR_FOLLOWER"),
        (Bug::Replication(NewReplicaCreditedWithPast), "a new replica holds the high watermark"),
    ]
}

/// The bugs that need the seeds with transactions, each with the anomaly that it must cause.
fn transaction_bugs() -> [(Bug, &'static str); 4] {
    use minikafka_coordinator::SeededBug::{AbortPreparedOnLoad, AbortRemainingPartitions};
    use minikafka_replication::TransactionBug::{GuardNotChecked, ReadAboveLastStableOffset};

    [
        (Bug::Transaction(ReadAboveLastStableOffset), "aborted read"),
        (Bug::Coordinator(AbortRemainingPartitions), "partial transaction"),
        (Bug::Coordinator(AbortPreparedOnLoad), "lost commit"),
        (Bug::Transaction(GuardNotChecked), "hanging transaction"),
    ]
}

/// The bugs that the enumeration must find, each with a sequence of a sole replica and the rule that it breaks.
fn directory_bugs() -> [(Bug, Vec<Step>, &'static str); 4] {
    use minikafka_log_manager::SeededBug::{
        DisplacementIgnored, FormerDirectoryReportedAsLoss, IncarnationNotStored, ReleaseNotRecorded,
    };

    const REUSE: &str = "lacks committed records|no acknowledged offset is reused";
    let on = |kind| Step::Restart(Stop::Clean, kind);
    [
        (DisplacementIgnored, vec![on(Kind::Empty), Step::CreateTopic, Step::Write, on(Kind::Former)], REUSE),
        (FormerDirectoryReportedAsLoss, vec![on(Kind::Empty), on(Kind::Former)], "no loss is reported"),
        (IncarnationNotStored, vec![on(Kind::OlderCopy)], REUSE),
        (ReleaseNotRecorded, vec![on(Kind::Empty), Step::Release], "until the release takes effect"),
    ]
    .map(|(bug, steps, rule)| (Bug::LogManager(bug), steps, rule))
}

#[test]
fn the_enumeration_finds_each_old_rule_for_wrong_directories() {
    for (bug, steps, rule) in directory_bugs() {
        // The other cases would only repeat the failure, each at the cost of a trace.
        let mut cases = directory_sequences::cases(steps.len() - 1);
        cases.retain(|case| case.replicas == 1 && case.steps.iter().all(|step| steps.contains(step)));
        let failures = directory_sequences::failures(&cases, Some(bug));
        let mut found =
            failures.iter().filter(|(case, _)| case.steps == steps).map(|(_, failure)| &failure.summary);
        let breaks_rule = |summary: &String| rule.split('|').any(|text| summary.contains(text));
        assert!(found.clone().any(breaks_rule), "{bug:?} in {steps:?}: {:?}", found.next());
    }
}

/// The bugs that need the seeds with a share group.
fn share_bugs() -> [Bug; 2] {
    use minikafka_coordinator::SeededBug::{ShareConfirmBeforeWrite, ShareWriteNotFenced};

    [ShareConfirmBeforeWrite, ShareWriteNotFenced].map(Bug::Coordinator)
}

/// Searches the standard seeds for each bug that is in none of the lists above, so a new bug is always tested.
fn assert_caught(bugs: impl IntoIterator<Item = Bug>) {
    let mut listed = share_bugs().to_vec();
    listed.extend(rare_bugs().into_iter().chain(restore_bugs()).map(|(bug, ..)| bug));
    listed.extend(directory_bugs().map(|(bug, ..)| bug));
    listed.extend(mixed_image_bugs().map(|(bug, _)| bug));
    listed.extend(stalling_bugs().into_iter().chain(transaction_bugs()).map(|(bug, _)| bug));

    let mut missed = Vec::new();
    for bug in bugs.into_iter().filter(|bug| !listed.contains(bug)) {
        let run = |seed| World::new(&Setup::of_seed(seed)).with_bug(bug).simulate().0;
        // Only every fifth seed runs groups.
        let mut seeds = (1..=MAX_SEEDS).filter(|seed| seed % 5 == 0 || !matches!(bug, Bug::Coordinator(_)));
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

/// The standard seeds of the gate must catch each.
#[test]
fn bugs_that_only_stall_or_fail_clients_are_caught() {
    for (bug, symptom) in stalling_bugs() {
        let mut setups = (1..=200).map(Setup::of_seed).filter(|it| it.runs == Runs::Both);
        let shows = |setup: &Setup| {
            let (outcome, _) = World::new(setup).with_bug(bug).simulate();
            outcome.broken.is_some_and(|it| it.contains("without a fault") && it.contains(symptom))
        };
        let setup = setups.find(shows).unwrap_or_else(|| panic!("{bug:?} never caused {symptom:?}"));
        println!("{bug:?}: seed {}", setup.seed);
        assert_eq!(World::run(&setup).broken, None, "seed {} fails without the bug too", setup.seed);
    }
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
    for (bug, anomaly) in transaction_bugs() {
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
fn share_group_bugs_are_caught() {
    for bug in share_bugs() {
        let mut setups = (0..MAX_SEEDS).map(|n| Setup::of_seed(Setup::FIRST_SHARE_SEED + n));
        let shows = |setup: &Setup| {
            World::new(setup).with_bug(bug).simulate().0.broken.is_some_and(|it| it.contains("redelivered"))
        };
        let setup = setups.find(shows).unwrap_or_else(|| panic!("{bug:?} caused no redelivery"));
        println!("{bug:?}: seed {}", setup.seed);
        assert_eq!(World::run(&setup).broken, None, "seed {} fails without the bug too", setup.seed);
    }
}

/// The seeds draw the slips and their order. They inject no other fault, which would make the search ten times longer.
#[test]
fn a_careless_operator_finds_the_bugs_that_trust_wrong_directories() {
    use minikafka_log_manager::SeededBug::OutdatedDirectoryTrusted;
    use minikafka_replication::SeededBug::{FirstReturnedDirectoryTakesOver, NewLogsTakeOver};

    for bug in [
        Bug::Replication(NewLogsTakeOver),
        Bug::Replication(FirstReturnedDirectoryTakesOver),
        Bug::LogManager(OutdatedDirectoryTrusted),
    ] {
        let mut setups = (0..MAX_SEEDS).map(|n| Setup {
            only_fault: Some(Fault::WrongDirectoriesAfterFullStop),
            ..Setup::of_seed(Setup::FIRST_RESTORE_SEED + n)
        });
        let shows = |setup: &Setup| {
            let (outcome, _) = World::new(setup).with_bug(bug).simulate();
            outcome.broken.is_some_and(|it| it.contains("lacks committed records"))
        };
        let setup = setups.find(shows).unwrap_or_else(|| panic!("{bug:?} was not caught"));
        println!("{bug:?}: seed {}", setup.seed);
        assert_eq!(World::run(&setup).broken, None, "seed {} fails without the bug too", setup.seed);
    }
}

#[test]
fn voter_change_bugs_are_caught() {
    use minikafka_raft::SeededBug::{OverlappingVoterChanges, VoterChangeBeforeOwnCommit};

    for (bug, violation) in
        [(OverlappingVoterChanges, "overlap"), (VoterChangeBeforeOwnCommit, "before a commit in its term")]
    {
        let mut setups = (0..MAX_SEEDS).map(|n| Setup::of_seed(Setup::FIRST_VOTER_SEED + n));
        let shows = |setup: &Setup| {
            World::new(setup)
                .with_bug(Bug::Raft(bug))
                .simulate()
                .0
                .broken
                .is_some_and(|it| it.contains(violation))
        };
        let setup = setups.find(shows).unwrap_or_else(|| panic!("{bug:?} was not caught"));
        assert_eq!(World::run(&setup).broken, None, "seed {} fails without the bug too", setup.seed);
    }
}
