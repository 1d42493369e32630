//! The lab's experiments with `num.replica.fetchers`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::join_all;
use minikafka_client::{BrokerId, ConfigChange, ConfigResource, ConfigSource, Producer, Record};
use minikafka_lab::{ProducerConfig, text};
use tokio::time::sleep;
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::topics;
use crate::error::Error;
use crate::hub::Hub;

const KEY: &str = "num.replica.fetchers";
/// [`compare`] writes to this many partitions at once, and takes the median of `ROUNDS` such writes.
const PARTITIONS: i32 = 12;
const ROUNDS: usize = 7;
const APPLY_TIMEOUT: Duration = Duration::from_secs(30);
const APPLY_POLL_INTERVAL: Duration = Duration::from_millis(50);
const RESTORE_ATTEMPTS: usize = 60;
const RESTORE_BACKOFF: Duration = Duration::from_secs(1);

/// A guard that changes a broker's `num.replica.fetchers`, and restores the setting when it is dropped.
pub(super) struct FetcherThreads {
    hub: Arc<Hub>,
    broker: ConfigResource,
    original: Setting,
    /// Present while the setting is changed. It makes a stopping lab wait until the setting is restored.
    cleanup: Option<TaskTrackerToken>,
}

#[derive(Clone, Copy)]
struct Setting {
    threads: u32,
    /// Whether it is set for this broker alone, and not inherited.
    is_own: bool,
}

impl FetcherThreads {
    pub(super) async fn of(hub: &Arc<Hub>, broker: i32) -> Result<Self, Error> {
        let broker = ConfigResource::Broker(BrokerId(broker));
        let original = read(hub, &broker).await?;
        Ok(Self { hub: Arc::clone(hub), broker, original, cleanup: None })
    }

    pub(super) async fn set(&mut self, threads: u32) -> Result<(), Error> {
        self.cleanup = Some(self.hub.cleanups.token());
        write(&self.hub, &self.broker, Setting { threads, is_own: true }).await
    }

    pub(super) async fn restore(mut self) -> Result<(), Error> {
        write(&self.hub, &self.broker, self.original).await?;
        self.cleanup = None;
        Ok(())
    }
}

impl Drop for FetcherThreads {
    fn drop(&mut self) {
        let Some(cleanup) = self.cleanup.take() else { return };
        let hub = Arc::clone(&self.hub);
        let (broker, original) = (self.broker.clone(), self.original);
        self.hub.spawn(async move {
            let _cleanup = cleanup;
            // Retry, because the scenario may have failed with nodes still down.
            for attempt in 1..=RESTORE_ATTEMPTS {
                match write(&hub, &broker, original).await {
                    Ok(()) => return,
                    Err(_) if attempt < RESTORE_ATTEMPTS => sleep(RESTORE_BACKOFF).await,
                    Err(error) => {
                        tracing::warn!("cannot restore {KEY}={} after a scenario: {error}", original.threads);
                    }
                }
            }
        });
    }
}

/// Changes a broker's thread count for good.
pub(super) async fn set(hub: &Hub, broker: i32, threads: u32) -> Result<(), Error> {
    write(hub, &ConfigResource::Broker(BrokerId(broker)), Setting { threads, is_own: true }).await
}

async fn read(hub: &Hub, broker: &ConfigResource) -> Result<Setting, Error> {
    let entry = hub.admin()?.describe_configs(broker, Some(&[KEY.to_owned()])).await?.pop();
    Ok(Setting {
        threads: entry.as_ref().and_then(|it| it.value.as_ref()?.parse().ok()).unwrap_or(1),
        is_own: entry.is_some_and(|it| it.source == ConfigSource::DynamicBroker),
    })
}

/// Changes the broker's thread count to `wanted`, in as many steps as that takes.
async fn write(hub: &Hub, broker: &ConfigResource, wanted: Setting) -> Result<(), Error> {
    let admin = hub.admin()?;
    let alter = async |change| admin.alter_configs(broker, &[(KEY.to_owned(), change)], false).await;

    // A change may at most double or halve the count.
    let mut threads = read(hub, broker).await?.threads.max(1);
    while threads != wanted.threads {
        threads = wanted.threads.clamp(threads.div_ceil(2), threads.saturating_mul(2));
        alter(ConfigChange::Set(threads.to_string())).await?;
        await_threads(hub, broker, threads).await?;
    }
    if !wanted.is_own {
        alter(ConfigChange::Unset).await?;
    }
    Ok(())
}

