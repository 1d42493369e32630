//! Runs a minikafka or Apache Kafka cluster whose third broker repeatedly catches up with the other two.
//!
//! Each catch-up starts with a reassignment that adds the follower to every partition, and ends with one that
//! removes it. The follower thus starts empty each time without a restart, which keeps Kafka's JVM warm.
//!
//! The follower fetches through a TCP proxy in front of each leader. The proxy adds the round-trip time. It
//! also holds back all fetches until the follower has created every replica, so that the partitions start
//! together.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Duration;

use minikafka_client::{
    BrokerId, Client, ConfigChange, ConfigResource, ErrorCode, FactorChange, NewTopic, PartitionIndex,
};
use minikafka_command::{Failure, Kind, Outcome, errln, explained};
use minikafka_node::Proxy;
use tokio::time::Instant;

use super::cell::{CatchUp, Cell, THREADS_KEY, Thread};
use super::threads::{fetcher_cpu, machine_cpu};
use crate::args::{Fetchers, System, borrow_keys};
use crate::cluster::{Overrides, wait_for};
use crate::load::{Amount, Load, RoundRobin, Values, send_all};
use crate::metrics::LatencyMs;
use crate::page_reserve::{PageReserve, load_into_page_cache};
use crate::system::{self, Running};
use crate::topic;

const FOLLOWER: i32 = 3;
const LEADERS: [i32; 2] = [1, 2];
/// The prefix of the topic names, and so of the partition directories.
const TOPIC: &str = "catch-up";
const RECORD_BYTES: usize = 1000;
/// Consecutive records per partition, which fill one batch.
const BATCH_RECORDS: u64 = 64;
/// A log whose first segment is smaller than this has only that segment, because segments roll at 1 GiB.
const UNROLLED_BYTES: u64 = 1000 << 20;
const SAMPLE_INTERVAL: Duration = Duration::from_millis(5);
/// The time for a follower to start its fetchers after it has created the logs.
const SETTLE: Duration = Duration::from_millis(100);
const TIMEOUT: Duration = Duration::from_secs(300);
/// The records per second and the duration of the steady-state measurement.
const STEADY_RATE: f64 = 2000.0;
const STEADY_TIME: Duration = Duration::from_secs(1);
/// The duration of unmeasured writes before that measurement, at the same rate. A new connection needs a few
/// round trips before it has several writes in flight at once.
const STEADY_LEAD_IN: Duration = Duration::from_millis(300);

/// A cluster under test. Brokers 1 and 2 lead the topic, and broker 3 is the follower.
pub(super) struct Subject {
    pub(super) system: System,
    running: Running,
    client: Client,
    /// The proxy in front of each leader's replication listener. It adds the same delay to either system.
    proxies: Vec<Proxy>,
    follower_listeners: Overrides,
    /// The static settings that the follower's current process was started with.
    follower_settings: Overrides,
    /// Whether the first leader has the first half of the partitions, instead of the even ones. Kafka's hash
    /// spreads consecutive partitions evenly over the fetcher threads.
    has_consecutive_partitions: bool,
    /// The partition count of the current topic, or 0 before the first topic is written.
    partitions: i32,
    /// Memory that is freed just ahead of the follower's growing logs, so that they never wait for new pages.
    reserve: PageReserve,
}

