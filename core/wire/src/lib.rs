//! The Kafka wire protocol. One field table per API generates the encoder, the decoder, the documentation and
//! test samples.
//!
//! A broker reads a frame, strips the four-byte length prefix, parses the header with [`RequestFrame::parse`]
//! and the body with [`RequestFrame::decode`], and responds with [`encode_response`]. A client uses
//! [`encode_request`] and [`decode_response`]. Each API has a module, such as [`produce`]; sentinels like -1
//! are confined to its structs. Fields absent from a version are omitted when encoding and take their default
//! when decoding. Unknown tagged fields are skipped.
//!
//! Decoded record sets are slices of the frame, and large ones are encoded as separate parts of a [`Frame`],
//! without copying. Decoding never panics and allocates at most [`MEMORY_PER_BYTE`] times the frame length,
//! plus [`MEMORY_FLOOR`]. No struct is recursive, so the tables bound the nesting depth.

#[macro_use]
mod macros;

pub mod api;
mod api_table;
pub mod codec;
pub mod diagnostics;
pub mod doc;
pub mod embedded;
mod error;
mod frame;
mod message;
mod messages;
mod reader;
mod records;
pub mod seed;
pub mod table;
mod versions;
mod writer;

pub use api::{APIS, Api, ApiKey, Direction, Request, Response};
pub use codec::{Float64, NodeIds};
pub use error::{Problem, WireError};
pub use frame::Frame;
pub use message::{
    RequestFrame, RequestHeader, RequestRefusal, decode_response, encode_api_versions_fallback,
    encode_request, encode_response, peek_correlation_id,
};
pub use messages::security::{
    alter_user_scram_credentials, create_acls, create_delegation_token, delete_acls, describe_acls,
    describe_delegation_token, describe_user_scram_credentials, expire_delegation_token,
    renew_delegation_token, sasl_authenticate, sasl_handshake,
};
pub use messages::share::{
    alter_share_group_offsets, delete_share_group_offsets, describe_share_group_offsets, share_acknowledge,
    share_fetch, share_group_describe, share_group_heartbeat,
};
pub use messages::{
    add_offsets_to_txn, add_partitions_to_txn, add_raft_voter, alter_client_quotas, alter_configs,
    alter_partition_reassignments, alter_replica_log_dirs, api_versions, consumer_group_describe,
    consumer_group_heartbeat, consumer_offsets, consumer_protocol, create_partitions, create_topics,
    delete_groups, delete_records, delete_topics, describe_client_quotas, describe_cluster, describe_configs,
    describe_groups, describe_log_dirs, describe_producers, describe_quorum, describe_topic_partitions,
    describe_transactions, elect_leaders, end_txn, fetch, find_coordinator, heartbeat,
    incremental_alter_configs, init_producer_id, join_group, leave_group, list_config_resources, list_groups,
    list_offsets, list_partition_reassignments, list_transactions, metadata, offset_commit, offset_delete,
    offset_fetch, offset_for_leader_epoch, produce, remove_raft_voter, sync_group, transaction_state,
    txn_offset_commit, unregister_broker, update_features, write_txn_markers,
};
pub use reader::{MEMORY_FLOOR, MEMORY_PER_BYTE, Reader};
pub use records::Records;
pub use versions::Versions;
pub use writer::{INLINE_RECORDS, Writer};
