//! A node's HTTP server: `/health/live`, `/health/ready`, `/health/safe-to-stop`, `/metrics`, `/v1/state`,
//! `/v1/events`, `/v1/config`, `/v1/explain`, `/v1/trace`, `/v1/clients`, `/v1/watch` and, if enabled,
//! `/v1/faults`.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use axum::extract::{Query, State};
use axum::http::{HeaderName, Method, StatusCode, header};
use axum::routing::{get, post};
use axum::{Json, Router};
use minikafka_model::metric::node;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::history::History;
use crate::http_access::{HttpAccess, HttpRoutes};
use crate::http_guard::reject_browsers;
use crate::metrics::METRICS_TEXT;
use crate::net::{self, BoundSocket, Listener};
use crate::{Clock, ClockOffset, FaultKind, FaultSpec, Faults, ListedFault, Scrape, Shutdown};
use minikafka_report::LabAction;

/// A diagnostic query that needs data from other nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiagnosticQuery {
    /// `/v1/explain`: what would happen to a write now, and why.
    Explain,
    /// `/v1/trace`: the steps of one write.
    Trace,
    /// `/v1/clients`: the clients of all brokers.
    Clients,
    /// `/v1/fetchers`: the fetcher threads of all brokers.
    Fetchers,
    /// `/v1/timeline`: the events of all nodes.
    Timeline,
    /// `/health/safe-to-stop`: what stopping a node would lose. The result has the flags `safe` and
    /// `permanent`.
    SafeToStop,
}

/// The future result of a [`DiagnosticQuery`]. An error describes an invalid query.
pub type DiagnosticFuture = Pin<Box<dyn Future<Output = Result<Value, String>> + Send>>;

/// Supplies a node's HTTP responses. It runs on the HTTP thread, and only [`HttpHandler::query`] may wait for
/// the network.
pub trait HttpHandler: Send + Sync + 'static {
    /// The reasons why the node is not ready. Empty if it is ready.
    fn not_ready_because(&self) -> Vec<String>;
    /// The body of `/v1/state`.
    fn state(&self) -> Value;
    /// Returns up to `limit` events with a sequence number above `after`.
    fn events(&self, after: u64, limit: usize) -> Vec<Value>;
    /// The effective configuration, each value with its source.
    fn config(&self) -> Value;
    /// Runs a query across nodes with the given URL parameters.
    fn query(&self, query: DiagnosticQuery, params: BTreeMap<String, String>) -> DiagnosticFuture;
    /// Adds this node's metrics to a scrape.
    fn metrics(&self, scrape: &mut Scrape);
    /// The fields that the node's roles add to the response of `/v1/watch`.
    ///
    /// # Errors
    /// The JSON request is malformed.
    fn watch(&self, _request: &str) -> serde_json::Result<Value> {
        Ok(json!({}))
    }
    /// The history that stores the lab's actions.
    fn history(&self) -> Option<History> {
        None
    }
    /// Serves `POST /v1/faults/clients`, which exists only while fault injection is enabled.
    fn client_faults(&self, _request: &str) -> DiagnosticFuture {
        Box::pin(async { Err("this node is not a broker".to_owned()) })
    }
}

/// A bound HTTP server, not serving yet.
#[derive(Debug)]
pub struct HttpServer {
    listener: Listener,
    access: HttpAccess,
}

/// The body of `/`.
const INDEX: &str = "\
This is the HTTP server of one minikafka node. It is neither a Kafka listener nor the web UI.
`minikafka up` prints the address of the web UI, and `minikafka ui` serves it for other clusters.

