//! Measures how the number of fetcher threads affects the latency of writes to many partitions.

use std::sync::Arc;
use std::time::Instant;

use futures::future::join_all;
use minikafka_client::{BrokerId, ConfigChange, ConfigResource, ConfigSource, MorePartitions, Record};

use super::topics::all_accepted;
use crate::error::Error;
use crate::hub::Hub;

const KEY: &str = "num.replica.fetchers";
const PARTITIONS: i32 = 12;
const ROUNDS: usize = 7;

/// Returns the thread count and the median latency in milliseconds, for the current count and four times it.
pub(super) async fn compare(hub: Arc<Hub>, topic: String, broker: i32) -> Result<[(u32, u128); 2], Error> {
    let (admin, resource) = (&hub.admin()?, &ConfigResource::Broker(BrokerId(broker)));
    let assignment = Some((1..PARTITIONS).map(|_| [1, 2, 3].map(BrokerId).to_vec()).collect());
    let more = MorePartitions { topic: topic.clone(), total: PARTITIONS, assignment };
    all_accepted(admin.create_partitions(&[more], false).await?)?;
    let current = admin.describe_configs(resource, Some(&[KEY.to_owned()])).await?.pop();
    let threads = current.as_ref().and_then(|it| it.value.as_ref()?.parse().ok()).unwrap_or(1);
    let set = |threads: Option<u32>| async move {
        let change = threads.map_or(ConfigChange::Unset, |count| ConfigChange::Set(count.to_string()));
        admin.alter_configs(resource, &[(KEY.to_owned(), change)], false).await
    };
    let before = latency(&hub, &topic).await?;
    // A change may at most double or halve the count.
    let measure = async {
        set(Some(2 * threads)).await?;
        set(Some(4 * threads)).await?;
        latency(&hub, &topic).await
    };
    let after = measure.await;
    // Only the result of the last step matters.
    let _ = set(Some(2 * threads)).await;
    set(current.is_some_and(|it| it.source == ConfigSource::DynamicBroker).then_some(threads)).await?;
    Ok([(threads, before), (4 * threads, after?)])
}

async fn latency(hub: &Hub, topic: &str) -> Result<u128, Error> {
    let producer = &hub.client()?.set("delivery.timeout.ms", "15000")?.build()?.producer();
    let write = |partition| async move {
        producer.send(Record::to(topic).partition(partition).value("timed")).await.ok()?.await.ok()
    };
    let mut times = Vec::new();
    for _ in 0..ROUNDS {
        let started = Instant::now();
        if join_all((0..PARTITIONS).map(write)).await.iter().any(Option::is_none) {
            return Err(Error::Unmet("writes to all partitions succeed".to_owned()));
        }
        times.push(started.elapsed().as_millis());
    }
    times.sort_unstable();
    Ok(times[ROUNDS / 2])
}
