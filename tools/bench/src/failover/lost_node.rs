//! Measures the gap between writes when a leader or the active controller stops or crashes.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use minikafka_client::{Client, NewTopic, Producer, Record};
use minikafka_cluster::Signal;
use minikafka_command::{Failure, Kind, Outcome, errln, print_line};
use minikafka_model::{ErrorCode, PartitionIndex};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::results::{EventResult, Trial, millis};
use crate::args::{Event, Failover};
use crate::cluster::BenchCluster;
use crate::topic;

const TOPIC: &str = "failover";
/// One partition for each broker to lead.
const PARTITIONS: i32 = 3;
/// The pause between an acknowledgement and the partition's next write.
const WRITE_INTERVAL: Duration = Duration::from_millis(1);
/// A trial waits for this many successful writes per partition, both before the event and after it.
const WRITES_TO_AWAIT: u64 = 3;
const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// The timeout of each step of a trial.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Creates the topic, and runs `--trials` trials of each event that ends a node's process.
pub(super) async fn measure(args: &Failover, cluster: &mut BenchCluster) -> Outcome<Vec<EventResult>> {
    let client = super::client(args, &cluster.bootstrap)?;
    let mut new = NewTopic::new(TOPIC).config("min.insync.replicas", "2");
    for partition in 0..PARTITIONS {
        // The replicas are [1, 2, 3], [2, 3, 1] and [3, 1, 2].
        let replicas = (0..PARTITIONS).map(move |rank| (partition + rank) % PARTITIONS + 1);
        new = new.assign(partition, replicas);
    }
    for (_, created) in client.admin().create_topics(&[new], false).await? {
        created.map_err(|error| Failure::kafka(error.code, &error))?;
    }
    topic::wait_until_in_sync(&client, TOPIC).await?;

    let writers = Writers::start(&client);
    let mut results = Vec::new();
    for event in args.events.iter().filter(|event| !event.delays_follower()) {
        let mut trials = Vec::new();
        for number in 1..=args.trials {
            let trial = one_trial(cluster, &client, &writers, *event, number).await?;
            let figures = serde_json::to_string(&trial).map_err(Failure::error)?;
            errln!("{}, {number} of {}: {figures}", event.to_text(), args.trials);
            trials.push(trial);
        }

        let result = EventResult::of(*event, &trials);
        if !args.json {
            print_line(&result.to_text(*event))?;
        }
        results.push(result);
    }

    let failed_writes = writers.stop().await;
    match failed_writes {
        None => Ok(results),
        Some(error) => Err(error),
    }
}

/// Writes one record at a time to each partition and tracks the gaps between acknowledgements.
struct Writers {
    partitions: Vec<Arc<Mutex<WriteStats>>>,
    tasks: JoinSet<()>,
}

/// The progress of one partition's writer. A reset by [`Writers::reset`] keeps only `failed`.
#[derive(Debug, Clone, Copy)]
struct WriteStats {
    /// The time of the last acknowledgement, or of the reset.
    last: Instant,
    /// The longest gap between acknowledgements.
    longest: Duration,
    /// The number of acknowledged writes.
    count: u64,
    failed: u64,
}

impl Writers {
    fn start(client: &Client) -> Writers {
        let producer = client.producer();
        let mut tasks = JoinSet::new();
        let partitions = (0..PARTITIONS).map(|partition| {
            let stats = Arc::new(Mutex::new(WriteStats {
                last: Instant::now(),
                longest: Duration::ZERO,
                count: 0,
                failed: 0,
            }));
            tasks.spawn(write_loop(producer.clone(), partition, Arc::clone(&stats)));
            stats
        });
        Writers { partitions: partitions.collect(), tasks }
    }

