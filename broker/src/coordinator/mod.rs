//! Runs coordinators for the partitions of internal topics that this broker leads.

mod call;
mod group;
mod internal_topic;
mod peers;
mod runtime;
mod share;
mod transaction;
mod verification;

pub(crate) use call::Call;
pub(crate) use group::GroupCoordinator;
pub(crate) use peers::{Peers, split_if_large};
pub(crate) use share::{ShareConnection, SharePartitionManager};
pub(crate) use transaction::TransactionCoordinator;
pub(crate) use verification::TransactionalWrite;
