//! Schedules with emptied directories and older copies. `seeded_bugs` runs each again with a rule broken.

use std::time::Duration;

use minikafka_log_manager::RepairStage;
use minikafka_replication::{ReleaseScope, Severity};
use minikafka_sim::Event;
use minikafka_sim::schedule::{Backup, CONTROLLER, Field, Run, Schedule, Shape, StepResult};

use crate::schedules::{ALL_TIMEOUTS, THREE_BROKERS};

/// Long enough for the brokers to apply committed metadata.
const MOMENT: Duration = Duration::from_millis(200);
/// Longer than the interval of the high watermark checkpoint.
const CHECKPOINT_TIME: Duration = Duration::from_secs(5);

fn await_full_isr(run: &mut Run) -> StepResult {
    run.until("all replicas are in sync", |it| it.isr() == it.replicas())
}

fn back_up_stopped(run: &mut Run, broker: i32) -> Result<Backup, String> {
    run.stop(broker)?;
    let backup = run.back_up(broker);
    run.start(broker)?;
    await_full_isr(run)?;
    Ok(backup)
}

/// A copy of broker 1 that lacks the second half of ten records.
fn short_copy(run: &mut Run) -> Result<Backup, String> {
    run.write(5)?;
    let backup = back_up_stopped(run, 1)?;
    run.write(5)?;
    Ok(backup)
}

/// A copy of broker 1 that is longer than the log, because its tail was truncated since:
///
/// ```text
/// offset    0 to 4     5          6 and 7
/// copy      epoch 0    epoch 0    epoch 0
/// log       epoch 0    later
/// ```
fn diverged_copy(run: &mut Run) -> Result<Backup, String> {
    run.write(5)?;
    [2, 3, CONTROLLER].into_iter().for_each(|peer| run.cut(1, peer));
    run.append(1, 3)?;
    let backup = run.back_up(1);

    run.until("broker 2 leads", |it| it.leader() == Some(2))?;
    run.heal()?;
    await_full_isr(run)?;
    run.write(1)?;
    Ok(backup)
}

/// Leaves broker 1 as the last leader, and the others ineligible once they return.
fn stop_after_the_others_crash(run: &mut Run) -> StepResult {
    run.crash(2)?;
    run.until("broker 2 is out of sync", |it| it.isr() == [1, 3])?;
    run.crash(3)?;
    run.until("broker 1 is the last replica", |it| it.isr() == [1])?;
    run.stop(1)
}

/// With `min.insync.replicas=2`, this leaves brokers 3 and 1 in the ELR.
fn stop_one_by_one(run: &mut Run) -> StepResult {
    [2, 3, 1].into_iter().try_for_each(|broker| run.stop(broker))
}

/// If it is still in the ELR, it is elected.
fn start_broker_1_alone(run: &mut Run) -> StepResult {
    run.start(1)?;
    run.until("broker 1 is back", |it| it.is_active(1))
}

#[test]
fn an_emptied_broker_leaves_the_elr_even_with_a_marker_without_checksum() {
    emptied_eligible_replica().check();
}

pub(crate) fn emptied_eligible_replica() -> Schedule {
    Schedule::new(THREE_BROKERS, |run| {
        run.write(5)?;
        stop_one_by_one(run)?;
        run.remove_marker_checksum(1)?;
        // With a new directory id, the controller would not trust the marker anyway.
        run.empty_but_keep_id(1)?;
        start_broker_1_alone(run)
    })
}

#[test]
fn an_older_copy_leaves_the_elr() {
    restored_eligible_replica().check();
}

pub(crate) fn restored_eligible_replica() -> Schedule {
    Schedule::new(THREE_BROKERS, |run| {
        let backup = short_copy(run)?;
        stop_one_by_one(run)?;
        run.restore(1, &backup)?;
        start_broker_1_alone(run)
    })
}

#[test]
fn an_older_copy_of_the_last_leader_hands_over_even_after_a_second_restore() {
    last_leader_restored_twice().check();
}