impl Subject {
    /// Starts the cluster and the leaders' proxies. The follower gets the settings of the `first` cell.
    pub(super) async fn start(system: System, args: &Fetchers, first: &Cell) -> Outcome<Subject> {
        let mut settings = vec![
            ("log.initial.task.delay.ms", "100".to_owned()),
            ("log.segment.delete.delay.ms", "100".to_owned()),
            // A follower may learn of its new replica before the leader does. Its first fetch then fails, and
            // must be retried quickly.
            ("replica.fetch.backoff.ms", "50".to_owned()),
        ];
        settings.retain(|(key, _)| args.node_config.iter().all(|(given, _)| given != key));
        settings.extend(borrow_keys(&args.node_config));

        let mut proxies = Vec::new();
        let mut follower_listeners = Vec::new();
        let follower_settings = first.static_settings(system);
        let (running, _) = Running::start_with(system, 1, &settings, &mut |id, port| {
            if id == FOLLOWER {
                follower_listeners = listeners(port, port + 1);
                return Ok([&follower_listeners[..], &follower_settings].concat());
            }
            let proxy = Proxy::to_port(port + 1).map_err(Failure::error)?;
            let overrides = listeners(port, proxy.address().port());
            proxies.push(proxy);
            Ok(overrides)
        })
        .await?;
        let client = system::client(running.bootstrap(), &[("linger.ms", "1"), ("batch.size", "65536")])?;
        system::wait_for_brokers(&client).await?;
        let reserve = PageReserve::new(args.topic_mb() * 1_000_000)?;
        let has_consecutive_partitions = args.kafka;
        Ok(Subject {
            system,
            running,
            client,
            proxies,
            follower_listeners,
            follower_settings,
            has_consecutive_partitions,
            partitions: 0,
            reserve,
        })
    }

    pub(super) fn pids(&self) -> Vec<u32> {
        self.running.pids()
    }

    /// If `outcome` is a failure, inspects the cluster and adds the likely cause to it.
    pub(super) async fn explained<T>(&self, outcome: Outcome<T>) -> Outcome<T> {
        explained(outcome, self.running.bootstrap()).await
    }

    /// Applies one combination of parameters, and returns whether the topic or the follower's process is new.
    pub(super) async fn configure(&mut self, cell: &Cell, topic_mb: u64) -> Outcome<bool> {
        let settings = cell.static_settings(self.system);
        let needs_restart = settings != self.follower_settings;
        let needs_topic = cell.partitions != self.partitions;
        if needs_restart {
            self.running.restart(FOLLOWER, &[&self.follower_listeners[..], &settings].concat()).await?;
            self.follower_settings = settings;
            wait_for("the follower to restart", async || Ok(self.configured_threads().await.is_ok())).await?;
            system::wait_for_brokers(&self.client).await?;
        }
        if needs_topic {
            errln!("writing {topic_mb} MB to {}", self.system.to_text());
            self.fill(cell.partitions, topic_mb).await?;
        }
        self.set_threads(cell.threads).await?;
        Ok(needs_restart || needs_topic)
    }

    /// Changes `num.replica.fetchers` on the running follower, and waits until it reports the new value.
    pub(super) async fn set_threads(&self, wanted: u16) -> Outcome {
        let mut threads = self.configured_threads().await?;
        while threads != wanted {
            // One change may at most halve or double a thread pool.
            threads = wanted.clamp(threads.div_ceil(2), threads * 2);
            let change = [(THREADS_KEY.to_owned(), ConfigChange::Set(threads.to_string()))];
            self.client
                .admin()
                .alter_configs(&ConfigResource::Broker(BrokerId(FOLLOWER)), &change, false)
                .await?;
            wait_for("the new thread count", async || Ok(self.configured_threads().await? == threads))
                .await?;
        }
        Ok(())
    }

    async fn configured_threads(&self) -> Outcome<u16> {
        let follower = ConfigResource::Broker(BrokerId(FOLLOWER));
        let keys = [THREADS_KEY.to_owned()];
        let entries = self.client.admin().describe_configs(&follower, Some(&keys)).await?;
        let threads = entries.first().and_then(|entry| entry.value.as_ref()?.parse().ok());
        threads.ok_or_else(|| Failure::error(format!("broker {FOLLOWER} does not report {THREADS_KEY}")))
    }

    fn topic(&self) -> String {
        format!("{TOPIC}-{}", self.partitions)
    }

