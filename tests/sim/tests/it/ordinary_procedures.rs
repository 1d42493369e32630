//! Schedules of ordinary work that looks like a slip: the rules against wrong directories must not stand in its way.

use std::time::Duration;

use minikafka_replication::ReleaseScope;
use minikafka_sim::schedule::{CONTROLLER, Run, Schedule, StepResult};

use crate::schedules::THREE_BROKERS;
use crate::wrong_directories::{LONG, await_recovery, start_without};

/// A few broker sessions, and less than a leader waits for its followers after a crash.
const SOON: Duration = Duration::from_secs(8);

#[test]
fn data_that_is_copied_into_the_new_directories_is_served() {
    for deleted in [0, 30] {
        data_copied_back(deleted).check();
    }
}

pub(crate) fn data_copied_back(deleted: i64) -> Schedule {
    Schedule::new(THREE_BROKERS, move |run| {
        run.write(50)?;
        run.delete_records(deleted)?;
        run.until("the segments are deleted", |it| it.is_deleted_below(deleted / 13 * 13))?;
        [1, 2, 3].into_iter().try_for_each(|broker| run.stop(broker))?;
        let volumes = start_without(run, &[1, 2, 3])?;
        run.until("the partition waits", |it| it.awaits_directories())?;

        [1, 2, 3].into_iter().try_for_each(|broker| run.stop(broker))?;
        volumes.iter().try_for_each(|(broker, volume)| run.copy_over(*broker, volume))?;
        run.heal()?;
        await_recovery(run, 50)?;
        run.write(1)
    })
}

/// Starts these brokers without their disks, one after the other. The others stay away.
fn recreate_only(run: &mut Run, brokers: &[i32]) -> StepResult {
    run.write(5)?;
    for broker in [3, 2, 1] {
        run.crash(broker)?;
        run.until("it is fenced", |it| !it.isr().contains(&broker))?;
    }
    run.be_careless();
    for broker in brokers {
        run.swap_disk(*broker, None)?;
        run.start(*broker)?;
        run.until("it has registered", |it| it.is_active(*broker))?;
    }
    Ok(())
}

fn await_writes(run: &mut Run, brokers: &[i32]) -> StepResult {
    run.within(SOON, "a leader takes writes", |it| brokers.iter().any(|id| it.takes_writes(*id)))
}

#[test]
fn a_topic_that_allows_unclean_elections_waits_one_session_for_an_absent_broker() {
    absent_broker(&[1, 2]).check();
    absent_broker(&[2, 1]).check();
    absent_broker(&[1]).check();
}

pub(crate) fn absent_broker(returning: &'static [i32]) -> Schedule {
    Schedule::new(THREE_BROKERS, move |run| {
        recreate_only(run, returning)?;
        await_writes(run, returning)
    })
    .with_config("unclean.leader.election.enable", "true")
}

#[test]
fn a_broker_that_returns_within_that_session_brings_its_records() {
    Schedule::new(THREE_BROKERS, |run| {
        recreate_only(run, &[1])?;
        run.start(2)?;
        run.within(SOON, "broker 2 leads", |it| it.takes_writes(2) && it.log_end(1) == Some(5))
    })
    .with_config("unclean.leader.election.enable", "true")
    .check();
}

#[test]
fn another_topic_waits_for_an_absent_broker_until_an_unclean_election_names_it() {
    Schedule::new(THREE_BROKERS, |run| {
        recreate_only(run, &[1, 2])?;
        run.until("the partition waits", |it| it.awaits_directories())?;

        assert!(!run.release(ReleaseScope::Nothing) && !run.release(ReleaseScope::AllDisplaced));
        run.expect_for(LONG, "it still waits", |it| it.awaits_directories())?;
        assert!(run.release(ReleaseScope::Any));
        await_writes(run, &[1, 2])
    })
    .check();
}

#[test]
fn a_release_gives_a_broker_that_has_just_returned_the_time_to_take_over() {
    late_return().check();
}

pub(crate) fn late_return() -> Schedule {
    Schedule::new(THREE_BROKERS, |run| {
        recreate_only(run, &[1, 2])?;
        run.expect_for(LONG, "time passes", |_| true)?;
        // It reports its log as soon as it has registered, and cannot take over before it is unfenced.
        let old_epoch = run.state().broker_epoch(3);
        run.start(3)?;
        run.until("it has opened its log", |it| it.broker_epoch(3) > old_epoch && it.log_end(3) == Some(5))?;
        run.cut(3, CONTROLLER);
        run.expect_for(Duration::from_millis(200), "it stays fenced", |it| !it.is_active(3))?;

        assert!(run.release(ReleaseScope::Any));
        run.expect_for(Duration::from_millis(200), "its heartbeat is late", |_| true)?;
        run.reconnect();
        await_recovery(run, 5)
    })
}

#[test]
fn any_eligible_replica_leads_after_the_minimum_was_lowered_in_an_outage() {
    for (first, second) in [(1, 2), (2, 1)] {
        Schedule::new(THREE_BROKERS, move |run| {
            run.write(5)?;
            [3, 2, 1].into_iter().try_for_each(|broker| run.stop(broker))?;
            // Otherwise the checker requires two copies of each committed record.
            run.be_careless();
            run.set_config("min.insync.replicas", 1)?;
            run.start(first)?;
            await_writes(run, &[first])?;
            run.write(5)?;

            run.stop(first)?;
            run.start(second)?;
            run.expect_for(SOON, "the other one, which is behind now, does not lead", |it| {
                it.leader().is_none()
            })?;
            run.heal()?;
            await_recovery(run, 10)
        })
        .check();
    }
}
