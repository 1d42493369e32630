//! AddPartitionsToTxn (24): adds partitions to a transaction.

wire_structs! {
    /// Clients send one transaction up to version 3. Kafka brokers send several from version 4.
    pub struct AddPartitionsToTxnRequest {
        transactions: Vec<Transaction> = Transactions(4+),
        v3_and_below_transactional_id: String = V3AndBelowTransactionalId(0-3),
        v3_and_below_producer_id: i64 = V3AndBelowProducerId(0-3),
        v3_and_below_producer_epoch: i16 = V3AndBelowProducerEpoch(0-3),
        v3_and_below_topics: Vec<RequestTopic> = V3AndBelowTopics(0-3),
    }

    /// The partitions to add to one transaction, or to verify.
    pub struct Transaction {
        transactional_id: String = TransactionalId(4+),
        producer_id: i64 = ProducerId(4+),
        producer_epoch: i16 = ProducerEpoch(4+),
        verify_only: bool = VerifyOnly(4+) default(false),
        topics: Vec<RequestTopic> = Topics(4+),
    }

    /// Partitions of one topic.
    pub struct RequestTopic {
        name: String = Name(0+),
        partitions: Vec<i32> = Partitions(0+),
    }

    /// The result for each partition.
    pub struct AddPartitionsToTxnResponse {
        throttle_time_ms: i32 = ThrottleTimeMs(0+),
        error_code: i16 = ErrorCode(4+),
        results_by_transaction: Vec<TransactionResult> = ResultsByTransaction(4+),
        results_by_topic_v3_and_below: Vec<TopicResult> = ResultsByTopicV3AndBelow(0-3),
    }

    /// The results of one transaction.
    pub struct TransactionResult {
        transactional_id: String = TransactionalId(4+),
        topic_results: Vec<TopicResult> = TopicResults(4+),
    }

    /// The results of one topic.
    pub struct TopicResult {
        name: String = Name(0+),
        results_by_partition: Vec<PartitionResult> = ResultsByPartition(0+),
    }

    /// The result of one partition.
    pub struct PartitionResult {
        partition_index: i32 = PartitionIndex(0+),
        partition_error_code: i16 = PartitionErrorCode(0+),
    }
}
