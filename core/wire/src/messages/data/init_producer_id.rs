//! InitProducerId (22): gives an idempotent or transactional producer its id and epoch.

wire_structs! {
    /// Requests a producer id and epoch.
    pub struct InitProducerIdRequest {
        /// Set by transactional producers only.
        transactional_id: Option<String> = TransactionalId(0+) null(0+),
        /// Milliseconds after which a transaction is aborted.
        transaction_timeout_ms: i32 = TransactionTimeoutMs(0+),
        /// The current id of a producer that wants its epoch raised; -1 for a producer that is starting.
        producer_id: i64 = ProducerId(3+) default(-1),
        /// Epoch of the producer; -1 for none.
        producer_epoch: i16 = ProducerEpoch(3+) default(-1),
        /// Requests two-phase commit (KIP-939). This codec does not support version 6, which adds it.
        enable2_pc: bool = Enable2Pc(6+) default(false),
        keep_prepared_txn: bool = KeepPreparedTxn(6+) default(false),
    }

    /// The producer id and epoch.
    pub struct InitProducerIdResponse {
        /// How long the client must wait for a quota, in milliseconds.
        throttle_time_ms: i32 = ThrottleTimeMs(0+),
        /// The error code, or 0 on success.
        error_code: i16 = ErrorCode(0+),
        /// Id of the producer; -1 for none.
        producer_id: i64 = ProducerId(0+) default(-1),
        /// Epoch of the producer; -1 for none.
        producer_epoch: i16 = ProducerEpoch(0+),
        ongoing_txn_producer_id: i64 = OngoingTxnProducerId(6+) default(-1),
        ongoing_txn_producer_epoch: i16 = OngoingTxnProducerEpoch(6+) default(-1),
    }
}
