//! Tests of the replication protocol, in one binary.

mod full_disk;
#[cfg(feature = "seeded-bugs")]
mod seeded_bugs;
mod transcripts;
mod world;