/health/live            whether the process runs
/health/ready           whether the node is ready, or why not
/health/safe-to-stop    what stopping it would lose
/metrics                metrics for Prometheus
/v1/state               its current state
/v1/config              its configuration
/v1/events              its recent events
/v1/explain?topic=NAME  what would happen to a write now
/v1/clients             the clients of all brokers
/v1/fetchers            the fetcher threads of all brokers
/v1/timeline            the fencings, elections and refusals of all nodes
/v1/trace?id=ID         the steps of a traced write
";
/// The most events in one response.
const MAX_EVENTS: usize = 1000;
/// The pause between two checks of `/health/safe-to-stop`, each of which connects to every node.
const STOP_CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// How long shutdown waits for requests in progress.
const GRACE: Duration = Duration::from_secs(1);

/// The state that all routes receive.
#[derive(Clone)]
struct Shared {
    handler: Arc<dyn HttpHandler>,
    faults: Option<Arc<Faults>>,
    started: Instant,
    /// The start time in microseconds, which distinguishes the processes of one node.
    incarnation: u64,
    /// The number of requests to `/v1/watch` so far.
    polls: Arc<AtomicU64>,
}

/// The last event that a caller of `/v1/watch` has seen: its sequence number, and the process that gave it.
#[derive(Default, Deserialize)]
#[serde(default)]
struct EventCursor {
    incarnation: u64,
    after: u64,
}

#[derive(Serialize)]
struct WatchResponse {
    incarnation: u64,
    /// The number of earlier requests.
    polls: u64,
    not_ready: Vec<String>,
    events: Vec<Value>,
    faults: Vec<ListedFault>,
    #[serde(flatten)]
    roles: Value,
}

#[derive(Deserialize)]
struct EventsParams {
    #[serde(default)]
    after: u64,
    limit: Option<usize>,
}

#[derive(Deserialize)]
struct ClearFaultsParams {
    id: Option<u64>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PanicRequest {
    kind: Option<FaultKind>,
}

impl HttpServer {
    /// Listens on `address`, in any form that [`net::bind`] takes.
    ///
    /// # Errors
    /// The address cannot be bound.
    pub async fn bind(address: &str) -> std::io::Result<HttpServer> {
        let named = |e: std::io::Error| {
            let remedy = match e.kind() {
                std::io::ErrorKind::AddrInUse => {
                    "; give each node on this network its own port, in a container with KAFKA_MINIKAFKA_HTTP_LISTEN"
                }
                _ => "",
            };
            let message = format!("HTTP cannot listen on {address} (minikafka.http.listen): {e}{remedy}");
            std::io::Error::new(e.kind(), message)
        };
        let listener = net::bind(address).and_then(BoundSocket::listen).map_err(named)?;
        Ok(HttpServer { listener, access: HttpAccess::default() })
    }

    /// Restricts every route except liveness and readiness.
    #[must_use]
    pub fn with_access(self, access: HttpAccess) -> HttpServer {
        HttpServer { access, ..self }
    }

    /// The bound address.
    pub fn address(&self) -> SocketAddr {
        self.listener.address()
    }

