//! Reads length-prefixed frames from a socket. The length is untrusted, so the buffer grows only as bytes
//! arrive.
//!
//! Small frames are copied out of a read-ahead buffer. A large one is read straight into a buffer of its own.

use std::time::Instant;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use minikafka_security::is_tls_record;
use tokio::io::{AsyncRead, AsyncReadExt};

/// The size of the length prefix.
const PREFIX: usize = 4;
/// Read-ahead size. Small requests that arrive together cost one system call.
const READ_AHEAD: usize = 16 << 10;
/// How far a waiting connection reads ahead to notice a disconnect. This holds two full requests of a
/// producer with default settings.
const MAX_WATCHED: usize = 2 << 20;
/// Initial allocation for a frame, unless the connection has already completed a larger one.
const INITIAL_CAPACITY: usize = 64 << 10;

/// Why no more frames can be read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FrameEnd {
    #[error("the client closed the connection")]
    Closed,
    #[error("the client closed the connection within a frame ({got} of {length} bytes)")]
    Truncated { got: usize, length: usize },
    #[error(
        "invalid request size {length}, expected 0 to {max} bytes (socket.request.max.bytes): \
         the client may be using another protocol"
    )]
    Length { length: i32, max: usize },
    #[error("protocol mismatch: the client uses TLS, but the listener does not; check its security.protocol")]
    UnexpectedTls,
    #[error("{0}")]
    Io(#[from] std::io::Error),
}

/// Splits the bytes of one connection into frames.
#[derive(Debug)]
pub(crate) struct FrameReader<R> {
    from: R,
    /// The bytes that have been read and not yet returned in a frame.
    ahead: BytesMut,
    /// Whether `ahead` has grown in [`FrameReader::closed`]. Its `capacity()` cannot tell, because that omits
    /// the part that was consumed.
    has_grown: bool,
    /// A longer frame closes the connection. After authentication, this is `socket.request.max.bytes`.
    max_bytes: usize,
    /// The largest frame completed on this connection. That much may be allocated up front.
    largest: usize,
    /// The time of the last read.
    arrived: Instant,
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    /// Creates a reader. `already_read` holds the bytes that were read ahead during authentication.
    pub(crate) fn new(from: R, already_read: &[u8], max_bytes: usize) -> FrameReader<R> {
        let ahead = BytesMut::from(already_read);
        FrameReader { from, ahead, has_grown: false, max_bytes, largest: 0, arrived: Instant::now() }
    }

    /// Returns the bytes that were read beyond the last frame.
    pub(crate) fn into_unread(self) -> BytesMut {
        self.ahead
    }

    /// Returns an upper bound on when the last frame was fully received.
    pub(crate) fn arrived(&self) -> Instant {
        self.arrived
    }

    /// Returns the next frame without its length prefix. Frames share no memory, so a record batch can be
    /// modified in place.
    ///
    /// It is not cancellation safe: dropping the future loses the part of the frame that it has read.
    pub(crate) async fn next(&mut self) -> Result<Bytes, FrameEnd> {
        while self.ahead.len() < PREFIX {
            self.read_more_of_prefix().await?;
        }
        let length = self.take_length()?;

        // Return to reading ahead when small frames follow a large one.
        let is_small = length < READ_AHEAD / 2;
        if is_small && self.ahead.len() < length {
            self.read_ahead().await?;
        }
        if self.ahead.len() >= length {
            let frame = Bytes::copy_from_slice(&self.ahead[..length]);
            self.ahead.advance(length);
            return Ok(frame);
        }

        let trusted_length = length.min(INITIAL_CAPACITY.max(self.largest));
        let mut frame = BytesMut::with_capacity(trusted_length + PREFIX);
        frame.put_slice(&self.ahead);
        self.ahead.clear();

        // Reading the next length too saves a system call, whether or not another frame follows.
        let limit = length + PREFIX;
        while frame.len() < length {
            let remaining = limit - frame.len();
            if frame.len() == frame.capacity() {
                // Grow to at most twice the bytes received.
                frame.reserve(frame.len().min(remaining));
            }
            if self.from.read_buf(&mut (&mut frame).limit(remaining)).await? == 0 {
                return Err(FrameEnd::Truncated { got: frame.len(), length });
            }
        }

        self.ahead.put_slice(&frame[length..]);
        frame.truncate(length);
        self.arrived = Instant::now();
        self.largest = self.largest.max(length);
        Ok(frame.freeze())
    }

    /// Waits until the client disconnects. Its frames can still be read afterwards.
    ///
    /// The end of the stream is visible only after all data has been read, so this buffers what arrives.
    /// After [`MAX_WATCHED`] bytes it stops reading, and never completes.
    pub(crate) async fn closed(&mut self) -> FrameEnd {
        while self.ahead.len() < MAX_WATCHED {
            self.has_grown |= self.ahead.len() > READ_AHEAD;
            match self.read_ahead().await {
                Ok(0) => return FrameEnd::Closed,
                Ok(_) => {}
                Err(error) => return error.into(),
            }
        }
        std::future::pending().await
    }