/// Waits until the broker reports `threads`. A change is committed before the broker applies it, and the
/// broker validates the next change against the value that it has applied.
async fn await_threads(hub: &Hub, broker: &ConfigResource, threads: u32) -> Result<(), Error> {
    let deadline = Instant::now() + APPLY_TIMEOUT;
    while read(hub, broker).await?.threads != threads {
        if Instant::now() >= deadline {
            return Err(Error::Unmet(text!(
                "the broker applies {KEY}={threads}",
                "broker 应用 {KEY}={threads}"
            )));
        }
        sleep(APPLY_POLL_INTERVAL).await;
    }
    Ok(())
}

/// Fails unless each of the broker's threads copies one bulk record per round trip.
pub(super) async fn require_one_record_per_fetch(hub: &Hub, broker: i32) -> Result<(), Error> {
    let limits = [
        ("replica.fetch.max.bytes", ProducerConfig::BULK_RECORD_BYTES),
        ("minikafka.replica.fetch.max.in.flight", 1),
    ];
    let keys = limits.map(|(key, _)| key.to_owned());
    let entries =
        hub.admin()?.describe_configs(&ConfigResource::Broker(BrokerId(broker)), Some(&keys)).await?;

    for (key, limit) in limits {
        let entry = entries.iter().find(|entry| entry.name == key);
        let value = entry.and_then(|entry| entry.value.as_ref()?.parse::<usize>().ok());
        if let Some(value) = value.filter(|value| *value > limit) {
            return Err(Error::Unsuitable(text!(
                "broker {broker} has {key}={value}, so one thread would keep up; start the cluster without that \
                 setting, or pass --combined to `minikafka lab scenario` for a temporary one",
                "broker {broker} 的 {key}={value}，一个线程就能跟上；请去掉该配置后重新启动集群"
            )));
        }
    }
    Ok(())
}

/// Measures writes with the broker's current number of fetcher threads, and then with four times as many.
/// Returns `(threads, median latency in ms)` for each run.
pub(super) async fn compare(hub: &Arc<Hub>, topic: &str, broker: i32) -> Result<[(u32, u128); 2], Error> {
    topics::grow(hub, topic, PARTITIONS).await?;
    let mut fetchers = FetcherThreads::of(hub, broker).await?;
    let threads = fetchers.original.threads;
    let before = latency(hub, topic).await?;

    fetchers.set(4 * threads).await?;
    let after = latency(hub, topic).await?;
    fetchers.restore().await?;
    Ok([(threads, before), (4 * threads, after)])
}

/// The median time, in milliseconds, to write one record to each partition.
async fn latency(hub: &Hub, topic: &str) -> Result<u128, Error> {
    let producer = new_producer(hub)?;
    let mut times = Vec::new();
    for _ in 0..ROUNDS {
        let started = Instant::now();
        write_to_each(&producer, topic, PARTITIONS).await?;
        times.push(started.elapsed().as_millis());
    }
    times.sort_unstable();
    Ok(times[ROUNDS / 2])
}

/// Waits until the followers replicate all partitions of a topic that has just grown, by writing to each.
pub(super) async fn await_followers(hub: &Hub, topic: &str, partitions: i32) -> Result<(), Error> {
    write_to_each(&new_producer(hub)?, topic, partitions).await
}

fn new_producer(hub: &Hub) -> Result<Producer, Error> {
    Ok(hub.client()?.set("delivery.timeout.ms", "15000")?.build()?.producer())
}

/// Writes one record to each partition at the same time, with `acks=all`.
async fn write_to_each(producer: &Producer, topic: &str, partitions: i32) -> Result<(), Error> {
    let write = |partition| async move {
        producer.send(Record::to(topic).partition(partition).value("timed")).await.ok()?.await.ok()
    };
    if join_all((0..partitions).map(write)).await.iter().any(Option::is_none) {
        return Err(Error::Unmet(text!("writes to all partitions succeed", "对所有分区的写入都成功")));
    }
    Ok(())
}
