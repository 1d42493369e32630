//! Fetch: serves records to consumers, with or without a session, and waits if too few bytes are available.
//!
//! 1. [`handle`] merges the request with its session (`fetch_sessions.rs`), and settles its size limits.
//! 2. `inspect.rs` *inspects* each partition: it checks the fetch and counts the available bytes, without
//!    reading records. Quiet partitions are skipped (`watched_partitions.rs`).
//! 3. Below `min_bytes`, [`serve`] waits, and inspects again only the partitions that change.
//! 4. `read.rs` reads the records, within the broker's budget for unsent responses (`response_budget.rs`). If
//!    that keeps records out, the response is *shortened*.
//! 5. `response.rs` applies the client's quota, and leaves out what the session has sent already.
//!    Without a session, every response lists every partition, even the idle ones.
//!
//! Followers replicate over gRPC. A Fetch with a replica id is served too, but does not advance that
//! follower's position on the leader.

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
use crate::kafka::quota::Throttler;
use crate::kafka::reply::{CloseReason, Reply, Responder};
use crate::kafka::watched_partitions::{WatchedByConnection, WatchedPartitions};
use inspect::Partitions;
use read::Reads;
use request::{Fetch, authorize};
pub(crate) use request::{FetchHandler, READ_COMMITTED, READ_UNCOMMITTED};
use response::failed_request;

/// First version that has the replica id in `ReplicaState` (KIP-903).
const REPLICA_STATE: i16 = 15;
/// Upper limit on `max_wait_ms`.
const MAX_WAIT: Duration = Duration::from_secs(24 * 3600);
/// Added to `max_wait_ms`, because a client rounds down when it computes that value from its own deadline.
const WAIT_ROUNDING: Duration = Duration::from_millis(1);

/// Reads the partitions, waiting up to `max_wait_ms` for `min_bytes`.
pub(crate) fn handle(
    mut request: FetchRequest,
    responder: Responder,
    client: &Client,
    access: Option<&Access>,
    handler: &Arc<FetchHandler>,
) -> Result<Reply, CloseReason> {
    let mut context = handler.sessions.enter(handler.clock.mono(), responder.version, &request);
    if let Context::Refused(code) = context {
        return responder.now(&FetchResponse { error_code: code.code(), ..FetchResponse::default() });
    }

    // The isolation level is validated only if a requested partition exists, and the client may read it.
    let follower = follower_id(&request, responder.version);
    let image = handler.metadata.image();
    let view = ClusterView { image: &image, listener: &client.listener };
    let is_readable = |wanted: &RequestedPartition| {
        authorize(access, follower, &wanted.topic).is_ok()
            && view.partition(&wanted.topic, wanted.params.partition).is_ok()
    };
    let is_known_level = matches!(request.isolation_level, READ_UNCOMMITTED | READ_COMMITTED);
    if !is_known_level && context.wanted().iter().any(is_readable) {
        return responder.now(&failed_request(&request, responder.version, ErrorCode::UnknownServerError));
    }

    // A nearby librdkafka is faster with smaller responses (`fetch_size.rs`).
    request.max_bytes = client.link.max_bytes(request.max_bytes, || {
        let partition_limits = context.wanted().iter().map(|wanted| wanted.params.partition_max_bytes);
        request.min_bytes.saturating_add(partition_limits.max().unwrap_or(0))
    });

    let throttler = client.throttler.clone().filter(|throttler| throttler.quota(QuotaType::Fetch).is_some());
    if let Some(throttler) = &throttler {
        fit_to_quota(&mut request, &mut context, throttler);
    }

    let fetch = Fetch {
        follower,
        has_waited: false,
        responder,
        listener: Arc::clone(&client.listener),
        handler: Arc::clone(handler),
        request,
        context,
        access: access.cloned(),
        throttler,
        read_order: Arc::clone(&client.read_order),
    };

    let wait = max_wait(fetch.request.max_wait_ms);
    let may_wait = !wait.is_zero() && !fetch.context.wanted().is_empty();
    let deadline = if may_wait { Some(Instant::now() + wait + WAIT_ROUNDING) } else { None };
    responder.when_ready(serve(fetch, deadline, Arc::clone(&client.watched), client.offload.clone()))
}

