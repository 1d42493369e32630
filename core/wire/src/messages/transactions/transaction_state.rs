//! The key and value of `__transaction_state`. The key starts with record type 0. The value starts with its
//! version, and is flexible from version 1.

use super::describe_transactions::TransactionTopic;

wire_structs! {
    /// The key of a record, which names its transactional id.
    pub struct TransactionKey {
        transactional_id: String = TransactionalId(0+),
    }

    /// The complete state of a transactional id.
    pub struct TransactionValue {
        producer_id: i64 = ProducerId(0+),
        producer_epoch: i16 = ProducerEpoch(0+),
        timeout_ms: i32 = TransactionTimeoutMs(0+),
        /// 0: Empty; 1: Ongoing; 2: PrepareCommit; 3: PrepareAbort; 4: CompleteCommit; 5: CompleteAbort.
        status: i8 = TransactionStatus(0+),
        partitions: Option<Vec<TransactionTopic>> = TransactionPartitions(0+) null(0+),
        last_update_timestamp_ms: i64 = TransactionLastUpdateTimestampMs(0+),
        start_timestamp_ms: i64 = TransactionStartTimestampMs(0+),
        previous_producer_id: i64 = PreviousProducerId(1+) tag(0) default(-1),
        next_producer_id: i64 = NextProducerId(1+) tag(1) default(-1),
        client_transaction_version: i16 = ClientTransactionVersion(1+) tag(2),
        /// The previous epoch, which identifies a retry. Kafka keeps it in memory and skips this tag.
        last_producer_epoch: i16 = LastProducerEpoch(1+) tag(100) default(-1),
    }
}
