//! Lists, describes and terminates transactions at their coordinators.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::try_join_all;
use minikafka_model::{BrokerId, ProducerEpoch, ProducerId, WallMs};
use minikafka_wire::describe_transactions::DescribeTransactionsRequest;
use minikafka_wire::list_transactions::ListTransactionsRequest;

use super::handle::{Admin, RetryPolicy};
use crate::connection::Lane;
use crate::coordinator::{Coordinator, TopicPartition, flatten};
use crate::error::{BrokerError, Error};
use crate::metadata::ClusterView;

/// Restricts [`Admin::list_transactions`]. The default matches every transactional id.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TransactionFilter {
    /// Only these states, such as `Ongoing`.
    pub states: Vec<String>,
    /// Only these producers.
    pub producer_ids: Vec<ProducerId>,
    /// Only transactions that started longer ago than this.
    pub older_than: Option<Duration>,
    /// A regular expression that must match the whole transactional id.
    pub pattern: Option<String>,
}

/// An entry of [`Admin::list_transactions`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct TransactionListing {
    /// The transactional id.
    pub id: String,
    /// The broker that coordinates it.
    pub coordinator: BrokerId,
    /// The producer that owns it.
    pub producer_id: ProducerId,
    /// The state, such as `Ongoing` or `CompleteCommit`.
    pub state: String,
}

/// The state of a transactional id.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct TransactionDescription {
    /// The broker that coordinates it.
    pub coordinator: BrokerId,
    /// The producer that owns it.
    pub producer_id: ProducerId,
    /// That producer's current epoch.
    pub producer_epoch: ProducerEpoch,
    /// The state, such as `Ongoing` or `CompleteCommit`.
    pub state: String,
    /// The producer's `transaction.timeout.ms`.
    pub timeout: Duration,
    /// When the latest transaction started.
    pub started: Option<WallMs>,
    /// The partitions of the current transaction that have no marker yet.
    pub partitions: BTreeSet<TopicPartition>,
}

impl TransactionFilter {
    /// The oldest ListTransactions version that can express this filter.
    fn oldest_version(&self) -> i16 {
        const FIRST_WITH_DURATION: i16 = 1;
        const FIRST_WITH_PATTERN: i16 = 2;

        if self.pattern.is_some() {
            FIRST_WITH_PATTERN
        } else if self.older_than.is_some() {
            FIRST_WITH_DURATION
        } else {
            0
        }
    }
}

impl Admin {
    /// Lists the transactional ids of all live brokers, sorted by id.
    ///
    /// # Errors
    /// A broker does not respond, rejects the pattern, or is too old for the filter.
    pub async fn list_transactions(
        &self,
        filter: &TransactionFilter,
    ) -> Result<Vec<TransactionListing>, Error> {
        let request = &ListTransactionsRequest {
            state_filters: filter.states.clone(),
            producer_id_filters: filter.producer_ids.iter().map(|id| id.0).collect(),
            // On the wire, -1 matches any duration.
            duration_filter: filter
                .older_than
                .map_or(-1, |age| age.as_millis().try_into().unwrap_or(i64::MAX)),
            transactional_id_pattern: filter.pattern.clone(),
        };
        let oldest = filter.oldest_version();

        self.any_broker("listing transactions", RetryPolicy::ReadOnly, |_, wait| async move {
            let metadata = self.shared.metadata_cache.metadata(Some(Vec::new()), false).await?;
            let calls =
                ClusterView::from_wire(&metadata).brokers.into_iter().map(|(id, broker)| async move {
                    let connection = self.shared.pool.broker(id, &broker.address, Lane::Control).await?;
                    let version = connection.version_in::<ListTransactionsRequest>(oldest, i16::MAX)?;
                    let response = connection.exchange(version, request, wait).await?;
                    BrokerError::check(response.error_code, None)
                        .map_err(|error| Error::broker(format!("the transactions of broker {id}"), error))?;
                    Ok::<_, Error>((id, response.transaction_states))
                });

            // Two brokers may list the same id while its coordinator changes. The map keeps one entry.
            let mut listings = BTreeMap::new();
            for (coordinator, found) in flatten(try_join_all(calls).await?) {
                let listing = TransactionListing {
                    id: found.transactional_id.clone(),
                    coordinator,
                    producer_id: ProducerId(found.producer_id),
                    state: found.transaction_state,
                };
                listings.insert(found.transactional_id, listing);
            }
            Ok(listings.into_values().collect())
        })
        .await
    }

    /// Describes a transactional id.
    ///
    /// # Errors
    /// The request fails or is rejected, with `TRANSACTIONAL_ID_NOT_FOUND` for an unknown id.
    pub async fn describe_transaction(&self, id: &str) -> Result<TransactionDescription, Error> {
        let coordinator = &Coordinator::of_transaction(&self.shared, id);
        let request = &DescribeTransactionsRequest { transactional_ids: vec![id.to_owned()] };
        coordinator
            .retry("describing", |connection| async move {
                let response = connection.call(request, coordinator.request_timeout()).await?;
                let found = coordinator.single(response.transaction_states)?;
                coordinator.check(found.error_code, None)?;
                let started = found.transaction_start_time_ms;
                Ok(TransactionDescription {
                    coordinator: coordinator.broker().await?.id,
                    producer_id: ProducerId(found.producer_id),
                    producer_epoch: ProducerEpoch(found.producer_epoch),
                    state: found.transaction_state,
                    timeout: Duration::from_millis(found.transaction_timeout_ms.try_into().unwrap_or(0)),
                    started: (started >= 0).then_some(WallMs(started)),
                    partitions: flatten(found.topics.into_iter().map(|t| (t.topic, t.partitions))).collect(),
                })
            })
            .await
    }

    /// Fences the producer of a transactional id and aborts its open transaction.
    ///
    /// # Errors
    /// The request fails or is rejected.
    pub async fn fence_producer(&self, id: &str) -> Result<(), Error> {
        // No transaction runs in the new epoch. But Kafka also uses the transaction timeout as the timeout
        // for writing the new state, so it must be long enough for that write.
        let timeout = self.shared.config.request_timeout;
        Coordinator::of_transaction(&self.shared, id).init_producer(None, timeout).await.map(drop)
    }
}
