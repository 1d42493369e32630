//! The HTTP routes. `docs/reference/http.md` describes them.

mod assets;
mod console;
mod guard;
mod stream;

use std::num::NonZeroU8;
use std::path::PathBuf;
use std::sync::Arc;

use axum::extract::{DefaultBodyLimit, Path, State};
use axum::http::Uri;
use axum::routing::{delete, get, post, put};
use axum::{Json, Router, middleware};
use minikafka_codec::Codec;
use minikafka_lab::{ActionRecord, GroupOutcome, Heal, Prediction, RuleStatus, Scenario};
use minikafka_lab_engine::{Error, Lab};
use serde::Deserialize;
use serde::Serialize;
use serde::de::DeserializeOwned;

pub(crate) use guard::Guard;

const MAX_BODY_BYTES: usize = 4096;

type Response<T = Done> = Result<Json<T>, Error>;

/// The empty JSON object, for a request that has no result.
#[derive(Serialize)]
struct Done {}

#[derive(Serialize)]
struct Predictions {
    predictions: Vec<Prediction>,
}

#[derive(Serialize)]
struct Scenarios {
    scenarios: Vec<Scenario>,
}

#[derive(Serialize)]
struct Rules {
    rules: Vec<RuleStatus>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum Performed {
    One(ActionRecord),
    Several(Vec<ActionRecord>),
}

pub(crate) fn routes(lab: Arc<Lab>, guard: Guard, directory: Option<PathBuf>, codec: Codec) -> Router {
    let asset = |uri: Uri| async move {
        assets::find(directory.as_deref(), uri.path()).ok_or_else(|| Error::NotFound(uri.path().to_owned()))
    };
    let console = console::routes(Arc::clone(lab.hub()), codec);
    Router::new()
        .route("/v1/live", get(stream::live))
        .route("/v1/snapshot", get(stream::snapshot))
        .route("/v1/recording", get(stream::recording))
        .route("/v1/replay", get(stream::replay))
        .with_state(Arc::clone(lab.hub()))
        .route("/v1/lab/predictions", post(predict))
        .route("/v1/lab/actions", post(act))
        .route("/v1/lab/heal", post(heal))
        .route("/v1/lab/rolling-restart", post(rolling_restart))
        .route("/v1/lab/groups", post(act_on_group))
        .route("/v1/lab/rules", get(list_rules).post(add_rule).delete(clear_rules))
        .route("/v1/lab/rules/{id}", delete(clear_rule))
        .route("/v1/lab/producer", put(start_producer).delete(stop_producer))
        .route("/v1/lab/fetchers", put(set_fetchers))
        .route("/v1/lab/scenarios", get(list_scenarios).delete(cancel_scenario))
        .route("/v1/lab/scenarios/{name}", post(start_scenario))
        .with_state(lab)
        .merge(console)
        .fallback(asset)
        .layer(DefaultBodyLimit::max(MAX_BODY_BYTES))
        .layer(middleware::from_fn_with_state(Arc::new(guard), guard::apply))
        .route("/health/ready", get(async || Json(Done {})))
}

/// Whether a secured server serves a path without the key. The page's files contain no data of the cluster.
pub(crate) fn is_public(path: &str) -> bool {
    path == "/health/ready" || assets::find(None, path).is_some()
}

fn parse<T: DeserializeOwned>(body: &str) -> Result<T, Error> {
    serde_json::from_str(body).map_err(|error| Error::Invalid(error.to_string()))
}

async fn predict(lab: State<Arc<Lab>>, body: String) -> Response<Predictions> {
    Ok(Json(Predictions { predictions: lab.predict(&parse(&body)?).await? }))
}

/// Performs one action, or a JSON array of actions at the same moment.
async fn act(lab: State<Arc<Lab>>, body: String) -> Response<Performed> {
    Ok(Json(if body.trim_start().starts_with('[') {
        Performed::Several(lab.act_together(parse(&body)?).await?)
    } else {
        Performed::One(lab.act(parse(&body)?).await?)
    }))
}

async fn heal(lab: State<Arc<Lab>>, body: String) -> Response<ActionRecord> {
    lab.heal(parse::<Heal>(&body)?.wait).await.map(Json)
}

async fn rolling_restart(lab: State<Arc<Lab>>, body: String) -> Response {
    lab.rolling_restart(parse(&body)?).await?;
    Ok(Json(Done {}))
}

async fn act_on_group(lab: State<Arc<Lab>>, body: String) -> Response<GroupOutcome> {
    lab.act_on_group(parse(&body)?).await.map(Json)
}

async fn list_rules(lab: State<Arc<Lab>>) -> Json<Rules> {
    Json(Rules { rules: lab.list_rules().await })
}

async fn add_rule(lab: State<Arc<Lab>>, body: String) -> Response<RuleStatus> {
    lab.add_rule(parse(&body)?).await.map(Json)
}

async fn clear_rules(lab: State<Arc<Lab>>) -> Response<Rules> {
    Ok(Json(Rules { rules: lab.clear_rules(None).await? }))
}

async fn clear_rule(lab: State<Arc<Lab>>, Path(id): Path<String>) -> Response<Rules> {
    let id = id.parse().map_err(|_| Error::NotFound(format!("rule {id:?}")))?;
    Ok(Json(Rules { rules: lab.clear_rules(Some(id)).await? }))
}

async fn start_producer(lab: State<Arc<Lab>>, body: String) -> Response {
    lab.start_producer(parse(&body)?).await?;
    Ok(Json(Done {}))
}

async fn stop_producer(lab: State<Arc<Lab>>) -> Json<Done> {
    lab.stop_producer();
    Json(Done {})
}

async fn set_fetchers(lab: State<Arc<Lab>>, body: String) -> Response {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Fetchers {
        broker: i32,
        threads: NonZeroU8,
    }

    let Fetchers { broker, threads } = parse(&body)?;
    lab.set_fetchers(broker, threads).await?;
    Ok(Json(Done {}))
}

async fn list_scenarios(lab: State<Arc<Lab>>) -> Json<Scenarios> {
    Json(Scenarios { scenarios: lab.list_scenarios() })
}

async fn start_scenario(lab: State<Arc<Lab>>, Path(name): Path<String>) -> Response {
    lab.start_scenario(&name)?;
    Ok(Json(Done {}))
}

async fn cancel_scenario(lab: State<Arc<Lab>>) -> Json<Done> {
    lab.cancel_scenario();
    Json(Done {})
}
