//! A client for the HTTP server of a node.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use minikafka_security::http_client::{self, Method, Request, Response, StatusCode, header};
use minikafka_security::rustls::ClientConfig;
use minikafka_security::{LookupBudget, Resolver, Secret, Stream, tls};
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};
use tokio::net::TcpStream;

use crate::state::NodeState;

/// The request header with the *lab key*, the secret that authorizes changes on the UI server.
pub const LAB_KEY_HEADER: &str = "x-minikafka-key";

const TIMEOUT: Duration = Duration::from_secs(5);
const HEALTH_TIMEOUT: Duration = Duration::from_secs(1);
/// A budget of zero, so that no request waits for DNS.
const LOOKUP: LookupBudget = LookupBudget { first: Duration::ZERO, refresh: Duration::ZERO };
const MAX_BODY_BYTES: usize = 64 << 20;

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Why an HTTP request failed.
#[derive(Debug, thiserror::Error)]
pub enum HttpError {
    #[error("no response from {url}: {source}")]
    NoResponse { url: String, source: BoxError },
    #[error("{url} responded with HTTP status {status}: {body}")]
    Status { url: String, status: u16, body: String },
    #[error("invalid JSON for {url}: {source}")]
    Json { url: String, source: serde_json::Error },
}

/// The result of a readiness check.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Health {
    /// The node serves requests.
    Ready,
    /// The node is running but not ready, for these reasons.
    NotReady(Vec<String>),
    /// No node responded.
    Unreachable,
}

/// Sends requests to one server, each on a new connection.
#[derive(Debug, Clone)]
pub struct Http {
    address: SocketAddr,
    /// The server's host name, if the client follows changes of its address.
    host: Option<String>,
    timeout: Duration,
    token: Option<Secret>,
    /// The TLS configuration, and the name that the server's certificate must have.
    tls: Option<(Arc<ClientConfig>, String)>,
}

impl Http {
    /// Creates a client for 127.0.0.1, with a timeout of five seconds per request.
    pub fn new(port: u16) -> Self {
        Self::at((Ipv4Addr::LOCALHOST, port).into())
    }

    /// Creates a client for any address, with a timeout of five seconds per request.
    pub fn at(address: SocketAddr) -> Self {
        Self { address, host: None, timeout: TIMEOUT, token: None, tls: None }
    }

    /// Makes each request connect to the current address of `host`. No request waits for DNS.
    pub fn following(self, host: &str) -> Self {
        Self { host: Some(host.to_owned()), ..self }
    }

    /// Sends a bearer token with each request.
    pub fn with_token(self, token: Option<&str>) -> Self {
        Self { token: token.map(Secret::new), ..self }
    }

    /// Uses HTTPS, and expects a certificate for `host`.
    pub fn with_tls(self, config: Arc<ClientConfig>, host: &str) -> Self {
        Self { tls: Some((config, host.to_owned())), ..self }
    }

    /// Fetches and parses a JSON document.
    pub async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, HttpError> {
        self.request(Method::GET, path, "", String::new()).await
    }

