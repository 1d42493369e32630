//! Helpers with which the collector splits its requests into batches and reads the responses.

use std::collections::BTreeMap;

use minikafka_model::{BrokerId, ErrorCode};

/// The ACL that requests about the whole cluster need, worded as it is shown to the user.
pub(super) const DESCRIBE_CLUSTER: &str = "Describe on the cluster";
const MAX_PARTITIONS_PER_REQUEST: usize = 2000;

/// Converts the error code of a response. Returns `None` for 0, and `UnknownServerError` for an unknown code.
pub(super) fn error(code: i16) -> Option<ErrorCode> {
    (code != 0).then(|| ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError))
}

/// Groups the items by broker, and calls `request` to build one request for each chunk of up to `max` items.
pub(super) fn batches<T: Clone, R>(
    items: impl IntoIterator<Item = (BrokerId, T)>,
    max: usize,
    request: impl Fn(Vec<T>) -> R,
) -> Vec<(BrokerId, R)> {
    let mut by_broker = BTreeMap::<BrokerId, Vec<T>>::new();
    for (broker, item) in items {
        by_broker.entry(broker).or_default().push(item);
    }

    let mut requests = Vec::new();
    for (broker, items) in by_broker {
        requests.extend(items.chunks(max).map(|chunk| (broker, request(chunk.to_vec()))));
    }
    requests
}

/// Like [`batches`], for requests that list partitions by topic.
pub(super) fn partition_batches<'a, P: Clone, T, R>(
    partitions: impl IntoIterator<Item = (BrokerId, (&'a str, P))>,
    topic: impl Fn(String, Vec<P>) -> T,
    request: impl Fn(Vec<T>) -> R,
) -> Vec<(BrokerId, R)> {
    batches(partitions, MAX_PARTITIONS_PER_REQUEST, |chunk| {
        let mut by_topic = BTreeMap::<&str, Vec<P>>::new();
        for (name, partition) in chunk {
            by_topic.entry(name).or_default().push(partition);
        }
        request(by_topic.into_iter().map(|(name, partitions)| topic(name.to_owned(), partitions)).collect())
    })
}

/// Returns the age of a timestamp by this machine's clock, or `None` if it is negative (no timestamp).
pub(super) fn age_ms(timestamp: i64) -> Option<i64> {
    let now = std::time::UNIX_EPOCH.elapsed().ok()?.as_millis() as i64;
    (timestamp >= 0).then(|| now - timestamp)
}
