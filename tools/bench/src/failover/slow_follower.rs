//! Measures the latency of writes while a follower is frozen, or *stutters*: it stops for 400 ms each second.
//!
//! Writes follow a fixed schedule, and each is timed from when it was due. A writer that waited for every
//! response would count a stall of ten seconds as one slow write.

use std::time::Duration;

use futures::future::try_join_all;
use minikafka_client::{NewTopic, Producer, Record};
use minikafka_cluster::Signal;
use minikafka_command::{Failure, Outcome, errln, print_line};
use minikafka_model::config::keys::topic::MINIKAFKA_REPLICA_STRAGGLER_MS;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::results::{Distribution, EventResult, Trial, millis};
use crate::args::{Event, Failover, System, borrow_keys};
use crate::system::{Running, wait_for_brokers};
use crate::topic;

/// The id of the broker that is disturbed.
const FOLLOWER: i32 = 3;
const WRITE_INTERVAL: Duration = Duration::from_millis(10);
/// The number of writes in a trial. They take 14 s, from a second before the fault until a second after it.
const WRITES: u32 = 1400;
const FAULT_SECONDS: u64 = 12;
/// For how much of each second a stuttering follower stops.
const STUTTER: Duration = Duration::from_millis(400);
const WARM_UP_WRITES: u32 = 300;

/// Starts a cluster of `system`, and measures each follower fault with each value of `--straggler-ms`.
pub(super) async fn measure(args: &Failover, system: System) -> Outcome<Vec<EventResult>> {
    let (cluster, _) = Running::start(system, &borrow_keys(&args.node_config)).await?;
    let settings: Vec<Option<u16>> = if system == System::Kafka || args.straggler_ms.is_empty() {
        vec![None]
    } else {
        args.straggler_ms.iter().copied().map(Some).collect()
    };

    let mut results = Vec::new();
    for event in args.events.iter().copied().filter(|event| event.delays_follower()) {
        let mut rounds = Vec::new();
        for number in 1..=args.trials {
            errln!("{} on {}, {number} of {}", event.to_text(), system.name(), args.trials);
            rounds.push(one_round(args, &cluster, event, &settings).await?);
        }

        for (index, straggler_ms) in settings.iter().enumerate() {
            let trials: Vec<Trial> = rounds.iter().map(|round| round[index].clone()).collect();
            let mut result = EventResult::of(event, &trials);
            result.system = Some(system.name().to_owned());
            result.straggler_ms = *straggler_ms;
            if !args.json {
                print_line(&result.to_text(event))?;
            }
            results.push(result);
        }
    }
    Ok(results)
}

/// Runs one trial for each value of `minikafka.replica.straggler.ms` in `settings`, where `None` leaves the
/// config unset. The trials run at once and see the same fault, but each has its own topic and connection.
async fn one_round(
    args: &Failover,
    cluster: &Running,
    event: Event,
    settings: &[Option<u16>],
) -> Outcome<Vec<Trial>> {
    let writers =
        try_join_all(settings.iter().map(|setting| Writer::prepare(args, cluster, *setting))).await?;

    let start = Instant::now();
    let trials = try_join_all(writers.iter().map(|writer| writer.run(start)));
    let (trials, ()) = tokio::try_join!(trials, disturb_follower(cluster, event, start))?;
    Ok(trials)
}

/// Stops and continues the follower's process: once a second for a stutter, or once in all for a freeze.
async fn disturb_follower(cluster: &Running, event: Event, start: Instant) -> Outcome {
    let (stops, length) = if event == Event::StutterFollower {
        (FAULT_SECONDS, STUTTER)
    } else {
        (1, Duration::from_secs(FAULT_SECONDS))
    };
    for second in 1..=stops {
        sleep_until(start + Duration::from_secs(second)).await;
        cluster.signal(FOLLOWER, Signal::STOP)?;
        sleep(length).await;
        cluster.signal(FOLLOWER, Signal::CONT)?;
    }
    Ok(())
}

/// The producer of one trial, with its topic of one partition.
struct Writer {
    producer: Producer,
    topic: String,
}

impl Writer {
    /// Creates a topic and warms up its producer.
    ///
    /// A leader with `minikafka.replica.straggler.ms` removes a slow follower from the ISR, and remembers
    /// that it was slow. Each trial gets a new topic, so that an earlier trial cannot affect it.
    async fn prepare(args: &Failover, cluster: &Running, straggler_ms: Option<u16>) -> Outcome<Writer> {
        let client = super::client(args, cluster.bootstrap())?;
        wait_for_brokers(&client).await?;

        let name = format!("failover-{}", rand::random::<u64>());
        let mut new = NewTopic::new(&name).config("min.insync.replicas", "2").assign(0, [1, 2, FOLLOWER]);
        if let Some(ms) = straggler_ms {
            new.configs.extend([(MINIKAFKA_REPLICA_STRAGGLER_MS.name().to_owned(), ms.to_string())]);
        }
        for (_, created) in client.admin().create_topics(&[new], false).await? {
            created.map_err(|error| Failure::kafka(error.code, &error))?;
        }

        let writer = Writer { producer: client.producer(), topic: name };
        for _ in 0..WARM_UP_WRITES {
            writer.producer.send(writer.record()).await?.await?;
        }
        topic::wait_until_in_sync(&client, &writer.topic).await?;
        Ok(writer)
    }

    fn record(&self) -> Record {
        Record::to(self.topic.as_str()).partition(0).value("beat")
    }

    /// Sends [`WRITES`] records on a fixed schedule from `start`, and measures their latencies.
    async fn run(&self, start: Instant) -> Outcome<Trial> {
        let mut deliveries = JoinSet::new();
        for number in 0..WRITES {
            let due = start + WRITE_INTERVAL * number;
            sleep_until(due).await;
            let delivery = self.producer.send(self.record()).await?;
            deliveries.spawn(async move { delivery.await.map(|_| due..Instant::now()) });
        }

        // Each write is the time range from when it was due until it was acknowledged.
        let mut writes = deliveries.join_all().await.into_iter().collect::<Result<Vec<_>, _>>()?;
        writes.sort_by_key(|write| write.end);
        let longest_gap = writes.windows(2).map(|pair| pair[1].end - pair[0].end).max();
        let latency = Distribution::of(writes.iter().map(|write| millis(write.end - write.start)).collect());
        Ok(Trial {
            topic_created_ms: None,
            without_writes_ms: millis(longest_gap.unwrap_or_default()),
            write_p99_ms: Some(latency.p99),
            longest_write_ms: Some(latency.max),
        })
    }
}
