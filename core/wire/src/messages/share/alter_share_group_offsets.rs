//! AlterShareGroupOffsets (91): resets the start offsets of an empty share group.

use minikafka_model::Uuid;

wire_structs! {
    /// The new start offsets.
    pub struct AlterShareGroupOffsetsRequest {
        group_id: String = GroupId(0+),
        topics: Vec<RequestTopic> = Topics(0+),
    }

    /// The offsets of one topic.
    pub struct RequestTopic {
        topic_name: String = TopicName(0+),
        partitions: Vec<RequestPartition> = Partitions(0+),
    }

    /// The offset of one partition.
    pub struct RequestPartition {
        partition_index: i32 = PartitionIndex(0+),
        start_offset: i64 = StartOffset(0+),
    }

    /// One result for each partition.
    pub struct AlterShareGroupOffsetsResponse {
        throttle_time_ms: i32 = ThrottleTimeMs(0+),
        error_code: i16 = ErrorCode(0+),
        error_message: Option<String> = ErrorMessage(0+) null(0+) default(null),
        responses: Vec<TopicResponse> = Responses(0+),
    }

    /// The results of one topic.
    pub struct TopicResponse {
        topic_name: String = TopicName(0+),
        topic_id: Uuid = TopicId(0+),
        partitions: Vec<PartitionResponse> = Partitions(0+),
    }

    /// The result of one partition.
    pub struct PartitionResponse {
        partition_index: i32 = PartitionIndex(0+),
        error_code: i16 = ErrorCode(0+),
        error_message: Option<String> = ErrorMessage(0+) null(0+) default(null),
    }
}
