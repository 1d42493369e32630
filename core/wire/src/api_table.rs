//! The one table of API keys and versions: what this codec reads and writes, and what a broker serves.

use std::fmt;

use crate::Versions;
use crate::codec::Codec;
use crate::messages::security::{
    alter_user_scram_credentials, create_acls, create_delegation_token, delete_acls, describe_acls,
    describe_delegation_token, describe_user_scram_credentials, expire_delegation_token,
    renew_delegation_token, sasl_authenticate, sasl_handshake,
};
use crate::messages::share::{
    alter_share_group_offsets, delete_share_group_offsets, describe_share_group_offsets, share_acknowledge,
    share_fetch, share_group_describe, share_group_heartbeat,
};
use crate::messages::{
    add_offsets_to_txn, add_partitions_to_txn, add_raft_voter, alter_client_quotas, alter_configs,
    alter_partition_reassignments, alter_replica_log_dirs, api_versions, consumer_group_describe,
    consumer_group_heartbeat, create_partitions, create_topics, delete_groups, delete_records, delete_topics,
    describe_client_quotas, describe_cluster, describe_configs, describe_groups, describe_log_dirs,
    describe_producers, describe_quorum, describe_topic_partitions, describe_transactions, elect_leaders,
    end_txn, fetch, find_coordinator, heartbeat, incremental_alter_configs, init_producer_id, join_group,
    leave_group, list_config_resources, list_groups, list_offsets, list_partition_reassignments,
    list_transactions, metadata, offset_commit, offset_delete, offset_fetch, offset_for_leader_epoch,
    produce, remove_raft_voter, sync_group, txn_offset_commit, unregister_broker, update_features,
    write_txn_markers,
};
use crate::table::Table;

/// A request of the Kafka protocol.
pub trait Request: Codec + Default + Clone + fmt::Debug {
    /// The API that the request belongs to.
    const KEY: ApiKey;
    /// The response type.
    type Response: Response;
}

/// A response of the Kafka protocol.
pub trait Response: Codec + Default + Clone + fmt::Debug {
    /// The API that the response belongs to.
    const KEY: ApiKey;
}

/// One API with its versions and message layouts: a row of [`APIS`].
#[derive(Debug, Clone, Copy)]
pub struct Api {
    pub key: ApiKey,
    /// Kafka's name of the API.
    pub name: &'static str,
    /// Versions this codec reads and writes.
    pub versions: Versions,
    /// Versions with compact lengths and tagged fields.
    pub flexible: Versions,
    /// Whether a broker serves this API. If not, the ApiVersions response omits it.
    pub served: bool,
    /// The lowest version that ApiVersions advertises. It is below `versions.min` only for Produce.
    pub advertised_min: i16,
    /// Fields of the request.
    pub request: &'static Table,
    /// Fields of the response.
    pub response: &'static Table,
}

/// An operation that is generic over the message type, for an API that is known only at run time. See
/// [`visit`].
pub(crate) trait MessageVisitor {
    type Output;
    fn visit<T: Codec>(self) -> Self::Output;
}

/// Generates [`ApiKey`], [`APIS`] and the trait implementations from the table below.
macro_rules! apis {
    ($($name:ident = $code:literal, $min:literal - $max:literal, flexible($($flexible:tt)*), $served:ident
        $(advertised $advertised:literal)?, $module:ident :: $request:ident => $response:ident;)*) => {
        /// An API of the Kafka protocol.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[non_exhaustive]
        #[repr(i16)]
        pub enum ApiKey {$(
            #[doc = concat!("Key ", stringify!($code), ".")]
            $name = $code,
        )*}

        /// Every API, in the order of the keys.
        pub const APIS: &[Api] = &[$(Api {
            key: ApiKey::$name,
            name: stringify!($name),
            versions: Versions::between($min, $max),
            flexible: versions!($($flexible)*),
            served: apis!(@served $served),
            advertised_min: apis!(@min $min $($advertised)?),
            request: &$module::$request::TABLE,
            response: &$module::$response::TABLE,
        },)*];

        impl ApiKey {
            /// The API with this number.
            pub const fn from_code(code: i16) -> Option<ApiKey> {
                match code { $($code => Some(ApiKey::$name),)* _ => None }
            }

            /// The API's row in [`APIS`].
            pub fn api(self) -> &'static Api {
                match self { $(ApiKey::$name => &const { apis!(@row ApiKey::$name) },)* }
            }
        }

        $(
            impl Request for $module::$request {
                const KEY: ApiKey = ApiKey::$name;
                type Response = $module::$response;
            }

            impl Response for $module::$response {
                const KEY: ApiKey = ApiKey::$name;
            }
        )*

        /// Calls the visitor with the type of a message.
        pub(crate) fn visit<V: MessageVisitor>(key: ApiKey, direction: Direction, visitor: V) -> V::Output {
            match (key, direction) {$(
                (ApiKey::$name, Direction::Request) => visitor.visit::<$module::$request>(),
                (ApiKey::$name, Direction::Response) => visitor.visit::<$module::$response>(),
            )*}
        }
    };
    (@served served) => { true };
    (@served later) => { false };
    (@min $min:literal) => { $min };
    (@min $min:literal $advertised:literal) => { $advertised };
    (@row $key:expr) => {{
        let mut index = 0;
        while APIS[index].key as i16 != $key as i16 {
            index += 1;
        }
        APIS[index]
    }};
}