pub(crate) fn last_leader_restored_twice() -> Schedule {
    Schedule::new(THREE_BROKERS, |run| {
        let backup = short_copy(run)?;
        stop_after_the_others_crash(run)?;
        run.restore(1, &backup)?;
        run.cut(1, CONTROLLER);
        run.start(1)?;
        run.crash(1)?;
        run.restore(1, &backup)
    })
}

#[test]
fn the_last_leader_does_not_start_a_log_that_its_older_copy_lacks() {
    copy_without_the_partition().check();
}

pub(crate) fn copy_without_the_partition() -> Schedule {
    Schedule::new(THREE_BROKERS, |run| {
        run.reassign(&[2, 3])?;
        run.until("broker 1 has no replica", |it| it.log_end(1).is_none())?;
        let backup = run.back_up(1);
        run.reassign(&[1, 2, 3])?;
        run.until("it has one again", |it| it.isr() == [1, 2, 3])?;
        run.write(5)?;
        stop_after_the_others_crash(run)?;
        run.restore(1, &backup)
    })
}

/// With a minimum of one, the high watermark of the last leader covers its stale tail at once.
#[test]
fn a_tail_that_was_truncated_since_the_copy_is_neither_read_nor_kept() {
    restored_tail().check();
}

pub(crate) fn restored_tail() -> Schedule {
    Schedule::new(THREE_BROKERS, |run| {
        let backup = diverged_copy(run)?;
        stop_after_the_others_crash(run)?;
        run.restore(1, &backup)?;
        run.checkpoint_high_watermark(1, 8);
        run.start(1)?;
        run.until("it leads with the tail", |it| {
            it.leader() == Some(1) && it.is_active(1) && it.replicas_know_metadata()
        })?;
        run.consume(1, 5)?;

        run.heal()?;
        run.until("a follower takes over", |it| it.leader() != Some(1))?;
        run.cut(1, 2);
        run.cut(1, 3);
        run.until("broker 1 follows with the tail", |it| it.damage(1).is_none() && it.log_end(1) == Some(8))?;
        run.consume(1, 6)
    })
    .with_config("min.insync.replicas", "1")
}

#[test]
fn an_older_copy_that_was_also_shortened_yields_to_a_later_epoch() {
    copy_after_a_power_loss().check();
}

pub(crate) fn copy_after_a_power_loss() -> Schedule {
    Schedule::new(THREE_BROKERS, |run| {
        run.write(5)?;
        run.exceed_budget();
        run.stop(2)?;
        run.stop(3)?;
        run.append(1, 3)?;
        run.restart(1)?;
        run.until("broker 1 leads again", |it| it.is_active(1) && it.leader() == Some(1))?;
        run.expect_for(MOMENT, "its log is synced", |it| it.log_end(1) == Some(8))?;
        run.append(1, 2)?;
        run.expect_for(CHECKPOINT_TIME, "it commits alone", |it| it.high_watermark(1) == Some(10))?;
        run.lose_power(1)?;
        let backup = run.back_up(1);

        run.start(2)?;
        run.until("broker 2 is elected uncleanly", |it| it.leader() == Some(2))?;
        run.heal()?;
        await_full_isr(run)?;
        run.write(1)?;
        stop_after_the_others_crash(run)?;
        run.restore(1, &backup)?;
        run.start(1)?;
        run.until("it leads with the copy", |it| it.leader() == Some(1) && it.log_end(1) == Some(8))?;
        run.heal()?;
        await_full_isr(run)?;
        run.expect("the later log has won", |it| it.log_end(2) == Some(6) && it.log_end(3) == Some(6))
    })
    .with_config("min.insync.replicas", "1")
    .with_config("unclean.leader.election.enable", "true")
}

#[test]
fn an_older_copy_yields_to_a_later_epoch_that_is_set_aside() {
    restore_during_a_repair().check();
}

pub(crate) fn restore_during_a_repair() -> Schedule {
    Schedule::new(THREE_BROKERS, |run| {
        let backup = diverged_copy(run)?;
        run.reassign(&[1, 2])?;
        run.until("two replicas are left", |it| it.replicas() == [1, 2] && it.high_watermark(2) == Some(6))?;
        run.exceed_budget();
        run.damage(2, 0, Field::Records)?;
        run.until("broker 2 sets its log aside", |it| it.repair(2) == Some(RepairStage::Copying))?;
        run.cut(1, 2);
        run.stop(1)?;
        run.restore(1, &backup)?;
        run.heal()?;
        run.until("broker 2 takes over", |it| it.leader() == Some(2))
    })
}

