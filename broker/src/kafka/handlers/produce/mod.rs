//! Produce: validates the payloads and `acks` of the request, then appends to each partition independently.
//!
//! 1. `validation.rs` runs the checks that need no replica, and gives each partition a *slot* (`slot.rs`).
//! 2. `verification.rs` has the transaction coordinator confirm transactional batches.
//! 3. `appends.rs` checks the records of each batch, and appends it.
//! 4. `response.rs` waits for the acknowledgements that `acks` requires, and builds the response.
//!
//! A request's *turn* comes when its connection has responded to all earlier ones. Kafka starts a request
//! only then. Here it may append earlier, but an error that could be gone by its turn is not decided before.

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

/// A request that its handler has accepted.
pub(crate) enum Begun {
    /// Any other API, or a Produce request that will append by itself.
    Reply(Reply),
    /// The connection decides when to append, so that several requests can do so together.
    Produce(Appends),
}

impl From<Reply> for Begun {
    fn from(reply: Reply) -> Begun {
        Begun::Reply(reply)
    }
}

impl Begun {
    /// Appends without waiting for other requests.
    pub(crate) fn into_reply(self, offload: &Offload) -> Result<Reply, CloseReason> {
        match self {
            Begun::Reply(reply) => Ok(reply),
            Begun::Produce(appends) => appends.start(offload),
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
) -> Begun {
    let view = ClusterView { image: &handler.metadata.load(), listener: &client.listener };
    let is_small = request.items() <= MAX_INLINE_ITEMS;
    if is_small && all_exist(&request.topic_data, responder.version, &view) {
        return begin(request, responder, client, access, handler);
    }

    let client = client.clone();
    let access = access.cloned();
    let handler = Arc::clone(handler);
    Begun::Reply(Reply::Deferred(Box::pin(async move {
        // A missing partition may exist by then.
        client.turn.wait().await;
        if is_small {
            return begin(request, responder, &client, access.as_ref(), &handler).into_reply(&client.offload);
        }

        let (offloaded, permit) = client.offload.start(Work::Request).await;
        let begun = begin(request, responder, &client, access.as_ref(), &handler);
        // An append may wait for the disk, and must not occupy a worker meanwhile.
        drop(permit);
        Ok(begun.into_reply(&client.offload)?.holding(offloaded))
    })))
}

/// Prepares the appends of a request. One with a transactional id is deferred, to verify its batches first.
fn begin(
    request: ProduceRequest,
    responder: Responder,
    client: &Client,
    access: Option<&Access>,
    handler: &Arc<ProduceHandler>,
) -> Begun {
    let view = ClusterView { image: &handler.metadata.load(), listener: &client.listener };
    let ProduceRequest { transactional_id, acks, timeout_ms, topic_data } = request;
    let (topics, slots) = validate(topic_data, transactional_id.is_some(), responder.version, &view, access);
    let idempotent = is_idempotent(&slots);

    // The diagnostics record how this client writes.
    let names = topics.iter().map(|topic| view.topic_name(&topic.name, topic.topic_id));
    let timeout = Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0));
    let terms = WriteTerms { acks, timeout };
    let first = slots.first().and_then(|slot| slot.at);
    client.activity.produces(names, first, terms, idempotent, transactional_id.as_deref());

    let acks = parse_acks(acks);
    // Writes whose retries would be stored twice overlap less.
    client.turn.set_risks_duplicates(acks == Some(Acks::All) && idempotent != Some(true));

    let builder = ResponseBuilder {
        responder,
        topics,
        terms,
        listener: Arc::clone(&client.listener),
        activity: client.activity.clone(),
        handler: Arc::clone(handler),
    };
    let mut appends = Appends::new(slots, acks, timeout, builder, client.turn.clone());

    // With invalid `acks` every batch fails, so there is nothing to verify.
    let (Some(transactional_id), Some(_)) = (transactional_id, acks) else { return Begun::Produce(appends) };
    let offload = client.offload.clone();
    let transactions = Arc::clone(&handler.transactions);
    Begun::Reply(Reply::Deferred(Box::pin(async move {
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
