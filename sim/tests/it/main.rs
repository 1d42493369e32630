//! Tests of the simulator, in one binary.

#[cfg(feature = "seeded-bugs")]
mod seeded_bugs;
mod seeds;