/// Otherwise deleted records would return, and new ones would get offsets that consumers have passed.
#[test]
fn an_older_copy_yields_to_followers_whose_records_were_all_deleted() {
    restore_after_deleting_all_records().check();
}

pub(crate) fn restore_after_deleting_all_records() -> Schedule {
    Schedule::new(THREE_BROKERS, |run| {
        let backup = short_copy(run)?;
        run.delete_records(10)?;
        run.expect_for(ALL_TIMEOUTS, "the followers learn of it", |it| it.isr() == [1, 2, 3])?;
        stop_one_by_one(run)?;
        run.restore(1, &backup)
    })
    .with_config("min.insync.replicas", "1")
}

#[test]
fn an_older_copy_whose_records_were_all_deleted_does_not_yield_to_a_shorter_log() {
    copy_after_deleting_all_records().check();
}

pub(crate) fn copy_after_deleting_all_records() -> Schedule {
    Schedule::new(THREE_BROKERS, |run| {
        run.write(5)?;
        run.exceed_budget();
        run.stop(2)?;
        run.stop(3)?;
        run.write(5)?;
        run.delete_records(10)?;
        run.stop(1)?;
        let backup = run.back_up(1);
        run.start(1)?;
        run.write(1)?;
        run.stop(1)?;
        run.restore(1, &backup)?;
        run.heal()?;
        run.until("the partition waits", |it| it.awaits_directories())?;
        run.expect_for(MOMENT, "the followers report", |it| it.awaits_directories())?;
        assert!(run.release(ReleaseScope::Any));
        await_full_isr(run)?;
        run.expect("the copy's end has won", |it| it.log_end(2) == Some(10) && it.log_end(3) == Some(10))
    })
    .with_config("min.insync.replicas", "1")
}

#[test]
fn an_older_copy_does_not_bring_back_a_deleted_key_even_after_a_restart() {
    restore_after_a_tombstone_expired().check();
}

pub(crate) fn restore_after_a_tombstone_expired() -> Schedule {
    Schedule::new(THREE_BROKERS, |run| {
        run.write(8)?;
        let backup = back_up_stopped(run, 3)?;
        run.delete_key(1, 7)?;
        run.write(60)?;
        run.until("the tombstone has expired", |it| !it.has_record(1, 8))?;

        run.stop(3)?;
        run.restore(3, &backup)?;
        run.cut(3, 1);
        run.start(3)?;
        run.until("broker 3 has the key again", |it| it.has_record(3, 7))?;
        run.expect_for(ALL_TIMEOUTS, "it cannot fetch", |it| it.log_end(3) == Some(8))?;
        run.restart(3)
    })
    .with_config("cleanup.policy", "compact")
    .with_config("delete.retention.ms", "0")
}

#[test]
fn a_follower_that_is_behind_does_not_reset_a_consumer() {
    consumer_ahead_of_a_follower().check();
}

pub(crate) fn consumer_ahead_of_a_follower() -> Schedule {
    Schedule::new(THREE_BROKERS, |run| {
        run.cut(1, 3);
        run.write(5)?;
        run.expect_for(MOMENT, "broker 3 is behind", |it| it.isr() == [1, 2] && it.log_end(3) == Some(0))?;
        run.consume(3, 5)
    })
}

#[test]
fn a_coordinator_counts_as_loading_while_it_waits_for_followers() {
    restored_coordinator().check();
}

pub(crate) fn restored_coordinator() -> Schedule {
    Schedule::new(THREE_BROKERS, |run| {
        let backup = short_copy(run)?;
        stop_after_the_others_crash(run)?;
        run.restore(1, &backup)?;
        run.start(1)?;
        run.start(3)?;
        run.until("broker 1 leads", |it| it.leader() == Some(1))?;
        run.expect_for(ALL_TIMEOUTS, "it waits for broker 2", |it| it.damage(1) == Some(Severity::Superseded))
    })
    .with_groups()
}

