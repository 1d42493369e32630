//! DeleteRecords (21): advances log start offsets.

wire_structs! {
    /// Deletes the records below an offset of each partition.
    pub struct DeleteRecordsRequest {
        topics: Vec<DeleteRecordsTopic> = Topics(0+),
        /// How long the broker may wait for the other replicas, in milliseconds.
        timeout_ms: i32 = TimeoutMs(0+),
    }

    /// Partitions of one topic.
    pub struct DeleteRecordsTopic {
        name: String = Name(0+),
        partitions: Vec<DeleteRecordsPartition> = Partitions(0+),
    }

    /// The new log start offset of one partition.
    pub struct DeleteRecordsPartition {
        partition_index: i32 = PartitionIndex(0+),
        /// The first offset that stays; -1 for the high watermark.
        offset: i64 = Offset(0+),
    }

    /// The result for each partition.
    pub struct DeleteRecordsResponse {
        /// How long the client must wait for a quota, in milliseconds.
        throttle_time_ms: i32 = ThrottleTimeMs(0+),
        topics: Vec<TopicResponse> = Topics(0+),
    }

    /// The results for one topic.
    pub struct TopicResponse {
        name: String = Name(0+),
        partitions: Vec<PartitionResponse> = Partitions(0+),
    }

    /// The result for one partition.
    pub struct PartitionResponse {
        partition_index: i32 = PartitionIndex(0+),
        /// The lowest log start offset among the live replicas; -1 on an error.
        low_watermark: i64 = LowWatermark(0+),
        /// The error code, or 0 on success.
        error_code: i16 = ErrorCode(0+),
    }
}