/// How long a request with this `max_wait_ms` may wait. A negative value counts as 0.
pub(super) fn max_wait(max_wait_ms: i32) -> Duration {
    Duration::from_millis(u64::try_from(max_wait_ms).unwrap_or(0)).min(MAX_WAIT)
}

/// The broker for which the request claims to fetch. A consumer sends a negative replica id.
fn follower_id(request: &FetchRequest, version: i16) -> Option<BrokerId> {
    let id = if version < REPLICA_STATE { request.replica_id } else { request.replica_state.replica_id };
    if id >= 0 { Some(BrokerId(id)) } else { None }
}

/// Limits the size of a fetch to what the client's quota allows in one response. The records of some
/// partitions may then not fit, so the fetch starts at the first partition that the last response left out.
fn fit_to_quota(request: &mut FetchRequest, context: &mut Context, throttler: &Throttler) {
    if let Some((topic, partition)) = &*throttler.next_partition().lock() {
        context.start_at(topic, *partition);
    }

    let limit = throttler.max_fetch_bytes();
    request.min_bytes = request.min_bytes.min(limit);
    request.max_bytes = request.max_bytes.min(limit);
}

/// Waits until enough bytes are available, and reads them. `deadline` becomes `None` when it has passed.
/// Without a deadline, the response has whatever is available. `connection_watched` holds the partitions that
/// the connection watches from one fetch to the next.
async fn serve(
    mut fetch: Fetch,
    mut deadline: Option<Instant>,
    connection_watched: WatchedByConnection,
    offload: Offload,
) -> FetchResponse {
    let watched =
        WatchedPartitions::take(&connection_watched, &fetch.handler.replicas, fetch.context.wanted().len());
    let mut partitions = Partitions::inspect(&fetch, watched);

    loop {
        let min_bytes = fetch.awaited_bytes();
        if deadline.is_none() || partitions.has_enough(min_bytes) {
            let reads = partitions.read(&fetch, &offload).await;
            // The read has replaced the estimated byte counts by exact ones. If they are below `min_bytes`
            // after all, the records are dropped and the wait goes on. If the budget has shortened the
            // response, waiting would not make it larger.
            if deadline.is_none() || reads.is_shortened || partitions.has_enough(min_bytes) {
                return respond(&fetch, partitions, reads, &connection_watched);
            }
        }

        if let Some(wait_end) = deadline {
            let watcher = &partitions.watched.watcher;
            watcher.set_waiting(true);
            // `timeout_at` prefers a wake-up to its deadline, so busy partitions could prolong the wait.
            if timeout_at(wait_end, watcher.woken()).await.is_err() || Instant::now() >= wait_end {
                fetch.handler.diagnostics.metrics.consumer_fetch_expires.one();
                deadline = None;
            }
            watcher.set_waiting(false);
        }

        fetch.has_waited = true;
        partitions.inspect_changed(&fetch);
    }
}

/// Builds the response from the last read, and leaves the watched partitions to the connection's next fetch.
fn respond(
    fetch: &Fetch,
    partitions: Partitions,
    reads: Reads<'_>,
    connection_watched: &WatchedByConnection,
) -> FetchResponse {
    let (responses, watched) = partitions.into_responses(fetch, reads.responses);
    // An overlapping request may have stored its own watched partitions meanwhile. The binding keeps them
    // alive until the lock has been released, so that they are not dropped under it.
    let _overlapping = connection_watched.lock().replace(watched);

    if let Some(throttled) = fetch.throttled(&responses) {
        return throttled;
    }

    if reads.is_shortened {
        fetch.handler.diagnostics.metrics.shortened_fetches.one();
    }
    // Update the read order whenever it was used, even if nothing was shortened. A batch above the size
    // limits is returned only if its partition is read first, so every partition must get to the front.
    if reads.is_shortened || reads.is_reordered {
        fetch.update_read_order(&reads.served);
    }
    fetch.finish(responses)
}
