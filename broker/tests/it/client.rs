//! A minimal Kafka client on one socket that can pipeline requests.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use minikafka_wire::{Request, decode_response, encode_request};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// The timeout in a request that must succeed.
pub(crate) const TIMEOUT_MS: i32 = 60_000;
/// How long a test waits for a response or a condition. Only a hang reaches it.
pub(crate) const TIMEOUT: Duration = Duration::from_millis(TIMEOUT_MS as u64);

#[derive(Debug)]
pub(crate) struct Client {
    stream: TcpStream,
    next: i32,
}

impl Client {
    pub(crate) async fn connect(to: SocketAddr) -> Client {
        Client { stream: TcpStream::connect(to).await.expect("the broker listens"), next: 1 }
    }

    /// Sends a request and returns its correlation id.
    pub(crate) async fn send<R: Request>(&mut self, version: i16, request: &R) -> i32 {
        let id = self.next;
        self.next += 1;
        let frame = encode_request(id, Some("test"), version, request).expect("it fits");
        self.raw(&frame.to_bytes()).await;
        id
    }

    /// Sends bytes.
    pub(crate) async fn raw(&mut self, bytes: &[u8]) {
        self.stream.write_all(bytes).await.expect("the connection is open");
    }

    /// Reads the next response, or returns `None` if the broker closed the connection.
    pub(crate) async fn frame(&mut self) -> Option<Bytes> {
        timeout(TIMEOUT, async {
            let length = self.stream.read_u32().await.ok()?;
            let mut body = vec![0; length as usize];
            self.stream.read_exact(&mut body).await.ok()?;
            Some(Bytes::from(body))
        })
        .await
        .expect("a response in time")
    }

    /// Reads the next response, which must have this correlation id.
    pub(crate) async fn response<R: Request>(&mut self, id: i32, version: i16) -> R::Response {
        let frame = self.frame().await.expect("the connection is open");
        decode_response::<R>(&frame, id, version).expect("a valid response")
    }

    /// Sends a request and waits for its response.
    pub(crate) async fn call<R: Request>(&mut self, version: i16, request: &R) -> R::Response {
        let id = self.send(version, request).await;
        self.response::<R>(id, version).await
    }
}
