//! The clients that run during the faults: producers, consumers and admin operations.

mod consumer;
mod context;
mod group;
mod producer;
mod read_committed;
mod transactions;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use minikafka_client::{Admin, BrokerError, BrokerId, Client, ErrorCode, PartitionIndex};
use minikafka_cluster::Cluster;
use minikafka_history::TransactionId;
use parking_lot::Mutex;
use tokio::task::JoinSet;

use self::context::TopicContext;
use self::read_committed::CommittedReader;
use self::transactions::Transactor;
use crate::error::Error;
use crate::options::Options;
use crate::recorder::{Partition, Recorder};
use crate::schedule::AdminOperation;
use crate::topics::{ARCHIVE, MOVING, TRANSACTIONAL, TopicSpec};

const ADMIN_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Clients retry quickly and practically forever. The recovery timeout decides when they are stuck.
const CLIENT_SETTINGS: [(&str, &str); 10] = [
    ("allow.auto.create.topics", "false"),
    ("auto.offset.reset", "none"),
    ("default.api.timeout.ms", "3000"),
    ("delivery.timeout.ms", "86400000"),
    ("max.block.ms", "86400000"),
    ("max.partition.fetch.bytes", "131072"),
    ("reconnect.backoff.max.ms", "200"),
    ("request.timeout.ms", "5000"),
    ("retry.backoff.max.ms", "200"),
    ("retry.backoff.ms", "100"),
];

/// The clients of one topic. Dropping this aborts them.
#[derive(Default)]
struct Tasks {
    producers: JoinSet<()>,
    consumers: JoinSet<()>,
}

pub(crate) struct Workload<'a> {
    options: &'a Options,
    cluster: &'a Cluster,
    recorder: Arc<Mutex<Recorder>>,
    draining: Arc<AtomicBool>,
    tasks: Mutex<BTreeMap<String, Tasks>>,
    /// An operation stays at the front until it has succeeded.
    operations: Mutex<VecDeque<AdminOperation>>,
    last_admin_error: Mutex<String>,
}

impl<'a> Workload<'a> {
    pub(crate) fn new(options: &'a Options, cluster: &'a Cluster, recorder: Arc<Mutex<Recorder>>) -> Self {
        Self {
            options,
            cluster,
            recorder,
            draining: Arc::default(),
            tasks: Mutex::default(),
            operations: Mutex::new([AdminOperation::CreateTopics].into()),
            last_admin_error: Mutex::new("none".to_owned()),
        }
    }

    /// Creates a client with its own connections and metadata.
    pub(crate) fn client(&self, settings: &[(&str, &str)]) -> Result<Client, Error> {
        let mut builder = Client::builder().bootstrap(self.cluster.bootstrap()).client_id("minikafka-chaos");
        for (key, value) in self.cluster.client_settings() {
            builder = builder.set(key, value)?;
        }
        for (key, value) in CLIENT_SETTINGS.iter().chain(settings) {
            builder = builder.set(key, value)?;
        }
        Ok(builder.build()?)
    }

    pub(crate) fn submit(&self, operation: AdminOperation) {
        self.operations.lock().push_back(operation);
    }

    /// Lets the producers finish their pending writes and exit.
    pub(crate) fn drain(&self) {
        self.draining.store(true, Ordering::Relaxed);
    }

    /// Describes an unfinished admin operation or, after [`Self::drain`], an unfinished producer.
    pub(crate) fn unfinished(&self) -> Option<String> {
        if let Some(operation) = self.operations.lock().front() {
            return Some(format!("{operation:?} is pending; last error: {}", self.last_admin_error.lock()));
        }
        for (topic, Tasks { producers, consumers }) in self.tasks.lock().iter_mut() {
            while let Some(result) = producers.try_join_next().or_else(|| consumers.try_join_next()) {
                if let Err(panic) = result {
                    self.recorder.lock().verdict.fatal_client_errors.add(1, panic);
                }
            }
            if self.draining.load(Ordering::Relaxed) && !producers.is_empty() {
                return Some(format!("writes to {topic} are not acknowledged"));
            }
        }
        None
    }

    /// Performs the submitted operations in order. Returns only on an error.
    pub(crate) async fn administer(&self) -> Result<(), Error> {
        let admin = self.client(&[])?.admin();
        let mut generation = 0;
        loop {
            let Some(operation) = self.operations.lock().front().cloned() else {
                tokio::time::sleep(ADMIN_POLL_INTERVAL).await;
                continue;
            };
            match operation {
                AdminOperation::CreateTopics => {
                    for spec in TopicSpec::initial() {
                        self.create(&admin, spec).await?;
                    }
                    if self.options.transactions {
                        self.create(&admin, TopicSpec::transactional()).await?;
                        self.start_transactions()?;
                    }
                }
                AdminOperation::Reassign(replicas) => {
                    let replicas = replicas.into_iter().map(BrokerId).collect();
                    let request = [((MOVING.to_owned(), PartitionIndex(0)), Some(replicas))];
                    self.retry(None, async || admin.alter_reassignments(&request).await).await;
                    self.recorder.lock().verdict.reassignments += 1;
                }
                AdminOperation::ReplaceTopic => {
                    self.delete(&admin, TopicSpec::temporary(generation).name).await;
                    generation += 1;
                    self.create(&admin, TopicSpec::temporary(generation)).await?;
                }
            }
            self.operations.lock().pop_front();
        }
    }

