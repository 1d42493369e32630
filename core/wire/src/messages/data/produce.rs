//! Produce (0): a producer writes batches of records.

use bytes::Bytes;
use minikafka_model::Uuid;

wire_structs! {
    /// A write of record batches to some partitions.
    pub struct ProduceRequest {
        /// Set by transactional producers only.
        transactional_id: Option<String> = TransactionalId(3+) null(3+) default(null),
        /// 0: no response; 1: wait for the leader; -1: wait for all in-sync replicas.
        acks: i16 = Acks(0+),
        /// How long the broker may wait for the result, in milliseconds.
        timeout_ms: i32 = TimeoutMs(0+),
        topic_data: Vec<TopicData> = TopicData(0+),
        /// minikafka's extension, which other brokers skip: with acks -1, how many in-sync replicas must have a
        /// batch for its write to succeed, whatever the topic's minimum is. 0 requires nothing.
        required_isr: i16 = RequiredIsr(9+) tag(19787),
    }

    /// The batches for one topic.
    pub struct TopicData {
        name: String = Name(0-12),
        /// The topic's id, or zero if it is identified by name or unknown.
        topic_id: Uuid = TopicId(13+),
        partition_data: Vec<PartitionData> = PartitionData(0+),
    }

    /// The batches for one partition.
    pub struct PartitionData {
        index: i32 = Index(0+),
        /// Record batches as they are stored.
        records: Option<Bytes> = Records(0+) null(0+),
    }

    /// The response to a write; with acks 0 none is sent.
    pub struct ProduceResponse {
        responses: Vec<TopicResponse> = Responses(0+),
        /// How long the client must wait for a quota, in milliseconds.
        throttle_time_ms: i32 = ThrottleTimeMs(1+) default(0),
        /// The addresses of the leaders that the partitions name in `current_leader`.
        node_endpoints: Vec<NodeEndpoint> = NodeEndpoints(10+) tag(0),
    }

    /// The result of the writes to one topic.
    pub struct TopicResponse {
        name: String = Name(0-12),
        /// The topic's id, or zero if it is identified by name or unknown.
        topic_id: Uuid = TopicId(13+),
        partition_responses: Vec<PartitionResponse> = PartitionResponses(0+),
    }

    /// The result of the write to one partition.
    pub struct PartitionResponse {
        index: i32 = Index(0+),
        /// The error code, or 0 on success.
        error_code: i16 = ErrorCode(0+),
        /// Offset given to the first record; -1 on an error.
        base_offset: i64 = BaseOffset(0+),
        /// The time of the append if the topic's timestamp type is `LogAppendTime`, and otherwise -1.
        log_append_time_ms: i64 = LogAppendTimeMs(2+) default(-1),
        /// First offset of the log; -1 if unknown.
        log_start_offset: i64 = LogStartOffset(5+) default(-1),
        record_errors: Vec<RecordError> = RecordErrors(8+),
        error_message: Option<String> = ErrorMessage(8+) null(8+) default(null),
        /// Set if the client should retry on another leader.
        current_leader: LeaderIdAndEpoch = CurrentLeader(10+) tag(0),
    }

    /// One record that was refused.
    pub struct RecordError {
        /// The record's index in its batch.
        batch_index: i32 = BatchIndex(8+),
        batch_index_error_message: Option<String> = BatchIndexErrorMessage(8+) null(8+) default(null),
    }

    /// The leader on which the client should retry (KIP-951). Both fields are -1 if it is unknown.
    pub struct LeaderIdAndEpoch {
        /// Node id of the leader; -1 without one.
        leader_id: i32 = LeaderId(10+) default(-1),
        /// Epoch of the leader; -1 if unknown.
        leader_epoch: i32 = LeaderEpoch(10+) default(-1),
    }

    /// Address of a leader named in the response.
    pub struct NodeEndpoint {
        node_id: i32 = NodeId(10+),
        /// Host name to connect to.
        host: String = Host(10+),
        /// Port to connect to.
        port: i32 = Port(10+),
        /// Rack, if configured.
        rack: Option<String> = Rack(10+) null(10+) default(null),
    }
}
