//! Limits the number of items in a request, for the APIs in which a small item costs much work or memory.
//!
//! A partition takes four bytes in a request, but needs a lookup and an entry in the response. So the limit
//! on a request's size is not enough. `Call::read_limited` applies the item limit before the handler runs.

use minikafka_wire::{self as wire, Request};

use super::reply::CloseReason;

/// The most items in one request.
const MAX_ITEMS: usize = 200_000;
/// How much memory a decoded request may use beyond the size of its frame: enough for about a million items.
pub(super) const MAX_DECODED_OVERHEAD: usize = 64 << 20;

/// A request whose number of items is limited.
pub(super) trait Items: Request {
    /// The number of groups, transactions, members, topics, partitions, configs, users or ACLs that the
    /// request names.
    fn items(&self) -> usize;
}

/// Passes a request on, or closes the connection if it has too many items.
pub(super) fn limited<R: Items>(request: R) -> Result<R, CloseReason> {
    match request.items() {
        ..=MAX_ITEMS => Ok(request),
        items => Err(CloseReason::NotServed(format!(
            "{} names {items} items; split it into requests of at most {MAX_ITEMS}",
            R::KEY
        ))),
    }
}

/// Counts the items under one name, or 1 if there are none. The name is copied or compared for each item, so
/// each item counts once more for every 256 bytes of the name. For example, 10 partitions count as 10 under
/// any valid topic name, and as 30 under a name of 600 bytes.
pub(super) fn weight(name: &str, items: usize) -> usize {
    items.max(1).saturating_mul(1 + name.len() / 256)
}

/// Counts the items under each element's name, such as the partitions under each topic, by their [`weight`].
macro_rules! under {
    ($elements:expr, $name:ident, $list:ident) => {
        $elements.map(|element| weight(&element.$name, element.$list.len())).sum::<usize>()
    };
}

/// Implements [`Items`] for each request type, with the closure that counts its items.
macro_rules! items {
    ($($module:ident::$type:ident => |$request:ident| $count:expr;)*) => {$(
        impl Items for wire::$module::$type {
            fn items(&self) -> usize {
                let $request = self;
                $count
            }
        }
    )*};
}

