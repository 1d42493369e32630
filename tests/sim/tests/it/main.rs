//! Tests of the simulator, in one binary.

mod restores;
mod schedule_failures;
mod schedules;
#[cfg(feature = "seeded-bugs")]
mod seeded_bugs;
mod seeds;
mod stragglers;
