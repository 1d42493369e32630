//! `minikafka bench transactions`: measures small transactions on minikafka and Apache Kafka.

use std::time::{Duration, Instant};

use futures::StreamExt;
use futures::future::try_join_all;
use minikafka_client::{
    Client, GroupMetadata, Offset, OffsetSpec, Record, Start, TransactionError, TransactionalProducer,
};
use minikafka_command::{Failure, Outcome, errln, explained, print_line};

use crate::args::{System, TopicShape, Transactions};
use crate::side_by_side::{Metric, Results};
use crate::system::{self, Running};
use crate::{cluster, kafka, machine, paired, table, topic};

const TOPIC: &str = "transactions";
const PARTITIONS: i32 = 6;
const VALUE: &[u8] = &[b'x'; 100];
const READ_TIMEOUT: Duration = Duration::from_secs(60);
/// A shorter backoff for Kafka, which by default delays a write by 20 ms if the previous transaction is still
/// completing.
const KAFKA_BACKOFF: (&str, &str) = ("add.partitions.to.txn.retry.backoff.ms", "2");

#[derive(Clone, Copy)]
struct Workload {
    producers: u16,
    /// The records in a transaction. Each goes to a different partition.
    records: i32,
    /// Whether each transaction also commits a consumer offset.
    with_offset: bool,
}

impl Workload {
    fn name(self) -> String {
        let plural = |count: i32| if count == 1 { "" } else { "s" };
        let Workload { producers, records, with_offset } = self;
        format!(
            "transactions per second: {producers} producer{}, {records} record{}{}",
            plural(producers.into()),
            plural(records),
            if with_offset { " and an offset" } else { "" }
        )
    }
}

pub(crate) fn transactions(args: &Transactions) -> Outcome {
    let baseline = machine::CpuBaseline::begin();
    let metrics = cluster::run(Box::pin(measure(args)))?;
    let results = Results {
        schema: 1,
        bench: "transactions".to_owned(),
        machine: machine::describe(baseline),
        kafka_version: kafka::VERSION.to_owned(),
        command: machine::command_line(),
        metrics,
    };
    print_line(&if args.json {
        serde_json::to_string(&results).map_err(Failure::error)?
    } else {
        results.table().text()
    })
}

pub(crate) fn markdown(results: &Results) -> String {
    let (key, value) = KAFKA_BACKOFF;
    format!(
        "## Transactions\n\n{}\n\
         Each producer commits one transaction after another with KIP-890. Records have {} bytes and three\n\
         replicas, and are read back with `read_committed` after each run. Kafka has\n\
         `{key}={value}`, so that it does not wait 20 ms between transactions.\n",
        results.table().markdown(),
        VALUE.len()
    )
}

/// Starts and warms up a cluster of each system, and then measures three workloads on them in turns.
async fn measure(args: &Transactions) -> Outcome<Vec<Metric>> {
    let full = Workload { producers: args.producers, records: 3, with_offset: true };
    let small = Workload { records: 1, with_offset: false, ..full };
    let workloads = [full, small, Workload { producers: 1, ..small }];

    let mut subjects = Vec::new();
    for system in [System::Minikafka, System::Kafka].into_iter().filter(|it| args.systems.contains(it)) {
        errln!("starting {}", system.to_text());
        let running = start(system).await?;
        let warmup = if system == System::Kafka { args.warmup } else { args.duration / 2 };
        for workload in workloads.repeat(2) {
            // Each of the three workloads runs twice, so each run gets a sixth of the warm-up time.
            errln!("  warming up, {}: {:.0}", workload.name(), run(&running, workload, warmup / 6).await?);
        }
        subjects.push((system, running));
    }

    let mut metrics = Vec::new();
    for workload in workloads.into_iter().rev() {
        let run_once = async |(_, running): &(System, Running)| run(running, workload, args.duration).await;
        let runs = paired::alternate(&subjects, args.repeat.into(), run_once).await?;
        let mut metric = Metric::rate(&workload.name());
        for ((system, _), rates) in subjects.iter().zip(runs) {
            rates.into_iter().for_each(|rate| metric.add(*system, rate));
        }
        errln!("{}", table::texts(&metric.row()).join("  "));
        metrics.push(metric);
    }
    Ok(metrics)
}

