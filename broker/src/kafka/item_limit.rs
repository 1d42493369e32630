//! Limits the requests in which each small item causes much more work or memory.

use minikafka_wire::{self as wire, Request};

use super::reply::CloseReason;

const MAX_ITEMS: usize = 200_000;
/// How much more memory than its frame any decoded request may take: about a million items.
pub(super) const MAX_DECODED_OVERHEAD: usize = 64 << 20;

pub(super) trait Items: Request {
    /// The number of groups, transactions, members, topics, partitions, configs, users or ACLs that the
    /// request names.
    fn items(&self) -> usize;
}

pub(super) fn limited<R: Items>(request: R) -> Result<R, CloseReason> {
    match request.items() {
        ..=MAX_ITEMS => Ok(request),
        items => Err(CloseReason::NotServed(format!(
            "{} names {items} items; split it into requests of at most {MAX_ITEMS}",
            R::KEY
        ))),
    }
}

/// Counts the items under one name. The name is copied or compared for each, so they count several times if
/// it is longer than a topic's can be.
pub(super) fn weight(name: &str, items: usize) -> usize {
    items.max(1).saturating_mul(1 + name.len() / 256)
}

/// Adds up [`weight`] over elements with a name field and a list field.
macro_rules! under {
    ($elements:expr, $name:ident, $list:ident) => {
        $elements.map(|it| weight(&it.$name, it.$list.len())).sum::<usize>()
    };
}

macro_rules! items {
    ($($module:ident::$request:ident => |$it:ident| $count:expr;)*) => {$(
        impl Items for wire::$module::$request {
            fn items(&self) -> usize {
                let $it = self;
                $count
            }
        }
    )*};
}

