//! The transactional producer, and the states of its transaction.
//!
//! ```text
//! Ready ── begin ──► Open ── commit ──► Committing ──► Ready
//!                     ├───── abort ───► Aborting ────► Ready
//!                     └── a failure ──► MustAbort ── abort ──► Aborting
//! ```
//!
//! V1 and V2 are the transaction protocols before and since KIP-890.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use minikafka_model::ErrorCode;
use tokio::time::{Instant, timeout_at};

use super::error::{AbortCause, TransactionError};
use crate::config::ConfigError;
use crate::consumer::GroupMetadata;
use crate::coordinator::{
    CommittedOffset, Coordinator, Partitions, Session, TopicPartition, TransactionProtocol,
};
use crate::deadline::{one_call, within};
use crate::metrics::Metrics;
use crate::producer::{Delivery, Producer, Record};
use crate::shared::Shared;

#[derive(Debug)]
enum State {
    /// No transaction is open.
    Ready,
    /// The transaction accepts records and offsets.
    Open,
    /// A record or a call has failed, so the transaction cannot commit.
    MustAbort(AbortCause),
    /// EndTxn may have been sent, so the decision cannot change.
    Committing,
    /// An abort has begun, and must be repeated until it completes.
    Aborting,
    /// The producer was fenced or has had a fatal error, which later calls return.
    Unusable(TransactionError),
}

/// Writes records and consumer offsets atomically, one transaction at a time.
///
/// If the producer is dropped, its open transaction is aborted by the next producer with the same
/// `transactional.id`, or after `transaction.timeout.ms`.
///
/// ```no_run
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// use minikafka_client::{Client, Record};
///
/// let client = Client::builder().bootstrap("127.0.0.1:9092").set("transactional.id", "bank-1")?.build()?;
/// let mut producer = client.transactional_producer().await?;
/// producer.begin()?;
/// producer.send(Record::to("debits").value("10")).await?;
/// producer.send(Record::to("credits").value("10")).await?;
/// producer.commit().await?;
/// # Ok(())
/// # }
/// ```
pub struct TransactionalProducer {
    coordinator: Coordinator,
    session: Session,
    producer: Producer,
    state: State,
    /// Whether the coordinator may know of the current transaction.
    is_known_to_coordinator: bool,
    /// Whether the transaction may have left a request in flight or a gap in the sequence numbers. The abort
    /// must then replace the inner producer, and continue in a new epoch.
    needs_reset: bool,
    /// The partitions that were added with AddPartitionsToTxn.
    partitions: Partitions,
    /// When an abort under V1 stops waiting for the records in flight. It is kept here because that wait may
    /// span several calls of `abort`.
    abort_flush_deadline: Option<Instant>,
}

/// A record in an open transaction. Await it for the record's offset, or drop it: the commit reports a failure.
#[derive(Debug)]
pub struct SentRecord(Delivery);

impl IntoFuture for SentRecord {
    type Output = <Delivery as Future>::Output;
    type IntoFuture = Delivery;

    fn into_future(self) -> Delivery {
        self.0
    }
}

impl TransactionalProducer {
    pub(crate) async fn start(shared: &Arc<Shared>) -> Result<TransactionalProducer, TransactionError> {
        let config = &shared.config;
        if config.transactional_id.is_empty() {
            let problem = "transactional.id is missing: a transactional producer needs one".to_owned();
            return Err(TransactionError::Fatal(ConfigError::Conflict(problem).into()));
        }

        let coordinator = Coordinator::of_transaction(shared, &config.transactional_id).with_own_connection();
        let session = coordinator
            .init_producer(None, config.transaction_timeout)
            .await
            .map_err(TransactionError::of_coordinator)?;
        Ok(TransactionalProducer {
            producer: Producer::for_session(shared.clone(), session),
            coordinator,
            session,
            state: State::Ready,
            is_known_to_coordinator: false,
            needs_reset: false,
            partitions: Partitions::new(),
            abort_flush_deadline: None,
        })
    }

    /// Begins a transaction. Its timeout starts with the first record or offset.
    ///
    /// # Errors
    /// Fails if the previous transaction has not ended, or the producer is unusable.
    pub fn begin(&mut self) -> Result<(), TransactionError> {
        let State::Ready = self.state else { return Err(self.state_error()) };
        self.partitions.clear();
        self.abort_flush_deadline = None;
        self.state = State::Open;
        self.is_known_to_coordinator = false;
        self.needs_reset = false;
        Ok(())
    }

