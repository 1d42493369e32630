//! Schedules in which broker 1 runs without its disk for a while, and then gets it back.

use std::time::Duration;

use minikafka_sim::Event;
use minikafka_sim::schedule::{Backup, CONTROLLER, Run, Schedule, StepResult};

use crate::schedules::THREE_BROKERS;

const MINUTE: Duration = Duration::from_secs(60);

/// Returns a disk with five committed records and three that nobody else got. The partition then has seven.
fn run_without_disk(run: &mut Run) -> Result<Backup, String> {
    run.write(5)?;
    [2, 3, CONTROLLER].into_iter().for_each(|peer| run.cut(1, peer));
    run.append(1, 3)?;
    run.stop(1)?;
    let disk = run.swap_disk(1, None)?;

    run.until("broker 2 leads", |it| it.leader() == Some(2))?;
    run.heal()?;
    run.until("all replicas are in sync", |it| it.isr() == [1, 2, 3])?;
    run.write(2)?;
    Ok(disk)
}

/// Continues with all brokers down. Broker 1 was the last leader, and has its former directory. The cluster is not
/// finalized, so the marks in that directory are the only evidence. `directory_sequences.rs` has finalized ones.
fn after_full_stop(min_isr: &'static str, steps: fn(&mut Run) -> StepResult) -> Schedule {
    let schedule = Schedule::new(THREE_BROKERS, move |run| {
        let disk = run_without_disk(run)?;
        for broker in [2, 3, 1] {
            run.crash(broker)?;
            run.until("it is fenced", |it| !it.isr().contains(&broker))?;
        }
        run.restart(CONTROLLER)?;
        run.swap_disk(1, Some(disk))?;
        steps(run)
    });
    schedule.with_config("min.insync.replicas", min_isr).unfinalized()
}

/// Broker 3 starts too, because with a minimum of two it must leave the ELR before broker 1 is elected.
fn lead_without_broker_2(run: &mut Run) -> StepResult {
    run.start(1)?;
    run.start(3)?;
    run.until("broker 1 is elected", |it| {
        it.leader() == Some(1) && it.is_active(1) && it.replicas_know_metadata()
    })?;
    run.consume(1, 0)?;
    run.consume(1, 5)?;
    run.expect_for(MINUTE, "it waits for broker 2", |it| it.leader() == Some(1) && !it.takes_writes(1))
}

#[test]
fn a_former_directory_catches_up_in_a_running_cluster_and_is_then_trusted() {
    for min_isr in ["1", "2"] {
        let schedule = Schedule::new(THREE_BROKERS, |run| {
            let disk = run_without_disk(run)?;
            run.stop(1)?;
            run.swap_disk(1, Some(disk))?;
            run.start(1)?;
            run.until("it is in sync", |it| it.isr() == [1, 2, 3] && it.log_end(1) == Some(7))?;

            [2, 3, 1].into_iter().try_for_each(|broker| run.stop(broker))?;
            run.start(1)?;
            run.until("it leads alone", |it| it.takes_writes(1))
        });
        schedule.with_config("min.insync.replicas", min_isr).check();
    }
}

#[test]
fn a_former_directory_waits_for_a_follower_that_starts_a_minute_late() {
    late_follower("1").check();
    late_follower("2").check();
}

pub(crate) fn late_follower(min_isr: &'static str) -> Schedule {
    after_full_stop(min_isr, |run| {
        lead_without_broker_2(run)?;
        run.expect("its committed records were readable", |it| it.has_seen(Event::RecordConsumed))
    })
}

#[test]
fn the_mark_outlasts_a_crash_after_the_election() {
    crash_while_waiting().check();
}

pub(crate) fn crash_while_waiting() -> Schedule {
    after_full_stop("1", |run| {
        run.start(1)?;
        run.until("broker 1 is elected", |it| it.leader() == Some(1))?;
        run.expect_for(MINUTE, "it waits alone", |it| !it.takes_writes(1))?;
        run.lose_power(1)?;
        lead_without_broker_2(run)
    })
}

#[test]
fn the_mark_outlasts_a_lost_registration_response() {
    after_full_stop("1", |run| {
        let old_epoch = run.state().broker_epoch(1);
        run.cut(CONTROLLER, 1);
        run.start(1)?;
        run.until("the registration is committed", |it| it.broker_epoch(1) > old_epoch)?;
        run.crash(1)?;
        run.reconnect();
        run.restart(CONTROLLER)?;
        lead_without_broker_2(run)
    })
    .check();
}

#[test]
fn a_broker_that_cannot_save_the_mark_stays_fenced() {
    unsaved_mark().check();
}

pub(crate) fn unsaved_mark() -> Schedule {
    after_full_stop("1", |run| {
        run.start(1)?;
        run.exhaust_descriptors(1, true);
        run.expect_for(MINUTE, "it takes no writes", |it| !it.takes_writes(1))?;
        run.crash(1)?;
        run.exhaust_descriptors(1, false);
        lead_without_broker_2(run)
    })
}
