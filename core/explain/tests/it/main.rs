//! Diagnoses of a synthetic cluster.

mod addresses;
mod cluster;
mod delays;
mod faults;
mod groups;
mod writes;
