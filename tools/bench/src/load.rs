//! The load generator: sends records at full speed or on a schedule and collects their results.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use minikafka_client::{Delivery, ProduceError, Producer, Record};
use minikafka_command::{Failure, Outcome};
use tokio::sync::mpsc;
use tokio::sync::mpsc::error::TryRecvError;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::latency::Latencies;

/// The maximum number of completed deliveries that share one clock reading, since they arrived together.
const RESULTS_PER_CLOCK_READ: u32 = 32;

/// A workload.
#[derive(Debug, Clone)]
pub(crate) struct Load {
    pub(crate) topic: Arc<str>,
    pub(crate) values: Values,
    pub(crate) amount: Amount,
    /// Records per second, or `None` for no limit.
    pub(crate) rate: Option<f64>,
    /// The maximum number of unacknowledged records.
    pub(crate) window: Option<u16>,
}

/// When a workload ends.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Amount {
    Records(u64),
    For(Duration),
}

/// The values of records.
#[derive(Debug, Clone)]
pub(crate) enum Values {
    /// One constant value.
    Same(Bytes),
    /// A random choice for each record.
    Drawn(Vec<Bytes>),
    /// 0, 1, 2 ...
    Numbers,
}

impl Values {
    fn value(&self, index: u64) -> Bytes {
        match self {
            Values::Same(value) => value.clone(),
            Values::Drawn(values) => values[rand::random_range(0..values.len())].clone(),
            Values::Numbers => index.to_string().into(),
        }
    }
}

/// Accumulated delivery results.
#[derive(Debug, Default, Clone)]
pub(crate) struct Results {
    pub(crate) latencies: Latencies,
    pub(crate) bytes: u64,
    pub(crate) failed: u64,
    pub(crate) first_error: Option<ProduceError>,
}

impl Results {
    fn add(&mut self, latency: Duration, bytes: u64, result: Result<(), ProduceError>) {
        match result {
            Ok(()) => {
                self.latencies.add(latency);
                self.bytes += bytes;
            }
            Err(error) => {
                self.failed += 1;
                self.first_error.get_or_insert(error);
            }
        }
    }

    pub(crate) fn merge(&mut self, other: Results) {
        self.latencies.merge(&other.latencies);
        self.bytes += other.bytes;
        self.failed += other.failed;
        self.first_error = self.first_error.take().or(other.first_error);
    }
}

/// The results collected since the last call to `take`.
#[derive(Debug, Clone, Default)]
pub(crate) struct Collector(Arc<Mutex<Results>>);

impl Collector {
    fn lock(&self) -> MutexGuard<'_, Results> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn take(&self) -> Results {
        std::mem::take(&mut self.lock())
    }
}

/// A record that was sent.
struct Sent {
    /// The scheduled send time.
    due: Instant,
    bytes: u64,
    delivery: Delivery,
}

/// The start of a run on both clocks, so that record timestamps need no further clock reading.
#[derive(Debug, Clone, Copy)]
struct StartTime {
    at: Instant,
    wall: Duration,
}

impl StartTime {
    fn now() -> StartTime {
        let wall = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        StartTime { at: Instant::now(), wall }
    }

    fn timestamp(&self, due: Instant) -> i64 {
        i64::try_from((self.wall + (due - self.at)).as_millis()).unwrap_or(i64::MAX)
    }
}

/// Sends the workload and adds the results to `collector`. Returns the time until the last delivery ended.
pub(crate) async fn send(producer: &Producer, load: &Load, collector: &Collector) -> Outcome<Duration> {
    let started = StartTime::now();
    let result = match load.window {
        Some(window) => send_few(producer, load, usize::from(window), collector, started).await,
        None => send_many(producer, load, collector, started).await,
    };
    result.map(|()| started.at.elapsed())
}

