//! Fetch: serves records to consumers, with or without a session, and waits if too few bytes are available.
//!
//! A request first inspects its partitions, which reads no records. While it waits, it inspects only those that
//! change. It then reads once.

mod inspect;
mod read;
mod request;
mod response;

use std::sync::Arc;
use std::time::Duration;

use minikafka_metadata::quota::QuotaType;
use minikafka_model::{BrokerId, ErrorCode};
use minikafka_wire::fetch::{FetchRequest, FetchResponse};
use tokio::time::{Instant, timeout_at};

use crate::kafka::authorization::Access;
use crate::kafka::client::Client;
use crate::kafka::cluster_view::ClusterView;
use crate::kafka::fetch_sessions::{Context, RequestedPartition};
use crate::kafka::offload::Offload;
use crate::kafka::reply::{CloseReason, Reply, Responder};
use crate::kafka::watched_partitions::{WatchedByConnection, WatchedPartitions};
use inspect::Partitions;
pub(crate) use request::FetchHandler;
use request::{Fetch, authorize};
use response::failed_request;

/// First version that has the replica id in `ReplicaState` (KIP-903).
const REPLICA_STATE: i16 = 15;
/// Upper limit on `max_wait_ms`.
pub(super) const MAX_WAIT: Duration = Duration::from_secs(24 * 3600);
/// Added to `max_wait_ms`, which a client has rounded down from its own deadline.
const WAIT_ROUNDING: Duration = Duration::from_millis(1);

/// Reads the partitions, waiting up to `max_wait_ms` for `min_bytes`.
pub(crate) fn handle(
    mut request: FetchRequest,
    responder: Responder,
    client: &Client,
    access: Option<&Access>,
    handler: &Arc<FetchHandler>,
) -> Result<Reply, CloseReason> {
    let listener = &client.listener;
    let refused = |code: ErrorCode| {
        responder.now(&FetchResponse { error_code: code.code(), ..FetchResponse::default() })
    };
    let mut context = handler.sessions.enter(handler.clock.mono(), responder.version, &request);
    if let Context::Refused(code) = context {
        return refused(code);
    }
    let replica = match responder.version {
        ..REPLICA_STATE => request.replica_id,
        _ => request.replica_state.replica_id,
    };
    let follower = (replica >= 0).then_some(BrokerId(replica));
    let image = handler.metadata.image();
    let view = ClusterView { image: &image, listener };
    // The isolation level is validated only if a requested partition exists.
    let readable = |it: &RequestedPartition| {
        authorize(access, follower, &it.topic).is_ok()
            && view.partition(&it.topic, it.params.partition).is_ok()
    };
    if !matches!(request.isolation_level, 0 | 1) && context.wanted().iter().any(readable) {
        return responder.now(&failed_request(&request, responder.version, ErrorCode::UnknownServerError));
    }
    request.max_bytes = client.link.max_bytes(request.max_bytes, || {
        let partition_limits = context.wanted().iter().map(|wanted| wanted.params.partition_max_bytes);
        request.min_bytes.saturating_add(partition_limits.max().unwrap_or(0))
    });
    let throttler = client.throttler.clone().filter(|it| it.quota(QuotaType::Fetch).is_some());
    if let Some(throttler) = &throttler {
        if let Some((topic, partition)) = &*throttler.next_partition().lock() {
            context.start_at(topic, *partition);
        }
        let limit = throttler.max_fetch_bytes();
        (request.min_bytes, request.max_bytes) = (request.min_bytes.min(limit), request.max_bytes.min(limit));
    }
    let fetch = Fetch {
        follower,
        has_waited: false,
        responder,
        listener: Arc::clone(listener),
        handler: Arc::clone(handler),
        request,
        context,
        access: access.cloned(),
        throttler,
        read_order: Arc::clone(&client.read_order),
    };
    let wait = Duration::from_millis(u64::try_from(fetch.request.max_wait_ms).unwrap_or(0)).min(MAX_WAIT);
    let deadline = (!wait.is_zero() && !fetch.context.wanted().is_empty())
        .then(|| Instant::now() + wait + WAIT_ROUNDING);
    responder.when_ready(serve(fetch, deadline, Arc::clone(&client.watched), client.offload.clone()))
}

/// Without a deadline, it responds with whatever there is.
async fn serve(
    mut fetch: Fetch,
    mut deadline: Option<Instant>,
    kept: WatchedByConnection,
    offload: Offload,
) -> FetchResponse {
    let watched = WatchedPartitions::take(&kept, &fetch.handler.replicas, fetch.context.wanted().len());
    let mut partitions = Partitions::inspect(&fetch, watched);
    loop {
        let min_bytes = fetch.awaited_bytes();
        if deadline.is_none() || partitions.has_enough(min_bytes) {
            let reads = partitions.read(&fetch, &offload).await;
            // The read corrects the counts.
            if deadline.is_none() || reads.is_shortened || partitions.has_enough(min_bytes) {
                let (responses, watched) = partitions.into_responses(&fetch, reads.responses);
                let _overlapping = kept.lock().replace(watched);
                if let Some(throttled) = fetch.throttled(&responses) {
                    return throttled;
                }
                if reads.is_shortened {
                    fetch.handler.diagnostics.metrics.shortened_fetches.one();
                }
                // An order that stood still could keep a partition from ever being first, as a large batch must be.
                if reads.is_shortened || reads.is_reordered {
                    fetch.record_turns(&reads.served);
                }
                return fetch.finish(responses);
            }
        }
        if let Some(at) = deadline {
            let watcher = &partitions.watched.watcher;
            watcher.set_waiting(true);
            if timeout_at(at, watcher.woken()).await.is_err() || Instant::now() >= at {
                fetch.handler.diagnostics.metrics.consumer_fetch_expires.one();
                deadline = None;
            }
            watcher.set_waiting(false);
        }
        fetch.has_waited = true;
        partitions.inspect_changed(&fetch);
    }
}