    async fn create(&self, admin: &Admin, spec: TopicSpec) -> Result<(), Error> {
        let request = [spec.request()];
        self.retry(Some(ErrorCode::TopicAlreadyExists), async || admin.create_topics(&request, false).await)
            .await;
        if spec.producers > 0 {
            self.start_clients(self.register(spec))?;
        }
        Ok(())
    }

    fn register(&self, spec: TopicSpec) -> TopicContext {
        let partitions = &mut self.recorder.lock().partitions;
        let first = partitions.len();
        for index in 0..spec.assignment.len() {
            let mut partition = Partition::new(&spec, index as i32);
            if !self.options.acks_all {
                (0..spec.producers).for_each(|id| partition.history.allow_duplicates(id));
            }
            partitions.push(partition);
        }
        TopicContext {
            spec,
            recorder: self.recorder.clone(),
            slots: first..partitions.len(),
            draining: self.draining.clone(),
            unclean_elections: self.options.unclean_elections,
        }
    }

    fn start_clients(&self, topic: TopicContext) -> Result<(), Error> {
        let streams = TopicSpec::initial().map(|spec| spec.assignment.len() * usize::from(spec.producers));
        let rate = f64::from(self.options.rate) / streams.iter().sum::<usize>() as f64;
        let (acks, idempotence) = if self.options.acks_all { ("all", "true") } else { ("1", "false") };
        let mut tasks = Tasks::default();
        for id in 0..topic.spec.producers {
            let codec = if id == 0 { "none" } else { "snappy" };
            let client = self.client(&[
                ("acks", acks),
                ("enable.idempotence", idempotence),
                ("compression.type", codec),
            ])?;
            tasks.producers.spawn(producer::run(topic.clone(), client, id, rate));
        }
        tasks.consumers.spawn(consumer::tail(topic.clone(), self.client(&[])?));
        if topic.spec.name == ARCHIVE {
            tasks.consumers.spawn(consumer::reread(topic.clone(), self.client(&[])?));
        }
        if topic.spec.name == ARCHIVE && self.options.groups {
            for (name, protocol) in group::GROUPS {
                let context = group::GroupContext::register(self.recorder.clone(), name);
                let settings = [&group::SETTINGS[..], &[("group.id", name), protocol]].concat();
                for _ in 0..group::MEMBERS {
                    tasks.consumers.spawn(context.clone().run(self.client(&settings)?));
                }
            }
        }
        self.tasks.lock().insert(topic.spec.name, tasks);
        Ok(())
    }

    fn start_transactions(&self) -> Result<(), Error> {
        self.recorder.lock().verdict.transactions.get_or_insert_default();
        let mut tasks = Tasks::default();
        for (producer, version) in (0..).zip(transactions::VERSIONS) {
            let client = self.client(&[
                ("transactional.id", &format!("chaos-{producer}")),
                ("transaction.timeout.ms", transactions::TIMEOUT_MS),
                ("max.transaction.version", version),
                ("linger.ms", "0"),
            ])?;
            let (recorder, draining) = (self.recorder.clone(), self.draining.clone());
            let current = TransactionId { producer, number: 0 };
            tasks.producers.spawn(Transactor { client, recorder, draining, current }.run());
        }
        tasks.consumers.spawn(self.committed_reader()?.run());
        self.tasks.lock().insert(TRANSACTIONAL.to_owned(), tasks);
        Ok(())
    }

    fn committed_reader(&self) -> Result<CommittedReader, Error> {
        let client = self.client(&[("isolation.level", "read_committed")])?;
        Ok(CommittedReader { client, recorder: self.recorder.clone() })
    }

    /// Completes the history of transactions. Their producers must have exited.
    pub(crate) async fn check_transactions(&self, admin: &Admin) -> Result<(), Error> {
        let (reader, timeout) = (self.committed_reader()?, self.options.recovery_timeout);
        // One timeout for open transactions to end, and one for the read.
        let read = Box::pin(reader.final_read(admin, Instant::now() + timeout));
        tokio::time::timeout(timeout * 2, read).await.map_err(|_| {
            let reason = format!("topic {TRANSACTIONAL} or its group offsets cannot be read");
            Error::NotRecovered { timeout, reason }
        })
    }

    /// Deletes a topic while its clients still run.
    async fn delete(&self, admin: &Admin, name: String) {
        self.recorder
            .lock()
            .live_partitions()
            .for_each(|partition| partition.deleted = partition.topic == name);
        let request = std::slice::from_ref(&name);
        self.retry(Some(ErrorCode::UnknownTopicOrPartition), async || admin.delete_topics(request).await)
            .await;
        self.tasks.lock().remove(&name);
        self.recorder.lock().verdict.topics_deleted += 1;
    }

    /// Repeats a request until it succeeds, or fails with `already_done` because an earlier attempt did.
    async fn retry<K, T>(
        &self,
        already_done: Option<ErrorCode>,
        request: impl AsyncFn() -> Result<Vec<(K, Result<T, BrokerError>)>, minikafka_client::Error>,
    ) {
        loop {
            let response =
                request().await.map(|results| results.into_iter().find_map(|(_, result)| result.err()));
            *self.last_admin_error.lock() = match response {
                Ok(Some(error)) if Some(error.code) != already_done => error.to_string(),
                Ok(_) => return,
                Err(error) => error.to_string(),
            };
            tokio::time::sleep(ADMIN_POLL_INTERVAL).await;
        }
    }
}
