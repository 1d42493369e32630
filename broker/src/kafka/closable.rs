//! A stream that another thread can close while the connection's task hangs in a disk operation. Otherwise
//! the client would wait for its own timeout, and its requests for all other partitions would be stuck too.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A stream that any of its clones can close. They share it, like the halves of [`tokio::io::split`].
pub(super) struct Closable<S>(Arc<Mutex<Option<S>>>);

impl<S> Clone for Closable<S> {
    fn clone(&self) -> Self {
        Closable(Arc::clone(&self.0))
    }
}

impl<S: Unpin> Closable<S> {
    pub(super) fn new(stream: S) -> Closable<S> {
        Closable(Arc::new(Mutex::new(Some(stream))))
    }

    /// Drops the stream, which closes its socket. Later reads and writes fail.
    pub(super) fn close(&self) {
        *self.0.lock() = None;
    }

    /// Polls the stream, or fails if it has been closed.
    fn poll<T>(&self, poll: impl FnOnce(Pin<&mut S>) -> Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        match &mut *self.0.lock() {
            Some(stream) => poll(Pin::new(stream)),
            None => Poll::Ready(Err(io::Error::other("closed, because a request waited for a hung disk"))),
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Closable<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.poll(|stream| stream.poll_read(context, buffer))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Closable<S> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll(|stream| stream.poll_write(context, bytes))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.poll(|stream| stream.poll_write_vectored(context, parts))
    }

    fn is_write_vectored(&self) -> bool {
        self.0.lock().as_ref().is_some_and(S::is_write_vectored)
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll(|stream| stream.poll_flush(context))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll(|stream| stream.poll_shutdown(context))
    }
}
