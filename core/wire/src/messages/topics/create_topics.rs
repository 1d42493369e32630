//! CreateTopics (19): creates topics and returns their effective settings.

use minikafka_model::Uuid;

wire_structs! {
    /// Creates topics.
    pub struct CreateTopicsRequest {
        topics: Vec<CreatableTopic> = Topics(0+),
        /// How long the broker may wait for the result, in milliseconds.
        timeout_ms: i32 = timeoutMs(0+) default(60000),
        /// Whether to validate the request without applying it.
        validate_only: bool = validateOnly(1+) default(false),
    }

    /// A topic to create.
    pub struct CreatableTopic {
        name: String = Name(0+),
        /// Number of partitions; -1 for the broker's default.
        num_partitions: i32 = NumPartitions(0+),
        /// Replicas of each partition; -1 for the broker's default.
        replication_factor: i16 = ReplicationFactor(0+),
        /// A manual replica assignment. If it is given, `num_partitions` and `replication_factor` must be -1.
        assignments: Vec<ReplicaAssignment> = Assignments(0+),
        /// Configs that differ from the defaults.
        configs: Vec<CreatableConfig> = Configs(0+),
    }

    /// Manual replica assignment for one partition.
    pub struct ReplicaAssignment {
        partition_index: i32 = PartitionIndex(0+),
        broker_ids: Vec<i32> = BrokerIds(0+),
    }

    /// A config of the new topic.
    pub struct CreatableConfig {
        name: String = Name(0+),
        value: Option<String> = Value(0+) null(0+),
    }

    /// The result for each topic.
    pub struct CreateTopicsResponse {
        /// How long the client must wait for a quota, in milliseconds.
        throttle_time_ms: i32 = ThrottleTimeMs(2+),
        topics: Vec<TopicResult> = Topics(0+),
    }

    /// The result for one topic.
    pub struct TopicResult {
        name: String = Name(0+),
        /// The id of the new topic, or zero if there is none.
        topic_id: Uuid = TopicId(7+),
        /// The error code, or 0 on success.
        error_code: i16 = ErrorCode(0+),
        error_message: Option<String> = ErrorMessage(1+) null(0+),
        /// The reason why `configs` is not returned, or 0.
        topic_config_error_code: i16 = TopicConfigErrorCode(5+) tag(0),
        /// The number of partitions of the new topic; -1 if it is not reported.
        num_partitions: i32 = NumPartitions(5+) default(-1),
        /// The replication factor of the new topic; -1 if it is not reported.
        replication_factor: i16 = ReplicationFactor(5+) default(-1),
        configs: Option<Vec<TopicConfig>> = Configs(5+) null(5+),
    }

    /// A config value in force for the new topic.
    pub struct TopicConfig {
        name: String = Name(5+),
        value: Option<String> = Value(5+) null(5+),
        /// Whether the config cannot be changed while the broker runs.
        read_only: bool = ReadOnly(5+),
        /// 1: topic; 2: broker; 3: cluster default; 4: static; 5: built-in default.
        config_source: i8 = ConfigSource(5+) default(-1),
        /// Whether the config is a secret, in which case `value` is null.
        is_sensitive: bool = IsSensitive(5+),
    }
}
