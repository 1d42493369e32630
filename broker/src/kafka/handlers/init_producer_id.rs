//! InitProducerId: assigns an id to an idempotent producer.

use std::sync::Arc;
use std::time::Duration;

use minikafka_model::ErrorCode;
use minikafka_wire::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};

use crate::controller_link::ProducerIds;

/// How long a request waits for an id block before it fails with COORDINATOR_LOAD_IN_PROGRESS.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Returns an error response if the request is invalid or transactional. The client's previous id and epoch
/// are ignored, but must be both set or both unset.
pub(crate) fn refusal(request: &InitProducerIdRequest) -> Option<InitProducerIdResponse> {
    let failed = |code: ErrorCode| InitProducerIdResponse {
        error_code: code.code(),
        producer_epoch: -1,
        ..InitProducerIdResponse::default()
    };
    if (request.producer_id == -1) != (request.producer_epoch == -1) {
        return Some(failed(ErrorCode::InvalidRequest));
    }
    match request.transactional_id.as_deref() {
        None => None,
        Some("") => Some(failed(ErrorCode::InvalidRequest)),
        // Transactions are not supported.
        Some(_) => Some(failed(ErrorCode::NotCoordinator)),
    }
}

/// Assigns an id from this broker's block.
pub(crate) async fn handle(ids: Arc<ProducerIds>) -> InitProducerIdResponse {
    match ids.next_within(TIMEOUT).await {
        Some(id) => InitProducerIdResponse {
            producer_id: id.0,
            producer_epoch: 0,
            ..InitProducerIdResponse::default()
        },
        None => InitProducerIdResponse {
            error_code: ErrorCode::CoordinatorLoadInProgress.code(),
            producer_epoch: -1,
            ..InitProducerIdResponse::default()
        },
    }
}
