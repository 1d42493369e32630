//! Produce: validates the payloads and `acks` of the request, then appends to each partition independently.
//!
//! 1. `validation.rs` runs the checks that need no replica, and gives each partition a *slot* (`slot.rs`).
//! 2. `verification.rs` has the transaction coordinator confirm transactional batches.
//! 3. `appends.rs` checks the records of each batch, and appends it.
//! 4. `response.rs` waits for the acknowledgements that `acks` requires, and builds the response.
//!
//! Kafka handles the requests of a connection one at a time: it starts each when it has responded to all
//! earlier ones. We call that moment the request's *turn*. This broker may append before the turn, which is
//! faster, but it must not reject a write that Kafka would have accepted. For example, a partition that is
//! missing now may exist by the request's turn. Such a request waits for its turn, and is checked again.

mod appends;
mod response;
mod slot;
mod validation;
mod verification;

use std::sync::Arc;
use std::time::Duration;

use minikafka_model::batch::BatchHeader;
use minikafka_node::Clock;
use minikafka_replication::Acks;
use minikafka_wire::produce::ProduceRequest;

use crate::coordinator::TransactionCoordinator;
use crate::diagnostics::{Diagnostics, WriteTerms};
use crate::kafka::authorization::Access;
use crate::kafka::client::Client;
use crate::kafka::cluster_view::ClusterView;
use crate::kafka::item_limit::Items;
use crate::kafka::offload::{Offload, Work};
use crate::kafka::reply::{CloseReason, Reply, Responder};
use crate::metadata_cache::MetadataCache;
use crate::replica_manager::ReplicaManager;
pub(crate) use appends::{Appends, append_together};
use response::ResponseBuilder;
use slot::{Slot, State};
use validation::{all_exist, validate};
use verification::verify;

/// The most topics and partitions in a request that is handled on a network thread.
const MAX_INLINE_ITEMS: usize = 4096;

/// The components that Produce requests use.
#[derive(Debug)]
pub(crate) struct ProduceHandler {
    pub(crate) transactions: Arc<TransactionCoordinator>,
    pub(crate) clock: Clock,
    pub(crate) metadata: Arc<MetadataCache>,
    pub(crate) replicas: Arc<ReplicaManager>,
    pub(crate) diagnostics: Arc<Diagnostics>,
}

/// What a handler returns to the connection. A Produce request may return with its appends still to be made.
pub(crate) enum HandlerOutput {
    /// The reply to a request of another API, or to a Produce request whose deferred reply makes the appends
    /// itself.
    Reply(Reply),
    /// A Produce request that has not appended yet. The connection decides when it does, so that several
    /// requests can share one disk write.
    Produce(Appends),
}

impl From<Reply> for HandlerOutput {
    fn from(reply: Reply) -> HandlerOutput {
        HandlerOutput::Reply(reply)
    }
}

impl HandlerOutput {
    /// Returns the reply. Pending appends start now, without being combined with those of other requests.
    pub(crate) fn into_reply(self, offload: &Offload) -> Result<Reply, CloseReason> {
        match self {
            HandlerOutput::Reply(reply) => Ok(reply),
            HandlerOutput::Produce(appends) => appends.start(offload),
        }
    }
}

/// Validates the request. Its response will wait for the acknowledgements that `acks` requires.
///
/// A request with very many partitions, or with one that this broker does not know, is deferred until its
/// turn.
pub(crate) fn handle(
    request: ProduceRequest,
    responder: Responder,
    client: &Client,
    access: Option<&Access>,
    handler: &Arc<ProduceHandler>,
) -> HandlerOutput {
    let view = ClusterView { image: &handler.metadata.load(), listener: &client.listener };
    let is_small = request.items() <= MAX_INLINE_ITEMS;
    if is_small && all_exist(&request.topic_data, responder.version, &view) {
        return prepare_appends(request, responder, client, access, handler);
    }

    let client = client.clone();
    let access = access.cloned();
    let handler = Arc::clone(handler);
    HandlerOutput::Reply(Reply::Deferred(Box::pin(async move {
        // A partition that is missing now may exist once the earlier requests have their responses.
        client.turn.wait().await;
        if is_small {
            return prepare_appends(request, responder, &client, access.as_ref(), &handler)
                .into_reply(&client.offload);
        }

        let (offloaded, permit) = client.offload.start(Work::Request).await;
        let output = prepare_appends(request, responder, &client, access.as_ref(), &handler);
        // The permit limits concurrent expensive work. Release it before appending, which may wait for the
        // disk.
        drop(permit);
        Ok(output.into_reply(&client.offload)?.holding(offloaded))
    })))
}

/// Prepares the appends. A request with a transactional id is deferred, to verify its batches first.
fn prepare_appends(
    request: ProduceRequest,
    responder: Responder,
    client: &Client,
    access: Option<&Access>,
    handler: &Arc<ProduceHandler>,
) -> HandlerOutput {
    let view = ClusterView { image: &handler.metadata.load(), listener: &client.listener };
    let ProduceRequest { transactional_id, acks, timeout_ms, topic_data, required_isr } = request;
    let (topics, slots) = validate(topic_data, transactional_id.is_some(), responder.version, &view, access);
    let idempotent = is_idempotent(&slots);

    // The diagnostics record how this client writes.
    let names = topics.iter().map(|topic| view.topic_name(&topic.name, topic.topic_id));
    let timeout = Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0));
    let terms = WriteTerms { acks, timeout };
    let first_partition = slots.first().and_then(|slot| slot.at);
    client.activity.produces(names, first_partition, terms, idempotent, transactional_id.as_deref());

    let acks = parse_acks(acks);
    // If pipelined `acks=all` writes stall, the client times out and retries all of them. Without
    // idempotence, each retry is stored as a duplicate, so the connection keeps fewer such writes in flight.
    let risks_duplicates = acks == Some(Acks::All) && idempotent != Some(true);
    client.turn.set_risks_duplicates(risks_duplicates);

    let builder = ResponseBuilder {
        responder,
        topics,
        terms,
        listener: Arc::clone(&client.listener),
        activity: client.activity.clone(),
        handler: Arc::clone(handler),
    };
    let required_isr = usize::try_from(required_isr).unwrap_or(0);
    let mut appends = Appends::new(slots, acks, required_isr, timeout, builder, client.turn.clone());

    // Only a transactional request needs verification. With invalid `acks`, every batch fails anyway.
    let (Some(transactional_id), Some(_)) = (transactional_id, acks) else {
        return HandlerOutput::Produce(appends);
    };
    let offload = client.offload.clone();
    let transactions = Arc::clone(&handler.transactions);
    HandlerOutput::Reply(Reply::Deferred(Box::pin(async move {
        verify(&mut appends, transactional_id, responder.version, &transactions).await;
        appends.start(&offload)
    })))
}

/// Whether the first valid batch has a producer id. `None` if the request has no valid batch.
fn is_idempotent(slots: &[Slot]) -> Option<bool> {
    slots.iter().find_map(|slot| match &slot.state {
        State::Payload(records) => Some(BatchHeader::parse(records).ok()?.producer_id.is_some()),
        _ => None,
    })
}

/// Returns `None` for a value that fails the batches with INVALID_REQUIRED_ACKS.
fn parse_acks(acks: i16) -> Option<Acks> {
    match acks {
        0 => Some(Acks::None),
        1 => Some(Acks::Leader),
        -1 => Some(Acks::All),
        _ => None,
    }
}
