//! Deletes records at a partition's leader.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use minikafka_model::{BrokerId, Offset, PartitionIndex};
use minikafka_wire::delete_records::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic};

use super::handle::{Admin, millis};
use super::offsets::{left_out, partition_result};
use crate::connection::Lane;
use crate::deadline::{one_call, remaining, within};
use crate::error::Error;

impl Admin {
    /// Deletes the records below `before`, and returns the lowest log start offset of the live replicas.
    ///
    /// # Errors
    /// The partition has no leader, or the request times out or is rejected. It is safe to repeat.
    /// `REQUEST_TIMED_OUT` means that the leader has deleted the records, and another replica has not yet.
    pub async fn delete_records(&self, topic: &str, partition: i32, before: Offset) -> Result<Offset, Error> {
        let mut results = self.delete_topic_records(topic, &BTreeMap::from([(partition, before)])).await?;
        results.remove(&partition).expect("each partition has a result")
    }

    /// Like [`Self::delete_records`] for several partitions, with one request to each leader.
    ///
    /// # Errors
    /// Fails without deleting anything if a partition has no leader. Other errors are returned per partition.
    pub async fn delete_topic_records(
        &self,
        topic: &str,
        before: &BTreeMap<i32, Offset>,
    ) -> Result<BTreeMap<i32, Result<Offset, Error>>, Error> {
        one_call(async {
            let config = &self.shared.config;
            let limit = || remaining(config.default_api_timeout).min(config.request_timeout);
            let refresh = |error: &Error| {
                if error.refreshes_metadata() {
                    self.shared.metadata_cache.refresh();
                }
            };

            // All leaders are found first, so that nothing is deleted if a partition has none.
            let mut by_leader: BTreeMap<BrokerId, Vec<DeleteRecordsPartition>> = BTreeMap::new();
            for (&partition_index, offset) in before {
                let found = self.shared.leader(topic, PartitionIndex(partition_index), limit()).await;
                let (leader, _) = found.inspect_err(refresh)?;
                by_leader
                    .entry(leader.id)
                    .or_default()
                    .push(DeleteRecordsPartition { partition_index, offset: offset.0 });
            }

            let requests = by_leader
                .iter()
                .map(|(leader, partitions)| self.delete_at(*leader, topic, partitions, limit()));
            let results: BTreeMap<_, _> = join_all(requests).await.into_iter().flatten().collect();
            results.values().filter_map(|it| it.as_ref().err()).for_each(refresh);
            Ok(results)
        })
        .await
    }

    /// Sends one DeleteRecords to `leader`. Returns each partition's new log start offset, or its error.
    async fn delete_at(
        &self,
        leader: BrokerId,
        topic: &str,
        partitions: &[DeleteRecordsPartition],
        limit: Duration,
    ) -> Vec<(i32, Result<Offset, Error>)> {
        let request = DeleteRecordsRequest {
            topics: vec![DeleteRecordsTopic { name: topic.to_owned(), partitions: partitions.to_vec() }],
            // The leader gets four fifths of the time, so that it responds before the client times out. Only
            // its response says what was deleted.
            timeout_ms: millis(limit - limit / 5),
        };
        let call = async {
            let connection = self.shared.broker(leader, Lane::Admin).await?;
            let response = connection.call(&request, self.shared.config.request_timeout).await?;
            let found = response.topics.into_iter().flat_map(|topic| topic.partitions);
            Ok::<BTreeMap<_, _>, Error>(found.map(|it| (it.partition_index, it)).collect())
        };
        let response = within("deleting records", self.shared.config.default_api_timeout, call).await;
        let response = response.unwrap_or_else(Err);

        let result = |index: i32| {
            let place = (topic.to_owned(), PartitionIndex(index));
            let found = response.as_ref().map_err(Error::clone)?.get(&index);
            let found = found.ok_or_else(|| left_out(&place, leader))?;
            partition_result(&place, found.error_code, Offset(found.low_watermark))
        };
        partitions.iter().map(|it| (it.partition_index, result(it.partition_index))).collect()
    }
}
