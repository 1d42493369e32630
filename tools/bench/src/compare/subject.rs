//! Starts the cluster of one system for `bench compare`, and runs single workloads on it.
//!
//! That cluster, which is either minikafka's or Apache Kafka's, is the *subject* of the measurement.

use std::time::Duration;

use futures::StreamExt;
use minikafka_client::{Client, Producer, Record, Start};
use minikafka_command::{Failure, Kind, Outcome, explained};
use minikafka_node::Clock;
use tokio::time::Instant;

use super::java;
use super::reads::{self, Backlog, PARTITIONS, READ_TIMEOUT};
use super::results::Startup;
use super::storage::records_per_batch;
use super::tls::Tls;
use super::workload::{Mode, RECORDS_PER_64K_BATCH, SINGLE, TOP_RATE, Workload};
use crate::args::{Compare, System, TopicShape, borrow_keys};
use crate::brokers::BrokerProcesses;
use crate::latency::Latencies;
use crate::load::{Amount, Load, RoundRobin, send_all};
use crate::metrics::{LatencyMs, Metrics};
use crate::paired::Summary;
use crate::produce::one_run;
use crate::system::{Running, client, first_write};
use crate::{consume, topic};

const TOPIC: &str = "load";
/// The most that a partition retains beyond one segment.
const RETENTION_BYTES: u64 = 64 << 20;
/// Node settings for both systems, which make retention fast enough to bound the data within a run.
const NODE_SETTINGS: [(&str, &str); 3] = [
    ("log.initial.task.delay.ms", "500"),
    ("log.retention.check.interval.ms", "500"),
    ("log.segment.delete.delay.ms", "500"),
];
/// The wait before idle memory is measured.
const IDLE: Duration = Duration::from_secs(3);
/// Unmeasured writes before each run, which open the connections and obtain a producer id.
const LEAD_IN: Duration = Duration::from_millis(100);
/// The limit on unacknowledged records during [`LEAD_IN`], unless the workload has a limit of its own.
const LEAD_IN_WINDOW: u16 = 1024;
/// The default of `buffer.memory`.
const BUFFER_MEMORY: usize = 32 << 20;
/// The time from one write to the next during a cold read.
const WRITE_INTERVAL: Duration = Duration::from_millis(5);

/// A running cluster of one system. All workloads use the same cluster, one after another.
pub(super) struct Subject {
    pub(super) system: System,
    pub(super) startup: Startup,
    running: Running,
    tls: Tls,
    backlog: Backlog,
    /// How many producers write at full speed, unless the workload names their number.
    producers: u16,
}

impl Subject {
    /// Starts the cluster, measures its start-up and idle memory, and creates the topic for writes.
    pub(super) async fn start(system: System, args: &Compare) -> Outcome<Subject> {
        let tls = if args.tls { Tls::generate().map_err(Failure::error)? } else { Tls::default() };
        let mut settings = [tls.nodes.clone(), borrow_keys(&args.node_config)].concat();
        for (key, value) in NODE_SETTINGS {
            let is_overridden = settings.iter().any(|(known, _)| *known == key);
            if !is_overridden {
                settings.push((key, value.to_owned()));
            }
        }

        let (running, started) = Running::start(system, &settings).await?;
        let client = client(running.bootstrap(), &tls.client(TOP_RATE.client))?;
        let prepare = async {
            let first_write_s = first_write(&client, started).await?.as_secs_f64();
            tokio::time::sleep(IDLE.min(args.duration)).await;
            let idle_broker_mb = BrokerProcesses::of(&client).await?.resident_mb();
            create_staggered(&client, args.segment_mib << 20).await?;
            Ok(Startup {
                first_write_s: Summary::of(&[first_write_s]),
                idle_broker_mb: Summary::of(idle_broker_mb.as_slice()),
            })
        };
        let startup = explained(prepare.await, running.bootstrap()).await?;

        let backlog = Backlog { records: args.volume * 1_000_000 / TOP_RATE.record_bytes as u64 };
        Ok(Subject { system, startup, running, tls, backlog, producers: args.producers })
    }

    fn client(&self, workload: &Workload) -> Outcome<Client> {
        client(self.running.bootstrap(), &self.tls.client(workload.client))
    }

