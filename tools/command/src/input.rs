//! Reads text files and standard input with bounded memory.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use bytes::{Buf, Bytes, BytesMut};
use minikafka_model::encoding::{self, Comments, Transcoder};
use tokio::sync::mpsc;

const CHUNK_BYTES: usize = 64 << 10;
const QUEUED_CHUNKS: usize = 8;
const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// Reads a text file without comments. Binary and oversized files are errors.
pub fn read_text(path: impl AsRef<Path>) -> io::Result<String> {
    read_commented(path, Comments::None)
}

/// Like [`read_text`], for a file whose comments may be in any encoding.
pub fn read_commented(path: impl AsRef<Path>, comments: Comments) -> io::Result<String> {
    encoding::read_text(File::open(&path)?, path.as_ref(), comments)
}

/// Why a line could not be read.
#[derive(Debug, thiserror::Error)]
pub enum LineError {
    #[error("line {number} of standard input is longer than max.request.size ({limit} bytes)")]
    TooLong { number: u64, limit: usize },
    #[error("cannot read standard input: {0}")]
    Io(#[from] io::Error),
}

/// Whether a CR without an LF ends a line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LoneCr {
    EndsLine,
    /// A lone CR is part of a record. The mode changes to `EndsLine` if no LF is found, and either the input
    /// ends with a CR, or the first line has a CR and exceeds the length limit.
    Detect,
}

/// Splits a producer's input into lines.
///
/// A leading byte order mark is dropped, and UTF-16 text that has one becomes UTF-8. All other bytes are
/// passed on unchanged, because records need not be text.
#[derive(Debug)]
pub struct Lines {
    chunks: mpsc::Receiver<io::Result<BytesMut>>,
    /// The unread rest of the current chunk.
    chunk: BytesMut,
    /// The maximum length of a line, in bytes.
    limit: usize,
    /// The number of the current line, counted from 1.
    number: u64,
    /// Whether the rest of an oversized line has yet to be discarded.
    skipping: bool,
    lone_cr: LoneCr,
    /// Whether the last line ended with a CR, so that an LF that follows belongs to it.
    after_cr: bool,
}

impl Lines {
    /// Reads `source` on a separate thread, because reads from a terminal block. `limit` is in bytes.
    pub fn spawn(source: impl Read + Send + 'static, limit: usize) -> Lines {
        let (sender, chunks) = mpsc::channel(QUEUED_CHUNKS);
        std::thread::spawn(move || {
            if let Err(error) = read_chunks(source, |chunk| sender.blocking_send(Ok(chunk)).is_ok()) {
                let _ = sender.blocking_send(Err(error));
            }
        });
        Lines {
            chunks,
            chunk: BytesMut::new(),
            limit,
            number: 0,
            skipping: false,
            lone_cr: LoneCr::Detect,
            after_cr: false,
        }
    }

    /// Makes every CR end a line, as in Kafka's console producer.
    pub fn ending_at_any_cr(self) -> Lines {
        Lines { lone_cr: LoneCr::EndsLine, ..self }
    }

    /// Returns the next line, or `None` at the end of the input. Not cancel safe.
    ///
    /// A line fails as soon as it exceeds the limit. The next call continues after that line.
    pub async fn next_line(&mut self) -> Option<Result<Bytes, LineError>> {
        self.number += 1;
        let mut line = BytesMut::new();
        loop {
            if self.chunk.is_empty() {
                match self.chunks.recv().await {
                    Some(Ok(chunk)) => self.chunk = chunk,
                    Some(Err(error)) => return Some(Err(error.into())),
                    None if line.is_empty() || (self.number == 1 && line == BYTE_ORDER_MARK) => return None,
                    None if self.may_have_cr_ends() && line.ends_with(b"\r") => self.split_at_cr(&mut line),
                    None => break,
                }
            }

            let complete = self.take_until_line_end(&mut line);
            if self.skipping {
                self.skipping = !complete;
                line.clear();
            } else if line.len() > self.limit {
                // Input with only CR line ends looks like one long line.
                if !complete && self.may_have_cr_ends() && line[..self.limit].contains(&b'\r') {
                    self.split_at_cr(&mut line);
                    continue;
                }
                self.skipping = !complete;
                return Some(Err(LineError::TooLong { number: self.number, limit: self.limit }));
            } else if complete {
                break;
            }
        }

        if line.ends_with(b"\r") {
            line.truncate(line.len() - 1);
        }
        if self.number == 1 && line.starts_with(BYTE_ORDER_MARK) {
            line.advance(BYTE_ORDER_MARK.len());
        }
        Some(Ok(line.freeze()))
    }

