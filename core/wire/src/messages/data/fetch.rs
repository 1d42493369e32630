//! Fetch (1): consumers read records.

use minikafka_model::Uuid;

use crate::Records;

wire_structs! {
    /// A full fetch, or an incremental fetch within a session (KIP-227).
    pub struct FetchRequest {
        /// The cluster id, which only controllers check.
        cluster_id: Option<String> = ClusterId(12+) null(12+) tag(0) default(null),
        /// Node id of a replica; -1 for a consumer.
        replica_id: i32 = ReplicaId(0-14) default(-1),
        replica_state: ReplicaState = ReplicaState(15+) tag(1),
        /// Milliseconds to wait for `min_bytes`.
        max_wait_ms: i32 = MaxWaitMs(0+),
        /// The broker responds before `max_wait_ms` once it has this many bytes.
        min_bytes: i32 = MinBytes(0+),
        /// Maximum bytes in the response. The first batch is returned even if it is larger.
        max_bytes: i32 = MaxBytes(3+) default(0x7fffffff),
        /// 0: read_uncommitted; 1: read_committed.
        isolation_level: i8 = IsolationLevel(4+) default(0),
        /// Fetch session; 0 for none.
        session_id: i32 = SessionId(7+) default(0),
        /// The request's number within the session. 0 opens a session, and -1 closes it or fetches without
        /// one.
        session_epoch: i32 = SessionEpoch(7+) default(-1),
        topics: Vec<FetchTopic> = Topics(0+),
        forgotten_topics_data: Vec<ForgottenTopic> = ForgottenTopicsData(7+),
        /// The consumer's rack, so that it can be directed to a nearby follower (KIP-392).
        rack_id: String = RackId(11+) default(String::new()),
    }

    /// The fetching replica, if any (KIP-903). minikafka never uses it to advance replication progress.
    pub struct ReplicaState {
        /// Node id of a replica; -1 for a consumer.
        replica_id: i32 = ReplicaId(15+) default(-1),
        /// Broker epoch of the follower; -1 to skip its check.
        replica_epoch: i64 = ReplicaEpoch(15+) default(-1),
    }

    /// The request for one topic.
    pub struct FetchTopic {
        topic: String = Topic(0-12),
        /// The topic's id, or zero if it is identified by name or unknown.
        topic_id: Uuid = TopicId(13+),
        partitions: Vec<FetchPartition> = Partitions(0+),
    }

    /// The request for one partition.
    pub struct FetchPartition {
        partition: i32 = Partition(0+),
        /// The client's current leader epoch; -1 to skip the check.
        current_leader_epoch: i32 = CurrentLeaderEpoch(9+) default(-1),
        /// First offset wanted.
        fetch_offset: i64 = FetchOffset(0+),
        /// Epoch of the last record the client has; -1 to skip the check for divergence.
        last_fetched_epoch: i32 = LastFetchedEpoch(12+) default(-1),
        /// First offset of the log; -1 if unknown.
        log_start_offset: i64 = LogStartOffset(5+) default(-1),
        /// Maximum bytes for this partition.
        partition_max_bytes: i32 = PartitionMaxBytes(0+),
        /// The id of the follower's log directory.
        replica_directory_id: Uuid = ReplicaDirectoryId(17+) tag(0),
        /// High watermark the follower knows (KIP-1166).
        high_watermark: i64 = HighWatermark(18+) tag(1) default(9223372036854775807),
    }

    /// Partitions that leave the fetch session.
    pub struct ForgottenTopic {
        topic: String = Topic(7-12),
        /// The topic's id, or zero if it is identified by name or unknown.
        topic_id: Uuid = TopicId(13+),
        partitions: Vec<i32> = Partitions(7+),
    }

    /// The records and offsets of each partition.
    pub struct FetchResponse {
        /// How long the client must wait for a quota, in milliseconds.
        throttle_time_ms: i32 = ThrottleTimeMs(1+),
        /// The error code, or 0 on success.
        error_code: i16 = ErrorCode(7+),
        /// Fetch session; 0 for none.
        session_id: i32 = SessionId(7+) default(0),
        responses: Vec<TopicResponse> = Responses(0+),
        /// The addresses of the leaders that the partitions name in `current_leader`.
        node_endpoints: Vec<NodeEndpoint> = NodeEndpoints(16+) tag(0),
    }

    /// The data fetched from one topic.
    pub struct TopicResponse {
        topic: String = Topic(0-12),
        /// The topic's id, or zero if it is identified by name or unknown.
        topic_id: Uuid = TopicId(13+),
        partitions: Vec<PartitionResponse> = Partitions(0+),
    }

    /// The data fetched from one partition.
    pub struct PartitionResponse {
        partition_index: i32 = PartitionIndex(0+),
        /// The error code, or 0 on success.
        error_code: i16 = ErrorCode(0+),
        high_watermark: i64 = HighWatermark(0+),
        /// The offset below which all transactions are decided. A `read_committed` consumer reads up to it.
        last_stable_offset: i64 = LastStableOffset(4+) default(-1),
        /// First offset of the log; -1 if unknown.
        log_start_offset: i64 = LogStartOffset(5+) default(-1),
        /// Set if the client's log has diverged from the leader's.
        diverging_epoch: EpochEndOffset = DivergingEpoch(12+) tag(0),
        /// Set if the client should retry on another leader.
        current_leader: LeaderIdAndEpoch = CurrentLeader(12+) tag(1),
        snapshot_id: SnapshotId = SnapshotId(12+) tag(2),
        /// Empty without transactions; null for `read_uncommitted`.
        aborted_transactions: Option<Vec<AbortedTransaction>> = AbortedTransactions(4+) null(4+),
        /// The broker that the consumer should read from instead; -1 to stay with this broker.
        preferred_read_replica: i32 = PreferredReadReplica(11+) default(-1),
        /// Record batches, as slices of the log.
        records: Records = Records(0+) null(0+),
    }

    /// Where a client must truncate its diverged log: the leader's newest epoch that is not after
    /// `last_fetched_epoch`, and the end of that epoch. Both are -1 if the logs have not diverged.
    pub struct EpochEndOffset {
        epoch: i32 = Epoch(12+) default(-1),
        /// End of the epoch, exclusive; -1 if unknown.
        end_offset: i64 = EndOffset(12+) default(-1),
    }

    /// The leader on which the client should retry (KIP-951). Both fields are -1 if it is unknown.
    pub struct LeaderIdAndEpoch {
        /// Node id of the leader; -1 without one.
        leader_id: i32 = LeaderId(12+) default(-1),
        /// Epoch of the leader; -1 if unknown.
        leader_epoch: i32 = LeaderEpoch(12+) default(-1),
    }

    /// A snapshot that the replica must fetch first. Kafka uses it only for the metadata log.
    pub struct SnapshotId {
        /// The end offset of the snapshot, exclusive; -1 if there is none.
        end_offset: i64 = EndOffset(0+) default(-1),
        epoch: i32 = Epoch(0+) default(-1),
    }

    /// A transaction whose records a `read_committed` consumer skips.
    pub struct AbortedTransaction {
        /// The producer whose transaction was aborted.
        producer_id: i64 = ProducerId(4+),
        first_offset: i64 = FirstOffset(4+),
    }

    /// Address of a leader named in the response.
    pub struct NodeEndpoint {
        node_id: i32 = NodeId(16+),
        /// Host name to connect to.
        host: String = Host(16+),
        /// Port to connect to.
        port: i32 = Port(16+),
        /// Rack, if configured.
        rack: Option<String> = Rack(16+) null(16+) default(null),
    }
}