    /// Writes the data that a workload reads.
    pub(super) async fn set_up(&self, workload: &Workload) -> Outcome {
        match workload.mode {
            Mode::Backlog | Mode::ColdRead => self.backlog.write(&self.client(workload)?, workload).await,
            Mode::Tail(readers) => reads::create_followed(&self.client(workload)?, workload, readers).await,
            _ => Ok(()),
        }
    }

    pub(super) async fn tear_down(&self, workload: &Workload) -> Outcome {
        if workload.reads() {
            topic::remove(&self.client(workload)?, workload.id).await?;
        }
        Ok(())
    }

    /// Runs a workload once. The caller replaces [`Mode::HalfRate`] by the rate that it stands for.
    pub(super) async fn run(&self, workload: &Workload, time: Duration) -> Outcome<Metrics> {
        let client = self.client(workload)?;
        let bootstrap = self.running.bootstrap();
        let load = Load::new(TOPIC, workload.values(), Amount::For(time));

        let started = Clock::new().wall();
        let measured = match workload.mode {
            Mode::Producers(count) => self.write(workload, count, &load).await,
            Mode::FullSpeed | Mode::HalfRate => self.write(workload, self.producers, &load).await,
            Mode::OneAtATime => self.write(workload, 1, &Load { window: Some(1), ..load }).await,
            Mode::Paced(rate) => self.write(workload, 1, &Load { rate: Some(rate), ..load }).await,
            Mode::JavaProducer => java::produce(&client, bootstrap, &self.tls, TOPIC, workload, time).await,
            Mode::Backlog => self.backlog.read(&client, workload.id, time).await,
            Mode::ColdRead => self.write_beside_cold_read(workload, time).await,
            Mode::Tail(readers) => reads::follow(&client, workload, readers, time).await,
            Mode::EndToEnd => self.end_to_end(&client, workload, time).await,
        };
        let mut metrics = explained(measured, bootstrap).await?;

        // The size of the batches is read from one partition's log on broker 1.
        let partition = self.running.log_dir(1)?.join(format!("{TOPIC}-0"));
        if !workload.reads()
            && let Some(records) = records_per_batch(&partition, started)
        {
            metrics.set_records_per_batch(records);
        }
        Ok(metrics)
    }

    /// Writes with `count` producers, which have their own connections and share the default buffer memory.
    async fn write(&self, workload: &Workload, count: u16, load: &Load) -> Outcome<Metrics> {
        // A run lasts until the buffers are empty. Without batching, Kafka would take many seconds to drain
        // the default buffer memory, so such a workload gets an eighth of it.
        let is_unbatched = workload.client.contains(&("batch.size", "1"));
        let memory = if is_unbatched { BUFFER_MEMORY / 8 } else { BUFFER_MEMORY };
        let memory = (memory / usize::from(count)).to_string();
        let settings = [workload.client, &[("buffer.memory", &memory)]].concat();
        let client = client(self.running.bootstrap(), &self.tls.client(&settings))?;
        let producers: Vec<Producer> = (0..count).map(|_| client.producer()).collect();

        let window = load.window.or(Some(LEAD_IN_WINDOW));
        let lead_in = Load { amount: Amount::For(LEAD_IN), window, ..load.clone() };
        one_run(&client, &producers, &lead_in, None).await?;

        one_run(&client, &producers, load, None).await
    }

