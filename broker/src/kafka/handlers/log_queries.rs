//! Reads a leader's log for the web UI. Unlike Fetch, this includes what is above the high watermark.

use bytes::Bytes;
use minikafka_model::{Offset, PartitionIndex, TopicPartition};
use minikafka_storage::ReadLimit;
use minikafka_watch::{LogPage, LogRange};

use super::query_params::{Params, param};
use crate::diagnostics::explain::Explainer;

/// The most bytes in a page, unless its only batch is larger.
const MAX_PAGE_BYTES: usize = 1 << 20;

/// Returns a topic's id, and the offset range of each of its partitions that this broker leads.
pub(super) fn offsets(broker: &Explainer, params: &Params) -> Result<(String, Vec<LogRange>), String> {
    let image = broker.metadata.image();
    let name = param::<String>(params, "topic")?;
    let topic = image.topic_by_name(&name).ok_or_else(|| format!("topic {name:?} does not exist"))?;
    let range = |partition: &PartitionIndex| {
        let hosted = broker.partitions.get(TopicPartition { topic: topic.id, partition: *partition })?;
        let replica = &hosted.lock().replica;
        let bounds = replica.leader().filter(|(id, _)| *id == broker.id).and(replica.bounds())?;
        Some(LogRange { partition: partition.0, start: bounds.log_start.0, end: bounds.log_end.0 })
    };
    Ok((topic.id.0.to_string(), topic.partitions.keys().filter_map(range).collect()))
}

/// Reads a page of batches, starting at the one that holds `offset`, or at the log start if that is later.
pub(super) fn read(broker: &Explainer, params: &Params) -> Result<(LogPage, Bytes), String> {
    let topic = param::<String>(params, "topic")?;
    let partition = PartitionIndex(param(params, "partition")?);
    let from = Offset(param(params, "offset")?);
    let max_bytes = param::<usize>(params, "max_bytes")?;

    let not_leader = || format!("broker {} no longer leads the partition", broker.id);
    let topic = broker.metadata.load().topic_id(&topic).ok_or("the topic no longer exists")?;
    let hosted = broker.partitions.get(TopicPartition { topic, partition }).ok_or_else(not_leader)?;

    // The replica is locked only for this block. The log is read after it.
    let (reader, mut page) = {
        let replica = &hosted.lock().replica;
        let status = replica.status();
        let is_leader = replica.leader().is_some_and(|(id, _)| id == broker.id);
        let (log, bounds) = match (replica.log(), status.bounds) {
            (Some(log), Some(bounds)) if is_leader => (log, bounds),
            _ => return Err(not_leader()),
        };

        // Report how far each follower has replicated. If it has not fetched from this leader yet, that is
        // unknown, but a member of the ISR has at least everything below the high watermark.
        let followers = status.followers.iter().map(|(id, progress)| {
            let isr_minimum = status.isr.contains(id).then_some(bounds.high_watermark);
            (id.0, progress.acknowledged.or(isr_minimum).map(|end| end.0))
        });
        let mut page = LogPage {
            high_watermark: bounds.high_watermark.0,
            replicas: [(broker.id.0, Some(bounds.log_end.0))].into_iter().chain(followers).collect(),
            ..LogPage::default()
        };
        if log.oldest_unstable_transaction(bounds.high_watermark).is_some() {
            let producers = log.producers().entries().iter();
            page.open = producers.filter_map(|(id, it)| Some((id.0, it.transaction_start?.0))).collect();
        }
        (log.reader(), page)
    };

    let upto = reader.end_offset();
    let limit = ReadLimit { max_bytes: max_bytes.min(MAX_PAGE_BYTES), upto, at_least_one: true };
    let from = from.max(reader.start_offset()).min(upto);
    let read = reader.read(from, limit).map_err(|error| error.to_string())?;

    page.next = read.end.filter(|end| *end < upto).map(|end| end.0);
    let aborted = reader.aborted_transactions(&read).ok();
    page.aborted = aborted
        .map(|all| all.iter().map(|it| (it.producer.0, it.first_offset.0, it.last_offset.0)).collect());
    Ok((page, read.records))
}
