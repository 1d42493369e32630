//! The field tables, one file per API. They are the single source of both directions of the codec and of
//! sample bytes; a test compares them with the layouts of Kafka 4.4.

mod cluster;
mod data;
mod groups;
pub(crate) mod security;
pub(crate) mod share;
mod topics;
mod transactions;

pub use cluster::{
    add_raft_voter, alter_client_quotas, alter_configs, alter_replica_log_dirs, api_versions,
    describe_client_quotas, describe_cluster, describe_configs, describe_log_dirs, describe_quorum,
    incremental_alter_configs, list_config_resources, remove_raft_voter, unregister_broker, update_features,
};
pub use data::{delete_records, fetch, init_producer_id, list_offsets, offset_for_leader_epoch, produce};
pub use groups::{
    consumer_group_describe, consumer_group_heartbeat, consumer_offsets, consumer_protocol, delete_groups,
    describe_groups, find_coordinator, heartbeat, join_group, leave_group, list_groups, offset_commit,
    offset_delete, offset_fetch, sync_group,
};
pub use topics::{
    alter_partition_reassignments, create_partitions, create_topics, delete_topics,
    describe_topic_partitions, elect_leaders, list_partition_reassignments, metadata,
};
pub use transactions::{
    add_offsets_to_txn, add_partitions_to_txn, describe_producers, describe_transactions, end_txn,
    list_transactions, transaction_state, txn_offset_commit, write_txn_markers,
};