    /// Writes single records while a consumer reads the backlog from the disk. Returns the latency of the
    /// writes and the rate of the read.
    async fn write_beside_cold_read(&self, workload: &Workload, time: Duration) -> Outcome<Metrics> {
        let producer = self.client(&SINGLE)?.producer();
        let record = Record::to(TOPIC).value(vec![b'x'; workload.record_bytes]);
        let write = async |number: u64| {
            producer.send(record.clone().partition((number % PARTITIONS as u64) as i32)).await?.await?;
            Outcome::Ok(())
        };

        // One unmeasured write to each partition opens the connections.
        for number in 0..PARTITIONS as u64 {
            write(number).await?;
        }

        let reader = reads::ReaderThread::start()?;
        let client = reader.enter(|| self.client(workload))?;
        let mut latencies = Latencies::default();
        let mut total = Metrics::new(0, 0, Duration::ZERO);
        while total.seconds < time.as_secs_f64() {
            for broker in 1..=3 {
                reads::evict(&self.running.log_dir(broker)?, workload.id)?;
            }

            let pass = reader.spawn(self.backlog.read_once(client.clone(), workload.id));
            // Pause between writes. Back to back, most writes would happen while the read leaves the brokers
            // idle, because writes complete fastest then. That would hide the effect of the read.
            while !pass.is_finished() {
                let sent = Instant::now();
                write(latencies.count()).await?;
                latencies.add(sent.elapsed());
                tokio::time::sleep_until(sent + WRITE_INTERVAL).await;
            }
            total = total.followed_by(&pass.await.map_err(Failure::error)??);
        }
        Ok(Metrics { latency_ms: Some(LatencyMs::from(&latencies)), ..total })
    }

    /// Sends one record at a time, and measures how long each takes to reach a consumer.
    async fn end_to_end(&self, client: &Client, workload: &Workload, time: Duration) -> Outcome<Metrics> {
        let producer = client.producer();
        let reader = self.client(workload)?;
        let record = Record::to(TOPIC).partition(0).value(vec![b'x'; workload.record_bytes]);

        // Once the consumer has read this unmeasured record, it waits at the end of the log.
        let first = producer.send(record.clone()).await?.await?.offset;
        let first = first.ok_or_else(|| Failure::error("the broker returned no offset"))?;
        let mut consumer = reader.consumer().assign(TOPIC, 0, Start::At(first)).start();
        consume::read(&mut consumer, 1, READ_TIMEOUT).await?;

        let mut latencies = Latencies::default();
        let started = Instant::now();
        while started.elapsed() < time {
            let sent = Instant::now();
            let delivery = producer.send(record.clone()).await?;
            let received = tokio::time::timeout(READ_TIMEOUT, consumer.next()).await.ok().flatten();
            latencies.add(sent.elapsed());

            // If the write has failed, its error says more than the consumer's timeout.
            delivery.await?;
            let Some(received) = received else {
                return Err(Failure::of(Kind::TimedOut, "a stored record did not reach the consumer"));
            };
            received?;
        }

        let records = latencies.count();
        let metrics = Metrics::new(records, records * workload.record_bytes as u64, started.elapsed());
        Ok(Metrics { latency_ms: Some(LatencyMs::from(&latencies)), ..metrics })
    }
}

/// Creates the topic for writes, and fills it up to its retention limit. Each partition ends at a different
/// position in its segment, so that the partitions roll at different times.
///
/// Otherwise all partitions would roll together, and retention would free their page cache in one burst. A
/// virtual machine returns free memory to its host within seconds, after which it is slow to access. The
/// faster system would reuse that memory in time and the slower one would not, which would exaggerate the
/// difference between them.
async fn create_staggered(client: &Client, segment_bytes: u64) -> Outcome {
    let retained = segment_bytes.min(RETENTION_BYTES);
    let segment = segment_bytes.to_string();
    let retention = retained.to_string();
    let configs =
        [("segment.bytes", &*segment), ("retention.bytes", &*retention), ("file.delete.delay.ms", "0")];
    topic::create_if_missing(client, TOPIC, &TopicShape::default(), &configs).await?;

    // Round n writes a sixth of a segment to each of the first n partitions, so partition 0 gets five sixths
    // and partition 5 none. The last round instead adds the retained size to all six.
    let producer = client.producer();
    for partitions in 1..=PARTITIONS {
        let is_last_round = partitions == PARTITIONS;
        let bytes_each = if is_last_round { retained } else { segment_bytes / PARTITIONS as u64 };
        let records = bytes_each * partitions as u64 / TOP_RATE.record_bytes as u64;
        let load = Load {
            partitions: Some(RoundRobin { partitions, records: RECORDS_PER_64K_BATCH }),
            ..Load::new(TOPIC, TOP_RATE.values(), Amount::Records(records))
        };
        send_all(&producer, &load).await?;
    }
    Ok(())
}
