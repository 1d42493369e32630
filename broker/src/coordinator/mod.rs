//! Runs coordinators for the partitions of internal topics that this broker leads.

mod group;
mod internal_topic;
mod runtime;

pub(crate) use group::GroupCoordinator;
