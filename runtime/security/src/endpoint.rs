//! Reads from an `http:`, `https:` or `file:` URL, within limits of time and size.

use std::fmt::Display;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use hyper::body::Bytes;
use percent_encoding::percent_decode_str;
use serde::Deserialize;
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::error::{EndpointError, SetupError, quoted};
use crate::http_client::{self, Method, Request, Response, SendError, StatusCode, Uri, header};
use crate::secret::Secret;
use crate::stream::Stream;
use crate::tls::{self, HandshakeError, TlsSettings};

const MAX_BYTES: usize = 1 << 20;
const TOO_LARGE: &str = "the content is larger than 1 MiB";
pub(crate) const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);

/// An HTTP API below one base URL, such as a schema registry. A response is limited to 1 MiB.
#[derive(Debug)]
pub struct HttpService(Endpoint);

impl HttpService {
    /// Parses the value of the setting `key`, which may contain `USER:PASSWORD@` for basic authentication.
    ///
    /// `ca_file` is the value of the setting `ca_key`, and replaces the system's trusted roots.
    pub fn new(
        key: &str,
        url: &str,
        ca_key: &'static str,
        ca_file: Option<&Path>,
    ) -> Result<Self, SetupError> {
        let (scheme, rest) = url
            .split_once("://")
            .filter(|(scheme, _)| matches!(*scheme, "http" | "https"))
            .ok_or_else(|| SetupError::invalid(key, "expected a URL such as http://localhost:8081"))?;
        let (login, rest) = rest.rsplit_once('@').map_or((None, rest), |(login, rest)| (Some(login), rest));
        let tls = |key: &str| match key {
            "ssl.truststore.location" => ca_file.map(|it| it.display().to_string()),
            "ssl.truststore.type" => ca_file.map(|_| "PEM".to_owned()),
            _ => None,
        };
        let endpoint = Endpoint::parse(key, &format!("{scheme}://{}", rest.trim_end_matches('/')), &tls)?;
        let login = login.map(|it| Secret::new(percent_decode_str(it).decode_utf8_lossy()));
        Ok(Self(Endpoint { login, trust_setting: ca_key, ..endpoint }))
    }

    /// The URL without credentials.
    pub fn url(&self) -> &str {
        &self.0.url
    }

    /// Returns the body of a successful response. `path` is percent-encoded, and begins with a slash.
    pub async fn get(&self, path: &str) -> Result<Vec<u8>, EndpointError> {
        let mut endpoint = self.0.clone();
        endpoint.url.push_str(path);
        if let Location::Http(uri, _) = &mut endpoint.location {
            *uri = endpoint.url.parse().map_err(|error| self.0.error(error, false))?;
        }
        endpoint.read(None).await
    }
}

/// One URL, such as a token endpoint or the location of a JWKS.
#[derive(Debug, Clone)]
pub(crate) struct Endpoint {
    /// The URL without its query, which may hold a secret.
    pub(crate) url: String,
    location: Location,
    /// `USER:PASSWORD` for basic authentication. A [`Form`] brings its own credentials instead.
    login: Option<Secret>,
    /// The setting that configures the trusted CAs for this URL. A TLS error names it, because users might
    /// otherwise change the trust store for broker connections, which does not apply here.
    pub(crate) trust_setting: &'static str,
    pub(crate) connect_timeout: Duration,
    pub(crate) read_timeout: Duration,
}

#[derive(Debug, Clone)]
enum Location {
    File(PathBuf),
    Http(Uri, Option<Arc<rustls::ClientConfig>>),
}

/// A form to post with HTTP's basic authentication.
#[derive(Debug)]
pub(crate) struct Form {
    pub(crate) user: String,
    pub(crate) password: Secret,
    pub(crate) body: String,
}

/// The body of an OAuth error (RFC 6749, section 5.2). A schema registry sends only a `message`.
#[derive(Deserialize)]
struct ErrorResponse {
    error: Option<String>,
    error_description: Option<String>,
    message: Option<String>,
}

