//! Reads from an `http:`, `https:` or `file:` URL, within limits of time and size.

use std::fmt::Display;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper::{Method, Request, StatusCode, Uri, header};
use hyper_util::rt::TokioIo;
use percent_encoding::percent_decode_str;
use serde::Deserialize;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::error::{EndpointError, quoted};
use crate::error::SetupError;
use crate::secret::Secret;
use crate::stream::Stream;
use crate::tls::{self, HandshakeError, TlsSettings};

const MAX_BYTES: usize = 1 << 20;
const TOO_LARGE: &str = "the content is larger than 1 MiB";
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// A token endpoint or the location of a JWKS.
#[derive(Debug)]
pub(super) struct Endpoint {
    /// The URL without its query, which may hold a secret.
    pub(super) url: String,
    location: Location,
    /// Where its CA is configured. The trust store for brokers does not apply.
    pub(super) trust_setting: &'static str,
    pub(super) connect_timeout: Duration,
    pub(super) read_timeout: Duration,
}

#[derive(Debug)]
enum Location {
    File(PathBuf),
    Http(Uri, Option<Arc<rustls::ClientConfig>>),
}

/// A form to post with HTTP's basic authentication.
#[derive(Debug)]
pub(super) struct Form {
    pub(super) user: String,
    pub(super) password: Secret,
    pub(super) body: String,
}

/// RFC 6749, section 5.2.
#[derive(Deserialize)]
struct ErrorResponse {
    error: String,
    error_description: Option<String>,
}

