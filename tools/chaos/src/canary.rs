//! Canary clients, which detect whether maintenance on a topic of three partitions is visible to its users.
//!
//! Each partition has a writer that sends one record at a time, and waits until a shared consumer has read
//! it. The writers never retry, so every error, stall or unexpected offset is noticed, and reported as a
//! *disruption*.

use std::cell::{Cell, RefCell};
use std::fmt::Display;
use std::time::{Duration, Instant};

use futures::StreamExt;
use minikafka_client::{Client, Offset, Record, Start};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::error::Error;
use crate::health::{Pending, require};
use crate::workload::Workload;

/// The partition that maintenance reassigns to other followers.
pub(crate) const MOVED: i32 = 0;
/// The partition that a second writer keeps busy, so that every fetch finds new records in it. Maintenance
/// does not touch its replicas, so its write latency shows whether the machine is overloaded.
pub(crate) const BUSY: i32 = 1;
/// The partition with both small and large records. The large ones exceed the per-partition fetch limit of
/// followers and consumers.
pub(crate) const MIXED: i32 = 2;
/// A size limit for batches and requests that admits the large records.
pub(crate) const MAX_BATCH_BYTES: &str = "4000000";

const SMALL_RECORD_BYTES: usize = 10;
const LARGE_RECORD_BYTES: usize = 1_100_000;
const LARGE_RECORD_EVERY: u64 = 20;
const BUSY_INTERVAL: Duration = Duration::from_millis(8);
/// The longest wait for a record's acknowledgement, and again for the consumer to read it.
const MAX_STALL: Duration = Duration::from_secs(3);

/// What the clients noticed.
#[derive(Default)]
pub(crate) struct Observations {
    pub(crate) disruptions: Vec<String>,
    /// The slowest write to [`BUSY`]. If it is long, the machine was overloaded, which may explain the
    /// disruptions.
    pub(crate) baseline: Duration,
}

/// The state that the writers and the consumer share.
struct Canary<'a> {
    topic: &'a str,
    is_stopping: Cell<bool>,
    /// The consumer's next offset in each partition.
    positions: watch::Sender<[Offset; 3]>,
    observations: RefCell<Observations>,
}

/// Runs the clients until `work` ends, and returns what they noticed. All three partitions must end at offset
/// `start` when this is called.
pub(crate) async fn observe(
    workload: &Workload<'_>,
    topic: &str,
    start: Offset,
    work: impl Future<Output = Result<(), Error>>,
) -> Result<Observations, Error> {
    let client = |acks| {
        workload.client(&[
            ("acks", acks),
            ("enable.idempotence", "false"),
            ("linger.ms", "0"),
            ("max.request.size", MAX_BATCH_BYTES),
            ("retries", "0"),
        ])
    };
    let canary = Canary {
        topic,
        is_stopping: Cell::new(false),
        positions: watch::Sender::new([start; 3]),
        observations: RefCell::default(),
    };

    let mut writers = Vec::new();
    for partition in [MOVED, MIXED, BUSY] {
        writers.push(canary.write(client("all")?, partition));
    }
    let busy = canary.keep_busy(client("1")?);
    let consumer = canary.consume(workload.client(&[])?, start);

    // After `work`, each writer still waits until its last record is read, so the consumer must outlast them.
    let work = async {
        let result = work.await;
        canary.is_stopping.set(true);
        result
    };
    let foreground = futures::future::join(work, futures::future::join_all(writers));
    tokio::select! {
        (result, _) = foreground => result?,
        _ = futures::future::join(busy, consumer) => {}
    }
    Ok(canary.observations.take())
}

impl Canary<'_> {
    fn report(&self, text: impl Display) {
        self.observations.borrow_mut().disruptions.push(text.to_string());
    }

    async fn write(&self, client: Client, partition: i32) {
        if let Err(Pending(text)) = self.write_and_await_reads(&client, partition).await {
            self.report(text);
        }
    }

    /// Writes one record at a time, and waits until the consumer has read it. Ends at the first disruption.
    async fn write_and_await_reads(&self, client: &Client, partition: i32) -> Result<(), Pending> {
        let producer = client.producer();
        let name = format!("{}-{partition}", self.topic);
        let mut positions = self.positions.subscribe();
        let mut expected = positions.borrow()[partition as usize];
        for number in (0..).take_while(|_| !self.is_stopping.get()) {
            let is_large = partition == MIXED && number % LARGE_RECORD_EVERY == 2;
            let bytes = if is_large { LARGE_RECORD_BYTES } else { SMALL_RECORD_BYTES };
            let stall = |what| {
                Pending(format!("{name}: a record of {bytes} bytes was not {what} within {MAX_STALL:?}"))
            };

            let started = Instant::now();
            let record = Record::to(self.topic).partition(partition).value(vec![b'.'; bytes]);
            let write = async { Ok::<_, Pending>(producer.send(record).await?.await?) };
            let result = timeout(MAX_STALL, write).await;
            if partition == BUSY {
                let baseline = &mut self.observations.borrow_mut().baseline;
                *baseline = started.elapsed().max(*baseline);
            }

            let offset = result.map_err(|_| stall("acknowledged"))??.offset.unwrap_or(expected);
            // The busy partition has a second writer, so its next offset is unknown.
            require(
                partition == BUSY || offset == expected,
                format_args!("{name}: a write got offset {offset} instead of {expected}"),
            )?;
            expected = offset.next();

            let read = positions.wait_for(|it| it[partition as usize] > offset);
            timeout(MAX_STALL, read).await.map_err(|_| stall("read"))??;
        }
        Ok(())
    }

    /// Writes to [`BUSY`] forever. It ignores errors, because the partition's other writer notices them.
    async fn keep_busy(&self, client: Client) {
        let producer = client.producer();
        loop {
            drop(producer.send(Record::to(self.topic).partition(BUSY).value(vec![b'.'])).await);
            sleep(BUSY_INTERVAL).await;
        }
    }

    /// Reads all three partitions and publishes its positions. Ends at the first error or unexpected offset.
    async fn consume(&self, client: Client, start: Offset) {
        let mut consumer = client.consumer().start();
        for partition in [MOVED, MIXED, BUSY] {
            consumer.positions().assign(self.topic, partition, Start::At(start));
        }
        while let Some(item) = consumer.next().await {
            let record = match item {
                Ok(record) => record,
                Err(error) => {
                    return self.report(format_args!("the consumer of {} failed: {error}", self.topic));
                }
            };
            let index = record.partition.0 as usize;
            let expected = self.positions.borrow()[index];
            if record.offset != expected {
                return self.report(format_args!(
                    "{}-{index}: read offset {} instead of {expected}",
                    self.topic, record.offset
                ));
            }
            self.positions.send_modify(|it| it[index] = expected.next());
        }
    }
}
