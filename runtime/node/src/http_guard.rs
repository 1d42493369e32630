//! Keeps web pages from reading a node's state, injecting faults or taking a stop lease.
//!
//! Any page can make a browser send a POST request to a loopback port. Browsers add `Origin` to such
//! requests, and command-line clients do not. After DNS rebinding, a page's requests also carry its domain in
//! `Host`.

use std::net::{IpAddr, SocketAddr};

use axum::Json;
use axum::extract::{Request, State};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use serde_json::json;

/// The name or address in the `Host` header, in lower case and without port or brackets.
pub fn request_host(headers: &HeaderMap) -> Option<String> {
    let authority = Authority::try_from(headers.get(header::HOST)?.as_bytes()).ok()?;
    Some(authority.host().trim_matches(['[', ']']).to_ascii_lowercase())
}

/// Whether `host` is an IP address or a local name, which a web site cannot use for DNS rebinding.
fn is_local(host: &str) -> bool {
    !host.contains('.')
        || host.parse::<IpAddr>().is_ok()
        || [".localhost", ".localdomain", ".internal"].iter().any(|suffix| host.ends_with(suffix))
        || host.eq_ignore_ascii_case(&crate::platform::host_name())
}

/// Middleware that refuses the requests of web pages. Without DNS rebinding a page cannot read a response, so
/// `Origin` is allowed with safe methods such as GET. `Host` is checked only if the server is `bound` to
/// loopback, because elsewhere clients may use any name for it.
pub(crate) async fn reject_browsers(
    State(bound): State<SocketAddr>,
    request: Request,
    next: Next,
) -> Response {
    let error = if !request.method().is_safe() && request.headers().contains_key(header::ORIGIN) {
        "requests from web pages (with an Origin header) are not allowed; use curl or `minikafka up --lab`"
    } else if bound.ip().is_loopback() && request_host(request.headers()).is_some_and(|host| !is_local(&host))
    {
        "the Host header names a domain, but this node listens on loopback; use localhost or an IP address"
    } else {
        return next.run(request).await;
    };
    (StatusCode::FORBIDDEN, Json(json!({"error": error}))).into_response()
}
