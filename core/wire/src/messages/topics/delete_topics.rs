//! DeleteTopics (20).

use minikafka_model::Uuid;

wire_structs! {
    /// Deletes topics.
    pub struct DeleteTopicsRequest {
        topics: Vec<DeleteTopicState> = Topics(6+),
        topic_names: Vec<String> = TopicNames(0-5),
        /// Milliseconds to wait at most.
        timeout_ms: i32 = TimeoutMs(0+),
    }

    /// A topic to delete, by name or by id.
    pub struct DeleteTopicState {
        name: Option<String> = Name(6+) null(6+) default(null),
        /// Id of the topic; zero if it is asked for by name.
        topic_id: Uuid = TopicId(6+),
    }

    /// The result for each topic.
    pub struct DeleteTopicsResponse {
        /// How long the client must wait for a quota, in milliseconds.
        throttle_time_ms: i32 = ThrottleTimeMs(1+),
        responses: Vec<TopicResult> = Responses(0+),
    }

    /// The result for one topic.
    pub struct TopicResult {
        name: Option<String> = Name(0+) null(6+),
        /// Id of the topic; zero if it is asked for by name.
        topic_id: Uuid = TopicId(6+),
        /// 0, or what went wrong (`ErrorCode`).
        error_code: i16 = ErrorCode(0+),
        /// The error message.
        error_message: Option<String> = ErrorMessage(5+) null(5+) default(null),
    }
}
