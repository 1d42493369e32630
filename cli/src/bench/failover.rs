//! `minikafka bench failover`: how long writes stand still when a node goes.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use minikafka_client::{Client, NewTopic, Producer, Record};
use minikafka_model::{ErrorCode, PartitionIndex};
use rustix::process::Signal;
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::args::{Event, Failover};
use super::figures::median;
use super::lab::{self, Lab};
use super::{machine, topic};
use crate::failure::{Failure, Kind, Outcome, answer};

const TOPIC: &str = "failover";
/// One partition for each broker to lead.
const PARTITIONS: i32 = 3;
/// Between the answer to one write and the next write of a partition.
const PACE: Duration = Duration::from_millis(1);
/// Writes of each partition that are seen to succeed after the event before a trial is over.
const WRITES_AFTER: u64 = 3;
const LOOK_EVERY: Duration = Duration::from_millis(2);
/// Longest wait for one trial to come to its end.
const PATIENCE: Duration = Duration::from_secs(120);

/// Starts a cluster and measures.
pub(super) fn failover(asked: &Failover) -> Outcome {
    let watch = machine::Watch::begin();
    lab::run(async {
        let mut lab = Lab::start(3, &asked.cluster_settings()).await?;
        let measured = measure(asked, &mut lab).await;
        drop(lab);
        let results = measured?;
        if asked.json {
            let report = json!({"schema": 1, "bench": "failover", "machine": machine::describe(watch), "results": results});
            return answer(&report.to_string());
        }
        Ok(())
    })
}

async fn measure(asked: &Failover, lab: &mut Lab) -> Outcome<Vec<Value>> {
    let mut builder = Client::builder().bootstrap(&lab.bootstrap);
    for (key, value) in [("linger.ms", "0"), ("delivery.timeout.ms", "60000")] {
        builder = builder.set(key, value).map_err(Failure::usage)?;
    }
    for (key, value) in &asked.set {
        builder = builder.set(key, value).map_err(Failure::usage)?;
    }
    let client = builder.build().map_err(Failure::usage)?;
    let spread = (0..PARTITIONS).map(|p| (p, (0..PARTITIONS).map(move |i| (p + i) % PARTITIONS + 1)));
    let new = spread
        .fold(NewTopic::new(TOPIC).config("min.insync.replicas", "2"), |new, (partition, replicas)| {
            new.assign(partition, replicas)
        });
    for (_, made) in client.admin().create_topics(&[new], false).await? {
        made.map_err(|error| Failure::kafka(error.code, &error))?;
    }
    topic::settle(&client, TOPIC).await?;
    let pulse = Pulse::start(&client);
    let mut results = Vec::new();
    for event in &asked.events {
        let mut trials = Vec::new();
        for number in 1..=asked.trials {
            let trial = one_trial(lab, &client, &pulse, *event, number).await?;
            eprintln!("{}, {number} of {}: {trial}", event.in_words(), asked.trials);
            trials.push(trial);
        }
        let result = summary(*event, &trials);
        if !asked.json {
            answer(&in_words(*event, &result))?;
        }
        results.push(result);
    }
    let lost = pulse.end().await;
    match lost {
        None => Ok(results),
        Some(error) => Err(error),
    }
}

/// Writes one record after the other to each partition and remembers when the last one was acknowledged.
struct Pulse {
    beats: Vec<Arc<Mutex<Beat>>>,
    tasks: JoinSet<()>,
}

#[derive(Debug, Clone, Copy)]
struct Beat {
    last: Instant,
    longest: Duration,
    count: u64,
    failed: u64,
}

impl Pulse {
    fn start(client: &Client) -> Pulse {
        let producer = client.producer();
        let mut tasks = JoinSet::new();
        let beats = (0..PARTITIONS).map(|partition| {
            let beat = Arc::new(Mutex::new(Beat {
                last: Instant::now(),
                longest: Duration::ZERO,
                count: 0,
                failed: 0,
            }));
            tasks.spawn(write_on(producer.clone(), partition, Arc::clone(&beat)));
            beat
        });
        Pulse { beats: beats.collect(), tasks }
    }

