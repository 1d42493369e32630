//! Schedules in which a replica gets its metadata late. `seeded_bugs` runs them again with a rule broken.

use std::time::Duration;

use minikafka_sim::schedule::{CONTROLLER, Run, Schedule, StepResult};

use crate::schedules::THREE_BROKERS;

const MIN_ISR: &str = "min.insync.replicas";

/// Leaves broker 1 alone in the ISR, with a record that waits for the others.
fn leave_leader_alone(run: &mut Run) -> StepResult {
    run.write(5)?;
    for follower in [2, 3] {
        run.cut(1, follower);
        run.pause(follower);
    }
    run.send(1)?;
    run.until("broker 1 is alone with the record", |it| it.isr() == [1] && it.log_end(1) == Some(6))?;
    run.expect_for(Duration::from_millis(100), "the record waits", |it| it.high_watermark(1) == Some(5))
}

/// Elects another broker and lowers the minimum, and lets broker 1 receive both changes.
fn depose_and_lower_min_isr(run: &mut Run) -> StepResult {
    run.cut(1, CONTROLLER);
    run.until("broker 1 is fenced", |it| it.leader().is_none())?;
    [2, 3].into_iter().try_for_each(|follower| run.resume(follower))?;
    run.until("another broker leads", |it| it.leader().is_some())?;
    run.set_config(MIN_ISR, 1)?;
    run.reconnect();
    run.until("broker 1 has the metadata", |it| it.is_active(1) && it.replicas_know_metadata())
}

#[test]
fn a_deposed_leader_commits_nothing_when_its_role_and_a_lower_minimum_arrive_at_once() {
    role_and_minimum_at_once().check();
}

pub(crate) fn role_and_minimum_at_once() -> Schedule {
    Schedule::new(THREE_BROKERS, |run| {
        leave_leader_alone(run)?;
        run.unseen_by(1, depose_and_lower_min_isr)
    })
}

#[test]
fn a_deposed_leader_commits_nothing_when_its_role_and_a_lower_minimum_have_been_queued() {
    role_and_minimum_queued().check();
}

pub(crate) fn role_and_minimum_queued() -> Schedule {
    Schedule::new(THREE_BROKERS, |run| {
        leave_leader_alone(run)?;
        run.while_stalled(1, depose_and_lower_min_isr)
    })
}

#[test]
fn a_stalled_leader_that_still_leads_commits_by_the_lower_minimum() {
    Schedule::new(THREE_BROKERS, |run| {
        leave_leader_alone(run)?;
        run.while_stalled(1, |run| {
            run.set_config(MIN_ISR, 1)?;
            run.expect_for(Duration::from_secs(1), "the record waits", |it| it.high_watermark(1) == Some(5))
        })?;
        run.expect("it is committed", |it| it.high_watermark(1) == Some(6))
    })
    .check();
}

#[test]
fn a_leader_commits_nothing_with_an_isr_below_a_minimum_that_it_has_yet_to_receive() {
    isr_before_its_minimum().check();
}

pub(crate) fn isr_before_its_minimum() -> Schedule {
    Schedule::new(THREE_BROKERS, |run| {
        run.write(5)?;
        run.unseen_by(1, |run| {
            run.set_config(MIN_ISR, 3)?;
            run.cut(1, 3);
            run.cut(3, 1);
            run.send(1)?;
            run.until("broker 3 has left the ISR", |it| it.isr() == [1, 2])?;
            run.expect_for(Duration::from_secs(1), "the record waits", |it| it.high_watermark(1) == Some(5))
        })
    })
}

#[test]
fn a_stalled_replica_deletes_nothing_by_a_retention_that_has_been_replaced() {
    retention_raised_during_a_stall().check();
}

pub(crate) fn retention_raised_during_a_stall() -> Schedule {
    Schedule::new(THREE_BROKERS, |run| {
        run.write(30)?;
        run.while_stalled(1, |run| {
            run.set_config("retention.ms", -1)?;
            run.expect_for(Duration::from_secs(40), "the records stay", |it| it.has_record(1, 0))
        })
    })
    // The records are eight days old, so they would expire after 20 s.
    .with_config("retention.ms", "691220000")
}
