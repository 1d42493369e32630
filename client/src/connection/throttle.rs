//! Client-side throttling (KIP-219). A broker that enforces a quota responds immediately and then stops
//! reading from the connection for the time that the response states.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use minikafka_wire as wire;
use tokio::time::Instant;

/// A request that this client sends. The trait lets a connection read the throttle time of any response.
pub(crate) trait Request: wire::Request {
    /// The response's `ThrottleTimeMs`.
    fn throttle_ms(response: &Self::Response) -> i32;
}

impl Request for wire::describe_quorum::DescribeQuorumRequest {
    fn throttle_ms(_: &Self::Response) -> i32 {
        0
    }
}

impl Request for wire::write_txn_markers::WriteTxnMarkersRequest {
    fn throttle_ms(_: &Self::Response) -> i32 {
        0
    }
}

/// Implements [`Request`] for requests whose response has the field `throttle_time_ms`.
macro_rules! throttled {
    ($($module:ident :: $request:ident,)*) => { $(impl Request for wire::$module::$request {
        fn throttle_ms(response: &Self::Response) -> i32 {
            response.throttle_time_ms
        }
    })* };
}

throttled! {
    add_offsets_to_txn::AddOffsetsToTxnRequest,
    add_partitions_to_txn::AddPartitionsToTxnRequest,
    add_raft_voter::AddRaftVoterRequest,
    alter_client_quotas::AlterClientQuotasRequest,
    alter_partition_reassignments::AlterPartitionReassignmentsRequest,
    alter_share_group_offsets::AlterShareGroupOffsetsRequest,
    alter_user_scram_credentials::AlterUserScramCredentialsRequest,
    api_versions::ApiVersionsRequest,
    consumer_group_describe::ConsumerGroupDescribeRequest,
    consumer_group_heartbeat::ConsumerGroupHeartbeatRequest,
    create_acls::CreateAclsRequest,
    create_partitions::CreatePartitionsRequest,
    create_topics::CreateTopicsRequest,
    delete_acls::DeleteAclsRequest,
    delete_groups::DeleteGroupsRequest,
    delete_records::DeleteRecordsRequest,
    delete_share_group_offsets::DeleteShareGroupOffsetsRequest,
    delete_topics::DeleteTopicsRequest,
    describe_acls::DescribeAclsRequest,
    describe_client_quotas::DescribeClientQuotasRequest,
    describe_cluster::DescribeClusterRequest,
    describe_configs::DescribeConfigsRequest,
    describe_groups::DescribeGroupsRequest,
    describe_log_dirs::DescribeLogDirsRequest,
    describe_producers::DescribeProducersRequest,
    describe_share_group_offsets::DescribeShareGroupOffsetsRequest,
    describe_topic_partitions::DescribeTopicPartitionsRequest,
    describe_transactions::DescribeTransactionsRequest,
    describe_user_scram_credentials::DescribeUserScramCredentialsRequest,
    elect_leaders::ElectLeadersRequest,
    end_txn::EndTxnRequest,
    fetch::FetchRequest,
    find_coordinator::FindCoordinatorRequest,
    heartbeat::HeartbeatRequest,
    incremental_alter_configs::IncrementalAlterConfigsRequest,
    init_producer_id::InitProducerIdRequest,
    join_group::JoinGroupRequest,
    leave_group::LeaveGroupRequest,
    list_config_resources::ListConfigResourcesRequest,
    list_groups::ListGroupsRequest,
    list_offsets::ListOffsetsRequest,
    list_partition_reassignments::ListPartitionReassignmentsRequest,
    list_transactions::ListTransactionsRequest,
    metadata::MetadataRequest,
    offset_commit::OffsetCommitRequest,
    offset_delete::OffsetDeleteRequest,
    offset_fetch::OffsetFetchRequest,
    offset_for_leader_epoch::OffsetForLeaderEpochRequest,
    produce::ProduceRequest,
    remove_raft_voter::RemoveRaftVoterRequest,
    share_acknowledge::ShareAcknowledgeRequest,
    share_fetch::ShareFetchRequest,
    share_group_describe::ShareGroupDescribeRequest,
    share_group_heartbeat::ShareGroupHeartbeatRequest,
    sync_group::SyncGroupRequest,
    txn_offset_commit::TxnOffsetCommitRequest,
    unregister_broker::UnregisterBrokerRequest,
    update_features::UpdateFeaturesRequest,
}

/// The time until which a connection is throttled.
#[derive(Debug, Default)]
pub(super) struct Throttle(Mutex<Option<Instant>>);

impl Throttle {
    /// Throttles the connection for `millis` from now, unless it is already throttled for longer.
    pub(super) fn extend(&self, millis: i32) {
        if let Ok(millis @ 1..) = u64::try_from(millis) {
            let mut until = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            *until = (*until).max(Some(Instant::now() + Duration::from_millis(millis)));
        }
    }

    /// Waits until `period` has passed since the throttling ended. Returns at once if the connection was
    /// never throttled.
    pub(super) async fn wait_until_unthrottled_for(&self, period: Duration) {
        loop {
            let until = *self.0.lock().unwrap_or_else(PoisonError::into_inner);
            match until.map(|until| until + period) {
                Some(end) if end > Instant::now() => tokio::time::sleep_until(end).await,
                _ => return,
            }
        }
    }

    /// Runs `work`, and returns `None` if it times out. Throttled time does not count: the whole `limit` must
    /// have passed since the start, and also since the end of the last throttling.
    pub(super) async fn timeout<T>(&self, limit: Duration, work: impl Future<Output = T>) -> Option<T> {
        let expired = async {
            tokio::time::sleep(limit).await;
            self.wait_until_unthrottled_for(limit).await;
        };
        select! {
            biased;
            value = work => Some(value),
            () = expired => None,
        }
    }
}
