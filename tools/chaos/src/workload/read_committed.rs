//! The `read_committed` consumers of the transactional and the compacted topic, and the final read.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt;
use minikafka_client::{
    Admin, Client, Consumer, ConsumerRecord, Error, ErrorCode, Offset, OffsetSpec, Positions, Start,
};
use minikafka_history::{TransactionId, TransactionalRecord};
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};

use crate::recorder::Recorder;
use crate::topics::{COMPACTED, COMPACTED_PARTITION, TRANSACTIONAL, TRANSACTIONAL_PARTITIONS};

const INTERVAL: Duration = Duration::from_millis(200);
/// How long the compacted topic is read before its consumer starts again from the beginning.
const COMPACTED_PASS: Duration = Duration::from_secs(3);
const REREAD_RECORDS: usize = 200;

/// Reads what the transactions have committed, and adds it to their history.
#[derive(Clone)]
pub(crate) struct CommittedReader {
    /// A client with `isolation.level=read_committed`.
    pub(super) client: Client,
    pub(super) recorder: Arc<Mutex<Recorder>>,
}

impl CommittedReader {
    /// Follows all partitions, and keeps rereading older records and the group's offsets.
    pub(super) async fn run(self) {
        let mut consumer = self.client.consumer().start();
        let positions = consumer.positions();
        (0..TRANSACTIONAL_PARTITIONS)
            .for_each(|index| positions.assign(TRANSACTIONAL, index, Start::Earliest));
        let tail = async {
            while let Some(record) = self.next_record(&mut consumer).await {
                self.recorder.lock().transactions.consumed(record.partition.0, record.offset, id_of(&record));
            }
        };
        tokio::join!(tail, self.reread(&positions), self.reread_compacted(), self.watch_offsets());
    }

    /// Keeps rereading from random offsets up to the position of the `tail` consumer. Such an offset may be
    /// in the middle of an aborted transaction.
    async fn reread(&self, tail: &Positions) {
        loop {
            sleep(INTERVAL).await;
            let index = rand::random_range(0..TRANSACTIONAL_PARTITIONS);
            let Some(end) = tail.position(TRANSACTIONAL, index) else { continue };
            let start = Start::At(Offset(rand::random_range(0..=end.0)));
            let mut consumer = self.client.consumer().assign(TRANSACTIONAL, index, start).start();
            for _ in 0..REREAD_RECORDS {
                let Ok(Some(record)) = timeout(INTERVAL, self.next_record(&mut consumer)).await else {
                    break;
                };
                self.recorder.lock().transactions.read(index, record.offset, id_of(&record));
            }
        }
    }

    /// Reads the compacted topic from its start again and again, while the cleaner rewrites it.
    async fn reread_compacted(&self) {
        loop {
            let mut consumer = self.client.consumer().assign(COMPACTED, 0, Start::Earliest).start();
            let read = async {
                while let Some(record) = self.next_record(&mut consumer).await {
                    self.recorder.lock().transactions.read(
                        COMPACTED_PARTITION,
                        record.offset,
                        id_of(&record),
                    );
                }
            };
            let _ = timeout(COMPACTED_PASS, read).await;
        }
    }

    /// Keeps fetching the offsets that the transactions commit for their group. Each offset identifies its
    /// transaction: producer N commits to partition N, and uses the transaction's number as the offset.
    async fn watch_offsets(&self) {
        loop {
            sleep(INTERVAL).await;
            let offsets = self.client.admin().group_offsets(TRANSACTIONAL).await;
            for ((_, index), committed) in offsets.unwrap_or_default() {
                let id = TransactionId { producer: index as u16, number: committed.offset.0 as u32 };
                self.recorder.lock().transactions.read_offset(id);
            }
        }
    }

    /// Returns the next record. Errors are skipped, and recorded unless they are retriable.
    async fn next_record(&self, consumer: &mut Consumer) -> Option<ConsumerRecord> {
        loop {
            match consumer.next().await? {
                Ok(record) => return Some(record),
                Err(error) if error.is_retriable() => {}
                Err(error) => self.recorder.lock().verdict.fatal_client_errors.add(1, error),
            }
        }
    }

    /// Reads all records and group offsets a last time, after the producers have exited.
    ///
    /// It first waits for open transactions to end. A transaction that is still open at `deadline` is
    /// reported as hanging. `uncommitted` must have `isolation.level=read_uncommitted`, so that it sees the
    /// high watermarks.
    pub(crate) async fn final_read(&self, uncommitted: &Admin, deadline: Instant) {
        for index in 0..TRANSACTIONAL_PARTITIONS {
            // Wait until the last stable offset has reached the high watermark, so that no transaction is
            // open.
            let (stable, end) = loop {
                let end = latest_offset(uncommitted, index).await;
                match latest_offset(&self.client.admin(), index).await.zip(end) {
                    Some((stable, end)) if stable >= end || Instant::now() > deadline => break (stable, end),
                    _ => sleep(INTERVAL).await,
                }
            };
            let records = self.read_to(index, stable).await;
            self.recorder.lock().transactions.final_read(index, stable, end, records);
        }

        let is_unstable = |error: &Error| error.kafka_code() == Some(ErrorCode::UnstableOffsetCommit);
        let offsets = loop {
            match self.client.admin().stable_group_offsets(TRANSACTIONAL).await {
                Ok(offsets) => break offsets,
                Err(error) if is_unstable(&error) && Instant::now() > deadline => {
                    return self.recorder.lock().transactions.offsets_unstable();
                }
                Err(_) => sleep(INTERVAL).await,
            }
        };
        for index in 0..TRANSACTIONAL_PARTITIONS {
            let number = offsets.get(&(TRANSACTIONAL.to_owned(), index)).map(|found| found.offset.0 as u32);
            self.recorder.lock().transactions.final_offset(index as u16, number);
        }
    }

    async fn read_to(&self, index: i32, end: Offset) -> Vec<(Offset, TransactionalRecord)> {
        let mut consumer = self.client.consumer().assign(TRANSACTIONAL, index, Start::Earliest).start();
        let positions = consumer.positions();
        let ends = BTreeMap::from([(index, end)]);
        let mut records = Vec::new();
        loop {
            tokio::select! {
                Some(record) = self.next_record(&mut consumer) => records.push((record.offset, id_of(&record))),
                () = positions.reached(TRANSACTIONAL, &ends) => return records,
            }
        }
    }
}

/// Returns a partition's latest offset at the isolation level of `admin`, or `None` if the request fails.
async fn latest_offset(admin: &Admin, index: i32) -> Option<Offset> {
    admin.list_offsets(&[(TRANSACTIONAL.to_owned(), index, OffsetSpec::Latest)]).await.pop()?.1.ok()?.offset
}

fn id_of(record: &ConsumerRecord) -> TransactionalRecord {
    TransactionalRecord::from_bytes(record.value.as_deref().unwrap_or_default())
}
