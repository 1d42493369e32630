//! Schedules in which a broker moves to a copy of its directory that has kept the files it deleted meanwhile.

use std::time::Duration;

use minikafka_log_manager::RepairStage;
use minikafka_sim::schedule::{Backup, CONTROLLER, Field, Run, Schedule, StepResult};

use crate::schedules::THREE_BROKERS;

const SOON: Duration = Duration::from_secs(3);

/// Stops broker 1 last, and starts it on the copy while it is the only replica that may lead.
fn move_last_leader(run: &mut Run, first_pass: &Backup) -> StepResult {
    for broker in [2, 3, 1] {
        run.stop(broker)?;
    }
    run.copy_again(1, first_pass)?;
    run.start(1)?;
    run.within(SOON, "it takes writes", |it| it.takes_writes(1) && it.repair(1).is_none())?;

    run.heal()?;
    run.until("all replicas are in sync", |it| it.isr() == [1, 2, 3])?;
    run.write(1)
}

fn with_sole_leader(steps: fn(&mut Run) -> StepResult) -> Schedule {
    Schedule::new(THREE_BROKERS, steps).with_config("min.insync.replicas", "1")
}

#[test]
fn expired_segments_do_not_take_the_last_leader_offline() {
    let schedule = with_sole_leader(|run| {
        run.write(30)?;
        let first_pass = run.back_up(1);
        run.write(50)?;
        run.set_config("retention.ms", 1000)?;
        run.until("the segments are deleted", |it| it.is_deleted_below(80))?;
        run.set_config("retention.ms", -1)?;
        run.expect_for(SOON, "the brokers learn of it", |it| it.isr() == [1, 2, 3])?;
        run.write(20)?;

        move_last_leader(run, &first_pass)?;
        run.expect("it has the current records", |it| !it.has_record(1, 0) && it.has_record(1, 80))
    });
    schedule.check();
}

#[test]
fn a_truncated_tail_does_not_come_back() {
    for records in [1, 8, 30] {
        let schedule = Schedule::new(THREE_BROKERS, move |run| {
            run.write(5)?;
            [2, 3, CONTROLLER].into_iter().for_each(|peer| run.cut(1, peer));
            run.append(1, 40)?;
            let first_pass = run.back_up(1);
            run.until("broker 2 leads", |it| it.leader() == Some(2))?;
            run.heal()?;
            run.until("all replicas are in sync", |it| it.isr() == [1, 2, 3])?;
            run.write(records)?;

            move_last_leader(run, &first_pass)?;
            run.expect("the log has no more", |it| it.log_end(1) == Some(6 + i64::from(records)))
        });
        schedule.with_config("min.insync.replicas", "1").check();
    }
}

#[test]
fn a_finished_repair_does_not_block_the_last_leader() {
    finished_repair().check();
}

pub(crate) fn finished_repair() -> Schedule {
    with_sole_leader(|run| {
        run.write(30)?;
        run.damage(1, 0, Field::Records)?;
        run.until("broker 1 sets its log aside", |it| it.repair(1) == Some(RepairStage::Copying))?;
        let first_pass = run.back_up(1);
        run.until("it is repaired", |it| it.repair(1).is_none() && it.isr() == [1, 2, 3])?;
        run.write(5)?;
        run.expect_for(SOON, "it removes the old files", |it| it.isr() == [1, 2, 3])?;
        move_last_leader(run, &first_pass)
    })
}
