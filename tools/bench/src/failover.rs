//! `minikafka bench failover`: measures how long writes stall when a node stops or crashes.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use minikafka_client::{Client, NewTopic, Producer, Record};
use minikafka_cluster::Signal;
use minikafka_command::{Failure, Kind, Outcome, errln, explained, print_line};
use minikafka_model::{ErrorCode, PartitionIndex};
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::args::{Event, Failover, borrow_keys};
use crate::cluster::{self, BenchCluster};
use crate::machine::Machine;
use crate::paired::median;
use crate::table::{Entry, Table};
use crate::{machine, topic};

const TOPIC: &str = "failover";
/// One partition for each broker to lead.
const PARTITIONS: i32 = 3;
/// The pause between an acknowledgement and the partition's next write.
const WRITE_INTERVAL: Duration = Duration::from_millis(1);
/// A trial ends after this many successful writes per partition.
const WRITES_AFTER: u64 = 3;
const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// The timeout of each step of a trial.
const TIMEOUT: Duration = Duration::from_secs(120);

#[derive(Serialize, Deserialize)]
pub(crate) struct Results {
    schema: u8,
    bench: String,
    machine: Machine,
    #[serde(default)]
    command: String,
    #[serde(default)]
    node_config: Vec<(String, String)>,
    results: Vec<EventResult>,
}

#[derive(Serialize, Deserialize)]
struct EventResult {
    event: String,
    without_writes_ms: Distribution,
    #[serde(skip_serializing_if = "Option::is_none")]
    topic_created_ms: Option<Distribution>,
}

#[derive(Serialize, Deserialize)]
struct Distribution {
    trials: usize,
    median: f64,
    p90: f64,
    p99: f64,
    min: f64,
    max: f64,
    values: Vec<f64>,
}

#[derive(Serialize)]
struct Trial {
    #[serde(skip_serializing_if = "Option::is_none")]
    topic_created_ms: Option<f64>,
    without_writes_ms: f64,
}

pub(crate) fn failover(args: &Failover) -> Outcome {
    let watch = machine::CpuBaseline::begin();
    cluster::run(async {
        let mut cluster =
            BenchCluster::start(3, &borrow_keys(&args.node_config), &mut |_, _| Ok(Vec::new())).await?;
        let measured = measure(args, &mut cluster).await;
        let measured = explained(measured, &cluster.bootstrap).await;
        drop(cluster);
        let results = measured?;
        if args.json {
            let report = Results {
                schema: 1,
                bench: "failover".to_owned(),
                machine: machine::describe(watch),
                command: machine::command_line(),
                node_config: args.node_config.clone(),
                results,
            };
            return print_line(&serde_json::to_string(&report).map_err(Failure::error)?);
        }
        Ok(())
    })
}

async fn measure(args: &Failover, cluster: &mut BenchCluster) -> Outcome<Vec<EventResult>> {
    let mut builder = Client::builder().bootstrap(&cluster.bootstrap);
    for (key, value) in [("linger.ms", "0"), ("delivery.timeout.ms", "60000")] {
        builder = builder.set(key, value).map_err(Failure::usage)?;
    }
    for (key, value) in &args.set {
        builder = builder.set(key, value).map_err(Failure::usage)?;
    }
    let client = builder.build().map_err(Failure::usage)?;
    let spread = (0..PARTITIONS).map(|p| (p, (0..PARTITIONS).map(move |i| (p + i) % PARTITIONS + 1)));
    let new = spread
        .fold(NewTopic::new(TOPIC).config("min.insync.replicas", "2"), |new, (partition, replicas)| {
            new.assign(partition, replicas)
        });
    for (_, created) in client.admin().create_topics(&[new], false).await? {
        created.map_err(|error| Failure::kafka(error.code, &error))?;
    }
    topic::wait_until_in_sync(&client, TOPIC).await?;
    let writers = Writers::start(&client);
    let mut results = Vec::new();
    for event in &args.events {
        let mut trials = Vec::new();
        for number in 1..=args.trials {
            let trial = one_trial(cluster, &client, &writers, *event, number).await?;
            let figures = serde_json::to_string(&trial).map_err(Failure::error)?;
            errln!("{}, {number} of {}: {figures}", event.to_text(), args.trials);
            trials.push(trial);
        }
        let result = summary(*event, &trials);
        if !args.json {
            print_line(&to_text(*event, &result))?;
        }
        results.push(result);
    }
    let lost = writers.end().await;
    match lost {
        None => Ok(results),
        Some(error) => Err(error),
    }
}

/// Writes one record at a time to each partition and tracks the gaps between acknowledgements.
struct Writers {
    partitions: Vec<Arc<Mutex<WriteStats>>>,
    tasks: JoinSet<()>,
}

#[derive(Debug, Clone, Copy)]
struct WriteStats {
    last: Instant,
    longest: Duration,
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

