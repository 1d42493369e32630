//! Limits the requests in which each small item causes much more work or memory.

use minikafka_wire::Request;
use minikafka_wire::add_partitions_to_txn::AddPartitionsToTxnRequest;
use minikafka_wire::alter_user_scram_credentials::AlterUserScramCredentialsRequest;
use minikafka_wire::consumer_group_describe::ConsumerGroupDescribeRequest;
use minikafka_wire::create_acls::CreateAclsRequest;
use minikafka_wire::delete_acls::DeleteAclsRequest;
use minikafka_wire::delete_groups::DeleteGroupsRequest;
use minikafka_wire::describe_groups::DescribeGroupsRequest;
use minikafka_wire::describe_producers::DescribeProducersRequest;
use minikafka_wire::describe_transactions::DescribeTransactionsRequest;
use minikafka_wire::describe_user_scram_credentials::DescribeUserScramCredentialsRequest;
use minikafka_wire::find_coordinator::FindCoordinatorRequest;
use minikafka_wire::leave_group::LeaveGroupRequest;
use minikafka_wire::offset_fetch::OffsetFetchRequest;
use minikafka_wire::write_txn_markers::WriteTxnMarkersRequest;

use super::reply::CloseReason;

const MAX_ITEMS: usize = 200_000;

pub(super) trait Items: Request {
    /// The number of groups, transactions, members, partitions, users or ACLs that the request names.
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

impl Items for ConsumerGroupDescribeRequest {
    fn items(&self) -> usize {
        self.group_ids.len()
    }
}

impl Items for AlterUserScramCredentialsRequest {
    fn items(&self) -> usize {
        self.deletions.len() + self.upsertions.len()
    }
}

impl Items for DescribeUserScramCredentialsRequest {
    fn items(&self) -> usize {
        self.users.as_ref().map_or(0, Vec::len)
    }
}

impl Items for CreateAclsRequest {
    fn items(&self) -> usize {
        self.creations.len()
    }
}

impl Items for DeleteAclsRequest {
    fn items(&self) -> usize {
        self.filters.len()
    }
}

impl Items for DeleteGroupsRequest {
    fn items(&self) -> usize {
        self.groups_names.len()
    }
}

impl Items for DescribeGroupsRequest {
    fn items(&self) -> usize {
        self.groups.len()
    }
}

impl Items for AddPartitionsToTxnRequest {
    fn items(&self) -> usize {
        let topics = self.transactions.iter().flat_map(|it| &it.topics).chain(&self.v3_and_below_topics);
        self.transactions.len() + topics.map(|it| it.partitions.len().max(1)).sum::<usize>()
    }
}

impl Items for DescribeProducersRequest {
    fn items(&self) -> usize {
        self.topics.iter().map(|it| it.partition_indexes.len().max(1)).sum()
    }
}

impl Items for DescribeTransactionsRequest {
    fn items(&self) -> usize {
        self.transactional_ids.len()
    }
}

impl Items for WriteTxnMarkersRequest {
    fn items(&self) -> usize {
        let topics = self.markers.iter().flat_map(|it| &it.topics);
        self.markers.len() + topics.map(|it| it.partition_indexes.len().max(1)).sum::<usize>()
    }
}

impl Items for FindCoordinatorRequest {
    fn items(&self) -> usize {
        self.coordinator_keys.len()
    }
}

impl Items for LeaveGroupRequest {
    fn items(&self) -> usize {
        self.members.len()
    }
}

impl Items for OffsetFetchRequest {
    fn items(&self) -> usize {
        let single = self.topics.iter().flatten().map(|it| &it.partition_indexes);
        let batched =
            self.groups.iter().flat_map(|it| it.topics.iter().flatten()).map(|it| &it.partition_indexes);
        self.groups.len() + single.chain(batched).map(|indexes| indexes.len().max(1)).sum::<usize>()
    }
}