    /// Sets the timeout per request.
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Self { timeout, ..self.clone() }
    }

    /// Posts a JSON document and parses the response.
    pub async fn post<T: DeserializeOwned>(&self, path: &str, body: &impl Serialize) -> Result<T, HttpError> {
        self.post_with_key(path, "", body).await
    }

    /// Like [`Http::post`], with the lab key of a UI server.
    pub async fn post_with_key<T: DeserializeOwned>(
        &self,
        path: &str,
        key: &str,
        body: &impl Serialize,
    ) -> Result<T, HttpError> {
        let body =
            serde_json::to_string(body).map_err(|source| HttpError::Json { url: self.url(path), source })?;
        self.request(Method::POST, path, key, body).await
    }

    /// Sends a DELETE request with the lab key of a UI server.
    pub async fn delete_with_key<T: DeserializeOwned>(&self, path: &str, key: &str) -> Result<T, HttpError> {
        self.request(Method::DELETE, path, key, String::new()).await
    }

    /// Fetches `/v1/state`.
    pub async fn state(&self) -> Result<NodeState, HttpError> {
        self.get("/v1/state").await
    }

    /// Checks whether the node is ready.
    pub async fn health(&self) -> Health {
        #[derive(Default, Deserialize)]
        struct Body {
            because: Vec<String>,
        }
        match self.with_timeout(HEALTH_TIMEOUT).get::<IgnoredAny>("/health/ready").await {
            Ok(_) | Err(HttpError::Json { .. }) => Health::Ready,
            Err(HttpError::Status { status: 503, body, .. }) => {
                Health::NotReady(serde_json::from_str::<Body>(&body).unwrap_or_default().because)
            }
            Err(_) => Health::Unreachable,
        }
    }

    /// Injects a fault, in the format of [`minikafka_node::FaultSpec`], and returns its id.
    pub async fn set_fault(&self, fault: &impl Serialize) -> Result<u64, HttpError> {
        #[derive(Deserialize)]
        struct Created {
            id: u64,
        }
        Ok(self.post::<Created>("/v1/faults", fault).await?.id)
    }

    /// Removes one fault, or all of them.
    pub async fn clear_faults(&self, id: Option<u64>) -> Result<(), HttpError> {
        let path = id.map_or_else(|| "/v1/faults".to_owned(), |id| format!("/v1/faults?id={id}"));
        self.request::<IgnoredAny>(Method::DELETE, &path, "", String::new()).await.map(drop)
    }

    /// The address to connect to. If `host` has several, it prefers the original address, and then IPv4.
    async fn current_address(&self) -> SocketAddr {
        let Some(host) = &self.host else { return self.address };
        let resolved = Resolver::system().resolve(host, self.address.port(), LOOKUP).await;
        let preference = |it: &SocketAddr| (*it != self.address, it.is_ipv6());
        resolved.into_iter().flatten().min_by_key(preference).unwrap_or(self.address)
    }

    fn url(&self, path: &str) -> String {
        format!("{}://{}{path}", if self.tls.is_some() { "https" } else { "http" }, self.address)
    }

    /// Sends a request within the timeout, and parses the JSON of a 200 response. `key` is the lab key, or
    /// empty.
    async fn request<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        key: &str,
        body: String,
    ) -> Result<T, HttpError> {
        let url = self.url(path);
        let response = tokio::time::timeout(self.timeout, self.exchange(method, path, key, body)).await;
        match response.unwrap_or_else(|_| Err(format!("timed out after {:?}", self.timeout).into())) {
            Ok(Response { status: StatusCode::OK, body }) => {
                serde_json::from_slice(&body).map_err(|source| HttpError::Json { url, source })
            }
            Ok(Response { status, body }) => Err(HttpError::Status {
                url,
                status: status.as_u16(),
                body: String::from_utf8_lossy(&body).into(),
            }),
            Err(source) => Err(HttpError::NoResponse { url, source }),
        }
    }

    /// Connects, sends one request and reads its response.
    async fn exchange(
        &self,
        method: Method,
        path: &str,
        key: &str,
        body: String,
    ) -> Result<Response, BoxError> {
        let address = self.current_address().await;
        let mut request = Request::builder();
        if let Some(token) = &self.token {
            request = request.header(header::AUTHORIZATION, format!("Bearer {}", token.expose()));
        }
        let request = request
            .method(method)
            .uri(path)
            .header(header::HOST, address.to_string())
            .header(header::CONTENT_TYPE, "application/json")
            .header(LAB_KEY_HEADER, key)
            .body(body.into())?;

        let socket = TcpStream::connect(address).await?;
        let stream = match &self.tls {
            Some((config, host)) => Box::pin(tls::connect(Arc::clone(config), host, socket)).await?,
            None => Stream::Plain(socket),
        };
        Ok(Box::pin(http_client::send(stream, request, MAX_BODY_BYTES)).await?)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
    use tokio::net::TcpListener;

    use super::*;
    use crate::layout::HOST;

    #[tokio::test(start_paused = true)]
    async fn health_follows_the_response() {
        // A paused clock stands still during a blocking task, so a busy machine cannot exceed `HEALTH_TIMEOUT`.
        let (_running, ended) = std::sync::mpsc::channel::<()>();
        tokio::task::spawn_blocking(move || ended.recv_timeout(Duration::from_secs(60)));
        for (response, expected) in [
            ("HTTP/1.1 200 OK\r\n\r\n{}", Health::Ready),
            ("HTTP/1.1 503 No\r\n\r\n{\"because\":[\"fenced\"]}", Health::NotReady(vec!["fenced".into()])),
            ("HTTP/1.1 404 No\r\n\r\n", Health::Unreachable),
            ("SSH-2.0", Health::Unreachable),
            ("", Health::Unreachable),
        ] {
            let listener = TcpListener::bind((HOST, 0)).await.unwrap();
            let server = async {
                let mut lines = BufReader::new(listener.accept().await.unwrap().0).lines();
                while !lines.next_line().await.unwrap().unwrap().is_empty() {}
                lines.get_mut().write_all(response.as_bytes()).await.unwrap();
            };
            let http = Http::new(listener.local_addr().unwrap().port());
            let (health, ()) = tokio::join!(http.health(), server);
            assert_eq!(health, expected, "{response}");
        }
    }
}