// Columns: key, supported versions, flexible versions, whether brokers serve it, message types. Mark an API
// `served` when it gets a handler, and regenerate `docs/internals/protocol.md`. Produce is advertised from 0,
// although 0-2 are rejected, because clients check for it before they compress (KAFKA-18659).
apis! {
    Produce = 0, 3-13, flexible(9+), served advertised 0, produce::ProduceRequest => ProduceResponse;
    Fetch = 1, 4-18, flexible(12+), served, fetch::FetchRequest => FetchResponse;
    ListOffsets = 2, 1-11, flexible(6+), served, list_offsets::ListOffsetsRequest => ListOffsetsResponse;
    Metadata = 3, 0-13, flexible(9+), served, metadata::MetadataRequest => MetadataResponse;
    OffsetCommit = 8, 2-10, flexible(8+), served, offset_commit::OffsetCommitRequest => OffsetCommitResponse;
    OffsetFetch = 9, 1-10, flexible(6+), served, offset_fetch::OffsetFetchRequest => OffsetFetchResponse;
    FindCoordinator = 10, 0-6, flexible(3+), served,
        find_coordinator::FindCoordinatorRequest => FindCoordinatorResponse;
    JoinGroup = 11, 0-9, flexible(6+), served, join_group::JoinGroupRequest => JoinGroupResponse;
    Heartbeat = 12, 0-4, flexible(4+), served, heartbeat::HeartbeatRequest => HeartbeatResponse;
    LeaveGroup = 13, 0-5, flexible(4+), served, leave_group::LeaveGroupRequest => LeaveGroupResponse;
    SyncGroup = 14, 0-5, flexible(4+), served, sync_group::SyncGroupRequest => SyncGroupResponse;
    DescribeGroups = 15, 0-6, flexible(5+), served,
        describe_groups::DescribeGroupsRequest => DescribeGroupsResponse;
    ListGroups = 16, 0-5, flexible(3+), served, list_groups::ListGroupsRequest => ListGroupsResponse;
    SaslHandshake = 17, 0-1, flexible(), served,
        sasl_handshake::SaslHandshakeRequest => SaslHandshakeResponse;
    ApiVersions = 18, 0-5, flexible(3+), served, api_versions::ApiVersionsRequest => ApiVersionsResponse;
    CreateTopics = 19, 2-7, flexible(5+), served, create_topics::CreateTopicsRequest => CreateTopicsResponse;
    DeleteTopics = 20, 1-6, flexible(4+), served, delete_topics::DeleteTopicsRequest => DeleteTopicsResponse;
    DeleteRecords = 21, 0-2, flexible(2+), served, delete_records::DeleteRecordsRequest => DeleteRecordsResponse;
    InitProducerId = 22, 0-5, flexible(2+), served,
        init_producer_id::InitProducerIdRequest => InitProducerIdResponse;
    OffsetForLeaderEpoch = 23, 2-4, flexible(4+), served,
        offset_for_leader_epoch::OffsetForLeaderEpochRequest => OffsetForLeaderEpochResponse;
    AddPartitionsToTxn = 24, 0-5, flexible(3+), served,
        add_partitions_to_txn::AddPartitionsToTxnRequest => AddPartitionsToTxnResponse;
    AddOffsetsToTxn = 25, 0-4, flexible(3+), served,
        add_offsets_to_txn::AddOffsetsToTxnRequest => AddOffsetsToTxnResponse;
    EndTxn = 26, 0-5, flexible(3+), served, end_txn::EndTxnRequest => EndTxnResponse;
    WriteTxnMarkers = 27, 1-2, flexible(1+), served,
        write_txn_markers::WriteTxnMarkersRequest => WriteTxnMarkersResponse;
    TxnOffsetCommit = 28, 0-6, flexible(3+), served,
        txn_offset_commit::TxnOffsetCommitRequest => TxnOffsetCommitResponse;
    DescribeAcls = 29, 1-3, flexible(2+), served, describe_acls::DescribeAclsRequest => DescribeAclsResponse;
    CreateAcls = 30, 1-3, flexible(2+), served, create_acls::CreateAclsRequest => CreateAclsResponse;
    DeleteAcls = 31, 1-3, flexible(2+), served, delete_acls::DeleteAclsRequest => DeleteAclsResponse;
    DescribeConfigs = 32, 1-4, flexible(4+), served,
        describe_configs::DescribeConfigsRequest => DescribeConfigsResponse;
    AlterConfigs = 33, 0-2, flexible(2+), served, alter_configs::AlterConfigsRequest => AlterConfigsResponse;
    AlterReplicaLogDirs = 34, 1-2, flexible(2+), served,
        alter_replica_log_dirs::AlterReplicaLogDirsRequest => AlterReplicaLogDirsResponse;
    DescribeLogDirs = 35, 1-5, flexible(2+), served,
        describe_log_dirs::DescribeLogDirsRequest => DescribeLogDirsResponse;
    SaslAuthenticate = 36, 0-2, flexible(2+), served,
        sasl_authenticate::SaslAuthenticateRequest => SaslAuthenticateResponse;
    CreatePartitions = 37, 0-3, flexible(2+), served,
        create_partitions::CreatePartitionsRequest => CreatePartitionsResponse;
    CreateDelegationToken = 38, 1-3, flexible(2+), served,
        create_delegation_token::CreateDelegationTokenRequest => CreateDelegationTokenResponse;
    RenewDelegationToken = 39, 1-2, flexible(2+), served,
        renew_delegation_token::RenewDelegationTokenRequest => RenewDelegationTokenResponse;
    ExpireDelegationToken = 40, 1-2, flexible(2+), served,
        expire_delegation_token::ExpireDelegationTokenRequest => ExpireDelegationTokenResponse;
    DescribeDelegationToken = 41, 1-3, flexible(2+), served,
        describe_delegation_token::DescribeDelegationTokenRequest => DescribeDelegationTokenResponse;
    DeleteGroups = 42, 0-3, flexible(2+), served, delete_groups::DeleteGroupsRequest => DeleteGroupsResponse;
    ElectLeaders = 43, 0-2, flexible(2+), served, elect_leaders::ElectLeadersRequest => ElectLeadersResponse;
    IncrementalAlterConfigs = 44, 0-1, flexible(1+), served,
        incremental_alter_configs::IncrementalAlterConfigsRequest => IncrementalAlterConfigsResponse;
    AlterPartitionReassignments = 45, 0-1, flexible(0+), served,
        alter_partition_reassignments::AlterPartitionReassignmentsRequest => AlterPartitionReassignmentsResponse;
    ListPartitionReassignments = 46, 0-0, flexible(0+), served,
        list_partition_reassignments::ListPartitionReassignmentsRequest => ListPartitionReassignmentsResponse;
    OffsetDelete = 47, 0-0, flexible(), served, offset_delete::OffsetDeleteRequest => OffsetDeleteResponse;
    DescribeClientQuotas = 48, 0-1, flexible(1+), served,
        describe_client_quotas::DescribeClientQuotasRequest => DescribeClientQuotasResponse;
    AlterClientQuotas = 49, 0-1, flexible(1+), served,
        alter_client_quotas::AlterClientQuotasRequest => AlterClientQuotasResponse;
    DescribeUserScramCredentials = 50, 0-0, flexible(0+), served,
        describe_user_scram_credentials::DescribeUserScramCredentialsRequest => DescribeUserScramCredentialsResponse;
    AlterUserScramCredentials = 51, 0-0, flexible(0+), served,
        alter_user_scram_credentials::AlterUserScramCredentialsRequest => AlterUserScramCredentialsResponse;
    DescribeQuorum = 55, 0-2, flexible(0+), served,
        describe_quorum::DescribeQuorumRequest => DescribeQuorumResponse;
    UpdateFeatures = 57, 0-2, flexible(0+), served,
        update_features::UpdateFeaturesRequest => UpdateFeaturesResponse;
    DescribeCluster = 60, 0-2, flexible(0+), served,
        describe_cluster::DescribeClusterRequest => DescribeClusterResponse;
    DescribeProducers = 61, 0-0, flexible(0+), served,
        describe_producers::DescribeProducersRequest => DescribeProducersResponse;
    UnregisterBroker = 64, 0-0, flexible(0+), served,
        unregister_broker::UnregisterBrokerRequest => UnregisterBrokerResponse;
    DescribeTransactions = 65, 0-0, flexible(0+), served,
        describe_transactions::DescribeTransactionsRequest => DescribeTransactionsResponse;
    ListTransactions = 66, 0-2, flexible(0+), served,
        list_transactions::ListTransactionsRequest => ListTransactionsResponse;
    ConsumerGroupHeartbeat = 68, 0-1, flexible(0+), served,
        consumer_group_heartbeat::ConsumerGroupHeartbeatRequest => ConsumerGroupHeartbeatResponse;
    ConsumerGroupDescribe = 69, 0-1, flexible(0+), served,
        consumer_group_describe::ConsumerGroupDescribeRequest => ConsumerGroupDescribeResponse;
    ListConfigResources = 74, 0-1, flexible(0+), served,
        list_config_resources::ListConfigResourcesRequest => ListConfigResourcesResponse;
    DescribeTopicPartitions = 75, 0-0, flexible(0+), served,
        describe_topic_partitions::DescribeTopicPartitionsRequest => DescribeTopicPartitionsResponse;
    ShareGroupHeartbeat = 76, 1-1, flexible(0+), served,
        share_group_heartbeat::ShareGroupHeartbeatRequest => ShareGroupHeartbeatResponse;
    ShareGroupDescribe = 77, 1-1, flexible(0+), served,
        share_group_describe::ShareGroupDescribeRequest => ShareGroupDescribeResponse;
    ShareFetch = 78, 1-2, flexible(0+), served,
        share_fetch::ShareFetchRequest => ShareFetchResponse;
    ShareAcknowledge = 79, 1-2, flexible(0+), served,
        share_acknowledge::ShareAcknowledgeRequest => ShareAcknowledgeResponse;
    AddRaftVoter = 80, 0-1, flexible(0+), served,
        add_raft_voter::AddRaftVoterRequest => AddRaftVoterResponse;
    RemoveRaftVoter = 81, 0-0, flexible(0+), served,
        remove_raft_voter::RemoveRaftVoterRequest => RemoveRaftVoterResponse;
    DescribeShareGroupOffsets = 90, 0-1, flexible(0+), served,
        describe_share_group_offsets::DescribeShareGroupOffsetsRequest => DescribeShareGroupOffsetsResponse;
    AlterShareGroupOffsets = 91, 0-0, flexible(0+), served,
        alter_share_group_offsets::AlterShareGroupOffsetsRequest => AlterShareGroupOffsetsResponse;
    DeleteShareGroupOffsets = 92, 0-0, flexible(0+), served,
        delete_share_group_offsets::DeleteShareGroupOffsetsRequest => DeleteShareGroupOffsetsResponse;
}

