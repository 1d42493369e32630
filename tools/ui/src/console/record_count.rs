//! Counts the records of a small compacted topic. Compaction leaves gaps, so offsets do not give the count.

use minikafka_lab_engine::{FIRST_VIEW_WAIT, Hub};
use minikafka_model::batch::BatchHeader;
use minikafka_watch::LogPage;
use tokio::time::timeout;

use super::connect;

/// The size of the largest topic that is counted. It is small, because an open page repeats the count.
const MAX_BYTES: u64 = 4 << 20;
const MAX_LOGS: usize = 64;

/// A partition as its leader last reported it.
pub(super) struct Log {
    pub(super) leader: i32,
    pub(super) partition: i32,
    pub(super) start: i64,
    pub(super) bytes: u64,
}

/// Counts the records in `logs`. Returns `None` if the topic is too large, or cannot be read quickly.
pub(super) async fn count(hub: &Hub, topic: &str, mut logs: Vec<Log>) -> Option<i64> {
    logs.retain(|it| it.bytes > 0);
    if logs.len() > MAX_LOGS || logs.iter().map(|it| it.bytes).sum::<u64>() > MAX_BYTES {
        return None;
    }
    logs.sort_by_key(|it| it.leader);
    let by_leader: Vec<_> =
        logs.chunk_by(|a, b| a.leader == b.leader).map(|it| on_leader(hub, topic, it)).collect();
    timeout(FIRST_VIEW_WAIT, futures::future::join_all(by_leader)).await.ok()?.into_iter().sum()
}

/// Counts the records in `logs`, which all have the same leader.
async fn on_leader(hub: &Hub, topic: &str, logs: &[Log]) -> Option<i64> {
    let mut connection = connect(hub, logs.first()?.leader).await.ok()?;
    let mut total = 0;
    for log in logs {
        let mut next = Some(log.start);
        while let Some(offset) = next {
            let params = [
                ("topic", topic.to_owned()),
                ("partition", log.partition.to_string()),
                ("offset", offset.to_string()),
                ("max_bytes", MAX_BYTES.to_string()),
            ];
            let (page, batches) = connection.query::<LogPage>("log", &params).await.ok()?;
            total += in_batches(&batches, log.start)?;
            next = page.next;
        }
    }
    Some(total)
}

/// Sums the record counts in the batch headers, without transaction markers. Returns `None` if the log starts
/// inside a batch, because that batch's header also counts deleted records.
fn in_batches(mut batches: &[u8], log_start: i64) -> Option<i64> {
    let mut total = 0;
    while !batches.is_empty() {
        let header = BatchHeader::parse(batches).ok().filter(|it| it.base_offset.0 >= log_start)?;
        if !header.is_control() {
            total += i64::from(header.count);
        }
        batches = batches.get(header.size..)?;
    }
    Some(total)
}
