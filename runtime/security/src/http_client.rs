//! The HTTP/1.1 client of all nodes and commands: one request on a connection of its own.
//!
//! The caller opens the connection, because it knows the address, the certificates and the time limit, and
//! often must tell a request that was never sent from one that got no response.

use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper::body::Bytes;
pub use hyper::{Method, Request, StatusCode, Uri, header};
use hyper_util::rt::TokioIo;

use crate::stream::Stream;

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// A complete response, with any status.
#[derive(Debug)]
pub struct Response {
    pub status: StatusCode,
    pub body: Bytes,
}

/// Why there is no complete response. The server may have executed the request.
#[derive(Debug, thiserror::Error)]
pub enum SendError {
    /// The body is longer than the caller allows.
    #[error("length limit exceeded")]
    TooLarge,
    /// The connection broke, or the server does not speak HTTP.
    #[error(transparent)]
    Failed(BoxError),
}

impl From<hyper::Error> for SendError {
    fn from(error: hyper::Error) -> Self {
        SendError::Failed(error.into())
    }
}

/// Sends the request and reads the response. Dropping the future closes the connection.
pub async fn send(
    stream: Stream,
    mut request: Request<Bytes>,
    max_body_bytes: usize,
) -> Result<Response, SendError> {
    request.headers_mut().entry(header::CONNECTION).or_insert(header::HeaderValue::from_static("close"));

    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    // The task ends when the request completes or is dropped. Its errors surface in the response.
    tokio::spawn(connection);

    let (head, body) = sender.send_request(request.map(Full::new)).await?.into_parts();
    match Limited::new(body, max_body_bytes).collect().await {
        Ok(body) => Ok(Response { status: head.status, body: body.to_bytes() }),
        Err(error) if error.is::<LengthLimitError>() => Err(SendError::TooLarge),
        Err(error) => Err(SendError::Failed(error)),
    }
}

/// Returns the path and query for the request line, such as `/?a=1` for `http://host?a=1`.
pub fn request_target(url: &Uri) -> String {
    match url.query() {
        Some(query) => format!("{}?{query}", url.path()),
        None => url.path().to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    async fn get_at_most_4_bytes(response: &str) -> Result<Response, SendError> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let server = async {
            let mut lines = BufReader::new(listener.accept().await.unwrap().0).lines();
            while lines.next_line().await.unwrap().is_some_and(|line| !line.is_empty()) {}
            lines.get_mut().write_all(response.as_bytes()).await.unwrap();
        };
        tokio::join!(send(Stream::Plain(client), Request::default(), 4), server).0
    }

    #[tokio::test]
    async fn a_body_is_complete_and_within_the_limit() {
        let response = get_at_most_4_bytes("HTTP/1.1 404 No\r\n\r\n1234").await.unwrap();
        assert_eq!((response.status, &response.body[..]), (StatusCode::NOT_FOUND, &b"1234"[..]));

        let too_large = get_at_most_4_bytes("HTTP/1.1 200 OK\r\n\r\n12345").await;
        assert!(matches!(too_large, Err(SendError::TooLarge)), "{too_large:?}");

        let cut_off = get_at_most_4_bytes("HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\n12").await;
        assert!(matches!(cut_off, Err(SendError::Failed(_))), "{cut_off:?}");
    }
}