/// Whether a message is a request or a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    /// From a client to a broker.
    Request,
    /// From a broker to a client.
    Response,
}

impl ApiKey {
    /// The number on the wire.
    pub const fn code(self) -> i16 {
        self as i16
    }

    /// Kafka's name of the API.
    pub fn name(self) -> &'static str {
        self.api().name
    }
}

impl fmt::Display for ApiKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl Api {
    /// Whether `version` has compact lengths and tagged fields.
    pub const fn is_flexible(&self, version: i16) -> bool {
        self.flexible.contains(version)
    }

    /// The highest version supported by both this codec and a broker that advertises the given range.
    pub fn common_version(&self, advertised: Versions) -> Option<i16> {
        let common =
            Versions::between(self.versions.min.max(advertised.min), self.versions.max.min(advertised.max));
        (!common.is_empty()).then_some(common.max)
    }

    /// Fields of the request or of the response.
    pub const fn table(&self, direction: Direction) -> &'static Table {
        match direction {
            Direction::Request => self.request,
            Direction::Response => self.response,
        }
    }
}

/// The APIs a broker serves, in the order of the keys.
pub fn served() -> impl Iterator<Item = &'static Api> {
    APIS.iter().filter(|api| api.served)
}

/// The served APIs, as listed in the ApiVersions response.
pub fn advertised() -> Vec<api_versions::ApiVersion> {
    served()
        .map(|api| api_versions::ApiVersion {
            api_key: api.key.code(),
            min_version: api.advertised_min,
            max_version: api.versions.max,
        })
        .collect()
}