/// Waits until the next record is due and returns its scheduled time, or `None` after the last record.
async fn next_due(load: &Load, index: u64, started: StartTime) -> Option<Instant> {
    let now = Instant::now();
    let due = match load.rate {
        Some(rate) => started.at + Duration::from_secs_f64(index as f64 / rate),
        None => now,
    };
    let is_over = match load.amount {
        Amount::Records(count) => index >= count,
        Amount::For(time) => due - started.at >= time,
    };
    if is_over {
        return None;
    }
    if due > now {
        tokio::time::sleep_until(due).await;
    }
    Some(due)
}

async fn send_one(
    producer: &Producer,
    load: &Load,
    index: u64,
    due: Instant,
    started: StartTime,
) -> Outcome<Sent> {
    let value = load.values.value(index);
    let bytes = value.len() as u64;
    let record = Record::to(load.topic.clone()).value(value).timestamp(started.timestamp(due));
    let delivery = producer.send(record).await.map_err(Failure::from)?;
    Ok(Sent { due, bytes, delivery })
}

async fn send_many(producer: &Producer, load: &Load, collector: &Collector, started: StartTime) -> Outcome {
    let mut watchers: Vec<Option<mpsc::UnboundedSender<Sent>>> = Vec::new();
    let mut watching = JoinSet::new();
    let mut index = 0;
    while let Some(due) = next_due(load, index, started).await {
        let sent = send_one(producer, load, index, due, started).await?;
        let partition = usize::try_from(sent.delivery.partition().0).unwrap_or(0);
        if watchers.len() <= partition {
            watchers.resize_with(partition + 1, || None);
        }
        let watcher = watchers[partition].get_or_insert_with(|| {
            let (sender, receiver) = mpsc::unbounded_channel();
            watching.spawn(watch(receiver, collector.clone()));
            sender
        });
        // This cannot fail: the watcher runs until its sender is dropped.
        let _ = watcher.send(sent);
        index += 1;
    }
    drop(watchers);
    producer.flush().await;
    while watching.join_next().await.is_some() {}
    Ok(())
}

/// Awaits the deliveries of one partition, which complete in order.
async fn watch(mut sent: mpsc::UnboundedReceiver<Sent>, collector: Collector) {
    let mut seen = Results::default();
    let mut now = Instant::now();
    let mut ready = 0;
    loop {
        let next = match sent.try_recv() {
            Ok(next) => next,
            Err(TryRecvError::Disconnected) => break,
            Err(TryRecvError::Empty) => {
                // Force a new clock reading after the wait.
                ready = RESULTS_PER_CLOCK_READ;
                let Some(next) = sent.recv().await else { break };
                next
            }
        };
        let Sent { due, bytes, mut delivery } = next;
        let result = match futures::poll!(&mut delivery) {
            std::task::Poll::Ready(result) if ready < RESULTS_PER_CLOCK_READ => {
                ready += 1;
                result
            }
            std::task::Poll::Ready(result) => {
                (now, ready) = (Instant::now(), 0);
                result
            }
            std::task::Poll::Pending => {
                collector.lock().merge(std::mem::take(&mut seen));
                let result = delivery.await;
                (now, ready) = (Instant::now(), 0);
                result
            }
        };
        seen.add(now.saturating_duration_since(due), bytes, result.map(|_| ()));
    }
    collector.lock().merge(seen);
}

/// Sends with at most `window` unacknowledged records.
async fn send_few(
    producer: &Producer,
    load: &Load,
    window: usize,
    collector: &Collector,
    started: StartTime,
) -> Outcome {
    let mut waiting = FuturesUnordered::new();
    let mut index = 0;
    loop {
        tokio::select! {
            biased;
            Some(()) = waiting.next() => {}
            due = next_due(load, index, started), if waiting.len() < window => {
                let Some(due) = due else { break };
                waiting.push(record_result(send_one(producer, load, index, due, started).await?, collector));
                index += 1;
            }
        }
    }
    while waiting.next().await.is_some() {}
    Ok(())
}

async fn record_result(Sent { due, bytes, delivery }: Sent, collector: &Collector) {
    let result = delivery.await;
    collector.lock().add(due.elapsed(), bytes, result.map(|_| ()));
}