    /// Serves until shutdown, then allows one second for open requests. Pass `faults` to enable fault
    /// injection.
    ///
    /// # Errors
    /// An I/O operation fails.
    pub async fn serve(
        self,
        handler: Arc<dyn HttpHandler>,
        faults: Option<Arc<Faults>>,
        shutdown: Shutdown,
    ) -> std::io::Result<()> {
        let guarded = read_only_routes().merge(control_routes(faults.is_some()));
        let guard = axum::middleware::from_fn_with_state(self.address(), reject_browsers);
        let incarnation = Clock::new().wall_us().unsigned_abs();
        let shared = Shared { handler, faults, started: Instant::now(), incarnation, polls: Arc::default() };
        let routes = HttpRoutes {
            router: probes().merge(guarded.route_layer(guard)).fallback(unknown_route).with_state(shared),
            is_public: |path| matches!(path, "/health/live" | "/health/ready"),
            refusal: match self.access.token {
                Some(_) => {
                    "send this node's minikafka.http.token in the header `Authorization: Bearer TOKEN`"
                }
                None => "a secured node serves only health checks until minikafka.http.token is set",
            },
        };

        let serving = self.access.serve(self.listener, routes, shutdown.clone());
        let grace_expired = async {
            shutdown.wait().await;
            tokio::time::sleep(GRACE).await;
        };
        tokio::select! { () = serving => Ok(()), () = grace_expired => Ok(()) }
    }
}

/// The routes for liveness and readiness probes, which anyone may use under any name.
fn probes() -> Router<Shared> {
    Router::new().route("/health/live", get(async || "ok\n")).route("/health/ready", get(ready))
}

/// The routes that only report the node's state.
fn read_only_routes() -> Router<Shared> {
    Router::new()
        .route("/", get(async || INDEX))
        .route("/metrics", get(metrics))
        .route("/v1/state", get(async |State(s): State<Shared>| Json(s.handler.state())))
        .route("/v1/config", get(async |State(s): State<Shared>| Json(s.handler.config())))
        .route("/v1/events", get(events))
        .route(
            "/v1/explain",
            get(async |state, params| diagnose(DiagnosticQuery::Explain, state, params).await),
        )
        .route(
            "/v1/clients",
            get(async |state, params| diagnose(DiagnosticQuery::Clients, state, params).await),
        )
        .route(
            "/v1/fetchers",
            get(async |state, params| diagnose(DiagnosticQuery::Fetchers, state, params).await),
        )
        .route(
            "/v1/timeline",
            get(async |state, params| diagnose(DiagnosticQuery::Timeline, state, params).await),
        )
        .route("/v1/trace", get(async |state, params| diagnose(DiagnosticQuery::Trace, state, params).await))
}

/// The routes that also take POST requests.
fn control_routes(with_faults: bool) -> Router<Shared> {
    let routes = Router::new()
        .route("/health/safe-to-stop", get(safe_to_stop).post(safe_to_stop))
        .route("/v1/watch", post(watch));
    if !with_faults {
        return routes;
    }

    routes
        .route("/v1/faults", get(list_faults).post(set_fault).delete(clear_faults))
        .route("/v1/faults/actions", post(note_action))
        .route("/v1/faults/clients", post(client_faults))
        .route("/v1/faults/clock", post(set_clock))
        .route("/v1/faults/panic", post(inject_panic))
}

async fn unknown_route() -> (StatusCode, Json<Value>) {
    (StatusCode::NOT_FOUND, Json(json!({"error": "this node has no such route; / lists them"})))
}

async fn ready(State(shared): State<Shared>) -> (StatusCode, Json<Value>) {
    let reasons = shared.handler.not_ready_because();
    let status = if reasons.is_empty() { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    (status, Json(json!({"ready": reasons.is_empty(), "because": reasons})))
}

/// Serves `/health/safe-to-stop`. With `wait_ms`, it repeats the check until the verdict is safe or
/// permanent, or the time is up. A POST also takes a lease.
async fn safe_to_stop(
    method: Method,
    State(shared): State<Shared>,
    Query(mut params): Query<BTreeMap<String, String>>,
) -> Result<(StatusCode, Json<Value>), (StatusCode, Json<Value>)> {
    let invalid = |error: String| (StatusCode::BAD_REQUEST, Json(json!({"error": error})));
    let wait_ms = params.remove("wait_ms").map_or(Ok(0), |text| {
        text.parse().map_err(|_| invalid(format!("wait_ms must be a number of milliseconds, not '{text}'")))
    })?;
    if params.insert("lease".to_owned(), (method == Method::POST).to_string()).is_some() {
        return Err(invalid("unknown parameter 'lease'; use POST to take a lease".to_owned()));
    }

    // A caller that waits intends to stop the node, so the handler may announce the stop to the leaders.
    if wait_ms > 0 {
        params.insert("waits".to_owned(), true.to_string());
    }

    let started = Instant::now();
    loop {
        let verdict =
            shared.handler.query(DiagnosticQuery::SafeToStop, params.clone()).await.map_err(invalid)?;
        if verdict["safe"] == true {
            return Ok((StatusCode::OK, Json(verdict)));
        }
        let left = Duration::from_millis(wait_ms).saturating_sub(started.elapsed());
        if verdict["permanent"] == true || left.is_zero() {
            return Ok((StatusCode::SERVICE_UNAVAILABLE, Json(verdict)));
        }
        tokio::time::sleep(left.min(STOP_CHECK_INTERVAL)).await;
    }
}

async fn metrics(State(shared): State<Shared>) -> ([(HeaderName, &'static str); 1], String) {
    let mut scrape = Scrape::default();
    scrape.put(&node::BUILD, &[&env!("CARGO_PKG_VERSION")], 1);
    scrape.seconds(&node::UPTIME, &[], shared.started.elapsed());
    if let Some(bytes) = crate::platform::live_heap_bytes() {
        scrape.put(&node::HEAP_LIVE, &[], bytes);
    }
    let mut active: BTreeMap<&str, usize> = BTreeMap::new();
    for fault in shared.faults.iter().flat_map(|faults| faults.list()) {
        *active.entry(fault.spec.kind.word()).or_default() += 1;
    }
    active.into_iter().for_each(|(kind, count)| scrape.put(&node::FAULTS, &[&kind], count));
    shared.handler.metrics(&mut scrape);
    ([(header::CONTENT_TYPE, METRICS_TEXT)], scrape.text())
}

async fn diagnose(
    query: DiagnosticQuery,
    State(shared): State<Shared>,
    Query(params): Query<BTreeMap<String, String>>,
) -> (StatusCode, Json<Value>) {
    respond(shared.handler.query(query, params)).await
}

async fn client_faults(State(shared): State<Shared>, body: String) -> (StatusCode, Json<Value>) {
    respond(shared.handler.client_faults(&body)).await
}

async fn respond(result: DiagnosticFuture) -> (StatusCode, Json<Value>) {
    match result.await {
        Ok(response) => (StatusCode::OK, Json(response)),
        Err(error) => (StatusCode::BAD_REQUEST, Json(json!({"error": error}))),
    }
}

async fn events(State(shared): State<Shared>, Query(query): Query<EventsParams>) -> Json<Value> {
    let limit = query.limit.unwrap_or(MAX_EVENTS).min(MAX_EVENTS);
    Json(json!({"events": shared.handler.events(query.after, limit)}))
}

/// Serves `/v1/watch`: readiness, faults, the state of the roles, and the events after the caller's cursor.
async fn watch(
    State(shared): State<Shared>,
    body: String,
) -> Result<Json<WatchResponse>, (StatusCode, Json<Value>)> {
    let invalid =
        |error| (StatusCode::BAD_REQUEST, Json(json!({"error": format!("invalid request: {error}")})));
    // The cursor of an earlier process does not apply, because sequence numbers restart if the history is lost.
    let cursor: EventCursor = serde_json::from_str(&body).map_err(invalid)?;
    let after = if cursor.incarnation == shared.incarnation { cursor.after } else { 0 };
    Ok(Json(WatchResponse {
        incarnation: shared.incarnation,
        polls: shared.polls.fetch_add(1, Ordering::Relaxed),
        not_ready: shared.handler.not_ready_because(),
        events: shared.handler.events(after, MAX_EVENTS),
        faults: shared.faults.map(|faults| faults.list()).unwrap_or_default(),
        roles: shared.handler.watch(&body).map_err(invalid)?,
    }))
}

async fn list_faults(State(shared): State<Shared>) -> Json<Value> {
    Json(json!({"faults": shared.faults.map(|f| f.list()).unwrap_or_default()}))
}

async fn set_fault(State(shared): State<Shared>, body: String) -> (StatusCode, Json<Value>) {
    let spec: FaultSpec = match serde_json::from_str(&body) {
        Ok(spec) => spec,
        Err(error) => {
            return (StatusCode::BAD_REQUEST, Json(json!({"error": format!("not a fault: {error}")})));
        }
    };
    match shared.faults.map(|faults| faults.set(spec)) {
        Some(Ok(id)) => (StatusCode::OK, Json(json!({"id": id}))),
        Some(Err(error)) => (StatusCode::BAD_REQUEST, Json(json!({"error": error}))),
        None => (StatusCode::NOT_FOUND, Json(json!({"error": "faults are not enabled"}))),
    }
}

async fn note_action(State(shared): State<Shared>, body: String) -> (StatusCode, Json<Value>) {
    respond(Box::pin(async move {
        let LabAction { id, text } =
            serde_json::from_str(&body).map_err(|error| format!("invalid request: {error}"))?;
        if let Some(history) = shared.handler.history() {
            history.note_action(id, text).await;
        }
        Ok(Value::Null)
    }))
    .await
}

async fn set_clock(body: String) -> (StatusCode, Json<Value>) {
    match serde_json::from_str::<ClockOffset>(&body) {
        Ok(offset) => {
            Clock::set_offset(offset);
            (StatusCode::OK, Json(json!(offset)))
        }
        Err(error) => {
            (StatusCode::BAD_REQUEST, Json(json!({"error": format!("not a clock offset: {error}")})))
        }
    }
}

/// Panics in the next activity of the given kind, or in this handler if no kind is given.
async fn inject_panic(State(shared): State<Shared>, Json(request): Json<PanicRequest>) -> StatusCode {
    let Some(faults) = shared.faults else { return StatusCode::NOT_FOUND };
    let Some(kind) = request.kind else { panic!("injected panic in http") };
    faults.inject_panic(kind);
    StatusCode::ACCEPTED
}

async fn clear_faults(State(shared): State<Shared>, Query(which): Query<ClearFaultsParams>) -> Json<Value> {
    Json(json!({"ended": shared.faults.map(|faults| faults.clear(which.id)).unwrap_or_default()}))
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpStream;

    use super::*;

    struct TestHandler;

    impl HttpHandler for TestHandler {
        fn not_ready_because(&self) -> Vec<String> {
            vec!["the broker is fenced".to_owned()]
        }

        fn state(&self) -> Value {
            json!({"replicas": []})
        }

        fn events(&self, after: u64, limit: usize) -> Vec<Value> {
            (after + 1..=after + 3).take(limit).map(|seq| json!({"seq": seq})).collect()
        }

        fn config(&self) -> Value {
            json!({"node.id": {"value": "1", "source": "default"}})
        }

        fn query(&self, _: DiagnosticQuery, params: BTreeMap<String, String>) -> DiagnosticFuture {
            Box::pin(async move {
                params
                    .get("topic")
                    .map(|topic| json!({"text": topic}))
                    .ok_or_else(|| "topic is missing".to_owned())
            })
        }

        fn metrics(&self, scrape: &mut Scrape) {
            scrape.put(&minikafka_model::metric::broker::LEADERS, &[], 5);
        }
    }

    async fn request(address: SocketAddr, request: &str, body: &str) -> (u16, Value) {
        let mut stream = TcpStream::connect(address).await.expect("connected");
        let text = format!(
            "{request} HTTP/1.1\r\nhost: x\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        );
        stream.write_all(text.as_bytes()).await.expect("sent");
        let mut response = String::new();
        stream.read_to_string(&mut response).await.expect("answered");
        let status = response.split(' ').nth(1).and_then(|status| status.parse().ok()).expect("a status");
        let body = response.split_once("\r\n\r\n").map_or("", |(_, body)| body);
        (status, serde_json::from_str(body).unwrap_or(Value::Null))
    }

    async fn served(
        faults: Option<Arc<Faults>>,
    ) -> (SocketAddr, Shutdown, tokio::task::JoinHandle<std::io::Result<()>>) {
        let server = HttpServer::bind("127.0.0.1:0").await.expect("bound");
        let (address, shutdown) = (server.address(), Shutdown::new());
        let task = tokio::spawn(server.serve(Arc::new(TestHandler), faults, shutdown.clone()));
        (address, shutdown, task)
    }

    #[tokio::test]
    async fn routes_serve_the_handlers_data() {
        let (address, shutdown, task) = served(None).await;
        assert_eq!(request(address, "GET /health/live", "").await.0, 200);
        let (status, body) = request(address, "GET /health/ready", "").await;
        assert_eq!((status, &body["because"][0]), (503, &json!("the broker is fenced")));
        assert_eq!(request(address, "GET /v1/state", "").await, (200, json!({"replicas": []})));
        assert_eq!(request(address, "GET /v1/config", "").await.1["node.id"]["value"], "1");
        let (_, body) = request(address, "GET /v1/events?after=5&limit=2", "").await;
        assert_eq!(body, json!({"events": [{"seq": 6}, {"seq": 7}]}));
        assert_eq!(request(address, "GET /v1/events?after=x", "").await.0, 400);
        assert_eq!(request(address, "GET /v1/explain?topic=t", "").await, (200, json!({"text": "t"})));
        assert_eq!(
            request(address, "GET /v1/explain", "").await,
            (400, json!({"error": "topic is missing"}))
        );
        assert_eq!(request(address, "GET /v1/faults", "").await.0, 404, "faults are not enabled");
        assert_eq!(request(address, "POST /v1/faults", "{}").await.0, 404);
        assert_eq!(request(address, "POST /v1/faults/clock", "{}").await.0, 404);
        assert_eq!(request(address, "POST /v1/faults/panic", "{}").await.0, 404);
        shutdown.request();
        task.await.expect("the task lives").expect("ended in order");
    }

    #[tokio::test]
    async fn faults_are_set_listed_and_cleared() {
        let faults = Arc::new(Faults::new());
        let (address, ..) = served(Some(faults.clone())).await;
        let spec = r#"{"kind":"replication","peer":"2","direction":"in","action":"drop","for_ms":60000}"#;
        assert_eq!(request(address, "POST /v1/faults", spec).await, (200, json!({"id": 1})));
        let (_, listed) = request(address, "GET /v1/faults", "").await;
        assert_eq!(
            (&listed["faults"][0]["kind"], &listed["faults"][0]["bitten"]),
            (&json!("replication"), &json!(0))
        );
        for (bad, word) in [
            ("nonsense", "not a fault"),
            (r#"{"kind":"replication","action":"drop","for_ms":1,"spelling":1}"#, "spelling"),
            (r#"{"kind":"disk","action":"drop","for_ms":1}"#, "slow"),
        ] {
            let (status, body) = request(address, "POST /v1/faults", bad).await;
            assert!(status == 400 && body["error"].as_str().is_some_and(|e| e.contains(word)), "{body}");
        }
        assert_eq!(request(address, "DELETE /v1/faults?id=7", "").await.1, json!({"ended": 0}));
        assert_eq!(request(address, "DELETE /v1/faults", "").await.1, json!({"ended": 1}));
        assert!(faults.list().is_empty());
    }

    #[tokio::test]
    async fn a_stalled_client_does_not_block_shutdown() {
        let (address, shutdown, task) = served(None).await;
        let mut stream = TcpStream::connect(address).await.expect("connected");
        stream.write_all(b"GET /v1/state HTTP/1.1\r\nhost:").await.expect("sent");
        assert_eq!(request(address, "GET /health/live", "").await.0, 200);
        shutdown.request();
        let ended = tokio::time::timeout(10 * GRACE, task).await.expect("in time");
        ended.expect("the task lives").expect("ended in order");
    }

    #[tokio::test]
    async fn a_port_in_use_is_named() {
        let taken = HttpServer::bind("127.0.0.1:0").await.expect("bound");
        let error = HttpServer::bind(&taken.address().to_string()).await.expect_err("in use").to_string();
        assert!(
            error.contains(&taken.address().to_string()) && error.contains("minikafka.http.listen"),
            "{error}"
        );
    }
}