items! {
    add_partitions_to_txn::AddPartitionsToTxnRequest => |it| {
        let topics = it.transactions.iter().flat_map(|it| &it.topics).chain(&it.v3_and_below_topics);
        it.transactions.len() + under!(topics, name, partitions)
    };
    alter_client_quotas::AlterClientQuotasRequest =>
        |it| it.entries.iter().map(|it| 1 + it.entity.len() + it.ops.len()).sum();
    alter_configs::AlterConfigsRequest => |it| under!(it.resources.iter(), resource_name, configs);
    alter_partition_reassignments::AlterPartitionReassignmentsRequest => |it| {
        let replicas = it.topics.iter().flat_map(|it| &it.partitions).flat_map(|it| &it.replicas);
        under!(it.topics.iter(), name, partitions) + replica_lists(replicas)
    };
    alter_replica_log_dirs::AlterReplicaLogDirsRequest =>
        |it| under!(it.dirs.iter().flat_map(|it| &it.topics), name, partitions);
    alter_share_group_offsets::AlterShareGroupOffsetsRequest =>
        |it| under!(it.topics.iter(), topic_name, partitions);
    alter_user_scram_credentials::AlterUserScramCredentialsRequest =>
        |it| it.deletions.len() + it.upsertions.len();
    consumer_group_describe::ConsumerGroupDescribeRequest => |it| it.group_ids.len();
    consumer_group_heartbeat::ConsumerGroupHeartbeatRequest => |it| {
        let owned = it.topic_partitions.iter().flatten().map(|it| it.partitions.len().max(1)).sum::<usize>();
        owned + it.subscribed_topic_names.as_ref().map_or(0, Vec::len)
    };
    create_acls::CreateAclsRequest => |it| it.creations.len();
    create_partitions::CreatePartitionsRequest => |it| {
        let assignments = || it.topics.iter().flat_map(|it| it.assignments.iter().flatten());
        it.topics.len() + assignments().count() + replica_lists(assignments().map(|it| &it.broker_ids))
    };
    create_topics::CreateTopicsRequest => |it| {
        let assignments = || it.topics.iter().flat_map(|it| &it.assignments);
        let replicas = replica_lists(assignments().map(|it| &it.broker_ids));
        under!(it.topics.iter(), name, configs) + assignments().count() + replicas
    };
    delete_acls::DeleteAclsRequest => |it| it.filters.len();
    delete_groups::DeleteGroupsRequest => |it| it.groups_names.len();
    delete_records::DeleteRecordsRequest => |it| under!(it.topics.iter(), name, partitions);
    delete_share_group_offsets::DeleteShareGroupOffsetsRequest => |it| it.topics.len();
    delete_topics::DeleteTopicsRequest => |it| it.topics.len() + it.topic_names.len();
    describe_configs::DescribeConfigsRequest => |it| it.resources.len();
    describe_groups::DescribeGroupsRequest => |it| it.groups.len();
    describe_log_dirs::DescribeLogDirsRequest => |it| under!(it.topics.iter().flatten(), topic, partitions);
    describe_producers::DescribeProducersRequest => |it| under!(it.topics.iter(), name, partition_indexes);
    describe_quorum::DescribeQuorumRequest => |it| under!(it.topics.iter(), topic_name, partitions);
    describe_share_group_offsets::DescribeShareGroupOffsetsRequest => |it| {
        let topics = it.groups.iter().flat_map(|it| it.topics.iter().flatten());
        it.groups.len() + under!(topics, topic_name, partitions)
    };
    describe_transactions::DescribeTransactionsRequest => |it| it.transactional_ids.len();
    describe_user_scram_credentials::DescribeUserScramCredentialsRequest =>
        |it| it.users.as_ref().map_or(0, Vec::len);
    elect_leaders::ElectLeadersRequest =>
        |it| under!(it.topic_partitions.iter().flatten(), topic, partitions);
    fetch::FetchRequest => |it| {
        under!(it.topics.iter(), topic, partitions) + under!(it.forgotten_topics_data.iter(), topic, partitions)
    };
    find_coordinator::FindCoordinatorRequest => |it| it.coordinator_keys.len();
    incremental_alter_configs::IncrementalAlterConfigsRequest =>
        |it| under!(it.resources.iter(), resource_name, configs);
    leave_group::LeaveGroupRequest => |it| it.members.len();
    list_offsets::ListOffsetsRequest => |it| under!(it.topics.iter(), name, partitions);
    list_partition_reassignments::ListPartitionReassignmentsRequest =>
        |it| under!(it.topics.iter().flatten(), name, partition_indexes);
    offset_commit::OffsetCommitRequest => |it| under!(it.topics.iter(), name, partitions);
    offset_delete::OffsetDeleteRequest => |it| under!(it.topics.iter(), name, partitions);
    offset_fetch::OffsetFetchRequest => |it| {
        let batched = it.groups.iter().flat_map(|it| it.topics.iter().flatten());
        let single = it.topics.iter().flatten();
        it.groups.len() + under!(batched, name, partition_indexes) + under!(single, name, partition_indexes)
    };
    offset_for_leader_epoch::OffsetForLeaderEpochRequest => |it| under!(it.topics.iter(), topic, partitions);
    produce::ProduceRequest => |it| under!(it.topic_data.iter(), name, partition_data);
    share_acknowledge::ShareAcknowledgeRequest =>
        |it| it.topics.iter().map(|it| it.partitions.len().max(1)).sum();
    share_fetch::ShareFetchRequest => |it| {
        let forgotten = it.forgotten_topics_data.iter().map(|it| it.partitions.len());
        it.topics.iter().map(|it| it.partitions.len()).chain(forgotten).map(|count| count.max(1)).sum()
    };
    share_group_describe::ShareGroupDescribeRequest => |it| it.group_ids.len();
    share_group_heartbeat::ShareGroupHeartbeatRequest =>
        |it| it.subscribed_topic_names.as_ref().map_or(0, Vec::len);
    sync_group::SyncGroupRequest => |it| it.assignments.len();
    txn_offset_commit::TxnOffsetCommitRequest => |it| under!(it.topics.iter(), name, partitions);
    update_features::UpdateFeaturesRequest => |it| it.feature_updates.len();
    write_txn_markers::WriteTxnMarkersRequest => |it| {
        it.markers.len() + under!(it.markers.iter().flat_map(|it| &it.topics), name, partition_indexes)
    };
}

/// Replica lists count only if they are longer than any real one.
fn replica_lists<'a>(lists: impl Iterator<Item = &'a Vec<i32>>) -> usize {
    lists.map(|brokers| brokers.len() / 16).sum()
}
