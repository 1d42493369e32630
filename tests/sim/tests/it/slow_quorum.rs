//! Controllers that are far apart, on slow disks, or paused again and again, with the timers of a deployment.

use std::time::Duration;

use minikafka_raft::Timers;
use minikafka_sim::schedule::{Run, Schedule, Shape, StepResult};
use minikafka_sim::{Runs, Setup, Slowness, World};

use crate::schedules::THREE_BROKERS;

const THREE_CONTROLLERS: Shape = Shape { brokers: 3, controllers: 3 };

const fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

fn delay(each_way_ms: u64) -> Slowness {
    Slowness { delay: ms(each_way_ms), ..Slowness::default() }
}

/// Each of these is too much for the short timers.
fn lasting_faults() -> [Slowness; 4] {
    [
        delay(500),
        delay(900),
        Slowness { sync: ms(600), ..delay(300) },
        Slowness { pause: ms(1500), between_pauses: ms(1000), ..Slowness::default() },
    ]
}

fn dead_leader(slowness: Slowness, timers: Timers) -> Schedule {
    Schedule::new(THREE_CONTROLLERS, move |run| {
        run.write(5)?;
        let active = run.active_controller()?;
        run.slow_down_quorum(slowness);
        run.pause(1);
        run.within(ms(15_000), "broker 2 leads", |it| it.leader() == Some(2) && it.isr() == [2, 3])?;
        run.create_second_topic(&[2, 3])?;
        run.until("the same controller is active", |it| it.active_controller() == Some(active))
    })
    .with_deployed_timers(timers)
}

#[test]
fn a_slow_quorum_fences_a_dead_broker_and_creates_a_topic() {
    for slowness in lasting_faults() {
        dead_leader(slowness, Timers::default()).check();
    }
}

#[test]
fn with_the_short_timers_a_slow_quorum_is_seen_to_fence_nobody() {
    for slowness in lasting_faults() {
        let schedule = dead_leader(slowness, Timers::SHORT);
        let failure = Schedule::SEEDS.into_iter().find_map(|seed| schedule.run(seed).err());
        let summary = failure.map(|it| it.summary).unwrap_or_default();
        assert!(summary.contains("until broker 2 leads"), "{slowness:?}: {summary}");
    }
}

#[test]
fn the_seeds_catch_the_short_timers() {
    let violation = |seed| {
        let setup =
            Setup { runs: Runs::SlowQuorum, deployed_quorum_timers: Timers::SHORT, ..Setup::of_seed(seed) };
        World::run(&setup).broken
    };
    assert!((1..=10).filter_map(violation).any(|text| text.contains("the quorum holds an election")));
}

#[test]
fn a_sole_controller_that_is_paused_again_and_again_fences_only_the_dead_broker() {
    repeatedly_paused_sole_controller().check();
}

/// Each pause is long enough to start the sessions again, and no session ends between two.
pub(crate) fn repeatedly_paused_sole_controller() -> Schedule {
    Schedule::new(THREE_BROKERS, |run| {
        run.write(5)?;
        run.slow_down_quorum(Slowness { pause: ms(10_000), between_pauses: ms(4000), ..Slowness::default() });
        run.crash(1)?;
        run.within(ms(60_000), "broker 2 leads", |it| it.leader() == Some(2))?;
        run.expect_for(ms(45_000), "the live brokers stay", |it| it.isr() == [2, 3])
    })
    .with_deployed_timers(Timers::default())
}

/// Takes the active controller away, and requires a successor within `limit`.
fn failover(slowness: Slowness, limit: Duration, remove: fn(&mut Run, i32) -> StepResult) -> Schedule {
    Schedule::new(THREE_CONTROLLERS, move |run| {
        run.slow_down_quorum(slowness);
        run.write(5)?;
        let old = run.active_controller()?;
        remove(run, old)?;
        run.within(limit, "another controller is active", |it| {
            it.active_controller().is_some_and(|id| id != old)
        })?;
        run.create_second_topic(&[1, 2, 3])?;
        run.expect_for(ms(10_000), "no broker is fenced", |it| it.isr() == [1, 2, 3])
    })
    .with_deployed_timers(Timers::default())
}

fn pause(run: &mut Run, controller: i32) -> StepResult {
    run.pause(controller);
    Ok(())
}

#[test]
fn only_a_silent_controller_costs_the_fetch_timeout() {
    failover(Slowness::default(), ms(400), Run::terminate).check();
    failover(Slowness::default(), ms(400), Run::crash).check();
    failover(Slowness::default(), ms(4400), pause).check();
}

#[test]
fn a_slow_quorum_replaces_its_leader() {
    for remove in [Run::terminate, Run::crash, pause] {
        failover(delay(900), ms(60_000), remove).check();
    }
}
