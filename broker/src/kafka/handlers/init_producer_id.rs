//! InitProducerId: assigns an id and an epoch to an idempotent or transactional producer.

use std::sync::Arc;
use std::time::Duration;

use minikafka_model::ErrorCode;
use minikafka_transaction::{Body, Producer};
use minikafka_wire::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};

use super::transaction::wire_code;
use crate::controller_link::ProducerIds;
use crate::coordinator::TransactionCoordinator;

/// How long a request waits for an id block before it fails with COORDINATOR_LOAD_IN_PROGRESS.
const TIMEOUT: Duration = Duration::from_secs(1);

/// The first version that can fail with PRODUCER_FENCED.
const KNOWS_FENCED: i16 = 4;

// The id and epoch of a producer that has none.
const NO_ID: i64 = -1;
const NO_EPOCH: i16 = -1;

/// Passes a request with a transactional id to its coordinator. A producer without a transactional id always
/// gets a new id from this broker's id block, with epoch 0.
pub(crate) fn handle(
    request: InitProducerIdRequest,
    version: i16,
    ids: &Arc<ProducerIds>,
    transactions: &TransactionCoordinator,
) -> impl Future<Output = InitProducerIdResponse> + use<> {
    let current = match (request.producer_id, request.producer_epoch) {
        (NO_ID, NO_EPOCH) => Ok(None),
        (NO_ID, _) | (_, NO_EPOCH) => Err(ErrorCode::InvalidRequest),
        (id, epoch) => Ok(Some(Producer::new(id, epoch))),
    };

    // A transactional request reaches its coordinator now, before the future is polled.
    let submitted = current.map(|current| {
        let body = Body::Init { timeout_ms: request.transaction_timeout_ms, current };
        request.transactional_id.map(|id| transactions.submit(id.into(), body))
    });
    let ids = Arc::clone(ids);
    let assigned = async move {
        match submitted? {
            Some(response) => response.await?.producer(),
            None => {
                let id = ids.next_within(TIMEOUT).await.ok_or(ErrorCode::CoordinatorLoadInProgress)?;
                Ok(Producer::new(id.0, 0))
            }
        }
    };

    async move {
        let (error_code, producer_id, producer_epoch) = match assigned.await {
            Ok(producer) => (ErrorCode::None.code(), producer.id.0, producer.epoch.0),
            Err(code) => (wire_code(code, version >= KNOWS_FENCED), NO_ID, NO_EPOCH),
        };
        InitProducerIdResponse { error_code, producer_id, producer_epoch, ..Default::default() }
    }
}
