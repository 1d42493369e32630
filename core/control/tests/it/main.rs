//! Tests of the controller's state machine, in one binary.

mod lost_metadata;
mod properties;
#[cfg(feature = "seeded-bugs")]
mod seeded_bugs;
mod size_limits;
mod transcripts;
mod upgrade;
mod world;
