//! Finds acknowledged records that are no longer in the leader's log.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::StreamExt;
use minikafka_client::{Offset, Start};
use minikafka_lab::ProducerConfig;
use minikafka_report::Role;
use tokio::time::timeout;

use crate::agent::POLL_TIMEOUT;
use crate::hub::Hub;

const READ_TIMEOUT: Duration = Duration::from_secs(3);

/// The offsets and values of acknowledged records.
pub(super) type Acknowledged = BTreeSet<(i64, String)>;

pub(super) struct ReadBack {
    pub(super) lost: Acknowledged,
    /// False if some records could not be compared, because they are not committed yet.
    pub(super) complete: bool,
}

/// Reads the producer's partition, and reports which of `records` are missing from it. Returns `None` if the
/// log cannot be read now.
pub(super) async fn read_back(
    hub: &Hub,
    config: &ProducerConfig,
    mut records: Acknowledged,
) -> Option<ReadBack> {
    // Poll the leader again, because the offsets of its log must be newer than the acknowledgements.
    let started = hub.now();
    hub.synchronize(POLL_TIMEOUT).await;
    let (start, committed, end) = {
        let view = &hub.lock().view;
        let leader = view.partitions.get(&config.key())?.state.leader?;
        let log = view.details.get(&config.key())?.replicas.iter().find(|it| it.broker == leader)?;
        let is_serving = log.role == Some(Role::Leader) && view.responds(leader);
        if !is_serving || hub.polled.borrow()[&leader] < started {
            return None;
        }
        (log.log_start?, log.high_watermark?, log.log_end?)
    };

    // Keep only the records that can be checked. Records below the log start were deleted by retention, and
    // those between the high watermark and the log end cannot be read yet. Records at or beyond the log end
    // are lost: they stay in the set, because the read below never finds them.
    let complete = !records.iter().any(|(offset, _)| (committed..end).contains(offset));
    records.retain(|(offset, _)| (start..committed).contains(offset) || *offset >= end);

    // Each record that is found is removed, so that the lost ones remain.
    if let Some(&(mut next, _)) = records.first() {
        let client = hub.client().ok()?.build().ok()?;
        let mut consumer =
            client.consumer().assign(&config.topic, config.partition, Start::At(Offset(next))).start();
        while next < committed {
            let record = timeout(READ_TIMEOUT, consumer.next()).await.ok()??.ok()?;
            let value = String::from_utf8_lossy(&record.value.unwrap_or_default()).into_owned();
            records.remove(&(record.offset.0, value));
            next = record.offset.0 + 1;
        }
    }
    Some(ReadBack { lost: records, complete })
}