    fn lock_each(&self) -> impl Iterator<Item = std::sync::MutexGuard<'_, WriteStats>> {
        self.partitions.iter().map(|stats| stats.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Resets the longest gap and the count of writes. The current gap is measured from now.
    fn reset(&self) {
        self.lock_each().for_each(|mut stats| {
            *stats = WriteStats { last: Instant::now(), longest: Duration::ZERO, count: 0, ..*stats }
        });
    }

    /// Waits for `writes` further acknowledgements on every partition.
    async fn wait_for_writes(&self, writes: u64) -> Outcome {
        let from: Vec<u64> = self.lock_each().map(|stats| stats.count).collect();
        let started = Instant::now();
        while self.lock_each().zip(&from).any(|(stats, from)| stats.count < from + writes) {
            if started.elapsed() > TIMEOUT {
                return Err(Failure::of(
                    Kind::TimedOut,
                    "timed out waiting for a partition to accept writes",
                ));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Returns the longest gap on any partition since the last reset.
    fn longest(&self) -> Duration {
        self.lock_each().map(|stats| stats.longest).max().unwrap_or_default()
    }

    /// Stops the writers. Returns a failure if any write has failed.
    async fn stop(mut self) -> Option<Failure> {
        self.tasks.shutdown().await;
        let failed: u64 = self.lock_each().map(|stats| stats.failed).sum();
        (failed > 0).then(|| Failure::error(format!("{failed} writes failed permanently")))
    }
}

async fn write_loop(producer: Producer, partition: i32, stats: Arc<Mutex<WriteStats>>) {
    loop {
        let sent = producer.send(Record::to(TOPIC).partition(partition).value("beat")).await;
        let is_stored = match sent {
            Ok(delivery) => delivery.await.is_ok(),
            Err(_) => false,
        };
        {
            let mut stats = stats.lock().unwrap_or_else(PoisonError::into_inner);
            let now = Instant::now();
            if is_stored {
                let pause = now - stats.last;
                *stats = WriteStats {
                    last: now,
                    longest: stats.longest.max(pause),
                    count: stats.count + 1,
                    ..*stats
                };
            } else {
                stats.failed += 1;
            }
        }
        tokio::time::sleep(WRITE_INTERVAL).await;
    }
}

/// Stops or kills one node, measures the longest gap between writes, and then restores the cluster.
async fn one_trial(
    cluster: &mut BenchCluster,
    client: &Client,
    writers: &Writers,
    event: Event,
    number: u16,
) -> Outcome<Trial> {
    writers.wait_for_writes(WRITES_TO_AWAIT).await?;
    let is_controller = event == Event::KillController;
    let victim = if is_controller { cluster.active_controller().await? } else { leader(client).await? };

    let mut trial = Trial::default();
    writers.reset();
    cluster.signal(victim, if event == Event::Stop { Signal::TERM } else { Signal::KILL })?;
    if is_controller {
        trial.topic_created_ms =
            Some(millis(time_topic_creation(client, &format!("made-at-kill-{number}")).await?));
    } else {
        cluster.wait_for_exit(victim).await?;
    }
    writers.wait_for_writes(WRITES_TO_AWAIT).await?;
    trial.without_writes_ms = millis(writers.longest());

    cluster.wait_for_exit(victim).await?;
    cluster.restart(victim, &[]).await?;
    topic::wait_until_in_sync(client, TOPIC).await?;
    Ok(trial)
}

/// Returns the id of the leader of partition 0.
async fn leader(client: &Client) -> Outcome<i32> {
    let topics = client.admin().describe_topics([TOPIC]).await?;
    let leader = topics.first().and_then(|topic| topic.partitions.get(&PartitionIndex::ZERO)?.leader);
    leader.map(|id| id.0).ok_or_else(|| Failure::error("partition 0 has no leader"))
}

/// Creates a topic, with retries, and returns the elapsed time.
async fn time_topic_creation(client: &Client, name: &str) -> Outcome<Duration> {
    let started = Instant::now();
    while started.elapsed() < TIMEOUT {
        let new = NewTopic::new(name).partitions(1).replication_factor(3);
        match client.admin().create_topics(&[new], false).await {
            Ok(created) => match created.into_iter().next() {
                Some((_, Ok(_))) => return Ok(started.elapsed()),
                // An earlier attempt has created the topic, but its response was lost.
                Some((_, Err(error))) if error.code == ErrorCode::TopicAlreadyExists => {
                    return Ok(started.elapsed());
                }
                _ => {}
            },
            Err(error) if error.is_retriable() => {}
            Err(error) => return Err(error.into()),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Err(Failure::of(Kind::TimedOut, "timed out creating a topic after the active controller was killed"))
}
