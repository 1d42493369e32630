//! The workload. Each client belongs to one partition.

mod committed_consumer;
mod consumer;
mod group;
mod member;
mod producer;
mod share;
mod transactional;

pub(crate) use committed_consumer::CommittedConsumer;
pub(crate) use consumer::Consumer;
pub(crate) use group::GroupClient;
pub(crate) use producer::{Load, Producer};
pub(crate) use share::ShareClient;
pub(crate) use transactional::TransactionalProducer;

pub(crate) enum Client {
    Producer(Producer),
    Consumer(Consumer),
    Group(GroupClient),
    Share(ShareClient),
    Transactional(TransactionalProducer),
    Committed(CommittedConsumer),
    /// Its partition was created or deleted in metadata that the controllers have lost.
    Stopped,
}
