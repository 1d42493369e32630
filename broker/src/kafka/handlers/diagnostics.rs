//! Serves the diagnostic queries of minikafka's own tools, such as `explain` and `trace`. A query travels
//! inside an ApiVersions request, as a route and parameters. The response carries JSON, or an error message.

use bytes::Bytes;
use minikafka_node::DiagnosticQuery;
use minikafka_report::controller_contact::{self, ControllerContact};
use minikafka_wire::api::advertised;
use minikafka_wire::diagnostics::{DiagnosticRequest, DiagnosticResponse, TaggedBytes, VERSION};
use minikafka_wire::{ApiKey, RequestFrame};
use serde::Serialize;
use serde_json::Value;

use super::query_params::{Params, param};
use super::{log_queries, release};
use crate::diagnostics::explain::Explainer;

/// Whether a request carries a query.
pub(crate) fn is_query(frame: &RequestFrame) -> bool {
    (frame.key, frame.version) == (ApiKey::ApiVersions, VERSION)
        && frame.decode::<DiagnosticRequest>().is_ok_and(|request| !request.route.is_empty())
}

/// Runs a query, either over the entire cluster or on this broker alone.
pub(crate) async fn handle(request: DiagnosticRequest, explainer: Explainer) -> DiagnosticResponse {
    let params = request.params.into_iter().map(|param| (param.name, param.value)).collect();
    let cluster_query = match request.route.as_str() {
        "explain" => Some(DiagnosticQuery::Explain),
        "trace" => Some(DiagnosticQuery::Trace),
        "clients" => Some(DiagnosticQuery::Clients),
        "fetchers" => Some(DiagnosticQuery::Fetchers),
        "timeline" => Some(DiagnosticQuery::Timeline),
        "safe-to-stop" => Some(DiagnosticQuery::SafeToStop),
        _ => None,
    };

    let result = match cluster_query {
        Some(query) => {
            // `explain` runs on the blocking pool. Parsing and evaluating the reports of a large cluster
            // would delay the writes on this network thread.
            let scheduler = explainer.replicas.scheduler.clone();
            let response = scheduler.isolate_while(explainer.query(query, params), move || {
                matches!(
                    query,
                    DiagnosticQuery::Explain | DiagnosticQuery::Fetchers | DiagnosticQuery::Timeline
                )
            });
            response.await.map(|json| (json, Bytes::new()))
        }
        None if request.route == "versions" => Ok((explainer.versions().await, Bytes::new())),
        None if request.route == controller_contact::ROUTE => {
            let silent_ms = explainer.diagnostics.silent_controllers().map(|it| it.controllers_silent_ms);
            Ok((json(ControllerContact { broker: explainer.id, silent_ms }), Bytes::new()))
        }
        None => {
            let diagnostics = explainer.diagnostics.clone();
            let _permit = diagnostics.queries.acquire().await;
            let query = move || query_this_broker(&explainer, &request.route, &params);
            tokio::task::spawn_blocking(query).await.unwrap_or_else(|error| Err(error.to_string()))
        }
    };

    let response = DiagnosticResponse { api_keys: advertised(), ..DiagnosticResponse::default() };
    match result {
        Ok((json, records)) => DiagnosticResponse {
            json: TaggedBytes(json.to_string().into()),
            records: TaggedBytes(records),
            ..response
        },
        Err(invalid) => DiagnosticResponse { invalid: TaggedBytes(invalid.into()), ..response },
    }
}

fn json(value: impl Serialize) -> Value {
    serde_json::to_value(value).unwrap_or_default()
}

/// Runs a query that needs only this broker, and may block. Returns its JSON result, and the record batches
/// of a `log` query.
fn query_this_broker(broker: &Explainer, route: &str, params: &Params) -> Result<(Value, Bytes), String> {
    match route {
        "group" => Ok((json(broker.coordinator(&param::<String>(params, "id")?)), Bytes::new())),
        "offsets" => Ok((json(log_queries::offsets(broker, params)?), Bytes::new())),
        "log" => log_queries::read(broker, params).map(|(page, records)| (json(page), records)),
        minikafka_report::release::ROUTE => Ok((json(release::release(broker, params)?), Bytes::new())),
        other => Err(format!(
            "unknown route '{other}'; expected explain, trace, clients, fetchers, timeline, safe-to-stop, \
             versions, group, offsets, log, controller-contact or release"
        )),
    }
}
