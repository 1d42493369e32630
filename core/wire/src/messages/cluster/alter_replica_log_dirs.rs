//! AlterReplicaLogDirs (34): moves replicas between the log directories of a broker.

wire_structs! {
    /// The replicas to move, by destination.
    pub struct AlterReplicaLogDirsRequest {
        dirs: Vec<Dir> = Dirs(0+),
    }

    /// A destination directory.
    pub struct Dir {
        path: String = Path(0+),
        topics: Vec<DirTopic> = Topics(0+),
    }

    /// Partitions of one topic.
    pub struct DirTopic {
        name: String = Name(0+),
        partitions: Vec<i32> = Partitions(0+),
    }

    /// One result for each partition.
    pub struct AlterReplicaLogDirsResponse {
        throttle_time_ms: i32 = ThrottleTimeMs(0+),
        results: Vec<TopicResult> = Results(0+),
    }

    /// The results of one topic.
    pub struct TopicResult {
        topic_name: String = TopicName(0+),
        partitions: Vec<PartitionResult> = Partitions(0+),
    }

    /// The result of one partition.
    pub struct PartitionResult {
        partition_index: i32 = PartitionIndex(0+),
        error_code: i16 = ErrorCode(0+),
    }
}
