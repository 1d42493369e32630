//! Diagnoses of a synthetic cluster.

mod cluster;
mod delays;
mod faults;
mod groups;
mod writes;
