//! Metadata (3): tells a client the brokers, and the partitions and leaders of topics.

use minikafka_model::Uuid;

use crate::NodeIds;

wire_structs! {
    /// Requests the metadata of the cluster, and of some or all topics.
    pub struct MetadataRequest {
        /// The topics to describe. Null selects all topics, as does an empty list in version 0.
        topics: Option<Vec<RequestTopic>> = Topics(0+) null(1+),
        /// Create missing topics if the broker allows it.
        allow_auto_topic_creation: bool = AllowAutoTopicCreation(4+) default(true),
        /// Whether to include the authorized operations for the cluster.
        include_cluster_authorized_operations: bool = IncludeClusterAuthorizedOperations(8-10),
        /// Whether to include the authorized operations for each topic.
        include_topic_authorized_operations: bool = IncludeTopicAuthorizedOperations(8+),
    }

    /// A topic asked for by name or, from version 10, by id.
    pub struct RequestTopic {
        /// The topic's id, or zero if it is identified by name or unknown.
        topic_id: Uuid = TopicId(10+),
        name: Option<String> = Name(0+) null(10+),
    }

    /// Brokers, topics and partitions.
    pub struct MetadataResponse {
        /// How long the client must wait for a quota, in milliseconds.
        throttle_time_ms: i32 = ThrottleTimeMs(3+),
        brokers: Vec<MetadataBroker> = Brokers(0+),
        cluster_id: Option<String> = ClusterId(2+) null(2+) default(null),
        /// The node to send admin requests to; -1 if unknown.
        controller_id: i32 = ControllerId(1+) default(-1),
        topics: Vec<MetadataTopic> = Topics(0+),
        /// Bit field of authorized operations; -2147483648 if not requested.
        cluster_authorized_operations: i32 = ClusterAuthorizedOperations(8-10) default(-2147483648),
        /// The error code, or 0 on success.
        error_code: i16 = ErrorCode(13+),
    }

    /// A broker that is not fenced.
    pub struct MetadataBroker {
        node_id: i32 = NodeId(0+),
        /// Host name to connect to.
        host: String = Host(0+),
        /// Port to connect to.
        port: i32 = Port(0+),
        /// Rack, if configured.
        rack: Option<String> = Rack(1+) null(1+) default(null),
    }

    /// One topic.
    pub struct MetadataTopic {
        /// The error code, or 0 on success.
        error_code: i16 = ErrorCode(0+),
        name: Option<String> = Name(0+) null(12+),
        /// The topic's id, or zero if it is identified by name or unknown.
        topic_id: Uuid = TopicId(10+),
        /// Whether this is an internal topic, such as `__consumer_offsets`.
        is_internal: bool = IsInternal(1+) default(false),
        partitions: Vec<MetadataPartition> = Partitions(0+),
        /// Bit field of authorized operations; -2147483648 if not requested.
        topic_authorized_operations: i32 = TopicAuthorizedOperations(8+) default(-2147483648),
    }

    /// One partition.
    pub struct MetadataPartition {
        /// The error code, or 0 on success.
        error_code: i16 = ErrorCode(0+),
        partition_index: i32 = PartitionIndex(0+),
        /// Node id of the leader; -1 without one.
        leader_id: i32 = LeaderId(0+),
        /// Epoch of the leader; -1 if unknown.
        leader_epoch: i32 = LeaderEpoch(7+) default(-1),
        /// Replicas in order of preference.
        replica_nodes: NodeIds = ReplicaNodes(0+),
        /// In-sync replicas.
        isr_nodes: NodeIds = IsrNodes(0+),
        /// Replicas that cannot serve.
        offline_replicas: NodeIds = OfflineReplicas(5+),
    }
}