    /// Returns the index in [`LEADERS`] of a partition's leader.
    fn leader_index(&self, partition: i32) -> usize {
        let is_second = if self.has_consecutive_partitions {
            partition >= self.partitions / 2
        } else {
            partition % 2 == 1
        };
        usize::from(is_second)
    }

    fn replicas(&self, partition: i32, follower: Option<i32>) -> impl Iterator<Item = i32> {
        std::iter::once(LEADERS[self.leader_index(partition)]).chain(follower)
    }

    /// Returns the directory of every partition on `broker`. With `None`, each is on the partition's leader.
    fn directories(&self, broker: Option<i32>) -> Outcome<Vec<PathBuf>> {
        let directory = |partition| {
            let data = self.running.log_dir(broker.unwrap_or(LEADERS[self.leader_index(partition)]))?;
            Ok(data.join(format!("{}-{partition}", self.topic())))
        };
        (0..self.partitions).map(directory).collect()
    }

    fn bytes_by_leader(&self, directories: &[PathBuf]) -> [u64; 2] {
        let mut bytes = [0, 0];
        for (partition, directory) in (0..).zip(directories) {
            bytes[self.leader_index(partition)] += log_bytes(directory);
        }
        bytes
    }

    async fn create(&self, name: &str, follower: Option<i32>) -> Outcome {
        let new = (0..self.partitions)
            .fold(NewTopic::new(name), |new, p| new.assign(p, self.replicas(p, follower)));
        for (_, created) in self.client.admin().create_topics(&[new], false).await? {
            created.map_err(|error| Failure::kafka(error.code, &error))?;
        }
        topic::wait_until_in_sync(&self.client, name).await
    }

    fn load(&self, name: &str, amount: Amount, records: u64) -> Load {
        let partitions = Some(RoundRobin { partitions: self.partitions, records });
        Load { partitions, ..Load::new(name, Values::filler(RECORD_BYTES), amount) }
    }

    /// Replaces the topic with a new one of this size, which only the leaders store.
    async fn fill(&mut self, partitions: i32, megabytes: u64) -> Outcome {
        if self.partitions > 0 {
            topic::remove(&self.client, &self.topic()).await?;
        }
        self.partitions = partitions;
        self.create(&self.topic(), None).await?;
        let amount = Amount::Records(megabytes * 1_000_000 / RECORD_BYTES as u64);
        send_all(&self.client.producer(), &self.load(&self.topic(), amount, BATCH_RECORDS)).await?;
        // Otherwise the kernel writes the leaders' logs to disk during a measurement.
        self.for_each_leader_segment(|file| file.sync_data().map_err(Failure::error))
    }

    fn for_each_leader_segment(&self, action: impl Fn(&File) -> Outcome) -> Outcome {
        for segment in self.directories(None)?.iter().flat_map(|directory| segments(directory)) {
            action(&File::open(segment).map_err(Failure::error)?)?;
        }
        Ok(())
    }

    /// Reassigns every partition to its leader and, if one is given, to `follower`.
    async fn reassign(&self, follower: Option<i32>) -> Outcome {
        let target =
            |p| ((self.topic(), PartitionIndex(p)), Some(self.replicas(p, follower).map(BrokerId).collect()));
        let targets: Vec<_> = (0..self.partitions).map(target).collect();
        for (_, result) in self.client.admin().alter_reassignments(&targets, FactorChange::Allow).await? {
            result.map_err(|error| Failure::kafka(error.code, &error))?;
        }
        Ok(())
    }

    /// Takes the follower out of every partition, and waits until it has deleted its replicas.
    async fn remove_follower(&self) -> Outcome {
        // Cancel first: Kafka never completes a reassignment that removes a replica which is still being
        // added.
        let cancel: Vec<_> =
            (0..self.partitions).map(|p| ((self.topic(), PartitionIndex(p)), None)).collect();
        for (_, result) in self.client.admin().alter_reassignments(&cancel, FactorChange::Allow).await? {
            if let Err(error) = result
                && error.code != ErrorCode::NoReassignmentInProgress
            {
                return Err(Failure::kafka(error.code, &error));
            }
        }
        self.reassign(None).await?;
        self.wait_until_follower_is_empty().await
    }

