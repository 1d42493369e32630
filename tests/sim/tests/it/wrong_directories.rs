//! Schedules in which brokers start without their volumes, or on an outdated copy of their directory.

use std::collections::BTreeMap;
use std::time::Duration;

use minikafka_replication::{ReleaseScope, Severity};
use minikafka_sim::Event;
use minikafka_sim::schedule::{Backup, CONTROLLER, Run, Schedule, StepResult};

use crate::schedules::THREE_BROKERS;

/// Longer than any wait that has a limit.
pub(crate) const LONG: Duration = Duration::from_secs(12);

type Volumes = BTreeMap<i32, Backup>;

fn crash_all(run: &mut Run) -> StepResult {
    [1, 2, 3].into_iter().try_for_each(|broker| run.crash(broker))
}

/// Leaves broker 3 with five records, and the others with ten.
fn leave_broker_3_behind(run: &mut Run) -> StepResult {
    run.write(5)?;
    run.crash(3)?;
    run.write(5)?;
    run.crash(1)?;
    run.crash(2)
}

/// Starts all brokers, and these without their volumes.
pub(crate) fn start_without(run: &mut Run, brokers: &[i32]) -> Result<Volumes, String> {
    run.be_careless();
    let mut volumes = Volumes::new();
    for broker in brokers {
        volumes.insert(*broker, run.swap_disk(*broker, None)?);
    }
    run.heal()?;
    Ok(volumes)
}

fn remount(run: &mut Run, volumes: &mut Volumes, broker: i32) -> StepResult {
    run.until("it is safe to stop", |it| it.is_safe_to_stop(broker))?;
    run.stop(broker)?;
    run.swap_disk(broker, volumes.remove(&broker))?;
    run.start(broker)
}

/// Gives any succession the time to end.
fn let_time_pass(run: &mut Run) -> StepResult {
    run.expect_for(LONG, "time passes", |_| true)
}

pub(crate) fn await_recovery(run: &mut Run, end: i64) -> StepResult {
    run.until("all replicas have the records", |it| {
        it.isr() == [1, 2, 3] && (1..=3).all(|broker| it.log_end(broker) == Some(end))
    })
}

#[test]
fn volumes_that_return_one_at_a_time_keep_their_records() {
    for order in [[1, 2, 3], [3, 1, 2], [2, 3, 1]] {
        all_volumes_missing(order).check();
    }
    all_volumes_missing([1, 2, 3]).with_config("min.insync.replicas", "1").check();
}

pub(crate) fn all_volumes_missing(order: [i32; 3]) -> Schedule {
    Schedule::new(THREE_BROKERS, move |run| {
        run.write(5)?;
        crash_all(run)?;
        let mut volumes = start_without(run, &[1, 2, 3])?;
        let_time_pass(run)?;

        order.into_iter().try_for_each(|broker| remount(run, &mut volumes, broker))?;
        await_recovery(run, 5)
    })
}

#[test]
fn the_first_volume_to_return_does_not_lead_although_it_is_behind() {
    stale_volume_returns_first().check();
}

pub(crate) fn stale_volume_returns_first() -> Schedule {
    Schedule::new(THREE_BROKERS, |run| {
        leave_broker_3_behind(run)?;
        let mut volumes = start_without(run, &[1, 2, 3])?;
        run.until("the partition waits", |it| it.awaits_directories())?;
        remount(run, &mut volumes, 3)?;
        let_time_pass(run)?;
        run.expect("its copy is not safe to stop", |it| !it.is_safe_to_stop(3))?;

        remount(run, &mut volumes, 1)?;
        remount(run, &mut volumes, 2)?;
        await_recovery(run, 10)
    })
}

#[test]
fn with_a_minimum_of_one_the_wait_lasts_until_every_volume_is_back() {
    only_copy_returns_last().check();
}

pub(crate) fn only_copy_returns_last() -> Schedule {
    Schedule::new(THREE_BROKERS, |run| {
        run.write(5)?;
        run.be_careless();
        run.crash(2)?;
        run.crash(3)?;
        run.write(5)?;
        run.crash(1)?;
        let mut volumes = start_without(run, &[1, 2, 3])?;
        run.until("the partition waits", |it| it.awaits_directories())?;

        remount(run, &mut volumes, 2)?;
        remount(run, &mut volumes, 3)?;
        let_time_pass(run)?;
        remount(run, &mut volumes, 1)?;
        await_recovery(run, 10)
    })
    .with_config("min.insync.replicas", "1")
}

#[test]
fn the_wait_outlasts_a_restart_of_every_broker() {
    restart_without_volumes().check();
}

