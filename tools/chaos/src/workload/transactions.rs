//! Transactional producers that commit, abort, get fenced and time out.
//!
//! Each transaction writes up to six records to the topic `transactional`, and commits a group offset. The
//! fault `damage-broker` also damages that topic, including its `.txnindex` files. That topic is finally
//! checked by consuming it, not by reading its files.
//!
//! The same transactions write keyed records to the topic `compacted`, which is cleaned twice a second, and
//! is also damaged, reconfigured and moved. At the end, the files of each of its replicas are checked. They
//! must hold the last committed record of every key. No aborted record may look committed, and every record
//! must be followed by a transaction marker.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use minikafka_client::{
    AbortCause, Client, ErrorCode, GroupMetadata, Offset, Record, TransactionError, TransactionalProducer,
};
use minikafka_history::TransactionId;
use parking_lot::Mutex;
use tokio::time::sleep;

use crate::recorder::Recorder;
use crate::topics::{COMPACTED, COMPACTED_PARTITION, TRANSACTIONAL, TRANSACTIONAL_PARTITIONS};

/// The transaction version of each producer. Producer N commits the group offset of partition N.
pub(super) const VERSIONS: [&str; TRANSACTIONAL_PARTITIONS as usize] = ["2", "1", "2"];
pub(super) const TIMEOUT_MS: &str = "3000";
const INTERVAL: Duration = Duration::from_millis(20);

/// How a transaction is meant to end.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Ending {
    Commit,
    Abort,
    /// A new producer with the same transactional id starts, and the old one still tries to write and commit.
    Fence,
    /// The commit races with the timeout.
    LateCommit,
    /// The transaction is left open until the coordinator times it out.
    Abandon,
}

impl Ending {
    fn random() -> Self {
        match rand::random_range(0..200) {
            0 => Self::LateCommit,
            1..10 => Self::Fence,
            10..50 => Self::Abort,
            _ => Self::Commit,
        }
    }
}

/// Runs one transaction after another under one transactional id.
pub(super) struct Transactor {
    pub(super) client: Client,
    pub(super) recorder: Arc<Mutex<Recorder>>,
    pub(super) draining: Arc<AtomicBool>,
    /// The running transaction. Its number is also the offset that it commits.
    pub(super) current: TransactionId,
}

impl Transactor {
    /// Runs transactions with random endings while the faults last. After that, it retries until a
    /// transaction commits, to show that the cluster has recovered. Finally it leaves a transaction open,
    /// which the coordinator must time out.
    pub(super) async fn run(mut self) {
        let mut instance = None;
        // Whether a transaction has committed since the faults ended.
        let mut recovered = false;
        loop {
            let ending = match (recovered, self.draining.load(Ordering::Relaxed)) {
                (true, _) => Ending::Abandon,
                (false, true) => Ending::Commit,
                (false, false) => Ending::random(),
            };
            self.current.number += 1;
            match Box::pin(self.transact(&mut instance, ending)).await {
                Ok(()) if recovered => return,
                Ok(()) => recovered = ending == Ending::Commit && self.draining.load(Ordering::Relaxed),
                Err(error) => self.recover(&mut instance, error).await,
            }
            sleep(INTERVAL).await;
        }
    }

    /// Runs one transaction, after starting a producer if `instance` has none.
    async fn transact(
        &self,
        instance: &mut Option<TransactionalProducer>,
        ending: Ending,
    ) -> Result<(), TransactionError> {
        let producer = match instance {
            Some(producer) => producer,
            None => instance.insert(self.client.transactional_producer().await?),
        };

        producer.begin()?;
        self.write(producer).await?;
        let TransactionId { producer: index, number } = self.current;
        let offsets = [((TRANSACTIONAL.to_owned(), index.into()), Offset(number.into()).into())].into();
        self.recorder.lock().transactions.sent_offset(self.current);
        producer.send_offsets(&offsets, &GroupMetadata::new(TRANSACTIONAL)).await?;
        producer.flush().await?;
        // These records are still buffered or in flight when the transaction ends.
        self.write(producer).await?;

        match ending {
            Ending::Commit => {}
            Ending::LateCommit => sleep(self.client.config().transaction_timeout - INTERVAL).await,
            Ending::Abort => return producer.abort().await,
            Ending::Abandon => return producer.flush().await,
            Ending::Fence => {
                let mut old = std::mem::replace(producer, self.client.transactional_producer().await?);
                if self.write(&mut old).await.is_ok() && old.commit().await.is_ok() {
                    let text = format!("{} committed after its producer was fenced", self.current);
                    self.recorder.lock().verdict.fatal_client_errors.add(1, text);
                }
                return Ok(());
            }
        }

        self.recorder.lock().transactions.commit_requested(self.current);
        producer.commit().await?;
        let mut recorder = self.recorder.lock();
        recorder.transactions.committed(self.current);
        recorder.verdict.transactions.get_or_insert_default().committed += 1;
        Ok(())
    }

    /// Sends up to three records to the transactional topic and, half of the time, one to the compacted
    /// topic.
    async fn write(&self, producer: &mut TransactionalProducer) -> Result<(), TransactionError> {
        for _ in 0..rand::random_range(0..4) {
            let partition = rand::random_range(0..TRANSACTIONAL_PARTITIONS);
            let value = self.recorder.lock().transactions.sent(self.current, partition).to_bytes();
            producer.send(Record::to(TRANSACTIONAL).partition(partition).value(value.to_vec())).await?;
        }
        if rand::random() {
            // Half of the records use one of four keys, so compaction soon removes them. The others use one
            // of a thousand keys, and survive for longer.
            let key = rand::random_range(0..if rand::random() { 4 } else { 1000 });
            let id = self.recorder.lock().transactions.sent_with_key(self.current, COMPACTED_PARTITION, key);
            let record = Record::to(COMPACTED).key(format!("{}-{key}", self.current.producer));
            producer.send(record.value(id.to_bytes().to_vec())).await?;
        }
        Ok(())
    }

    /// Handles a failed transaction. It aborts the transaction if the error allows that. Otherwise it drops
    /// the producer, so that the next transaction starts a new one, as a restarted application would.
    async fn recover(&self, instance: &mut Option<TransactionalProducer>, error: TransactionError) {
        self.check_expected(&error);
        if let (TransactionError::Abortable(_), Some(producer)) = (&error, &mut *instance) {
            self.recorder.lock().transactions.aborted(self.current);
            match producer.abort().await {
                Ok(()) => return,
                Err(error) => self.check_expected(&error),
            }
        }
        *instance = None;
    }

    /// Records an error in the verdict unless a fault can explain it. A fault can make a request fail with a
    /// retriable error, or make a transaction time out, which may also fence its producer.
    fn check_expected(&self, error: &TransactionError) {
        let expected = match error {
            TransactionError::Retriable(_) | TransactionError::Fenced(_) => true,
            TransactionError::Abortable(AbortCause::Request(error)) if error.is_retriable() => true,
            TransactionError::Abortable(_) => matches!(
                error.kafka_code(),
                Some(
                    ErrorCode::InvalidProducerEpoch
                        | ErrorCode::ProducerFenced
                        | ErrorCode::InvalidTxnState
                        | ErrorCode::TransactionAbortable
                )
            ),
            _ => false,
        };
        if !expected {
            self.recorder.lock().verdict.fatal_client_errors.add(1, format!("{}: {error}", self.current));
        }
    }
}