    async fn wait_until_follower_is_empty(&self) -> Outcome {
        let data = self.running.log_dir(FOLLOWER)?;
        wait_for("the follower to delete its replicas", async || {
            let mut entries = std::fs::read_dir(&data).map_err(Failure::error)?.flatten();
            Ok(!entries.any(|entry| entry.file_name().to_string_lossy().starts_with(TOPIC)))
        })
        .await
    }

    /// Lets the follower copy the topic while sampling its progress, and then empties the follower again.
    ///
    /// `rtt_ms` has the round-trip time to each leader. `time_limit` counts from the first copied byte.
    /// Without it, the follower copies the complete topic.
    pub(super) async fn catch_up(&self, rtt_ms: [u64; 2], time_limit: Option<Duration>) -> Outcome<CatchUp> {
        let total = self.bytes_by_leader(&self.directories(None)?);
        let logs = self.directories(Some(FOLLOWER))?;
        self.for_each_leader_segment(load_into_page_cache)?;
        self.reserve.refill()?;

        // The proxies hold the fetches until the follower has every partition, so that all start together.
        self.proxies.iter().for_each(Proxy::hold);
        self.reassign(Some(FOLLOWER)).await?;
        wait_for("the follower to fetch every partition", async || {
            let fetched: u64 = self.threads().await?.iter().map(|thread| thread.partitions).sum();
            // Kafka does not report its fetcher threads, so there the replicas' directories must suffice.
            let all_fetched = self.system == System::Kafka || fetched == logs.len() as u64;
            Ok(all_fetched && logs.iter().all(|log| log.exists()))
        })
        .await?;
        tokio::time::sleep(SETTLE).await;
        // Discard the delays that were measured before this catch-up.
        self.take_measured_rtt();

        let threads_before = self.threads().await?;
        let (busy_before, all_before) = machine_cpu();
        let started = Instant::now();
        // Setting the round-trip time also releases the fetches that the proxies hold.
        self.proxies.iter().zip(rtt_ms).for_each(|(proxy, rtt)| proxy.set_rtt(Duration::from_millis(rtt)));
        let mut samples = vec![(Duration::ZERO, [0, 0])];
        let mut copied = [0, 0];
        let mut first_byte = started;
        while copied != total && time_limit.is_none_or(|time_limit| first_byte.elapsed() < time_limit) {
            if started.elapsed() > TIMEOUT {
                let text = format!("the follower has not caught up after {TIMEOUT:?}");
                return Err(Failure::of(Kind::TimedOut, text));
            }
            self.reserve.release(copied.iter().sum())?;
            tokio::time::sleep(SAMPLE_INTERVAL).await;
            copied = self.bytes_by_leader(&logs);
            samples.push((started.elapsed(), copied));
            if copied == [0, 0] {
                first_byte = Instant::now();
            }
        }

        let (busy, all) = machine_cpu();
        let cpu_percent =
            100.0 * busy.saturating_sub(busy_before) as f64 / all.saturating_sub(all_before).max(1) as f64;
        let measured_rtt = self.take_measured_rtt();
        let mut threads = self.threads().await?;
        for thread in &mut threads {
            let before = threads_before.iter().find(|it| it.thread == thread.thread);
            let used = thread.cpu_seconds - before.map_or(0.0, |it| it.cpu_seconds);
            thread.busy_percent = (100.0 * used / started.elapsed().as_secs_f64()).round();
        }

        self.remove_follower().await?;
        // Refill the reserve at once. A virtual machine soon returns the pages of the deleted replicas to its
        // host, and they are slow to access after that.
        self.reserve.refill()?;
        Ok(CatchUp { samples, is_complete: copied == total, cpu_percent, measured_rtt, threads })
    }

