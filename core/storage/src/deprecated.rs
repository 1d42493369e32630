//! The names of earlier releases.

#[deprecated(note = "renamed to `PartitionDir`")]
pub type PartitionFolder = crate::PartitionDir;