    fn each(&self) -> impl Iterator<Item = std::sync::MutexGuard<'_, WriteStats>> {
        self.partitions.iter().map(|stats| stats.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Resets the longest gap. The current gap is measured from now.
    fn begin(&self) {
        self.each().for_each(|mut stats| {
            *stats = WriteStats { last: Instant::now(), longest: Duration::ZERO, count: 0, ..*stats }
        });
    }

    /// Waits for `writes` further acknowledgements on every partition.
    async fn wait_for_writes(&self, writes: u64) -> Outcome {
        let from: Vec<u64> = self.each().map(|stats| stats.count).collect();
        let started = Instant::now();
        while self.each().zip(&from).any(|(stats, from)| stats.count < from + writes) {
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
        self.each().map(|stats| stats.longest).max().unwrap_or_default()
    }

    async fn end(mut self) -> Option<Failure> {
        self.tasks.shutdown().await;
        let failed: u64 = self.each().map(|stats| stats.failed).sum();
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

async fn one_trial(
    cluster: &mut BenchCluster,
    client: &Client,
    writers: &Writers,
    event: Event,
    number: u16,
) -> Outcome<Trial> {
    writers.wait_for_writes(WRITES_AFTER).await?;
    let victim = match event {
        Event::Stop | Event::Kill => leader(client).await?,
        Event::KillController => cluster.active_controller().await?,
    };
    writers.begin();
    let trial = match event {
        Event::Stop | Event::Kill => {
            cluster.signal(victim, if event == Event::Stop { Signal::TERM } else { Signal::KILL })?;
            cluster.wait_for_exit(victim).await?;
            writers.wait_for_writes(WRITES_AFTER).await?;
            Trial { topic_created_ms: None, without_writes_ms: millis(writers.longest()) }
        }
        Event::KillController => {
            cluster.signal(victim, Signal::KILL)?;
            let elapsed = create(client, &format!("made-at-kill-{number}")).await?;
            writers.wait_for_writes(WRITES_AFTER).await?;
            Trial { topic_created_ms: Some(millis(elapsed)), without_writes_ms: millis(writers.longest()) }
        }
    };
    cluster.wait_for_exit(victim).await?;
    cluster.restart(victim, &[]).await?;
    topic::wait_until_in_sync(client, TOPIC).await?;
    Ok(trial)
}

fn millis(time: Duration) -> f64 {
    (time.as_secs_f64() * 1e5).round() / 100.0
}

async fn leader(client: &Client) -> Outcome<i32> {
    let topics = client.admin().describe_topics(&[TOPIC.to_owned()]).await?;
    let leader = topics.first().and_then(|topic| topic.partitions.get(&PartitionIndex::ZERO)?.leader);
    leader.map(|id| id.0).ok_or_else(|| Failure::error("partition 0 has no leader"))
}

/// Creates a topic, with retries, and returns the elapsed time.
async fn create(client: &Client, name: &str) -> Outcome<Duration> {
    let started = Instant::now();
    while started.elapsed() < TIMEOUT {
        let new = NewTopic::new(name).partitions(1).replication_factor(3);
        match client.admin().create_topics(&[new], false).await {
            Ok(created) => match created.into_iter().next() {
                Some((_, Ok(_))) => return Ok(started.elapsed()),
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

/// Computes the distribution of each metric over the trials.
fn summary(event: Event, trials: &[Trial]) -> EventResult {
    let created: Option<Vec<f64>> = trials.iter().map(|trial| trial.topic_created_ms).collect();
    EventResult {
        event: event.name().to_owned(),
        without_writes_ms: Distribution::of(trials.iter().map(|trial| trial.without_writes_ms).collect()),
        topic_created_ms: created.map(Distribution::of),
    }
}

impl Distribution {
    fn of(mut values: Vec<f64>) -> Distribution {
        values.sort_by(f64::total_cmp);
        let quantile = |part: f64| {
            let rank = (values.len() as f64 * part).ceil() as usize;
            values.get(rank.max(1) - 1).copied().unwrap_or_default()
        };
        Distribution {
            trials: values.len(),
            median: median(&values),
            p90: quantile(0.9),
            p99: quantile(0.99),
            min: quantile(0.0),
            max: quantile(1.0),
            values,
        }
    }

    fn text(&self) -> String {
        let Distribution { median, p90, p99, max, .. } = self;
        format!("median {median:.0}, p90 {p90:.0}, p99 {p99:.0}, max {max:.0}")
    }
}

fn to_text(event: Event, result: &EventResult) -> String {
    let mut text =
        format!("{}: ms without an acknowledged write: {}", event.to_text(), result.without_writes_ms.text());
    if let Some(times) = &result.topic_created_ms {
        text.push_str(&format!("; ms to create a topic after the kill: {}", times.text()));
    }
    text
}

/// One section for the results of several commands.
pub(crate) fn markdown(all: &[Results]) -> String {
    let mut rows = Vec::new();
    for Results { node_config, results, .. } in all {
        let configs: String = node_config.iter().map(|(key, value)| format!(", `{key}={value}`")).collect();
        for result in results {
            let gap = ("longest gap between writes", &result.without_writes_ms);
            let creation = result.topic_created_ms.as_ref().map(|times| ("time to create a topic", times));
            for (name, times) in std::iter::once(gap).chain(creation) {
                let mut row =
                    vec![Entry::Name(format!("{}{configs}", result.event)), Entry::Name(name.to_owned())];
                let figures = [times.trials as f64, times.median, times.p90, times.max];
                row.extend(figures.map(|it| Entry::figure(Some(it), 0)));
                rows.push(row);
            }
        }
    }
    let header = vec!["event", "metric", "trials", "median ms", "p90 ms", "max ms"];
    format!(
        "## Failover\n\n\
         A leader or the active controller fails while three partitions receive single records with \
         acks=all.\n\n{}",
        Table { header, rows }.markdown()
    )
}
