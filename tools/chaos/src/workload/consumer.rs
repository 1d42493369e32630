//! The consumers that read a topic while it is being written. They add each record to its partition's
//! history, which checks it against the acknowledged writes.

use std::time::Duration;

use futures::StreamExt;
use minikafka_client::{Client, Error, Offset, Start};

use super::context::TopicContext;
use crate::recorder::Recorder;

/// The ids under which the history tracks the consumers of [`tail`] and [`reread`].
const TAIL: u32 = 0;
const REREAD: u32 = 1;

const REREAD_INTERVAL: Duration = Duration::from_millis(500);
const REREAD_RECORDS: usize = 200;
const REREAD_TIMEOUT: Duration = Duration::from_secs(3);

/// Reads every partition from its beginning and follows its end.
pub(super) async fn tail(topic: TopicContext, client: Client) {
    let starts: Vec<_> = topic.indexes.clone().map(|index| (index, Offset(0))).collect();
    consume(&topic, &client, TAIL, &starts, usize::MAX).await;
}

/// Reads from random old offsets again and again, which exercises the indexes and reads from disk.
pub(super) async fn reread(topic: TopicContext, client: Client) {
    for slot in topic.slots.clone().cycle() {
        tokio::time::sleep(REREAD_INTERVAL).await;
        let start = {
            let partition = &mut topic.recorder.lock().partitions[slot];
            partition.history.seek(REREAD);
            (partition.index, Offset(rand::random_range(0..=partition.position)))
        };
        let _ =
            tokio::time::timeout(REREAD_TIMEOUT, consume(&topic, &client, REREAD, &[start], REREAD_RECORDS))
                .await;
    }
}

/// Reads up to `limit` records or errors, and adds them to the history as the consumer `id`.
async fn consume(topic: &TopicContext, client: &Client, id: u32, starts: &[(i32, Offset)], limit: usize) {
    let name = &topic.spec.name;
    let slot = |index: i32| (index - topic.indexes.start) as usize;
    let consumer = client.consumer().start();
    let positions = consumer.positions();
    for (index, offset) in starts {
        positions.assign(name, *index, Start::At(*offset));
    }

    let mut items = consumer.take(limit);
    while let Some(item) = items.next().await {
        // A large fetch must not keep the other tasks of this thread waiting.
        tokio::task::coop::consume_budget().await;

        let Recorder { partitions, verdict, .. } = &mut *topic.recorder.lock();
        let partitions = &mut partitions[topic.slots.clone()];

        // Once the topic is being deleted, its records and errors do not count.
        if partitions[0].deleted {
            continue;
        }
        match item {
            Ok(record) => {
                let partition = &mut partitions[slot(record.partition.0)];
                let decoded = partition.codec.decode(record.value.as_deref());
                partition.history.consumed(id, record.offset, decoded);
                verdict.consumed += 1;
                if id == TAIL {
                    partition.position = record.offset.0 + 1;
                }
            }
            // The next two errors are expected after records were deleted or an unclean election, so the
            // consumer goes on. The history then decides whether records are missing.
            Err(Error::OffsetOutOfRange { partition, .. })
                if topic.spec.is_trimmed() || topic.unclean_elections =>
            {
                partitions[slot(partition)].history.seek(id);
                positions.seek(name, partition, Start::Earliest);
            }
            Err(Error::LogTruncation { partition, .. }) if topic.unclean_elections => {
                partitions[slot(partition)].history.seek(id);
            }
            Err(error) if error.is_retriable() => {}
            Err(error) => verdict.fatal_client_errors.add(1, error),
        }
    }
}