    /// Returns the mean delay of the proxies since the last call.
    fn take_measured_rtt(&self) -> Duration {
        let delays = self.proxies.iter().filter_map(Proxy::take_measured_rtt);
        delays.sum::<Duration>() / self.proxies.len() as u32
    }

    /// Returns the fetcher threads that have partitions. Kafka does not report them.
    async fn threads(&self) -> Outcome<Vec<Thread>> {
        let Running::Ours(cluster) = &self.running else { return Ok(Vec::new()) };
        let fetchers = cluster.state(FOLLOWER).await?.fetchers;
        let cpu = fetcher_cpu(cluster.pid(FOLLOWER)?);
        let threads = fetchers.into_iter().filter(|fetcher| fetcher.partitions > 0).map(|fetcher| Thread {
            cpu_seconds: cpu.get(&fetcher.thread).copied().unwrap_or(0.0),
            thread: fetcher.thread,
            partitions: fetcher.partitions,
            busy_percent: 0.0,
        });
        Ok(threads.collect())
    }

    /// Measures write latency with the follower in sync, under the delays of the last catch-up.
    pub(super) async fn steady_latency(&self) -> Outcome<LatencyMs> {
        let name = format!("{TOPIC}-steady-{}", rand::random::<u32>());
        self.create(&name, Some(FOLLOWER)).await?;
        let producer = self.client.producer();
        send_all(&producer, &self.load(&name, Amount::Records(self.partitions as u64), 1)).await?;
        let load =
            Load { rate: Some(STEADY_RATE), ..self.load(&name, Amount::For(STEADY_TIME), BATCH_RECORDS) };
        send_all(&producer, &Load { amount: Amount::For(STEADY_LEAD_IN), ..load.clone() }).await?;
        let results = send_all(&producer, &load).await?;
        topic::remove(&self.client, &name).await?;
        self.wait_until_follower_is_empty().await?;
        Ok(LatencyMs::from(&results.latencies))
    }
}

/// Gives a broker a replication listener next to its client port, which followers reach at `advertised`.
fn listeners(port: u16, advertised: u16) -> Overrides {
    let both =
        |replication: u16| format!("PLAINTEXT://127.0.0.1:{port},REPLICATION://127.0.0.1:{replication}");
    let protocols = "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,REPLICATION:PLAINTEXT";
    vec![
        ("listeners", both(port + 1)),
        ("advertised.listeners", both(advertised)),
        ("listener.security.protocol.map", protocols.to_owned()),
        ("inter.broker.listener.name", "REPLICATION".to_owned()),
        // The client still refreshes the metadata of deleted topics, which must not create them again.
        ("auto.create.topics.enable", "false".to_owned()),
    ]
}

fn segments(directory: &Path) -> impl Iterator<Item = PathBuf> {
    let files = std::fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path());
    files.filter(|path| path.extension().is_some_and(|extension| extension == "log"))
}

/// Returns the size of a log. This runs for every partition in every sample, and takes CPU time from the
/// brokers, so it lists the directory only if the log may have several segments.
fn log_bytes(directory: &Path) -> u64 {
    let size = |path: PathBuf| path.metadata().map_or(0, |metadata| metadata.len());
    let first = size(directory.join("00000000000000000000.log"));
    if first < UNROLLED_BYTES { first } else { segments(directory).map(size).sum() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_segment_and_no_index_is_counted() {
        let log = tempfile::tempdir().unwrap();
        let write = |name: &str, bytes| File::create(log.path().join(name)).unwrap().set_len(bytes).unwrap();
        write("00000000000000000000.index", 100);
        write("00000000000000000000.log", 5);
        assert_eq!(log_bytes(log.path()), 5);
        write("00000000000000000000.log", 1 << 30);
        write("00000000000001000000.log", 7);
        assert_eq!(log_bytes(log.path()), (1 << 30) + 7);
    }
}