    fn each(&self) -> impl Iterator<Item = std::sync::MutexGuard<'_, Beat>> {
        self.beats.iter().map(|beat| beat.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// From now on the longest pause is looked for anew. The one that is going on counts from now.
    fn begin(&self) {
        self.each().for_each(|mut beat| {
            *beat = Beat { last: Instant::now(), longest: Duration::ZERO, count: 0, ..*beat }
        });
    }

    /// Waits until every partition was written to so many times, counted from now.
    async fn goes_on(&self, writes: u64) -> Outcome {
        let from: Vec<u64> = self.each().map(|beat| beat.count).collect();
        let begun = Instant::now();
        while self.each().zip(&from).any(|(beat, from)| beat.count < from + writes) {
            if begun.elapsed() > PATIENCE {
                return Err(Failure::of(Kind::TimedOut, "a partition takes no writes any more"));
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
        Ok(())
    }

    /// The longest pause of any partition since the beginning.
    fn longest(&self) -> Duration {
        self.each().map(|beat| beat.longest).max().unwrap_or_default()
    }

    async fn end(mut self) -> Option<Failure> {
        self.tasks.shutdown().await;
        let failed: u64 = self.each().map(|beat| beat.failed).sum();
        (failed > 0).then(|| Failure::error(format!("{failed} writes failed for good")))
    }
}

async fn write_on(producer: Producer, partition: i32, beat: Arc<Mutex<Beat>>) {
    loop {
        let sent = producer.send(Record::to(TOPIC).partition(partition).value("beat")).await;
        let is_stored = match sent {
            Ok(delivery) => delivery.await.is_ok(),
            Err(_) => false,
        };
        {
            let mut beat = beat.lock().unwrap_or_else(PoisonError::into_inner);
            let now = Instant::now();
            if is_stored {
                let pause = now - beat.last;
                *beat = Beat { last: now, longest: beat.longest.max(pause), count: beat.count + 1, ..*beat };
            } else {
                beat.failed += 1;
            }
        }
        tokio::time::sleep(PACE).await;
    }
}

async fn one_trial(
    lab: &mut Lab,
    client: &Client,
    pulse: &Pulse,
    event: Event,
    number: u16,
) -> Outcome<Value> {
    pulse.goes_on(WRITES_AFTER).await?;
    let victim = match event {
        Event::Stop | Event::Kill => leader(client).await?,
        Event::KillController => lab.active_controller().await?,
    };
    pulse.begin();
    let trial = match event {
        Event::Stop | Event::Kill => {
            lab.signal(victim, if event == Event::Stop { Signal::TERM } else { Signal::KILL })?;
            lab.gone(victim).await?;
            pulse.goes_on(WRITES_AFTER).await?;
            json!({"without_writes_ms": millis(pulse.longest())})
        }
        Event::KillController => {
            lab.signal(victim, Signal::KILL)?;
            let answered = create(client, &format!("made-at-kill-{number}")).await?;
            pulse.goes_on(WRITES_AFTER).await?;
            json!({"topic_created_ms": millis(answered), "without_writes_ms": millis(pulse.longest())})
        }
    };
    lab.gone(victim).await?;
    lab.restart(victim, &[]).await?;
    topic::settle(client, TOPIC).await?;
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

/// How long it takes until a topic is there, asked for from now on as often as it needs.
async fn create(client: &Client, name: &str) -> Outcome<Duration> {
    let begun = Instant::now();
    while begun.elapsed() < PATIENCE {
        let new = NewTopic::new(name).partitions(1).replication_factor(3);
        match client.admin().create_topics(&[new], false).await {
            Ok(made) => match made.into_iter().next() {
                Some((_, Ok(_))) => return Ok(begun.elapsed()),
                Some((_, Err(error))) if error.code == ErrorCode::TopicAlreadyExists => {
                    return Ok(begun.elapsed());
                }
                _ => {}
            },
            Err(error) if error.is_retriable() => {}
            Err(error) => return Err(error.into()),
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
    Err(Failure::of(Kind::TimedOut, "no topic could be made after the active controller was killed"))
}

/// The distribution of every figure of the trials.
fn summary(event: Event, trials: &[Value]) -> Value {
    let mut fields = serde_json::Map::new();
    fields.insert("event".to_owned(), event.name().into());
    for name in trials.first().and_then(Value::as_object).into_iter().flat_map(serde_json::Map::keys) {
        let mut values: Vec<f64> = trials.iter().filter_map(|trial| trial[name].as_f64()).collect();
        values.sort_by(f64::total_cmp);
        let part = |part: f64| {
            let rank = (values.len() as f64 * part).ceil() as usize;
            values.get(rank.max(1) - 1)
        };
        let told = json!({
            "trials": values.len(), "median": median(&values), "p90": part(0.9), "p99": part(0.99),
            "min": values.first(), "max": values.last(), "values": values,
        });
        fields.insert(name.clone(), told);
    }
    Value::Object(fields)
}

fn in_words(event: Event, result: &Value) -> String {
    let of = |name: &str| {
        let number = |which: &str| result[name][which].as_f64().unwrap_or(0.0);
        format!(
            "median {:.0}, p90 {:.0}, p99 {:.0}, most {:.0}",
            number("median"),
            number("p90"),
            number("p99"),
            number("max")
        )
    };
    let mut text =
        format!("{}: ms without an acknowledged write: {}", event.in_words(), of("without_writes_ms"));
    if event == Event::KillController {
        text.push_str(&format!(
            "; ms until a topic asked for at the kill is made: {}",
            of("topic_created_ms")
        ));
    }
    text
}
