//! Runs coordinators for the partitions of internal topics that this broker leads.

mod call;
mod group;
mod internal_topic;
mod peers;
mod runtime;
mod transaction;
mod verification;

pub(crate) use call::Call;
pub(crate) use group::GroupCoordinator;
pub(crate) use transaction::TransactionCoordinator;
pub(crate) use verification::TransactionalWrite;