    /// Consumes and checks the length prefix. The start of a TLS handshake reads as a huge length.
    fn take_length(&mut self) -> Result<usize, FrameEnd> {
        let length = self.ahead.get_i32();
        match usize::try_from(length) {
            Ok(length) if length <= self.max_bytes => Ok(length),
            _ if is_tls_record(&length.to_be_bytes()) => Err(FrameEnd::UnexpectedTls),
            _ => Err(FrameEnd::Length { length, max: self.max_bytes }),
        }
    }

    /// Reads while the next length prefix is incomplete. An idle connection waits here.
    async fn read_more_of_prefix(&mut self) -> Result<(), FrameEnd> {
        // Free a grown buffer. Its requests have been consumed, and the connection may now stay idle.
        if std::mem::take(&mut self.has_grown) {
            self.ahead = BytesMut::from(&self.ahead[..]);
        }

        let before = self.ahead.len();
        match self.read_ahead().await? {
            0 if before == 0 => Err(FrameEnd::Closed),
            0 => Err(FrameEnd::Truncated { got: before, length: PREFIX }),
            _ => Ok(()),
        }
    }

    /// Reads once into `ahead`, and returns the number of bytes. 0 means that the client has closed.
    async fn read_ahead(&mut self) -> std::io::Result<usize> {
        self.ahead.reserve(READ_AHEAD);
        let read = self.from.read_buf(&mut (&mut self.ahead).limit(READ_AHEAD)).await?;
        self.arrived = Instant::now();
        Ok(read)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;

    use super::*;

    const MAX_BYTES: usize = 1 << 20;

    fn framed(body: &[u8]) -> Vec<u8> {
        let mut bytes = u32::try_from(body.len()).expect("small").to_be_bytes().to_vec();
        bytes.extend_from_slice(body);
        bytes
    }

    #[tokio::test]
    async fn fragmented_frames_are_reassembled() {
        let (mut client, server) = tokio::io::duplex(1000);
        let mut reader = FrameReader::new(server, b"\0\0\0", MAX_BYTES);
        let large = vec![7u8; 300_000];
        let sent = large.clone();
        let writer = tokio::spawn(async move {
            client.write_all(&[3]).await.expect("open");
            for byte in b"abc" {
                client.write_all(&[*byte]).await.expect("open");
            }
            client.write_all(&framed(b"")).await.expect("open");
            client.write_all(&framed(&sent)).await.expect("open");
            client.write_all(&[framed(b"x"), framed(b"yz")].concat()).await.expect("open");
        });
        for wanted in [&b"abc"[..], b"", &large, b"x", b"yz"] {
            assert_eq!(reader.next().await.expect("a frame"), wanted);
        }
        writer.await.expect("written");
        assert!(matches!(reader.next().await, Err(FrameEnd::Closed)));
    }

    #[tokio::test]
    async fn the_length_is_not_trusted() {
        for (length, expected) in [(-1i32, -1), (1 + (1 << 20), 1 + (1 << 20)), (i32::MAX, i32::MAX)] {
            let (mut client, server) = tokio::io::duplex(100);
            client.write_all(&length.to_be_bytes()).await.expect("open");
            let end = FrameReader::new(server, b"", MAX_BYTES).next().await;
            assert!(matches!(end, Err(FrameEnd::Length { length, .. }) if length == expected), "{end:?}");
        }
        let (mut client, server) = tokio::io::duplex(100);
        client.write_all(&(1i32 << 20).to_be_bytes()).await.expect("open");
        client.write_all(b"only this").await.expect("open");
        drop(client);
        let end = FrameReader::new(server, b"", MAX_BYTES).next().await;
        assert!(matches!(end, Err(FrameEnd::Truncated { got: 9, length: 1_048_576 })), "{end:?}");
    }

    #[tokio::test]
    async fn the_buffer_of_a_waiting_connection_shrinks_again() {
        let (mut client, server) = tokio::io::duplex(MAX_BYTES);
        client.write_all(&framed(&[7; 1000]).repeat(1000)).await.expect("open");
        drop(client);
        let mut reader = FrameReader::new(server, b"", MAX_BYTES);
        assert!(matches!(reader.closed().await, FrameEnd::Closed));

        for _ in 0..1000 {
            assert_eq!(reader.next().await.expect("a frame"), [7; 1000][..]);
        }
        assert!(matches!(reader.next().await, Err(FrameEnd::Closed)));
        assert!(!reader.ahead.try_reclaim(4 * READ_AHEAD));
    }
}
