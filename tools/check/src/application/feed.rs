//! Hands one record to a producer, through the URL or the command of `--feed`.

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::header::{CONNECTION, CONTENT_TYPE, HOST};
use hyper::{Request, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::Launcher;
use super::shell::ShellError;
use crate::error::Error;

const MAX_RESPONSE_BYTES: usize = 1 << 20;
const MAX_QUOTED_CHARS: usize = 200;

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Only an acknowledged record must reach the output. The others may.
pub(crate) enum FeedOutcome {
    Acknowledged,
    Refused(String),
    /// It timed out, or its connection broke.
    Unknown(String),
}

/// `target` has the record's placeholders filled in.
pub(crate) async fn feed(
    launcher: &Launcher<'_>,
    target: &str,
    value: Bytes,
    headers: &[(String, String)],
) -> Result<FeedOutcome, Error> {
    let target = launcher.fill(target);
    let judge = |response: &str, by_default: bool| {
        let response = response.trim();
        if launcher.options.acknowledged.as_ref().map_or(by_default, |it| it.is_match(response)) {
            return FeedOutcome::Acknowledged;
        }
        let quoted: String = response.chars().take(MAX_QUOTED_CHARS).collect();
        FeedOutcome::Refused(format!("got the response {quoted:?}"))
    };
    if !target.starts_with("http://") {
        return Ok(match launcher.pipe(&target, &value).await {
            Ok(output) => judge(&String::from_utf8_lossy(&output), true),
            Err(error @ ShellError::Failed(..)) => FeedOutcome::Refused(error.to_string()),
            Err(error) => FeedOutcome::Unknown(error.to_string()),
        });
    }
    let invalid = |error| {
        Error::Inconclusive(format!("cannot post to {target:?}: {error}; correct --feed or --header"))
    };
    let (address, request) = request(&target, value, headers).map_err(invalid)?;
    let limit = launcher.options.timeout;
    let outcome = async {
        match TcpStream::connect(&address).await {
            Err(error) => FeedOutcome::Refused(format!("could not connect to {address}: {error}")),
            Ok(socket) => match Box::pin(exchange(socket, request)).await {
                Ok((status, body)) => judge(
                    &format!("{} {}", status.as_u16(), String::from_utf8_lossy(&body)),
                    status.is_success(),
                ),
                Err(error) => FeedOutcome::Unknown(format!("got no response: {error}")),
            },
        }
    };
    Ok(timeout(limit, outcome)
        .await
        .unwrap_or_else(|_| FeedOutcome::Unknown(format!("got no response within {limit:?}"))))
}

fn request(
    url: &str,
    value: Bytes,
    headers: &[(String, String)],
) -> Result<(String, Request<Full<Bytes>>), BoxError> {
    let uri: Uri = url.parse()?;
    let authority = uri.authority().ok_or("it has no host")?.as_str();
    let address =
        if uri.host() == Some(authority) { format!("{authority}:80") } else { authority.to_owned() };
    let request = Request::post(
        uri.query().map_or_else(|| uri.path().to_owned(), |query| format!("{}?{query}", uri.path())),
    );
    let mut request =
        headers.iter().fold(request, |it, (name, value)| it.header(name, value)).body(Full::new(value))?;
    for (name, default) in [(HOST, authority), (CONTENT_TYPE, "application/json"), (CONNECTION, "close")] {
        request.headers_mut().entry(name).or_insert(default.parse()?);
    }
    Ok((address, request))
}

async fn exchange(socket: TcpStream, request: Request<Full<Bytes>>) -> Result<(StatusCode, Bytes), BoxError> {
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(socket)).await?;
    tokio::spawn(connection);
    let (head, body) = sender.send_request(request).await?.into_parts();
    Ok((head.status, Limited::new(body, MAX_RESPONSE_BYTES).collect().await?.to_bytes()))
}