items! {
    add_partitions_to_txn::AddPartitionsToTxnRequest => |request| {
        let batched = request.transactions.iter().flat_map(|transaction| &transaction.topics);
        request.transactions.len() + under!(batched.chain(&request.v3_and_below_topics), name, partitions)
    };
    alter_client_quotas::AlterClientQuotasRequest =>
        |request| request.entries.iter().map(|entry| 1 + entry.entity.len() + entry.ops.len()).sum();
    alter_configs::AlterConfigsRequest => |request| under!(request.resources.iter(), resource_name, configs);
    alter_partition_reassignments::AlterPartitionReassignmentsRequest => |request| {
        let partitions = request.topics.iter().flat_map(|topic| &topic.partitions);
        let replicas = partitions.flat_map(|partition| &partition.replicas);
        under!(request.topics.iter(), name, partitions) + replica_lists(replicas)
    };
    alter_replica_log_dirs::AlterReplicaLogDirsRequest =>
        |request| under!(request.dirs.iter().flat_map(|dir| &dir.topics), name, partitions);
    alter_share_group_offsets::AlterShareGroupOffsetsRequest =>
        |request| under!(request.topics.iter(), topic_name, partitions);
    alter_user_scram_credentials::AlterUserScramCredentialsRequest =>
        |request| request.deletions.len() + request.upsertions.len();
    consumer_group_describe::ConsumerGroupDescribeRequest => |request| request.group_ids.len();
    consumer_group_heartbeat::ConsumerGroupHeartbeatRequest => |request| {
        let owned = request.topic_partitions.iter().flatten().map(|topic| topic.partitions.len().max(1));
        owned.sum::<usize>() + request.subscribed_topic_names.as_ref().map_or(0, Vec::len)
    };
    create_acls::CreateAclsRequest => |request| request.creations.len();
    create_partitions::CreatePartitionsRequest => |request| {
        let assignments = || request.topics.iter().flat_map(|topic| topic.assignments.iter().flatten());
        let replicas = replica_lists(assignments().map(|assignment| &assignment.broker_ids));
        request.topics.len() + assignments().count() + replicas
    };
    create_topics::CreateTopicsRequest => |request| {
        let assignments = || request.topics.iter().flat_map(|topic| &topic.assignments);
        let replicas = replica_lists(assignments().map(|assignment| &assignment.broker_ids));
        under!(request.topics.iter(), name, configs) + assignments().count() + replicas
    };
    delete_acls::DeleteAclsRequest => |request| request.filters.len();
    delete_groups::DeleteGroupsRequest => |request| request.groups_names.len();
    delete_records::DeleteRecordsRequest => |request| under!(request.topics.iter(), name, partitions);
    delete_share_group_offsets::DeleteShareGroupOffsetsRequest => |request| request.topics.len();
    delete_topics::DeleteTopicsRequest => |request| request.topics.len() + request.topic_names.len();
    describe_configs::DescribeConfigsRequest => |request| request.resources.len();
    describe_groups::DescribeGroupsRequest => |request| request.groups.len();
    describe_log_dirs::DescribeLogDirsRequest =>
        |request| under!(request.topics.iter().flatten(), topic, partitions);
    describe_producers::DescribeProducersRequest =>
        |request| under!(request.topics.iter(), name, partition_indexes);
    describe_quorum::DescribeQuorumRequest => |request| under!(request.topics.iter(), topic_name, partitions);
    describe_share_group_offsets::DescribeShareGroupOffsetsRequest => |request| {
        let topics = request.groups.iter().flat_map(|group| group.topics.iter().flatten());
        request.groups.len() + under!(topics, topic_name, partitions)
    };
    describe_transactions::DescribeTransactionsRequest => |request| request.transactional_ids.len();
    describe_user_scram_credentials::DescribeUserScramCredentialsRequest =>
        |request| request.users.as_ref().map_or(0, Vec::len);
    elect_leaders::ElectLeadersRequest =>
        |request| under!(request.topic_partitions.iter().flatten(), topic, partitions);
    fetch::FetchRequest => |request| {
        let forgotten = under!(request.forgotten_topics_data.iter(), topic, partitions);
        under!(request.topics.iter(), topic, partitions) + forgotten
    };
    find_coordinator::FindCoordinatorRequest => |request| request.coordinator_keys.len();
    incremental_alter_configs::IncrementalAlterConfigsRequest =>
        |request| under!(request.resources.iter(), resource_name, configs);
    leave_group::LeaveGroupRequest => |request| request.members.len();
    list_offsets::ListOffsetsRequest => |request| under!(request.topics.iter(), name, partitions);
    list_partition_reassignments::ListPartitionReassignmentsRequest =>
        |request| under!(request.topics.iter().flatten(), name, partition_indexes);
    offset_commit::OffsetCommitRequest => |request| under!(request.topics.iter(), name, partitions);
    offset_delete::OffsetDeleteRequest => |request| under!(request.topics.iter(), name, partitions);
    offset_fetch::OffsetFetchRequest => |request| {
        let batched = request.groups.iter().flat_map(|group| group.topics.iter().flatten());
        let single = request.topics.iter().flatten();
        let partitions = under!(batched, name, partition_indexes) + under!(single, name, partition_indexes);
        request.groups.len() + partitions
    };
    offset_for_leader_epoch::OffsetForLeaderEpochRequest =>
        |request| under!(request.topics.iter(), topic, partitions);
    produce::ProduceRequest => |request| under!(request.topic_data.iter(), name, partition_data);
    share_acknowledge::ShareAcknowledgeRequest =>
        |request| request.topics.iter().map(|topic| topic.partitions.len().max(1)).sum();
    share_fetch::ShareFetchRequest => |request| {
        let listed = request.topics.iter().map(|topic| topic.partitions.len());
        let forgotten = request.forgotten_topics_data.iter().map(|topic| topic.partitions.len());
        listed.chain(forgotten).map(|count| count.max(1)).sum()
    };
    share_group_describe::ShareGroupDescribeRequest => |request| request.group_ids.len();
    share_group_heartbeat::ShareGroupHeartbeatRequest =>
        |request| request.subscribed_topic_names.as_ref().map_or(0, Vec::len);
    sync_group::SyncGroupRequest => |request| request.assignments.len();
    txn_offset_commit::TxnOffsetCommitRequest => |request| under!(request.topics.iter(), name, partitions);
    update_features::UpdateFeaturesRequest => |request| request.feature_updates.len();
    write_txn_markers::WriteTxnMarkersRequest => |request| {
        let topics = request.markers.iter().flat_map(|marker| &marker.topics);
        request.markers.len() + under!(topics, name, partition_indexes)
    };
}

/// Counts one item for every 16 brokers of a replica list, so that a list of a realistic length adds nothing.
fn replica_lists<'a>(lists: impl Iterator<Item = &'a Vec<i32>>) -> usize {
    lists.map(|brokers| brokers.len() / 16).sum()
}