    /// Moves the chunk's bytes to `line`, up to a line end. Returns whether there was one.
    fn take_until_line_end(&mut self, line: &mut BytesMut) -> bool {
        if !self.chunk.is_empty() && std::mem::take(&mut self.after_cr) && self.chunk[0] == b'\n' {
            self.chunk.advance(1);
        }
        let other_end = if self.lone_cr == LoneCr::EndsLine { b'\r' } else { b'\n' };
        let end = memchr::memchr2(b'\n', other_end, &self.chunk);
        let length = end.unwrap_or(self.chunk.len());
        // This copies only if the line began in an earlier chunk.
        line.unsplit(self.chunk.split_to(length));
        if end.is_some() {
            self.after_cr = self.chunk.get_u8() == b'\r';
        }
        end.is_some()
    }

    /// Whether the input may still turn out to use CR as its line ending. That is so only during the first
    /// line, because an LF rules it out.
    fn may_have_cr_ends(&self) -> bool {
        self.lone_cr == LoneCr::Detect && self.number == 1
    }

    /// Switches to ending a line at each CR. `read` holds all the input so far, and becomes the current
    /// chunk, so that it is split again under the new rule.
    fn split_at_cr(&mut self, read: &mut BytesMut) {
        self.lone_cr = LoneCr::EndsLine;
        self.chunk = std::mem::take(read);
    }
}

/// Passes the input to `send` until it ends or `send` returns false.
fn read_chunks(mut source: impl Read, send: impl Fn(BytesMut) -> bool) -> io::Result<()> {
    let mut buffer = vec![0; CHUNK_BYTES];
    let mut transcoder = Transcoder::Start(None);
    loop {
        let count = match source.read(&mut buffer) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            result => result?,
        };
        if !send(Bytes::from(transcoder.push(&buffer[..count])?).into()) || count == 0 {
            return Ok(());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_endless_line_fails() {
        let line = Lines::spawn(io::repeat(b'x'), 1 << 20).next_line().await;
        assert!(matches!(line, Some(Err(LineError::TooLong { number: 1, .. }))));
    }

    #[tokio::test]
    async fn a_byte_order_mark_alone_is_no_line() {
        assert!(Lines::spawn(BYTE_ORDER_MARK, 10).next_line().await.is_none());
    }

    #[tokio::test]
    async fn reading_continues_after_an_oversized_line() {
        let mut lines = Lines::spawn(io::repeat(b'x').take(200_000).chain(&b"\na\r\n\n\xffb"[..]), 10);
        assert!(lines.next_line().await.unwrap().is_err());
        for expected in [&b"a"[..], b"", b"\xffb"] {
            assert_eq!(lines.next_line().await.unwrap().unwrap(), expected);
        }
        assert!(lines.next_line().await.is_none());
    }

    #[tokio::test]
    async fn a_lone_cr_ends_a_line_as_in_kafka_or_if_no_line_ends_otherwise() {
        for (lone_cr, input, expected) in [
            (LoneCr::EndsLine, "a\rb\r\n\r\rc\n\nd", "a|b|||c||d"),
            (LoneCr::Detect, "a\rb\rc\r", "a|b|c"),
            (LoneCr::Detect, "above\rthe\rlimit", "above|the|limit"),
            (LoneCr::Detect, "a\rb\r\nc\rd\r", "a\rb|c\rd"),
            (LoneCr::Detect, "a\rb", "a\rb"),
        ] {
            for split in 0..input.len() {
                let (first, second) = input.as_bytes().split_at(split);
                let mut lines = Lines { lone_cr, ..Lines::spawn(Read::chain(first, second), 10) };
                let mut found = Vec::new();
                while let Some(line) = lines.next_line().await {
                    found.push(String::from_utf8(line.unwrap().into()).unwrap());
                }
                assert_eq!(found.join("|"), expected, "{input:?} split at {split}");
            }
        }
    }

    #[tokio::test]
    async fn utf16_characters_may_span_chunks() {
        let bytes: Vec<u8> = "\u{feff}a\n\u{1f600}\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        for split in 1..bytes.len() {
            let part = |bytes: &[u8]| io::Cursor::new(bytes.to_vec());
            let mut lines = Lines::spawn(Read::chain(part(&bytes[..split]), part(&bytes[split..])), 10);
            for expected in ["a", "\u{1f600}"] {
                assert_eq!(lines.next_line().await.unwrap().unwrap(), expected.as_bytes());
            }
        }
    }
}
