//! An encoded message that is ready to be written to a socket.

use std::io::IoSlice;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use minikafka_model::ErrorCode;

/// One encoded request or response with its length prefix, as a list of parts. It is a [`Buf`], so that a
/// vectored write sends header parts and record slices together.
#[derive(Debug, Clone, Default)]
pub struct Frame {
    chunks: Vec<Bytes>,
    /// The first part not fully consumed.
    next: usize,
    /// The number of bytes not consumed yet.
    len: usize,
    /// The first error code in the message, or 0.
    error_code: i16,
    /// The byte position and the value of the `ThrottleTimeMs` field, if the message has one. The position
    /// lets the field be overwritten without encoding the message again.
    throttle_time: Option<(u32, i32)>,
}

impl Frame {
    pub(crate) fn new(chunks: Vec<Bytes>) -> Frame {
        let len = chunks.iter().map(Bytes::len).sum();
        Frame { chunks, next: 0, len, error_code: 0, throttle_time: None }
    }

    /// Attaches what the writer recorded while encoding: the first error code of the message, and the byte
    /// position and value of its throttle time.
    pub(crate) fn with_notes(self, error_code: i16, throttle_time: Option<(u32, i32)>) -> Frame {
        Frame { error_code, throttle_time, ..self }
    }

    /// The throttle time of an encoded response, or 0 if its version has none.
    pub fn throttle_time_ms(&self) -> i32 {
        self.throttle_time.map_or(0, |(_, ms)| ms)
    }

    /// Replaces the throttle time of an encoded response, if its version has one. No records are copied. Call
    /// this only before any of the frame is consumed.
    pub fn set_throttle_time_ms(&mut self, ms: i32) {
        let Some((position, value)) = &mut self.throttle_time else { return };
        *value = ms;
        let mut offset = *position as usize;
        for chunk in &mut self.chunks {
            if offset < chunk.len() {
                let mut changed = BytesMut::from(std::mem::take(chunk));
                changed[offset..offset + 4].copy_from_slice(&ms.to_be_bytes());
                *chunk = changed.freeze();
                return;
            }
            offset -= chunk.len();
        }
    }

    /// The first error in an encoded response, at any depth.
    pub fn error(&self) -> Option<ErrorCode> {
        ErrorCode::from_code(self.error_code).filter(|code| *code != ErrorCode::None)
    }

    /// The number of bytes not consumed yet, including the four-byte length prefix.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether the frame has been consumed completely.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The parts not consumed yet.
    pub fn chunks(&self) -> &[Bytes] {
        &self.chunks[self.next..]
    }

    /// The parts not consumed yet.
    pub fn into_chunks(mut self) -> Vec<Bytes> {
        self.chunks.drain(..self.next);
        self.chunks
    }

    /// Adds another frame behind this one, so that one vectored write sends both.
    pub fn append(&mut self, next: Frame) {
        if self.is_empty() {
            *self = next;
        } else {
            self.len += next.len;
            self.chunks.extend(next.into_chunks());
        }
    }

    /// Adds a part at the end, without copying it.
    pub fn push(&mut self, part: Bytes) {
        self.chunks.drain(..self.next);
        self.next = 0;
        if !part.is_empty() {
            self.len += part.len();
            self.chunks.push(part);
        }
    }

    /// Returns the frame as one buffer, copying if it has several parts.
    pub fn to_bytes(&self) -> Bytes {
        match self.chunks() {
            [only] => only.clone(),
            chunks => {
                let mut buffer = BytesMut::with_capacity(self.len);
                chunks.iter().for_each(|chunk| buffer.put_slice(chunk));
                buffer.freeze()
            }
        }
    }
}

impl Buf for Frame {
    fn remaining(&self) -> usize {
        self.len
    }

    fn chunk(&self) -> &[u8] {
        self.chunks().first().map_or(&[], |chunk| chunk.as_ref())
    }

    fn advance(&mut self, mut count: usize) {
        assert!(count <= self.len, "advance beyond the end of a frame");
        self.len -= count;
        while let Some(chunk) = self.chunks.get_mut(self.next) {
            if count < chunk.len() {
                chunk.advance(count);
                return;
            }
            count -= chunk.len();
            *chunk = Bytes::new();
            self.next += 1;
        }
    }

    /// Copies only if the bytes span several parts.
    fn copy_to_bytes(&mut self, count: usize) -> Bytes {
        if let Some(first) = self.chunks().first().filter(|first| first.len() >= count) {
            let bytes = first.slice(..count);
            self.advance(count);
            return bytes;
        }
        assert!(count <= self.len, "copy beyond the end of a frame");
        let mut bytes = BytesMut::with_capacity(count);
        bytes.put(self.take(count));
        bytes.freeze()
    }

    fn chunks_vectored<'a>(&'a self, slices: &mut [IoSlice<'a>]) -> usize {
        let chunks = self.chunks();
        for (slice, chunk) in slices.iter_mut().zip(chunks) {
            *slice = IoSlice::new(chunk);
        }
        chunks.len().min(slices.len())
    }
}