pub(crate) fn restart_without_volumes() -> Schedule {
    Schedule::new(THREE_BROKERS, |run| {
        run.write(5)?;
        crash_all(run)?;
        start_without(run, &[1, 2, 3])?;
        run.until("the partition waits", |it| it.awaits_directories())?;

        crash_all(run)?;
        run.heal()?;
        let_time_pass(run)?;
        run.expect("it waits again", |it| it.awaits_directories())?;
        assert!(run.release(ReleaseScope::AllDisplaced));
        await_recovery(run, 0)
    })
}

#[test]
fn only_an_unclean_release_goes_on_with_a_replica_that_may_be_behind() {
    Schedule::new(THREE_BROKERS, |run| {
        leave_broker_3_behind(run)?;
        start_without(run, &[1, 2])?;
        run.until("the partition waits", |it| it.awaits_directories())?;

        assert!(!run.release(ReleaseScope::AllDisplaced));
        run.expect_for(LONG, "it still waits", |it| it.awaits_directories())?;
        assert!(run.release(ReleaseScope::Any));
        await_recovery(run, 5)
    })
    .check();
}

#[test]
fn one_replaced_disk_never_blocks_if_another_replica_must_have_every_record() {
    for (broker, records) in [(1, 0), (2, 0), (3, 0), (1, 5), (3, 5)] {
        let replace_disk = move |stop_all: fn(&mut Run) -> StepResult| {
            Schedule::new(THREE_BROKERS, move |run| {
                run.write(records)?;
                stop_all(run)?;
                start_without(run, &[broker])?;
                run.write(1)
            })
        };
        replace_disk(crash_all).check();
        replace_disk(crash_all).unfinalized().check();

        let stop_cleanly = |run: &mut Run| [3, 2, 1].into_iter().try_for_each(|broker| run.stop(broker));
        replace_disk(stop_cleanly).with_config("min.insync.replicas", "1").check();
    }
}

/// Broker 1 commits five records alone, and returns without its disk after the minimum was raised.
#[test]
fn a_higher_minimum_does_not_end_the_wait_for_a_single_copy() {
    Schedule::new(THREE_BROKERS, |run| {
        run.write(5)?;
        run.stop(2)?;
        run.stop(3)?;
        run.write(5)?;
        run.set_config("min.insync.replicas", 2)?;
        run.crash(1)?;
        let mut volumes = start_without(run, &[1])?;
        let_time_pass(run)?;
        run.expect("the partition waits", |it| it.awaits_directories())?;
        remount(run, &mut volumes, 1)?;
        await_recovery(run, 10)
    })
    .with_config("min.insync.replicas", "1")
    .check();
}

#[test]
fn a_minimum_that_was_lowered_for_a_while_leaves_no_follower_complete() {
    Schedule::new(THREE_BROKERS, |run| {
        run.write(5)?;
        run.stop(2)?;
        run.stop(3)?;
        run.set_config("min.insync.replicas", 1)?;
        run.write(5)?;
        run.set_config("min.insync.replicas", 2)?;
        run.crash(1)?;
        start_without(run, &[1])?;
        let_time_pass(run)?;
        assert!(run.release(ReleaseScope::Any), "the partition waits");
        await_recovery(run, 5)
    })
    .check();
}

#[test]
fn a_redirected_reassignment_does_not_end_the_wait() {
    Schedule::new(THREE_BROKERS, |run| {
        run.create_topic(&[1])?;
        run.until("it takes writes", |it| it.takes_writes(1))?;
        run.set_config("min.insync.replicas", 1)?;
        run.write(5)?;
        run.set_config("min.insync.replicas", 2)?;
        run.stop(1)?;
        let mut volumes = start_without(run, &[1])?;
        for target in [2, 3] {
            run.reassign(&[target])?;
            let_time_pass(run)?;
        }

        run.expect("the partition waits", |it| it.awaits_directories())?;
        run.stop(1)?;
        run.swap_disk(1, volumes.remove(&1))?;
        run.start(1)?;
        run.until("the records have moved", |it| it.replicas() == [3] && it.log_end(3) == Some(5))
    })
    .without_topic()
    .check();
}

/// The marks of the first two must be gone when the third is replaced.
#[test]
fn disks_that_were_replaced_earlier_do_not_count() {
    Schedule::new(THREE_BROKERS, |run| {
        run.write(5)?;
        for broker in [1, 2] {
            run.stop(broker)?;
            start_without(run, &[broker])?;
            await_recovery(run, 5)?;
        }
        let_time_pass(run)?;

        [1, 2, 3].into_iter().try_for_each(|broker| run.stop(broker))?;
        run.lose_power(2)?;
        start_without(run, &[3])?;
        await_recovery(run, 5)
    })
    .with_config("min.insync.replicas", "1")
    .check();
}

#[test]
fn a_topic_that_allows_unclean_elections_does_not_wait() {
    Schedule::new(THREE_BROKERS, |run| {
        crash_all(run)?;
        start_without(run, &[1, 2, 3])?;
        run.write(1)
    })
    .with_config("unclean.leader.election.enable", "true")
    .check();
}