    /// Buffers a record, like [`Producer::send`]. If its delivery fails, so does the commit.
    ///
    /// # Errors
    /// Fails if no transaction is open, an earlier record has failed, or this record cannot be queued.
    pub async fn send(&mut self, record: Record) -> Result<SentRecord, TransactionError> {
        self.start_call()?;
        let result = if self.session.protocol == TransactionProtocol::V1 {
            one_call(self.add_partition_and_send(record)).await
        } else {
            self.producer.send(record).await.map_err(AbortCause::from)
        };
        self.finish_call(result).map(SentRecord)
    }

    /// Sends a record under V1, where the client must add each partition to the transaction before its first
    /// write there.
    async fn add_partition_and_send(&mut self, mut record: Record) -> Result<Delivery, AbortCause> {
        let partition = self.producer.choose_partition(&record).await?;
        record.partition = Some(partition);

        let key = (record.topic.to_string(), partition.0);
        if !self.partitions.contains(&key) {
            Box::pin(self.coordinator.add_partition(self.session, &key)).await?;
            self.partitions.insert(key);
        }
        Ok(self.producer.send(record).await?)
    }

    /// Adds a group's offsets to the transaction. Each is the offset of the next record to process.
    ///
    /// # Errors
    /// Fails if no transaction is open, the group has rebalanced since `group` was taken, or a request fails.
    pub async fn send_offsets(
        &mut self,
        offsets: &BTreeMap<TopicPartition, CommittedOffset>,
        group: &GroupMetadata,
    ) -> Result<(), TransactionError> {
        if offsets.is_empty() {
            return self.check_open();
        }
        self.start_call()?;

        let commits = group.commits_of(offsets);
        let sent = self.coordinator.add_offsets(self.session, &group.group, group.identity(), &commits);
        // Send the offsets first, and then check that their partitions were not revoked. A later revocation
        // is harmless, because the next owner's OffsetFetch waits until the pending offsets are committed or
        // aborted.
        let result = one_call(sent).await.and_then(|()| group.check_not_revoked(offsets));
        self.finish_call(result.map_err(AbortCause::from))
    }

    /// Delivers all buffered records and leaves the transaction open.
    ///
    /// # Errors
    /// Fails if no transaction is open, or a record has failed.
    pub async fn flush(&mut self) -> Result<(), TransactionError> {
        self.check_open()?;
        self.producer.flush().await;
        self.check_open()
    }

    /// Delivers all records and commits. Consumers see them shortly afterwards, once the markers are written.
    ///
    /// # Errors
    /// See [`TransactionError`]. After a retriable error or a cancellation, call `commit` again.
    pub async fn commit(&mut self) -> Result<(), TransactionError> {
        one_call(self.flush_and_commit()).await
    }

    /// The steps of `commit`. A repeated call skips the flush if that has succeeded before.
    async fn flush_and_commit(&mut self) -> Result<(), TransactionError> {
        if !matches!(self.state, State::Committing) {
            let limit = self.coordinator.shared.config.default_api_timeout;
            let flushed = within("delivering the transaction's records", limit, self.flush()).await;
            let flush_result = flushed.map_err(TransactionError::Retriable)?;
            flush_result?;
            self.state = State::Committing;
        }
        if self.is_known_to_coordinator {
            match self.coordinator.end_transaction(self.session, true).await {
                Ok(session) => self.session = session,
                Err(error) => match error.kafka_code() {
                    // The coordinator has aborted the transaction, for example after a timeout.
                    Some(ErrorCode::InvalidTxnState | ErrorCode::TransactionAbortable) => {
                        return self.finish_call(Err(error.into()));
                    }
                    _ => return Err(self.fail(TransactionError::of_coordinator(error))),
                },
            }
        }
        self.producer.continue_in(self.session);
        self.state = State::Ready;
        Ok(())
    }

    /// Aborts the transaction. The deliveries of records that are still buffered may fail.
    ///
    /// # Errors
    /// See [`TransactionError`]. After a retriable error or a cancellation, call `abort` again.
    pub async fn abort(&mut self) -> Result<(), TransactionError> {
        one_call(self.abort_and_reset()).await
    }

    /// Returns a snapshot of the metrics. Delivered records count even if their transaction is aborted.
    pub fn metrics(&self) -> Metrics {
        self.producer.metrics()
    }