/// Restores the controller to a time when only `last` was running. Since then, broker 1 has gathered a tail
/// of three records, and the others have committed one in its place.
fn restore_controller_after_a_divergence(run: &mut Run, last: i32) -> StepResult {
    run.write(5)?;
    (1..=3).filter(|broker| *broker != last).try_for_each(|broker| run.stop(broker))?;
    let backup = run.back_up_controllers()?;
    run.heal()?;
    run.until("broker 1 leads them all", |it| it.leader() == Some(1) && it.isr() == [1, 2, 3])?;
    run.expect_for(MOMENT, "it has learned that", |it| it.leader() == Some(1))?;

    run.cut(1, 2);
    run.cut(1, 3);
    run.append(1, 3)?;
    run.stop(1)?;
    run.write(1)?;
    [2, 3, CONTROLLER].into_iter().try_for_each(|node| run.stop(node))?;
    run.restore_controllers(backup)
}

#[test]
fn under_restored_controllers_a_stale_tail_yields_to_a_later_epoch() {
    lost_election().check();
}

pub(crate) fn lost_election() -> Schedule {
    Schedule::new(THREE_BROKERS, |run| restore_controller_after_a_divergence(run, 1))
}

/// A leader that waits for its followers fails their fetches, as one does that cannot read a batch.
#[test]
fn under_restored_controllers_a_follower_does_not_serve_its_stale_tail() {
    lost_election_with_a_late_follower().check();
}

pub(crate) fn lost_election_with_a_late_follower() -> Schedule {
    Schedule::new(THREE_BROKERS, |run| {
        restore_controller_after_a_divergence(run, 2)?;
        run.reconnect();
        run.start(CONTROLLER)?;
        run.start_and_accept_loss(2)?;
        run.start_and_accept_loss(1)?;
        run.until("broker 1 sets its log aside", |it| it.repair(1) == Some(RepairStage::Copying))?;
        run.expect_for(Duration::from_secs(2), "broker 2 waits", |it| {
            it.damage(2) == Some(Severity::Outdated)
        })
    })
    .with_config("min.insync.replicas", "1")
}

/// The restored controller's log passes the lost entry before any broker registers.
#[test]
fn brokers_that_crashed_notice_that_a_setting_was_lost() {
    lost_setting().check();
}

pub(crate) fn lost_setting() -> Schedule {
    Schedule::new(THREE_BROKERS, |run| {
        run.write(5)?;
        let backup = run.back_up_controllers()?;
        run.set_config("retention.ms", -1)?;
        run.expect_for(MOMENT, "the leader stays", |it| it.leader() == Some(1))?;
        [1, 2, 3, CONTROLLER].into_iter().try_for_each(|node| run.crash(node))?;
        run.restore_controllers(backup)?;
        run.heal()?;
        run.until("a broker exits", |it| it.has_seen(Event::MetadataLossFound))
    })
    .with_config("retention.ms", "31536000000")
}

#[test]
fn disks_that_return_to_a_second_cluster_keep_their_metadata() {
    second_cluster().check();
    second_cluster().combined().check();
}

pub(crate) fn second_cluster() -> Schedule {
    Schedule::new(Shape { brokers: 3, controllers: 3 }, |run| {
        run.write(5)?;
        run.found_second_cluster()?;
        run.write(5)
    })
}

/// The broker is killed each time, so its old directory is first refused as a duplicate.
#[test]
fn a_brokers_old_disk_returns_on_the_same_host() {
    Schedule::new(THREE_BROKERS, |run| {
        run.write(5)?;
        run.crash(3)?;
        let disk = run.back_up(3);
        run.empty(3)?;
        run.start(3)?;
        run.until("the empty directory is in sync", |it| it.is_active(3) && it.isr() == [1, 2, 3])?;
        run.write(5)?;

        run.crash(3)?;
        run.restore(3, &disk)?;
        run.start(3)?;
        run.until("the old directory has caught up", |it| it.is_active(3) && it.log_end(3) == Some(10))
    })
    .check();
}
