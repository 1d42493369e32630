//! Messages about nodes, configs and the cluster as a whole.

pub mod add_raft_voter;
pub mod alter_client_quotas;
pub mod alter_configs;
pub mod alter_replica_log_dirs;
pub mod api_versions;
pub mod describe_client_quotas;
pub mod describe_cluster;
pub mod describe_configs;
pub mod describe_log_dirs;
pub mod describe_quorum;
pub mod incremental_alter_configs;
pub mod list_config_resources;
pub mod remove_raft_voter;
pub mod unregister_broker;
pub mod update_features;
