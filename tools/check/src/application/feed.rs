//! Hands one record to a producer application, through the URL or the command of `--feed`.

use bytes::Bytes;
use minikafka_security::Stream;
use minikafka_security::http_client::header::{CONTENT_TYPE, HOST};
use minikafka_security::http_client::{self, Request, Response, Uri};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::Launcher;
use super::shell::ShellError;
use crate::error::Error;

const MAX_RESPONSE_BYTES: usize = 1 << 20;
/// How much of a refusal is shown to the user.
const MAX_QUOTED_CHARS: usize = 200;

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// How the producer responded to a record. Only an acknowledged record is required to reach the output.
pub(crate) enum FeedOutcome {
    Acknowledged,
    Refused(String),
    /// The request or command timed out or broke off, so the producer may or may not have the record.
    Unknown(String),
}

/// Posts `value` to `target` if that is a URL, and otherwise pipes it into `target` as a shell command. The
/// record's placeholders in `target` must be filled in already.
pub(crate) async fn feed(
    launcher: &Launcher<'_>,
    target: &str,
    value: Bytes,
    headers: &[(String, String)],
) -> Result<FeedOutcome, Error> {
    let target = launcher.fill(target);
    let judge = |response: &str, has_succeeded: bool| {
        let response = response.trim();
        let is_acknowledged = match &launcher.options.acknowledged {
            Some(pattern) => pattern.is_match(response),
            None => has_succeeded,
        };
        if is_acknowledged {
            return FeedOutcome::Acknowledged;
        }
        let quoted: String = response.chars().take(MAX_QUOTED_CHARS).collect();
        FeedOutcome::Refused(format!("got the response {quoted:?}"))
    };

    let is_command = !target.starts_with("http://");
    if is_command {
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
    let post = async {
        let stream = match TcpStream::connect(&address).await {
            Ok(socket) => Stream::Plain(socket),
            Err(error) => return FeedOutcome::Refused(format!("could not connect to {address}: {error}")),
        };
        match Box::pin(http_client::send(stream, request, MAX_RESPONSE_BYTES)).await {
            Ok(Response { status, body }) => {
                judge(&format!("{} {}", status.as_u16(), String::from_utf8_lossy(&body)), status.is_success())
            }
            Err(error) => FeedOutcome::Unknown(format!("got no response: {error}")),
        }
    };
    let outcome = timeout(limit, post).await;
    Ok(outcome.unwrap_or_else(|_| FeedOutcome::Unknown(format!("got no response within {limit:?}"))))
}

/// Builds a POST request, and returns it with the `host:port` to connect to.
fn request(
    url: &str,
    value: Bytes,
    headers: &[(String, String)],
) -> Result<(String, Request<Bytes>), BoxError> {
    let uri: Uri = url.parse()?;
    let authority = uri.authority().ok_or("it has no host")?.as_str();
    let address =
        if uri.host() == Some(authority) { format!("{authority}:80") } else { authority.to_owned() };
    let request = Request::post(http_client::request_target(&uri));
    let mut request = headers.iter().fold(request, |it, (name, value)| it.header(name, value)).body(value)?;
    for (name, default) in [(HOST, authority), (CONTENT_TYPE, "application/json")] {
        request.headers_mut().entry(name).or_insert(default.parse()?);
    }
    Ok((address, request))
}
