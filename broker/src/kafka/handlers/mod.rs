//! One module per Kafka API, or per pair of related APIs. A handler receives only what it uses.

pub(crate) mod alter_configs;
pub(crate) mod api_versions;
mod config_warnings;
pub(crate) mod create_partitions;
pub(crate) mod create_topics;
pub(crate) mod delete_records;
pub(crate) mod delete_topics;
pub(crate) mod describe_cluster;
pub(crate) mod describe_configs;
pub(crate) mod describe_log_dirs;
pub(crate) mod describe_quorum;
pub(crate) mod describe_topic_partitions;
pub(crate) mod elect_leaders;
pub(crate) mod fetch;
pub(crate) mod init_producer_id;
pub(crate) mod list_config_resources;
pub(crate) mod list_offsets;
mod log_level;
pub(crate) mod metadata;
pub(crate) mod offset_for_leader_epoch;
mod outcome;
pub(crate) mod produce;
pub(crate) mod reassignments;
pub(crate) mod unregister_broker;
pub(crate) mod update_features;
