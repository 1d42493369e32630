//! A schedule that misses its situation fails, and says where.

use std::time::Duration;

use minikafka_sim::schedule::{Failure, Field, Run, Schedule, StepResult};

use crate::schedules::THREE_BROKERS;

fn failure(steps: fn(&mut Run) -> StepResult) -> Failure {
    Schedule::new(THREE_BROKERS, steps).run(7).expect_err("the schedule must fail")
}

#[test]
fn an_unreached_condition_reports_the_step_the_state_and_the_trace() {
    let failure = failure(|run| {
        run.write(2)?;
        run.crash(3)?;
        run.until("broker 3 leads", |it| it.leader() == Some(3))
    });
    let report = failure.to_string();
    for part in
        ["seed 7, step \"until broker 3 leads\"", file!(), "not reached", "ISR [1, 2]", "log 0..2", " <- "]
    {
        assert!(report.contains(part), "{part:?} is missing from:\n{report}");
    }
}

#[test]
fn an_expectation_must_hold_throughout() {
    let failure = failure(|run| {
        run.crash(3)?;
        run.start(3)?;
        run.expect_for(Duration::from_secs(10), "a complete ISR", |it| it.isr() == [1, 2, 3])
    });
    assert!(failure.summary.contains("does not hold"), "{failure}");
}

#[test]
fn damage_must_hit_a_batch() {
    let failure = failure(|run| run.damage(1, 5, Field::Records));
    assert!(failure.summary.contains("broker 1 has no batch at offset 5"), "{failure}");
}

#[test]
fn a_loss_after_the_last_step_is_found() {
    let failure = failure(|run| {
        run.write(5)?;
        (1..=3).try_for_each(|broker| run.lose_power(broker))
    });
    assert!(failure.summary.contains("recover and check the history"), "{failure}");
    assert!(failure.summary.contains("lacks committed records"), "{failure}");
}