impl Endpoint {
    /// Parses the value of `key`. `tls` returns the `ssl.*` settings for an `https:` URL.
    pub(crate) fn parse(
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
            // `port()` also returns `None` for an invalid port such as `:99999`. The authority is then more
            // than the host.
            let has_invalid_port = authority.port().is_none() && authority != authority.host();
            if authority.host().is_empty() || has_invalid_port {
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

        // Errors quote this URL, so it leaves out the query, which may hold a secret.
        let url = url.split('?').next().unwrap_or(url).escape_debug().to_string();
        Ok(Endpoint {
            url,
            location,
            login: None,
            trust_setting: "the ssl.truststore.location option inside sasl.jaas.config",
            connect_timeout: DEFAULT_TIMEOUT,
            read_timeout: DEFAULT_TIMEOUT,
        })
    }

    pub(crate) fn is_file(&self) -> bool {
        matches!(self.location, Location::File(_))
    }

    /// Builds an error for this URL. `is_retriable` is true if the same request may succeed later, as after a
    /// timeout.
    pub(crate) fn error(&self, problem: impl Display, is_retriable: bool) -> EndpointError {
        EndpointError { url: self.url.clone(), problem: problem.to_string(), is_retriable, status: None }
    }

    /// Reads the file with a blocking call. Returns `None` if the URL does not name a file.
    pub(crate) fn read_file(&self) -> Option<Result<Vec<u8>, EndpointError>> {
        let Location::File(path) = &self.location else { return None };
        Some(read_file(path).map_err(|error| self.error(error, false)))
    }

    /// Returns the content of the file, or the body of a successful response. Without a form, it sends a GET.
    pub(crate) async fn read(&self, form: Option<&Form>) -> Result<Vec<u8>, EndpointError> {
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

        let request = request(uri, self.login.as_ref(), form).map_err(|error| self.error(error, true))?;
        let response =
            timeout(self.read_timeout, Box::pin(http_client::send(stream, request, MAX_BYTES))).await;
        match response.map_err(|_| late("response", self.read_timeout))? {
            Ok(Response { status, body }) if status.is_success() => Ok(body.into()),
            Ok(Response { status, body }) => Err(self.status_error(status, &body)),
            Err(SendError::TooLarge) => Err(self.error(TOO_LARGE, false)),
            Err(error) => Err(self.error(error, true)),
        }
    }

    /// The error for an unsuccessful response, with the server's explanation if the body has one.
    fn status_error(&self, status: StatusCode, body: &[u8]) -> EndpointError {
        let details = serde_json::from_slice::<ErrorResponse>(body).ok().and_then(|response| {
            let summary = response.error.or(response.message)?;
            let parts = [Some(summary), response.error_description].into_iter().flatten();
            Some(format!(" {}", quoted(&parts.collect::<Vec<_>>().join(": "))))
        });
        let is_retriable = status.is_server_error()
            || status == StatusCode::REQUEST_TIMEOUT
            || status == StatusCode::TOO_MANY_REQUESTS;
        let error = self.error(format!("HTTP status {status}{}", details.unwrap_or_default()), is_retriable);
        EndpointError { status: Some(status.as_u16()), ..error }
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

fn request(uri: &Uri, login: Option<&Secret>, form: Option<&Form>) -> hyper::http::Result<Request<Bytes>> {
    let mut request = Request::builder()
        .uri(http_client::request_target(uri))
        .header(header::HOST, uri.authority().map_or("", |it| it.as_str()))
        .header(header::ACCEPT, "application/json")
        .header(header::USER_AGENT, "minikafka");
    let form_login = form.map(|it| format!("{}:{}", it.user, it.password.expose()));
    if let Some(login) = form_login.as_deref().or(login.map(Secret::expose)) {
        request = request.header(header::AUTHORIZATION, format!("Basic {}", BASE64_STANDARD.encode(login)));
    }
    if form.is_some() {
        request =
            request.method(Method::POST).header(header::CONTENT_TYPE, "application/x-www-form-urlencoded");
    }
    request.body(form.map(|form| form.body.clone().into()).unwrap_or_default())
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
