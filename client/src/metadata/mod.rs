//! Cached cluster metadata and the task that refreshes it.

mod cache;
mod view;

pub(crate) use cache::{Interest, METADATA_PROPAGATION, MetadataCache};
pub use view::{Broker, ClusterView, PartitionView, TopicView};
pub(crate) use view::{LeaderHint, broker_from_wire, node, node_ids};

#[cfg(test)]
pub(crate) use view::tests::view as test_view;
