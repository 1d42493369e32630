//! UnregisterBroker: forwarded to the active controller.

use minikafka_model::ErrorCode;
use minikafka_proto::cluster::UnregisterBroker;
use minikafka_wire::unregister_broker::{UnregisterBrokerRequest, UnregisterBrokerResponse};

use super::outcome::api_error;
use crate::controller_link::Forwarder;

/// Permanently removes a broker's registration.
pub(crate) async fn handle(
    request: UnregisterBrokerRequest,
    forwarder: Forwarder,
) -> UnregisterBrokerResponse {
    let response =
        forwarder.forward_with_max_timeout(UnregisterBroker { broker_id: request.broker_id }).await;
    // On success Kafka sends an empty message rather than null.
    let done = (ErrorCode::None, Some(String::new()));
    let (code, error_message) = response.as_ref().err().map_or(done, api_error);
    UnregisterBrokerResponse { error_code: code.code(), error_message, ..UnregisterBrokerResponse::default() }
}
