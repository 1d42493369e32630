//! Diagnoses of a synthetic cluster.

mod cluster;
mod faults;
mod groups;
mod writes;
