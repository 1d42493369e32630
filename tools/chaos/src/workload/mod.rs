//! The clients that run during the faults: producers, consumers and admin operations.
//!
//! Four groups (eager, cooperative, KIP-848 and share) read the topic `archive` as members come and go.

mod consumer;
mod context;
mod group;
mod newcomers;
mod operator;
mod producer;
mod read_committed;
mod share;
mod transactions;

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use minikafka_client::{Admin, Client};
use minikafka_cluster::Cluster;
use minikafka_history::TransactionId;
use parking_lot::Mutex;
use tokio::task::JoinSet;

use self::context::TopicContext;
pub(crate) use self::newcomers::Newcomers;
pub(crate) use self::operator::accepted;
use self::read_committed::CommittedReader;
use self::transactions::Transactor;
use crate::error::Error;
use crate::fault::AdminOperation;
use crate::options::Options;
use crate::recorder::{Partition, Recorder};
use crate::topics::{ARCHIVE, TRANSACTIONAL, TopicSpec};

/// The base settings of all clients. They retry quickly and practically forever, so only
/// `Options::recovery_timeout` decides when they are stuck.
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

/// Owns the clients of a run, and its queue of admin operations.
pub(crate) struct Workload<'a> {
    pub(crate) options: &'a Options,
    cluster: &'a Cluster,
    recorder: Arc<Mutex<Recorder>>,
    /// Set by [`Self::drain`], after which producers send no more records.
    draining: Arc<AtomicBool>,
    /// The clients, by topic.
    tasks: Mutex<BTreeMap<String, Tasks>>,
    /// The queue of admin operations. An operation stays at the front until it has succeeded.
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

    /// Queues an operation for [`Self::administer`].
    pub(crate) fn submit(&self, operation: AdminOperation) {
        self.operations.lock().push_back(operation);
    }

    /// Lets the producers finish their pending writes and exit.
    pub(crate) fn drain(&self) {
        self.draining.store(true, Ordering::Relaxed);
    }

    /// Describes an unfinished admin operation or, after [`Self::drain`], an unfinished producer. It also
    /// records the client tasks that have panicked.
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

    /// Adds some partitions of a topic to the recorder, and returns the context for their clients.
    fn register(&self, spec: TopicSpec, indexes: Range<i32>) -> TopicContext {
        let partitions = &mut self.recorder.lock().partitions;
        let first = partitions.len();
        for index in indexes.clone() {
            let mut partition = Partition::new(&spec, index);
            if !self.options.acks_all {
                (0..spec.producers).for_each(|id| partition.history.allow_duplicates(id));
            }
            partitions.push(partition);
        }
        TopicContext {
            spec,
            recorder: self.recorder.clone(),
            indexes,
            slots: first..partitions.len(),
            draining: self.draining.clone(),
            unclean_elections: self.options.unclean_elections,
        }
    }

    /// Starts the clients of some partitions. `archive` also gets `consumer::reread` and the groups.
    fn start_clients(&self, topic: &TopicContext) -> Result<(), Error> {
        // The total rate is divided among all pairs of a producer and a partition of the initial topics.
        let streams = TopicSpec::initial().map(|spec| spec.assignment.len() * usize::from(spec.producers));
        let rate = f64::from(self.options.rate) / streams.iter().sum::<usize>() as f64;
        let (acks, idempotence) = if self.options.acks_all { ("all", "true") } else { ("1", "false") };

        let mut all = self.tasks.lock();
        let tasks = all.entry(topic.spec.name.clone()).or_default();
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
            if self.options.groups {
                self.start_groups(tasks)?;
            }
        }
        Ok(())
    }

    /// Starts the members of the consumer groups and of the share group.
    fn start_groups(&self, tasks: &mut Tasks) -> Result<(), Error> {
        for (name, protocol) in group::GROUPS {
            let context = group::GroupContext::register(self.recorder.clone(), name);
            let settings = [&group::SETTINGS[..], &[("group.id", name), protocol]].concat();
            for _ in 0..group::MEMBERS {
                tasks.consumers.spawn(context.clone().run(self.client(&settings)?));
            }
        }

        let clients = (0..share::MEMBERS).map(|_| self.client(&share::SETTINGS)).collect::<Result<_, _>>()?;
        tasks.consumers.spawn(share::ShareContext::register(self.recorder.clone()).run(clients));
        Ok(())
    }

    /// Starts the transactional producers, and the `read_committed` consumers of their topics.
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
            let recorder = self.recorder.clone();
            let draining = self.draining.clone();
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

    /// Reads the transactional topic a last time, which completes the history of transactions. The
    /// transactional producers must have exited.
    pub(crate) async fn check_transactions(&self, admin: &Admin) -> Result<(), Error> {
        let reader = self.committed_reader()?;
        let timeout = self.options.recovery_timeout;
        // One timeout for open transactions to end, and one for the read.
        let read = Box::pin(reader.final_read(admin, Instant::now() + timeout));
        tokio::time::timeout(timeout * 2, read).await.map_err(|_| {
            let reason = format!("topic {TRANSACTIONAL} or its group offsets cannot be read");
            Error::NotRecovered { timeout, reason }
        })
    }
}
