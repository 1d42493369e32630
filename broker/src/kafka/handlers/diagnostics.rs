//! Serves `explain` and `trace` queries that arrive in an ApiVersions request.

use minikafka_node::DiagnosticQuery;
use minikafka_wire::api::advertised;
use minikafka_wire::diagnostics::{DiagnosticRequest, DiagnosticResponse, TaggedBytes, VERSION};
use minikafka_wire::{ApiKey, RequestFrame};

use crate::explain::Explainer;

/// Returns the query in a request, if it has one.
pub(crate) fn query(frame: &RequestFrame) -> Option<DiagnosticRequest> {
    if (frame.key, frame.version) != (ApiKey::ApiVersions, VERSION) {
        return None;
    }
    frame.decode::<DiagnosticRequest>().ok().filter(|request| !request.route.is_empty())
}

pub(crate) async fn handle(request: DiagnosticRequest, explainer: Explainer) -> DiagnosticResponse {
    let params = request.params.into_iter().map(|param| (param.name, param.value)).collect();
    let result = match request.route.as_str() {
        "explain" => explainer.query(DiagnosticQuery::Explain, params).await,
        "trace" => explainer.query(DiagnosticQuery::Trace, params).await,
        other => Err(format!("unknown route '{other}'; expected explain or trace")),
    };
    let response = DiagnosticResponse { api_keys: advertised(), ..DiagnosticResponse::default() };
    match result {
        Ok(json) => DiagnosticResponse { json: TaggedBytes(json.to_string().into()), ..response },
        Err(invalid) => DiagnosticResponse { invalid: TaggedBytes(invalid.into()), ..response },
    }
}
