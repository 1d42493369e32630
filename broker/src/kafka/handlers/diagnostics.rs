//! Serves `explain`, `trace` and `clients` queries that arrive in an ApiVersions request.

use minikafka_node::DiagnosticQuery;
use minikafka_wire::api::advertised;
use minikafka_wire::diagnostics::{DiagnosticRequest, DiagnosticResponse, TaggedBytes, VERSION};
use minikafka_wire::{ApiKey, RequestFrame};

use crate::explain::Explainer;

/// Whether a request carries a query.
pub(crate) fn is_query(frame: &RequestFrame) -> bool {
    (frame.key, frame.version) == (ApiKey::ApiVersions, VERSION)
        && frame.decode::<DiagnosticRequest>().is_ok_and(|request| !request.route.is_empty())
}

pub(crate) async fn handle(request: DiagnosticRequest, explainer: Explainer) -> DiagnosticResponse {
    let params = request.params.into_iter().map(|param| (param.name, param.value)).collect();
    let result = match request.route.as_str() {
        "explain" => explainer.query(DiagnosticQuery::Explain, params).await,
        "trace" => explainer.query(DiagnosticQuery::Trace, params).await,
        "clients" => explainer.query(DiagnosticQuery::Clients, params).await,
        other => Err(format!("unknown route '{other}'; expected explain, trace or clients")),
    };
    let response = DiagnosticResponse { api_keys: advertised(), ..DiagnosticResponse::default() };
    match result {
        Ok(json) => DiagnosticResponse { json: TaggedBytes(json.to_string().into()), ..response },
        Err(invalid) => DiagnosticResponse { invalid: TaggedBytes(invalid.into()), ..response },
    }
}
