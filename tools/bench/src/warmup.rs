//! Warm-up before a measurement.
//!
//! On a virtual machine the first access to a page is far slower than later ones, and a growing log always
//! writes to new pages. Retention therefore keeps the topic small, so that new segments reuse the memory of
//! deleted ones, as on a long-running broker. Measurement starts once segments are being deleted.

use std::time::Duration;

use minikafka_client::{Client, OffsetSpec, Producer};
use minikafka_command::{Failure, Outcome};
use tokio::time::Instant;

use crate::load::{Amount, Collector, Load, send};

/// Segments of 16 MiB, of which about two are kept.
pub(crate) const TOPIC_CONFIGS: [(&str, &str); 3] =
    [("segment.bytes", "16777216"), ("retention.bytes", "16777216"), ("file.delete.delay.ms", "0")];
/// The default retention check interval of five minutes is too long for a warm-up.
pub(crate) const BROKER_CONFIG: (&str, &str) = ("log.retention.check.interval.ms", "200");

const STEP: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(120);

const ROUND: Duration = Duration::from_secs(10);
/// A round counts as faster only if it beats the best one by this factor.
const GAIN: f64 = 1.05;
const MIN_JVM_WARMUP: Duration = Duration::from_secs(40);
const MAX_JVM_WARMUP: Duration = Duration::from_secs(240);

/// Runs the workload until throughput stops rising. JIT compilation in the JVM can take minutes on two cores.
pub(crate) async fn until_steady(producer: &Producer, load: &Load) -> Outcome {
    let round = Load { amount: Amount::For(ROUND), rate: None, window: None, ..load.clone() };
    let started = Instant::now();
    let (mut best, mut without_gain) = (0.0, 0);
    while started.elapsed() < MIN_JVM_WARMUP || without_gain < 2 {
        let collector = Collector::default();
        let time = send(producer, &round, &collector).await?;
        let seen = collector.take();
        if let Some(error) = seen.first_error {
            return Err(error.into());
        }
        let rate = seen.bytes as f64 / 1e6 / time.as_secs_f64();
        eprintln!("warming up: {rate:.1} MB/s after {:.0} s", started.elapsed().as_secs_f64());
        without_gain = if rate > best * GAIN { 0 } else { without_gain + 1 };
        best = rate.max(best);
        if started.elapsed() > MAX_JVM_WARMUP {
            eprintln!("throughput is still rising at the end of the warm-up; measuring anyway");
            break;
        }
    }
    Ok(())
}

/// Runs the workload until retention has deleted a segment of every partition.
pub(crate) async fn warm_up(client: &Client, producer: &Producer, load: &Load) -> Outcome {
    let step = Load { amount: Amount::For(STEP), rate: None, window: None, ..load.clone() };
    let started = Instant::now();
    loop {
        let collector = Collector::default();
        send(producer, &step, &collector).await?;
        if let Some(error) = collector.take().first_error {
            return Err(error.into());
        }
        if retention_started(client, &load.topic).await? {
            return Ok(());
        }
        if started.elapsed() > TIMEOUT {
            let (key, value) = BROKER_CONFIG;
            let text =
                format!("warm-up failed: no segment was deleted within {} s", started.elapsed().as_secs());
            return Err(Failure::error(text).hint(format!(
                "the brokers need {key}={value}, and the topic must be created by this command or have \
                 small segment.bytes, retention.bytes and file.delete.delay.ms"
            )));
        }
    }
}

/// Returns whether the log start offset of every partition has advanced.
async fn retention_started(client: &Client, topic: &str) -> Outcome<bool> {
    let topics = client.admin().describe_topics(&[topic.to_owned()]).await?;
    let partitions = topics.iter().flat_map(|topic| topic.partitions.keys());
    let wanted: Vec<_> = partitions.map(|index| (topic.to_owned(), index.0, OffsetSpec::Earliest)).collect();
    for (_, found) in client.admin().list_offsets(&wanted).await {
        if found?.offset.is_none_or(|offset| offset.0 == 0) {
            return Ok(false);
        }
    }
    Ok(true)
}
