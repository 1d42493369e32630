//! OffsetDelete (47): deletes committed offsets.

wire_structs! {
    /// The offsets to delete.
    pub struct OffsetDeleteRequest {
        group_id: String = GroupId(0+),
        topics: Vec<RequestTopic> = Topics(0+),
    }

    /// The partitions of one topic.
    pub struct RequestTopic {
        name: String = Name(0+),
        partitions: Vec<RequestPartition> = Partitions(0+),
    }

    /// One partition.
    pub struct RequestPartition {
        partition_index: i32 = PartitionIndex(0+),
    }

    /// The result for each partition.
    pub struct OffsetDeleteResponse {
        error_code: i16 = ErrorCode(0+),
        throttle_time_ms: i32 = ThrottleTimeMs(0+),
        topics: Vec<TopicResult> = Topics(0+),
    }

    /// The results of one topic.
    pub struct TopicResult {
        name: String = Name(0+),
        partitions: Vec<PartitionResult> = Partitions(0+),
    }

    /// The result of one partition.
    pub struct PartitionResult {
        partition_index: i32 = PartitionIndex(0+),
        error_code: i16 = ErrorCode(0+),
    }
}
