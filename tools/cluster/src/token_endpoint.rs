//! An OAuth provider for a local cluster: a token endpoint with the client credentials grant, and its JWKS.
//!
//! All clients share one secret. A client's id becomes the subject of its token, and so its user name.

use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};

use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use base64::prelude::{BASE64_STANDARD, Engine};
use futures::future::{BoxFuture, poll_fn};
use minikafka_node::{HttpAccess, HttpRoutes, Shutdown, net};
use minikafka_security::Secret;
use minikafka_security::oauth::TokenSigner;
use parking_lot::Mutex;
use percent_encoding::percent_decode_str;
use serde::Serialize;

use crate::error::Error;
use crate::layout::HOST;

/// The offset of the endpoint's port from the cluster's base port.
const PORT_OFFSET: u16 = 150;
pub(crate) const AUDIENCE: &str = "kafka";
const MAX_BODY_BYTES: usize = 16 << 10;
const MAX_CLIENT_ID_BYTES: usize = 256;

/// Issues the tokens of one cluster.
pub struct TokenEndpoint {
    port: u16,
    signer: TokenSigner,
    secret: Secret,
    lifetime: Duration,
    status: Mutex<Status>,
    stop: Shutdown,
    server: Arc<ServerTask>,
}

#[derive(Default)]
struct Status {
    is_down: bool,
    last_expiry: Option<Instant>,
}

#[derive(Serialize)]
struct TokenResponse {
    access_token: String,
    token_type: &'static str,
    expires_in: u64,
}

/// The body of a refusal, as in RFC 6749, section 5.2.
#[derive(Serialize)]
struct ErrorResponse {
    error: &'static str,
    error_description: &'static str,
}

impl std::fmt::Debug for TokenEndpoint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TokenEndpoint").field("port", &self.port).finish_non_exhaustive()
    }
}

pub(crate) fn port(base_port: u16) -> u16 {
    base_port.saturating_add(PORT_OFFSET)
}

pub(crate) fn issuer(port: u16) -> String {
    format!("http://{HOST}:{port}")
}

pub(crate) fn port_error(port: u16, source: std::io::Error) -> Error {
    Error::Port { port, listener: "HTTP", node: "the token endpoint".to_owned(), source }
}

impl TokenEndpoint {
    pub(crate) fn new(port: u16, signer: TokenSigner, secret: Secret, lifetime: Duration) -> Self {
        Self {
            port,
            signer,
            secret,
            lifetime,
            status: Mutex::default(),
            stop: Shutdown::new(),
            server: Arc::default(),
        }
    }

    /// The value of `sasl.oauthbearer.token.endpoint.url`.
    pub fn url(&self) -> String {
        format!("{}/token", issuer(self.port))
    }

    /// The secret of every client.
    pub fn client_secret(&self) -> &Secret {
        &self.secret
    }

    /// Serves in a task of the current runtime, until [`TokenEndpoint::stop`].
    pub fn start(self: &Arc<Self>) -> Result<(), Error> {
        let listener = net::bind(&format!("{HOST}:{}", self.port)).and_then(net::BoundSocket::listen);
        let listener = listener.map_err(|source| port_error(self.port, source))?;
        let jwks = async |State(this): State<Arc<Self>>| {
            ([(header::CONTENT_TYPE, "application/json")], this.signer.jwks())
        };
        let router = Router::new()
            .route("/token", post(token))
            .route("/jwks", get(jwks))
            .layer(DefaultBodyLimit::max(MAX_BODY_BYTES))
            .with_state(Arc::clone(self));
        let routes = HttpRoutes { router, is_public: |_| true, refusal: "" };
        self.server.spawn(HttpAccess::default().serve(listener, routes, self.stop.clone()));
        Ok(())
    }

    /// Closes the port before it returns, so that the next cluster can use it.
    pub fn stop(&self) {
        self.stop.request();
        self.server.cancel();
    }

    /// Starts or ends an injected outage. During one, requests for tokens fail with status 503, but the keys
    /// stay available.
    pub fn set_down(&self, is_down: bool) {
        self.status.lock().is_down = is_down;
    }

    /// A time by which every token issued so far will have expired, or `None` if none was issued.
    pub fn last_expiry(&self) -> Option<Instant> {
        self.status.lock().last_expiry
    }
}

/// A task whose future can be dropped synchronously, which closes its listener. Tokio's `abort` would drop
/// the future only later.
#[derive(Default)]
struct ServerTask(Mutex<Option<BoxFuture<'static, ()>>>);

impl ServerTask {
    fn spawn(self: &Arc<Self>, future: impl Future<Output = ()> + Send + 'static) {
        *self.0.lock() = Some(Box::pin(future));
        let this = Arc::clone(self);
        tokio::spawn(poll_fn(move |cx| {
            this.0.lock().as_mut().map_or(Poll::Ready(()), |it| it.as_mut().poll(cx))
        }));
    }

    fn cancel(&self) {
        *self.0.lock() = None;
    }
}

/// Handles `POST /token`: checks the client's secret and issues a token.
async fn token(State(this): State<Arc<TokenEndpoint>>, headers: HeaderMap, body: Bytes) -> Response {
    let refuse = |status: StatusCode, error, error_description| {
        (status, Json(ErrorResponse { error, error_description })).into_response()
    };
    let field =
        |name: &str| form_urlencoded::parse(&body).find(|it| it.0 == name).map(|it| it.1.into_owned());

    let mut status = this.status.lock();
    if status.is_down {
        return refuse(StatusCode::SERVICE_UNAVAILABLE, "temporarily_unavailable", "an injected outage");
    }
    if field("grant_type").as_deref() != Some("client_credentials") {
        return refuse(
            StatusCode::BAD_REQUEST,
            "unsupported_grant_type",
            "post grant_type=client_credentials",
        );
    }

    let client = basic_credentials(&headers).or_else(|| field("client_id").zip(field("client_secret")));
    let is_valid = |(id, secret): &(String, String)| {
        (1..=MAX_CLIENT_ID_BYTES).contains(&id.len()) && this.secret.matches(secret.as_bytes())
    };
    let Some((id, _)) = client.filter(is_valid) else {
        let remedy = "send a user name as the client id, and the secret in security/oauth-client-secret";
        return refuse(StatusCode::UNAUTHORIZED, "invalid_client", remedy);
    };

    let access_token = this.signer.sign(&id, this.lifetime);
    // The signer rounds the expiry up by as much as a second.
    status.last_expiry = Some(Instant::now() + this.lifetime + Duration::from_secs(1));
    let response = TokenResponse { access_token, token_type: "Bearer", expires_in: this.lifetime.as_secs() };
    ([(header::CACHE_CONTROL, "no-store")], Json(response)).into_response()
}

/// The client id and the secret in an `Authorization: Basic` header.
fn basic_credentials(headers: &HeaderMap) -> Option<(String, String)> {
    let (scheme, encoded) = headers.get(header::AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    if !scheme.eq_ignore_ascii_case("basic") {
        return None;
    }
    let decoded = BASE64_STANDARD.decode(encoded.trim()).ok()?;
    // Split at the last colon: the secret has none, and most clients do not percent-encode a colon in the id.
    let (id, secret) = str::from_utf8(&decoded).ok()?.rsplit_once(':')?;
    Some((percent_decode_str(id).decode_utf8().ok()?.into_owned(), secret.to_owned()))
}
