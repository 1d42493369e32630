//! Communication with the controllers: registration, heartbeats, metadata loading, ISR changes, producer id
//! blocks and forwarded admin requests.

mod alter_partition;
mod controllers;
mod forwarder;
mod initial_topics;
mod lifecycle;
mod link;
mod metadata_loader;
mod name_refresher;
mod producer_ids;
mod reachability;
mod replica_updater;
mod second_cluster;

pub(crate) use controllers::Controllers;
pub(crate) use forwarder::{ForwardError, Forwarded, Forwarder};
pub(crate) use initial_topics::initial_topics;
pub(crate) use lifecycle::{LifecycleEnd, Registration};
pub(crate) use link::{ControllerLink, LinkParts};
pub(crate) use producer_ids::ProducerIds;
pub(crate) use second_cluster::SecondCluster;