    /// The steps of `abort`. If the transaction had a failure or still has undelivered records, it also
    /// replaces the inner producer, whose sequences must then restart in a new epoch. Under V2, EndTxn bumps
    /// the epoch. Under V1, the bump requires an InitProducerId.
    async fn abort_and_reset(&mut self) -> Result<(), TransactionError> {
        match self.state {
            State::Open | State::Aborting => {}
            State::MustAbort(_) => self.needs_reset = true,
            _ => return Err(self.state_error()),
        }
        self.state = State::Aborting;

        let is_v1 = self.session.protocol == TransactionProtocol::V1;
        if is_v1 {
            // Wait for the writes in flight. The abort marker does not change the epoch under V1, so a write
            // that arrived after it could open a hanging transaction.
            let config = &self.coordinator.shared.config;
            let deadline =
                *self.abort_flush_deadline.get_or_insert_with(|| Instant::now() + config.request_timeout);
            let flushed = timeout_at(deadline, self.producer.flush());
            let waited = within("waiting for the transaction's records", config.default_api_timeout, flushed);
            let _ = waited.await.map_err(TransactionError::Retriable)?;
        }
        self.needs_reset |= self.producer.waiting() > 0 || self.producer.first_failure().is_some();
        if self.needs_reset {
            self.producer.clone().close(Duration::ZERO).await;
        }

        if self.is_known_to_coordinator {
            match self.coordinator.end_transaction(self.session, false).await {
                Ok(session) => self.session = session,
                // No partition was added, so there is nothing to abort.
                Err(error) if is_v1 && error.kafka_code() == Some(ErrorCode::InvalidTxnState) => {}
                Err(error) => return Err(self.fail(TransactionError::of_coordinator(error))),
            }
            self.is_known_to_coordinator = false;
        }

        if self.needs_reset {
            if is_v1 {
                let timeout = self.coordinator.shared.config.transaction_timeout;
                let bumped = self.coordinator.init_producer(Some(self.session), timeout).await;
                self.session = bumped.map_err(|error| self.fail(TransactionError::of_coordinator(error)))?;
            }
            // Replace the inner producer, so that a late response to a write of this transaction cannot be
            // mistaken for one of the next.
            self.producer = self.producer.successor(self.session);
        }
        self.producer.continue_in(self.session);
        self.state = State::Ready;
        Ok(())
    }

    /// Fails unless a transaction is open and none of its records has failed.
    fn check_open(&mut self) -> Result<(), TransactionError> {
        let State::Open = self.state else { return Err(self.state_error()) };
        match self.producer.first_failure() {
            Some(error) => self.finish_call(Err(error.into())),
            None => Ok(()),
        }
    }

    /// Starts a call that adds to the transaction. The state is `MustAbort` until [`Self::finish_call`], so
    /// that a transaction with a cancelled call cannot commit.
    fn start_call(&mut self) -> Result<(), TransactionError> {
        self.check_open()?;
        self.state = State::MustAbort(AbortCause::Cancelled);
        self.is_known_to_coordinator = true;
        Ok(())
    }

    /// Ends a call: the transaction is open after a success, and must be aborted after any failure. The abort
    /// then shows whether the producer has been fenced.
    fn finish_call<T>(&mut self, result: Result<T, AbortCause>) -> Result<T, TransactionError> {
        self.state = match &result {
            Ok(_) => State::Open,
            Err(cause) => State::MustAbort(cause.clone()),
        };
        Ok(result?)
    }

    /// Makes the producer unusable unless the error is retriable, and returns the error.
    fn fail(&mut self, error: TransactionError) -> TransactionError {
        if !matches!(error, TransactionError::Retriable(_)) {
            self.state = State::Unusable(error.clone());
        }
        error
    }

    /// The error for a call that the current state does not allow.
    fn state_error(&self) -> TransactionError {
        TransactionError::IllegalState(match &self.state {
            State::Ready => "no transaction is open: call begin first",
            State::Open => "a transaction is already open: commit or abort it first",
            State::Committing => "a commit has not completed: call commit again",
            State::Aborting => "an abort has not completed: call abort again",
            State::MustAbort(cause) => return cause.clone().into(),
            State::Unusable(error) => return error.clone(),
        })
    }
}

impl std::fmt::Debug for TransactionalProducer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TransactionalProducer")
            .field("id", &self.coordinator.key)
            .field("session", &self.session)
            .field("state", &self.state)
            .finish_non_exhaustive()
    }
}
