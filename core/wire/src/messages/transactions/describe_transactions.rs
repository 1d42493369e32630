//! DescribeTransactions (65): returns the state of transactional ids.

wire_structs! {
    /// The ids to describe.
    pub struct DescribeTransactionsRequest {
        transactional_ids: Vec<String> = TransactionalIds(0+),
    }

    /// The result for each id.
    pub struct DescribeTransactionsResponse {
        throttle_time_ms: i32 = ThrottleTimeMs(0+),
        transaction_states: Vec<DescribedTransaction> = TransactionStates(0+),
    }

    /// One transactional id.
    pub struct DescribedTransaction {
        error_code: i16 = ErrorCode(0+),
        transactional_id: String = TransactionalId(0+),
        transaction_state: String = TransactionState(0+),
        transaction_timeout_ms: i32 = TransactionTimeoutMs(0+),
        transaction_start_time_ms: i64 = TransactionStartTimeMs(0+),
        producer_id: i64 = ProducerId(0+),
        producer_epoch: i16 = ProducerEpoch(0+),
        topics: Vec<TransactionTopic> = Topics(0+),
    }

    /// Partitions of one topic that have no marker yet.
    pub struct TransactionTopic {
        topic: String = Topic(0+),
        partitions: Vec<i32> = Partitions(0+),
    }
}