async fn start(system: System) -> Outcome<Running> {
    let mut settings = vec![("min.insync.replicas", "2".to_owned())];
    if system == System::Kafka {
        settings.push((KAFKA_BACKOFF.0, KAFKA_BACKOFF.1.to_owned()));
    }
    let (running, started) = Running::start_with(system, 1, &settings, &mut |_, _| Ok(Vec::new())).await?;
    let client = system::client(running.bootstrap(), &[])?;
    system::first_write(&client, started).await?;
    let shape = TopicShape { partitions: PARTITIONS, ..TopicShape::default() };
    topic::create_if_missing(&client, TOPIC, &shape, &[]).await?;
    Ok(running)
}

/// Runs a workload for `duration`, checks that its records are visible, and returns the commits per second.
async fn run(running: &Running, workload: Workload, duration: Duration) -> Outcome<f64> {
    let bootstrap = running.bootstrap();
    let measure = async {
        let starts = topic::offsets(&system::client(bootstrap, &[])?, TOPIC, OffsetSpec::Latest).await?;
        let connect = |index| Committer::connect(bootstrap, workload, index);
        let mut committers = try_join_all((0..workload.producers).map(connect)).await?;
        let total = |committers: &[Committer]| committers.iter().map(|it| it.commits).sum::<i64>();

        let before = total(&committers);
        let started = Instant::now();
        try_join_all(committers.iter_mut().map(async |committer| {
            loop {
                committer.commit().await.map_err(Failure::error)?;
                if started.elapsed() >= duration {
                    return Outcome::Ok(());
                }
            }
        }))
        .await?;
        let rate = (total(&committers) - before) as f64 / started.elapsed().as_secs_f64();

        let reader = system::client(bootstrap, &[("isolation.level", "read_committed")])?;
        read_back(&reader, &starts, total(&committers) * i64::from(workload.records)).await?;
        Ok(rate)
    };
    explained(Box::pin(measure).await, bootstrap).await
}

/// Fails unless `records` records can be read from the offsets in `starts`, which has one for each partition.
async fn read_back(client: &Client, starts: &[i64], records: i64) -> Outcome {
    let mut consumer = client.consumer().start();
    for (partition, start) in (0..).zip(starts) {
        consumer.positions().assign(TOPIC, partition, Start::At(Offset(*start)));
    }
    for read in 0..records {
        let next = tokio::time::timeout(READ_TIMEOUT, consumer.next()).await.ok().flatten();
        next.ok_or_else(|| {
            Failure::error(format!("only {read} of {records} committed records are visible"))
        })??;
    }
    Ok(())
}

/// A transactional producer that commits one transaction after another.
struct Committer {
    producer: TransactionalProducer,
    group: GroupMetadata,
    workload: Workload,
    first_partition: i32,
    commits: i64,
}

impl Committer {
    /// Creates a producer and commits once, so that all connections are open before the clock starts.
    async fn connect(bootstrap: &str, workload: Workload, index: u16) -> Outcome<Committer> {
        let id = format!("bench-{index}");
        let client = system::client(bootstrap, &[("transactional.id", &id), ("retry.backoff.ms", "10")])?;
        let producer = client.transactional_producer().await.map_err(Failure::error)?;
        let group = GroupMetadata::new(id);
        let mut committer =
            Committer { producer, group, workload, first_partition: index.into(), commits: 0 };
        committer.commit().await.map_err(Failure::error)?;
        Ok(committer)
    }

    async fn commit(&mut self) -> Result<(), TransactionError> {
        self.producer.begin()?;
        for index in 0..self.workload.records {
            let partition = (self.first_partition + index) % PARTITIONS;
            self.producer.send(Record::to(TOPIC).partition(partition).value(VALUE)).await?;
        }
        if self.workload.with_offset {
            let offsets = [((TOPIC.to_owned(), 0), Offset(self.commits).into())].into();
            self.producer.send_offsets(&offsets, &self.group).await?;
        }
        self.producer.commit().await?;
        self.commits += 1;
        Ok(())
    }
}
