//! DescribeShareGroupOffsets (90): the start offsets and lag of share groups.

use minikafka_model::Uuid;

wire_structs! {
    /// The groups to describe.
    pub struct DescribeShareGroupOffsetsRequest {
        groups: Vec<RequestGroup> = Groups(0+),
    }

    /// One group. A null list of topics selects all of its partitions.
    pub struct RequestGroup {
        group_id: String = GroupId(0+),
        topics: Option<Vec<RequestTopic>> = Topics(0+) null(0+),
    }

    /// Partitions of one topic.
    pub struct RequestTopic {
        topic_name: String = TopicName(0+),
        partitions: Vec<i32> = Partitions(0+),
    }

    /// One entry for each requested group.
    pub struct DescribeShareGroupOffsetsResponse {
        throttle_time_ms: i32 = ThrottleTimeMs(0+),
        groups: Vec<GroupResponse> = Groups(0+),
    }

    /// The offsets of one group.
    pub struct GroupResponse {
        group_id: String = GroupId(0+),
        topics: Vec<TopicResponse> = Topics(0+),
        error_code: i16 = ErrorCode(0+),
        error_message: Option<String> = ErrorMessage(0+) null(0+) default(null),
    }

    /// The offsets of one topic.
    pub struct TopicResponse {
        topic_name: String = TopicName(0+),
        topic_id: Uuid = TopicId(0+),
        partitions: Vec<PartitionResponse> = Partitions(0+),
    }

    /// The start offset and lag of one partition; -1 if unknown.
    pub struct PartitionResponse {
        partition_index: i32 = PartitionIndex(0+),
        start_offset: i64 = StartOffset(0+),
        leader_epoch: i32 = LeaderEpoch(0+),
        lag: i64 = Lag(1+) default(-1),
        error_code: i16 = ErrorCode(0+),
        error_message: Option<String> = ErrorMessage(0+) null(0+) default(null),
    }
}