impl Endpoint {
    /// Parses the value of `key`. `tls` returns the `ssl.*` settings for an `https:` URL.
    pub(super) fn parse(
        key: &str,
        url: &str,
        tls: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Endpoint, SetupError> {
        let invalid =
            || SetupError::invalid(key, "expected https://HOST/PATH, http://HOST/PATH or file:PATH");
        let location = if let Some(path) = url.strip_prefix("file:") {
            let path = percent_decode_str(path.strip_prefix("//").unwrap_or(path)).decode_utf8_lossy();
            Location::File(path.into_owned().into())
        } else {
            let uri: Uri = url.parse().map_err(|_| invalid())?;
            let authority = uri.authority().ok_or_else(invalid)?;
            if authority.as_str().contains('@') {
                return Err(SetupError::invalid(key, "the URL must not contain a user or password"));
            }
            if authority.host().is_empty() || (authority.port().is_none() && authority != authority.host()) {
                return Err(invalid());
            }
            match uri.scheme_str() {
                Some("http") => Location::Http(uri, None),
                Some("https") => {
                    Location::Http(uri, Some(Arc::new(TlsSettings::load(tls)?.client_config()?)))
                }
                _ => return Err(invalid()),
            }
        };
        let url = url.split('?').next().unwrap_or(url).escape_debug().to_string();
        Ok(Endpoint {
            url,
            location,
            trust_setting: "the ssl.truststore.location option inside sasl.jaas.config",
            connect_timeout: DEFAULT_TIMEOUT,
            read_timeout: DEFAULT_TIMEOUT,
        })
    }

    pub(super) fn is_file(&self) -> bool {
        matches!(self.location, Location::File(_))
    }

    pub(super) fn error(&self, problem: impl Display, is_retriable: bool) -> EndpointError {
        EndpointError { url: self.url.clone(), problem: problem.to_string(), is_retriable }
    }

    /// Reads the content at once, if the URL names a file.
    pub(super) fn read_file(&self) -> Option<Result<Vec<u8>, EndpointError>> {
        let Location::File(path) = &self.location else { return None };
        Some(read_file(path).map_err(|error| self.error(error, false)))
    }

    /// Returns the content of the file, or the body of a successful response. Without a form, it sends a GET.
    pub(super) async fn read(&self, form: Option<&Form>) -> Result<Vec<u8>, EndpointError> {
        let (uri, tls) = match &self.location {
            Location::Http(uri, tls) => (uri, tls.clone()),
            Location::File(path) => {
                let path = path.clone();
                let read = tokio::task::spawn_blocking(move || read_file(&path)).await;
                return read.unwrap_or_else(|error| Err(error.into())).map_err(|it| self.error(it, false));
            }
        };
        let late =
            |what, limit: Duration| self.error(format!("no {what} within {} ms", limit.as_millis()), true);
        let stream = timeout(self.connect_timeout, Box::pin(connect(uri, tls))).await;
        let stream =
            stream.map_err(|_| late("connection", self.connect_timeout))?.map_err(|error| match error {
                HandshakeError::Rejected(why) => {
                    self.error(tls::explain_rejection(&why, self.trust_setting), false)
                }
                other => self.error(other, true),
            })?;
        let response = timeout(self.read_timeout, Box::pin(exchange(stream, uri, form))).await;
        match response.map_err(|_| late("response", self.read_timeout))? {
            Ok((status, body)) if status.is_success() => Ok(body),
            Ok((status, body)) => {
                let details = serde_json::from_slice::<ErrorResponse>(&body).map(|it| {
                    let parts = [Some(it.error), it.error_description].into_iter().flatten();
                    format!(" {}", quoted(&parts.collect::<Vec<_>>().join(": ")))
                });
                let is_retriable = status.is_server_error() || matches!(status.as_u16(), 408 | 429);
                Err(self.error(format!("HTTP status {status}{}", details.unwrap_or_default()), is_retriable))
            }
            Err(error) if error.is::<LengthLimitError>() => Err(self.error(TOO_LARGE, false)),
            Err(error) => Err(self.error(error, true)),
        }
    }
}

fn read_file(path: &Path) -> io::Result<Vec<u8>> {
    // Opening a pipe would block.
    if !path.metadata()?.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    let mut content = Vec::new();
    File::open(path)?.take(MAX_BYTES as u64 + 1).read_to_end(&mut content)?;
    if content.len() > MAX_BYTES { Err(io::Error::other(TOO_LARGE)) } else { Ok(content) }
}

async fn connect(uri: &Uri, tls: Option<Arc<rustls::ClientConfig>>) -> Result<Stream, HandshakeError> {
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    let port = uri.port_u16().unwrap_or(if tls.is_some() { 443 } else { 80 });
    let tcp = TcpStream::connect((host, port)).await.map_err(HandshakeError::Io)?;
    match tls {
        Some(config) => tls::connect(config, host, tcp).await,
        None => Ok(Stream::Plain(tcp)),
    }
}

async fn exchange(stream: Stream, uri: &Uri, form: Option<&Form>) -> Result<(StatusCode, Vec<u8>), BoxError> {
    let mut request = Request::builder()
        .uri(uri.query().map_or_else(|| uri.path().to_owned(), |query| format!("{}?{query}", uri.path())))
        .header(header::HOST, uri.authority().map_or("", |it| it.as_str()))
        .header(header::ACCEPT, "application/json")
        .header(header::USER_AGENT, "minikafka")
        .header(header::CONNECTION, "close");
    if let Some(Form { user, password, .. }) = form {
        let credentials = BASE64_STANDARD.encode(format!("{user}:{}", password.expose()));
        request = request
            .method(Method::POST)
            .header(header::AUTHORIZATION, format!("Basic {credentials}"))
            .header(header::CONTENT_TYPE, "application/x-www-form-urlencoded");
    }
    let request = request.body(form.map(|it| it.body.clone()).unwrap_or_default())?;
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    // The task ends when the request completes or is dropped. Its errors surface in the response.
    tokio::spawn(connection);
    let (head, body) = sender.send_request(request).await?.into_parts();
    Ok((head.status, Limited::new(body, MAX_BYTES).collect().await?.to_bytes().into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_is_checked_and_shown_without_secrets() {
        let parse = |url| Endpoint::parse("key", url, &|_| None);
        assert_eq!(parse("http://[::1]:80/a?key=hunter2").unwrap().url, "http://[::1]:80/a");
        for url in ["file:/a%20b", "file:///a b"] {
            assert!(matches!(parse(url).unwrap().location, Location::File(it) if it == Path::new("/a b")));
        }
        for url in
            ["/a", "host/a", "ftp://h/a", "http://", "http://:80", "http://h:99999", "http://u:hunter2@h"]
        {
            let error = parse(url).expect_err(url).to_string();
            assert!(error.starts_with("key: ") && !error.contains("hunter2"), "{error}");
        }
    }
}
