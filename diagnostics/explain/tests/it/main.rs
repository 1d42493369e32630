//! Diagnoses of a synthetic cluster.

mod addresses;
mod blame;
mod cluster;
mod delays;
mod faults;
mod fetchers;
mod findings;
mod groups;
mod losses;
mod observed;
mod recorded;
mod scenarios;
mod silence;
mod symptoms;
mod writes;