/// Leaves all brokers down. Broker 1 was the last leader with ten records, and has a copy with five.
fn return_to_old_disk(run: &mut Run) -> StepResult {
    run.write(5)?;
    run.stop(1)?;
    let old_disk = run.back_up(1);
    run.start(1)?;
    run.until("it is in sync", |it| it.isr() == [1, 2, 3])?;
    run.write(5)?;

    for broker in [2, 3, 1] {
        run.crash(broker)?;
        run.until("it is fenced", |it| !it.isr().contains(&broker))?;
    }
    run.swap_disk(1, Some(old_disk)).map(drop)
}

#[test]
fn an_outdated_copy_of_the_last_leader_hands_over() {
    outdated_copy().check();
}

pub(crate) fn outdated_copy() -> Schedule {
    Schedule::new(THREE_BROKERS, |run| {
        return_to_old_disk(run)?;
        run.start(2)?;
        run.start(3)?;
        run.start(1)?;
        await_recovery(run, 10)
    })
}

#[test]
fn an_outdated_copy_is_still_in_doubt_after_a_crash() {
    outdated_copy_started_twice().check();
}

pub(crate) fn outdated_copy_started_twice() -> Schedule {
    Schedule::new(THREE_BROKERS, |run| {
        return_to_old_disk(run)?;
        run.start(1)?;
        run.until("it has opened its log", |it| it.log_end(1) == Some(5))?;
        run.crash(1)?;
        run.heal()?;
        await_recovery(run, 10)
    })
}

#[test]
fn an_interrupted_start_does_not_wait_for_followers_that_stay_down() {
    interrupted_start(|run| {
        run.until("it leads alone", |it| it.takes_writes(1))?;
        run.expect("its log was never in doubt", |it| !it.has_seen(Event::DamageFound))
    })
    .check();
}

#[test]
fn before_the_finalization_an_interrupted_start_waits_briefly() {
    interrupted_start(|run| {
        run.until("its log is in doubt", |it| it.damage(1) == Some(Severity::Outdated))?;
        run.expect("it has said so", |it| it.has_seen(Event::OutdatedDirectoryMarked))?;
        run.within(LONG, "it leads alone", |it| it.takes_writes(1))
    })
    .unfinalized()
    .check();
}

fn interrupted_start(steps: fn(&mut Run) -> StepResult) -> Schedule {
    Schedule::new(THREE_BROKERS, move |run| {
        run.write(5)?;
        [2, 3, 1].into_iter().try_for_each(|broker| run.stop(broker))?;
        let old_epoch = run.state().broker_epoch(1);
        run.cut(CONTROLLER, 1);
        run.start(1)?;
        run.until("the registration is committed", |it| it.broker_epoch(1) > old_epoch)?;
        run.crash(1)?;
        run.reconnect();

        run.start(1)?;
        steps(run)
    })
    .with_config("min.insync.replicas", "1")
}

/// The directory has missed a registration and lacks a log, as if the partition had been created while the broker hung.
#[test]
fn before_the_finalization_a_log_that_an_outdated_directory_lacks_waits_briefly_too() {
    Schedule::new(THREE_BROKERS, |run| {
        run.reassign(&[2, 3])?;
        run.until("it is moved away", |it| it.replicas() == [2, 3])?;
        let_time_pass(run)?;
        run.stop(1)?;
        let without_log = run.back_up(1);
        run.start(1)?;
        run.reassign(&[1, 2, 3])?;
        await_recovery(run, 0)?;

        [2, 3, 1].into_iter().try_for_each(|broker| run.stop(broker))?;
        run.swap_disk(1, Some(without_log))?;
        run.start(1)?;
        run.until("its log is in doubt", |it| it.damage(1) == Some(Severity::Outdated))?;
        run.within(LONG, "it leads alone", |it| it.takes_writes(1))
    })
    .with_config("min.insync.replicas", "1")
    .unfinalized()
    .check();
}

#[test]
fn a_log_that_was_lost_and_moved_away_is_not_missed_when_it_is_assigned_again() {
    lost_log_assigned_again().check();
}

pub(crate) fn lost_log_assigned_again() -> Schedule {
    Schedule::new(THREE_BROKERS, |run| {
        run.write(5)?;
        run.stop(3)?;
        run.remove_logs(3)?;
        run.reassign(&[1, 2])?;
        run.until("it is moved away", |it| it.replicas() == [1, 2])?;
        run.start(3)?;
        run.until("it is back", |it| it.is_active(3))?;

        run.stop(3)?;
        run.reassign(&[1, 2, 3])?;
        run.start(3)?;
        await_recovery(run, 5)?;
        run.expect("it has reported no damage", |it| !it.has_seen(Event::DamageFound))
    })
}
