//! Makes one admin call for each of many items concurrently, and starts no more after the first timeout.

use std::cell::OnceCell;

use futures::{StreamExt, stream};
use minikafka_client::Error;

/// The maximum number of calls in flight.
const CONCURRENCY: usize = 64;

/// Returns the results in the order of the items. Once a call has timed out, the items that have not started
/// fail without a call.
pub async fn call_each<I, T, F>(
    items: impl IntoIterator<Item = I>,
    call: impl Fn(I) -> F,
) -> Vec<Result<T, Error>>
where
    F: Future<Output = Result<T, Error>>,
{
    let call = &call;
    let timeout = &OnceCell::<Error>::new();
    let calls = items.into_iter().enumerate().map(|(index, item)| async move {
        let result = match timeout.get() {
            Some(error) => Err(error.clone()),
            None => call(item).await,
        };
        if let Err(Error::TimedOut { after, last, .. }) = &result {
            let what = "not attempted, because an earlier request".to_owned();
            timeout.get_or_init(|| Error::TimedOut { what, after: *after, last: last.clone() });
        }
        (index, result)
    });
    let mut results: Vec<_> = stream::iter(calls).buffer_unordered(CONCURRENCY).collect().await;
    results.sort_by_key(|(index, _)| *index);
    results.into_iter().map(|(_, result)| result).collect()
}
