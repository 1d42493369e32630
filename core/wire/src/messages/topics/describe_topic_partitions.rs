//! DescribeTopicPartitions (75): describes topics page by page, including their eligible leader replicas.

use minikafka_model::Uuid;

wire_structs! {
    /// Requests topics, a page at a time.
    pub struct DescribeTopicPartitionsRequest {
        topics: Vec<RequestTopic> = Topics(0+),
        /// Maximum partitions in one page.
        response_partition_limit: i32 = ResponsePartitionLimit(0+) default(2000),
        cursor: Option<Cursor> = Cursor(0+) null(0+) default(null),
    }

    /// A topic asked for by name.
    pub struct RequestTopic {
        name: String = Name(0+),
    }

    /// The partition at which to resume.
    pub struct Cursor {
        topic_name: String = TopicName(0+),
        partition_index: i32 = PartitionIndex(0+),
    }

    /// One page of topics.
    pub struct DescribeTopicPartitionsResponse {
        /// How long the client must wait for a quota, in milliseconds.
        throttle_time_ms: i32 = ThrottleTimeMs(0+),
        topics: Vec<TopicResult> = Topics(0+),
        /// Where the next page begins; null after the last.
        next_cursor: Option<Cursor> = NextCursor(0+) null(0+) default(null),
    }

    /// One topic.
    pub struct TopicResult {
        /// The error code, or 0 on success.
        error_code: i16 = ErrorCode(0+),
        name: Option<String> = Name(0+) null(0+),
        /// The topic's id, or zero if it is unknown.
        topic_id: Uuid = TopicId(0+),
        /// Whether this is an internal topic, such as `__consumer_offsets`.
        is_internal: bool = IsInternal(0+) default(false),
        partitions: Vec<PartitionResult> = Partitions(0+),
        /// Bit field of authorized operations; -2147483648 if not requested.
        topic_authorized_operations: i32 = TopicAuthorizedOperations(0+) default(-2147483648),
    }

    /// One partition.
    pub struct PartitionResult {
        /// The error code, or 0 on success.
        error_code: i16 = ErrorCode(0+),
        partition_index: i32 = PartitionIndex(0+),
        /// Node id of the leader; -1 without one.
        leader_id: i32 = LeaderId(0+),
        /// Epoch of the leader; -1 if unknown.
        leader_epoch: i32 = LeaderEpoch(0+) default(-1),
        /// Replicas in order of preference.
        replica_nodes: Vec<i32> = ReplicaNodes(0+),
        /// In-sync replicas.
        isr_nodes: Vec<i32> = IsrNodes(0+),
        /// Replicas outside the ISR that may still lead (KIP-966).
        eligible_leader_replicas: Option<Vec<i32>> = EligibleLeaderReplicas(0+) null(0+) default(null),
        /// The last leader of a partition that has no leader now. minikafka sends at most one entry.
        last_known_elr: Option<Vec<i32>> = LastKnownElr(0+) null(0+) default(null),
        /// Replicas that cannot serve.
        offline_replicas: Vec<i32> = OfflineReplicas(0+),
    }
}
