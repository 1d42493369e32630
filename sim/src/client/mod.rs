//! The workload. Each client uses one partition.

mod consumer;
mod group;
mod member;
mod producer;

pub(crate) use consumer::Consumer;
pub(crate) use group::GroupClient;
pub(crate) use producer::Producer;

pub(crate) enum Client {
    Producer(Producer),
    Consumer(Consumer),
    Group(GroupClient),
}
