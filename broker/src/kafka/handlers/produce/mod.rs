//! Produce: validates the payloads and `acks` of the request, then appends to each partition independently.

mod appends;
mod response;
mod slot;
mod validation;

use std::sync::Arc;
use std::time::Duration;

use minikafka_model::ErrorCode;
use minikafka_model::batch::BatchHeader;
use minikafka_node::Clock;
use minikafka_replication::Acks;
use minikafka_transaction::Producer;
use minikafka_wire::produce::ProduceRequest;

use crate::coordinator::{TransactionCoordinator, TransactionalWrite};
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
use slot::State;
use validation::{all_exist, validate};

/// First version whose clients handle TRANSACTION_ABORTABLE.
const KNOWS_ABORTABLE: i16 = 11;
/// First version that adds its partitions to the transaction (KIP-890).
const TRANSACTION_V2: i16 = 12;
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
    let (client, access, handler) = (client.clone(), access.cloned(), Arc::clone(handler));
    Begun::Reply(Reply::Deferred(Box::pin(async move {
        // A missing partition may exist by then.
        client.turn.wait().await;
        if is_small {
            return begin(request, responder, &client, access.as_ref(), &handler).into_reply(&client.offload);
        }
        let (offloaded, permit) = client.offload.start(Work::Request).await;
        let begun = begin(request, responder, &client, access.as_ref(), &handler);
        drop(permit);
        Ok(begun.into_reply(&client.offload)?.holding(offloaded))
    })))
}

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
    let idempotent = slots.iter().find_map(|slot| match &slot.state {
        State::Payload(records) => Some(BatchHeader::parse(records).ok()?.producer_id.is_some()),
        _ => None,
    });
    let names = topics.iter().map(|it| view.topic_name(&it.name, it.topic_id));
    let timeout = Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0));
    let terms = WriteTerms { acks, timeout };
    let first = slots.first().and_then(|slot| slot.at);
    client.activity.produces(names, first, terms, idempotent, transactional_id.as_deref());
    let acks = match acks {
        0 => Some(Acks::None),
        1 => Some(Acks::Leader),
        -1 => Some(Acks::All),
        _ => None,
    };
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
    let Some(id) = transactional_id.filter(|_| acks.is_some()) else { return Begun::Produce(appends) };
    let (offload, transactions) = (client.offload.clone(), Arc::clone(&handler.transactions));
    Begun::Reply(Reply::Deferred(Box::pin(async move {
        verify(&mut appends, id, responder.version, &transactions).await;
        appends.start(&offload)
    })))
}

/// Gives each transactional batch its guard, or fails it. A failure counts only in the request's turn.
async fn verify(
    appends: &mut Appends,
    transactional_id: String,
    version: i16,
    coordinator: &Arc<TransactionCoordinator>,
) {
    let (mut slots, mut producers, mut batches) = (Vec::new(), Vec::new(), Vec::new());
    for slot in &mut appends.slots {
        if let (Some(at), State::Payload(records)) = (slot.at, &slot.state)
            && let Ok(header) = BatchHeader::parse(records)
            && header.is_transactional()
        {
            slots.push(slot);
            producers.push(Producer::new(header.producer_id.map_or(-1, |id| id.0), header.producer_epoch.0));
            batches.push((at, header.base_sequence));
        }
    }
    producers.dedup();
    let guards = if let [producer] = producers[..] {
        let (v2, knows_abortable) = (version >= TRANSACTION_V2, version >= KNOWS_ABORTABLE);
        let write = TransactionalWrite { transactional_id, producer, batches, v2, knows_abortable };
        let is_early = !appends.turn.has_come();
        let mut guards = coordinator.verify(write.clone()).await;
        if is_early && guards.iter().any(Result::is_err) {
            appends.turn.wait().await;
            guards = coordinator.verify(write).await;
        }
        guards
    } else {
        vec![Err(ErrorCode::InvalidProducerIdMapping); batches.len()]
    };
    for (slot, result) in slots.into_iter().zip(guards) {
        match result {
            Ok(guard) => slot.guard = Some(guard),
            Err(code) => slot.state = unverified(code),
        }
    }
}

fn unverified(code: ErrorCode) -> State {
    let (code, message) = match code {
        // Every client retries this code, and keeps its metadata.
        ErrorCode::CoordinatorNotAvailable => {
            (ErrorCode::NotEnoughReplicas, "The transaction coordinator cannot confirm the write yet.")
        }
        ErrorCode::InvalidTxnState => (code, "Partition was not added to the transaction"),
        _ => return State::Failed(code, None),
    };
    State::Failed(code, Some(message.to_owned()))
}
