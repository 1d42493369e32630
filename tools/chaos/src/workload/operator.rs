//! Performs the admin operations of the schedule, one after another.

use std::time::Duration;

use minikafka_client::{
    Admin, BrokerError, BrokerId, ConfigChange, ConfigResource, Error as ClientError, ErrorCode,
    FactorChange, MorePartitions, PartitionIndex,
};

use super::Workload;
use crate::error::Error;
use crate::fault::{AdminOperation, Operation};
use crate::health::Pending;
use crate::topics::{MOVING, TopicSpec};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The size of the oversized config value, which is more than a metadata record can hold.
const OVERSIZED_BYTES: usize = 17 << 20;

/// The result for each item of an admin request.
type Results<K, T> = Vec<(K, Result<T, BrokerError>)>;

/// The admin client, and the state that carries over from one operation to the next.
struct Operator {
    admin: Admin,
    /// How often the temporary topic has been replaced.
    temporary_generation: u32,
    temporary_partitions: i32,
    /// The topic and the key of the config that was set last. A topic of `None` is the cluster's default.
    changed: Option<(Option<&'static str>, &'static str)>,
}

impl Workload<'_> {
    /// Performs the submitted operations in order. Returns only on an error.
    pub(crate) async fn administer(&self) -> Result<(), Error> {
        let mut operator = Operator {
            admin: self.client(&[])?.admin(),
            temporary_generation: 0,
            temporary_partitions: 1,
            changed: None,
        };

        loop {
            let Some(operation) = self.operations.lock().front().cloned() else {
                tokio::time::sleep(POLL_INTERVAL).await;
                continue;
            };

            let admin = &operator.admin;
            match operation {
                AdminOperation::CreateTopics => {
                    for spec in TopicSpec::initial() {
                        self.create(admin, spec).await?;
                    }
                    if self.options.transactions {
                        for spec in TopicSpec::transactional() {
                            self.create(admin, spec).await?;
                        }
                        self.start_transactions()?;
                    }
                }
                AdminOperation::Reassign(replicas) => {
                    self.retry(async || self.reassign(admin, MOVING, &replicas).await).await;
                }
                AdminOperation::ReplaceTopic => {
                    self.delete(admin, TopicSpec::temporary(operator.temporary_generation).name).await;
                    operator.temporary_generation += 1;
                    operator.temporary_partitions = 1;
                    self.create(admin, TopicSpec::temporary(operator.temporary_generation)).await?;
                }
                AdminOperation::Operator(operation) => self.operate(&mut operator, operation).await?,
            }

            // The operation leaves the queue only now, so that `unfinished` reports it while it runs.
            self.operations.lock().pop_front();
        }
    }

    async fn operate(&self, operator: &mut Operator, operation: Operation) -> Result<(), Error> {
        let admin = &operator.admin;
        match operation {
            Operation::DeleteRecords { topic, percent } => {
                let offset = self
                    .recorder
                    .lock()
                    .live_partitions()
                    .find(|it| it.topic == topic)
                    .map(|it| it.allow_deletion(percent));
                let Some(offset) = offset else { return Ok(()) };

                // With `acks=1` or unclean elections, the log may have lost this offset for good. Otherwise
                // the high watermark will reach the offset again, so a retry succeeds.
                let may_be_lost = !self.options.acks_all || self.options.unclean_elections;
                self.retry(async || match admin.delete_records(topic, 0, offset).await {
                    Err(error) if may_be_lost && error.kafka_code() == Some(ErrorCode::OffsetOutOfRange) => {
                        Ok(())
                    }
                    result => Ok(result.map(drop)?),
                })
                .await;
            }
            Operation::AlterConfig { topic, key, value } => {
                // The previous change is undone first, so that only one is in effect at a time.
                if let Some((topic, key)) = operator.changed.replace((topic, key)) {
                    let initial = topic.and_then(|topic| TopicSpec::initial_config(topic, key));
                    let undo = initial.map_or(ConfigChange::Unset, ConfigChange::Set);
                    self.configure(admin, topic, key, undo).await;
                }
                self.configure(admin, topic, key, ConfigChange::Set(value.to_owned())).await;
            }
            Operation::OversizedConfig => {
                // The broker may refuse the request or close the connection, but must not crash.
                let change = [("chaos.oversized".to_owned(), ConfigChange::Set("x".repeat(OVERSIZED_BYTES)))];
                let _ = admin.alter_configs(&ConfigResource::ClusterDefault, &change, false).await;
            }
            Operation::AddPartition(replicas) => {
                let spec = TopicSpec::temporary(operator.temporary_generation);
                let index = operator.temporary_partitions;
                operator.temporary_partitions += 1;

                let assignment = Some(vec![replicas.into_iter().map(BrokerId).collect()]);
                let request = [MorePartitions { topic: spec.name.clone(), total: index + 1, assignment }];
                let already_done = Some(ErrorCode::InvalidPartitions);
                self.retry(async || accepted(admin.create_partitions(&request, false).await, already_done))
                    .await;
                self.start_clients(&self.register(spec, index..index + 1))?;
            }
        }
        Ok(())
    }

    /// Repeats a change until it is accepted or refused.
    async fn configure(&self, admin: &Admin, topic: Option<&str>, key: &str, change: ConfigChange) {
        let resource =
            topic.map_or(ConfigResource::ClusterDefault, |it| ConfigResource::Topic(it.to_owned()));
        let changes = [(key.to_owned(), change)];
        let is_refusal = |error: &ClientError| {
            matches!(error.kafka_code(), Some(ErrorCode::InvalidConfig | ErrorCode::InvalidRequest))
        };
        self.retry(async || match admin.alter_configs(&resource, &changes, false).await {
            Err(error) if !is_refusal(&error) => Err(error.into()),
            _ => Ok(()),
        })
        .await;
    }

    /// Sends one request to reassign partition 0 of `topic` to `replicas`, without retries.
    pub(crate) async fn reassign(&self, admin: &Admin, topic: &str, replicas: &[i32]) -> Result<(), Pending> {
        let replicas = replicas.iter().copied().map(BrokerId).collect();
        let request = [((topic.to_owned(), PartitionIndex(0)), Some(replicas))];
        accepted(admin.alter_reassignments(&request, FactorChange::Allow).await, None)?;
        self.recorder.lock().verdict.reassignments += 1;
        Ok(())
    }

    /// Creates a topic, and starts its clients if it has producers.
    async fn create(&self, admin: &Admin, spec: TopicSpec) -> Result<(), Error> {
        let request = [spec.request(self.options.brokers())];
        let already_done = Some(ErrorCode::TopicAlreadyExists);
        self.retry(async || accepted(admin.create_topics(&request, false).await, already_done)).await;
        if spec.producers > 0 {
            let indexes = 0..spec.assignment.len() as i32;
            self.start_clients(&self.register(spec, indexes))?;
        }
        Ok(())
    }

    /// Deletes a topic while its clients still run.
    async fn delete(&self, admin: &Admin, name: String) {
        self.recorder
            .lock()
            .live_partitions()
            .for_each(|partition| partition.deleted = partition.topic == name);

        let request = std::slice::from_ref(&name);
        let already_done = Some(ErrorCode::UnknownTopicOrPartition);
        self.retry(async || accepted(admin.delete_topics(request).await, already_done)).await;
        self.tasks.lock().remove(&name);
        self.recorder.lock().verdict.topics_deleted += 1;
    }

    /// Repeats a request until it succeeds, and keeps its last error for [`Self::unfinished`].
    async fn retry(&self, request: impl AsyncFn() -> Result<(), Pending>) {
        while let Err(Pending(error)) = request().await {
            *self.last_admin_error.lock() = error;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

/// Checks the response to an admin request. The error `already_done` counts as success, because it means that
/// an earlier attempt has succeeded.
pub(crate) fn accepted<K, T>(
    response: Result<Results<K, T>, ClientError>,
    already_done: Option<ErrorCode>,
) -> Result<(), Pending> {
    match response?.into_iter().find_map(|(_, result)| result.err()) {
        Some(error) if Some(error.code) != already_done => Err(Pending(error.to_string())),
        _ => Ok(()),
    }
}
