//! Schedules in which a replica copies a compacted log whose replicas have not removed the same records.

use minikafka_log_manager::RepairStage;
use minikafka_sim::Event;
use minikafka_sim::schedule::{Field, Run, Schedule, Shape, StepResult};

/// The offset of the only value of its key.
const VALUE: i64 = 7;
/// So far above the value that the fetches in flight cannot have both.
const TOMBSTONE: i64 = 200;
const MONTH_MS: i64 = 30 * 24 * 3_600_000;

/// Why a broker has to copy the log.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Cause {
    Reassignment,
    ReplacedDisk,
    Repair,
}

const CAUSES: [Cause; 3] = [Cause::Reassignment, Cause::ReplacedDisk, Cause::Repair];

fn compacted(steps: impl Fn(&mut Run) -> StepResult + 'static) -> Schedule {
    Schedule::new(Shape { brokers: 4, controllers: 1 }, steps)
        .with_config("cleanup.policy", "compact")
        .with_config("delete.retention.ms", "0")
        .with_config("min.compaction.lag.ms", "2592000000")
        .with_config("min.insync.replicas", "1")
}

/// Lets brokers 2 and 3 remove a value and its tombstone, which broker 1 keeps. Broker 2 then leads.
fn let_compaction_of_broker_1_trail(run: &mut Run) -> StepResult {
    run.write(TOMBSTONE as u32)?;
    run.delete_key(1, VALUE as u8)?;
    run.write(30)?;

    run.stop(1)?;
    run.set_config("min.compaction.lag.ms", 0)?;
    run.until("the tombstone has expired", |it| !it.has_record(2, TOMBSTONE))?;
    run.set_config("min.compaction.lag.ms", MONTH_MS)?;
    run.start(1)?;
    run.until("all replicas are in sync", |it| it.isr() == [1, 2, 3] && it.leader() == Some(2))
}

/// Returns the broker that now copies the log.
fn begin_copy(run: &mut Run, cause: Cause) -> Result<i32, String> {
    match cause {
        Cause::Reassignment => {
            run.reassign(&[1, 2, 3, 4])?;
            return Ok(4);
        }
        Cause::ReplacedDisk => {
            run.stop(3)?;
            run.swap_disk(3, None)?;
            run.start(3)?;
        }
        Cause::Repair => {
            run.damage(3, 14, Field::Records)?;
            run.until("broker 3 sets its log aside", |it| it.repair(3) == Some(RepairStage::Copying))?;
        }
    }
    Ok(3)
}

pub(crate) fn copy_from_two_leaders(cause: Cause, restarts: bool) -> Schedule {
    compacted(move |run| {
        let_compaction_of_broker_1_trail(run)?;
        run.restart(2)?;
        run.until("broker 1 leads", |it| it.isr() == [1, 2, 3] && it.leader() == Some(1))?;

        let copier = begin_copy(run, cause)?;
        run.until("the value is copied", |it| {
            it.has_record(copier, VALUE) && it.log_end(copier) < Some(TOMBSTONE)
        })?;
        run.cut(1, copier);
        if restarts {
            run.crash(copier)?;
        }
        run.stop(1)?;
        run.reconnect();
        if restarts {
            run.start(copier)?;
        }
        run.until("the copy is in sync", |it| it.isr().contains(&copier) && it.leader() != Some(1))?;
        run.expect("the key is deleted", |it| !it.has_record(copier, VALUE))
    })
}

#[test]
fn a_copy_from_two_leaders_misses_no_tombstone() {
    for cause in CAUSES {
        copy_from_two_leaders(cause, false).check();
    }
}

#[test]
fn a_copy_misses_no_tombstone_if_its_broker_is_down_for_the_election() {
    for cause in CAUSES {
        copy_from_two_leaders(cause, true).check();
    }
}

#[test]
fn a_restart_keeps_the_copy_of_one_leader() {
    for cause in [Cause::Reassignment, Cause::ReplacedDisk] {
        let schedule = compacted(move |run| {
            let_compaction_of_broker_1_trail(run)?;
            let copier = begin_copy(run, cause)?;
            run.until("the copy has begun", |it| it.log_end(copier).is_some_and(|end| end > 0))?;
            run.cut(2, copier);
            run.restart(copier)?;
            run.heal()?;
            run.until("the copy is in sync", |it| it.isr().contains(&copier))?;
            run.expect("it has not started again", |it| !it.has_seen(Event::FollowerBehindLogStart))
        });
        schedule.check();
    }
}

#[test]
fn a_follower_that_was_in_sync_keeps_its_log_under_a_new_leader() {
    let schedule = compacted(|run| {
        run.write(20)?;
        run.stop(3)?;
        run.write(60)?;
        run.set_config("min.compaction.lag.ms", 0)?;
        run.until("broker 2 has compacted what broker 3 lacks", |it| !it.has_record(2, 22))?;
        run.stop(1)?;
        run.start(3)?;
        run.until("broker 3 is in sync", |it| it.isr() == [2, 3])?;
        run.expect("it has not started again", |it| !it.has_seen(Event::FollowerBehindLogStart))
    });
    schedule.check();
}
