//! The client and inspection commands, one per module.

mod api_versions;
mod cluster;
mod completions;
mod configs;
mod consume;
mod describe;
mod explain;
mod features;
mod health;
mod leader;
mod local_node;
mod log_dirs;
mod log_dump;
mod offsets;
mod produce;
mod quorum;
mod template;
mod topic;
mod trace;
mod watch;

pub(crate) use api_versions::api_versions;
pub(crate) use cluster::info;
pub(crate) use completions::completions;
pub(crate) use configs::configs;
pub(crate) use consume::consume;
pub(crate) use explain::explain;
pub(crate) use features::features;
pub(crate) use health::health;
pub(crate) use leader::leader;
pub(crate) use log_dirs::log_dirs;
pub(crate) use log_dump::log_dump;
pub(crate) use offsets::offsets;
pub(crate) use produce::produce;
pub(crate) use quorum::quorum;
pub(crate) use topic::topic;
