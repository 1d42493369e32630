//! Checks that the cluster serves new clients during an everyday event, such as a restart or a sleep.
//!
//! Three steps start at the same time: creating a topic, writing a record to it in a transaction, and reading
//! that record in a new consumer group. Each step is retried until it succeeds.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::StreamExt;
use minikafka_client::{Client, ErrorCode, NewTopic, Record};
use parking_lot::Mutex;
use tokio::sync::SetOnce;

use super::{Workload, accepted, group};
use crate::error::Error;
use crate::health::Pending;

const RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// The new clients of one event, and their progress.
pub(crate) struct Newcomers<'a> {
    workload: &'a Workload<'a>,
    /// The topic's name, which is also the transactional id and the group id.
    name: String,
    topic_exists: SetOnce<()>,
    /// The steps that have not succeeded yet, each with its last error.
    waiting: Mutex<BTreeMap<Step, String>>,
}

/// A task of the new clients. Each depends on the one before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Step {
    Topic,
    Transaction,
    Group,
}

impl<'a> Newcomers<'a> {
    pub(crate) fn new(workload: &'a Workload<'a>, name: String) -> Self {
        let mut steps = vec![Step::Topic, Step::Transaction];
        if workload.options.groups {
            steps.push(Step::Group);
        }
        let waiting = steps.into_iter().map(|step| (step, "no response".to_owned())).collect();
        Self { workload, name, topic_exists: SetOnce::new(), waiting: Mutex::new(waiting) }
    }

    /// Runs all steps concurrently, with retries, and returns when all have succeeded.
    pub(crate) async fn run(&self) -> Result<(), Error> {
        self.workload.recorder.lock().scratch.insert(self.name.clone());
        let member = [
            ("fetch.min.bytes", "1"),
            ("group.id", &*self.name),
            ("isolation.level", "read_committed"),
            // Refresh the metadata often, because the member subscribes before the topic exists.
            ("metadata.max.age.ms", "500"),
        ];
        let member = self.workload.client(&[&group::SETTINGS[..], &member].concat())?;
        let producer = self.workload.client(&[("transactional.id", &self.name)])?;

        tokio::join!(
            self.retry(Step::Topic, async || self.create_topic(&producer).await),
            self.retry(Step::Transaction, async || self.transact(&producer).await),
            self.retry(Step::Group, async || self.consume(&member).await),
        );
        Ok(())
    }

    /// Fails with the last error of the first step that has not succeeded yet.
    pub(crate) fn check_served(&self) -> Result<(), Pending> {
        let waiting = self.waiting.lock();
        let Some((step, error)) = waiting.first_key_value() else { return Ok(()) };
        let what = match step {
            Step::Topic => "topic",
            Step::Transaction => "transaction",
            Step::Group => "group",
        };
        Err(Pending(format!("the new {what} {} is not served: {error}", self.name)))
    }

    /// Sends one request to delete the topic, without retries.
    pub(crate) async fn delete_topic(&self) -> Result<(), Pending> {
        let admin = self.workload.client(&[])?.admin();
        let response = admin.delete_topics([&self.name]).await;
        accepted(response, Some(ErrorCode::UnknownTopicOrPartition))?;
        self.workload.recorder.lock().scratch.remove(&self.name);
        Ok(())
    }

    async fn retry(&self, step: Step, attempt: impl AsyncFn() -> Result<(), Pending>) {
        while self.waiting.lock().contains_key(&step) {
            match Box::pin(attempt()).await {
                Ok(()) => drop(self.waiting.lock().remove(&step)),
                Err(Pending(error)) => {
                    self.waiting.lock().insert(step, error);
                    tokio::time::sleep(RETRY_BACKOFF).await;
                }
            }
        }
    }

    /// Creates the topic with a replica on every broker, and lets the controller order the replicas.
    async fn create_topic(&self, client: &Client) -> Result<(), Pending> {
        let brokers = self.workload.options.brokers().len() as i16;
        let request = [NewTopic::new(&self.name).partitions(1).replication_factor(brokers)];
        accepted(client.admin().create_topics(&request, false).await, Some(ErrorCode::TopicAlreadyExists))?;
        let _ = self.topic_exists.set(());
        Ok(())
    }

    async fn transact(&self, client: &Client) -> Result<(), Pending> {
        let mut producer = client.transactional_producer().await?;
        producer.begin()?;
        self.topic_exists.wait().await;
        producer.send(Record::to(&*self.name).value(b"new".to_vec())).await?;
        Ok(producer.commit().await?)
    }

    async fn consume(&self, client: &Client) -> Result<(), Pending> {
        let mut consumer = client.group_consumer().subscribe([&*self.name])?;
        let group = consumer.group();
        // An earlier attempt may have committed its offset and lost the response. No record is then left to
        // read.
        if group.committed().await?.values().any(|committed| committed.offset.0 > 0) {
            return Ok(());
        }

        consumer.next().await.ok_or_else(|| Pending("the consumer has ended".to_owned()))??;
        group.commit().await?;
        Ok(consumer.close().await?)
    }
}
